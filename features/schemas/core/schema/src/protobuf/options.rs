//! Options, from their spelling to the bytes that protoc makes of it, and back to one spelling.
//!
//! An option that no import declares, or whose value does not fit, stays as it was spelled. Confluent stores those too.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::iter::Peekable;

use prost::Message as _;
use prost_types::UninterpretedOption;

use super::descriptor::UNINTERPRETED;
use super::link::Names;
use super::tokens::{Tokens, escape, unescape};
use super::types::{Field, Kind, Label, Message, MessageId, Types};
use super::wire::{Reader, Scalar, Wire};
use crate::error::shortened;
use crate::{Leaf, MAX_DEPTH, SchemaError};

/// The most work for the options of one file: a step is a byte of text, or a name that is compared.
const MAX_STEPS: usize = 4 << 20;
/// What a value costs beside its text.
const STEPS_PER_VALUE: usize = 32;

/// The types that the options of one file can have.
#[derive(Debug, Default)]
pub(super) struct Options {
    types: Types,
    names: Names,
    steps: Cell<usize>,
    /// The spelling is only compared: a symbol is its number, and options that no import declares are sorted.
    is_canonical: bool,
}

/// A value in Protobuf's text format.
pub(super) enum Value {
    /// A number or a symbol.
    Word(String),
    Bytes(Vec<u8>),
    /// An extension's name is in brackets. A list is its name once for each item.
    Message(Vec<(String, Self)>),
}

impl Options {
    pub(super) fn new(types: Types, names: Names) -> Self {
        Self {
            types,
            names,
            steps: Cell::new(0),
            is_canonical: false,
        }
    }

    /// The same for a canonical text, with a budget of its own.
    pub(super) fn into_canonical(self) -> Self {
        Self {
            is_canonical: true,
            ..Self::new(self.types, self.names)
        }
    }

    /// The first standard option in `bytes` whose value is not of its type. Those that are newer than we know pass.
    pub(super) fn misfit(&self, target: &str, scope: &str, bytes: &[u8]) -> Option<SchemaError> {
        let fields = &self.types[self.target(target)?].fields;
        Reader(bytes)
            .map_while(Result::ok)
            .filter_map(spelled)
            .find_map(|option| {
                let name = standard_name(&option)?;
                let field = fields
                    .iter()
                    .take_while(|it| !it.is_extension())
                    .find(|it| it.name == name)?;
                let fits = match field.kind {
                    Kind::Scalar(Scalar::Bool) => option.identifier_value().parse::<bool>().is_ok(),
                    Kind::Scalar(Scalar::String) => option.string_value.is_some(),
                    Kind::Enum(id) => self.types[id].value(option.identifier_value()).is_some(),
                    Kind::Scalar(_) | Kind::Message(_) | Kind::Group(_) | Kind::Unknown => true,
                };
                (!fits).then(|| {
                    let (kind, found) =
                        (self.types.type_name(field), shortened(&value_text(&option)));
                    let colon = if scope.is_empty() { "" } else { ": " };
                    SchemaError(format!(
                        "{scope}{colon}the option {name} takes a {kind}, and has {found}"
                    ))
                })
            })
    }

    /// Replaces what is spelled in `bytes`, which are a message `target` such as `FieldOptions`, with its fields.
    pub(super) fn interpret(&self, target: &str, scope: &str, bytes: &mut Vec<u8>) {
        let (target, mut out) = (self.target(target), Vec::new());
        for (number, wire) in Reader(bytes).map_while(Result::ok) {
            match spelled((number, wire)).and_then(|it| self.encode(target?, scope, &members(it)?))
            {
                Some(fields) => out.extend(fields),
                None => wire.write(number, &mut out),
            }
        }
        *bytes = out;
    }

