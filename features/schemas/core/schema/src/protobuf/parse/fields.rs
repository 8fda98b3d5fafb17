//! Fields, with the messages that maps and groups declare.

use prost_types::UninterpretedOption;

use super::super::descriptor::{
    Field, GROUP, MAP_ENTRY, MESSAGE, Message, OPTIONAL, Oneof, REPEATED, REQUIRED, entry_name,
};
use super::super::options::{self, standard_name};
use super::super::tokens::escape;
use super::super::wire::{Scalar, Wire};
use super::{Parsed, Parser};

pub(super) const ONLY_PLAIN_GROUPS: &str =
    "Java's clients read a group only if it has no options, and only plain fields; use a message";

/// What a field is declared in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Message,
    Group,
    Oneof,
    Extend,
}

impl Parser<'_> {
    pub(super) fn oneof(&mut self, message: &mut Message) -> Parsed {
        let (name, mut options) = (self.name()?, Vec::new());
        let oneof_index = message.oneofs.len().try_into().ok();
        self.block(|it| {
            it.needs_printing |= it.token == ";";
            if !it.option_or_nothing(&mut options)? {
                let mut field = it.field(Owner::Oneof, &mut message.messages)?;
                field.oneof_index = oneof_index.filter(|_| field.label != REPEATED);
                message.fields.push(field);
            }
            Ok(())
        })?;
        let has_field = message
            .fields
            .last()
            .is_some_and(|it| it.oneof_index == oneof_index);
        self.require(has_field, "a oneof needs a field");
        message.oneofs.push(Oneof { name, options });
        Ok(())
    }

    pub(super) fn extend(
        &mut self,
        fields: &mut Vec<Field>,
        messages: &mut Vec<Message>,
    ) -> Parsed {
        let extendee = self.dotted_name()?;
        self.block(|it| {
            if !it.skip(";") {
                it.count_copies(1, extendee.len())?;
                fields.push(Field {
                    extendee: extendee.clone(),
                    ..it.field(Owner::Extend, messages)?
                });
            }
            Ok(())
        })
    }

    /// A map or group adds its message to `messages`.
    pub(super) fn field(&mut self, owner: Owner, messages: &mut Vec<Message>) -> Parsed<Field> {
        if self.token == "map" && self.rest.clone().next() == Some("<") {
            let may_have_maps = matches!(owner, Owner::Message | Owner::Group);
            self.require(
                may_have_maps,
                "a map can be neither in a oneof nor an extension",
            );
            return self.map(messages);
        }
        let label = self.label(owner)?;
        let mut field = match self.skip("group") {
            true => of_kind(GROUP),
            false => self.of_type()?,
        };
        field.label = label.unwrap_or(OPTIONAL);
        field.proto3_optional = self.is_proto3 && label == Some(OPTIONAL);
        self.after_type(&mut field)?;
        if field.kind != GROUP {
            return self.end_of_member().map(|()| field);
        }
        let has_options = !field.options.is_empty() || !field.json_name.is_empty();
        let has_capital = field.name.starts_with(|it: char| it.is_ascii_uppercase());
        self.require(!self.is_proto3, "proto3 has no groups; use a message");
        self.require(has_capital, "the name of a group begins with a capital");
        self.require(owner != Owner::Group && !has_options, ONLY_PLAIN_GROUPS);
        messages.push(self.message(field.name.clone(), Owner::Group)?);
        field.type_name.clone_from(&field.name);
        field.name.make_ascii_lowercase();
        Ok(field)
    }

    fn label(&mut self, owner: Owner) -> Parsed<Option<i32>> {
        let labels = [
            ("optional", OPTIONAL),
            ("required", REQUIRED),
            ("repeated", REPEATED),
        ];
        let label = labels
            .iter()
            .find(|it| self.skip_keyword(it.0))
            .map(|it| it.1);
        let is_required_extension = (label, owner) == (Some(REQUIRED), Owner::Extend);
        self.require(!is_required_extension, "an extension can not be required");
        match (label, owner) {
            (Some(_), Owner::Oneof) => Err(self.error("a field of a oneof has no label")),
            (Some(REQUIRED), _) if self.is_proto3 => {
                Err(self.error("proto3 has no required fields"))
            }
            (None, _) if !self.is_proto3 && owner != Owner::Oneof => {
                self.expected("'optional', 'required' or 'repeated', as the syntax is proto2")
            }
            _ => Ok(label),
        }
    }

    fn map(&mut self, messages: &mut Vec<Message>) -> Parsed<Field> {
        let mut entry = Message::default();
        Wire::Varint(1).write(MAP_ENTRY, &mut entry.options);
        self.expect("map")?;
        for (before, name, number) in [("<", "key", 1), (",", "value", 2)] {
            self.expect(before)?;
            entry.fields.push(Field {
                name: name.to_owned(),
                json_name: name.to_owned(),
                number,
                label: OPTIONAL,
                ..self.of_type()?
            });
        }
        if !entry.is_map_entry() {
            return Err(self.error("the key of a map must be an integer, a bool or a string"));
        }
        self.expect(">")?;
        let mut field = Field {
            label: REPEATED,
            ..of_kind(MESSAGE)
        };
        self.after_type(&mut field)?;
        entry.name = entry_name(&field.name);
        field.type_name.clone_from(&entry.name);
        messages.push(entry);
        self.end_of_member().map(|()| field)
    }

    /// A field that has only its type.
    fn of_type(&mut self) -> Parsed<Field> {
        self.require(
            self.token != "map",
            "Java's clients read no type that is called map",
        );
        let type_name = self.dotted_name()?;
        Ok(match Scalar::kind_of(&type_name) {
            Some(kind) => of_kind(kind),
            None => Field {
                type_name,
                ..Field::default()
            },
        })
    }

    /// `name = 1 [options]`. Two of the options are parts of the descriptor.
    fn after_type(&mut self, field: &mut Field) -> Parsed {
        field.name = self.name()?;
        self.expect("=")?;
        field.number = self.number()?;
        for option in self.option_list()? {
            match standard_name(&option) {
                Some("default") => {
                    field.default_value = default_value(field, &option);
                    self.require(
                        field.default_value.is_some(),
                        "the field can not have this default",
                    );
                    let is_text =
                        matches!(Scalar::of(field.kind), Some(Scalar::String | Scalar::Bytes));
                    self.needs_printing |=
                        field.type_name.is_empty() && is_text != option.string_value.is_some();
                }
                Some("json_name") => {
                    let name = option
                        .string_value
                        .and_then(|it| String::from_utf8(it).ok());
                    self.require(name.is_some(), "json_name must be a string");
                    field.json_name = name.unwrap_or_default();
                }
                _ => options::append(&option, &mut field.options),
            }
        }
        Ok(())
    }
}

fn of_kind(kind: i32) -> Field {
    Field {
        kind,
        ..Field::default()
    }
}

/// The default as a descriptor has it. Wire ignores whether it has quotes, and Confluent prints that of bytes without them.
fn default_value(field: &Field, option: &UninterpretedOption) -> Option<String> {
    if field.label == REPEATED || field.kind == GROUP {
        return None;
    }
    let Some(scalar) = Scalar::of(field.kind) else {
        return Some(options::value_text(option));
    };
    let word = options::word(option).map(String::into_bytes);
    let bytes = word.or_else(|| option.string_value.clone())?;
    if scalar == Scalar::Bytes {
        return Some(escape(&bytes));
    }
    let text = String::from_utf8(bytes).ok()?;
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are integers")]
    match scalar {
        Scalar::String => Some(text),
        Scalar::Bool => text.parse::<bool>().is_ok().then_some(text),
        Scalar::Float | Scalar::Double => {
            Some(format!("{:?}", text.parse::<f64>().ok()?).to_lowercase())
        }
        _ => scalar
            .number(&text)
            .and_then(|_| text.parse::<i128>().ok())
            .map(|it| it.to_string()),
    }
}
