//! From JSON to a payload.

use std::collections::BTreeMap;

use chronik_model::IntoBTree;

use super::binary::{Reader, write_bytes, write_count, write_long};
use super::choice::{Choice, MARK, is_choice};
use super::logical::{DURATION_PARTS, Logical};
use super::{Body, Field, Kind, Node, Primitive, Schema};
use crate::error::PayloadError;
use crate::framing::Guid;
use crate::json::Json;
use crate::walk::{Budget, deeper};
use crate::{decimal, form, time};

/// So many bytes that are copied, or symbols that are compared, cost one step.
const CHEAP_PER_STEP: u64 = 16;

type Encoded = Result<(), PayloadError>;

/// How JSON spells unions and bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    /// The form that decoding gives: bytes in base64, and unions without wrappers, or with `{"@int": 1}`.
    Plain,
    /// Avro's JSON encoding: a character for each byte, and `{"int": 1}`.
    Avro,
    /// A default in a schema: a character for each byte, and no wrappers.
    Default,
}

/// How well a branch of a union suits a value, by a look at its surface.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// Decoding would spell the value so.
    Exact,
    Possible,
    /// A double loses digits.
    Rounded,
    /// A float loses digits.
    VeryRounded,
}

struct Encoder<'a> {
    schema: &'a Schema,
    budget: Budget,
    out: &'a mut Vec<u8>,
    /// Where the payload begins in `out`.
    start: usize,
    dialect: Dialect,
    /// Something was met that only Avro's JSON has.
    saw_avro: bool,
}

impl Schema {
    /// Takes the plain form. Where that fails, it takes Avro's JSON if the text shows a sign of being that.
    pub(crate) fn encode(&self, json: &str, budget: &mut Budget, out: &mut Vec<u8>) -> Encoded {
        let value = Json::parse(json)?;
        let Err(error) = Encoder::new(self, Dialect::Plain, budget, out).root(&value) else {
            return Ok(());
        };
        let mut encoder = Encoder::new(self, Dialect::Avro, budget, out);
        let encoded = encoder.root(&value);
        if encoder.saw_avro {
            encoded
        } else {
            Err(error)
        }
    }

    pub(crate) fn encode_avro_json(
        &self,
        json: &str,
        budget: &Budget,
        out: &mut Vec<u8>,
    ) -> Encoded {
        Encoder::new(self, Dialect::Avro, budget, out).root(&Json::parse(json)?)
    }

    /// Whether `value`, in the plain form and without a wrapper, goes to no other branch than that of `choice`.
    pub(super) fn implies(&self, choice: Choice<'_>, value: &Json, budget: &mut Budget) -> bool {
        let mut out = Vec::new();
        let mut encoder = Encoder::new(self, Dialect::Plain, budget, &mut out);
        if encoder.unwrapped(choice.branches, value).is_some() {
            return false;
        }
        let taken = encoder.bare(choice.branches, value, 0);
        *budget = encoder.budget;
        taken.is_ok_and(|it| it == Some(choice.branch))
    }
}

impl<'a> Encoder<'a> {
    fn new(schema: &'a Schema, dialect: Dialect, budget: &Budget, out: &'a mut Vec<u8>) -> Self {
        Self {
            schema,
            budget: budget.clone(),
            start: out.len(),
            out,
            dialect,
            saw_avro: false,
        }
    }

    fn root(&mut self, value: &Json) -> Encoded {
        let root = &self.schema.root;
        self.node(root, value, 0)
            .inspect_err(|_| self.out.truncate(self.start))?;
        // For the schema "bytes", Confluent's deserializers expect the value as it is, without a length.
        if root.kind == Kind::Primitive(Primitive::Bytes) {
            let written = self.out.split_off(self.start);
            self.out.extend(Reader(&written).bytes()?);
        }
        Ok(())
    }

