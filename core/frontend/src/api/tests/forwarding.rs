//! A frontend whose listener forwards. The test plays the other end of its tunnels.

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, FrontendId, FrontendInput, TunnelId};
use chronik_model::batch::{BatchSpec, ProducerState};
use chronik_model::{ErrorCode, ProducerEpoch, ProducerId};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::produce_response::{
    PartitionProduceResponse, TopicProduceResponse,
};
use chronik_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, ProduceResponse, encode_response,
};

use super::replicated::{CONNECTION, VERSION, frame, produce, produce_as, response, step};
use super::{CLIENTS, CORRELATION_ID, Cluster, name, read_reply};
use crate::{Frontend, FrontendConfig, FrontendOutput, TunnelOrder};

const TIMED_OUT: i16 = ErrorCode::RequestTimedOut.code();

/// This broker leads partition 0 of "t", and broker 2 partition 1.
fn frontend() -> Frontend {
    let mut cluster = Cluster::new(&[
        ("chronik.forwarding.listeners", "clients"),
        ("inter.broker.listener.name", "INTERNAL"),
    ]);
    cluster.create("t", &[1, 2], &[]);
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
    step(
        &mut frontend,
        0,
        FrontendInput::Connected(CONNECTION, client),
    );
    frontend
}

/// The tunnels that get a request.
fn sent(frontend: &mut Frontend, request: FrontendInput) -> Vec<TunnelId> {
    let tunnel = |output| {
        let FrontendOutput::Tunnel(id, TunnelOrder::Send(frame)) = output else {
            return None;
        };
        (frame[4..6] != crate::access::INTRODUCTION.to_be_bytes()).then_some(id)
    };
    step(frontend, 0, request)
        .into_iter()
        .filter_map(tunnel)
        .collect()
}

fn stored(tunnel: TunnelId, offset: i64) -> FrontendInput {
    let part = PartitionProduceResponse::default().with_base_offset(offset);
    let topic = TopicProduceResponse::default().with_partition_responses(vec![part]);
    let answer = ProduceResponse::default().with_responses(vec![topic]);
    let frame = encode_response(1, CORRELATION_ID, VERSION, &answer).unwrap();
    FrontendInput::Tunnel(tunnel, Some(frame.slice(4..)))
}

/// Code and offset of each partition in the last reply.
fn told(outputs: Vec<FrontendOutput>) -> Vec<(i16, i64)> {
    let parts = response(outputs).responses.remove(0).partition_responses;
    parts
        .iter()
        .map(|it| (it.error_code, it.base_offset))
        .collect()
}

#[test]
fn a_batch_does_not_overtake_one_in_a_tunnel() {
    let mut frontend = frontend();
    assert_eq!(sent(&mut frontend, produce("t", &[0], 0)), []);
    let both = sent(&mut frontend, produce("t", &[0, 1], 1));
    assert_eq!(sent(&mut frontend, produce("t", &[0], 1)), [both[0]]);
    for offset in [5, 6] {
        assert!(step(&mut frontend, 0, stored(both[0], offset)).is_empty());
    }
    let mut first = step(&mut frontend, 0, stored(both[1], 9));
    assert_eq!(told(first.split_off(1)), [(0, 6)]);
    assert_eq!(told(first), [(0, 5), (0, 9)]);
    assert_eq!(frontend.deadline(), None);
}

#[test]
fn a_batch_does_not_overtake_one_that_went_to_another_leader() {
    let mut frontend = frontend();
    let first = sent(&mut frontend, produce("t", &[1], -1))[0];
    let mut moved = Cluster::new(&[]);
    moved.create("other", &[1], &[]);
    moved.create("t", &[2, 1], &[]);
    step(
        &mut frontend,
        0,
        FrontendInput::View(Arc::clone(&moved.view)),
    );
    assert!(step(&mut frontend, 0, produce("t", &[1], -1)).is_empty());
    assert!(!frontend.accepts(CONNECTION));
    let outputs = step(&mut frontend, 0, stored(first, 5));
    let is_appended = |it: &FrontendOutput| matches!(it, FrontendOutput::Shard(..));
    assert!(outputs.iter().any(is_appended), "{outputs:?}");
    assert!(frontend.accepts(CONNECTION));
}

