//! The partitions whose batches their leaders send without being asked (rule T9).
//!
//! ```text
//!          an answer shows that the log agrees, and has all that is committed
//! Fetch ------------------------------------------------------------------------> stream
//!       <------------------------------------------------------------------------
//!          the leader ends it, the connection is lost, or a batch is not taken
//! ```
//!
//! A batch is appended when it comes, and a report follows when more is durable. Neither waits for the other, so a slow
//! disk or a long way adds its time once.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_messages::{FetchKind, Message, PeersInput};
use chronik_model::{BrokerEpoch, Form, Level, Mono, NodeId, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::replica::{ReplicaPosition, ReplicaRecords};
use chronik_protocol::stream::{Change, ChangeKind, Place, REPORT, Report, Version, decode_push};
use chronik_storage::LogStore;
use rustc_hash::FxHashMap;

use super::fetcher::Followed;
use super::{FetcherId, Following, fetch_kind, position};
use crate::{Shard, ShardConfig, ShardOutputs};

/// A leader expects a sign of its follower each second (rule L2).
const PING_INTERVAL_MS: i64 = 500;

/// The streams of a shard, one from each leader.
#[derive(Debug, Default)]
pub(super) struct Streams {
    by_leader: BTreeMap<NodeId, Stream>,
    subscriptions: FxHashMap<TopicPartition, Subscription>,
    last_number: i32,
}

#[derive(Debug, Default)]
struct Stream {
    subscriptions: usize,
    /// For the next report.
    changes: Vec<Change>,
    /// The last report has granted a window.
    is_open: bool,
    /// No ping leaves before this time. Pings tell a leader that it is followed (rule L2), and find a dead connection.
    next_ping: Option<Mono>,
    /// Nothing has come since the last ping.
    awaits_push: bool,
}

#[derive(Debug, Clone, Copy)]
struct Subscription {
    leader: NodeId,
    number: i32,
    followed: Followed,
    /// The log start and the durable end that the leader was told.
    reported: (Offset, Offset),
    /// The leader has pushed batches or offsets for it.
    is_accepted: bool,
}

impl Streams {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.by_leader.values().filter_map(|it| it.next_ping).min()
    }

    /// How many leaders may send batches.
    pub(super) fn count(&self) -> usize {
        let streams = self.by_leader.values();
        streams.filter(|it| it.subscriptions > 0).count()
    }

    /// A partition that is in a stream, with its leader.
    pub(super) fn followed(
        &mut self,
        partition: TopicPartition,
    ) -> Option<(NodeId, &mut Followed)> {
        let subscription = self.subscriptions.get_mut(&partition)?;
        Some((subscription.leader, &mut subscription.followed))
    }

    pub(super) fn subscribe(&mut self, leader: NodeId, followed: Followed, at: ReplicaPosition) {
        self.last_number = self.last_number.wrapping_add(1);
        let subscription = Subscription {
            leader,
            number: self.last_number,
            followed,
            reported: (at.log_start, at.durable_end),
            is_accepted: false,
        };
        let known = self.subscriptions.insert(at.partition, subscription);
        assert!(known.is_none(), "{:?} is followed twice", at.partition);
        let kind = ChangeKind::Subscribe(at);
        self.tell(leader, at.partition, subscription.number, kind)
            .subscriptions += 1;
    }

    pub(super) fn unsubscribe(&mut self, partition: TopicPartition) {
        if let Some(Subscription { leader, number, .. }) = self.subscriptions.remove(&partition) {
            self.tell(leader, partition, number, ChangeKind::Unsubscribe)
                .subscriptions -= 1;
        }
    }

    /// More of a log may be durable.
    pub(super) fn note_progress(&mut self, store: &LogStore, partition: TopicPartition) {
        let Some(subscription) = self.subscriptions.get_mut(&partition) else {
            return;
        };
        let Some(at) = position(store, &subscription.followed) else {
            return;
        };
        let (log_start, end) = (at.log_start, at.durable_end);
        if std::mem::replace(&mut subscription.reported, (log_start, end)) != (log_start, end) {
            let (leader, number) = (subscription.leader, subscription.number);
            let kind = ChangeKind::Durable { log_start, end };
            self.tell(leader, partition, number, kind);
        }
    }

    /// Sends a report to each leader for which there is news. A window of 0 bytes stops batches, and pings with them.
    pub(super) fn report(
        &mut self,
        now: Mono,
        config: &ShardConfig,
        (follower, level): ((NodeId, BrokerEpoch), Level),
        window_bytes: usize,
        out: &mut ShardOutputs,
    ) {
        let version = match Form::Request(REPORT, Version::Compact as i16).level() <= level {
            true => Version::Compact,
            false => Version::Fixed,
        };
        for (leader, stream) in &mut self.by_leader {
            stream.next_ping.take_if(|due| *due <= now);
            let is_open = window_bytes > 0 && stream.subscriptions > 0;
            let is_ping = is_open && stream.next_ping.is_none() && !stream.awaits_push;
            let was_open = std::mem::replace(&mut stream.is_open, is_open);
            if !is_ping && is_open == was_open && stream.changes.is_empty() {
                continue;
            }
            if is_ping {
                stream.next_ping = Some(now.plus_ms(PING_INTERVAL_MS));
                stream.awaits_push = true;
            }
            let mut report = Report {
                follower,
                window_bytes,
                is_ping,
                changes: std::mem::take(&mut stream.changes),
            };
            out.messages.push(Message::Peers(PeersInput::Report {
                to: *leader,
                shard: config.id,
                is_ping,
                frame: report.encode(version),
            }));
            report.changes.clear();
            stream.changes = report.changes;
        }
    }

    fn tell(
        &mut self,
        leader: NodeId,
        partition: TopicPartition,
        subscription: i32,
        kind: ChangeKind,
    ) -> &mut Stream {
        let stream = self.by_leader.entry(leader).or_default();
        stream.changes.push(Change {
            partition,
            subscription,
            kind,
        });
        stream
    }

    /// Forgets a leader's stream. Returns its partitions.
    fn lose(&mut self, leader: NodeId) -> Vec<(TopicPartition, Subscription)> {
        self.by_leader.remove(&leader);
        let lost = self.subscriptions.extract_if(|_, it| it.leader == leader);
        lost.collect()
    }
}

