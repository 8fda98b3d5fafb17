//! The journal thread as plain calls.

use chronik_node::{Shard, ShardInput};
use chronik_storage::disk::Disk;
use chronik_storage::journal::ring::ring_path;
use chronik_storage::journal::{JournalStart, Ring, Waiting};

use super::MemoryDisk;

/// The ring of the broker, which is written by plain calls.
#[derive(Debug)]
pub(super) struct Journal {
    ring: Ring,
    /// Frames for which there was no room.
    waiting: Waiting,
}

/// What shards hear, in order.
pub(super) type Told = Vec<(usize, ShardInput)>;

impl Journal {
    pub(super) fn new(ring: Ring) -> Self {
        Self {
            ring,
            waiting: Waiting::default(),
        }
    }

    /// Writes what waits, as far as there is room for it.
    pub(super) fn commit(
        &mut self,
        shards: &mut [Shard],
        disk: &mut MemoryDisk,
    ) -> Result<Told, String> {
        for (index, shard) in (0..).zip(shards) {
            self.waiting.add(index, shard.seal());
        }
        let placed = self.waiting.place(&mut self.ring);
        let Some(commit) = placed.map_err(|error| error.to_string())? else {
            return match self.ring.wanted_trim() {
                Some(_) => Ok(Told::new()),
                None => Err("the journal is full and can not be trimmed".to_owned()),
            };
        };
        for write in commit.writes() {
            let (path, bytes) = (ring_path(write.file), write.buffers.concat());
            disk.write(&path, write.position, &bytes)
                .map_err(|error| error.to_string())?;
        }
        let frames = commit.complete(&mut self.ring);
        let told = frames.map(|(owner, frame)| (usize::from(owner), ShardInput::Committed(frame)));
        Ok(told.collect())
    }

    /// Where it wants to be trimmed to.
    pub(super) fn wanted_trim(&self) -> Option<JournalStart> {
        self.ring.wanted_trim()
    }

    pub(super) fn trim(&mut self, start: JournalStart) {
        self.ring.trim(start);
    }

    /// Whether something waits for room.
    pub(super) const fn is_stuck(&self) -> bool {
        !self.waiting.is_empty()
    }
}
