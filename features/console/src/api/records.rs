//! Records of one topic. A tail is a search, newest first, that leaves out what the last one has covered.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Flag, Integer, List, LongText, Object, OrNull, Text, Word};
use chronik_client::{
    Client, NewRecord, WriteOptions, Writer, now_ms, parse_partition, record_json,
};
use chronik_http::{Need, Problem, Visit};
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicName};
use chronik_registry_client::Part;
use chronik_search::{
    Coverage, Covered, Cursor, Logs, Operator, Order, QueryError, Step, Syntax, Topic, Walk,
};
use chronik_search_client::ClusterLogs;
use serde_json::{Value, json};

use super::decoded::{self, DECODED};
use super::subjects::ask;
use crate::call::{COMMAND, Call, Command, Input, merged, parsed};
use crate::routes::Route;

/// Records of a page unless the caller asks for another number, and the most that it gets.
const PAGE_RECORDS: (usize, usize) = (50, 200);
/// A key, a value, or the headers of a record are cut after this.
const SHOWN_BYTES: usize = 16 << 10;
/// A page ends when its JSON has this size.
const PAGE_BYTES: usize = 2 << 20;
/// No read begins after this time.
const PAGE_TIME: Duration = Duration::from_secs(3);
const NAMED_FAILURES: usize = 10;

const RECORD: &[Field] = fields! {
    has "topic": Text, "Its topic.";
    has "partition": Integer, "Its partition.";
    has "offset": Integer, "Its offset.";
    has "timestamp": Text, "Its time.";
    may "key": Text, "If it is UTF-8.";
    may "key_hex": Text, "If it is not.";
    may "key_bytes": Integer, "Its whole size, if it was cut after 16 KiB.";
    has "headers": List(&Object(&[NAME, VALUE])), "Those in the first 16 KiB.";
    may "headers_left_out": Integer, "How many others it has.";
};
const NAME: &[Field] = fields! {
    may "name": Text, "If it is UTF-8.";
    may "name_hex": Text, "If it is not.";
    may "name_bytes": Integer, "Its whole size, if it was cut.";
};
const VALUE: &[Field] = fields! {
    may "value": Text, "If it is UTF-8.";
    may "value_hex": Text, "If it is not.";
    may "value_bytes": Integer, "Its whole size, if it was cut after 16 KiB.";
};
const HEADER: &[Field] = fields! {
    has "name": Text, "Without an equals sign.";
    has "value": LongText, "Its text.";
};
const FOUND: &[Field] = fields! {
    has "records": List(&Object(&[RECORD, VALUE, DECODED])), "Committed records that match.";
    has "complete": Flag, "Whether the search has reached its end. Without notes, these and those of earlier pages are all.";
    may "reason": Word(&["page is full", "time limit", "partitions failed"]), "Why they are not.";
    has "partitions": Integer, "Of the topic.";
    has "partitions_complete": Integer, "Those that were searched to their end.";
    has "offsets": Integer, "Of all partitions whose leaders have answered.";
    has "offsets_searched": Integer, "Those of them that are done.";
    has "offsets_held_back": Integer, "Offsets from the first record of an open transaction on. They are not searched until it ends.";
    has "records_unparsed": Integer, "Records that were read, and have no JSON for a field of the query.";
    has "records_binary": Integer, "Records that were read, and whose binary key or value was searched as text.";
    has "records_undecoded": Integer, "Records that were read, and whose key or value names a schema that is unknown, is not yours to read, or does not fit.";
    has "notes": List(&Text), "A sentence for each of these four numbers that is not 0.";
    has "hints": List(&Text), "How to write the query if it was meant otherwise.";
    has "failures": List(&Text), "The first 10 partitions that could not be read, each with the reason.";
};
pub(super) const WRITTEN: &[Field] = fields! {
    has "topic": Text, "Its topic.";
    has "partition": Integer, "Its partition.";
    has "base_offset": Integer, "Its offset.";
    has "count": Integer, "Always 1.";
};

pub(crate) const WRITE: Route = Route {
    id: "write_record",
    method: "POST",
    path: "/v1/topics/{topic}/records",
    about: "Writes one record with acks=all.",
    need: Need::Change,
    query: &[],
    body: fields! {
        has "value": LongText, "Its value.";
        may "key": LongText, "Its key.";
        may "headers": List(&Object(&[HEADER])), "Its headers, in their order. A name may repeat.";
        may "partition": Integer, "Without it the key's hash decides.";
        may "schema": Text, "The value is JSON, to be written with this schema: latest or a version of the subject TOPIC-value, or id:NUMBER.";
        may "message": Text, "Its Protobuf message, unless it is the first.";
        may "key_schema": Text, "The same for the key, with the subject TOPIC-key.";
        may "key_message": Text, "Its Protobuf message.";
    },
    answer: &[COMMAND, WRITTEN],
    handler: Some(write),
};