    fn node(&mut self, node: &Node, value: &Json, depth: usize) -> Encoded {
        let spelled = value
            .as_str()
            .or_else(|| value.as_number())
            .map_or(0, str::len);
        self.budget.spend(1 + spelled as u64 / CHEAP_PER_STEP)?;
        self.check_room(0)?;
        match (&node.kind, value) {
            (Kind::Primitive(it), _) => self.primitive(*it, node, value),
            (Kind::Union(branches), _) => self.union(node, branches, value, depth),
            (Kind::Array(item), Json::Array(items)) => {
                let parts = items.iter().map(|it| (None, it));
                self.block(item, parts, deeper(depth)?)
            }
            (Kind::Map(item), Json::Object(members)) => {
                let parts = members.iter().map(|(key, it)| (Some(key), it));
                self.block(item, parts, deeper(depth)?)
            }
            (Kind::Array(_) | Kind::Map(_), _) => Err(self.misfit(node, value)),
            (Kind::Named(index), _) => match (&self.schema.definition(*index).body, value) {
                (Body::Record { fields, .. }, Json::Object(members)) => {
                    self.record(fields, members, deeper(depth)?)
                }
                (Body::Record { .. }, _) => Err(self.misfit(node, value)),
                (Body::Enum { symbols, .. }, _) => self.symbol(symbols, value),
                (Body::Fixed(size), _) => self.fixed(*size, node, value),
            },
        }
    }

    fn primitive(&mut self, primitive: Primitive, node: &Node, value: &Json) -> Encoded {
        let written = match (primitive, value) {
            (Primitive::Null, Json::Null) => Some(()),
            (Primitive::Boolean, Json::Bool(it)) => {
                self.out.push((*it).into());
                Some(())
            }
            (Primitive::Int | Primitive::Long, _) => integer(node.logical, value)
                .filter(|it| primitive == Primitive::Long || i32::try_from(*it).is_ok())
                .map(|it| write_long(it, self.out)),
            (Primitive::Float, _) => {
                float::<f32>(value).map(|it| self.out.extend(it.to_le_bytes()))
            }
            (Primitive::Double, _) => {
                float::<f64>(value).map(|it| self.out.extend(it.to_le_bytes()))
            }
            (Primitive::String, Json::Text(text)) => {
                let free = node.logical.is_none() || self.dialect == Dialect::Default;
                (free || Guid::parse(text).is_some())
                    .then(|| write_bytes(text.as_bytes(), self.out))
            }
            (Primitive::Bytes, _) => self
                .bytes(node.logical, value)
                .map(|it| write_bytes(&it, self.out)),
            (Primitive::Null | Primitive::Boolean | Primitive::String, _) => None,
        };
        written.ok_or_else(|| self.misfit(node, value))
    }

    fn fixed(&mut self, size: usize, node: &Node, value: &Json) -> Encoded {
        let logical = self.schema.logical(node);
        let bytes = self
            .bytes(logical, value)
            .ok_or_else(|| self.misfit(node, value))?;
        let is_number = matches!(logical, Some(Logical::Decimal { .. }))
            && (self.dialect == Dialect::Plain || value.as_number().is_some());
        if bytes.len() > size || (bytes.len() < size && !is_number) {
            let found = bytes.len();
            return Err(PayloadError::new(format!(
                "expected {size} bytes, found {found}"
            )));
        }
        self.check_room(size)?;
        self.budget.spend(size as u64 / CHEAP_PER_STEP)?;
        let sign = if matches!(bytes.first(), Some(0x80..)) {
            0xff
        } else {
            0
        };
        self.out
            .extend(std::iter::repeat_n(sign, size - bytes.len()).chain(bytes));
        Ok(())
    }

    fn bytes(&mut self, logical: Option<Logical>, value: &Json) -> Option<Vec<u8>> {
        let plain = value.as_str().filter(|_| self.dialect == Dialect::Plain);
        let typed = match (logical, value.as_number().or(plain)) {
            (Some(Logical::Decimal { precision, scale }), Some(number)) => {
                let (negative, digits) = decimal::scaled(number, scale)?;
                return (digits.len() <= precision as usize)
                    .then(|| decimal::unscaled(negative, &digits));
            }
            (Some(Logical::BigDecimal), Some(number)) => big_decimal(number),
            (Some(Logical::Uuid), _) => {
                value.as_str().and_then(Guid::parse).map(|it| it.0.to_vec())
            }
            (Some(Logical::Duration), _) => duration(value),
            _ => None,
        };
        if typed.is_some() || plain.is_some() {
            return typed.or_else(|| form::parse_bytes(plain?));
        }
        // A misspelled decimal or base64 is printable, and must not pass as bytes.
        let text = value.as_str()?;
        let unprintable = text.contains(|it| !matches!(it, ' '..='~'));
        self.saw_avro |= unprintable && self.dialect == Dialect::Avro;
        let bytes: Vec<_> = text
            .chars()
            .map(|it| u8::try_from(it).ok())
            .collect::<Option<_>>()?;
        let is_too_large = self.dialect == Dialect::Avro
            && matches!(logical, Some(Logical::Decimal { precision, .. }) if decimal::exceeds(&bytes, precision));
        (!is_too_large).then_some(bytes)
    }

