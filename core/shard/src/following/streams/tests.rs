//! A shard of node 1 follows one partition of node 2.

use chronik_messages::{Reach, ShardInput, ShardReply, ShardRequest};
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::{ErrorCode, LeaderEpoch, Now, killed_by};
use chronik_protocol::fetch::{FetchPartitionResponse, FetchPiece, FetchResponseWriter};
use chronik_protocol::stream::PushWriter;
use chronik_protocol::{RequestHeader, TopicRef};
use chronik_test_cluster::Cluster;

use super::*;
use crate::testing::{committed, empty_shard, fetch, first_partition, part, ticket, whole_view};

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
    /// Not the leader, but a consumer: the high watermark.
    Served(i64),
}
use Heard::{Durable, Fetch, Ping, Served, Subscribe, Unsubscribe, Window};

struct Follower {
    shard: Shard,
    partition: TopicPartition,
    now: Now,
    frames: u64,
}

impl Follower {
    /// Its first Fetch is under way.
    fn asking() -> Self {
        Self::asking_in(Cluster::new(&[]), &[])
    }

    fn asking_in(mut cluster: Cluster, config: &[(&str, &str)]) -> Self {
        let partition = first_partition(cluster.create_on("f", &[&[2, 1]], config));
        let mut follower = Self {
            shard: empty_shard(),
            partition,
            now: Now::default(),
            frames: 0,
        };
        assert_eq!(
            follower.step(whole_view(&cluster.view)),
            [Fetch(FetchKind::Compare)]
        );
        follower
    }

    /// Its first Fetch is answered without records, and it has subscribed.
    fn new() -> Self {
        let mut follower = Self::asking();
        assert_eq!(
            follower.answer(FetchKind::Compare, 0, &[]),
            [Subscribe, Ping]
        );
        follower
    }

    fn answer(&mut self, kind: FetchKind, high_watermark: i64, records: &[u8]) -> Vec<Heard> {
        let mut writer = FetchResponseWriter::new(15, 0, 0, ErrorCode::None, 0, 1);
        writer.topic(TopicRef::Id(self.partition.topic_id), 1);
        writer.partition(&FetchPartitionResponse {
            high_watermark: Offset(high_watermark),
            log_start_offset: Offset::ZERO,
            records_len: records.len(),
            ..FetchPartitionResponse::failed(self.partition.partition, ErrorCode::None)
        });
        let mut frame = Vec::new();
        for piece in writer.finish(&[]).unwrap().pieces() {
            match piece {
                FetchPiece::Own(bytes) => frame.extend_from_slice(&bytes),
                FetchPiece::Records(_) => frame.extend_from_slice(records),
            }
        }
        let (from, frame) = (LEADER, Some(Bytes::from(frame).slice(4..)));
        self.step(ShardInput::Fetched { from, kind, frame })
    }

