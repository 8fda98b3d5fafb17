//! One interface for the three formats.

mod pick;

use crate::compatibility::{Direction, Finding, Policy};
use crate::error::{PayloadError, SchemaError};
use crate::form::JsonWriter;
use crate::tags::{self, OnEntity};
use crate::value_type::{Expansion, ValueType};
use crate::walk::{Budget, Ignore, Visitor};
use crate::{avro, json, json_schema, protobuf};
pub use pick::Picker;

/// The longest text of one schema.
pub const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// The most text in all imports of one schema together.
pub const MAX_IMPORTED_BYTES: usize = 4 << 20;

/// A parsed schema with all that it imports. Threads can share it.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Box<avro::Schema>),
    Protobuf(Box<protobuf::Schema>),
    Json(Box<json_schema::Schema>),
}

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Format {
    /// What a registry assumes if no format is named.
    #[default]
    Avro,
    /// Protocol Buffers 2 and 3.
    Protobuf,
    /// JSON Schema.
    Json,
}

/// A schema that another one refers to, directly or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Import<'a> {
    /// The name of the reference: a type in Avro, a file in Protobuf, a URI in JSON Schema.
    pub name: &'a str,
    /// The text, in the format of the schema that refers to it.
    pub text: &'a str,
}

/// How exact a schema has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// For a schema that somebody registers.
    New,
    /// For one that is stored or imported. Faults pass that do not change how a payload is read, such as a wrong default.
    Stored,
}

macro_rules! each {
    ($schema:expr, $it:ident => $call:expr) => {
        match &$schema.0 {
            Parsed::Avro($it) => $call,
            Parsed::Protobuf($it) => $call,
            Parsed::Json($it) => $call,
        }
    };
}

