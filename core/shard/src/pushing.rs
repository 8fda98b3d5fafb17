//! The replication streams of followers, at their leader: it sends batches without being asked (rule T9).
//!
//! A stream carries only the ordinary case, which is a log that agrees and batches that are in memory. In any other the
//! leader ends the subscription, and the follower goes on with Fetch.
//!
//! **Invariants:**
//! - A subscription gets each batch once, in order. Only what its follower reports as durable counts for the high
//!   watermark.
//! - A stream has at most five quarters of its window and one batch under way, so a follower that does not read costs no
//!   more memory.
//! - Nothing looks at a partition without news.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use chronik_messages::{
    ConnectionId, FetchPart, FetchedPart, FrontendId, FrontendInput, Message, ReplyPiece,
    ReplyPieces, ShardId, Ticket,
};
use chronik_model::{
    BrokerEpoch, ErrorCode, Form, LeaderEpoch, Mono, NodeId, Now, Offset, TopicPartition, mutant,
};
use chronik_protocol::fetch::replica::{RESPONSE_BYTES, ReplicaPosition};
use chronik_protocol::stream::{Change, ChangeKind, Place, PushWriter, Report};
use chronik_replication::Position;
use chronik_storage::LogSlot;
use chronik_storage::store::{ReadOutcome, ReadRequest};
use rustc_hash::FxHashMap;

use super::partition::Partition;
use super::replicas::Replicas;
use super::throttle::Throttles;
use super::{Shard, ShardOutputs};

/// A new high watermark waits so long for batches to travel with. Only consumers that read from followers wait for it.
const HIGH_WATERMARK_DELAY: Duration = Duration::from_millis(10);

/// A partition that has no more than this under way and to send passes a full window.
const PASSING_BYTES: usize = 64 << 10;

/// A node, and the epoch of its process.
type Follower = (NodeId, BrokerEpoch);

/// The streams of one shard.
#[derive(Debug, Default)]
pub(super) struct Pushes {
    streams: Vec<Stream>,
    /// When high watermarks are sent without batches. It is not taken back: a new deadline in each round would wake a
    /// thread.
    pub(super) due: Option<Mono>,
}

/// The part of one follower's connection that this shard owns.
#[derive(Debug)]
struct Stream {
    ticket: Ticket,
    follower: Follower,
    window_bytes: usize,
    /// The sum over all subscriptions of what was sent in turn.
    unconfirmed_bytes: usize,
    /// The same of what has passed the window. That is at most a quarter of it.
    passed_bytes: usize,
    subscriptions: FxHashMap<TopicPartition, Subscription>,
    /// Partitions that may have batches or a log start to send. They take turns at the window.
    with_news: VecDeque<TopicPartition>,
    /// Those of them whose news have met a full window in this step.
    may_pass: Vec<TopicPartition>,
    /// A request may be waiting for some of them. Otherwise they stay until the follower has confirmed all that it was
    /// sent: with `acks=1`, more pushes would only cost both nodes more CPU.
    is_awaited: bool,
    /// Partitions whose high watermark may have moved.
    committed: Vec<TopicPartition>,
    /// Leaves at the end of the step.
    push: PushWriter,
    is_pinged: bool,
}

#[derive(Debug)]
struct Subscription {
    number: i32,
    leader_epoch: LeaderEpoch,
    /// The end of what was sent.
    next: Offset,
    /// What the follower has reported.
    position: Position,
    /// The end and the bytes of each entry that is not reported as durable, and whether it has passed the window.
    unconfirmed: VecDeque<(Offset, usize, bool)>,
    unconfirmed_bytes: usize,
    /// It has batches to send, but has taken its share of the window.
    is_at_share: bool,
    sent_high_watermark: Offset,
    sent_log_start: Offset,
    has_news: bool,
    is_committed: bool,
}

impl Pushes {
    /// A partition has batches or a new log start, or another leader.
    pub(super) fn note_news(&mut self, replicas: &Replicas, partition: TopicPartition) {
        if self.streams.is_empty() {
            return;
        }
        let led = replicas.led_slot(partition).map(|slot| replicas.led(slot));
        let is_awaited =
            led.is_none_or(Partition::awaits_followers) || mutant!(EveryBatchPushedAtOnce);
        for stream in &mut self.streams {
            stream.note_news(partition);
            if is_awaited && stream.unconfirmed_bytes >= stream.window_bytes {
                stream.may_pass.push(partition);
            }
            stream.is_awaited |= is_awaited && !stream.with_news.is_empty();
        }
    }

