//! A shard of node 1 leads the partitions of a topic, and node 2 has subscribed to all of them.

use chronik_controller::{BrokerWish, Cause, PartitionNews, PartitionReport};
use chronik_messages::{Acks, FetchParts, ShardInput, ShardRequest};
use chronik_model::batch::batches;
use chronik_model::{PartitionIndex, TopicId};
use chronik_protocol::stream::decode_push;
use chronik_test_cluster::Cluster;

use super::*;
use crate::testing::{committed, empty_shard, fetch, part, produce, ticket, whole_view};

const FOLLOWER: NodeId = NodeId(2);
const ROOMY: usize = 1 << 20;

/// An entry of a push.
#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// The partition, the offsets of its batches, and its high watermark.
    Sent(i32, Vec<i64>, i64),
    Ended(i32),
}
use Entry::{Ended, Sent};

struct Leader {
    cluster: Cluster,
    shard: Shard,
    topic_id: TopicId,
    follower: Follower,
    ticket: Ticket,
    window_bytes: usize,
    now: Now,
    frames: u64,
    /// The offset that each entry has continued.
    continued: Vec<Option<i64>>,
}

impl Leader {
    fn new(partitions: usize, window_bytes: usize) -> Self {
        Self::with(partitions, window_bytes, &[])
    }

    fn with(partitions: usize, window_bytes: usize, configs: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::with_failover();
        let topic_id = cluster.create_on("t", &vec![&[1, 2][..]; partitions], configs);
        let follower = (FOLLOWER, cluster.view.image.live_epoch(FOLLOWER).unwrap());
        let mut leader = Self {
            cluster,
            shard: empty_shard(),
            topic_id,
            follower,
            ticket: ticket(0),
            window_bytes,
            now: Now::default(),
            frames: 0,
            continued: Vec::new(),
        };
        leader.see_view();
        for index in (0..).take(partitions) {
            assert_eq!(leader.subscribe(index, 0, LeaderEpoch::NONE), []);
        }
        assert_eq!(leader.wait(10).len(), partitions);
        leader
    }

    fn step(&mut self, input: ShardInput) -> Vec<Entry> {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        let frames = out.messages.into_iter().filter_map(|message| {
            let Message::Frontend(_, FrontendInput::Push(_, frame)) = message else {
                return None;
            };
            frame.joined()
        });
        let entries = frames.flat_map(|it: Bytes| {
            let (entries, places) = decode_push(&it.slice(4..)).unwrap();
            let continued = places.iter().map(|it| Some(it.continues?.0));
            self.continued.extend(continued);
            entries
        });
        let entries = entries.map(|it| {
            let offsets = batches(&it.records).map(|it| it.unwrap().header().base_offset().0);
            match it.error_code {
                0 => Sent(
                    it.partition.partition.0,
                    offsets.collect(),
                    it.high_watermark.0,
                ),
                _ => Ended(it.partition.partition.0),
            }
        });
        entries.collect()
    }

    fn see_view(&mut self) -> Vec<Entry> {
        self.step(whole_view(&self.cluster.view))
    }

    /// Lets time pass, with a tick only if the shard has asked for one.
    fn wait(&mut self, ms: i64) -> Vec<Entry> {
        self.now.mono = self.now.mono.plus_ms(ms);
        match self.shard.deadline().is_some_and(|it| it <= self.now.mono) {
            true => self.step(ShardInput::Tick),
            false => Vec::new(),
        }
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition {
            topic_id: self.topic_id,
            partition: PartitionIndex(index),
        }
    }

    fn epoch(&self) -> LeaderEpoch {
        let state = self.cluster.view.image.partition(self.partition(0));
        state.unwrap().leader_epoch
    }

    fn replica(&self) -> &chronik_replication::Replica {
        let replicas = &self.shard.replicas;
        &replicas
            .led(replicas.led_slot(self.partition(0)).unwrap())
            .replica
    }

