//! One shard of node 1. The tests play node 2, which has the state coordinator.

use bytes::Bytes;
use chronik_messages::{Message, PeersInput, SHARE_STATE_TOPIC, ShardInput};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex};
use chronik_protocol::RequestHeader;
use chronik_protocol::calls::is_call;
use chronik_share::state::{ShareKey, StateApi, StateEpoch, StateOp, StateResponse, StateWrite};
use chronik_test_cluster::Cluster;

use super::StateCaller;
use crate::testing::{empty_shard, first_partition, whole_view};
use crate::{Shard, ShardOutputs};

struct Bench {
    cluster: Cluster,
    shard: Shard,
    key: ShareKey,
    now: Now,
}

/// The number of a call, and the sequence number of its write.
type Sent = (i32, i64);

impl Bench {
    fn new() -> Self {
        let mut cluster = Cluster::with_failover();
        let partition = first_partition(cluster.create("jobs", &[2], &[]));
        cluster.create(SHARE_STATE_TOPIC, &[2], &[]);
        let group = "workers".into();
        let mut bench = Self {
            cluster,
            shard: empty_shard(),
            key: ShareKey { group, partition },
            now: Now::default(),
        };
        bench.step(whole_view(&bench.cluster.view));
        bench
    }

    fn step(&mut self, input: ShardInput) -> Vec<Sent> {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        let calls = out.messages.into_iter().filter_map(|message| {
            let Message::Peers(PeersInput::Call { number, frame, .. }) = message else {
                return None;
            };
            let frame = frame.slice(4..);
            let (header, body) = RequestHeader::decode(&frame).unwrap();
            assert!(is_call(&header));
            let mut topics = StateApi::Write.decode_request(1, &body).unwrap();
            Some((number, topics.remove(0).1.remove(0).1.unwrap().sequence))
        });
        calls.collect()
    }

    fn write(&mut self) -> Vec<Sent> {
        let write = StateOp::Write(StateWrite {
            state_epoch: StateEpoch(1),
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset(5),
            ranges: Vec::new(),
            whole: false,
            lineage: Default::default(),
            supplement: Default::default(),
        });
        let calls = &mut self.shard.state_calls;
        calls.call(StateCaller::Group, self.key.clone(), write, 0);
        self.step(ShardInput::EndTurn)
    }

    /// Answers a call, and returns what is sent within the next 20 ms.
    fn answer(&mut self, number: i32, error: Option<ErrorCode>) -> Vec<Sent> {
        let result = (
            PartitionIndex(0),
            error.map_or(Ok(StateResponse::Done), Err),
        );
        let results = vec![(self.key.partition.topic_id, vec![result])];
        let body = StateApi::Write.encode_response(1, &results, true);
        let no_tags = [0];
        let frame = [&number.to_be_bytes()[..], &no_tags, &body].concat();
        self.land(number, Some(frame.into()))
    }

    fn land(&mut self, number: i32, frame: Option<Bytes>) -> Vec<Sent> {
        assert_eq!(self.step(ShardInput::Called(number, frame)), []);
        self.now.mono = self.now.mono.plus_ms(20);
        match self.shard.deadline() {
            Some(at) if at <= self.now.mono => self.step(ShardInput::Tick),
            Some(_) | None => Vec::new(),
        }
    }

    fn is_open(&self) -> bool {
        !self.shard.state_calls.open.is_empty()
    }
}

#[test]
fn writes_do_not_wait_for_each_other_and_only_the_newest_is_repeated() {
    let mut bench = Bench::new();
    let sent = [bench.write(), bench.write(), bench.write()];
    assert_eq!(sent.concat(), [(1, 1), (2, 2), (3, 3)]);
    assert_eq!(bench.answer(1, None), []);
    assert_eq!(bench.land(2, None), []);
    assert_eq!(bench.land(3, None), [(4, 3)]);
    assert_eq!(bench.answer(4, Some(ErrorCode::NotCoordinator)), [(5, 3)]);
    assert!(bench.is_open());
    assert_eq!(bench.answer(5, None), []);
    assert!(!bench.is_open());
}

#[test]
fn a_fence_ends_the_writes_before_it_and_no_later_call() {
    let mut bench = Bench::new();
    assert_eq!([bench.write(), bench.write()].concat(), [(1, 1), (2, 2)]);
    assert_eq!(bench.answer(1, Some(ErrorCode::FencedStateEpoch)), []);
    assert!(!bench.is_open());
    assert_eq!(bench.write(), [(3, 3)]);
    assert_eq!(bench.answer(2, Some(ErrorCode::FencedStateEpoch)), []);
    assert!(bench.is_open());
}

#[test]
fn only_the_own_metadata_says_that_a_topic_is_deleted() {
    let mut bench = Bench::new();
    let unknown = Some(ErrorCode::UnknownTopicOrPartition);
    assert_eq!(bench.write(), [(1, 1)]);
    assert_eq!(bench.answer(1, unknown), [(2, 1)]);
    bench.cluster.delete(bench.key.partition.topic_id);
    assert_eq!(bench.step(whole_view(&bench.cluster.view)), []);
    assert!(!bench.is_open());
}
