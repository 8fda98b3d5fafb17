//! Random lives of a log with transactions, which end at any disk operation.

use std::collections::BTreeMap;

use chronik_model::Offset;
use chronik_model::batch::{ControlKind, ProducerState};
use chronik_sim_disk::Crash;
use chronik_storage::disk::DiskError;

use super::World;
use super::replay::Replay;
use crate::shell::Counts;

const PRODUCERS: u64 = 4;
/// This producer writes as a group coordinator does, without sequences.
const COMMITS_OFFSETS: i64 = 3;

/// What happens to a log besides appends and crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// A replica that is truncated above its high watermark, and whose old records are deleted.
    Follower,
    /// The same with truncations anywhere, and with lost checkpoints.
    Unclean,
    /// The only replica of a compacted log, which may lose its checkpoints.
    Compacted,
}

struct Life {
    world: World,
    fate: Fate,
    high_watermark: i64,
}

impl Life {
    fn below(&mut self, bound: u64) -> i64 {
        i64::try_from(self.world.rng.below(bound)).unwrap()
    }

    /// The end of a batch in `[low, high]`, if there is one.
    fn boundary(&mut self, low: i64, high: i64) -> Option<i64> {
        let ends = self.world.history.iter().map(|it| it.last + 1);
        let ends: Vec<i64> = ends.filter(|end| (low..=high).contains(end)).collect();
        let chosen = self.world.rng.below(ends.len().max(1) as u64);
        ends.get(usize::try_from(chosen).unwrap()).copied()
    }

    fn step(&mut self) -> Result<(), DiskError> {
        let producer = self.below(PRODUCERS);
        match self.below(100) {
            0..50 => self.append(producer),
            // The transactions of producer 0 span many segments.
            50..72 if producer > 0 || self.below(4) == 0 => {
                let kinds = [ControlKind::Abort, ControlKind::Commit];
                let kind = kinds[usize::from(self.below(2) == 0)];
                let version = if self.below(2) == 0 { 1 } else { 2 };
                self.world.end(producer, kind, version);
            }
            72 => {
                let config = &mut self.world.config;
                config.flush_messages = if config.flush_messages == 1 { 1000 } else { 1 };
                let config = config.clone();
                self.world.shell.store.configure(self.world.slot, config);
            }
            73..76 => self.world.shell.flush_timed(),
            // A server writes no checkpoint while the files lack a journaled cut.
            76 if self.world.log().cuts.is_empty() => self.world.shell.checkpoint_now()?,
            _ if self.fate == Fate::Compacted => {
                let map_bytes = if self.below(2) == 0 { 100 } else { 1 << 20 };
                for _ in 0..self.below(8) {
                    self.world.compact_a_step(map_bytes);
                    self.world.shell.work(3)?;
                }
            }
            _ => self.replicate(),
        }
        self.world.shell.turn(&mut self.world.rng)
    }

    fn append(&mut self, producer: i64) {
        let keys: Vec<String> = (0..=self.below(3))
            .map(|_| format!("k{}", self.below(12)))
            .collect();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let next = self.world.next_of(producer);
        let state = match self.below(5) {
            0 => None,
            _ if producer == COMMITS_OFFSETS => Some(ProducerState {
                base_sequence: -1,
                ..next
            }),
            _ => Some(next),
        };
        let value_bytes = usize::try_from(self.below(200)).unwrap();
        self.world.put(state, &keys, value_bytes);
    }

    /// Moves the high watermark, the log start or the log end.
    fn replicate(&mut self) {
        let log = self.world.log();
        let (start, stable, end) = (log.log_start.0, log.stable_end().0, log.log_end.0);
        let (slot, committed) = (self.world.slot, self.high_watermark);
        let choice = self.below(20);
        if choice == 0 {
            let to = start + self.below(committed.min(stable).max(start).abs_diff(start) + 1);
            let store = &mut self.world.shell.store;
            store.delete_records(slot, Offset(to), None);
        } else if choice < 4 {
            let is_deep = self.fate == Fate::Unclean && choice == 1;
            let lowest = if is_deep { end - 80 } else { committed };
            let Some(to) = self.boundary(lowest.max(start + 1), end) else {
                return;
            };
            self.world.truncate(to);
            self.world.has_exact_producers &= to >= committed;
            self.high_watermark = committed.min(to);
            let rereads = u64::from(!self.world.log().knows_transactions());
            self.world.shell.counts.add("rereads", rereads);
        } else if let Some(to) = self.boundary(committed.max(stable - 10), stable) {
            self.set_high_watermark(to);
        }
    }

    fn set_high_watermark(&mut self, offset: i64) {
        self.high_watermark = offset;
        let store = &mut self.world.shell.store;
        store.set_high_watermark(self.world.slot, Offset(offset));
    }

    fn crash(&mut self) {
        let crash = [Crash::Kill, Crash::Power][usize::from(self.below(3) > 0)];
        // Without its checkpoints a log is whole only after a stop.
        let is_stopped = !self.world.shell.disk.is_crashed() && self.below(2) == 0;
        if is_stopped && self.fate != Fate::Follower {
            self.world.shell.disk.faults().crash_at = None;
            self.world.shell.stop().unwrap();
            self.world.lose_checkpoints();
            self.world.shell.counts.add("lost checkpoints", 1);
        }
        self.world.crash(crash);
        if self.fate == Fate::Compacted {
            return;
        }
        // The crash may have lost a truncation.
        let stored = self.world.stored();
        let first = stored.first().map_or(i64::MAX, |it| it.base);
        self.world.history.retain(|it| it.last < first);
        self.world.history.extend(stored);
        let known = self.world.log().high_watermark().0;
        self.set_high_watermark(known);
    }

