//! Replicas that this node does not lead. The shard fetches their records from their leaders.
//!
//! ```text
//! Fetch from the end of the log - records, appended as they are - durable - the next Fetch
//! ```
//!
//! A Fetch says that everything before its offset is on this node's disk, and the leader counts on that. So the next Fetch
//! waits until the last answer is durable. The leader keeps a Fetch until it has more, or until a newer Fetch replaces it.

mod copy;
mod fetcher;

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_controller::LogEnd;
use chronik_model::{LeaderEpoch, Mono, NodeId, Now, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::replica::{self, ReplicaPosition};
use chronik_storage::log::{Mode, PartitionLog};
use chronik_storage::{LogSlot, LogStore};

use super::{Shard, ShardOutputs};
use crate::peers::PeersInput;
use crate::wiring::Message;
use fetcher::{Fetcher, Followed};

/// Fetching pauses while this many bytes beyond the hot tail wait for their segments.
const MAX_BACKLOG_BYTES: usize = 16 << 20;

/// The fetchers of a shard, by leader.
#[derive(Debug, Default)]
pub(super) struct Following {
    fetchers: BTreeMap<NodeId, Fetcher>,
}

impl Following {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.fetchers.values().filter_map(Fetcher::deadline).min()
    }

    /// Fetches a partition from its leader. A new leader epoch begins with a comparison of the logs (rule T4).
    pub(super) fn follow(
        &mut self,
        partition: TopicPartition,
        slot: LogSlot,
        (leader, leader_epoch): (NodeId, LeaderEpoch),
    ) {
        let known = self
            .fetchers
            .get(&leader)
            .and_then(|it| it.partitions.get(&partition));
        if known.is_none_or(|known| known.leader_epoch != leader_epoch) {
            self.unfollow(partition);
            let fetcher = self.fetchers.entry(leader).or_default();
            fetcher.add(partition, Followed::new(slot, leader_epoch));
        }
    }

    pub(super) fn unfollow(&mut self, partition: TopicPartition) {
        for fetcher in self.fetchers.values_mut() {
            fetcher.partitions.remove(&partition);
        }
    }

    /// The journal has the log start that the leader of this epoch named.
    pub(super) fn start_is_durable(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
    ) {
        let fetchers = self.fetchers.values_mut();
        let mut followed = fetchers.filter_map(|it| it.partitions.get_mut(&partition));
        // The leader may have changed meanwhile.
        if let Some(followed) = followed.find(|it| it.leader_epoch == leader_epoch) {
            followed.is_start_durable = true;
        }
    }
}

impl Shard {
    /// Sends a Fetch to every leader that has none of this shard.
    pub(super) fn fetch_from_leaders(&mut self, now: Now, out: &mut ShardOutputs) {
        if self.following.fetchers.is_empty() {
            return;
        }
        let view = self.view.as_ref().expect("a view has named the leaders");
        let has_room =
            self.store.resident_bytes() <= self.config.limits.tail_bytes + MAX_BACKLOG_BYTES;
        for (to, fetcher) in &mut self.following.fetchers {
            fetcher.resume_if_due(now.mono);
            if fetcher.is_waiting() || !has_room || self.store.offline().is_some() {
                continue;
            }
            if let Some(mut positions) = positions(&self.store, fetcher) {
                assert_ne!(*to, view.node_id, "a leader does not follow itself");
                let number = fetcher.begin();
                // The first partitions may fill the answer, so they take turns.
                let first = number.unsigned_abs() as usize % positions.len();
                positions.rotate_left(first);
                let epoch = view
                    .broker_epoch()
                    .expect("only a registered broker follows");
                out.messages.push(Message::Peers(PeersInput::Fetch {
                    to: *to,
                    shard: self.config.id,
                    number,
                    frame: replica::encode(number, (view.node_id, epoch), &positions),
                }));
            }
        }
    }

    /// A leader has answered the Fetch with this number, or can not be reached.
    pub(super) fn fetched_from(
        &mut self,
        now: Now,
        (leader, number): (NodeId, i32),
        frame: Option<&Bytes>,
        out: &mut ShardOutputs,
    ) {
        // A newer Fetch has replaced this one.
        if !self.fetcher(leader).end(number) {
            return;
        }
        let found = frame.map_or(Ok(None), replica::decode).unwrap_or_else(|error| {
            let problem = format!("node {} answers a Fetch with something else ({error}): check its wal address in [[peers]]", leader.0);
            out.warnings.extend(self.fetcher(leader).first_warning(problem));
            None
        });
        let Some(found) = found else {
            return self.fetcher(leader).pause_all(now.mono);
        };
        for records in &found {
            // The partition may have another leader by now, or be gone.
            let Some(mut followed) = self
                .fetcher(leader)
                .partitions
                .get(&records.partition)
                .copied()
            else {
                continue;
            };
            let taken = self.take_records(&mut followed, records, out);
            let fetcher = self.fetcher(leader);
            fetcher.partitions.insert(records.partition, followed);
            if let Err(problem) = taken {
                fetcher.pause(now.mono, records.partition);
                let problem =
                    problem.map(|it| format!("node {} sends no copy of its log: {it}", leader.0));
                out.warnings
                    .extend(problem.and_then(|it| fetcher.first_warning(it)));
            }
        }
        self.fetcher(leader).note_answer();
        // No request follows whose turn could end: copies that go past the journal would wait for one.
        self.store.end_turn();
    }

    fn fetcher(&mut self, leader: NodeId) -> &mut Fetcher {
        let fetcher = self.following.fetchers.get_mut(&leader);
        fetcher.expect("only a leader that was asked answers")
    }
}

/// What the next Fetch says. `None` while something is on its way to the disk, or if there is nothing to ask for.
fn positions(store: &LogStore, fetcher: &Fetcher) -> Option<Vec<ReplicaPosition>> {
    let logs = fetcher
        .partitions
        .iter()
        .filter(|(_, it)| !it.is_paused)
        .map(|(partition, followed)| {
            let log = store
                .log(followed.slot)
                .expect("a followed partition has a log");
            assert_eq!(log.partition, *partition, "a slot stays with its partition");
            (followed, log)
        });
    let is_durable = |(followed, log): (&Followed, &PartitionLog)| {
        followed.is_start_durable
            && (log.stable_end() == log.log_end || mutant!(PositionBeforeSync))
    };
    if !logs.clone().all(is_durable) {
        return None;
    }
    let positions = logs.map(|(followed, log)| ReplicaPosition {
        partition: log.partition,
        leader_epoch: followed.leader_epoch,
        end: log.log_end,
        last_epoch: last_epoch(log),
        log_start: followed.log_start,
    });
    Some(positions.collect::<Vec<_>>()).filter(|all| !all.is_empty())
}

/// What an election must know of a log. `was_journaled`: the log was journaled at the last crash.
pub(super) fn log_end(log: &PartitionLog, was_journaled: bool) -> LogEnd {
    LogEnd {
        last_epoch: last_epoch(log),
        end: log.log_end,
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