impl Schema {
    /// Parses `text`. `imports` has every schema that it reaches, each once, and each after those that it refers to.
    ///
    /// # Errors
    /// The text is too long or no schema, or it names something that `imports` lacks.
    pub fn parse(
        format: Format,
        text: &str,
        imports: &[Import<'_>],
        rules: Rules,
    ) -> Result<Self, SchemaError> {
        let too_long = |what: &str, bytes: usize, most: usize| {
            SchemaError(format!("{what} {bytes} bytes, and the limit is {most}"))
        };
        if text.len() > MAX_SCHEMA_BYTES {
            return Err(too_long("the schema has", text.len(), MAX_SCHEMA_BYTES));
        }
        let imported = imports.iter().map(|it| it.text.len()).sum();
        if imported > MAX_IMPORTED_BYTES {
            return Err(too_long(
                "the references have",
                imported,
                MAX_IMPORTED_BYTES,
            ));
        }
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, imports, rules)?.into()),
            Format::Protobuf => {
                Parsed::Protobuf(protobuf::Schema::parse(text, imports, rules)?.into())
            }
            Format::Json => Parsed::Json(json_schema::Schema::parse(text, imports, rules)?.into()),
        }))
    }

    /// The language of this schema.
    #[must_use]
    pub const fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores and returns. It parses to the same schema.
    #[must_use]
    pub fn text(&self) -> String {
        each!(self, it => it.text())
    }

    /// The text that a registry stores under `normalize=true`.
    #[must_use]
    pub fn normalized(&self) -> String {
        each!(self, it => it.normalized())
    }

    /// Two schemas of one format with the same references are the same schema if these bytes are equal. Never store them.
    #[must_use]
    pub fn identity(&self) -> Vec<u8> {
        each!(self, it => it.identity())
    }

    /// As [`Self::identity`], without all that this registry or Confluent's normalizes away. In Avro it has the imported
    /// types, so it is the same whether a text names them or writes them out. Never store it.
    #[must_use]
    pub fn canonical(&self) -> String {
        match &self.0 {
            Parsed::Avro(it) => it.canonical(),
            Parsed::Protobuf(it) => it.canonical(),
            Parsed::Json(it) => it.normalized(),
        }
    }

    /// The answer to `format=serialized`: a Protobuf descriptor in base64. The other formats have none.
    #[must_use]
    pub fn serialized(&self) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(it) => Some(it.serialized()),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// The answer to `format=resolved`: Avro with its imported types written out. The other formats have none.
    ///
    /// # Errors
    /// That text would have too many levels.
    pub fn resolved(&self) -> Result<Option<String>, SchemaError> {
        match &self.0 {
            Parsed::Avro(it) => it.resolved().map(Some),
            Parsed::Protobuf(_) | Parsed::Json(_) => Ok(None),
        }
    }

    /// The answer to `format=ignore_extensions`: Protobuf without extensions and custom options. The other formats have none.
    ///
    /// # Errors
    /// That text would be too long.
    pub fn without_extensions(&self) -> Result<Option<String>, SchemaError> {
        match &self.0 {
            Parsed::Protobuf(it) => it.without_extensions().map(Some),
            Parsed::Avro(_) | Parsed::Json(_) => Ok(None),
        }
    }

    /// Visits the records and fields of its own text, always in one order. Gives the text with the tags that they then have.
    pub(crate) fn visit_tags(&self, on: &mut OnEntity<'_>) -> Result<String, SchemaError> {
        match &self.0 {
            Parsed::Avro(it) => tags::avro::visit(&it.text(), on),
            Parsed::Protobuf(it) => it.visit_tags(on),
            Parsed::Json(it) => tags::json_schema::visit(&it.text(), on),
        }
    }

    /// The full name of the record or message, or a JSON Schema's title: what `RecordNameStrategy` makes a subject of.
    ///
    /// Here and below, `message` has Protobuf's message indexes, such as `[0]` for the first. The other formats ignore it.
    #[must_use]
    pub fn record_name(&self, message: &[u32]) -> Option<String> {
        match &self.0 {
            Parsed::Avro(it) => it.record_name(),
            Parsed::Protobuf(it) => it.record_name(message),
            Parsed::Json(it) => it.record_name(),
        }
    }

    /// As [`Self::record_name`], for a record. Clients count nested messages in different ways, so the payload can decide.
    /// It also says which record of an Avro union is meant.
    #[must_use]
    pub fn record_name_of(&self, message: &[u32], payload: &[u8]) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(it) => it.record_name_of(message, payload),
            Parsed::Avro(it) => it.record_name_of(payload),
            Parsed::Json(it) => it.record_name(),
        }
    }

    /// Tells apart the types that the records of this schema have: the messages of Protobuf. Never store it.
    ///
    /// # Errors
    /// The schema has no such message.
    pub fn root_of(&self, message: &[u32], payload: &[u8]) -> Result<usize, PayloadError> {
        match &self.0 {
            Parsed::Protobuf(it) => it.root_index(message, payload),
            Parsed::Avro(_) | Parsed::Json(_) => Ok(0),
        }
    }

    /// The type of what [`Self::walk`] hands out, for a result of [`Self::root_of`].
    #[must_use]
    pub fn value_type(&self, root: usize) -> ValueType {
        Expansion::deepest(|expansion| match &self.0 {
            Parsed::Avro(it) => it.value_type(expansion),
            Parsed::Protobuf(it) => it.value_type(root, expansion),
            Parsed::Json(it) => it.value_type(expansion),
        })
    }

    /// Whether it has a *choice*: an Avro union other than that of `null` and one type.
    #[must_use]
    pub fn has_choices(&self) -> bool {
        matches!(&self.0, Parsed::Avro(it) if it.has_choices)
    }

    /// The full names of the records that `payload` has as branches of choices, each once. Empty if it does not fit.
    #[must_use]
    pub fn chosen_records(&self, payload: &[u8]) -> Vec<&str> {
        match &self.0 {
            Parsed::Avro(it) if it.has_choices => it.chosen_records(payload),
            Parsed::Avro(_) | Parsed::Protobuf(_) | Parsed::Json(_) => Vec::new(),
        }
    }

    /// The indexes of the Protobuf message with this name, which may lack the package.
    #[must_use]
    pub fn message(&self, name: &str) -> Option<Vec<u32>> {
        match &self.0 {
            Parsed::Protobuf(it) => it.message(name),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// Why this schema can not follow `earlier`, in one direction. Empty if it can. [`Check`](crate::Check) applies a level.
    #[must_use]
    pub fn refusals(&self, earlier: &Self, direction: Direction, policy: Policy) -> Vec<Finding> {
        let (reader, writer) = match direction {
            Direction::Backward => (self, earlier),
            Direction::Forward => (earlier, self),
        };
        match (&reader.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.refusals(writer, direction),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
                reader.refusals(writer, direction)
            }
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                reader.refusals(writer, direction, policy)
            }
            _ => vec![Finding {
                kind: "SCHEMA_TYPE_CHANGED",
                path: String::new(),
                reason: format!(
                    "the old schema is {}, and the new one is {}",
                    earlier.format().name(),
                    self.format().name()
                ),
                advice: "use another subject".to_owned(),
            }],
        }
    }

    /// Changes since `earlier` that pass every level, and yet give old values another meaning.
    #[must_use]
    pub fn warnings(&self, earlier: &Self) -> Vec<Finding> {
        match (&self.0, &earlier.0) {
            (Parsed::Avro(new), Parsed::Avro(old)) => new.warnings(old),
            (Parsed::Protobuf(new), Parsed::Protobuf(old)) => new.warnings(old),
            _ => Vec::new(),
        }
    }

    /// Hands the one value in `payload`, which has no framing, to `visitor`.
    ///
    /// # Errors
    /// The payload does not fit the schema or the budget, bytes are left over, or the visitor refuses. The visitor may have
    /// seen a part by then.
    pub fn walk(
        &self,
        message: &[u32],
        payload: &[u8],
        budget: &mut Budget,
        visitor: &mut impl Visitor,
    ) -> Result<(), PayloadError> {
        match &self.0 {
            Parsed::Avro(it) => it.walk(payload, budget, visitor),
            Parsed::Protobuf(it) => it.walk(message, payload, budget, visitor),
            Parsed::Json(_) => json::walk(payload, visitor),
        }
    }

    /// Checks that a consumer can decode `payload`. JSON must also satisfy its schema, which a walk does not ask.
    ///
    /// # Errors
    /// As [`Self::walk`].
    pub fn validate(&self, message: &[u32], payload: &[u8]) -> Result<(), PayloadError> {
        let budget = &mut self.budget(payload);
        match &self.0 {
            Parsed::Json(it) => it.validate(payload, budget),
            Parsed::Avro(_) | Parsed::Protobuf(_) => {
                self.walk(message, payload, budget, &mut Ignore)
            }
        }
    }

    /// Appends `payload` to `out` as one line of JSON, in the form that [`JsonWriter`] describes.
    ///
    /// # Errors
    /// As [`Self::walk`]. Then `out` is as it was.
    pub fn decode(
        &self,
        message: &[u32],
        payload: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        let start = out.len();
        let budget = &mut self.budget(payload);
        let mut writer = JsonWriter::new(out, budget.output_bytes());
        self.walk(message, payload, budget, &mut writer)
            .inspect_err(|_| out.truncate(start))
    }

    /// What [`Self::decode`] gives, with a wrapper around each value that [`Self::encode`] would put into another branch of
    /// its union. `None` if there is no such value.
    ///
    /// # Errors
    /// As [`Self::walk`], or the text has more than `most_bytes`.
    pub fn decode_wrapped(
        &self,
        payload: &[u8],
        most_bytes: usize,
    ) -> Result<Option<String>, PayloadError> {
        match &self.0 {
            Parsed::Avro(it) if it.has_choices => it.decode_wrapped(payload, most_bytes),
            Parsed::Avro(_) | Parsed::Protobuf(_) | Parsed::Json(_) => Ok(None),
        }
    }

    /// As [`Self::decode`], in the format's own JSON. Avro's wraps unions, has a character for each byte, and no logical types.
    /// Protobuf's has names in camel case, 64-bit integers in strings, and its own forms of `Any` and `FieldMask`.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_native(
        &self,
        message: &[u32],
        payload: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        let start = out.len();
        let budget = &mut self.budget(payload);
        let mut writer = JsonWriter::new(out, budget.output_bytes());
        writer.is_native = true;
        self.walk(message, payload, budget, &mut writer)
            .inspect_err(|_| out.truncate(start))
    }

    /// Appends the payload for `json` to `out`, without framing. It takes what [`Self::decode`] and
    /// [`Self::decode_wrapped`] give, and Avro's own JSON.
    ///
    /// # Errors
    /// The text is no JSON, or does not fit the schema. Then `out` is as it was.
    pub fn encode(
        &self,
        message: &[u32],
        json: &str,
        out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        let start = out.len();
        let budget = &mut Budget::for_payload(json.len());
        match &self.0 {
            Parsed::Avro(it) => it.encode(json, budget, out),
            Parsed::Protobuf(it) => it.encode(message, json, budget, out),
            Parsed::Json(it) => it.encode(json, budget, out),
        }
        .inspect_err(|_| out.truncate(start))
    }

    /// As [`Self::encode`], for Avro's own JSON only. That is needed where a text shows no sign of being it: `"abcd"` is
    /// four bytes there, and three in base64.
    ///
    /// # Errors
    /// As [`Self::encode`], or the schema is not Avro.
    pub fn encode_avro_json(&self, json: &str, out: &mut Vec<u8>) -> Result<(), PayloadError> {
        let Parsed::Avro(it) = &self.0 else {
            return Err(PayloadError::new("Avro's JSON needs an Avro schema"));
        };
        it.encode_avro_json(json, &Budget::for_payload(json.len()), out)
    }

    /// The budget for a [`Self::walk`] over `payload`.
    #[must_use]
    pub fn budget(&self, payload: &[u8]) -> Budget {
        match self.0 {
            Parsed::Avro(_) => Budget::for_avro(payload.len()),
            Parsed::Protobuf(_) | Parsed::Json(_) => Budget::for_payload(payload.len()),
        }
    }
}

impl Format {
    /// The format of a `schemaType`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Avro, Self::Protobuf, Self::Json]
            .into_iter()
            .find(|it| it.name() == name)
    }

    /// The `schemaType` of a registry.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }
}
