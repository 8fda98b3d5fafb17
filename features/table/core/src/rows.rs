//! Records as rows. A record is first decoded onto a tape, and then cut into its columns.
//!
//! **Invariant**: a record adds a whole row or nothing. One that fails halfway is taken back, and becomes a row with its error.

mod buffer;
mod levels;
mod tape;

use std::ops::Range;

use chronik_model::batch::RecordView;
use chronik_schema::framing::Body;
use chronik_schema::{Leaf, Member, PayloadError, Schema, Unit, ValueType, Visitor};
use twox_hash::XxHash3_64;

pub use self::buffer::{Column, Rows, Values, from_twos_complement};
use self::levels::RowWriter;
use self::tape::Tape;
use crate::columns::{Columns, KAFKA, Mapping, Members};
use crate::iceberg::Field;

/// The column of a value that is no record.
const VALUE: &str = "value";
/// From 1970 to the end of the year 9999. Kafka has no earlier timestamps, and many readers have no later ones.
const TIMESTAMPS_MS: Range<i64> = 0..253_402_300_800_000;
const DAY_MS: i64 = 86_400_000;
/// Of one row.
const MAX_HEADERS: usize = 10_000;

/// Cuts records into the columns of one table, and adds the columns that they need.
#[derive(Debug)]
pub struct Shredder {
    columns: Columns,
    layout: u64,
    upsert: bool,
    /// The id of `_kafka`, and how it is filled.
    kafka: (i32, Mapping),
    tape: Tape,
    /// Scratch of the [`RowWriter`].
    found: Vec<Option<usize>>,
}

/// How the values of one type are read. It belongs to the [`Shredder`] that has made it.
#[derive(Debug)]
pub struct Reading {
    members: Members,
    shape: Shape,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// The value's fields are the columns.
    Record,
    /// The value is one column.
    Single,
    /// It is a change event of Debezium, and the fields of its `after` are the columns.
    ChangeEvent,
}

/// What a record's value is.
#[derive(Debug)]
pub enum Content<'a> {
    /// It is null.
    Tombstone,
    /// Bytes or text, without a schema.
    Plain(&'a Reading, Leaf<'a>),
    /// A payload of this schema.
    Encoded(&'a Reading, &'a Schema, Body<'a>),
    /// It can not be read, for this reason.
    Unreadable(String),
}

/// What has become of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shredded {
    /// A row.
    Row,
    /// A row with an error and the raw value.
    Rejected,
    /// No row: it deletes its key from an upsert table.
    Deletion,
}

/// The partition of a record with this timestamp, in days since 1970.
#[must_use]
pub fn day_of(timestamp_ms: i64) -> Option<i32> {
    i32::try_from(timestamp_ms / DAY_MS)
        .ok()
        .filter(|_| TIMESTAMPS_MS.contains(&timestamp_ms))
}

impl Shredder {
    pub(crate) fn new(mut columns: Columns, upsert: bool) -> Result<Self, String> {
        let mut bound = columns.bind(&record([(KAFKA, kafka_type())]), None)?;
        let place = bound.keys[0].1;
        Ok(Self {
            kafka: (
                columns.fields[place].id,
                bound.mappings[place].take().expect("it was bound"),
            ),
            layout: layout_of(&columns.fields),
            columns,
            upsert,
            tape: Tape::default(),
            found: Vec::new(),
        })
    }

    /// The columns so far.
    #[must_use]
    pub fn fields(&self) -> &[Field] {
        &self.columns.fields
    }

    /// A hash of those. When it changes, further records need new [`Rows`].
    #[must_use]
    pub const fn layout(&self) -> u64 {
        self.layout
    }

    /// The id of `_kafka.key`.
    #[must_use]
    pub fn key_column(&self) -> i32 {
        self.kafka_column("key").expect("it was bound")
    }

    /// Finds or adds the columns for values of this type.
    ///
    /// # Errors
    /// The table would have too many.
    pub fn learn(&mut self, value: ValueType) -> Result<Reading, String> {
        let (shape, row) = match row_of_change_event(&value).filter(|_| self.upsert) {
            Some(row) => (Shape::ChangeEvent, row.clone()),
            None if matches!(value, ValueType::Record { .. }) => (Shape::Record, value),
            None => (Shape::Single, record([(VALUE, value)])),
        };
        let members = self.columns.bind(&row, Some(self.kafka.0))?;
        self.layout = layout_of(&self.columns.fields);
        Ok(Reading { members, shape })
    }

    /// Adds the row of a record to `rows`, which were made for the current [`Self::fields`].
    pub fn shred(
        &mut self,
        partition: i32,
        record: &RecordView<'_>,
        content: &Content<'_>,
        rows: &mut Rows,
    ) -> Shredded {
        let shredded = self.decode(record, content).and_then(|value| match value {
            None if self.upsert => Ok(Shredded::Deletion),
            _ => self
                .write(partition, record, Ok(value), rows)
                .map(|()| Shredded::Row),
        });
        shredded.unwrap_or_else(|error| {
            self.tape.clear(0);
            self.write(partition, record, Err(&error.to_string()), rows)
                .expect("every record fits `_kafka`");
            Shredded::Rejected
        })
    }

    pub(crate) const fn columns(&self) -> &Columns {
        &self.columns
    }

    /// The id of `_kafka.timestamp`.
    pub(crate) fn timestamp_column(&self) -> i32 {
        self.kafka_column("timestamp").expect("it was bound")
    }