    /// The high watermark of a partition has moved.
    pub(super) fn note_commit(&mut self, partition: TopicPartition) {
        for stream in &mut self.streams {
            stream.note_commit(partition);
        }
    }

    /// A Fetch of this node counts for the partition. It may be older than the last report, and no further one need come.
    /// Without its subscription the follower names its position again.
    pub(super) fn note_fetch(&mut self, node_id: NodeId, partition: TopicPartition) {
        for stream in &mut self.streams {
            if stream.follower.0 == node_id && !mutant!(FetchKeepsSubscription) {
                stream.end(partition);
            }
        }
    }

    /// The same for a new subscription on the stream at `place`, which may be a connection that the follower has given up.
    fn note_subscription(&mut self, place: usize, partition: TopicPartition) {
        let node_id = self.streams[place].follower.0;
        for (other, stream) in self.streams.iter_mut().enumerate() {
            if other != place && stream.follower.0 == node_id {
                stream.end(partition);
            }
        }
    }

    /// The connection is closed.
    pub(super) fn close(&mut self, frontend: FrontendId, connection: ConnectionId) {
        let is_it = |it: &Ticket| (it.frontend, it.connection) == (frontend, connection);
        self.streams.retain(|stream| !is_it(&stream.ticket));
    }

    /// Sends what the windows allow.
    #[inline]
    pub(super) fn send(
        &mut self,
        now: Mono,
        replicas: &mut Replicas,
        throttles: &Throttles,
        out: &mut ShardOutputs,
    ) {
        let is_due = self.due.take_if(|due| *due <= now).is_some();
        for stream in &mut self.streams {
            if stream.is_awaited || stream.is_pinged || stream.unconfirmed_bytes == 0 {
                stream.add_news(now, replicas, throttles);
            }
            while let Some(partition) = stream.may_pass.pop() {
                stream.pass_window(now, replicas, throttles, partition);
            }
            if is_due || stream.is_pinged || !stream.push.is_empty() {
                stream.add_high_watermarks(replicas);
                stream.send(out);
            } else if !stream.committed.is_empty() && !mutant!(HighWatermarkWaitsForBatches) {
                self.due.get_or_insert(now + HIGH_WATERMARK_DELAY);
            }
        }
    }

    /// The place of the stream on which a report has come.
    fn open(&mut self, ticket: Ticket, follower: Follower) -> usize {
        let key = |it: Ticket| (it.frontend, it.connection);
        let known = (self.streams.iter()).position(|it| key(it.ticket) == key(ticket));
        known.unwrap_or_else(|| {
            self.streams.push(Stream {
                ticket,
                follower,
                window_bytes: 0,
                unconfirmed_bytes: 0,
                passed_bytes: 0,
                subscriptions: FxHashMap::default(),
                with_news: VecDeque::new(),
                may_pass: Vec::new(),
                is_awaited: false,
                committed: Vec::new(),
                push: PushWriter::default(),
                is_pinged: false,
            });
            self.streams.len() - 1
        })
    }
}

impl Stream {
    fn note_news(&mut self, partition: TopicPartition) {
        if let Some(subscription) = self.subscriptions.get_mut(&partition)
            && !std::mem::replace(&mut subscription.has_news, true)
        {
            self.with_news.push_back(partition);
        }
    }

    fn note_commit(&mut self, partition: TopicPartition) {
        if let Some(subscription) = self.subscriptions.get_mut(&partition)
            && !std::mem::replace(&mut subscription.is_committed, true)
        {
            self.committed.push(partition);
        }
    }

    /// Takes a change of a report. Returns the follower's position, if it counts.
    fn change(&mut self, replicas: &Replicas, change: &Change) -> Option<(LogSlot, Position)> {
        let partition = change.partition;
        let known = self.subscriptions.get(&partition).map(|it| it.number);
        let position = match change.kind {
            ChangeKind::Subscribe(asked) => {
                self.forget(partition);
                let subscription = Subscription::new(change.subscription, &asked);
                self.subscriptions.insert(partition, subscription);
                self.note_news(partition);
                self.is_awaited = true;
                self.note_commit(partition);
                agrees(replicas, self.follower.0, &asked).then_some(Position {
                    log_start: asked.log_start,
                    end: asked.durable_end,
                })
            }
            // It has crossed the end of its subscription.
            _ if known != Some(change.subscription) => return None,
            ChangeKind::Durable { log_start, end } => Some(Position { log_start, end }),
            ChangeKind::Unsubscribe => return self.forget(partition).and(None),
        };
        let counted = position.and_then(|it| self.confirm(replicas, partition, it));
        if counted.is_none() {
            self.end(partition);
        }
        counted
    }

