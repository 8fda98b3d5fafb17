//! Replicas that this node does not lead. The shard gets their records from their leaders.
//!
//! ```text
//!                            has the high watermark
//! new leader epoch -> compare ---------------------> stream
//!                        |                             ^
//!                        +--------> catch up ----------+
//!                          lacks it            has it
//! ```
//!
//! Fetch only compares and catches up. In the [stream](streams), the leader sends batches without being asked. A partition
//! comes back from there only if something is out of the ordinary.
//!
//! Replicas that catch up have a [fetcher] of their own (rule T10). Their answers are large, and wait for the disks of both
//! nodes. After an election, `acks=all` waits for the comparison, which must not queue behind them.

mod catch_up;
mod copy;
mod fetcher;
mod new_replicas;
mod streams;

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_controller::LogEnd;
use chronik_messages::{ClusterView, FetchKind, Message, PeersInput};
use chronik_model::{
    BrokerEpoch, ErrorCode, LeaderEpoch, Mono, NodeId, Now, Offset, TopicPartition, mutant,
};
use chronik_protocol::fetch::replica::{self, ReplicaPosition, ReplicaRecords};
use chronik_storage::log::{Mode, PartitionLog};
use chronik_storage::{LogSlot, LogStore};

use super::replicas::Replicas;
use super::{Shard, ShardConfig, ShardOutputs};
use fetcher::{Fetcher, Followed};
use new_replicas::NewReplicas;
use streams::Streams;

/// Names a fetcher of this shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    pub(super) leader: NodeId,
    pub(super) kind: FetchKind,
}

/// The fetchers and streams of a shard. A partition is in one of them at most.
#[derive(Debug, Default)]
pub(super) struct Following {
    fetchers: BTreeMap<FetcherId, Fetcher>,
    streams: Streams,
    pub(super) new_replicas: NewReplicas,
    /// Nothing more is fetched: a store that goes on copying is never all written back.
    pub(super) is_stopping: bool,
    /// The replicas that moves add take no records, as producers need the space (rule P6).
    pub(super) pauses_copies: bool,
    /// The leader's high watermark, when it was last beyond the end of the copy.
    behind: BTreeMap<TopicPartition, (LeaderEpoch, Offset)>,
}

impl Following {
    pub(super) fn deadline(&self) -> Option<Mono> {
        let fetchers = self.fetchers.values().filter_map(Fetcher::deadline);
        let others = [self.streams.deadline(), self.new_replicas.due];
        fetchers.chain(others.into_iter().flatten()).min()
    }

    /// Fetches a partition from its leader. A new leader epoch begins with a comparison of the logs (rule T4).
    pub(super) fn follow(
        &mut self,
        partition: TopicPartition,
        slot: LogSlot,
        leader: NodeId,
        leader_epoch: LeaderEpoch,
    ) {
        let known = self.followed(partition);
        if known.is_none_or(|(from, it)| (from, it.leader_epoch) != (leader, leader_epoch)) {
            let kind = FetchKind::Compare;
            let followed = Followed::new(slot, leader_epoch);
            self.assign(partition, followed, FetcherId { leader, kind })
                .end_backoff();
        }
    }

    /// A partition with its leader, whether it is in a fetcher or a stream.
    fn followed(&mut self, partition: TopicPartition) -> Option<(NodeId, &mut Followed)> {
        let mut fetchers = self.fetchers.iter_mut();
        let fetched =
            fetchers.find_map(|(of, it)| Some((of.leader, it.partitions.get_mut(&partition)?)));
        fetched.or_else(|| self.streams.followed(partition))
    }

    /// Puts a partition into a fetcher, and takes it out of any other, and out of its stream.
    fn assign(
        &mut self,
        partition: TopicPartition,
        followed: Followed,
        id: FetcherId,
    ) -> &mut Fetcher {
        self.unfollow(partition);
        let fetcher = self.fetchers.entry(id).or_default();
        fetcher.add(partition, followed);
        fetcher
    }

    pub(super) fn unfollow(&mut self, partition: TopicPartition) {
        for fetcher in self.fetchers.values_mut() {
            fetcher.remove(partition);
        }
        self.streams.unsubscribe(partition);
    }

