//! One record with all its bytes, to be saved or written again. The pages have only its beginning.

use chronik_admin::guard::Expiry;
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Flag, Integer, LongText, Text};
use chronik_client::{
    NewRecord, WriteOptions, Writer, no_such_partition, parse_offset, parse_partition, plain_json,
};
use chronik_http::{Need, Problem};
use chronik_model::calendar;
use chronik_registry_client::record_line;
use chronik_search::{Decoded, Hit, Order, Part, Step, Walk};
use chronik_search_client::ClusterLogs;
use serde_json::{Value, json};

use super::decoded::DECODED_BYTES;
use super::records::{WRITTEN, begin, wrong};
use crate::call::{COMMAND, Call, Command, merged, parsed};
use crate::routes::{Route, YES};

/// Its JSON can be six times as large, and is in the node's memory.
const MOST_BYTES: usize = 8 << 20;

const PLACE: &[Field] = fields! {
    has "partition": Integer, "Its partition.";
    has "offset": Integer, "Its offset.";
    may "timestamp": Text, "As a search has given it. Refuse with 409 if the record there has another, as in a topic that was created again.";
};

pub(crate) const GET: Route = Route {
    id: "get_record",
    method: "POST",
    path: "/v1/topics/{topic}/record",
    about: "One committed record of up to 8 MiB, with all its bytes.",
    need: Need::Read,
    query: &[PLACE],
    body: &[],
    answer: &[
        COMMAND,
        fields! {
            has "line": LongText, "As consume --output json prints it, and produce --format json reads it.";
        },
    ],
    handler: Some(get),
};

pub(crate) const RESEND: Route = Route {
    id: "resend_record",
    method: "POST",
    path: "/v1/topics/{topic}/record/resend",
    about: "Writes a copy of one committed record of up to 8 MiB, with its key, value and headers. Below feature version 4, a copy that is older than the retention of its topic needs yes.",
    need: Need::Change,
    query: &[PLACE, YES],
    body: fields! {
        has "to": Text, "The topic that gets the copy. It has to exist.";
        may "keep_partition": Flag, "Write to the partition of the same number, or else by the key's hash. Without it, the partition is kept if both topics have as many.";
        may "new_timestamp": Flag, "Give the copy the present time.";
    },
    answer: &[WRITTEN, COMMAND],
    handler: Some(resend),
};

fn get(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (hit, decoded) = find(call)?;
    let line = record_line(&hit.topic, hit.partition, &hit.record.view(), &decoded);
    Ok(json!({ "line": plain_json(&line), "command": consume(&hit) }))
}

fn resend(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (from, to) = (call.topic()?, call.target("to")?);
    let (hit, _) = find(call)?;
    // Clients hash a key in different ways, so its partition is known only in a topic of the same size.
    let keeps_partition = match call.input.word("keep_partition") {
        Some(_) => call.input.flag("keep_partition"),
        None => from.partitions.len() == to.partitions.len(),
    };
    let (to, is_new) = (to.name, call.input.flag("new_timestamp"));
    let produce = Command::new("produce --format=json")
        .flag("keep-partitions", keeps_partition)
        .flag("new-timestamps", is_new)
        .flag("yes", call.input.flag("yes"))
        .on(&[to.as_str()]);
    let record = hit.record.view();
    let timestamp_ms = (!is_new).then_some(record.timestamp);
    if let Some(timestamp_ms) = timestamp_ms {
        call.guard(|client| Ok(Expiry::of(client, &to)?.losses(timestamp_ms)))?;
    }
    let options = WriteOptions {
        partition: keeps_partition.then_some(hit.partition),
        ..WriteOptions::default()
    };
    let mut writer = Writer::new(&mut call.client, &to, options)?;
    writer.add(&NewRecord {
        key: record.key,
        value: record.value,
        headers: &Vec::from_iter(record.headers),
        timestamp_ms,
        partition: None,
    })?;
    writer.flush()?;
    let command = format!("{} | {}", consume(&hit), produce.line());
    Ok(merged([
        json!(writer.take_written().pop()),
        json!({ "command": command }),
    ]))
}

/// The record of [`PLACE`]. A search reads it, so it is there exactly if the pages show it.
fn find(call: &mut Call<'_>) -> Result<(Hit, Vec<(Part, Decoded)>), Problem> {
    let topic = call.topic()?;
    let word = |name| call.input.word(name).unwrap_or_default();
    let index = parsed(&word("partition"), "partition", parse_partition)?;
    let offset = parsed(&word("offset"), "offset", parse_offset)?;
    if topic.partition(index).is_none() {
        return Err(no_such_partition(&topic, index).into());
    }
    let place = format!("offset {offset} of {} [{}]", topic.name, index.0);
    let mut logs = ClusterLogs::new(&mut call.client, chronik_search_client::Route::Bootstrap);
    let topics = [logs.learn_topic(topic)];
    let query = format!("_partition:{} _offset:{offset}", index.0);
    let cursor = begin(&query, Order::OldestFirst, &topics)?;
    let mut walk = Walk::open(cursor, &mut logs).map_err(wrong)?;
    let hit = loop {
        match walk.step(&mut logs) {
            Step::Hit(hit) => break hit,
            Step::Read => {}
            Step::Ended => return Err(missing(&walk, &place)),
        }
    };
    let time = calendar::format(hit.record.view().timestamp);
    if call.input.word("timestamp").is_some_and(|it| it != time) {
        let why = format!("{place} has another record now, of {time}: look at the topic again");
        return Err(Problem::new(409, why));
    }
    if hit.record.size_bytes() > MOST_BYTES {
        let (most, command) = (MOST_BYTES >> 20, consume(&hit));
        let why = format!("the record at {place} has more than {most} MiB. Get it with: {command}");
        return Err(Problem::new(413, why));
    }
    let decoded = walk.decoded(&hit, &mut logs, DECODED_BYTES);
    Ok((hit, decoded))
}

fn missing(walk: &Walk, place: &str) -> Problem {
    let mut partitions = walk.coverage().partitions.into_iter();
    let Some(failure) = partitions.find_map(|it| it.failure) else {
        let why =
            format!("{place} has no committed record: retention or compaction may have removed it");
        return Problem::new(404, why);
    };
    let status = if failure.is_denied { 403 } else { 503 };
    Problem::new(status, format!("{place}: {}", failure.why))
}

fn consume(hit: &Hit) -> String {
    Command::new("consume --output=json --count=1")
        .option("partition", Some(hit.partition.0.to_string()))
        .option("offset", Some(hit.record.view().offset.to_string()))
        .on(&[hit.topic.as_str()])
        .line()
}