    /// Frees the window up to what is durable. `None` if the subscription can not go on.
    fn confirm(
        &mut self,
        replicas: &Replicas,
        partition: TopicPartition,
        mut position: Position,
    ) -> Option<(LogSlot, Position)> {
        let subscription = self.subscriptions.get_mut(&partition)?;
        let slot = subscription.slot(replicas, partition)?;
        let log = replicas.held_log(slot);
        if position.end > subscription.next.min(log.log_end) {
            return None;
        }
        let is_durable = |(end, ..): &mut (Offset, usize, bool)| *end <= position.end;
        while let Some((_, bytes, has_passed)) = subscription.unconfirmed.pop_front_if(is_durable) {
            match has_passed {
                true => self.passed_bytes -= bytes,
                false => self.unconfirmed_bytes -= bytes,
            }
            subscription.unconfirmed_bytes -= bytes;
        }
        let was_at_share = std::mem::take(&mut subscription.is_at_share);
        if mutant!(AskedEndCounts) {
            position.end = subscription.next;
        }
        subscription.position = position;
        // A follower takes a log start only as far as its log is durable, so it may need the same one again.
        if position.log_start < log.log_start {
            subscription.sent_log_start = position.log_start;
            self.note_news(partition);
        }
        if was_at_share {
            self.note_news(partition);
            self.is_awaited = true;
        }
        Some((slot, position))
    }

    /// Adds what the partitions have, as far as the window allows.
    fn add_news(&mut self, now: Mono, replicas: &mut Replicas, throttles: &Throttles) {
        while (self.unconfirmed_bytes < self.window_bytes || mutant!(PushIgnoresWindow))
            && let Some(partition) = self.with_news.pop_front()
        {
            if self
                .add_batches(now, replicas, throttles, partition)
                .is_none()
            {
                self.end(partition);
            }
        }
        self.is_awaited &= !self.with_news.is_empty();
    }

    /// How much of the window one partition may take. A log that its follower writes slowly must not delay the others.
    fn share_bytes(&self) -> usize {
        match self.subscriptions.len() > 1 && !mutant!(OneLogFillsWindow) {
            true => self.window_bytes - self.window_bytes / 4,
            false => self.window_bytes,
        }
    }

    /// Adds what a partition has, as far as the window allows. `None` if the subscription can not go on.
    fn add_batches(
        &mut self,
        now: Mono,
        replicas: &mut Replicas,
        throttles: &Throttles,
        partition: TopicPartition,
    ) -> Option<()> {
        let share_bytes = self.share_bytes();
        let subscription = self.subscriptions.get_mut(&partition)?;
        subscription.has_news = false;
        let slot = subscription.slot(replicas, partition)?;
        let (log, from) = (replicas.held_log(slot), subscription.next);
        let (log_start, bound) = (log.log_start, log.replicable_end());
        if from < log_start.max(log.local_start) || (from < bound && from < log.tail_start()) {
            return None;
        }
        let (place, mut batches) = (subscription.place(replicas), Vec::new());
        if from < bound {
            let (node_id, replica) = (self.follower.0, &replicas.led(slot).replica);
            if throttles.has(partition, node_id) && !replica.awaits(node_id) {
                return None;
            }
            let room = (self.window_bytes.saturating_sub(self.unconfirmed_bytes))
                .min(share_bytes.saturating_sub(subscription.unconfirmed_bytes));
            if room == 0 && !mutant!(PushIgnoresWindow) {
                subscription.is_at_share = true;
                return Some(());
            }
            let (pieces, bytes, end) = read_tail(replicas, slot, from..bound, room, true);
            assert!(end > from, "the tail has a batch before its end");
            subscription.note_sent(end, bytes, false);
            self.unconfirmed_bytes += bytes;
            batches = (replicas.led(slot).references).for_follower(now, node_id, pieces);
        } else if log_start <= subscription.sent_log_start {
            return Some(());
        }
        let offsets = subscription.tell(replicas, slot);
        (self.push).records(partition, place, offsets, batches);
        if subscription.next < bound {
            self.note_news(partition);
        }
        Some(())
    }

