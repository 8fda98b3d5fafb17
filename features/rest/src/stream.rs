//! Produce of v3: objects that follow each other in one body. Each is a record, and gets a report in its turn.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_client::{Topic, now_ms};
use chronik_http::{Pieces, Response};
use chronik_model::{PartitionIndex, TopicName, calendar};
use chronik_registry_client::Part;
use chronik_schema::json::RawJson;
use serde_json::{Value, json};

use crate::Call;
use crate::body::Body;
use crate::format::{Format, JSON};
use crate::json_key::respelled;
use crate::lists::check_partition;
use crate::raw::{Field, Fields, Scanner, unmarked};
use crate::refusal::{BAD_REQUEST, Done, EMPTY_BODY, Refusal, WRONG_FIELD};
use crate::room::REPORT_BYTES;
use crate::schemas::{Choice, Schemas, Strategy};
use crate::write::{Record, Stored, write};

/// Records are written when they have so many bytes, and at the end of each piece.
const WAITING_BYTES: usize = 1 << 20;
/// Of one record.
const MAX_HEADERS: usize = 10_000;

/// How far a body was read.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    scanner: Scanner,
    /// What the scanner has seen of the record that the body begins with.
    scanned_bytes: usize,
    /// A report has left, and with it status 200.
    has_answered: bool,
    /// Something was no JSON. Nobody knows where the next record begins.
    is_broken: bool,
}

/// The records of one piece, on their way to their reports.
struct Piece<'a, 'b> {
    call: &'a mut Call<'b>,
    name: &'a TopicName,
    /// It is looked up, and perhaps created, for the first good record.
    topic: Option<Done<Arc<Topic>>>,
    schemas: Schemas,
    records: Vec<Record>,
    waiting_bytes: usize,
    /// Those since the last write. Each that is no refusal belongs to the next of `records`.
    waiting: Vec<Done<About>>,
    reports: Vec<u8>,
}

/// What a report says about the key and the value.
type About = Vec<(Part, Value)>;

impl Stream {
    /// Writes the records that are complete, and forgets their bytes.
    pub(crate) fn step(
        &mut self,
        call: &mut Call<'_>,
        name: &TopicName,
        body: &mut Body,
        is_last: bool,
    ) -> Done<Response> {
        if self.is_broken {
            return Ok(Response::empty(400));
        }
        let mut piece = Piece {
            call,
            name,
            topic: None,
            schemas: Schemas::default(),
            records: Vec::new(),
            waiting_bytes: 0,
            waiting: Vec::new(),
            reports: Vec::new(),
        };
        let read = (body.bytes()).and_then(|bytes| self.read(bytes, is_last, &mut piece));
        piece.flush();
        self.has_answered |= !piece.reports.is_empty();
        match read {
            Ok(_) if is_last && !self.has_answered => {
                return Err(Refusal::new(EMPTY_BODY, "the body has no record"));
            }
            Ok(count) => body.advance(count),
            Err(refusal) if !self.has_answered => return Err(refusal),
            Err(refusal) => {
                self.is_broken = true;
                piece.report(&refusal.json());
            }
        }
        Ok(match self.has_answered {
            true => Response::new(200, JSON, piece.reports),
            false => Pieces::NOT_YET,
        })
    }

    /// Returns how many bytes are done with.
    fn read(&mut self, bytes: &[u8], is_last: bool, piece: &mut Piece<'_, '_>) -> Done<usize> {
        let bad = |why| Refusal::new(BAD_REQUEST, why);
        let (mut rest, mut reports_bytes) = (unmarked(bytes).trim_ascii_start(), 0);
        while !rest.is_empty() && !piece.call.visit.has_gone() {
            if !rest.starts_with(b"{") {
                return Err(bad("expected a record, which is an object"));
            }
            let scanned_bytes = std::mem::take(&mut self.scanned_bytes);
            let Some(more) = self.scanner.end_in(rest.split_at(scanned_bytes).1) else {
                if is_last {
                    return Err(bad("the body ends within a record"));
                }
                self.scanned_bytes = rest.len();
                break;
            };
            let (record, behind) = rest.split_at(scanned_bytes + more);
            reports_bytes += REPORT_BYTES;
            piece.call.unsent.grow(reports_bytes)?;
            piece.add(Fields::of_body(record)?);
            rest = behind.trim_ascii_start();
        }
        Ok(bytes.len() - rest.len())
    }
}

impl Piece<'_, '_> {
    fn add(&mut self, fields: Fields<'_>) {
        let made = self.record(fields).map(|(record, about)| {
            self.waiting_bytes += record.size_bytes();
            self.records.push(record);
            about
        });
        self.waiting.push(made.map_err(|mut refusal| {
            (self.call.rest.failed_records).fetch_add(1, Ordering::Relaxed);
            // v3 has one code for all that is wrong with a record itself.
            if refusal.code == WRONG_FIELD {
                refusal.code = BAD_REQUEST;
            }
            refusal
        }));
        if self.waiting_bytes >= WAITING_BYTES {
            self.flush();
        }
    }

    fn record(&mut self, fields: Fields<'_>) -> Done<(Record, About)> {
        let [partition, headers, key, value, time] =
            fields.exactly(["partition_id", "headers", "key", "value", "timestamp"])?;
        let headers = headers.items(MAX_HEADERS)?.into_iter().map(header);
        let mut about = About::new();
        let record = Record {
            partition: partition.int()?.map(PartitionIndex),
            headers: (headers.collect::<Done<_>>()).map_err(|it| it.at("headers"))?,
            timestamp_ms: time_ms(time)?.unwrap_or_else(now_ms),
            key: (self.data(Part::Key, key, &mut about)).map_err(|it| it.at("key"))?,
            value: (self.data(Part::Value, value, &mut about)).map_err(|it| it.at("value"))?,
        };
        let find = || self.call.topic_to_write(self.name);
        let topic = self.topic.get_or_insert_with(find);
        let topic = topic.as_ref().map_err(Refusal::clone)?;
        (record.partition).map_or(Ok(()), |it| check_partition(topic, it))?;
        Ok((record, about))
    }

