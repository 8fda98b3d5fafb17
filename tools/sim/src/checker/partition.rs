//! What the replicas of one partition have of its committed records.
//!
//! Two checks of constant cost stand for a comparison of whole logs. A leader epoch and an offset name one batch on all
//! replicas. And a replica has all committed records if it has the last one, in the same leader epoch.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::excuse::{Excuse, Excuses};
use crate::actor::BrokerId;
use crate::world::Loss;

/// A batch, as far as replicas have to agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) base: i64,
    /// The offset behind its last.
    pub(super) next: i64,
    /// The epoch of the leader that appended it.
    pub(super) epoch: i32,
    pub(super) checksum: u32,
}

/// A replica after a step of its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) log_start: i64,
    /// Behind the last offset that is as safe as its topic asks for.
    pub(super) stable_end: i64,
    pub(super) log_end: i64,
    /// Counts truncations, among other things.
    pub(super) generation: u32,
    /// Leader epoch and high watermark; `None` for a follower.
    pub(super) leads: Option<(i32, i64)>,
    /// Whether `flush.messages` is above 1.
    pub(super) is_lazy: bool,
    pub(super) is_compacted: bool,
}

/// What the newest metadata says of the partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    pub(super) leader: Option<BrokerId>,
    pub(super) epoch: i32,
    pub(super) isr: Vec<BrokerId>,
    pub(super) elr: Vec<BrokerId>,
}

/// The log of a broker that runs and is registered.
#[derive(Debug)]
struct Running {
    replica: Replica,
    /// Leader epochs with their first offsets, oldest first.
    epochs: Vec<(i32, i64)>,
}

/// The end of what a high watermark has passed.
#[derive(Debug, Clone, Copy, Default)]
struct Committed {
    end: i64,
    /// The leader epoch of the last record, if its leader still had it.
    last_epoch: Option<i32>,
    /// The epoch of the leader whose high watermark it was.
    by_epoch: i32,
}

/// Compares the replicas of one partition with its committed records. Errors say what is broken, in words.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) members: Members,
    running: BTreeMap<BrokerId, Running>,
    /// What brokers have lost since they were last seen in sync.
    losses: BTreeMap<BrokerId, Loss>,
    committed: Committed,
    batches: FxHashMap<(i32, i64), Batch>,
    /// Whether `flush.messages` has ever been above 1.
    was_lazy: bool,
    /// High watermarks of earlier epochs have passed records that are lost by now.
    shortened_in: i32,
    /// Whether it follows a mirror, which may begin it anew at any offset.
    pub(super) is_mirrored: bool,
    /// The highest log start that the mirror's source has had.
    pub(super) source_start: i64,
    /// The log starts beyond the committed records at which replicas of a mirror have begun anew (rule C3).
    skipped_to: BTreeMap<BrokerId, i64>,
    /// A recovery has given it the records below this offset. They are in the bucket, and no replica needs to have them.
    pub(super) recovered_end: i64,
    /// Whether it has had an unclean election. A leader that was alone in sync does not resign (rule L2).
    pub(super) was_unclean: bool,
    /// Committed records were lost as Kafka allows it, and the history has not been told yet.
    pub(super) is_shortened: bool,
    pub(super) excuses: Excuses,
}

impl Partition {
    /// A replica holds this batch.
    pub(super) fn holds(&mut self, batch: Batch) -> Result<(), String> {
        let known = *self
            .batches
            .entry((batch.epoch, batch.base))
            .or_insert(batch);
        if known == batch {
            return Ok(());
        }
        Err(format!("one replica has {known:?} and another {batch:?}"))
    }

    /// The end of what a high watermark has passed.
    pub(super) const fn committed_end(&self) -> i64 {
        self.committed.end
    }

    /// A mirror has given up the records from `end` on, in a new leader epoch.
    pub(super) fn cut(&mut self, by_epoch: i32, end: i64) {
        if end < self.committed.end {
            (self.committed.end, self.committed.last_epoch) = (end, None);
        }
        (self.committed.by_epoch, self.shortened_in) = (by_epoch, by_epoch);
        self.batches.clear();
        self.skipped_to.clear();
    }

    /// A broker has lost its process or its log.
    pub(super) fn lost(&mut self, broker: BrokerId, loss: Loss) {
        if self.running.remove(&broker).is_some() || self.losses.contains_key(&broker) {
            let known = self.losses.entry(broker).or_insert(loss);
            *known = loss.max(*known);
        }
    }