    /// Adds all that a partition has if that is little, so that it does not wait for those which fill the window. Whatever
    /// else is to be done with it is left to its turn.
    fn pass_window(
        &mut self,
        now: Mono,
        replicas: &mut Replicas,
        throttles: &Throttles,
        partition: TopicPartition,
    ) -> Option<()> {
        let subscription = self.subscriptions.get_mut(&partition)?;
        let room = (PASSING_BYTES.checked_sub(subscription.unconfirmed_bytes)?)
            .min((self.window_bytes / 4).checked_sub(self.passed_bytes)?);
        let slot = subscription.slot(replicas, partition)?;
        let (log, from) = (replicas.held_log(slot), subscription.next);
        let bound = log.replicable_end();
        let is_in_tail =
            (log.log_start.max(log.local_start).max(log.tail_start())..bound).contains(&from);
        if !is_in_tail || throttles.has(partition, self.follower.0) || mutant!(NothingPassesWindow)
        {
            return None;
        }
        let (batches, bytes, end) = read_tail(replicas, slot, from..bound, room, false);
        if end < bound {
            return None;
        }
        let place = subscription.place(replicas);
        subscription.note_sent(end, bytes, true);
        self.passed_bytes += bytes;
        let batches = (replicas.led(slot).references).for_follower(now, self.follower.0, batches);
        let offsets = subscription.tell(replicas, slot);
        self.push.records(partition, place, offsets, batches);
        Some(())
    }

    fn add_high_watermarks(&mut self, replicas: &Replicas) {
        for partition in self.committed.drain(..) {
            let Some(subscription) = self.subscriptions.get_mut(&partition) else {
                continue;
            };
            subscription.is_committed = false;
            // A follower leaves the stream when it reads a high watermark beyond its batches. More would only pile up.
            if subscription.sent_high_watermark <= subscription.next
                && let Some(slot) = subscription.slot(replicas, partition)
                && replicas.led(slot).replica.high_watermark() != subscription.sent_high_watermark
            {
                let offsets = subscription.tell(replicas, slot);
                (self.push).records(partition, subscription.place(replicas), offsets, Vec::new());
            }
        }
    }

    fn send(&mut self, out: &mut ShardOutputs) {
        if !std::mem::take(&mut self.is_pinged) && self.push.is_empty() {
            return;
        }
        let mut pieces = std::mem::take(&mut self.push).finish();
        let frame = match pieces.len() {
            1 => ReplyPieces::One(pieces.remove(0)),
            _ => ReplyPieces::Many(pieces.into_iter().map(ReplyPiece::Memory).collect()),
        };
        let push = FrontendInput::Push(self.ticket.connection, frame);
        (out.messages).push(Message::Frontend(self.ticket.frontend, push));
    }

    /// Ends a subscription, if there is one, and tells the follower.
    fn end(&mut self, partition: TopicPartition) {
        if let Some(number) = self.forget(partition) {
            self.push.end(partition, number);
        }
    }

    /// Returns the number that the subscription had.
    fn forget(&mut self, partition: TopicPartition) -> Option<i32> {
        let subscription = self.subscriptions.remove(&partition)?;
        let passed = subscription
            .unconfirmed
            .iter()
            .filter(|(.., has_passed)| *has_passed);
        let passed_bytes: usize = passed.map(|(_, bytes, _)| bytes).sum();
        self.passed_bytes -= passed_bytes;
        self.unconfirmed_bytes -= subscription.unconfirmed_bytes - passed_bytes;
        // Or a follower that subscribes again and again would fill the list while its window is full.
        if self.with_news.len() > 2 * self.subscriptions.len() {
            let with_news = self.subscriptions.iter().filter(|(_, it)| it.has_news);
            self.with_news = with_news.map(|(partition, _)| *partition).collect();
        }
        Some(subscription.number)
    }
}

impl Subscription {
    const fn new(number: i32, asked: &ReplicaPosition) -> Self {
        Self {
            number,
            leader_epoch: asked.leader_epoch,
            next: asked.end,
            position: Position {
                log_start: asked.log_start,
                end: asked.durable_end,
            },
            unconfirmed: VecDeque::new(),
            unconfirmed_bytes: 0,
            is_at_share: false,
            sent_high_watermark: Offset(-1),
            sent_log_start: asked.log_start,
            has_news: false,
            is_committed: false,
        }
    }

    /// The log, while this node leads it in the epoch in which the logs were compared.
    fn slot(&self, replicas: &Replicas, partition: TopicPartition) -> Option<LogSlot> {
        replicas.led_slot(partition).filter(|slot| {
            let epoch = replicas.led(*slot).replica.leader_epoch();
            (epoch == self.leader_epoch || mutant!(SubscriptionOutlivesEpoch))
                && replicas.held_log(*slot).failed.is_none()
        })
    }

