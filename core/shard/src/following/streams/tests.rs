//! A shard of node 1 follows one partition of node 2.

use chronik_messages::ShardInput;
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::{ErrorCode, Now};
use chronik_protocol::fetch::{FetchPartitionResponse, FetchPiece, FetchResponseWriter};
use chronik_protocol::stream::PushWriter;
use chronik_protocol::{RequestHeader, TopicRef};
use chronik_test_cluster::Cluster;

use super::*;
use crate::testing::{committed, empty_shard, first_partition, whole_view};

const LEADER: NodeId = NodeId(2);

/// What the leader hears.
#[derive(Debug, PartialEq, Eq)]
enum Heard {
    Fetch(FetchKind),
    Subscribe,
    Durable(i64),
    Unsubscribe(i32),
    Ping,
    /// A report without a ping or a change says whether it grants a window.
    Window(bool),
}
use Heard::{Durable, Fetch, Ping, Subscribe, Unsubscribe, Window};

struct Follower {
    shard: Shard,
    partition: TopicPartition,
    now: Now,
    frames: u64,
}

impl Follower {
    /// Its first Fetch is answered without records, and it has subscribed.
    fn new() -> Self {
        let mut cluster = Cluster::new(&[]);
        let partition = first_partition(cluster.create_on("t", &[&[2, 1]], &[]));
        let mut follower = Self {
            shard: empty_shard(),
            partition,
            now: Now::default(),
            frames: 0,
        };
        assert_eq!(
            follower.step(whole_view(&cluster.view)),
            [Fetch(FetchKind::InSync)]
        );
        let mut writer = FetchResponseWriter::new(15, 0, 0, ErrorCode::None, 1, 1);
        writer.topic(TopicRef::Id(partition.topic_id), 1);
        writer.partition(&FetchPartitionResponse {
            high_watermark: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            ..FetchPartitionResponse::failed(partition.partition, ErrorCode::None)
        });
        let Some(FetchPiece::Own(frame)) = writer.finish(&[]).unwrap().pieces().next() else {
            panic!("an answer without records is one piece");
        };
        let answer = ShardInput::Fetched {
            from: LEADER,
            kind: FetchKind::InSync,
            number: 1,
            frame: Some(frame.slice(4..)),
        };
        assert_eq!(follower.step(answer), [Subscribe, Ping]);
        follower
    }

    fn step(&mut self, input: ShardInput) -> Vec<Heard> {
        let (mut out, mut heard) = (ShardOutputs::default(), Vec::new());
        self.shard.step(self.now, input, &mut out);
        for message in out.messages {
            if let Message::Peers(PeersInput::Fetch { kind, .. }) = message {
                heard.push(Fetch(kind));
            } else if let Message::Peers(PeersInput::Report { frame, .. }) = message {
                let (_, body) = RequestHeader::decode(&frame.slice(4..))
                    .map(|it| ((), it.1))
                    .unwrap();
                let report = Report::decode(&body).unwrap();
                heard.extend(report.changes.iter().map(|it| match it.kind {
                    ChangeKind::Subscribe(_) => Subscribe,
                    ChangeKind::Durable { end, .. } => Durable(end.0),
                    ChangeKind::Unsubscribe => Unsubscribe(it.subscription),
                }));
                if report.is_ping {
                    heard.push(Ping);
                } else if report.changes.is_empty() {
                    heard.push(Window(report.window_bytes > 0));
                }
            }
        }
        heard
    }

    fn push(&mut self, subscription: i32, offset: i64, high_watermark: i64) -> Vec<Heard> {
        let place = Place {
            subscription,
            continues: Some(Offset(offset)),
        };
        self.push_at(place, offset, high_watermark)
    }

