//! Produce to topics with schema validation. The tests are the host, and give the verdicts.

use std::sync::Arc;

use chronik_messages::setbacks::{Setbacks, Stream, TopicKey};
use chronik_messages::{FrontendInput, SchemaVerdict, ShardReply, ShardRequest, Ticket};
use chronik_model::batch::{
    BatchBuilder, BatchError, BatchHeader, BatchSpec, Header, ProducerState, RefusedRecords,
};
use chronik_model::compression::Codec;
use chronik_model::{PartitionIndex, TopicId, killed_by};
use chronik_protocol::messages::ProduceRequest;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::replicated::{CONNECTION, VERSION, frame, response, step};
use super::*;
use crate::{Frontend, FrontendConfig, FrontendOutput};

const ON: (&str, &str) = ("confluent.value.schema.validation", "true");
const SEVEN: &[u8] = b"\0\0\0\0\x07";
const GOOD: &[u8] = b"\0\0\0\0\x07payload";

struct Stand {
    frontend: Frontend,
    id: TopicId,
}

/// "id" and "payload" check values, "keys" checks keys, and "plain" nothing. "id" has followers.
fn stand() -> Stand {
    let mut cluster = Cluster::new(&[]);
    let id = cluster.create_on("id", &[&[1, 2]], &[ON]);
    let deep = ("chronik.schema.validation", "payload");
    cluster.create("payload", &[1], &[ON, deep]);
    cluster.create("keys", &[1], &[("confluent.key.schema.validation", "true")]);
    cluster.create("plain", &[1], &[]);
    let config = FrontendConfig {
        id: chronik_messages::FrontendId(0),
        shard_count: 1,
        identity: Arc::new(cluster.identity.clone()),
        max_pipelined: 8,
        seed: 1,
        loggers: Arc::default(),
        memory: chronik_memory::Memory::unlimited(),
        sessions: Arc::default(),
    };
    let mut frontend = Frontend::new(config, Arc::clone(&cluster.view));
    let connected = FrontendInput::Connected(CONNECTION, Client::anonymous(CLIENTS, "client"));
    step(&mut frontend, 0, connected);
    Stand { frontend, id }
}