    /// Each option in `bytes` as `name = value`, by number. One of an unknown number can not be spelled, and is left out.
    pub(super) fn spell(&self, target: &str, bytes: &[u8]) -> Result<Vec<String>, SchemaError> {
        let mut lines = Vec::new();
        let target = self.target(target).filter(|_| !bytes.is_empty());
        let members = target.map(|id| self.members(&self.types[id], bytes, 0));
        for (field, values) in members.unwrap_or_default() {
            let name = field.name.replace('[', "(").replace(']', ")");
            lines.extend(
                values
                    .iter()
                    .map(|value| format!("{name} = {}", signed(value))),
            );
        }
        let mut unsorted = Vec::new();
        for option in Reader(bytes).map_while(Result::ok).filter_map(spelled) {
            match self
                .is_canonical
                .then(|| self::members(option.clone()))
                .flatten()
            {
                Some(members) => unsorted.extend(members),
                None => lines.push(as_spelled(&option)),
            }
        }
        lines.extend(sorted(unsorted));
        let too_much = || SchemaError("the options of the schema are too large".to_owned());
        self.spend(0).map(|()| lines).ok_or_else(too_much)
    }

    fn target(&self, name: &str) -> Option<MessageId> {
        self.names.kind("google.protobuf", name)?.message()
    }

    fn spend(&self, steps: usize) -> Option<()> {
        self.steps.set(self.steps.get().saturating_add(steps));
        (self.steps.get() <= MAX_STEPS).then_some(())
    }

