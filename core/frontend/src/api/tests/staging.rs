//! A frontend of node 1 and a producer in its rack. The test plays the staging machine.

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, FrontendId, FrontendInput, Released, ShardRequest, Ticket};
use chronik_model::batch::{BatchBuilder, BatchSpec, HEADER_BYTES};
use chronik_model::staging::{ObjectId, Reference, Staged};
use chronik_model::{ErrorCode, Mono, NodeId, killed_by};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{ProduceRequest, decode_request, encode_request};
use chronik_protocol::staging::Stub;
use chronik_protocol::{ApiKey, RequestHeader};

use super::replicated::{CONNECTION, VERSION, response, step};
use super::{CLIENTS, CORRELATION_ID, Cluster, name};
use crate::{Frontend, FrontendConfig, FrontendOutput, TunnelOrder};

const LED: (&str, i32) = ("t", 0);
/// Node 2 leads it.
const FOLLOWED: (&str, i32) = ("t", 1);
const NOT_STAGED: (&str, i32) = ("plain", 0);
const REFERENCE: Reference = Reference {
    object: ObjectId {
        incarnation: 1,
        number: 2,
    },
    position: 3,
};

fn frontend() -> Frontend {
    let mut cluster = Cluster::of(chronik_test_cluster::Cluster::staging().0);
    cluster.create("plain", &[1], &[]);
    let config = FrontendConfig {
        id: FrontendId(0),
        shard_count: 1,
        identity: Arc::new(cluster.identity.clone()),
        max_pipelined: 8,
        seed: 1,
        loggers: Arc::default(),
        memory: chronik_memory::Memory::unlimited(),
        sessions: Arc::default(),
    };
    let mut frontend = Frontend::new(config, Arc::clone(&cluster.view));
    let client = Client::anonymous(CLIENTS, "127.0.0.1");
    let connected = FrontendInput::Connected(CONNECTION, client);
    step(&mut frontend, 0, connected);
    frontend
}

/// One that is large enough to be staged.
fn batch(letter: u8) -> Bytes {
    let mut builder = BatchBuilder::new(BatchSpec::default());
    builder.append(0, None, Some(&[letter; 300]), &[]).unwrap();
    builder.finish().unwrap().into()
}