    /// A replica has changed.
    pub(super) fn look(
        &mut self,
        broker: BrokerId,
        replica: Replica,
        epochs: Vec<(i32, i64)>,
    ) -> Result<(), String> {
        self.was_lazy |= replica.is_lazy;
        let skipped = self.committed.end + 1..=self.source_start;
        if self.is_mirrored && skipped.contains(&replica.log_start) {
            self.skipped_to.insert(broker, replica.log_start);
        }
        let before = self.running.insert(broker, Running { replica, epochs });
        if let Some((epoch, end)) = replica.leads {
            let before = before.and_then(|it| it.replica.leads);
            let went_back = before.is_some_and(|it| it.0 == epoch && it.1 > end);
            if went_back || end < replica.log_start || end > replica.stable_end {
                return Err(format!(
                    "the high watermark of broker {} went from {before:?} to {replica:?}",
                    broker.0
                ));
            }
            // A restore begins an empty log at any offset. That commits no record.
            let is_unused = self.committed.end == 0 && self.shortened_in == 0;
            let begins = ((is_unused || self.is_mirrored) && end == replica.log_start)
                || end == self.recovered_end;
            let moves = end > self.committed.end && epoch >= self.shortened_in && !begins;
            if moves || epoch >= self.committed.by_epoch {
                self.check_leader(broker, epoch)?;
            }
            if moves {
                self.commit(broker, epoch, end);
            }
        }
        self.check_members()
    }

    /// Every running member of ISR and ELR has the committed records.
    pub(super) fn check_members(&mut self) -> Result<(), String> {
        if let Some(leader) = self.members.leader {
            self.check_leader(leader, self.members.epoch)?;
        }
        for broker in &self.members.isr {
            self.check(*broker, "is in the ISR")?;
            if self.running.contains_key(broker) {
                self.losses.remove(broker);
            }
        }
        // The controller compares the logs of crashed members before it elects one. It knows of a new directory.
        let harm = if self.was_lazy {
            Loss::Cache
        } else {
            Loss::Disk
        };
        for broker in &self.members.elr {
            let loss = self.losses.get(broker);
            let is_harmed = loss.is_some_and(|loss| *loss >= harm && *loss != Loss::Directory);
            let verdict = self.check(*broker, "is in the ELR");
            if verdict.is_err() && !self.excuses.grant(Excuse::CrashedInElr, is_harmed) {
                return verdict;
            }
        }
        Ok(())
    }

    /// With `flush.messages` above 1, as in Kafka, records may be gone once two replicas have died, one with its power.
    fn check_leader(&mut self, broker: BrokerId, epoch: i32) -> Result<(), String> {
        let verdict = self.check(broker, "leads");
        let lost_power = || self.losses.values().any(|loss| *loss >= Loss::Cache);
        let is_excused = || self.was_lazy && self.losses.len() > 1 && lost_power();
        if verdict.is_ok() || epoch <= self.committed.by_epoch || !is_excused() {
            return verdict;
        }
        self.excuses.grant(Excuse::UnsyncedOnTwoReplicas, true);
        self.shorten(epoch);
        Ok(())
    }

    /// The leader of this epoch may lack anything. Its own log counts again once its high watermark has passed it.
    pub(super) fn shorten(&mut self, epoch: i32) {
        self.committed = Committed {
            by_epoch: epoch,
            ..Committed::default()
        };
        self.shortened_in = epoch;
        self.is_shortened = true;
    }

    fn commit(&mut self, leader: BrokerId, by_epoch: i32, end: i64) {
        let last_epoch = self
            .running
            .get(&leader)
            .and_then(|log| log.epoch_of(end - 1));
        self.committed = Committed {
            end,
            last_epoch,
            by_epoch,
        };
    }

    fn check(&self, broker: BrokerId, role: &str) -> Result<(), String> {
        let (Some(log), committed) = (self.running.get(&broker), self.committed) else {
            return Ok(());
        };
        let epochs = log.epoch_of(committed.end - 1).zip(committed.last_epoch);
        if log.replica.stable_end >= committed.end && epochs.is_none_or(|(own, due)| own == due) {
            return Ok(());
        }
        let is_deleted = self.skipped_to.get(&broker) > Some(&committed.end);
        if self.excuses.grant(Excuse::DeletedAtSource, is_deleted) {
            return Ok(());
        }
        Err(format!(
            "broker {} {role} and lacks {committed:?}: it has {log:?}; {:?}, losses {:?}",
            broker.0, self.members, self.losses
        ))
    }
}

impl Running {
    fn epoch_of(&self, offset: i64) -> Option<i32> {
        let (epoch, _) = self.epochs.iter().rfind(|(_, start)| *start <= offset)?;
        (offset >= self.replica.log_start).then_some(*epoch)
    }
}
