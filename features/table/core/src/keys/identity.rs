//! When two keys with schemas are the same: they have the same record name and the same values.
//!
//! The schema's id, the order of the fields, the width of a number and the unit of a time have no part in that.

use std::io::Write;

use chronik_schema::framing::Body;
use chronik_schema::{
    Format, Leaf, Logical, Member, PayloadError, Schema, Unit, ValueType, Visitor, integer,
};
use serde::{Deserialize, Serialize};

use crate::rows::Tape;

/// A framing with the id -1, which no registry gives out.
const PREFIX: [u8; 5] = [0, 0xff, 0xff, 0xff, 0xff];

/// The keys of one record type in one schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyType {
    /// Of the record or message. Keys with different names are never the same.
    name: String,
    /// Its fields in words. Keys can be compared only if these are the same.
    fields: String,
    /// Its only field, whose name is not compared.
    only: Option<OnlyField>,
    /// Its type, if some of its values stand for others.
    logical: Option<ValueType>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct OnlyField {
    name: String,
    aliases: Vec<String>,
    /// See [`number_of`].
    number: Option<String>,
}

/// Two names among the keys of a table, in alphabetical order, with which its rows may be wrong.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyChange {
    /// Of records, whose keys are never equal.
    Records(String, String),
    /// Of the only field, and no schema says that it was renamed.
    Fields(String, String),
}

/// Writes a value so that equal ones, and only those, have equal bytes.
struct Canonical<'a> {
    out: &'a mut Vec<u8>,
    /// For each open object, where its members begin.
    objects: Vec<Vec<usize>>,
    is_single: bool,
}

impl KeyChange {
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Records(one, other) => {
                format!("keys of the records `{one}` and `{other}` never replace each other")
            }
            Self::Fields(one, other) => format!(
                "keys with the fields {one} and {other} replace each other, which is right only if the field was renamed"
            ),
        }
    }
}

impl OnlyField {
    fn of(member: &Member) -> Self {
        Self {
            name: member.name.clone(),
            aliases: member.aliases.clone(),
            number: number_of(member).map(str::to_owned),
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.name == other.name
            || self.aliases.contains(&other.name)
            || other.aliases.contains(&self.name)
            || (self.number.is_some() && self.number == other.number)
    }
}

impl KeyType {
    /// That of a key, for its result of [`Schema::root_of`].
    #[must_use]
    pub fn of(schema: &Schema, root: usize, body: &Body<'_>) -> Self {
        let (value, name) = (
            schema.value_type(root),
            schema.record_name_of(&body.message, body.payload),
        );
        // A key in JSON may have other properties than its schema names.
        let (fields, only) = if let ValueType::Record { members, .. } = &value
            && let [only] = &members[..]
            && schema.format() != Format::Json
        {
            (words_of_member(only), Some(OnlyField::of(only)))
        } else {
            (words(&value), None)
        };
        Self {
            name: name.unwrap_or_default(),
            fields,
            only,
            logical: has_logical(&value).then_some(value),
        }
    }

    /// Why rows may be wrong in a table that has keys of this type and of an `earlier` one.
    #[must_use]
    pub fn doubt_after(&self, earlier: &Self) -> Option<String> {
        if self.name == earlier.name && !self.has_fields_of(earlier) {
            return Some(format!(
                "the keys change from {:.200} to {:.200}, so new records may miss the rows of old ones",
                earlier.fields, self.fields
            ));
        }
        self.change_from(earlier).map(|it| it.describe())
    }

    fn change_from(&self, other: &Self) -> Option<KeyChange> {
        let sorted = |mut names: [&String; 2]| {
            names.sort_unstable();
            names.map(|it| format!("{it:.100}"))
        };
        if self.name != other.name {
            let [first, second] = sorted([&self.name, &other.name]);
            return Some(KeyChange::Records(first, second));
        }
        let (field, other_field) = (self.only.as_ref()?, other.only.as_ref()?);
        let [first, second] = sorted([&field.name, &other_field.name]);
        (!field.is_same(other_field)).then_some(KeyChange::Fields(first, second))
    }

    fn has_fields_of(&self, other: &Self) -> bool {
        self.fields == other.fields && self.only.is_some() == other.only.is_some()
    }

