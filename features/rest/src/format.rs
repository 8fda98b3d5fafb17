//! How keys and values stand in JSON, and the media types that say so.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use chronik_http::Response;
use chronik_schema::json::RawJson;
use serde_json::Value;

use crate::raw::compact;
use crate::refusal::{BAD_REQUEST, Done, Refusal};

/// The media type of v2 for all but records.
pub(crate) const V2: &str = "application/vnd.kafka.v2+json";
/// That of v3.
pub(crate) const JSON: &str = "application/json";

/// It writes padding, and reads without it too.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// What Confluent calls an embedded format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    Binary,
    Json,
    /// Only v3 has it.
    String,
    Schema(chronik_schema::Format),
}

const ALL: [Format; 6] = [
    Format::Binary,
    Format::Json,
    Format::String,
    Format::Schema(chronik_schema::Format::Avro),
    Format::Schema(chronik_schema::Format::Protobuf),
    Format::Schema(chronik_schema::Format::Json),
];

impl Format {
    /// In either case.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        ALL.into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// The formats that a value of `Accept` or `Content-Type` names, which is in small letters.
    pub(crate) fn named_in(header: &str) -> Vec<Self> {
        let is_named = |it: &Self| *it != Self::String && header.contains(it.media_type());
        ALL.into_iter().filter(is_named).collect()
    }

    /// As v3 writes it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Binary => "BINARY",
            Self::Json => "JSON",
            Self::String => "STRING",
            Self::Schema(chronik_schema::Format::Json) => "JSONSCHEMA",
            Self::Schema(format) => format.name(),
        }
    }

    pub(crate) const fn media_type(self) -> &'static str {
        use chronik_schema::Format::{Avro, Json, Protobuf};
        match self {
            Self::Binary => "application/vnd.kafka.binary.v2+json",
            Self::Json => "application/vnd.kafka.json.v2+json",
            Self::String => V2,
            Self::Schema(Avro) => "application/vnd.kafka.avro.v2+json",
            Self::Schema(Protobuf) => "application/vnd.kafka.protobuf.v2+json",
            Self::Schema(Json) => "application/vnd.kafka.jsonschema.v2+json",
        }
    }

    /// The bytes of `data`, without a schema.
    pub(crate) fn bytes(self, data: RawJson<'_>) -> Done<Vec<u8>> {
        let bad = |why| Refusal::new(BAD_REQUEST, why);
        match self {
            Self::Binary => {
                let bytes = data.string().and_then(|it| BASE64.decode(it).ok());
                bytes.ok_or_else(|| bad("binary data must be a string in base64"))
            }
            Self::String => {
                let text = data.string().map(String::into_bytes);
                text.ok_or_else(|| bad("data of the type STRING must be a string"))
            }
            Self::Json | Self::Schema(_) => Ok(compact(data)),
        }
    }
}

/// An answer with status 200.
pub(crate) fn answer(media_type: &'static str, body: &Value) -> Response {
    Response::new(200, media_type, body.to_string().into_bytes())
}
