//! Random lives of a replica, each ended by a crash.

use chronik_model::Offset;
use chronik_model::rng::Rng;
use chronik_sim_disk::{Crash, Where};
use chronik_storage::DiskError;
use chronik_storage::store::{Transfer, TransferError};

use super::super::enumeration::seeds;
use super::super::shell::Counts;
use super::truth::TRUTH;
use super::{DURABLE, LAZY, Replica};

/// What goes on around one replica.
struct Cluster {
    rng: Rng,
    /// The end of the head. No truncation goes below it.
    published: Offset,
    /// Where a return goes on, and whether it waits for an answer.
    returning: Option<(Offset, bool)>,
    counts: Counts,
}

impl Cluster {
    fn step(&mut self, replica: &mut Replica) -> Result<(), DiskError> {
        let (slot, log) = (replica.slot, replica.log());
        let (local_start, end) = (log.local_start, log.log_end);
        // A checkpoint may be ahead of the journal, but waits for the cuts that the journal has.
        let may_checkpoint = log.cuts.is_empty();
        match self.rng.below(40) {
            0..=2 => {
                self.published = self.between(self.published, end);
                let high_watermark = self.published.min(end);
                replica.shell.store.set_high_watermark(slot, high_watermark);
                replica.evict(self.published);
                let has_evicted = replica.log().local_start > local_start;
                self.counts.add("evictions", has_evicted.into());
            }
            3 => replica.shell.store.roll(slot),
            4 if self.rng.below(3) == 0 => {
                let start = replica.promises.log_start + i64::from(self.rng.below(2) == 0) * 3;
                replica.set_log_start(start.min(self.published));
            }
            5 if self.rng.below(2) == 0 => {
                self.published = self.between(self.published, end.max(self.published) + 12);
                replica.begin_at(self.published);
                self.counts.add("bases", 1);
            }
            6 if end > self.published => {
                let cut = self.between(self.published, end);
                replica.shell.store.truncate(slot, cut, None);
                self.counts
                    .add("cuts to the local start", (cut == local_start).into());
            }
            7..=20 => self.take_back(replica),
            21..=30 => replica.copy(),
            _ => {}
        }
        replica.note();
        if may_checkpoint && self.rng.below(25) == 0 {
            replica.shell.checkpoint_now()?;
        }
        replica.shell.turn(&mut self.rng)?;
        replica.note();
        self.hear(replica);
        Ok(())
    }

    /// An end of a batch from `low`, which is one, up to `high`.
    fn between(&mut self, low: Offset, high: Offset) -> Offset {
        let more = self.rng.below(high.since(low).max(0).unsigned_abs() + 1);
        TRUTH.boundary(low + i64::try_from(more).unwrap())
    }

    fn take_back(&mut self, replica: &mut Replica) {
        let (log_start, local_start) = replica.starts();
        match self.returning {
            None if log_start < local_start && self.rng.below(3) == 0 => {
                let lowest = TRUTH.boundary(local_start - local_start.0.min(30));
                let from = self.between(lowest, local_start - 1).max(log_start);
                let begun = replica.shell.store.begin_return(replica.slot, from);
                self.returning = begun.is_ok().then_some((from, false));
            }
            Some((at, false)) => self.returning = Some((replica.give(at, 10), true)),
            None | Some(_) => {}
        }
    }

    fn hear(&mut self, replica: &mut Replica) {
        let Some(answer) = replica.answer() else {
            return;
        };
        let (at, _) = self.returning.take().unwrap();
        match answer {
            Ok(Transfer::Written) => self.returning = Some((at, false)),
            Ok(Transfer::Returned) => self.counts.add("returns", 1),
            Err(TransferError::Changed) => self.counts.add("returns given up", 1),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_replica_has_a_part_of_the_true_log_after_every_crash() {
    let mut counts = Counts::default();
    for seed in seeds(40) {
        let mut cluster = Cluster {
            rng: Rng::new(seed),
            published: Offset::ZERO,
            returning: None,
            counts: Counts::default(),
        };
        let flush_messages = if seed % 3 == 0 { LAZY } else { DURABLE };
        let mut replica = Replica::with(TRUTH.end_of(2), flush_messages);
        for life in 0..5 {
            let _where = Where(format_args!("seed {seed}, life {life}"));
            let crash_at = replica.shell.disk.operations() + 1 + cluster.rng.below(250);
            replica.shell.disk.faults().crash_at = Some(crash_at);
            let has_died = (0..150).any(|_| cluster.step(&mut replica).is_err());
            assert_eq!(has_died, replica.shell.disk.is_crashed());
            cluster.counts.merge(&replica.shell.counts);
            let crash = [Crash::Power, Crash::Kill][usize::from(cluster.rng.below(4) == 0)];
            let left = replica.shell.disk.after(crash, &mut cluster.rng);
            replica.comes_back_by_scan(left.clone());
            replica = replica.comes_back(left);
            cluster.returning = None;
        }
        counts.merge(&cluster.counts);
    }
    println!("{:#?}", counts.0);
    for what in [
        "evictions",
        "bases",
        "cuts to the local start",
        "returns",
        "returns given up",
        "trims",
    ] {
        assert!(counts.0[what] > 5, "hardly seen: {what}");
    }
}