fn produce((topic, index): (&'static str, i32), acks: i16, records: Bytes) -> FrontendInput {
    let part = PartitionProduceData::default().with_index(index);
    let topic = TopicProduceData::default()
        .with_name(name(topic))
        .with_partition_data(vec![part.with_records(Some(records))]);
    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    let header = RequestHeader {
        api_key: ApiKey::Produce.code(),
        api_version: VERSION,
        correlation_id: CORRELATION_ID,
        client_id: Some("orders,az=a"),
    };
    let frame = encode_request(&header, &request).unwrap();
    FrontendInput::Frame(CONNECTION, frame.slice(4..))
}

fn hold(frontend: &mut Frontend, request: FrontendInput) -> Ticket {
    let outputs = step(frontend, 0, request);
    let [FrontendOutput::Stage(held)] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    held.ticket
}

fn release(ticket: Ticket, staged: Option<Staged>) -> FrontendInput {
    FrontendInput::Released(Released {
        requests: vec![(ticket, Vec::from_iter(staged.map(|it| (0, it))))],
        direct: Vec::new(),
    })
}

/// The letter of each batch that goes to a shard.
fn appended(outputs: Vec<FrontendOutput>) -> String {
    let letters = outputs.into_iter().filter_map(|output| {
        let FrontendOutput::Shard(_, ShardRequest::Produce(part)) = output else {
            return None;
        };
        Some(char::from(part.batch[200]))
    });
    letters.collect()
}

/// What the last frame in a tunnel has in the place of its batch.
fn forwarded(outputs: &[FrontendOutput]) -> Option<Bytes> {
    let frame = outputs.iter().rev().find_map(|output| {
        let FrontendOutput::Tunnel(_, TunnelOrder::Send(frame)) = output else {
            return None;
        };
        Some(frame.slice(4..))
    })?;
    let (header, body) = RequestHeader::decode(&frame).unwrap();
    let request: ProduceRequest = decode_request(&body, header.api_version).unwrap();
    request.topic_data[0].partition_data[0].records.clone()
}

#[test]
fn z1_requests_go_on_in_their_order_whichever_object_is_done_first() {
    let mut frontend = frontend();
    let first = hold(&mut frontend, produce(LED, -1, batch(b'a')));
    let direct = step(&mut frontend, 0, produce(NOT_STAGED, -1, batch(b'b')));
    assert_eq!(appended(direct), "");
    let third = hold(&mut frontend, produce(LED, -1, batch(b'c')));
    assert!(frontend.accepts(CONNECTION));
    assert_eq!(appended(step(&mut frontend, 1, release(third, None))), "");
    assert_eq!(
        appended(step(&mut frontend, 2, release(first, None))),
        "abc"
    );
}

killed_by!(
    HeldRequestOvertaken,
    z1_requests_go_on_in_their_order_whichever_object_is_done_first
);
killed_by!(
    HeldReleasedOutOfOrder,
    z1_requests_go_on_in_their_order_whichever_object_is_done_first
);

#[test]
fn of_a_client_that_leaves_only_the_held_requests_with_acks_0_go_on() {
    let mut frontend = frontend();
    let first = hold(&mut frontend, produce(LED, 0, batch(b'a')));
    hold(&mut frontend, produce(LED, -1, batch(b'b')));
    hold(&mut frontend, produce(LED, 0, batch(b'c')));
    let outputs = step(&mut frontend, 1, FrontendInput::Closed(CONNECTION));
    assert_eq!(appended(outputs), "ac");
    assert!(step(&mut frontend, 2, release(first, None)).is_empty());
}

killed_by!(
    HeldDroppedAtClose,
    of_a_client_that_leaves_only_the_held_requests_with_acks_0_go_on
);

#[test]
fn z9_the_leader_gets_only_a_header_if_it_has_loaded_the_records_lately() {
    let sent = |holder, at_ms| {
        let mut frontend = frontend();
        let ticket = hold(&mut frontend, produce(FOLLOWED, -1, batch(b'a')));
        let staged = Staged {
            reference: REFERENCE,
            holders: vec![NodeId(holder)],
            until: Mono(0).plus_ms(1_000),
        };
        let outputs = step(&mut frontend, at_ms, release(ticket, Some(staged)));
        forwarded(&outputs).unwrap()
    };
    let in_stub = |bytes| Stub::decode(&bytes).unwrap().batch;
    assert_eq!(in_stub(sent(2, 999)), batch(b'a')[..HEADER_BYTES]);
    assert_eq!(in_stub(sent(3, 999)), batch(b'a'));
    assert_eq!(sent(2, 1_000), batch(b'a'));
}

killed_by!(
    EveryReplicaHasLoaded,
    z9_the_leader_gets_only_a_header_if_it_has_loaded_the_records_lately
);
killed_by!(
    OldReferenceUsed,
    z9_the_leader_gets_only_a_header_if_it_has_loaded_the_records_lately
);

#[test]
fn a_stub_that_a_client_sends_is_refused_and_never_forwarded() {
    let stub = Stub {
        reference: REFERENCE,
        holders: Vec::new(),
        batch: batch(b'a').slice(..HEADER_BYTES),
    };
    let mut frontend = frontend();
    let mut outputs = step(&mut frontend, 0, produce(FOLLOWED, -1, stub.encode()));
    assert_eq!(forwarded(&outputs), None);
    outputs.extend(step(&mut frontend, 0, FrontendInput::Tick));
    let error = response(outputs).responses[0].partition_responses[0].error_code;
    assert_eq!(error, ErrorCode::NotLeaderOrFollower.code());
}

killed_by!(
    ClientReferenceForwarded,
    a_stub_that_a_client_sends_is_refused_and_never_forwarded
);

#[test]
fn z1_a_connection_that_has_handed_nothing_on_holds_one_mib() {
    let mut frontend = frontend();
    let mut held_bytes = 0;
    while frontend.accepts(CONNECTION) {
        hold(&mut frontend, produce(LED, 1, batch(b'a')));
        held_bytes += batch(b'a').len();
    }
    assert!((1 << 18..1 << 20).contains(&held_bytes), "{held_bytes}");
}