    fn symbol(&mut self, symbols: &[String], value: &Json) -> Encoded {
        const MOST_SHOWN: usize = 10;
        let index = symbols.iter().position(|it| Some(&**it) == value.as_str());
        self.budget
            .spend(index.unwrap_or(symbols.len()) as u64 / CHEAP_PER_STEP)?;
        let index = index.ok_or_else(|| {
            let shown = symbols.iter().take(MOST_SHOWN);
            let mut shown: Vec<_> = shown.map(|it| crate::error::shortened(it)).collect();
            shown.extend((symbols.len() > MOST_SHOWN).then(|| "...".to_owned()));
            let (shown, found) = (shown.join(", "), value.quoted());
            PayloadError::new(format!("expected one of {shown}, found {found}"))
        })?;
        write_count(index, self.out);
        Ok(())
    }

    fn block<'v>(
        &mut self,
        item: &Node,
        parts: impl ExactSizeIterator<Item = (Option<&'v String>, &'v Json)>,
        depth: usize,
    ) -> Encoded {
        if parts.len() > 0 {
            write_count(parts.len(), self.out);
        }
        for (index, (key, value)) in parts.enumerate() {
            if let Some(key) = key {
                self.budget.spend(key.len() as u64 / CHEAP_PER_STEP)?;
                write_bytes(key.as_bytes(), self.out);
            }
            self.node(item, value, depth).map_err(|error| match key {
                Some(key) => error.in_field(key),
                None => error.in_item(index),
            })?;
        }
        self.out.push(0);
        Ok(())
    }

    fn record(&mut self, fields: &[Field], members: &[(String, Json)], depth: usize) -> Encoded {
        self.budget.spend((fields.len() + members.len()) as u64)?;
        let mut given: BTreeMap<_, _> = members.iter().map(|(key, it)| (key, it)).into_btree();
        let values: Vec<_> = fields.iter().map(|it| given.remove(&it.name)).collect();
        if let Some(unknown) = given
            .keys()
            .next()
            .filter(|_| self.dialect != Dialect::Default)
        {
            return Err(PayloadError::new("the schema has no such field").in_field(unknown));
        }
        for (field, value) in fields.iter().zip(values) {
            match (value, &field.default) {
                (Some(value), _) => self.node(&field.node, value, depth),
                (None, Some(default)) => {
                    let dialect = std::mem::replace(&mut self.dialect, Dialect::Default);
                    let encoded = self.node(&field.node, default, depth);
                    self.dialect = dialect;
                    encoded
                }
                (None, None) => Err(PayloadError::new(
                    "the field is missing, and has no default",
                )),
            }
            .map_err(|it| it.in_field(&field.name))?;
        }
        Ok(())
    }

    fn union(&mut self, node: &Node, branches: &[Node], value: &Json, depth: usize) -> Encoded {
        self.budget.spend(branches.len() as u64 / CHEAP_PER_STEP)?;
        if let Some((index, branch, inner)) = self.unwrapped(branches, value) {
            self.saw_avro |= self.dialect == Dialect::Avro;
            write_count(index, self.out);
            return self.node(branch, inner, depth);
        }
        let taken = self.bare(branches, value, depth)?;
        taken.map(drop).ok_or_else(|| self.misfit(node, value))
    }

    /// If `value` is a wrapper: the branch that it names, behind its index, and what it wraps.
    fn unwrapped<'v>(
        &self,
        branches: &'v [Node],
        value: &'v Json,
    ) -> Option<(usize, &'v Node, &'v Json)> {
        let [(key, inner)] = value.as_object()? else {
            return None;
        };
        let tag = match self.dialect {
            Dialect::Avro => key.as_str(),
            Dialect::Plain if is_choice(branches) => key.strip_prefix(MARK)?,
            Dialect::Plain | Dialect::Default => return None,
        };
        let index = branches.iter().position(|it| self.schema.tag(it) == tag)?;
        Some((index, branches.get(index)?, inner))
    }

    /// Writes a value without a wrapper as the branch that suits it best. `None` if no branch is of its kind.
    fn bare<'n>(
        &mut self,
        branches: &'n [Node],
        value: &Json,
        depth: usize,
    ) -> Result<Option<&'n Node>, PayloadError> {
        let branches = branches.iter().enumerate();
        let candidates = branches.filter_map(|(index, it)| Some((self.fit(it, value)?, index, it)));
        let mut candidates: Vec<_> = candidates.collect();
        if self.dialect != Dialect::Default {
            candidates.sort_by_key(|it| it.0);
        }
        let (start, mut first_error) = (self.out.len(), None);
        for (_, index, branch) in candidates {
            write_count(index, self.out);
            match self.node(branch, value, depth) {
                Err(error) if !error.is_over_budget() => first_error = first_error.or(Some(error)),
                done => return done.map(|()| Some(branch)),
            }
            self.out.truncate(start);
        }
        first_error.map_or(Ok(None), Err)
    }

    /// `None` if the branch surely does not take the value.
    fn fit(&self, branch: &Node, value: &Json) -> Option<Fit> {
        use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
        let logical = self.schema.logical(branch);
        let body = self.schema.named(branch).map(|it| &it.body);
        let is_decimal = matches!(logical, Some(Logical::Decimal { .. } | Logical::BigDecimal));
        let is_whole = |number: &str| !number.contains(['.', 'e', 'E']);
        let exact = match (&branch.kind, body, value) {
            (Kind::Primitive(Null), _, Json::Null)
            | (Kind::Primitive(Boolean), _, Json::Bool(_))
            | (Kind::Primitive(String), _, Json::Text(_))
            | (Kind::Array(_), _, Json::Array(_))
            | (Kind::Map(_), _, Json::Object(_))
            | (_, Some(Body::Enum { .. }), Json::Text(_)) => true,
            (_, Some(Body::Record { fields, .. }), Json::Object(members)) => {
                fields.len() == members.len()
            }
            (_, _, Json::Object(_)) if logical == Some(Logical::Duration) => true,
            (_, _, Json::Number(_)) if is_decimal => true,
            (Kind::Primitive(Int | Long), _, Json::Number(it)) => is_whole(it) && logical.is_none(),
            (Kind::Primitive(Float), _, Json::Number(it)) if !keeps_digits::<f32>(it) => {
                return Some(Fit::VeryRounded);
            }
            (Kind::Primitive(Double), _, Json::Number(it)) if !keeps_digits::<f64>(it) => {
                return Some(Fit::Rounded);
            }
            (Kind::Primitive(Float | Double), _, Json::Number(it)) => !is_whole(it),
            (Kind::Primitive(Int | Long), _, Json::Text(it)) => is_spelled_as(logical?, it),
            (Kind::Primitive(Float | Double), _, Json::Text(_)) => {
                float::<f64>(value).map(|_| false)?
            }
            (Kind::Primitive(Bytes), _, Json::Text(_))
            | (_, Some(Body::Fixed(_)), Json::Text(_)) => logical == Some(Logical::Uuid),
            _ => return None,
        };
        Some(if exact { Fit::Exact } else { Fit::Possible })
    }

    fn check_room(&self, more_bytes: usize) -> Encoded {
        if self.out.len() - self.start + more_bytes > self.budget.output_bytes() {
            return Err(PayloadError::over_budget("the payload gets too long"));
        }
        Ok(())
    }

    fn misfit(&self, node: &Node, value: &Json) -> PayloadError {
        let is_bytes = node.kind == Kind::Primitive(Primitive::Bytes)
            || self
                .schema
                .named(node)
                .is_some_and(|it| matches!(it.body, Body::Fixed(_)));
        let how = match self.schema.logical(node) {
            None if is_bytes && self.dialect == Dialect::Plain => " in base64",
            Some(Logical::Decimal { .. })
                if self.dialect == Dialect::Avro && value.as_str().is_some() =>
            {
                " as a number without quotes, such as 12.5"
            }
            Some(Logical::Date) => " such as \"2026-12-24\"",
            Some(Logical::Time(_)) => " such as \"10:00:00.250\"",
            Some(Logical::Timestamp(_)) => " such as \"2026-12-24T10:00:00.250Z\"",
            Some(Logical::LocalTimestamp(_)) => " such as \"2026-12-24T10:00:00.250\"",
            Some(Logical::Duration) => " with months, days and milliseconds",
            None | Some(Logical::Decimal { .. } | Logical::BigDecimal | Logical::Uuid) => "",
        };
        let found = match self.dialect {
            Dialect::Default => format!("the schema's default {}", value.quoted()),
            Dialect::Plain | Dialect::Avro => value.quoted(),
        };
        PayloadError::new(format!(
            "expected {}{how}, found {found}",
            self.schema.describe(node)
        ))
    }
}