#[test]
fn a_batch_behind_one_that_may_be_lost_takes_a_new_way_only_when_it_is_repeated() {
    let batch = |base_sequence| {
        let producer = Some(ProducerState {
            id: ProducerId(7),
            epoch: ProducerEpoch(0),
            base_sequence,
        });
        let spec = BatchSpec {
            producer,
            ..BatchSpec::default()
        };
        produce_as(spec, "t", &[1], -1)
    };
    let goes_on = |outputs: Vec<FrontendOutput>| {
        let is_passed = |it| matches!(it, FrontendOutput::Shard(..) | FrontendOutput::Tunnel(..));
        outputs.into_iter().any(is_passed)
    };
    let check = |trouble: fn(&mut Frontend, TunnelId)| {
        let mut frontend = frontend();
        let tunnel = sent(&mut frontend, batch(0))[0];
        trouble(&mut frontend, tunnel);
        for sequence in [1, 2] {
            assert!(!goes_on(step(&mut frontend, 0, batch(sequence))));
            let refused = told(step(&mut frontend, 0, FrontendInput::Tick));
            assert_eq!(refused, [(ErrorCode::NotLeaderOrFollower.code(), -1)]);
        }
        for sequence in 0..4 {
            assert!(goes_on(step(&mut frontend, 0, batch(sequence))));
        }
    };
    check(|frontend, tunnel| drop(step(frontend, 0, FrontendInput::Tunnel(tunnel, None))));
    check(|frontend, tunnel| {
        step(frontend, 0, stored(tunnel, 5));
        let mut moved = Cluster::new(&[]);
        moved.create("t", &[2, 1], &[]);
        step(frontend, 0, FrontendInput::View(Arc::clone(&moved.view)));
    });
}

#[test]
fn a_node_that_ends_is_silent_or_talks_nonsense_fails_its_own_partitions_only() {
    let check = |at_ms, trouble: fn(TunnelId) -> FrontendInput| {
        let mut frontend = frontend();
        let both = sent(&mut frontend, produce("t", &[1, 0], -1));
        step(&mut frontend, 0, stored(both[0], 5));
        assert_eq!(
            told(step(&mut frontend, at_ms, trouble(both[1]))),
            [(TIMED_OUT, -1), (0, 5)]
        );
        assert_ne!(sent(&mut frontend, produce("t", &[1], -1))[0], both[1]);
        assert!(step(&mut frontend, at_ms, stored(both[1], 9)).is_empty());
    };
    check(0, |id| FrontendInput::Tunnel(id, None));
    check(35_200, |_| FrontendInput::Tick);
    check(0, |id| {
        FrontendInput::Tunnel(id, Some(Bytes::from_static(b"?")))
    });
}

#[test]
fn t15_a_tunnel_is_given_up_only_when_the_bytes_of_its_answer_stop() {
    let mut frontend = frontend();
    let tunnel = sent(&mut frontend, produce("t", &[1], -1))[0];
    for at_ms in [30_000, 60_000] {
        step(&mut frontend, at_ms, FrontendInput::TunnelReceiving(tunnel));
        assert!(step(&mut frontend, at_ms + 30_000, FrontendInput::Tick).is_empty());
    }
    let outputs = step(&mut frontend, 95_000, FrontendInput::Tick);
    assert_eq!(told(outputs), [(TIMED_OUT, -1)]);
}

#[test]
fn a_client_that_leaves_takes_its_tunnels_and_deadlines_along() {
    let mut frontend = frontend();
    sent(&mut frontend, produce("t", &[1], -1));
    let outputs = step(&mut frontend, 0, FrontendInput::Closed(CONNECTION));
    assert!(matches!(
        outputs[..],
        [FrontendOutput::Tunnel(_, TunnelOrder::Finish)]
    ));
    assert_eq!(frontend.deadline(), None);
}

#[test]
fn a_client_is_not_read_while_its_question_is_forwarded() {
    let mut frontend = frontend();
    let partition = ListOffsetsPartition::default().with_partition_index(1);
    let topic = ListOffsetsTopic::default()
        .with_name(name("t"))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let tunnel = sent(&mut frontend, frame(ApiKey::ListOffsets, 7, &request))[0];
    assert!(!frontend.accepts(CONNECTION));
    let outputs = step(&mut frontend, 0, FrontendInput::Tunnel(tunnel, None));
    let [FrontendOutput::Send(_, reply), FrontendOutput::Resume(_)] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    let reply: ListOffsetsResponse =
        read_reply(&reply.clone().joined().unwrap(), ApiKey::ListOffsets, 7);
    assert_eq!(
        reply.topics[0].partitions[0].error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );
}
