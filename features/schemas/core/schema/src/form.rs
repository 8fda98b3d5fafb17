//! The one JSON form of all formats.

use base64::Engine;
use base64::alphabet;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::error::PayloadError;
use crate::framing::Guid;
use crate::walk::{Leaf, Visitor};
use crate::{Unit, decimal, time};

/// Writes what it visits as one line of JSON.
///
/// Integers and decimals are numbers with all their digits. Dates and times are strings of ISO 8601, or plain numbers outside
/// the years 1 to 9999. Bytes are in base64. Numbers that JSON lacks are `"NaN"`, `"Infinity"` and `"-Infinity"`.
#[derive(Debug)]
pub struct JsonWriter<'a> {
    out: &'a mut Vec<u8>,
    /// The length that `out` may reach.
    most_bytes: usize,
    /// Whether a value has just ended, so that a comma comes before the next.
    after_value: bool,
    pub(crate) is_native: bool,
}

impl<'a> JsonWriter<'a> {
    /// Appends to `out`. It ends the walk at the value that takes the text beyond `most_bytes`.
    pub fn new(out: &'a mut Vec<u8>, most_bytes: usize) -> Self {
        Self {
            most_bytes: out.len().saturating_add(most_bytes),
            out,
            after_value: false,
            is_native: false,
        }
    }

    /// Where the next value begins in the text.
    pub(crate) fn next_position(&mut self) -> usize {
        self.begin();
        self.out.len()
    }

    /// The text from a position on.
    pub(crate) fn since(&self, position: usize) -> &[u8] {
        self.out.split_at(position).1
    }

    /// Puts the last value, which begins at `position`, into an object under `key`. Returns by how many bytes it has moved.
    pub(crate) fn wrap(&mut self, position: usize, key: &str) -> Result<usize, PayloadError> {
        let value = self.out.split_off(position);
        self.after_value = false;
        self.begin_object()?;
        self.key(key)?;
        let moved_bytes = self.out.len() - position;
        self.out.extend(value);
        self.end_object().map(|()| moved_bytes)
    }

    #[inline]
    fn begin(&mut self) {
        if std::mem::take(&mut self.after_value) {
            self.out.push(b',');
        }
    }

    #[inline]
    fn end(&mut self) -> Result<(), PayloadError> {
        self.after_value = true;
        self.check_length()
    }

    #[inline]
    fn check_length(&self) -> Result<(), PayloadError> {
        if self.out.len() > self.most_bytes {
            let reason = "the payload gives too much text for its length";
            return Err(PayloadError::over_budget(reason));
        }
        Ok(())
    }

    fn raw(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn text(&mut self, text: &str) {
        written(serde_json::to_writer(&mut *self.out, text));
    }

    fn bytes(&mut self, bytes: &[u8]) {
        let start = self.out.len() + 1;
        self.out
            .resize(start + 4 * bytes.len().div_ceil(3) + 1, b'"');
        let encoded = STANDARD.encode_slice(bytes, self.out.split_at_mut(start).1);
        assert!(encoded.is_ok(), "three bytes give four");
    }

    /// The string that `write` makes, or else the plain `count`.
    fn time(&mut self, count: i128, write: impl FnOnce(&mut Vec<u8>) -> Option<()>) {
        let start = self.out.len();
        self.out.push(b'"');
        if write(self.out).is_some() {
            return self.out.push(b'"');
        }
        self.out.truncate(start);
        written(serde_json::to_writer(&mut *self.out, &count));
    }

    fn timestamp(&mut self, count: i128, unit: Unit) {
        let is_native = self.is_native;
        self.time(count, |out| {
            time::write_timestamp(count, unit, out)?;
            if is_native && out.ends_with(b".000") {
                out.truncate(out.len() - ".000".len());
            }
            out.push(b'Z');
            Some(())
        });
    }
}

impl Visitor for JsonWriter<'_> {
    fn is_native(&self) -> bool {
        self.is_native
    }

    fn leaf(&mut self, leaf: Leaf<'_>) -> Result<(), PayloadError> {
        self.begin();
        let out = &mut *self.out;
        match leaf {
            Leaf::Null => self.raw("null"),
            Leaf::Bool(it) => self.raw(if it { "true" } else { "false" }),
            Leaf::Int(it) => written(serde_json::to_writer(out, &it)),
            Leaf::Unsigned(it) => written(serde_json::to_writer(out, &it)),
            Leaf::Float(it) if it.is_finite() => written(serde_json::to_writer(out, &it)),
            Leaf::Double(it) if it.is_finite() => written(serde_json::to_writer(out, &it)),
            Leaf::Float(it) => self.text(not_finite(it.into())),
            Leaf::Double(it) => self.text(not_finite(it)),
            Leaf::Number(it) => self.raw(it),
            Leaf::Text(it) => self.text(it),
            Leaf::Bytes(it) => self.bytes(it),
            Leaf::Decimal { unscaled, scale } => {
                decimal::write(unscaled, scale, out).unwrap_or_else(|| self.bytes(unscaled))
            }
            Leaf::Date(days) => self.time(days.into(), |out| time::write_date(days, out)),
            Leaf::Time(count, unit) => {
                self.time(count.into(), |out| time::write_time(count, unit, out))
            }
            Leaf::Timestamp(count, unit) => self.timestamp(count, unit),
            Leaf::LocalTimestamp(count, unit) => self.time(count.into(), |out| {
                time::write_timestamp(count.into(), unit, out)
            }),
            Leaf::Uuid(it) => written(serde_json::to_writer(out, &format_args!("{}", Guid(*it)))),
        }
        self.end()
    }

    fn begin_object(&mut self) -> Result<(), PayloadError> {
        self.begin();
        self.out.push(b'{');
        Ok(())
    }

    fn key(&mut self, name: &str) -> Result<(), PayloadError> {
        self.begin();
        self.text(name);
        self.out.push(b':');
        self.check_length()
    }

    fn end_object(&mut self) -> Result<(), PayloadError> {
        self.out.push(b'}');
        self.end()
    }

    fn begin_array(&mut self) -> Result<(), PayloadError> {
        self.begin();
        self.out.push(b'[');
        Ok(())
    }

    fn end_array(&mut self) -> Result<(), PayloadError> {
        self.out.push(b']');
        self.end()
    }
}

/// The bytes of base64 in either alphabet, with or without padding.
pub(crate) fn parse_bytes(text: &str) -> Option<Vec<u8>> {
    const ANY_PADDING: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const PLAIN: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
    const URL: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);
    PLAIN.decode(text).or_else(|_| URL.decode(text)).ok()
}

/// The word for a number that JSON lacks.
pub(crate) const fn not_finite(number: f64) -> &'static str {
    match number {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

fn written(result: serde_json::Result<()>) {
    assert!(result.is_ok(), "a vector takes every string and number");
}