    fn report(&mut self, index: i32, kind: ChangeKind) -> Vec<Entry> {
        let change = Change {
            partition: self.partition(index),
            subscription: 1,
            kind,
        };
        let report = Report {
            follower: self.follower,
            window_bytes: self.window_bytes,
            is_ping: false,
            changes: vec![change],
        };
        self.step(ShardInput::Requests(vec![ShardRequest::Report(
            self.ticket,
            report,
        )]))
    }

    fn subscribe(&mut self, index: i32, end: i64, last_epoch: LeaderEpoch) -> Vec<Entry> {
        let position = ReplicaPosition {
            partition: self.partition(index),
            leader_epoch: self.epoch(),
            end: Offset(end),
            durable_end: Offset(end),
            last_epoch,
            log_start: Offset::ZERO,
        };
        self.report(index, ChangeKind::Subscribe(position))
    }

    fn durable(&mut self, index: i32, end: i64) -> Vec<Entry> {
        let (log_start, end) = (Offset::ZERO, Offset(end));
        self.report(index, ChangeKind::Durable { log_start, end })
    }

    /// One record is appended, and is durable at the leader.
    fn produce(&mut self, index: i32) -> Vec<Entry> {
        self.produce_with(index, Acks::All)
    }

    fn produce_with(&mut self, index: i32, acks: Acks) -> Vec<Entry> {
        let mut entries = self.step(produce(ticket(1), self.partition(index), acks));
        for frame in self.shard.seal() {
            self.frames += 1;
            entries.extend(self.step(committed(self.frames, frame)));
        }
        entries
    }
}

#[test]
fn t9_batches_leave_unasked_and_count_when_they_are_reported_as_durable() {
    let mut leader = Leader::new(1, ROOMY);
    assert_eq!(leader.produce(0), [Sent(0, vec![0], 0)]);
    assert_eq!(leader.produce(0), [Sent(0, vec![1], 0)]);
    assert_eq!(leader.durable(0, 1), []);
    assert_eq!(leader.replica().high_watermark(), Offset(1));
    assert_eq!(leader.produce(0), [Sent(0, vec![2], 1)]);
    assert_eq!(leader.continued, [0, 0, 1, 2].map(Some));
}

chronik_model::killed_by!(
    AskedEndCounts,
    t9_batches_leave_unasked_and_count_when_they_are_reported_as_durable
);

#[test]
fn a_high_watermark_without_batches_follows_within_10_ms() {
    let mut leader = Leader::new(1, ROOMY);
    leader.produce(0);
    assert_eq!(leader.durable(0, 1), []);
    assert_eq!(leader.wait(10), [Sent(0, vec![], 1)]);
    assert_eq!(leader.shard.pushes.due, None);
}

chronik_model::killed_by!(
    HighWatermarkWaitsForBatches,
    a_high_watermark_without_batches_follows_within_10_ms
);

#[test]
fn t12_a_follower_that_does_not_report_gets_its_window_and_partitions_take_turns() {
    let mut leader = Leader::new(2, 1);
    assert_eq!(leader.produce(0), [Sent(0, vec![0], 0)]);
    for index in [0, 0, 1] {
        assert_eq!(leader.produce(index), []);
    }
    assert_eq!(leader.durable(0, 1), [Sent(0, vec![1], 1)]);
    assert_eq!(
        leader.durable(0, 2),
        [Sent(1, vec![0], 0), Sent(0, vec![], 2)]
    );
    leader.window_bytes = 0;
    assert_eq!(leader.durable(1, 1), []);
    leader.window_bytes = ROOMY;
    assert_eq!(
        leader.durable(1, 1),
        [Sent(0, vec![2], 2), Sent(1, vec![], 1)]
    );
}

chronik_model::killed_by!(
    PushIgnoresWindow,
    t12_a_follower_that_does_not_report_gets_its_window_and_partitions_take_turns
);