    fn data(&mut self, part: Part, field: Field<'_>, about: &mut About) -> Done<Option<Vec<u8>>> {
        let Some(fields) = field.value.map(Fields::of).transpose()? else {
            return Ok(None);
        };
        let [kind, data, named @ ..] = fields.exactly([
            "type",
            "data",
            "subject",
            "subject_name_strategy",
            "schema_id",
            "schema_version",
            "schema",
        ])?;
        let unknown = || kind.must_be("BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA");
        let format = kind
            .text()?
            .map(|it| Format::from_name(&it).ok_or_else(unknown));
        let (format, mut choice) = (format.transpose()?, choice(named)?);
        let names_schema = choice != Choice::default();
        match format {
            Some(Format::Schema(format)) => choice.format = Some(format),
            Some(_) if names_schema => return Err(kind.must_be("left out beside a schema")),
            None if names_schema || data.value.is_some() => {}
            Some(_) | None => {
                let format = format.unwrap_or(Format::Binary);
                let bytes = data
                    .value
                    .map(|it| respelled(part, format, it, |it| format.bytes(it)))
                    .transpose()?;
                let size = bytes.as_ref().map_or(0, Vec::len);
                about.push((part, json!({"type": format.name(), "size": size})));
                return Ok(bytes);
            }
        }
        let chosen = (self.schemas).choose(self.call, (self.name, part), choice)?;
        let format = Format::Schema(chosen.schema.format());
        let bytes = data
            .value
            .map(|it| respelled(part, format, it, |it| chosen.encode(it)))
            .transpose()?;
        let told = json!({
            "type": format.name(),
            "subject": chosen.subject,
            "schema_id": chosen.id,
            "schema_version": chosen.version,
            "size": bytes.as_ref().map_or(0, Vec::len),
        });
        about.push((part, told));
        Ok(bytes)
    }

    /// Writes what waits, and reports on it.
    fn flush(&mut self) {
        let records = std::mem::take(&mut self.records);
        let _reservation = (self.call.rest.node).reserve(std::mem::take(&mut self.waiting_bytes));
        let mut outcomes = match &self.topic {
            Some(Ok(topic)) => write(self.call, topic, &records),
            Some(Err(_)) | None => Vec::new(),
        }
        .into_iter();
        for made in std::mem::take(&mut self.waiting) {
            let told = made.and_then(|about| {
                let stored = outcomes.next().expect("each record has an outcome")?;
                Ok(self.success(stored, about))
            });
            self.report(&told.unwrap_or_else(|it| it.json()));
        }
    }

    fn success(&self, stored: Stored, about: About) -> Value {
        let mut told = json!({
            "error_code": 200,
            "cluster_id": self.call.rest.cluster_id(),
            "topic_name": self.name.as_str(),
            "partition_id": stored.partition,
            "offset": stored.offset,
            "timestamp": calendar::format(stored.timestamp_ms),
        });
        if let Some(fields) = told.as_object_mut() {
            fields.extend(about.into_iter().map(|it| (it.0.name().to_owned(), it.1)));
        }
        told
    }

    fn report(&mut self, told: &Value) {
        self.reports.extend_from_slice(told.to_string().as_bytes());
        self.reports.extend_from_slice(b"\r\n");
    }
}

/// A time of RFC 3339, or milliseconds since 1970.
pub(crate) fn time_ms(field: Field<'_>) -> Done<Option<i64>> {
    let parse = |raw: RawJson<'_>| {
        let ms = raw
            .string()
            .map_or_else(|| raw.as_str().parse().ok(), |it| rfc_3339_ms(&it));
        ms.filter(|it| *it >= 0)
            .ok_or_else(|| field.must_be("a time since 1970, such as 2026-03-01T12:30:00Z"))
    };
    field.value.map(parse).transpose()
}

/// Clients write any count of digits after the point. Those beyond milliseconds are dropped.
fn rfc_3339_ms(text: &str) -> Option<i64> {
    let Some((whole, rest)) = text.split_once('.') else {
        return calendar::parse(text);
    };
    let zone = rest.trim_start_matches(|it: char| it.is_ascii_digit());
    let fraction = rest.strip_suffix(zone)?;
    calendar::parse(&format!("{whole}.{fraction:0<3.3}{zone}"))
}

fn header(item: RawJson<'_>) -> Done<(String, Option<Vec<u8>>)> {
    let [name, value] = Fields::of(item)?.exactly(["name", "value"])?;
    let value = value.value.map(|it| Format::Binary.bytes(it)).transpose()?;
    Ok((name.required_text()?, value))
}

fn choice([subject, strategy, id, version, text]: [Field<'_>; 5]) -> Done<Choice> {
    Ok(Choice {
        format: None,
        subject: subject.text()?,
        strategy: match strategy.text()?.as_deref() {
            None | Some("TOPIC_NAME") => Strategy::Topic,
            Some("RECORD_NAME") => Strategy::Record,
            Some("TOPIC_RECORD_NAME") => Strategy::TopicAndRecord,
            Some(_) => return Err(strategy.must_be("TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME")),
        },
        id: id.int()?,
        version: version.int()?,
        text: text.text()?,
    })
}
