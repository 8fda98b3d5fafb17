//! The journal thread as steps: seal, write, tell.

use chronik_model::LogId;
use chronik_model::rng::Rng;
use chronik_node::{Shard, ShardInput};
use chronik_sim_disk::SimDisk;
use chronik_storage::journal::ring::ring_path;
use chronik_storage::journal::{Commit, JournalStart, Ring, Waiting};

use super::ledger::Ledger;

/// See the module.
#[derive(Debug)]
pub(crate) struct Journal {
    ring: Ring,
    /// Frames for which there was no room.
    stuck: Waiting,
    underway: Option<Commit>,
    pub(crate) checkpoints: u64,
    /// The next write fails, and with it everything.
    pub(crate) fails: bool,
    /// No write begins.
    pub(crate) held: bool,
    pub(crate) dead: bool,
}

/// What shards hear, in order.
pub(crate) type Told = Vec<(u16, ShardInput)>;

impl Journal {
    pub(crate) fn new(ring: Ring) -> Self {
        Self {
            ring,
            stuck: Waiting::default(),
            underway: None,
            checkpoints: 0,
            fails: false,
            held: false,
            dead: false,
        }
    }

    pub(crate) fn can_begin(&self, shards: &[Shard]) -> bool {
        let wanted = || shards.iter().any(Shard::wants_commit);
        !self.dead && !self.held && self.underway.is_none() && self.stuck.is_empty() && wanted()
    }

    pub(crate) const fn can_end(&self) -> bool {
        self.underway.is_some()
    }

    /// Takes what waits and places it in the ring.
    pub(crate) fn begin(&mut self, shards: &mut [Shard]) {
        for (index, shard) in (0..).zip(shards) {
            self.stuck.add(index, shard.seal());
        }
        self.go_on();
    }

    fn go_on(&mut self) {
        if self.underway.is_none() && !self.stuck.is_empty() {
            self.underway = self.stuck.place(&mut self.ring).unwrap();
        }
    }

    /// The frames under way, for the shards that have followers.
    pub(crate) fn writing(&self, shards: &[Shard]) -> Told {
        let has_followers = |owner| {
            shards
                .get(usize::from(owner))
                .is_some_and(Shard::has_followers)
        };
        let frames = self
            .underway
            .iter()
            .flat_map(|commit| commit.writing(has_followers));
        frames
            .map(|(owner, frame)| (owner, ShardInput::Writing(frame)))
            .collect()
    }

    /// The write is done, or has failed.
    pub(crate) fn end(&mut self, disk: &mut SimDisk, ledger: &mut Ledger) -> Told {
        let Some(commit) = self.underway.take() else {
            return Vec::new();
        };
        if self.fails {
            self.dead = true;
            return Vec::new();
        }
        for write in commit.writes() {
            let (path, bytes) = (ring_path(write.file), write.buffers.concat());
            disk.write_through(&path, write.position, &bytes).unwrap();
        }
        let frames = commit.complete(&mut self.ring).map(|(owner, frame)| {
            let entries = frame.entries.iter();
            for entry in entries.filter(|entry| entry.log_id != LogId::METADATA) {
                ledger.committed(&frame.bytes[entry.range.clone()]);
            }
            (owner, ShardInput::Committed(frame))
        });
        let told = frames.collect();
        self.go_on();
        told
    }

    /// Where it wants to be trimmed to.
    pub(crate) fn wanted_trim(&self) -> Option<JournalStart> {
        self.ring.wanted_trim()
    }

    pub(crate) fn trim(&mut self, start: JournalStart) {
        self.checkpoints += 1;
        self.ring.trim(start);
        self.go_on();
    }

    /// The machine dies: of a write under way some sectors are there.
    pub(crate) fn tear(&self, disk: &mut SimDisk, rng: &mut Rng) {
        for write in self.underway.iter().flat_map(Commit::writes) {
            let (path, bytes) = (ring_path(write.file), write.buffers.concat());
            disk.write_torn(&path, write.position, &bytes, rng);
        }
    }
}