#[test]
fn t12_a_log_that_is_not_confirmed_leaves_others_a_part_of_the_window() {
    let mut leader = Leader::new(2, 2_000);
    let mut sent = 0;
    while !leader.produce(0).is_empty() {
        sent += 1;
    }
    assert_eq!(leader.produce(1), [Sent(1, vec![0], 0)]);
    assert_eq!(leader.durable(0, 1), [Sent(0, vec![sent], 1)]);
}

chronik_model::killed_by!(
    OneLogFillsWindow,
    t12_a_log_that_is_not_confirmed_leaves_others_a_part_of_the_window
);

#[test]
fn t12_a_log_with_little_to_send_passes_a_full_window_by_a_quarter() {
    let mut leader = Leader::new(3, 2_000);
    let mut fill = |index| {
        (0..)
            .take_while(|_| !leader.produce(index).is_empty())
            .count()
    };
    let [first, second, third] = [0, 1, 2].map(&mut fill);
    assert!(second > first / 2, "{first} batches, and then {second}");
    assert_eq!(third, 0);
    leader.durable(1, second.try_into().unwrap());
    assert!(leader.shard.pushes.streams[0].passed_bytes < 500);
}

chronik_model::killed_by!(
    NothingPassesWindow,
    t12_a_log_with_little_to_send_passes_a_full_window_by_a_quarter
);

#[test]
fn t13_batches_that_nobody_waits_for_leave_with_a_confirmation_or_with_awaited_ones() {
    let mut leader = Leader::new(2, ROOMY);
    assert_eq!(leader.produce_with(0, Acks::Leader), [Sent(0, vec![0], 0)]);
    for _ in 0..2 {
        assert_eq!(leader.produce_with(0, Acks::Leader), []);
    }
    assert_eq!(leader.durable(0, 1), [Sent(0, vec![1, 2], 1)]);
    assert_eq!(leader.produce_with(0, Acks::Leader), []);
    assert_eq!(
        leader.produce(1),
        [Sent(0, vec![3], 1), Sent(1, vec![0], 0)]
    );
}

chronik_model::killed_by!(
    EveryBatchPushedAtOnce,
    t13_batches_that_nobody_waits_for_leave_with_a_confirmation_or_with_awaited_ones
);

#[test]
fn a_busy_partition_costs_nothing_for_a_thousand_quiet_ones() {
    let mut leader = Leader::new(1_000, ROOMY);
    for offset in 0..3 {
        assert_eq!(leader.produce(500), [Sent(500, vec![offset], offset)]);
        leader.durable(500, offset + 1);
        let stream = &leader.shard.pushes.streams[0];
        assert_eq!((stream.with_news.len(), stream.committed.len()), (0, 1));
    }
}

#[test]
fn a_log_that_differs_and_a_report_beyond_what_was_sent_end_the_subscription() {
    let mut leader = Leader::new(1, 1);
    let epoch = leader.epoch();
    leader.produce(0);
    leader.produce(0);
    assert_eq!(leader.durable(0, 2), [Ended(0)]);
    assert_eq!(leader.subscribe(0, 3, epoch), [Ended(0)]);
    assert_eq!(leader.subscribe(0, 1, LeaderEpoch(epoch.0 + 1)), [Ended(0)]);
    assert_eq!(leader.replica().high_watermark(), Offset::ZERO);
    assert_eq!(leader.subscribe(0, 1, epoch), [Sent(0, vec![1], 1)]);
}

#[test]
fn t4_a_new_leader_epoch_ends_the_subscription_with_batches_under_way() {
    let mut leader = Leader::new(1, ROOMY);
    leader.produce(0);
    // Node 2 leads for a while, and node 1 sees only the end of that.
    let (partition, cluster) = (leader.partition(0), &mut leader.cluster);
    cluster.wish(1, BrokerWish::Fence(Cause::Shutdown));
    cluster.wish(1, BrokerWish::Unfence);
    let image = &cluster.view.image;
    let report = PartitionReport {
        partition,
        partition_epoch: image.partition(partition).unwrap().partition_epoch,
        news: PartitionNews::Isr(vec![(NodeId(1), image.live_epoch(NodeId(1)).unwrap())]),
    };
    cluster.heartbeat(2, BrokerWish::Stay, vec![report]);
    cluster.stop_broker_2();
    cluster.resync_broker_2(partition);
    assert_eq!(leader.see_view(), [Ended(0)]);
    leader.durable(0, 1);
    assert_eq!(leader.replica().high_watermark(), Offset::ZERO);
}