pub(crate) const SEARCH: Route = Route {
    id: "search_records",
    method: "POST",
    path: "/v1/topics/{topic}/search",
    about: "Finds records, for 3 s at most, and says how complete the answer is.",
    need: Need::Read,
    query: &[],
    body: fields! {
        may "query": Text, "As for the search command, such as _key:k7, _offset:>=500 or @timestamp:>now-2h. Without it all records.";
        may "oldest_first": Flag, "Begin with the oldest record.";
        may "limit": Integer, "Records of a page: 50, and 200 at most.";
        may "next": LongText, "Goes on with a search. It holds query and order.";
    },
    answer: &[
        FOUND,
        COMMAND,
        fields! {
            may "next": Text, "For the next page.";
        },
    ],
    handler: Some(search),
};

pub(crate) const TAIL: Route = Route {
    id: "tail_records",
    method: "POST",
    path: "/v1/topics/{topic}/tail",
    about: "The newest records since the last call, newest first. It does not wait for any. Those beyond the limit are skipped.",
    need: Need::Read,
    query: &[],
    body: fields! {
        may "query": Text, "As for a search.";
        may "limit": Integer, "Records at most: 50, and up to 200.";
        may "after": List(&OrNull(&Integer)), "From the last answer.";
    },
    answer: &[
        FOUND,
        fields! {
            has "after": List(&OrNull(&Integer)), "The end of each partition, for the next call.";
            has "skipped": Flag, "Whether records before these ends were left out. A failed partition keeps its place and skips none.";
        },
    ],
    handler: Some(tail),
};

fn write(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.target("topic")?;
    let input = &call.input;
    let command = Command::new("produce")
        .option("key", input.word("key"))
        .option("partition", input.word("partition"))
        .option("header", input.assignments("headers")?)
        .option("schema", input.word("schema"))
        .option("message", input.word("message"))
        .option("key-schema", input.word("key_schema"))
        .option("key-message", input.word("key_message"))
        .on(&[topic.name.as_str(), input.text("value")]);
    let partition = input
        .word("partition")
        .map(|it| parsed(&it, "partition", parse_partition));
    let options = WriteOptions {
        partition: partition.transpose()?,
        headers: input.pairs("headers")?,
        ..WriteOptions::default()
    };
    let mut bytes = |part| encoded(&mut call.client, input, &topic.name, part);
    let (key, value) = (bytes(Part::Key)?, bytes(Part::Value)?);
    let mut writer = Writer::new(&mut call.client, &topic.name, options)?;
    writer.add(&NewRecord {
        key: key.as_deref(),
        value: value.as_deref(),
        ..NewRecord::default()
    })?;
    writer.flush()?;
    Ok(merged([
        json!(writer.take_written().pop()),
        command.fields(),
    ]))
}

/// The key or the value of the input, with its schema if one is named.
fn encoded(
    client: &mut Client,
    input: &Input,
    topic: &TopicName,
    part: Part,
) -> Result<Option<Vec<u8>>, Problem> {
    let (name, wrong) = (part.name(), |why| Problem::new(400, why));
    let (schema, message) = match part {
        Part::Key => ("key_schema", "key_message"),
        Part::Value => ("schema", "message"),
    };
    let (wanted, text) = match (input.word(schema), input.word(name), input.word(message)) {
        (Some(wanted), Some(text), _) => (parsed(&wanted, schema, str::parse)?, text),
        (Some(_), None, _) => return Err(wrong(format!("{schema} needs a {name}"))),
        (None, _, Some(_)) => return Err(wrong(format!("{message} needs {schema}"))),
        (None, text, None) => return Ok(text.map(Into::into)),
    };
    let (subject, message) = (part.subject(topic), input.word(message));
    let encoder = ask(client, |it| {
        it.encoder(&subject, wanted, message.as_deref())
    })?;
    let bytes = encoder.encode(&text, false);
    let bytes = bytes.map_err(|why| wrong(format!("the {name} does not fit the schema: {why}")))?;
    Ok(Some(bytes.into()))
}

fn search(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?;
    let (input, is_oldest_first) = (&call.input, call.input.flag("oldest_first"));
    let command = Command::new("search")
        .flag("oldest-first", is_oldest_first)
        .on(&[topic.name.as_str(), words(input)]);
    let mut logs = ClusterLogs::new(&mut call.client, chronik_search_client::Route::Bootstrap);
    let topics = [logs.learn_topic(topic)];
    let cursor = match input.word("next") {
        Some(token) => Cursor::from_token(&token, &topics).map_err(wrong)?,
        None if is_oldest_first => begin(words(input), Order::OldestFirst, &topics)?,
        None => begin(words(input), Order::NewestFirst, &topics)?,
    };
    let (found, walk) = fill(cursor, input, &mut logs, call.visit)?;
    let next = (!walk.coverage().is_complete()).then(|| walk.cursor().token());
    Ok(merged([
        found,
        json!({ "next": next, "command": command.line() }),
    ]))
}