/// A number, or one of the words for those that JSON lacks. `None` also if it is too large for `F`.
pub(super) fn parse_float<F: std::str::FromStr + Copy + Into<f64>>(text: &str) -> Option<F> {
    let valid = |it: f64| it.is_finite() || text == form::not_finite(it);
    text.parse().ok().filter(|it: &F| valid((*it).into()))
}

fn float<F: std::str::FromStr + Copy + Into<f64>>(value: &Json) -> Option<F> {
    let word = value
        .as_str()
        .filter(|it| matches!(*it, "NaN" | "Infinity" | "-Infinity"));
    parse_float(value.as_number().or(word)?)
}

/// Whether the number has the same digits after it was stored as `F`.
fn keeps_digits<F: std::str::FromStr + std::fmt::LowerExp>(number: &str) -> bool {
    let digits = |text: &str| {
        let mantissa = text.split_once(['e', 'E']).map_or(text, |it| it.0);
        mantissa
            .replace(['-', '.'], "")
            .trim_matches('0')
            .to_owned()
    };
    number
        .parse::<F>()
        .is_ok_and(|it| digits(&format!("{it:e}")) == digits(number))
}

fn integer(logical: Option<Logical>, value: &Json) -> Option<i64> {
    let number = match (value, logical) {
        (Json::Number(number), _) => decimal::integer(number),
        (Json::Text(text), Some(Logical::Date)) => time::parse_date(text),
        (Json::Text(text), Some(Logical::Time(unit))) => time::parse_time(text, unit),
        (Json::Text(text), Some(Logical::Timestamp(unit))) => time::parse_timestamp(text, unit),
        (Json::Text(text), Some(Logical::LocalTimestamp(unit))) => {
            time::parse_local_timestamp(text, unit)
        }
        _ => None,
    };
    number?.try_into().ok()
}

