//! The journal's thread: what waits is written with one write at a time.

use std::borrow::Cow;

use chronik_model::rng::Rng;
use chronik_node::{Shard, ShardInput};
use chronik_sim_disk::SimDisk;
use chronik_storage::disk::DiskError;
use chronik_storage::journal::ring::ring_path;
use chronik_storage::journal::{Commit, JournalStart, Ring, Waiting};

/// See the module.
#[derive(Debug)]
pub(super) struct Journal {
    ring: Ring,
    /// Frames for which there was no room.
    stuck: Waiting,
    underway: Option<Commit>,
    /// Somebody will look for what waits.
    pub(super) awake: bool,
    dead: bool,
}

/// What shards hear, in order.
pub(super) type Told = Vec<(u16, ShardInput)>;

/// What became of a look at what waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Begun {
    Nothing,
    Writing,
    /// There is no room in the ring.
    Stuck,
}

impl Journal {
    pub(super) fn new(ring: Ring) -> Self {
        Self {
            ring,
            stuck: Waiting::default(),
            underway: None,
            awake: false,
            dead: false,
        }
    }

    /// Whether it is to be woken for something that waits.
    pub(super) const fn is_asleep(&self) -> bool {
        !self.awake && !self.dead && self.underway.is_none() && self.stuck.is_empty()
    }

    /// Whether nothing is under way and nothing can be.
    pub(super) fn is_idle(&self, shards: &[Shard]) -> bool {
        self.dead || (self.is_asleep() && !shards.iter().any(Shard::wants_commit))
    }

    pub(super) const fn is_writing(&self) -> bool {
        self.underway.is_some()
    }

    /// Takes what waits and places it in the ring.
    pub(super) fn begin(&mut self, shards: &mut [Shard]) -> Begun {
        self.awake = false;
        if !self.is_asleep() {
            return Begun::Nothing;
        }
        for (index, shard) in (0..).zip(shards) {
            self.stuck.add(index, shard.seal());
        }
        self.go_on()
    }

    /// Goes on with what there was no room for.
    pub(super) fn go_on(&mut self) -> Begun {
        if self.dead || self.underway.is_some() || self.stuck.is_empty() {
            return Begun::Nothing;
        }
        match self.stuck.place(&mut self.ring) {
            Ok(Some(commit)) => {
                self.underway = Some(commit);
                Begun::Writing
            }
            Ok(None) => Begun::Stuck,
            Err(error) => panic!("{error}"),
        }
    }

    /// The frames under way, for the shards that have followers.
    pub(super) fn writing(&self, shards: &[Shard]) -> Told {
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

    /// The write under way is done, or fails. `wrote` sees its bytes.
    pub(super) fn end(
        &mut self,
        disk: &mut SimDisk,
        mut wrote: impl FnMut(&[u8]),
    ) -> Result<Told, DiskError> {
        let Some(commit) = self.underway.take() else {
            return Ok(Vec::new());
        };
        for write in commit.writes() {
            let path = ring_path(write.file);
            let bytes: Cow<'_, [u8]> = match write.buffers.as_slice() {
                [one] => one.as_ref().into(),
                many => many.concat().into(),
            };
            wrote(&bytes);
            if let Err(error) = disk.write_through(&path, write.position, &bytes) {
                self.dead = true;
                return Err(error);
            }
        }
        let frames = commit.complete(&mut self.ring);
        let told = frames.map(|(owner, frame)| (owner, ShardInput::Committed(frame)));
        Ok(told.collect())
    }

    /// Where it wants to be trimmed to.
    pub(super) fn wanted_trim(&self) -> Option<JournalStart> {
        self.ring.wanted_trim()
    }

    pub(super) fn trim(&mut self, start: JournalStart) {
        self.ring.trim(start);
    }

    /// Where the next life begins to write, unless a write has failed.
    pub(super) fn successor(&self) -> Option<JournalStart> {
        (!self.dead).then(|| self.ring.successor())
    }

    /// The process dies in the middle: of a write under way some sectors are there. True when
    /// there was one.
    pub(super) fn die(&self, disk: &mut SimDisk, rng: &mut Rng) -> bool {
        for write in self.underway.iter().flat_map(Commit::writes) {
            let path = ring_path(write.file);
            disk.write_torn(&path, write.position, &write.buffers.concat(), rng);
        }
        self.underway.is_some()
    }
}