    fn damage_a_list(&mut self) {
        let files = self.world.list_files();
        let chosen = usize::try_from(self.below(files.len().max(1) as u64)).unwrap();
        let Some(path) = files.get(chosen) else {
            return;
        };
        if self.below(2) == 0 {
            self.world.shell.disk.unplant(path);
        } else {
            let mut content = self.world.shell.disk.content(path).unwrap().to_vec();
            content.pop();
            self.world.shell.disk.plant(path, &content);
        }
    }

    fn check(&mut self) {
        self.world.shell.drain().unwrap();
        assert!(self.world.log().knows_transactions());
        let replay = Replay::of(&self.world.history);
        let start = self.world.log().log_start.0;
        if self.fate == Fate::Unclean {
            // A transaction whose first records are deleted may be known from a later batch on, or not at all.
            let stored = Replay::of(&self.world.stored());
            let open = self.open();
            for (producer, first) in &stored.open {
                assert!(open[producer] <= *first, "{open:?}, {:?}", stored.open);
            }
            for (producer, first) in &open {
                let earliest = replay.open[producer];
                assert!(*first == earliest || earliest < start, "{open:?}");
            }
        } else {
            self.check_state(&replay);
        }
        let stable = self.world.last_stable_offset();
        let from = start + self.below(stable.abs_diff(start) + 1) * self.below(2);
        let found = self.world.consume(from);
        let expected = replay.committed.range(from..stable);
        let expected: Vec<(i64, String)> = expected.map(|it| (*it.0, it.1.clone())).collect();
        if self.fate == Fate::Compacted {
            assert!(found.iter().all(|it| expected.contains(it)), "{found:?}");
            assert_eq!(newest_of_keys(found), newest_of_keys(expected));
        } else {
            assert_eq!(found, expected);
        }
        let repairs = self.world.shell.store.take_transaction_warnings().len();
        let lists = self.world.list_files().len();
        self.world.shell.counts.add("repairs", repairs as u64);
        self.world.shell.counts.add("lists", lists as u64);
    }

    fn check_state(&mut self, replay: &Replay) {
        assert_eq!(self.open(), replay.open);
        let log = self.world.log();
        let producers = log.describe_producers().into_iter().map(|it| {
            let state = (it.epoch.0, it.last_sequence, it.coordinator_epoch);
            (it.producer_id.0, state)
        });
        assert_eq!(producers.collect::<BTreeMap<_, _>>(), replay.producers);
        if self.fate == Fate::Compacted {
            let mut follower = self.world.copy();
            assert!(
                follower
                    .log()
                    .open_transactions()
                    .eq(self.world.log().open_transactions())
            );
            assert_eq!(follower.consume(0), self.world.consume(0));
        } else {
            let stable = log.last_stable_offset(Offset(self.high_watermark));
            let expected = replay.last_stable_offset(self.high_watermark);
            assert_eq!(stable.0, expected.max(log.log_start.0));
        }
    }

    fn open(&self) -> BTreeMap<i64, i64> {
        let open = self.world.log().open_transactions();
        open.map(|it| (it.producer_id.0, it.first_offset.0))
            .collect()
    }
}

fn newest_of_keys(records: Vec<(i64, String)>) -> BTreeMap<String, i64> {
    records.into_iter().map(|(at, key)| (key, at)).collect()
}

fn live(seed: u64, fate: Fate) -> Counts {
    let flush_messages = if seed.is_multiple_of(2) { 1 } else { 1000 };
    let mut life = Life {
        world: World::new(seed, fate == Fate::Compacted, flush_messages),
        fate,
        high_watermark: 0,
    };
    if fate != Fate::Compacted {
        life.set_high_watermark(0);
    }
    for _ in 0..6 {
        let crash_at = life.world.shell.disk.operations() + 1 + life.world.rng.below(300);
        life.world.shell.disk.faults().crash_at = Some(crash_at);
        let done = (0..100).try_for_each(|_| life.step());
        let is_crashed = life.world.shell.disk.is_crashed();
        assert!(done.is_ok() || is_crashed, "{done:?}");
        life.world.shell.disk.faults().crash_at = None;
        if is_crashed || life.below(2) == 0 {
            life.crash();
        }
        if life.below(3) == 0 {
            life.damage_a_list();
        }
        life.check();
    }
    life.world.shell.counts
}

/// `CHRONIK_SEEDS=100..200 cargo test` tries other seeds.
fn check_lives(fate: Fate, wanted: &[&str]) {
    let number = |text: &str| text.parse::<u64>().unwrap();
    let seeds = match option_env!("CHRONIK_SEEDS").and_then(|range| range.split_once("..")) {
        Some((from, to)) => number(from)..number(to),
        None => 0..40,
    };
    let mut counts = Counts::default();
    for seed in seeds {
        let lived = std::panic::catch_unwind(|| live(seed, fate));
        counts.merge(&lived.unwrap_or_else(|_| panic!("seed {seed}")));
    }
    for what in ["lists", "repairs", "commits in bulk"].iter().chain(wanted) {
        let count = counts.0.get(what);
        assert!(count.is_some_and(|it| *it > 0), "never seen: {what}");
    }
}

#[test]
fn a_follower_has_the_state_of_a_replay_after_truncations_deletions_and_crashes() {
    check_lives(Fate::Follower, &["checkpoints"]);
}

#[test]
fn a_log_is_reread_after_a_deep_truncation_or_without_checkpoints() {
    check_lives(Fate::Unclean, &["rereads", "lost checkpoints"]);
}

#[test]
fn compaction_keeps_the_newest_committed_records_and_the_markers_that_they_need() {
    check_lives(Fate::Compacted, &["compactions", "lost checkpoints"]);
}