fn batch(spec: BatchSpec, values: &[Option<&[u8]>], headers: &[Header<'_>]) -> Bytes {
    let mut batch = BatchBuilder::new(spec);
    for value in values {
        batch.append(0, Some(b"key"), *value, headers).unwrap();
    }
    batch.finish().unwrap().into()
}

fn one(value: &[u8]) -> Bytes {
    batch(BatchSpec::default(), &[Some(value)], &[])
}

fn sequenced(base_sequence: i32) -> Bytes {
    let producer = Some(ProducerState {
        id: ProducerId(4),
        epoch: ProducerEpoch(0),
        base_sequence,
    });
    let spec = BatchSpec {
        producer,
        ..BatchSpec::default()
    };
    batch(spec, &[Some(GOOD)], &[])
}

fn request(acks: i16, batches: &[(&'static str, Bytes)]) -> FrontendInput {
    let topic = |(topic, batch): &(&'static str, Bytes)| {
        let part = PartitionProduceData::default().with_records(Some(batch.clone()));
        let topic = TopicProduceData::default().with_name(name(topic));
        topic.with_partition_data(vec![part])
    };
    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(200)
        .with_topic_data(batches.iter().map(topic).collect());
    frame(ApiKey::Produce, VERSION, &request)
}

fn verdicts(ticket: Ticket, verdicts: Vec<SchemaVerdict>) -> FrontendInput {
    let answer = PartitionAnswer::Schemas(verdicts.into());
    FrontendInput::Shard(vec![ShardReply::Partition { ticket, answer }])
}

fn passed(framing: &[u8]) -> SchemaVerdict {
    SchemaVerdict::Passed([Vec::new(), vec![framing.into()]])
}

fn refused(index: i32) -> SchemaVerdict {
    let mut records = RefusedRecords::of_schemas();
    records.add_schema(index, &|| "it is garbage".to_owned());
    SchemaVerdict::Refused(BatchError::Refused(Box::new(records)))
}

fn question(outputs: &[FrontendOutput]) -> Option<Ticket> {
    outputs.iter().find_map(|output| {
        let FrontendOutput::Schemas(ticket, _) = output else {
            return None;
        };
        Some(*ticket)
    })
}

/// The numbers of request and part of each batch that goes to the shard.
fn appended(outputs: &[FrontendOutput]) -> Vec<(u64, u32)> {
    let part = |output: &FrontendOutput| {
        let FrontendOutput::Shard(_, ShardRequest::Produce(part)) = output else {
            return None;
        };
        Some((part.ticket.request, part.ticket.part))
    };
    outputs.iter().filter_map(part).collect()
}

impl Stand {
    fn step(&mut self, at_ms: i64, input: FrontendInput) -> Vec<FrontendOutput> {
        step(&mut self.frontend, at_ms, input)
    }

    /// Whether the host is asked about a batch. If so it passes, with this framing.
    fn asks(&mut self, at_ms: i64, batch: (&'static str, Bytes), framing: &[u8]) -> bool {
        let outputs = self.step(at_ms, request(0, &[batch]));
        let asked = question(&outputs);
        let later = asked.map(|it| self.step(at_ms, verdicts(it, vec![passed(framing)])));
        assert_eq!(appended(&later.unwrap_or(outputs)).len(), 1);
        asked.is_some()
    }
}

#[test]
fn nothing_overtakes_a_batch_that_is_being_checked() {
    let mut it = stand();
    let first = [("payload", one(GOOD)), ("plain", one(b"x"))];
    let outputs = it.step(0, request(1, &first));
    assert_eq!(appended(&outputs), [(0, 1)]);
    assert!(it.step(0, request(1, &first[1..])).is_empty());
    assert!(!it.frontend.accepts(CONNECTION));
    let ticket = question(&outputs).unwrap();
    let outputs = it.step(1, verdicts(ticket, vec![passed(SEVEN)]));
    assert_eq!(appended(&outputs), [(0, 0), (1, 0)]);
    assert!(matches!(outputs.last(), Some(FrontendOutput::Resume(_))));
}
killed_by!(
    UncheckedBatchOvertaken,
    nothing_overtakes_a_batch_that_is_being_checked
);

#[test]
fn a_known_id_waits_behind_an_unknown_one_of_its_request() {
    let mut it = stand();
    assert!(it.asks(0, ("id", one(GOOD)), SEVEN));
    let both = [("id", one(b"\0\0\0\0\x08")), ("id", one(GOOD))];
    assert_eq!(appended(&it.step(0, request(1, &both))), []);
}

#[test]
fn an_id_is_trusted_for_a_second_and_sets_no_timer() {
    let mut it = stand();
    for (at_ms, asks) in [(0, true), (999, false), (1_000, true), (1_999, false)] {
        assert_eq!(it.asks(at_ms, ("id", one(GOOD)), SEVEN), asks, "{at_ms}");
    }
    assert_eq!(it.frontend.deadline(), None);
}
killed_by!(
    DeletedVersionPasses,
    an_id_is_trusted_for_a_second_and_sets_no_timer
);

#[test]
fn only_trusted_framings_pass_without_the_host() {
    let header = |value| Header {
        key: b"__value_schema_id",
        value,
    };
    let plain = BatchSpec::default();
    let check = |topic, framing: &[u8], sent: Bytes, asks: bool| {
        let mut it = stand();
        assert!(it.asks(0, (topic, one(GOOD)), framing));
        assert_eq!(it.asks(0, (topic, sent.clone()), framing), asks, "{sent:?}");
    };
    check("id", SEVEN, one(b"\0\0\0\0\x08payload"), true);
    check("id", SEVEN, one(b"\0\0\0\0"), true);
    check("id", SEVEN, one(b""), true);
    check("id", SEVEN, batch(plain, &[None, Some(SEVEN)], &[]), false);
    // Protobuf's message indexes belong to the framing.
    check("id", b"\0\0\0\0\x07\0", one(b"\0\0\0\0\x07\0x"), false);
    check("id", b"\0\0\0\0\x07\0", one(b"\0\0\0\0\x07\x02\x02"), true);
    for (headers, value, asks) in [
        ([Some(&b"x"[..]), Some(SEVEN)], &b"x"[..], false),
        ([Some(SEVEN), Some(b"x")], GOOD, true),
        ([Some(SEVEN), None], b"x", true),
    ] {
        let sent = batch(plain, &[Some(value)], &headers.map(header));
        check("id", SEVEN, sent, asks);
    }
    check("payload", SEVEN, one(GOOD), true);
    check("keys", SEVEN, one(GOOD), true);
    let long = [GOOD, &[b'x'; 999]].concat();
    for codec in Codec::ALL {
        let mut values = vec![Some(&long[..]); 500];
        let spec = BatchSpec { codec, ..plain };
        check("id", SEVEN, batch(spec, &values, &[]), false);
        values.push(Some(b"garbage"));
        check("id", SEVEN, batch(spec, &values, &[]), true);
    }
}

#[test]
fn a_refusal_names_the_record_and_the_reason() {
    let mut it = stand();
    let ticket = question(&it.step(0, request(1, &[("id", one(b"x"))]))).unwrap();
    let outputs = it.step(0, verdicts(ticket, vec![refused(3)]));
    assert_eq!(appended(&outputs), []);
    let told = &response(outputs).responses[0].partition_responses[0];
    assert_eq!(told.error_code, ErrorCode::InvalidRecord.code());
    let record = &told.record_errors[0];
    let message = record.batch_index_error_message.as_deref();
    assert_eq!(record.batch_index, 3);
    assert_eq!(
        message,
        Some("Schema validation failed in id-0: it is garbage")
    );
}

#[test]
fn without_answers_a_refusal_closes_and_a_batch_outlives_its_connection() {
    let mut it = stand();
    let ticket = question(&it.step(0, request(0, &[("id", one(b"x"))]))).unwrap();
    let outputs = it.step(0, verdicts(ticket, vec![refused(0)]));
    assert!(matches!(outputs.last(), Some(FrontendOutput::Close(..))));
    for (acks, stored) in [(0, 1), (1, 0)] {
        let mut it = stand();
        let ticket = question(&it.step(0, request(acks, &[("id", one(GOOD))]))).unwrap();
        it.step(0, FrontendInput::Closed(CONNECTION));
        let outputs = it.step(0, verdicts(ticket, vec![passed(SEVEN)]));
        assert_eq!(appended(&outputs).len(), stored);
    }
}

#[test]
fn the_batch_behind_an_unchecked_one_is_repeated_too() {
    let (mut it, mut setbacks) = (stand(), Setbacks::default());
    let mut decide = |sequence, verdict, times_out: bool| {
        let sent = request(-1, &[("id", sequenced(sequence))]);
        let ticket = question(&it.step(0, sent)).unwrap();
        let early = times_out.then(|| it.step(200, FrontendInput::Tick));
        let outputs = it.step(200, verdicts(ticket, vec![verdict]));
        assert_eq!(appended(&outputs), []);
        for output in &outputs {
            if let FrontendOutput::Shard(_, ShardRequest::Setbacks(all)) = output {
                all.iter().for_each(|it| setbacks.note(*it));
            }
        }
        let told = response(early.unwrap_or(outputs));
        let next = BatchHeader::parse(&sequenced(sequence + 1)).unwrap();
        let stream = Stream::of(TopicKey::Id(it.id), PartitionIndex(0), &next).unwrap();
        let behind = (sequence != 3).then(|| setbacks.take(stream, &next));
        let code = told.responses[0].partition_responses[0].error_code;
        (ErrorCode::from_code(code).unwrap(), behind.flatten())
    };
    let (late, invalid) = (ErrorCode::RequestTimedOut, ErrorCode::InvalidRecord);
    assert_eq!(decide(0, refused(0), false), (invalid, None));
    assert_eq!(
        decide(1, SchemaVerdict::Unchecked, false),
        (late, Some(late))
    );
    assert_eq!(decide(2, passed(SEVEN), true), (late, Some(late)));
    // A batch that is given up does not close the gap before it.
    assert_eq!(decide(3, SchemaVerdict::Unchecked, false), (late, None));
    assert_eq!(decide(4, refused(0), false), (invalid, Some(late)));
}
