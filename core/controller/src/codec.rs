//! Little-endian reading and writing of our own formats. Reading never panics and never reserves
//! more than the bytes present could fill.

use chronik_model::codec::little_endian::{self, Dialect, Malformed};
use chronik_model::{Form, Level, NodeId};

/// Why bytes are no metadata.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field reaches past the end.
    #[error("the bytes end inside a field")]
    Truncated,
    /// Bytes are left over after the last field.
    #[error("{0} bytes follow the last field")]
    TrailingBytes(usize),
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// A field holds a value that no writer produces.
    #[error("the field {0} has an impossible value")]
    Invalid(&'static str),
    /// The batch of records has a layout that this version does not know.
    #[error("record batch format {0} is not known to this version")]
    UnknownFormat(u8),
    /// The request or reply has a layout that this version does not know.
    #[error("controller request format {0} is not known to this version")]
    UnknownRequestFormat(u8),
    /// A record that may not be skipped has a kind that this version does not know.
    #[error("record kind {0} is not known to this version and may not be skipped")]
    UnknownKind(u8),
    /// The cluster is at a level that this version does not know.
    #[error("chronik.version {0} is not known to this version")]
    UnknownLevel(Level),
    /// A known record has a version that this version does not know.
    #[error("version {version} of record kind {kind} is not known to this version")]
    UnknownVersion {
        /// The record's kind.
        kind: u8,
        /// The record's version.
        version: u8,
    },
}

impl From<Malformed> for DecodeError {
    fn from(error: Malformed) -> Self {
        match error {
            Malformed::Truncated => Self::Truncated,
            Malformed::TrailingBytes(count) => Self::TrailingBytes(count),
            Malformed::NotUtf8 => Self::NotUtf8,
            Malformed::Invalid(field) => Self::Invalid(field),
        }
    }
}

/// Appends fields to a buffer.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
    level: Level,
}

impl Writer {
    /// Notes that the bytes have this form.
    pub(crate) fn uses(&mut self, form: Form<'_>) {
        self.level = self.level.max(form.level());
    }

    /// The level that a reader of the bytes must know.
    pub(crate) const fn level(&self) -> Level {
        self.level
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn u32(&mut self, value: u32) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(crate) fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    pub(crate) fn length(&mut self, length: usize) {
        self.u32(length_u32(length));
    }

    pub(crate) fn string(&mut self, value: &str) {
        self.length(value.len());
        self.raw(value.as_bytes());
    }

    pub(crate) fn optional_string(&mut self, value: Option<&str>) {
        self.bool(value.is_some());
        if let Some(value) = value {
            self.string(value);
        }
    }

    pub(crate) fn list<T>(&mut self, elements: &[T], write: impl Fn(&T, &mut Self)) {
        self.length(elements.len());
        for element in elements {
            write(element, self);
        }
    }

    pub(crate) fn node_ids(&mut self, nodes: &[NodeId]) {
        self.list(nodes, |node, out| out.i32(node.0));
    }

    /// Writes `body` behind its own length.
    pub(crate) fn framed(&mut self, body: impl FnOnce(&mut Self)) {
        let at = self.bytes.len();
        self.u32(0);
        let start = self.bytes.len();
        body(self);
        let length = length_u32(self.bytes.len() - start).to_le_bytes();
        if let Some(field) = self.bytes.get_mut(at..start) {
            field.copy_from_slice(&length);
        }
    }
}

/// The formats of metadata records, snapshots and controller requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Metadata;

impl Dialect for Metadata {
    type Error = DecodeError;
    const SHORT_STRINGS: bool = false;
}

/// Takes fields from the front of a slice.
pub(crate) type Reader<'a> = little_endian::Reader<'a, Metadata>;

fn length_u32(length: usize) -> u32 {
    u32::try_from(length).expect("metadata is bounded by the request frame, far below 4 GiB")
}