    fn step(&mut self, input: ShardInput) -> Vec<Heard> {
        let (mut out, mut heard) = (ShardOutputs::default(), Vec::new());
        self.shard.step(self.now, input, &mut out);
        for reply in out.replies {
            if let ShardReply::Fetched { parts, .. } = reply {
                heard.push(Served(parts[0].high_watermark.0));
            }
        }
        for message in out.messages {
            if let Message::Peers(PeersInput::Fetch { kind, .. }) = message {
                heard.push(Fetch(kind));
            } else if let Message::Peers(PeersInput::Report { frame, .. }) = message {
                let frame = frame.slice(4..);
                let (header, body) = RequestHeader::decode(&frame).unwrap();
                let report = Report::decode(&body, header.api_version).unwrap();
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
        let mut push = PushWriter::default();
        let offsets = [Offset(high_watermark), Offset::ZERO];
        push.records(self.partition, place, offsets, vec![batch(offset).into()]);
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

fn batch(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(0),
        ..BatchSpec::default()
    });
    builder.append(0, None, None, &[]).unwrap();
    builder.finish().unwrap()
}

/// The Fetches and the copied batches of ten seconds, in which a round trip and a sync take a millisecond. The leader's
/// throttle gives a batch every `period_ms`, and it refuses each subscription.
fn throttled(high_watermark: i64, period_ms: i64) -> (usize, i64) {
    let (mut follower, mut fetches) = (Follower::asking(), 0);
    let mut heard = vec![Fetch(FetchKind::Compare)];
    for at_ms in 1..=10_000 {
        let due = std::mem::replace(&mut heard, follower.tick(at_ms));
        for message in due {
            let end = follower.log_end();
            if let Fetch(kind) = message {
                fetches += 1;
                let records = (end < at_ms / period_ms).then(|| batch(end));
                heard.extend(follower.answer(kind, high_watermark, &records.unwrap_or_default()));
            } else if message == Subscribe {
                let mut push = PushWriter::default();
                push.end(
                    follower.partition,
                    follower.shard.following.streams.last_number,
                );
                let frame = Bytes::from(push.finish().concat()).slice(4..);
                heard.extend(follower.step(ShardInput::Pushed(LEADER, Some(frame))));
            }
        }
        heard.extend(follower.commit());
    }
    (fetches, follower.log_end())
}

#[test]
fn t2_a_throttled_move_does_not_spin() {
    assert_eq!(throttled(1_000, 60_000), (24, 0));
    assert_eq!(throttled(1_000, 100), (247, 99));
    // This high watermark stands still, so the copy has reached it, and subscribes after each answer.
    assert_eq!(throttled(0, 60_000), (27, 0));
    assert_eq!(throttled(0, 1_000), (99, 9));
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
    let refused = vec![Unsubscribe(1), Fetch(FetchKind::Compare)];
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
    assert_eq!(follower.step(ShardInput::Pushed(LEADER, None)), []);
    assert_eq!(follower.commit(), [Fetch(FetchKind::Compare)]);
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
    assert_eq!(passed.push(1, 0, 5), [Unsubscribe(1)]);
    assert_eq!(passed.commit(), [Fetch(FetchKind::CatchUp)]);
    let mut full = Follower::new();
    let low = chronik_storage::store::FreeSpace::Low {
        allowed_bytes: 1 << 20,
        compaction_bytes: 0,
    };
    full.step(ShardInput::FreeSpace(low));
    assert_eq!(
        full.push(1, 0, 0),
        [Unsubscribe(1), Fetch(FetchKind::Compare)]
    );
    assert_eq!((passed.log_end(), full.log_end()), (1, 0));
}

#[test]
fn t10_a_replica_catches_up_with_a_fetcher_of_its_own_and_then_subscribes() {
    let mut follower = Follower::asking();
    assert_eq!(follower.answer(FetchKind::Compare, 2, &batch(0)), []);
    assert_eq!(follower.commit(), [Fetch(FetchKind::CatchUp)]);
    assert_eq!(
        follower.answer(FetchKind::CatchUp, 2, &batch(1)),
        [Subscribe, Ping]
    );
    assert_eq!(follower.commit(), [Durable(2)]);
}

chronik_model::killed_by!(
    CatchUpSharesFetcher,
    t10_a_replica_catches_up_with_a_fetcher_of_its_own_and_then_subscribes
);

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

#[test]
fn z14_a_consumer_at_the_end_waits_for_the_high_watermark_of_what_is_there() {
    let staged = [("chronik.staging.enable", "true")];
    let (mut cluster, other) = Cluster::staging();
    cluster.delete(other);
    let mut follower = Follower::asking_in(cluster, &staged);
    follower.step(ShardInput::Lease(Mono::MAX));
    follower.answer(FetchKind::Compare, 0, &[]);
    let partition = follower.partition;
    let consume = |offset| {
        let mut fetch = fetch(ticket(0), vec![part(partition, offset, LeaderEpoch::NONE)]);
        fetch.reach = Reach::Tail;
        ShardInput::Requests(vec![ShardRequest::Fetch(fetch)])
    };
    assert_eq!(follower.step(consume(0)), [Served(0)]);
    follower.push(1, 0, 0);
    follower.commit();
    assert_eq!(follower.step(consume(0)), []);
    assert!(follower.push(1, 1, 1).contains(&Served(1)));
    assert_eq!(follower.step(consume(0)), [Served(1)]);
    assert_eq!(follower.step(consume(1)), []);
    assert!(!follower.tick(199).contains(&Served(1)));
    assert!(follower.tick(200).contains(&Served(1)));
}

killed_by!(
    StandInEndsEarly,
    z14_a_consumer_at_the_end_waits_for_the_high_watermark_of_what_is_there
);
