//! A shard of node 1 that leads "t" with node 2, and "alone" by itself.

use chronik_controller::{ControllerRequest, Reassign};
use chronik_messages::{Acks, FetchParts, ShardInput, ShardRequest};
use chronik_model::{NodeId, Now, killed_by};
use chronik_test_cluster::Cluster;

use super::*;
use crate::testing::{
    committed, empty_shard, fetch, first_partition, part, produce, ticket, whole_view,
};

const NOTHING: [&str; 0] = [];

struct Leader {
    shard: Shard,
    cluster: Cluster,
    now_ms: i64,
    /// Numbers requests and frames.
    count: u64,
}

impl Leader {
    /// It has acknowledged a record with `acks=1`, and owes the answer to one with `acks=all`. Node 2 has neither.
    fn new() -> Self {
        let mut cluster = Cluster::with_failover();
        cluster.create_on("t", &[&[1, 2]], &[]);
        cluster.create("alone", &[1], &[]);
        let mut leader = Self {
            shard: empty_shard(),
            cluster,
            now_ms: 0,
            count: 0,
        };
        leader.step(whole_view(&leader.cluster.view));
        assert_eq!(leader.produce("t", Acks::Leader), ["ok"]);
        assert_eq!(leader.produce("t", Acks::All), NOTHING);
        leader
    }

    /// What producers and the quorum are told.
    fn step(&mut self, input: ShardInput) -> Vec<&'static str> {
        let mut out = ShardOutputs::default();
        let (mono, wall_ms) = (Mono(0).plus_ms(self.now_ms), 0);
        self.shard.step(Now::new(mono, wall_ms), input, &mut out);
        let mut told = Vec::new();
        for reply in &out.replies {
            if let ShardReply::Produced { result, .. } = reply {
                told.push(if result.is_ok() { "ok" } else { "refused" });
            }
        }
        for message in &out.messages {
            let is_done = |it: &PartitionReport| it.news == PartitionNews::HandedOver;
            if matches!(message, Message::Quorum(QuorumInput::Reports(all)) if all.iter().any(is_done))
            {
                told.push("handed over");
            } else if matches!(message, Message::Quorum(QuorumInput::HandedOver(_))) {
                told.push("may stop");
            }
        }
        told
    }

    fn partition(&self, topic: &str) -> TopicPartition {
        first_partition(self.cluster.view.image.topic_by_name(topic).unwrap().id)
    }

    fn produce(&mut self, topic: &str, acks: Acks) -> Vec<&'static str> {
        self.count += 1;
        let mut told = self.step(produce(ticket(self.count), self.partition(topic), acks));
        for frame in self.shard.seal() {
            self.count += 1;
            told.extend(self.step(committed(self.count, frame)));
        }
        told
    }

    fn follower_has(&mut self, offset: i64) -> Vec<&'static str> {
        let (partition, image) = (self.partition("t"), &self.cluster.view.image);
        let epoch = image.partition(partition).unwrap().leader_epoch;
        self.count += 1;
        let fetch = FetchParts {
            replica: Some((NodeId(2), image.live_epoch(NodeId(2)).unwrap())),
            ..fetch(ticket(self.count), vec![part(partition, offset, epoch)])
        };
        self.step(ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]))
    }

    /// With `None` the move is cancelled.
    fn moves_to(&mut self, target: Option<Vec<NodeId>>) -> Vec<&'static str> {
        let partitions = vec![(self.partition("t"), target)];
        self.cluster.send(ControllerRequest::Reassign(Reassign {
            partitions,
            may_change_factor: true,
            throttle: None,
        }));
        self.step(whole_view(&self.cluster.view))
    }
}

#[test]
fn a_leader_takes_nothing_more_and_hands_over_when_its_successor_has_all() {
    let mut leader = Leader::new();
    assert_eq!(leader.moves_to(Some(vec![NodeId(2)])), NOTHING);
    assert_eq!(leader.produce("t", Acks::Leader), NOTHING);
    assert_eq!(leader.follower_has(1), NOTHING);
    assert_eq!(leader.follower_has(2), ["ok", "handed over"]);
    leader.now_ms = 1_000;
    assert_eq!(leader.step(ShardInput::Tick), ["refused"]);
    assert_eq!(leader.produce("t", Acks::Leader), ["refused"]);
}

killed_by!(
    HandoverTakesRecords,
    a_leader_takes_nothing_more_and_hands_over_when_its_successor_has_all
);

#[test]
fn it_goes_on_if_the_handover_is_called_off() {
    let mut leader = Leader::new();
    leader.moves_to(Some(vec![NodeId(2)]));
    assert_eq!(leader.produce("t", Acks::Leader), NOTHING);
    assert_eq!(leader.moves_to(None), ["refused"]);
    assert_eq!(leader.produce("t", Acks::Leader), ["ok"]);
}

#[test]
fn a_node_stops_when_its_followers_have_all_and_serves_what_has_none() {
    let mut leader = Leader::new();
    assert_eq!(leader.step(ShardInput::HandOver), NOTHING);
    assert_eq!(leader.produce("t", Acks::Leader), NOTHING);
    assert_eq!(leader.produce("alone", Acks::Leader), ["ok"]);
    assert_eq!(leader.follower_has(2), ["ok", "may stop"]);
}

killed_by!(
    HandoverAtOnce,
    a_node_stops_when_its_followers_have_all_and_serves_what_has_none
);
