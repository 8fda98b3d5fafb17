//! Produce of v2: the records of one request, in one format. None is written unless all can be encoded.

use std::sync::Arc;

use chronik_client::now_ms;
use chronik_http::Response;
use chronik_model::{PartitionIndex, TopicName};
use chronik_registry_client::Part;
use chronik_schema::json::RawJson;
use serde_json::{Value, json};

use crate::Call;
use crate::format::{Format, V2, answer};
use crate::json_key::respelled;
use crate::lists::check_partition;
use crate::raw::{Field, Fields};
use crate::refusal::{Done, FORBIDDEN, NO_KEY_SCHEMA, NO_VALUE_SCHEMA, Refusal, TOO_LARGE};
use crate::room::REPORT_BYTES;
use crate::schemas::{Choice, Chosen};
use crate::write::{Record, Stored, write};

/// Of one request.
const MAX_RECORDS: usize = 10_000;
/// Of its records once they are encoded. The defaults of a schema can make much of little.
const MAX_ENCODED_BYTES: usize = 8 << 20;

/// Makes the keys or the values of a request.
struct Encoder {
    part: Part,
    format: Format,
    chosen: Option<Arc<Chosen>>,
}

pub(crate) fn records(
    call: &mut Call<'_>,
    name: &TopicName,
    partition: Option<PartitionIndex>,
    body: Fields<'_>,
) -> Done<Response> {
    let [list, key_text, key_id, value_text, value_id] = body.take([
        "records",
        "key_schema",
        "key_schema_id",
        "value_schema",
        "value_schema_id",
    ])?;
    let items = list.items(MAX_RECORDS)?;
    if items.is_empty() {
        return Err(list.must_be("an array with at least one record"));
    }
    call.unsent.grow(items.len() * REPORT_BYTES)?;
    let keys = Encoder::new(call, (name, Part::Key), key_text, key_id)?;
    let values = Encoder::new(call, (name, Part::Value), value_text, value_id)?;
    let (mut records, mut bytes, timestamp_ms) = (Vec::new(), 0, now_ms());
    for (at, item) in items.into_iter().enumerate() {
        let record = Fields::of(item).and_then(|fields| {
            let [key, value, own] = fields.exactly(["key", "value", "partition"])?;
            Ok(Record {
                partition: partition.or(own.int()?.map(PartitionIndex)),
                key: keys.encode(key.value)?,
                value: values.encode(value.value)?,
                headers: Vec::new(),
                timestamp_ms,
            })
        });
        let record = record.map_err(|it| it.at(&format!("records[{at}]")))?;
        bytes += record.size_bytes();
        if bytes > MAX_ENCODED_BYTES {
            let why = format!("the records have more than {MAX_ENCODED_BYTES} bytes: send fewer");
            return Err(Refusal::new(TOO_LARGE, why));
        }
        records.push(record);
    }
    let _reservation = call.rest.node.reserve(bytes);
    let topic = call.topic_to_write(name)?;
    let mut named = records.iter().filter_map(|it| it.partition);
    named.try_for_each(|it| check_partition(&topic, it))?;
    let outcomes = write(call, &topic, &records);
    let offsets: Value = outcomes.iter().map(report).collect();
    let id = |it: Encoder| it.chosen.map(|it| it.id);
    let told =
        json!({"offsets": offsets, "key_schema_id": id(keys), "value_schema_id": id(values)});
    let is_forbidden = |it: &Done<Stored>| it.as_ref().is_err_and(|it| it.code == FORBIDDEN);
    Ok(Response {
        status: if outcomes.iter().any(is_forbidden) {
            403
        } else {
            200
        },
        ..answer(V2, &told)
    })
}

impl Encoder {
    /// Of an id and a text, the id counts.
    fn new(
        call: &mut Call<'_>,
        (topic, part): (&TopicName, Part),
        text: Field<'_>,
        id: Field<'_>,
    ) -> Done<Self> {
        let (format, mut chosen) = (call.asked.format, None);
        if let (Format::Schema(format), Some(_)) = (format, id.value.or(text.value)) {
            let choice = Choice {
                format: Some(format),
                id: id.int()?,
                text: text.text()?.filter(|_| id.value.is_none()),
                ..Choice::default()
            };
            let found = call.schema_to_write((topic, part), choice);
            chosen = Some(found.map_err(|it| it.at(text.name))?);
        } else if text.value.is_some_and(|it| !it.is_empty()) || matches!(id.int(), Ok(Some(1..))) {
            let given = if text.value.is_some() { text } else { id };
            return Err(
                given.must_be("left out, unless Content-Type names avro, protobuf or jsonschema")
            );
        }
        Ok(Self {
            part,
            format,
            chosen,
        })
    }

    /// A null stays one, in every format.
    fn encode(&self, data: Option<RawJson<'_>>) -> Done<Option<Vec<u8>>> {
        let name = self.part.name();
        let encode = |data: RawJson<'_>| match (&self.chosen, self.format) {
            (Some(chosen), _) => chosen.encode(data),
            (None, Format::Schema(_)) => Err(Refusal::new(
                match self.part {
                    Part::Key => NO_KEY_SCHEMA,
                    Part::Value => NO_VALUE_SCHEMA,
                },
                format!("the request needs {name}_schema or {name}_schema_id"),
            )),
            (None, format) => format.bytes(data),
        };
        let bytes = data.map(|it| respelled(self.part, self.format, it, encode));
        bytes.transpose().map_err(|it| it.at(name))
    }
}

fn report(outcome: &Done<Stored>) -> Value {
    let (stored, refusal) = (outcome.as_ref().ok(), outcome.as_ref().err());
    json!({
        "partition": stored.map(|it| it.partition),
        "offset": stored.map(|it| it.offset),
        "error_code": refusal.map(|it| it.code),
        "error": refusal.map(|it| &it.message),
    })
}