fn tail(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?;
    let mut logs = ClusterLogs::new(&mut call.client, chronik_search_client::Route::Bootstrap);
    let topics = [logs.learn_topic(topic)];
    let cursor = begin(words(&call.input), Order::NewestFirst, &topics)?;
    let indexes = (0..).map(PartitionIndex).take(topics[0].partitions);
    let known = indexes.zip(call.input.list("after"));
    let known = known.filter_map(|(index, end)| Some((index, Offset(end.as_i64()?))));
    let known: BTreeMap<_, _> = known.into_btree();
    let mut logs = logs.after(known.clone());
    let (found, walk) = fill(cursor, &call.input, &mut logs, call.visit)?;
    let end = |it: &Covered| {
        let end = it
            .log
            .as_ref()
            .filter(|_| it.failure.is_none())
            .map(|log| log.end);
        end.or_else(|| known.get(&it.partition).copied())
            .map(|end| end.0)
    };
    let partitions = walk.coverage().partitions;
    let after: Vec<_> = partitions.iter().map(end).collect();
    let has_skipped = |it: &Covered| it.failure.is_none() && !it.is_complete();
    let skipped = partitions.iter().any(has_skipped);
    Ok(merged([
        found,
        json!({ "after": after, "skipped": skipped }),
    ]))
}

pub(super) fn wrong(error: QueryError) -> Problem {
    Problem::new(400, error.0)
}

fn words(input: &Input) -> &str {
    let words = input.text("query").trim();
    if words.is_empty() { "*" } else { words }
}

pub(super) fn begin(words: &str, order: Order, topics: &[Topic]) -> Result<Cursor, Problem> {
    let syntax = Syntax {
        operator: Operator::And,
        fields: &["*"],
        now_ms: now_ms(),
    };
    let (query, hints) = syntax.parse(words).map_err(wrong)?;
    query.check_partitions(topics).map_err(wrong)?;
    Ok(Cursor::new(query, order, topics).with_hints(hints))
}

/// Walks until the page is full, the time is up, or nothing more can be read. Returns the fields of [`FOUND`].
fn fill(
    cursor: Cursor,
    input: &Input,
    logs: &mut dyn Logs,
    visit: &mut Visit,
) -> Result<(Value, Walk), Problem> {
    let limit = input
        .count("limit")
        .unwrap_or(PAGE_RECORDS.0)
        .clamp(1, PAGE_RECORDS.1);
    let mut walk = Walk::open(cursor, logs).map_err(wrong)?;
    let (began, mut records, mut bytes, mut is_late) = (Instant::now(), Vec::new(), 0, false);
    while records.len() < limit && bytes < PAGE_BYTES {
        match walk.step(logs) {
            Step::Hit(hit) => {
                let view = hit.record.view();
                let record = merged([
                    record_json(&hit.topic, hit.partition, &view, SHOWN_BYTES),
                    decoded::fields(&mut walk, &hit, logs),
                ]);
                bytes += record.to_string().len();
                records.push(record);
            }
            Step::Read if !visit.pace() => return Err(Problem::new(408, "the caller has gone")),
            Step::Read if walk.has_moved() && began.elapsed() >= PAGE_TIME => {
                walk.stop_reading();
                is_late = true;
            }
            Step::Read => {}
            Step::Ended => break,
        }
    }
    let found = merged([
        json!({ "records": records }),
        told(&walk.coverage(), is_late),
        walk.remarks_json(),
    ]);
    Ok((found, walk))
}

fn told(coverage: &Coverage, is_late: bool) -> Value {
    let all = &coverage.partitions;
    let offsets = |of: fn(&Covered) -> &Option<Range<Offset>>| {
        let ranges = all.iter().filter_map(|it| of(it).as_ref());
        ranges
            .map(|it| it.end.since(it.start))
            .fold(0, i64::saturating_add)
    };
    let failures = coverage.failures().take(NAMED_FAILURES);
    let failures: Vec<_> = failures
        .map(|(it, why)| format!("{}: {why}", it.name()))
        .collect();
    let reason = match failures.is_empty() {
        _ if coverage.is_complete() => None,
        false => Some("partitions failed"),
        true if is_late => Some("time limit"),
        true => Some("page is full"),
    };
    json!({
        "complete": reason.is_none(),
        "reason": reason,
        "partitions": all.len(),
        "partitions_complete": all.iter().filter(|it| it.is_complete()).count(),
        "offsets": offsets(|it| &it.log),
        "offsets_searched": offsets(|it| &it.searched),
        "failures": failures,
    })
}