    fn encode(&self, id: MessageId, scope: &str, members: &[(String, Value)]) -> Option<Vec<u8>> {
        let (message, mut out) = (&self.types[id], Vec::new());
        for (name, value) in members {
            self.spend(message.fields.len())?;
            let field = match name.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
                Some(name) => {
                    let (_, number) = self.names.extension(scope, name).filter(|it| it.0 == id)?;
                    message.find(number)?.1
                }
                None => message.fields.iter().find(|it| it.name == *name)?,
            };
            let nested;
            let wire = match (field.kind, value) {
                (Kind::Message(id) | Kind::Group(id), Value::Message(members)) => {
                    nested = self.encode(id, scope, members)?;
                    field.kind.wrap(&nested)
                }
                (Kind::Scalar(Scalar::String | Scalar::Bytes), Value::Bytes(it)) => Wire::Bytes(it),
                (Kind::Scalar(Scalar::Bool), Value::Word(word)) => match word.as_str() {
                    "true" | "True" | "t" | "1" => Wire::Varint(1),
                    "false" | "False" | "f" | "0" => Wire::Varint(0),
                    _ => return None,
                },
                (Kind::Scalar(scalar), Value::Word(word)) => scalar.number(word)?,
                (Kind::Enum(id), Value::Word(word)) => {
                    self.spend(self.types[id].symbols.len())?;
                    self.types[id]
                        .value(word)
                        .or_else(|| Scalar::Int32.number(word))?
                }
                _ => return None,
            };
            wire.write(field.number, &mut out);
        }
        Some(out)
    }

    /// The fields that `bytes` set, each with the text of its values.
    fn members<'a>(
        &'a self,
        message: &'a Message,
        bytes: &[u8],
        depth: usize,
    ) -> Vec<(&'a Field, Vec<String>)> {
        let mut found: BTreeMap<u32, (&Field, Vec<Wire<'_>>)> = BTreeMap::new();
        for (number, wire) in Reader(bytes).map_while(Result::ok) {
            let known = message.find(number).filter(|it| it.1.takes(wire));
            let Some((_, field)) = known.filter(|_| depth > 0 || number != UNINTERPRETED) else {
                continue;
            };
            let (_, wires) = found.entry(number).or_insert_with(|| (field, Vec::new()));
            let mut items = Reader(wire.bytes());
            match field.packed(wire) {
                Some(wire_type) => wires.extend(std::iter::from_fn(|| {
                    self.spend(STEPS_PER_VALUE)
                        .and_then(|()| items.value(wire_type).ok())
                })),
                None => wires.extend(self.spend(STEPS_PER_VALUE).map(|()| wire)),
            }
        }
        let spelled = found.into_values().map(|(field, wires)| {
            let spell = |wire| self.value(field, wire, depth);
            let mut values: Vec<_> = match (field.label, field.kind.message()) {
                (Label::Repeated, _) => wires.iter().copied().map_while(spell).collect(),
                (_, Some(_)) => {
                    let merged: Vec<_> = wires.iter().flat_map(|it| it.bytes()).copied().collect();
                    self.value(field, Wire::Bytes(&merged), depth)
                        .into_iter()
                        .collect()
                }
                (label, None) => {
                    let last = wires
                        .last()
                        .filter(|it| label != Label::Implicit || !it.is_zero());
                    last.copied().and_then(spell).into_iter().collect()
                }
            };
            if self.types.entry(field).is_some() {
                values.sort_unstable();
            }
            (field, values)
        });
        spelled.filter(|it| !it.1.is_empty()).collect()
    }

    fn value(&self, field: &Field, wire: Wire<'_>, depth: usize) -> Option<String> {
        self.spend(if depth < MAX_DEPTH {
            field.name.len() + STEPS_PER_VALUE
        } else {
            usize::MAX
        })?;
        let text = match field.kind {
            Kind::Message(id) | Kind::Group(id) => {
                let members = self.members(&self.types[id], wire.bytes(), depth + 1);
                let member = |(field, values): (&Field, Vec<String>)| match field.label {
                    Label::Repeated => format!("{}: [{}]", field.name, values.join(", ")),
                    Label::Implicit | Label::Optional | Label::Required => {
                        format!("{}: {}", field.name, values.concat())
                    }
                };
                format!(
                    "{{{}}}",
                    members
                        .into_iter()
                        .map(member)
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            Kind::Enum(id) => {
                let Leaf::Int(number) = Scalar::Int32.leaf(wire) else {
                    return None;
                };
                self.types[id]
                    .symbol(number)
                    .filter(|_| !self.is_canonical)
                    .map_or_else(|| number.to_string(), str::to_owned)
            }
            Kind::Scalar(scalar) => scalar_text(scalar, wire),
            Kind::Unknown => return None,
        };
        self.spend(text.len()).map(|()| text)
    }
}

/// Adds an option as it is spelled to the bytes of an options message.
pub(super) fn append(option: &UninterpretedOption, bytes: &mut Vec<u8>) {
    Wire::Bytes(&option.encode_to_vec()).write(UNINTERPRETED, bytes);
}

/// Takes the spelled options that `is_meant` out of the bytes of an options message.
pub(super) fn extract(
    bytes: &mut Vec<u8>,
    is_meant: impl Fn(&UninterpretedOption) -> bool,
) -> Vec<UninterpretedOption> {
    let mut taken = Vec::new();
    for (number, wire) in Reader(&std::mem::take(bytes)).map_while(Result::ok) {
        match spelled((number, wire)).filter(&is_meant) {
            Some(option) => taken.push(option),
            None => wire.write(number, bytes),
        }
    }
    taken
}

/// The name of an option, if it is one word without parentheses.
pub(super) fn standard_name(option: &UninterpretedOption) -> Option<&str> {
    match &option.name[..] {
        [only] if !only.is_extension => Some(&only.name_part),
        _ => None,
    }
}

/// The option in a record of an options message, if it is not interpreted.
fn spelled((number, wire): (u32, Wire<'_>)) -> Option<UninterpretedOption> {
    (number == UNINTERPRETED).then(|| UninterpretedOption::decode(wire.bytes()).ok())?
}

fn scalar_text(scalar: Scalar, wire: Wire<'_>) -> String {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are strings and bytes"
    )]
    match scalar.leaf(wire) {
        Leaf::Bool(it) => it.to_string(),
        Leaf::Int(it) => it.to_string(),
        Leaf::Unsigned(it) => it.to_string(),
        Leaf::Float(it) => format!("{it:?}").to_lowercase(),
        Leaf::Double(it) => format!("{it:?}").to_lowercase(),
        _ => format!("\"{}\"", escape(wire.bytes())),
    }
}

/// protoc takes no sign before a word, outside of braces.
fn signed(value: &str) -> &str {
    if value == "-inf" { "-1e999" } else { value }
}

fn as_spelled(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|it| match it.is_extension {
        true => format!("({})", it.name_part),
        false => it.name_part.clone(),
    });
    let name = parts.collect::<Vec<_>>().join(".");
    format!("{name} = {}", signed(&value_text(option)))
}

