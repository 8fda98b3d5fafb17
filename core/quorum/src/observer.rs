//! What this broker measures of its own disk and of the other brokers (rule S1). The controller compares.
//!
//! It counts in ticks of the quorum, so a pause of this process is one tick. Other brokers are pinged with each tick, but
//! only while this one writes or a node is demoted.
//!
//! The time that records wait behind others says nothing of the disk. So a disk has taken no longer than it needs for one
//! large batch, at the rate that it achieves.
//!
//! A broker finds nothing quicker than its own longest pause. On a busy machine two nodes may run at the same times, and
//! would find each other quick and the third slow.

mod series;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use chronik_controller::{PeerReading, Readings, Waits};
use chronik_messages::{DiskLap, Echo, ShardId, micros};
use chronik_model::{NodeId, mutant};

use series::Series;

const TICKS_PER_S: usize = 10;
/// Measuring goes on for so many ticks after the last write.
const BUSY_TICKS: u64 = 20;
/// Readings leave every so many ticks, and with each while they are alarming.
const REPORT_TICKS: u64 = 3;
/// A disk is slow for 1.2 s before that has lasted.
const LASTING_LAPS: usize = 12;
/// And for so many of the last laps. Otherwise a load that has just begun for all would be compared with the readings that
/// the others sent before it.
const LATEST_LAPS: (usize, usize) = (5, 7);
/// A batch of the largest size that topics take by default. The wait for more bytes than these is a queue.
const BATCH_BYTES: u64 = 1 << 20;
/// To begin a segment counts like so many bytes, and so does its last sync. Each replica has to do both, and with tiny
/// segments a disk does little else.
const SEGMENT_FILE_BYTES: u64 = 256 << 10;
/// An answer counts for each tick that it took, up to a limit: one pause has not lasted, and three have.
const LASTING_ANSWERS: usize = 8;
const TICKS_PER_ANSWER: u32 = 3;
/// A node is silent once a ping is unanswered at so many ticks. Shards are asked about it one tick earlier.
const SILENT_TICKS: u32 = 3;
/// It must also have been silent for so many times this broker's own longest pause, and the longest answer of most others.
const SILENT_TIMES: u32 = 5;
/// And for so many times its own longest answer. The queue of a link at most doubles in a round trip.
const SUDDEN_TIMES: u32 = 3;
/// Another broker's word that records wait for a node counts for so many ticks.
const COMPLAINT_TICKS: u64 = 10;

/// Measures the delays of this broker's disk and of the other brokers.
#[derive(Debug, Default)]
pub(super) struct Observer {
    tick: u64,
    /// The first tick without pings.
    busy_until: u64,
    full: BTreeSet<ShardId>,
    disk: Series,
    /// The waits for segments. They make nobody slow, but show that this disk is not quick.
    segments: Series,
    /// The longest wait that a shard has told since the last tick, and the bytes of all.
    lap: Option<DiskLap>,
    /// The same of the last tick that had any.
    last_lap: DiskLap,
    /// Of the ticks of two seconds, newest first: how late each came, and the bytes that became durable before it.
    recent: VecDeque<(Duration, u64)>,
    peers: BTreeMap<NodeId, Peer>,
    was_alarming: bool,
}

#[derive(Debug, Default)]
struct Peer {
    answers: Series,
    /// Of the ping that is on its way.
    awaited: Duration,
    awaited_ticks: u32,
    is_silent: bool,
    holds_back: bool,
    /// The first tick at which another broker's complaint no longer counts.
    accused_until: u64,
}

impl Observer {
    pub(super) fn disk_took(&mut self, lap: DiskLap) {
        let all = self.lap.get_or_insert_default();
        all.wait = all.wait.max(lap.wait);
        all.segment_wait = all.segment_wait.max(lap.segment_wait);
        all.durable_bytes +=
            lap.durable_bytes + lap.read_bytes + lap.segment_files * SEGMENT_FILE_BYTES;
        all.queued_bytes += lap.queued_bytes;
    }

    pub(super) fn set_full(&mut self, shard: ShardId, is_full: bool) {
        if is_full {
            self.full.insert(shard);
        } else {
            self.full.remove(&shard);
        }
    }

    /// Nothing is measured for now. Shards tell only changes of their free space.
    pub(super) fn forget(&mut self) {
        *self = Self {
            full: std::mem::take(&mut self.full),
            ..Self::default()
        };
    }

    /// A tick comes, this `late`. Returns whether the other nodes are to be pinged.
    pub(super) fn tick(&mut self, late: Duration, has_demotions: bool) -> bool {
        self.tick += 1;
        let lap = self.lap.take();
        if let Some(lap) = lap {
            if !lap.wait.is_zero() {
                self.disk.add(self.tick, micros(lap.wait));
            }
            self.segments.add(self.tick, micros(lap.segment_wait));
            self.last_lap = lap;
        }
        self.recent
            .push_front((late, lap.map_or(0, |it| it.durable_bytes)));
        self.recent.truncate(2 * TICKS_PER_S);
        // Producers that wait for a silent node write no more.
        if lap.is_some() || has_demotions || self.peers.values().any(|it| it.holds_back) {
            self.busy_until = self.tick + BUSY_TICKS;
        }
        if self.busy_until <= self.tick {
            self.peers.clear();
        }
        self.tick < self.busy_until
    }