    fn push_at(&mut self, place: Place, offset: i64, high_watermark: i64) -> Vec<Heard> {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(offset),
            leader_epoch: chronik_model::LeaderEpoch(0),
            ..BatchSpec::default()
        });
        builder.append(0, None, None, &[]).unwrap();
        let (mut push, batch) = (PushWriter::default(), builder.finish().unwrap());
        let offsets = [Offset(high_watermark), Offset::ZERO];
        push.records(self.partition, place, offsets, vec![batch.into()]);
        let frame = Bytes::from(push.finish().concat()).slice(4..);
        self.step(ShardInput::Pushed(LEADER, Some(frame)))
    }

    fn commit(&mut self) -> Vec<Heard> {
        let mut heard = Vec::new();
        for frame in self.shard.seal() {
            self.frames += 1;
            heard.extend(self.step(committed(self.frames, frame)));
        }
        heard
    }

    fn tick(&mut self, at_ms: i64) -> Vec<Heard> {
        self.now.mono = Mono(0).plus_ms(at_ms);
        self.step(ShardInput::Tick)
    }

    fn log_end(&self) -> i64 {
        self.shard
            .committed_log(self.partition)
            .unwrap()
            .0
            .log_end
            .0
    }
}

#[test]
fn t9_batches_are_appended_as_they_come_and_reported_when_they_are_durable() {
    let mut follower = Follower::new();
    assert_eq!(follower.push(1, 0, 0), []);
    let frames = follower.shard.seal();
    assert_eq!(follower.push(1, 1, 0), []);
    for frame in frames {
        follower.frames += 1;
        assert_eq!(
            follower.step(committed(follower.frames, frame)),
            [Durable(1)]
        );
    }
    assert_eq!(follower.commit(), [Durable(2)]);
}

#[test]
fn t9_a_gap_is_taken_only_from_a_push_that_continues_the_log() {
    let outcome = |continues: Option<i64>| {
        let place = Place {
            subscription: 1,
            continues: continues.map(Offset),
        };
        let mut follower = Follower::new();
        (follower.push_at(place, 5, 0), follower.log_end())
    };
    assert_eq!(outcome(Some(0)), (vec![], 6));
    let refused = vec![Unsubscribe(1), Fetch(FetchKind::InSync)];
    assert_eq!(outcome(Some(5)), (refused, 0));
    // Below level 4 nothing tells the two apart.
    assert_eq!(outcome(None), (vec![], 6));
}

chronik_model::killed_by!(
    AnyPushContinues,
    t9_a_gap_is_taken_only_from_a_push_that_continues_the_log
);

#[test]
fn after_a_lost_connection_it_fetches_from_what_is_durable() {
    let mut follower = Follower::new();
    follower.push(1, 0, 0);
    let fetch = [Fetch(FetchKind::InSync)];
    assert_eq!(follower.step(ShardInput::Pushed(LEADER, None)), fetch);
    assert_eq!(follower.commit(), fetch);
}

chronik_model::killed_by!(
    LostStreamKeepsSubscriptions,
    after_a_lost_connection_it_fetches_from_what_is_durable
);

#[test]
fn batches_of_another_subscription_are_not_taken_and_it_is_ended() {
    let mut follower = Follower::new();
    assert_eq!(follower.push(7, 0, 0), [Unsubscribe(7)]);
    assert_eq!(follower.log_end(), 0);
}

chronik_model::killed_by!(
    UnknownSubscriptionStays,
    batches_of_another_subscription_are_not_taken_and_it_is_ended
);

#[test]
fn a_replica_that_is_passed_or_can_not_take_a_batch_goes_back_to_fetch() {
    let mut passed = Follower::new();
    assert_eq!(
        passed.push(1, 0, 5),
        [Unsubscribe(1), Fetch(FetchKind::CatchUp)]
    );
    let mut full = Follower::new();
    full.step(ShardInput::DiskFull(true));
    assert_eq!(
        full.push(1, 0, 0),
        [Unsubscribe(1), Fetch(FetchKind::InSync)]
    );
    assert_eq!((passed.log_end(), full.log_end()), (1, 0));
}

#[test]
fn t12_pings_need_an_answer_and_a_disk_that_hangs_closes_the_window() {
    let mut follower = Follower::new();
    assert_eq!(follower.tick(600), []);
    assert_eq!(follower.push(1, 0, 0), [Ping]);
    follower.shard.replicas.store.set_hanging(true);
    assert_eq!(follower.tick(601), [Window(false)]);
    follower.shard.replicas.store.set_hanging(false);
    assert_eq!(follower.tick(602), [Window(true)]);
}