    /// More of a log is durable.
    pub(super) fn note_progress(&mut self, store: &LogStore, partition: TopicPartition) {
        for fetcher in self.fetchers.values_mut() {
            if fetcher.partitions.contains_key(&partition) {
                fetcher.end_backoff();
            }
        }
        self.streams.note_progress(store, partition);
    }

    /// The journal has the log start that the leader of this epoch named.
    pub(super) fn start_is_durable(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
    ) {
        // The leader may have changed meanwhile.
        if let Some((_, followed)) = self.followed(partition)
            && followed.leader_epoch == leader_epoch
        {
            followed.is_start_durable = true;
        }
    }

    /// Sends the reports and the Fetches that are due.
    pub(super) fn send_to_leaders(
        &mut self,
        now: Now,
        config: &ShardConfig,
        replicas: &Replicas,
        out: &mut ShardOutputs,
    ) {
        if self.fetchers.is_empty() {
            return;
        }
        let view = replicas.view();
        let memory = replicas.store.memory();
        let sources = self.fetchers.values();
        let sources = sources.filter(|it| !it.partitions.is_empty()).count();
        let sources = sources + self.streams.count();
        memory.note_sources(sources);
        let takes_records = sources > 0
            && !replicas.store.is_hanging()
            && memory.node().has_room_for_appends(memory.waiter())
            && !self.is_stopping
            && replicas.store.offline().is_none();
        let window_bytes = if takes_records {
            memory.answer_bytes()
        } else {
            0
        };
        // A node that is no longer registered follows nothing, and has only the ends of its subscriptions to report.
        let follower = (view.node_id, view.broker_epoch().unwrap_or(BrokerEpoch(-1)));
        (self.streams).report(
            now.mono,
            config,
            (follower, view.image.level()),
            window_bytes,
            out,
        );
        for (&FetcherId { leader, kind }, fetcher) in &mut self.fetchers {
            fetcher.pass_time(now.mono);
            let position = |followed: &Followed| position(&replicas.store, followed);
            if takes_records && let Some(positions) = fetcher.begin_fetch(now.mono, position) {
                assert_ne!(leader, view.node_id, "a leader does not follow itself");
                let epoch = view
                    .broker_epoch()
                    .expect("only a registered broker follows");
                let lags = fetcher
                    .partitions
                    .keys()
                    .filter_map(|it| lag(replicas, *it, *self.behind.get(it)?));
                let max_bytes = match kind {
                    FetchKind::Compare => replica::RESPONSE_BYTES,
                    FetchKind::CatchUp => fetcher
                        .catch_up
                        .next(now.mono, || lags.fold(0, u64::saturating_add)),
                };
                let max_bytes =
                    i32::try_from(window_bytes).map_or(max_bytes, |it| it.min(max_bytes));
                out.messages.push(Message::Peers(PeersInput::Fetch {
                    to: leader,
                    shard: config.id,
                    kind,
                    frame: replica::encode((view.node_id, epoch), &positions, max_bytes),
                }));
            }
        }
    }

    pub(super) fn forget_deleted(&mut self, view: &ClusterView) {
        let exists = |partition| view.image.partition(partition).is_some();
        self.behind.retain(|partition, _| exists(*partition));
    }

    /// Committed records that each copy lacks.
    pub(super) fn lags(&self, replicas: &Replicas) -> impl Iterator<Item = u64> {
        let behind = self.behind.iter();
        behind.filter_map(|(partition, behind)| lag(replicas, *partition, *behind))
    }

    fn fetcher(&mut self, id: FetcherId) -> &mut Fetcher {
        let fetcher = self.fetchers.get_mut(&id);
        fetcher.expect("only a leader that was asked answers")
    }
}

/// The records that a copy lacks of those that the leader of `epoch` has `committed`, if that one still leads.
fn lag(
    replicas: &Replicas,
    partition: TopicPartition,
    (epoch, committed): (LeaderEpoch, Offset),
) -> Option<u64> {
    let state = replicas.view().image.partition(partition);
    state.filter(|state| state.leader_epoch == epoch)?;
    let log = replicas.held_log(replicas.slot_of(partition)?);
    u64::try_from(committed.since(log.log_end)).ok()
}