pub(super) fn value_text(option: &UninterpretedOption) -> String {
    match (word(option), &option.string_value) {
        (Some(word), _) => word,
        (None, Some(bytes)) => format!("\"{}\"", escape(bytes)),
        (None, None) => format!("{{ {} }}", option.aggregate_value()),
    }
}

/// Each member as `name: value`, by name. The items of a list keep their order.
pub(super) fn sorted(mut members: Vec<(String, Value)>) -> Vec<String> {
    members.sort_by(|a, b| a.0.cmp(&b.0));
    let spell = |(name, value): (String, Value)| match value {
        Value::Word(word) => format!("{name}: {}", word.strip_suffix(".0").unwrap_or(&word)),
        Value::Bytes(bytes) => format!("{name}: \"{}\"", escape(&bytes)),
        Value::Message(inner) => format!("{name}: {{{}}}", sorted(inner).join(", ")),
    };
    members.into_iter().map(spell).collect()
}

pub(super) fn word(option: &UninterpretedOption) -> Option<String> {
    (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|it| it.to_string()))
        .or_else(|| option.negative_int_value.map(|it| it.to_string()))
        .or_else(|| {
            option
                .double_value
                .map(|it| format!("{it:?}").to_lowercase())
        })
}

/// `(a).b = 1` as `[a] { b: 1 }`.
pub(super) fn members(option: UninterpretedOption) -> Option<Vec<(String, Value)>> {
    if option.name.len() > MAX_DEPTH / 2 {
        return None;
    }
    let mut value = match (word(&option), option.string_value) {
        (Some(word), _) => Value::Word(word),
        (None, Some(bytes)) => Value::Bytes(bytes),
        (None, None) => parse_message(&mut Tokens(&option.aggregate_value?).peekable(), None, 0)?,
    };
    let mut members = None;
    for part in option.name.into_iter().rev() {
        let name = if part.is_extension {
            format!("[{}]", part.name_part)
        } else {
            part.name_part
        };
        let inner = members.map_or(value, Value::Message);
        (members, value) = (Some(vec![(name, inner)]), Value::Message(Vec::new()));
    }
    members
}

/// The members up to `end`, which is `None` for the end of the text.
fn parse_message(
    tokens: &mut Peekable<Tokens<'_>>,
    end: Option<&str>,
    depth: usize,
) -> Option<Value> {
    let mut members = Vec::new();
    loop {
        let name = match tokens.next() {
            token if token == end => return Some(Value::Message(members)),
            Some("," | ";") => continue,
            Some("[") => format!(
                "[{}]",
                tokens
                    .by_ref()
                    .take_while(|it| *it != "]")
                    .collect::<String>()
            ),
            token => token?.to_owned(),
        };
        tokens.next_if_eq(&":");
        if tokens.next_if_eq(&"[").is_none() {
            members.push((name, parse_value(tokens, depth)?));
            continue;
        }
        while tokens.next_if_eq(&"]").is_none() && name.len() <= super::read::MAX_NAME_BYTES {
            members.push((name.clone(), parse_value(tokens, depth)?));
            tokens.next_if_eq(&",");
        }
    }
}

fn parse_value(tokens: &mut Peekable<Tokens<'_>>, depth: usize) -> Option<Value> {
    let mut strings = None::<Vec<u8>>;
    while let Some(string) = tokens.next_if(|it| it.starts_with('"')) {
        let body = string.strip_prefix('"')?.strip_suffix('"')?;
        strings.get_or_insert_default().extend(unescape(body));
    }
    if let Some(bytes) = strings {
        return Some(Value::Bytes(bytes));
    }
    match tokens.next().filter(|_| depth + 1 < MAX_DEPTH / 2)? {
        "{" => parse_message(tokens, Some("}"), depth + 1),
        "<" => parse_message(tokens, Some(">"), depth + 1),
        word => Some(Value::Word(word.to_owned())),
    }
}