impl Following {
    /// Gives the partition of a subscription that has ended to a fetcher.
    fn fetch_again(&mut self, partition: TopicPartition, ended: Subscription, kind: FetchKind) {
        let leader = ended.leader;
        let fetcher = self.assign(partition, ended.followed, FetcherId { leader, kind });
        // A leader refuses the subscription of a throttled copy, and may have no records for its Fetch either. Without the
        // back-off, the two would follow each other as fast as the network allows.
        if ended.is_accepted {
            fetcher.end_backoff();
        }
    }
}

impl Shard {
    /// A leader has sent a push, or its connection is lost.
    pub(crate) fn take_push(
        &mut self,
        leader: NodeId,
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        // Whatever the leader has sent in place of a push, it has to say again in answer to a Fetch.
        let Some((mut entries, places)) = frame.and_then(|it| decode_push(it).ok()) else {
            if !mutant!(LostStreamKeepsSubscriptions) {
                for (partition, subscription) in self.following.streams.lose(leader) {
                    (self.following).fetch_again(partition, subscription, FetchKind::Compare);
                }
            }
            return;
        };
        if self.following.is_stopping {
            return;
        }
        if let Some(stream) = self.following.streams.by_leader.get_mut(&leader) {
            stream.awaits_push = false;
        }
        self.replicas
            .detach_kept(&mut entries, frame.map_or(0, Bytes::len));
        self.replicas.join_pushed(leader, &mut entries);
        for (entry, place) in entries.iter().zip(places) {
            self.take_entry(leader, place, entry, out);
        }
        // No request follows whose turn could end: copies that go past the journal would wait for one.
        self.replicas.store.end_turn();
    }

    fn take_entry(
        &mut self,
        leader: NodeId,
        place: Place,
        entry: &ReplicaRecords,
        out: &mut ShardOutputs,
    ) {
        let (partition, streams) = (entry.partition, &mut self.following.streams);
        let (known, number) = (streams.subscriptions.get(&partition), place.subscription);
        let is_it = |it: &&Subscription| (it.leader, it.number) == (leader, number);
        let Some(mut subscription) = known.filter(is_it).copied() else {
            // A report that crosses the loss of a connection goes on the next one. Its subscriptions would use up the window.
            if entry.error_code == 0 && !mutant!(UnknownSubscriptionStays) {
                streams.tell(leader, partition, number, ChangeKind::Unsubscribe);
            }
            return;
        };
        subscription.is_accepted |= entry.error_code == 0;
        let followed = &mut subscription.followed;
        // A later batch looks like one behind a gap that compaction has left.
        let log_end = self.replicas.held_log(followed.slot).log_end;
        let is_next = place.continues.is_none_or(|it| it == log_end) || mutant!(AnyPushContinues);
        let is_taken =
            entry.error_code == 0 && is_next && self.take_records(followed, entry, out).is_ok();
        let kind = fetch_kind(self.replicas.held_log(followed.slot), entry);
        if !is_taken || kind == FetchKind::CatchUp {
            self.following.fetch_again(partition, subscription, kind);
        } else if let Some(known) = self.following.streams.subscriptions.get_mut(&partition) {
            *known = subscription;
        }
    }
}

#[cfg(test)]
mod tests;