    /// Takes the echoes of a tick. Returns the nodes that shards are to be asked about.
    pub(super) fn hear(&mut self, echoes: impl Iterator<Item = (NodeId, Echo)>) -> Vec<NodeId> {
        let mut before = std::mem::take(&mut self.peers);
        for (node_id, echo) in echoes {
            let mut peer = before.remove(&node_id).unwrap_or_default();
            match echo {
                Echo::Awaited(time) => {
                    peer.awaited = time;
                    peer.awaited_ticks = peer.awaited_ticks.saturating_add(1);
                }
                Echo::Answered(time) => {
                    for _ in 0..=peer.awaited_ticks.min(TICKS_PER_ANSWER - 1) {
                        peer.answers.add(self.tick, micros(time));
                    }
                    (peer.awaited, peer.awaited_ticks) = (Duration::ZERO, 0);
                    peer.holds_back = false;
                }
            }
            self.peers.insert(node_id, peer);
        }
        self.find_silent();
        let peers = self.peers.iter();
        let doubtful =
            peers.filter(|(_, it)| it.awaited_ticks >= SILENT_TICKS - 1 && !it.holds_back);
        doubtful.map(|(node_id, _)| *node_id).collect()
    }

    /// Silence is relative too: a broker that hears nobody, or everybody late, accuses nobody.
    fn find_silent(&mut self) {
        let (tick, pause) = (self.tick, self.longest_pause());
        let longest = |it: &Peer| it.awaited.max(it.answers.longest(tick)).max(pause);
        let all: Vec<Duration> = self.peers.values().map(longest).chain([pause]).collect();
        for peer in self.peers.values_mut() {
            let quick = all.iter().filter(|it| **it * SILENT_TIMES <= peer.awaited);
            // Most of the others, of which this broker is one.
            let stands_out = quick.count() * 2 >= all.len() || mutant!(SilentByItself);
            // On a link that records fill, answers come later and later, but they come.
            let is_sudden = peer.answers.longest(tick) * SUDDEN_TIMES <= peer.awaited
                || mutant!(LoadTakenForSlowness);
            peer.is_silent = peer.awaited_ticks >= SILENT_TICKS && stands_out && is_sudden;
        }
    }

    /// Whether the readings of this tick are to leave at once.
    pub(super) fn has_news(&mut self) -> bool {
        let is_alarming = self.readings().are_alarming();
        let was_alarming = std::mem::replace(&mut self.was_alarming, is_alarming);
        is_alarming || was_alarming || self.tick.is_multiple_of(REPORT_TICKS)
    }

    /// Records of this broker wait for the node. Returns whether that is news for the controller.
    pub(super) fn held_back_by(&mut self, node_id: NodeId) -> bool {
        let peer = self.peers.get_mut(&node_id);
        peer.filter(|it| it.awaited_ticks > 0)
            .is_some_and(|it| !std::mem::replace(&mut it.holds_back, true) && it.is_silent)
    }

    /// Records of another broker wait for the node.
    pub(super) fn hear_complaint(&mut self, node_id: NodeId) {
        self.busy_until = self.tick + BUSY_TICKS;
        self.peers.entry(node_id).or_default().accused_until = self.tick + COMPLAINT_TICKS;
    }

    /// Whether the node is silent, and records of any broker wait for it.
    pub(super) fn gives_up_on(&self, node_id: NodeId) -> bool {
        let peer = self.peers.get(&node_id).filter(|it| it.is_silent);
        let is_accused = |until| self.tick < until && !mutant!(ComplaintIgnored);
        peer.is_some_and(|it| it.holds_back || is_accused(it.accused_until))
    }

    pub(super) fn readings(&self) -> Readings {
        let at_least = |waits: Waits, time: Duration| Waits {
            most_us: waits.most_us.max(micros(time.max(self.longest_pause()))),
            ..waits
        };
        let segments = self
            .segments
            .waits(self.tick, LASTING_LAPS)
            .unwrap_or_default();
        let latest_us = self.disk.reached_by(LATEST_LAPS.0, LATEST_LAPS.1);
        let disk = self.disk.waits(self.tick, LASTING_LAPS).map(|it| Waits {
            least_us: it.least_us.min(latest_us).min(self.batch_us()),
            most_us: it.most_us.max(if mutant!(LoadTakenForSlowness) {
                0
            } else {
                segments.most_us
            }),
        });
        let peers = self.peers.iter().filter_map(|(node_id, peer)| {
            let answers = peer.answers.waits(self.tick, LASTING_ANSWERS);
            let answers = answers.or_else(|| peer.is_silent.then(Default::default))?;
            Some(PeerReading {
                node_id: *node_id,
                answers: at_least(answers, peer.awaited),
                is_silent: peer.is_silent,
                holds_back: peer.is_silent && peer.holds_back,
            })
        });
        Readings {
            is_full: !self.full.is_empty(),
            disk: disk.map(|it| at_least(it, Duration::ZERO)),
            bytes_per_s: self.bytes_per_s(),
            peers: peers.collect(),
            unreached: Vec::new(),
        }
    }

    /// What the disk has achieved in the time for which a wait has to last.
    fn bytes_per_s(&self) -> u64 {
        let bytes = self.recent.iter().take(LASTING_LAPS).map(|it| it.1);
        bytes.sum::<u64>() * TICKS_PER_S as u64 / LASTING_LAPS as u64
    }

    /// How long the disk needs for one large batch, in microseconds. What is under way may be about to end.
    fn batch_us(&self) -> u32 {
        let lap = self.last_lap;
        let achieved = (BATCH_BYTES * 1_000_000).checked_div(self.bytes_per_s());
        let possible = (BATCH_BYTES * u64::from(micros(lap.wait.max(lap.segment_wait))))
            .checked_div(lap.queued_bytes);
        let least = achieved.into_iter().chain(possible).min();
        let least = least.filter(|_| !mutant!(LoadTakenForSlowness));
        least.and_then(|it| it.try_into().ok()).unwrap_or(u32::MAX)
    }

    fn longest_pause(&self) -> Duration {
        let late = self.recent.iter().map(|(late, _)| *late);
        late.max().unwrap_or_default()
    }
}
