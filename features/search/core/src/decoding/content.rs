//! A key or value as the matcher and the index read it.
//!
//! The index holds the words of decoded text. Any change of that text needs another `SEARCH_INDEX_FORMAT_VERSION`, or
//! another answer in the facts of the schemas concerned.

use std::cell::OnceCell;

use chronik_model::batch::RecordView;
use chronik_schema::framing::Body;
use chronik_schema::json::RawJson;
use chronik_schema::{Format, Framed, Picker};

use super::{Known, Part};
use crate::json::looks_like_json;

/// A record whose key and value are decoded when they are first needed.
pub(crate) struct Opened<'a> {
    pub(crate) record: &'a RecordView<'a>,
    pub(crate) key: Content<'a>,
    pub(crate) value: Content<'a>,
}

/// A key or a value. What can not be decoded stays the bytes that it is.
pub(crate) struct Content<'a> {
    raw: Option<&'a [u8]>,
    /// It names a schema, and is meant to be decoded.
    is_named: bool,
    coded: Option<(&'a Picker, Body<'a>)>,
    /// Holds `None` if the payload does not fit.
    text: OnceCell<Option<String>>,
}

impl<'a> Opened<'a> {
    /// Nothing of it is decoded.
    #[inline]
    pub(crate) const fn plain(record: &'a RecordView<'a>) -> Self {
        Self {
            record,
            key: Content::plain(record.key),
            value: Content::plain(record.value),
        }
    }
}

impl<'a> Content<'a> {
    #[inline]
    const fn plain(raw: Option<&'a [u8]>) -> Self {
        Self {
            raw,
            is_named: false,
            coded: None,
            text: OnceCell::new(),
        }
    }

    /// It has this framing, and the schema is this one or unknown.
    #[inline]
    pub(super) fn name(&mut self, part: Part, framed: &Framed<'a>, known: Option<&'a Known>) {
        let picker = known.map(|it| &it.picker);
        let coded = picker.and_then(|it| Some((it, framed.lenient_body(it.schema()).ok()?)));
        match coded {
            Some((picker, body))
                if part == Part::Value && picker.schema().format() == Format::Json =>
            {
                self.raw = Some(body.payload);
            }
            _ => (self.is_named, self.coded) = (true, coded),
        }
    }

    /// Its JSON, if it can be decoded.
    #[inline]
    pub(crate) fn decoded(&self) -> Option<RawJson<'_>> {
        let (picker, body) = self.coded.as_ref()?;
        let text = self.text.get_or_init(|| decode(picker, body));
        text.as_deref().map(RawJson::trusted)
    }

    /// See [`chronik_schema::Schema::chosen_records`]. They count as words of the content.
    #[inline]
    pub(crate) fn record_names(&self) -> Vec<&'a str> {
        let coded = self.coded.as_ref();
        coded.map_or_else(Vec::new, |(picker, body)| {
            picker.schema().chosen_records(body.payload)
        })
    }

    /// The text of that JSON, or else its bytes. `None` for a null.
    #[inline]
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        self.decoded().map(|it| it.as_str().as_bytes()).or(self.raw)
    }

    /// The same without any work. `None` also if nobody has asked for it to be decoded.
    #[inline]
    pub(crate) fn seen(&self) -> Option<&[u8]> {
        let is_open = self.coded.is_some() && self.text.get().is_none();
        if is_open { None } else { self.bytes() }
    }

    /// Whether it is known to stay bytes, although it names a schema. JSON needs none.
    #[inline]
    pub(crate) fn is_undecoded(&self) -> bool {
        self.is_named
            && (self.coded.is_none() || self.text.get().is_some_and(Option::is_none))
            && !self.raw.is_some_and(looks_like_json)
    }

    /// See [`Picker::pick`]. It is for a payload that is not yet decoded, and that has no fields if it stays bytes.
    #[inline]
    pub(crate) fn pick(&self, path: &[String], out: &mut Vec<u8>) -> bool {
        self.coded.as_ref().is_some_and(|(picker, body)| {
            self.text.get().is_none()
                && !self.raw.is_some_and(looks_like_json)
                && picker.pick(&body.message, body.payload, path, out)
        })
    }
}

fn decode(picker: &Picker, body: &Body<'_>) -> Option<String> {
    let mut text = Vec::with_capacity(256 + 2 * body.payload.len());
    let schema = picker.schema();
    schema.decode(&body.message, body.payload, &mut text).ok()?;
    Some(String::from_utf8(text).expect("the JSON form is UTF-8"))
}