    fn kafka_column(&self, name: &str) -> Option<i32> {
        let (id, Mapping::Struct(members)) = &self.kafka else {
            return None;
        };
        let place = members.keys.iter().find(|it| it.0 == name)?.1;
        Some(
            self.fields()
                .iter()
                .find(|it| it.id == *id)?
                .kind
                .children()[place]
                .id,
        )
    }

    /// Puts the value on the tape. Returns the node whose members are the columns, unless that is null.
    fn decode<'a>(
        &mut self,
        record: &RecordView<'_>,
        content: &Content<'a>,
    ) -> Result<Option<(usize, &'a Members)>, PayloadError> {
        let tape = &mut self.tape;
        tape.clear(record.value.map_or(0, <[u8]>::len));
        if self.upsert && record.key.is_none() {
            return Err(PayloadError::new("the record has no key"));
        }
        let wrapper = tape.next_node();
        tape.begin_object()?;
        tape.key(VALUE)?;
        let value = tape.next_node();
        let reading = match content {
            Content::Tombstone => return Ok(None),
            Content::Unreadable(why) => return Err(PayloadError::new(why)),
            Content::Plain(reading, leaf) => tape.leaf(*leaf).map(|()| reading)?,
            Content::Encoded(reading, schema, Body { message, payload }) => schema
                .walk(message, payload, &mut schema.budget(payload), tape)
                .map(|()| reading)?,
        };
        tape.end_object()?;
        let row = match reading.shape {
            Shape::Single => Some(wrapper),
            Shape::Record => Some(value),
            Shape::ChangeEvent
                if tape.member(value, "op").and_then(|it| tape.leaf_at(it))
                    == Some(Leaf::Text("d")) =>
            {
                None
            }
            Shape::ChangeEvent => Some(
                tape.member(value, "after")
                    .ok_or_else(|| PayloadError::new("the change event has no row"))?,
            ),
        };
        Ok(row
            .filter(|it| !tape.is_null(*it))
            .map(|it| (it, &reading.members)))
    }

    /// `value` is what [`Self::decode`] gave, or why the record is rejected.
    fn write(
        &mut self,
        partition: i32,
        record: &RecordView<'_>,
        value: Result<Option<(usize, &Members)>, &str>,
        rows: &mut Rows,
    ) -> Result<(), PayloadError> {
        let kafka = (self.kafka.0, self.tape.next_node(), &self.kafka.1);
        self.tape.lift_limits();
        walk_kafka(partition, record, value.err(), &mut self.tape)?;
        rows.push_row(|columns| {
            RowWriter::new(&self.tape, columns, &mut self.found).row(
                &self.columns.fields,
                value.unwrap_or(None),
                kafka,
            )
        })
    }
}

impl Default for Shredder {
    /// For a table that has only `_kafka` so far, and a row for each record.
    fn default() -> Self {
        Self::new(Columns::default(), false).expect("`_kafka` has few fields")
    }
}

fn record<const N: usize>(members: [(&str, ValueType); N]) -> ValueType {
    ValueType::record(members.map(|(name, value)| Member::new(name, value)).into())
}

fn kafka_type() -> ValueType {
    // A list, as a record may have several headers with the same key.
    let header = record([("key", ValueType::Text), ("value", ValueType::Bytes)]);
    record([
        ("partition", ValueType::Int),
        ("offset", ValueType::Long),
        ("timestamp", ValueType::Timestamp),
        ("key", ValueType::Bytes),
        ("tombstone", ValueType::Bool),
        ("error", ValueType::Text),
        ("value", ValueType::Bytes),
        ("headers", ValueType::List(header.into())),
    ])
}

/// Puts a value of [`kafka_type`] on the tape.
fn walk_kafka(
    partition: i32,
    record: &RecordView<'_>,
    error: Option<&str>,
    tape: &mut Tape,
) -> Result<(), PayloadError> {
    let timestamp =
        day_of(record.timestamp).map(|_| Leaf::Timestamp(record.timestamp.into(), Unit::Millis));
    tape.begin_object()?;
    tape.field("partition", Some(Leaf::Int(partition.into())))?;
    tape.field("offset", Some(Leaf::Int(record.offset.0)))?;
    tape.field("timestamp", timestamp)?;
    tape.field("key", record.key.map(Leaf::Bytes))?;
    tape.field("tombstone", Some(Leaf::Bool(record.value.is_none())))?;
    tape.field("error", error.map(Leaf::Text))?;
    tape.field("value", error.and(record.value).map(Leaf::Bytes))?;
    if error.is_none() && record.headers.len() > MAX_HEADERS {
        return Err(PayloadError::over_budget(format!(
            "the record has more than {MAX_HEADERS} headers"
        )));
    }
    tape.key("headers")?;
    tape.begin_array()?;
    for header in record.headers.take(MAX_HEADERS) {
        tape.begin_object()?;
        tape.field(
            "key",
            Some(Leaf::Text(&String::from_utf8_lossy(header.key))),
        )?;
        tape.field("value", header.value.map(Leaf::Bytes))?;
        tape.end_object()?;
    }
    tape.end_array()?;
    tape.end_object()
}

/// The type of `after`, if this is the envelope of Debezium.
fn row_of_change_event(value: &ValueType) -> Option<&ValueType> {
    let ValueType::Record { members, .. } = value else {
        return None;
    };
    let member = |name: &str| members.iter().find(|it| it.name == name);
    let is_envelope = ["before", "source", "op"]
        .iter()
        .all(|it| member(it).is_some());
    Some(&member("after")?.value).filter(|it| is_envelope && matches!(it, ValueType::Record { .. }))
}

fn layout_of(fields: &[Field]) -> u64 {
    XxHash3_64::oneshot(Field::struct_json(fields).to_string().as_bytes())
}