/// Whether a time has the digits and the zone that decoding gives it.
fn is_spelled_as(logical: Logical, text: &str) -> bool {
    let (unit, zone) = match logical {
        Logical::Time(unit) | Logical::LocalTimestamp(unit) => (unit, ""),
        Logical::Timestamp(unit) => (unit, "Z"),
        Logical::Date => return true,
        Logical::Decimal { .. } | Logical::BigDecimal | Logical::Uuid | Logical::Duration => {
            return false;
        }
    };
    let fraction = text.split_once('.').and_then(|it| it.1.strip_suffix(zone));
    fraction.is_some_and(|it| it.len() == unit.digits())
}

fn big_decimal(number: &str) -> Option<Vec<u8>> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let places = i64::try_from(mantissa.split_once('.').map_or(0, |it| it.1.len())).ok()?;
    let scale = (places - i64::from(exponent.parse::<i32>().ok()?)).max(0);
    let (negative, digits) = decimal::scaled(number, u32::try_from(scale).ok()?)?;
    let mut bytes = Vec::new();
    write_bytes(&decimal::unscaled(negative, &digits), &mut bytes);
    write_long(scale, &mut bytes);
    (scale <= decimal::MAX_DIGITS.into()).then_some(bytes)
}

fn duration(value: &Json) -> Option<Vec<u8>> {
    value
        .as_object()
        .filter(|it| it.len() == DURATION_PARTS.len())?;
    let part = |name| {
        Some(
            value
                .get(name)?
                .as_number()?
                .parse::<u32>()
                .ok()?
                .to_le_bytes(),
        )
    };
    let parts: Option<Vec<_>> = DURATION_PARTS.into_iter().map(part).collect();
    Some(parts?.concat())
}