    /// The place of the next entry.
    fn place(&self, replicas: &Replicas) -> Place {
        let is_named = Form::Field("continued offset").level() <= replicas.view().image.level();
        Place {
            subscription: self.number,
            continues: is_named.then_some(self.next),
        }
    }

    fn note_sent(&mut self, end: Offset, bytes: usize, has_passed: bool) {
        self.unconfirmed.push_back((end, bytes, has_passed));
        self.unconfirmed_bytes += bytes;
        self.next = end;
    }

    /// The high watermark and the log start for an entry.
    fn tell(&mut self, replicas: &Replicas, slot: LogSlot) -> [Offset; 2] {
        self.sent_high_watermark = replicas.led(slot).replica.high_watermark();
        self.sent_log_start = replicas.held_log(slot).log_start;
        [self.sent_high_watermark, self.sent_log_start]
    }
}

/// Batches from memory, their size, and the offset behind them.
fn read_tail(
    replicas: &mut Replicas,
    slot: LogSlot,
    offsets: Range<Offset>,
    max_bytes: usize,
    at_least_one: bool,
) -> (Vec<Bytes>, usize, Offset) {
    let request = ReadRequest {
        from: offsets.start,
        bound: offsets.end,
        max_bytes,
        at_least_one,
        as_range: false,
        is_urgent: true,
    };
    match replicas.store.read(slot, &request, 0) {
        ReadOutcome::Batches {
            pieces,
            bytes,
            next_offset,
        } => (pieces, bytes, next_offset),
        ReadOutcome::OnDisk => panic!("the tail is read without the disk"),
    }
}

/// Whether a Fetch from this position would be served (rules T1 and T3).
fn agrees(replicas: &Replicas, node_id: NodeId, asked: &ReplicaPosition) -> bool {
    let part = FetchPart {
        part: 0,
        partition: asked.partition,
        offset: asked.end,
        current_leader_epoch: asked.leader_epoch,
        last_fetched_epoch: asked.last_epoch,
        log_start: asked.log_start,
        max_bytes: 0,
    };
    let mut found = FetchedPart::empty(0, ErrorCode::None);
    replicas.led_slot(asked.partition).is_some_and(|slot| {
        replicas.led(slot).replica.is_followed_by(node_id)
            && replicas.bounds(slot, &part, true, &mut found).is_ok()
            && found.diverging.is_none()
    })
}

impl Shard {
    /// A follower has sent a report. Each shard gets all of it, and an equal part of its window.
    pub(super) fn take_report(
        &mut self,
        now: Now,
        ticket: Ticket,
        report: &Report,
        out: &mut ShardOutputs,
    ) {
        if report.is_ping {
            self.note_attendance(now, report.follower, ticket);
        }
        let place = self.pushes.open(ticket, report.follower);
        let stream = &mut self.pushes.streams[place];
        if std::mem::replace(&mut stream.follower, report.follower) != report.follower {
            // Positions hold for one epoch of a broker.
            for partition in Vec::from_iter(stream.subscriptions.keys().copied()) {
                stream.end(partition);
            }
        }
        let own_bytes = self.replicas.store.memory().node().replica_reply_bytes();
        let window_bytes = (report.window_bytes.min(own_bytes)).min(RESPONSE_BYTES as usize);
        stream.window_bytes = window_bytes.div_ceil(self.config.count.into());
        stream.is_pinged |= report.is_ping;
        for change in &report.changes {
            if ShardId::of(change.partition, self.config.count) == self.config.id
                && let Some((slot, position)) =
                    self.pushes.streams[place].change(&self.replicas, change)
            {
                if matches!(change.kind, ChangeKind::Subscribe(_)) {
                    self.pushes.note_subscription(place, change.partition);
                }
                self.follower_has(now, slot, report.follower, position, out);
            }
        }
    }

    /// Counts the last reports for a partition again. Those of a follower that was fenced count now.
    pub(super) fn count_reports(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        let partition = self.replicas.held_log(slot).partition;
        let reported = self.pushes.streams.iter().filter_map(|stream| {
            let subscription = stream.subscriptions.get(&partition)?;
            subscription.slot(&self.replicas, partition)?;
            Some((stream.follower, subscription.position))
        });
        for (follower, position) in Vec::from_iter(reported) {
            if !mutant!(FencedReportForgotten) {
                self.follower_has(now, slot, follower, position, out);
            }
        }
    }
}

#[cfg(test)]
mod tests;