    /// Puts in `out` what stands for a key of this type.
    ///
    /// # Errors
    /// The payload does not fit the schema.
    pub fn identify(
        &self,
        schema: &Schema,
        Body { message, payload }: &Body<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        out.clear();
        out.extend(PREFIX);
        let mut canonical = Canonical {
            out,
            objects: Vec::new(),
            is_single: self.only.is_some(),
        };
        canonical.bytes(self.name.as_bytes());
        let budget = &mut schema.budget(payload);
        let Some(value) = &self.logical else {
            return schema.walk(message, payload, budget, &mut canonical);
        };
        let mut tape = Tape::default();
        tape.clear(payload.len());
        schema.walk(message, payload, budget, &mut tape)?;
        canonical.meant(&tape, 0, value)
    }
}

fn has_logical(value: &ValueType) -> bool {
    if let ValueType::Record { members, .. } = value {
        return members.iter().any(|it| has_logical(&it.value));
    }
    logical_of(value).is_some()
}

/// A time in text stands for itself, as reading it would cut its nanoseconds.
fn logical_of(value: &ValueType) -> Option<Logical> {
    let ValueType::Logical(logical, plain) = value else {
        return None;
    };
    let is_time = matches!(logical, Logical::Timestamp(_) | Logical::LocalTimestamp(_));
    (!is_time || **plain != ValueType::Text).then_some(*logical)
}

fn words_of_member(member: &Member) -> String {
    let words = match logical_of(&member.value) {
        Some(logical) => words(&logical.value_type()),
        None => words(&member.value),
    };
    match &member.connect_name {
        Some(name) => format!("{name} as {words}"),
        None => words,
    }
}

/// That of a field in Protobuf, unless Connect's converter may have given it: that numbers the key's columns as they come.
fn number_of(member: &Member) -> Option<&str> {
    let (message, number) = member.identity.as_ref()?.split_once('#')?;
    (message != "Key").then_some(number)
}

/// Types have the same words if [`Canonical`] writes their equal values alike.
fn words(value: &ValueType) -> String {
    use ValueType as V;
    match value {
        V::Int | V::Long | V::UnsignedLong | V::Float | V::Double | V::Decimal(..) => "number",
        V::Text | V::Bytes => "text",
        V::Bool => "boolean",
        V::Date => "date",
        V::Time => "time",
        V::Timestamp | V::LocalTimestamp => "timestamp",
        V::Choice(_) | V::Any => "any",
        V::List(item) => return format!("list of {}", words(item)),
        V::Map(item) => return format!("map of {}", words(item)),
        V::Logical(logical, plain) => return format!("{logical} as {}", words(plain)),
        V::Record { members, .. } => {
            // Values are compared by name, and in Protobuf a name may pass to another field.
            let field = |it: &Member| match number_of(it) {
                Some(number) => format!("{} {} = {number}", it.name, words_of_member(it)),
                None => format!("{} {}", it.name, words_of_member(it)),
            };
            let mut fields = Vec::from_iter(members.iter().map(field));
            fields.sort_unstable();
            return format!("({})", fields.join(", "));
        }
    }
    .to_owned()
}

impl Canonical<'_> {
    /// Writes what a value of this type stands for.
    fn meant(&mut self, tape: &Tape, node: usize, value: &ValueType) -> Result<(), PayloadError> {
        if let ValueType::Record { members, .. } = value
            && tape.is_object(node)
        {
            self.begin_object()?;
            for part in tape.parts(node) {
                let member = members.iter().find(|it| it.name == tape.key_of(part));
                self.key(tape.key_of(part))?;
                self.meant(tape, part, member.map_or(&ValueType::Any, |it| &it.value))?;
            }
            return self.end_object();
        }
        match logical_of(value).and_then(|it| self.logical(tape, node, it)) {
            Some(()) => Ok(()),
            None => tape.replay(node, self),
        }
    }

    /// `None` if the value stands for nothing. A decimal may have more places than a column.
    fn logical(&mut self, tape: &Tape, node: usize, logical: Logical) -> Option<()> {
        let (member, bytes) = (
            |name: &str| tape.leaf_at(tape.member(node, name)?),
            &mut Vec::new(),
        );
        if logical != Logical::VariableDecimal {
            return self
                .leaf(logical.read(tape.leaf_at(node), &member, bytes)?)
                .ok();
        }
        let scale: i32 = match member("scale") {
            Some(Leaf::Int(it)) => it.try_into().ok()?,
            Some(Leaf::Number(it)) => integer(it)?.try_into().ok()?,
            Some(_) | None => return None,
        };
        let Leaf::Bytes(unscaled) = Logical::Bytes.read(member("value"), &member, bytes)? else {
            return None;
        };
        self.decimal(unscaled, scale.into());
        Some(())
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.out.push(b'"');
        self.out.extend((bytes.len() as u64).to_le_bytes());
        self.out.extend(bytes);
    }