chronik_model::killed_by!(
    SubscriptionOutlivesEpoch,
    t4_a_new_leader_epoch_ends_the_subscription_with_batches_under_way
);

#[test]
fn a_late_fetch_has_the_follower_name_its_position_again() {
    let mut leader = Leader::new(1, ROOMY);
    let late = FetchParts {
        replica: Some(leader.follower),
        ..fetch(
            ticket(2),
            vec![part(leader.partition(0), 0, leader.epoch())],
        )
    };
    let late = ShardInput::Requests(vec![ShardRequest::Fetch(late)]);
    assert_eq!(leader.step(late), [Ended(0)]);
}

chronik_model::killed_by!(
    FetchKeepsSubscription,
    a_late_fetch_has_the_follower_name_its_position_again
);

#[test]
fn what_a_fenced_follower_has_reported_counts_once_it_is_back() {
    let mut leader = Leader::new(1, ROOMY);
    leader.produce(0);
    leader.cluster.stop_broker_2();
    leader.see_view();
    leader.durable(0, 1);
    leader.cluster.resync_broker_2(leader.partition(0));
    assert_eq!(leader.replica().high_watermark(), Offset::ZERO);
    leader.see_view();
    assert_eq!(leader.replica().high_watermark(), Offset(1));
}

chronik_model::killed_by!(
    FencedReportForgotten,
    what_a_fenced_follower_has_reported_counts_once_it_is_back
);

#[test]
fn nothing_stays_of_a_closed_connection() {
    let mut leader = Leader::new(1, ROOMY);
    let end = ShardRequest::EndSession(ticket(0).frontend, ticket(0).connection);
    leader.step(ShardInput::Requests(vec![end]));
    assert_eq!(leader.produce(0), []);
    assert!(leader.shard.pushes.streams.is_empty());
}

#[test]
fn a_log_start_that_tiering_or_a_mirror_moves_is_pushed() {
    let mut leader = Leader::new(1, ROOMY);
    leader.produce(0);
    leader.durable(0, 1);
    leader.wait(10);
    let (partition, out) = (leader.partition(0), &mut ShardOutputs::default());
    leader.shard.with_tiering(leader.now, out, |_, cx| {
        let slot = cx.replicas.led_slot(partition).unwrap();
        cx.replicas.store.delete_records(slot, Offset(1), None);
        cx.wake_followers(partition);
    });
    assert_eq!(leader.shard.pushes.streams[0].with_news, [partition]);
    assert_eq!(leader.step(ShardInput::EndTurn), [Sent(0, vec![], 1)]);
}

#[test]
fn a_follower_that_does_not_read_gets_one_high_watermark_beyond_its_batches() {
    let mut leader = Leader::with(1, 1, &[("min.insync.replicas", "1")]);
    leader.cluster.stop_broker_2();
    leader.see_view();
    let mut entries = Vec::new();
    for _ in 0..10 {
        entries.extend(leader.produce(0));
        entries.extend(leader.wait(10));
    }
    assert_eq!(leader.replica().high_watermark(), Offset(10));
    assert_eq!(entries.last(), Some(&Sent(0, vec![], 2)));
}

#[test]
fn a_late_subscription_on_another_connection_has_the_follower_name_its_position_again() {
    let mut leader = Leader::new(1, ROOMY);
    leader.ticket.frontend.0 += 1;
    assert_eq!(leader.subscribe(0, 0, LeaderEpoch::NONE), [Ended(0)]);
    let streams = leader.shard.pushes.streams.iter();
    let subscriptions = streams.map(|it| it.subscriptions.len());
    assert_eq!(Vec::from_iter(subscriptions), [0, 1]);
}
