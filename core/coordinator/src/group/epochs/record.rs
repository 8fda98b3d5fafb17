//! What the records of such groups share. A key is its type and strings. A value is flexible and of version 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::TopicId;
use chronik_model::codec::wire::{Reader, WireError, Writer};

use super::{Target, TargetEpoch};
use crate::outcome::Record;
use crate::record::{RecordError, decode_value, versioned};

/// Least bytes of a topic with its partitions: id, count and tagged fields.
pub(crate) const TOPIC_BYTES: usize = 18;

/// Marks a nullable structure that is there.
pub(crate) const PRESENT: i8 = 1;

/// All values are flexible.
const FLEXIBLE: bool = true;

/// The only version that values have had so far.
const VALUE_VERSION: i16 = 0;

/// The key of a record of the group, or of its member or regular expression `second`.
pub(crate) fn encode_key(key_type: i16, group_id: &str, second: Option<&Arc<str>>) -> Bytes {
    versioned(key_type, false, |key| {
        key.string(group_id);
        if let Some(second) = second {
            key.string(second);
        }
    })
}

/// Reads the next string of a key.
pub(crate) fn key_part(key: &mut Reader<'_>) -> Result<Arc<str>, RecordError> {
    key.string().map(Arc::from).map_err(RecordError::Key)
}

/// The value of a record, whose fields `write` adds. Without a value the record is a tombstone.
pub(crate) fn encode_value<T>(value: Option<&T>, write: fn(&mut Writer<'_>, &T)) -> Option<Bytes> {
    value.map(|value| versioned(VALUE_VERSION, FLEXIBLE, |out| write(out, value)))
}

/// Reads the value of `record` with `body`, if it has one.
pub(crate) fn value<T>(
    key_type: i16,
    record: &Record,
    body: impl FnOnce(&mut Reader<'_>) -> Result<T, WireError>,
) -> Result<Option<T>, RecordError> {
    decode_value(key_type, record, |version, reader| match version {
        VALUE_VERSION => body(&mut reader.with_flexible(FLEXIBLE)).map(Some),
        _ => Ok(None),
    })
}

/// Elements of an array, each at least `least` bytes long.
pub(crate) fn list<'a, T>(
    reader: &mut Reader<'a>,
    least: usize,
    mut element: impl FnMut(&mut Reader<'a>) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let count = reader.array_len(least)?;
    let mut list = Vec::new();
    for _ in 0..count {
        list.push(element(reader)?);
    }
    Ok(list)
}

/// Reads a string as a copy.
pub(crate) fn text(reader: &mut Reader<'_>) -> Result<String, WireError> {
    reader.string().map(str::to_owned)
}

/// Writes an array of strings.
pub(crate) fn write_texts(out: &mut Writer<'_>, texts: &BTreeSet<String>) {
    out.long_length(texts.len());
    for text in texts {
        out.string(text);
    }
}

/// Writes an array of int32.
pub(crate) fn write_numbers<'a>(
    out: &mut Writer<'_>,
    numbers: impl ExactSizeIterator<Item = &'a i32>,
) {
    out.long_length(numbers.len());
    for number in numbers {
        out.i32(*number);
    }
}

/// Writes the one tagged field with number 0.
pub(crate) fn tag_zero(out: &mut Writer<'_>, write: impl FnOnce(&mut Writer<'_>)) {
    out.tag_count(1);
    out.tag(0, write);
}

/// Writes the value that completes a target assignment.
pub(crate) fn write_target_epoch(out: &mut Writer<'_>, value: &TargetEpoch) {
    out.i32(value.epoch);
    match value.timestamp_ms {
        0 => out.tag_count(0),
        timestamp_ms => tag_zero(out, |out| out.i64(timestamp_ms)),
    }
}

/// Reads what [`write_target_epoch`] wrote.
pub(crate) fn read_target_epoch(reader: &mut Reader<'_>) -> Result<TargetEpoch, WireError> {
    let epoch = reader.i32()?;
    let mut timestamp_ms = 0;
    reader.visit_tags(|tag, mut field| {
        if tag == 0 {
            timestamp_ms = field.i64()?;
        }
        Ok(())
    })?;
    Ok(TargetEpoch {
        epoch,
        timestamp_ms,
    })
}

/// Writes the target of a member.
pub(crate) fn write_target(out: &mut Writer<'_>, value: &Target) {
    out.long_length(value.len());
    for (topic, partitions) in value {
        out.uuid(topic.0);
        write_numbers(out, partitions.iter());
        out.tag_count(0);
    }
    out.tag_count(0);
}

/// Reads what [`write_target`] wrote.
pub(crate) fn read_target(reader: &mut Reader<'_>) -> Result<Target, WireError> {
    let topics = list(reader, TOPIC_BYTES, |reader| {
        let topic = (TopicId(reader.uuid()?), list(reader, 4, Reader::i32)?);
        reader.skip_tags()?;
        Ok(topic)
    })?;
    reader.skip_tags()?;
    let mut target = Target::new();
    for (topic, partitions) in topics {
        if !partitions.is_empty() {
            target.entry(topic).or_default().extend(partitions);
        }
    }
    Ok(target)
}
