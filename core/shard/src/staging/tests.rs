//! A shard of node 1, which leads partition 0 of a staged topic and follows partition 1.

use std::sync::Arc;
use std::time::Duration;

use chronik_messages::{Acks, ShardInput, ShardReply, ShardRequest};
use chronik_model::batch::ProducerState;
use chronik_model::{
    ErrorCode, LeaderEpoch, Mono, Now, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
    killed_by,
};
use chronik_test_cluster::Cluster;

use crate::testing::{
    committed, empty_shard, fetch, first_partition, part, produce_as, ticket, whole_view,
};
use crate::{Shard, ShardOutputs};

/// Long after the leader has stopped being new.
const LEASE_MS: i64 = 600_000;

struct Bench {
    shard: Shard,
    led: TopicPartition,
    followed: (TopicPartition, LeaderEpoch),
    frames: u64,
}

impl Bench {
    fn new() -> Self {
        let (cluster, topic_id) = Cluster::staging();
        let partition = PartitionIndex(1);
        let followed = TopicPartition {
            topic_id,
            partition,
        };
        let epoch = cluster.view.image.partition(followed).unwrap().leader_epoch;
        let mut bench = Self {
            shard: empty_shard(),
            led: first_partition(topic_id),
            followed: (followed, epoch),
            frames: 0,
        };
        bench.step(0, ShardInput::Lease(Mono(0).plus_ms(LEASE_MS)));
        bench.step(0, whole_view(&cluster.view));
        bench
    }

    /// The error codes of the replies, once all is durable.
    fn step(&mut self, at_ms: i64, input: ShardInput) -> Vec<ErrorCode> {
        let (now, mut out) = (Now::new(Mono(0).plus_ms(at_ms), 0), ShardOutputs::default());
        self.shard.step(now, input, &mut out);
        for frame in self.shard.seal() {
            self.frames += 1;
            (self.shard).step(now, committed(self.frames, frame), &mut out);
        }
        let codes = out.replies.iter().filter_map(|reply| {
            if let ShardReply::Produced { result, .. } = reply {
                Some(result.err().unwrap_or(ErrorCode::None))
            } else if let ShardReply::Fetched { parts, .. } = reply {
                Some(parts[0].error)
            } else {
                None
            }
        });
        codes.collect()
    }

    /// A consumer takes this node for the leader of the partition that it follows.
    fn fetch(&mut self, at_ms: i64, offset: i64) -> Vec<ErrorCode> {
        let (partition, epoch) = self.followed;
        let fetch = fetch(ticket(0), vec![part(partition, offset, epoch)]);
        self.step(
            at_ms,
            ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]),
        )
    }
}

#[test]
fn z10_a_follower_leaves_it_to_the_leader_to_say_that_an_offset_is_out_of_range() {
    let mut bench = Bench::new();
    assert_eq!(bench.fetch(0, 0), [ErrorCode::None]);
    assert_eq!(bench.fetch(0, 1), [ErrorCode::NotLeaderOrFollower]);
}

killed_by!(
    FollowerSaysOutOfRange,
    z10_a_follower_leaves_it_to_the_leader_to_say_that_an_offset_is_out_of_range
);

#[test]
fn z11_a_follower_without_a_lease_sends_consumers_away() {
    let mut bench = Bench::new();
    assert_eq!(bench.fetch(LEASE_MS - 1, 0), [ErrorCode::None]);
    assert_eq!(bench.fetch(LEASE_MS, 0), [ErrorCode::NotLeaderOrFollower]);
}

killed_by!(
    CutOffFollowerStandsIn,
    z11_a_follower_without_a_lease_sends_consumers_away
);

#[test]
fn z11_a_long_session_lets_it_serve_no_longer() {
    let (mut cluster, _) = Cluster::staging();
    let broker = &mut Arc::make_mut(&mut cluster.view).broker;
    broker.cluster.session_timeout = Duration::from_secs(20);
    let mut bench = Bench::new();
    bench.step(0, whole_view(&cluster.view));
    assert_eq!(bench.fetch(LEASE_MS - 13_001, 0), [ErrorCode::None]);
    let late = bench.fetch(LEASE_MS - 13_000, 0);
    assert_eq!(late, [ErrorCode::NotLeaderOrFollower]);
}

#[test]
fn nor_does_it_serve_a_consumer_with_a_rack_of_a_topic_that_is_not_staged() {
    let (mut cluster, _) = Cluster::staging();
    let partition = first_partition(cluster.create_on("plain", &[&[2, 3, 1]], &[]));
    let mut bench = Bench::new();
    bench.shard = empty_shard();
    bench.step(0, ShardInput::Lease(Mono(0).plus_ms(LEASE_MS)));
    bench.step(0, whole_view(&cluster.view));
    let codes = [LEASE_MS - 1, LEASE_MS].map(|at_ms| {
        let mut fetch = fetch(ticket(0), vec![part(partition, 0, LeaderEpoch::NONE)]);
        fetch.rack = Some("a".into());
        bench.step(
            at_ms,
            ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]),
        )
    });
    assert_eq!(codes, [[ErrorCode::None], [ErrorCode::NotLeaderOrFollower]]);
}

#[test]
fn a_second_batch_that_another_entry_node_brings_first_is_sent_back() {
    let mut bench = Bench::new();
    let codes = [(1, 1), (2, 0), (3, 1)].map(|(request, base_sequence)| {
        let producer = ProducerState {
            id: ProducerId(7),
            epoch: ProducerEpoch(0),
            base_sequence,
        };
        let input = produce_as(Some(producer), ticket(request), bench.led, Acks::Leader);
        bench.step(LEASE_MS - 1, input)
    });
    let (doubted, taken) = (ErrorCode::NotEnoughReplicas, ErrorCode::None);
    assert_eq!(codes.concat(), [doubted, taken, taken]);
}

killed_by!(
    StagedGapNotDoubted,
    a_second_batch_that_another_entry_node_brings_first_is_sent_back
);