impl Shard {
    /// A leader has answered a Fetch, or can not be reached.
    pub(super) fn take_fetch_answer(
        &mut self,
        now: Now,
        id: FetcherId,
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        let fetcher = self.following.fetcher(id);
        let mut found = frame.map_or(Ok(Vec::new()), replica::decode).unwrap_or_else(|error| {
            let problem = format!("node {} answers a Fetch with something else ({error}): check its wal address in [[peers]]", id.leader.0);
            out.warnings.extend(fetcher.first_warning(problem));
            Vec::new()
        });
        if let Some(first) = found.iter().find(|it| !it.records.is_empty()) {
            fetcher.served_first = Some(first.partition);
        }
        self.replicas
            .detach_kept(&mut found, frame.map_or(0, Bytes::len));
        self.replicas.count_fetched(id.leader, &found);
        for records in &found {
            self.take_partition(id, records, out);
        }
        self.following.fetcher(id).end_fetch(now.mono, id.kind);
        // No request follows whose turn could end: copies that go past the journal would wait for one.
        self.replicas.store.end_turn();
    }

    /// Takes the answer for one partition, and subscribes to it if it needs nothing but the next batches.
    fn take_partition(&mut self, id: FetcherId, found: &ReplicaRecords, out: &mut ShardOutputs) {
        let (leader, partition) = (id.leader, found.partition);
        // The partition may have another leader epoch by now, or be gone.
        let known = self.following.fetcher(id).partitions.get(&partition);
        let Some(mut followed) = known.copied().filter(|it| it.is_named) else {
            return;
        };
        let before = position(&self.replicas.store, &followed);
        let taken = self.take_records(&mut followed, found, out);
        let after = position(&self.replicas.store, &followed);
        let log = self.replicas.held_log(followed.slot);
        let agrees = found.error_code == ErrorCode::None.code() && found.diverging.is_none();
        let (has_caught_up, kind) = (log.log_end >= found.high_watermark, fetch_kind(log, found));
        let fetcher = self.following.fetcher(id);
        if after != before {
            fetcher.partitions.insert(partition, followed);
            fetcher.note_change(partition);
        }
        if let Err(problem) = taken {
            let line =
                problem.map(|it| format!("node {} sends no copy of its log: {it}", leader.0));
            out.warnings
                .extend(line.and_then(|it| fetcher.first_warning(it)));
        } else if let Some(at) = after.filter(|_| agrees && has_caught_up) {
            fetcher.remove(partition);
            self.following.streams.subscribe(leader, followed, at);
        } else if kind != id.kind {
            let other = FetcherId { leader, kind };
            self.following
                .assign(partition, followed, other)
                .end_backoff();
        }
    }
}

/// The fetcher for a log that has taken what its leader has sent.
fn fetch_kind(log: &PartitionLog, found: &ReplicaRecords) -> FetchKind {
    // The high watermark waits for every replica in sync, so nobody waits for one that it has passed.
    match log.log_end < found.high_watermark && !mutant!(CatchUpSharesFetcher) {
        true => FetchKind::CatchUp,
        false => FetchKind::Compare,
    }
}

/// What a leader is told of a log. `None` while a new log start is on its way to the disk.
fn position(store: &LogStore, followed: &Followed) -> Option<ReplicaPosition> {
    let log = store
        .log(followed.slot)
        .expect("a followed partition has a log");
    followed.is_start_durable.then(|| ReplicaPosition {
        partition: log.partition,
        leader_epoch: followed.leader_epoch,
        end: log.log_end,
        durable_end: match mutant!(PositionBeforeSync) {
            true => log.log_end,
            false => log.stable_end(),
        },
        last_epoch: last_epoch(log),
        log_start: followed.log_start,
    })
}

/// What an election must know of a log. `was_journaled`: the log was journaled at the last crash.
pub(super) fn log_end(log: &PartitionLog, was_journaled: bool) -> LogEnd {
    LogEnd {
        last_epoch: last_epoch(log),
        end: log.log_end,
        start: log.log_start,
        is_journaled: was_journaled && log.mode == Mode::Journaled,
    }
}

fn last_epoch(log: &PartitionLog) -> LeaderEpoch {
    log.epochs.latest().unwrap_or(LeaderEpoch::NONE)
}

/// The largest epoch of a log that is not above `epoch`, and where it ends (rule T3). An epoch before all known ones ends
/// where the first of them begins.
pub(super) fn epoch_end(log: &PartitionLog, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
    log.epochs.end_of(epoch, log.log_end).unwrap_or_else(|| {
        let first = log.epochs.pairs().next();
        (epoch, first.map_or(log.log_end, |(_, start)| start))
    })
}
