//! Times the metadata log by what the quorum sends. Pure code has no clock to measure itself with.

use std::collections::VecDeque;

use chronik_model::{Mono, NodeId};
use chronik_node::{Message, ShardId, ShardInput};

use super::counters::nanos;
use super::histogram::{Histogram, HistogramSnapshot, LATENCY_NANOS};

/// More entries than this are not timed while the quorum is stuck.
const MOST_TIMED: usize = 10_000;
/// About what an entry takes in Raft's log beside its records.
const ENTRY_BYTES: u64 = 128;

/// The times that entries of the metadata log take until they are committed and applied.
#[derive(Debug, Default)]
pub struct RaftWatch {
    proposed: Stopwatch,
    committed: Stopwatch,
    last_index: u64,
    commit_index: u64,
    log_bytes: u64,
    vote: Option<NodeId>,
}

/// The metrics of Raft at the moment of a scrape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftSample {
    pub(super) propose_nanos: HistogramSnapshot,
    pub(super) apply_nanos: HistogramSnapshot,
    pub(super) last_index: u64,
    pub(super) commit_index: u64,
    /// The memory of the entries that this process has written since the last snapshot.
    pub(super) log_bytes: u64,
    /// The vote that this process wrote last.
    pub(super) vote: Option<NodeId>,
}

impl Default for RaftSample {
    fn default() -> Self {
        RaftWatch::default().sample()
    }
}

impl RaftWatch {
    /// Looks at the messages of a step that began at `now`. `decides`: this node is the controller after it.
    pub fn note(&mut self, now: Mono, decides: bool, messages: &[Message]) {
        if !decides {
            // Another leader may commit other entries under these indexes.
            self.proposed.running.clear();
        }
        for message in messages {
            if let Message::Shard(_, ShardInput::Persist(write)) = message {
                self.vote = write.hard_state.map_or(self.vote, |state| state.vote);
                self.last_index = write
                    .entries
                    .last()
                    .map_or(self.last_index, |last| last.index);
                for entry in &write.entries {
                    self.log_bytes += ENTRY_BYTES + entry.data.len() as u64;
                    if decides {
                        self.proposed.start(entry.index, now);
                    }
                }
            } else if let Message::Shard(_, ShardInput::TrimMetadata(_)) = message {
                self.log_bytes = 0;
            } else if let Message::Shard(ShardId::METADATA, ShardInput::View(view, _)) = message {
                self.commit_index = view.image.offset().0.unsigned_abs();
                self.proposed.stop(self.commit_index, now);
                self.committed.start(self.commit_index, now);
            } else if let Message::Published(view) = message {
                self.committed
                    .stop(view.image.offset().0.unsigned_abs(), now);
            }
        }
    }

    /// The figures so far.
    pub fn sample(&self) -> RaftSample {
        RaftSample {
            propose_nanos: self.proposed.nanos.snapshot(),
            apply_nanos: self.committed.nanos.snapshot(),
            last_index: self.last_index.max(self.commit_index),
            commit_index: self.commit_index,
            log_bytes: self.log_bytes,
            vote: self.vote,
        }
    }
}

/// Times entries that end in the order of their indexes.
#[derive(Debug)]
struct Stopwatch {
    running: VecDeque<(u64, Mono)>,
    nanos: Histogram,
}

impl Default for Stopwatch {
    fn default() -> Self {
        Self {
            running: VecDeque::new(),
            nanos: Histogram::new(LATENCY_NANOS),
        }
    }
}

impl Stopwatch {
    fn start(&mut self, index: u64, now: Mono) {
        if self.running.len() < MOST_TIMED {
            self.running.push_back((index, now));
        }
    }

    fn stop(&mut self, up_to: u64, now: Mono) {
        while let Some((_, began)) = self.running.pop_front_if(|(index, _)| *index <= up_to) {
            self.nanos.observe(nanos(now.since(began)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_ends_the_proposals_up_to_it_unless_the_leader_has_changed() {
        let mut watch = RaftWatch::default();
        for index in 1..=3 {
            watch.proposed.start(index, Mono(index * 10));
        }
        watch.proposed.stop(2, Mono(100));
        watch.note(Mono(200), false, &[]);
        watch.proposed.stop(3, Mono(300));
        let took = watch.sample().propose_nanos;
        assert_eq!((took.count(), took.sum(1.0)), (2, 170.0));
    }
}