    /// The number `digits * 10^exponent`.
    fn number(&mut self, mut digits: i128, mut exponent: i64) {
        while digits != 0 && digits % 10 == 0 {
            (digits, exponent) = (digits / 10, exponent + 1);
        }
        self.out.push(b'#');
        self.out.extend(digits.to_le_bytes());
        self.out
            .extend((exponent * i64::from(digits != 0)).to_le_bytes());
    }

    /// A number in JSON's spelling. One with too many digits stands for itself.
    fn spelled(&mut self, text: &str) {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let exponent = exponent.parse::<i32>().ok();
        match (
            format!("{whole}{fraction}").parse().ok(),
            exponent,
            i64::try_from(fraction.len()),
        ) {
            (Some(digits), Some(exponent), Ok(places)) => {
                self.number(digits, i64::from(exponent) - places)
            }
            _ => write!(self.out, "~{text};").expect("a vector takes everything"),
        }
    }

    fn decimal(&mut self, unscaled: &[u8], scale: i64) {
        let sign = -i128::from(unscaled.first().is_some_and(|it| *it >= 0x80));
        let shifted = |sum: i128, byte: &u8| sum.checked_mul(256)?.checked_add((*byte).into());
        match unscaled.iter().try_fold(sign, shifted) {
            Some(digits) => self.number(digits, -scale),
            None => {
                self.number(scale.into(), 0);
                self.bytes(unscaled);
            }
        }
    }

    fn seconds(&mut self, count: i128, unit: Unit) {
        let exponent = match unit {
            Unit::Millis => -3,
            Unit::Micros => -6,
            Unit::Nanos => -9,
        };
        self.number(count, exponent);
    }
}

impl Visitor for Canonical<'_> {
    fn leaf(&mut self, leaf: Leaf<'_>) -> Result<(), PayloadError> {
        match leaf {
            Leaf::Null => self.out.push(b'n'),
            Leaf::Bool(it) => self.out.push(if it { b't' } else { b'f' }),
            Leaf::Int(it) => self.number(it.into(), 0),
            Leaf::Unsigned(it) => self.number(it.into(), 0),
            Leaf::Date(it) => self.number(it.into(), 0),
            Leaf::Float(it) => self.spelled(&format!("{:e}", f64::from(it))),
            Leaf::Double(it) => self.spelled(&format!("{it:e}")),
            Leaf::Number(it) => self.spelled(it),
            Leaf::Decimal { unscaled, scale } => self.decimal(unscaled, scale.into()),
            Leaf::Text(it) => self.bytes(it.as_bytes()),
            Leaf::Bytes(it) => self.bytes(it),
            Leaf::Uuid(it) => self.bytes(chronik_schema::Guid(*it).to_string().as_bytes()),
            Leaf::Time(count, unit) | Leaf::LocalTimestamp(count, unit) => {
                self.seconds(count.into(), unit)
            }
            Leaf::Timestamp(count, unit) => self.seconds(count, unit),
        }
        Ok(())
    }

    fn begin_object(&mut self) -> Result<(), PayloadError> {
        self.out.push(b'{');
        self.objects.push(Vec::new());
        Ok(())
    }

    fn key(&mut self, name: &str) -> Result<(), PayloadError> {
        let is_named = !self.is_single || self.objects.len() > 1;
        if let Some(starts) = self.objects.last_mut().filter(|_| is_named) {
            starts.push(self.out.len());
            self.bytes(name.as_bytes());
        }
        Ok(())
    }

    fn end_object(&mut self) -> Result<(), PayloadError> {
        let starts = self.objects.pop().filter(|it| it.len() > 1);
        let cut = |start: &usize| self.out.split_off(*start);
        let mut members = Vec::from_iter(starts.iter().flatten().rev().map(cut));
        members.sort_unstable();
        self.out.extend(members.into_iter().flatten());
        self.out.push(b'}');
        Ok(())
    }

    fn begin_array(&mut self) -> Result<(), PayloadError> {
        self.out.push(b'[');
        Ok(())
    }

    fn end_array(&mut self) -> Result<(), PayloadError> {
        self.out.push(b']');
        Ok(())
    }
}
