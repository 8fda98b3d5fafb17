//! A commit of the journal: the frames that wait for it, what is written, and who is told afterwards.
//!
//! ```text
//! Waiting --place--> Commit --(the host writes, in order)--> complete --> CommittedFrame, by owner
//! ```

use super::frame::{CommittedFrame, SealedFrame, WritingFrame};
use super::ring::{CommitPlan, Ring, RingError, RingWrite};

/// Frames that wait for the journal, in order, each with the number of the shard that owns it.
#[derive(Debug, Default)]
pub struct Waiting {
    frames: Vec<SealedFrame>,
    owners: Vec<u16>,
}

impl Waiting {
    /// Adds the frames that a shard has sealed.
    pub fn add(&mut self, owner: u16, frames: Vec<SealedFrame>) {
        self.owners.extend(std::iter::repeat_n(owner, frames.len()));
        self.frames.extend(frames);
    }

    /// Whether nothing waits.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Whether a frame of this shard waits.
    #[must_use]
    pub fn has(&self, owner: u16) -> bool {
        self.owners.contains(&owner)
    }

    /// Record batches in all frames.
    #[must_use]
    pub fn batches(&self) -> u64 {
        self.frames.iter().map(SealedFrame::batches).sum()
    }

    /// Whether frames wait, and the ring has to be trimmed for the first of them.
    #[must_use]
    pub fn lacks_room(&self, ring: &Ring) -> bool {
        (self.frames.get(..1)).is_some_and(|first| ring.fitting(first) == Ok(0))
    }

    /// Places the first frames in the ring, as many as it has room for; the others go on waiting. `None` when there is
    /// room for none: the ring has to be trimmed first.
    ///
    /// # Errors
    /// A frame is larger than a file of the ring.
    pub fn place(&mut self, ring: &mut Ring) -> Result<Option<Commit>, RingError> {
        assert_eq!(
            self.frames.len(),
            self.owners.len(),
            "every frame has an owner"
        );
        let count = ring.fitting(&self.frames)?;
        if count == 0 {
            return Ok(None);
        }
        let later = Self {
            frames: self.frames.split_off(count),
            owners: self.owners.split_off(count),
        };
        let Self { mut frames, owners } = std::mem::replace(self, later);
        let plan = ring.plan(&mut frames)?;
        let buffers: usize = plan.writes.iter().map(|write| write.buffers.len()).sum();
        assert_eq!(buffers, count, "each frame is one buffer of a write");
        Ok(Some(Commit {
            plan,
            frames,
            owners,
        }))
    }
}

/// Frames that have their place in the ring and are being written.
#[derive(Debug)]
#[must_use = "its frames are durable once they are written"]
pub struct Commit {
    plan: CommitPlan,
    frames: Vec<SealedFrame>,
    owners: Vec<u16>,
}

impl Commit {
    /// The number of its first frame.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.plan.first_sequence
    }

    /// What is to be written, in this order. A commit is durable when all of it is.
    #[must_use]
    pub fn writes(&self) -> &[RingWrite] {
        &self.plan.writes
    }

    /// Bytes of all writes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let buffers = self.plan.writes.iter().flat_map(|write| &write.buffers);
        buffers.map(|buffer| buffer.len() as u64).sum()
    }

    /// Record batches in all frames.
    #[must_use]
    pub fn batches(&self) -> u64 {
        self.frames.iter().map(SealedFrame::batches).sum()
    }

    /// Whether it commits batches that have bypassed the journal.
    pub(super) fn vouches(&self) -> bool {
        self.frames.iter().any(|frame| frame.vouched_bytes > 0)
    }

    /// The frames with batches, in order, of the shards that have followers. Those shards see them before the write.
    pub fn writing(
        &self,
        has_followers: impl Fn(u16) -> bool,
    ) -> impl Iterator<Item = (u16, WritingFrame)> {
        let buffers = self.plan.writes.iter().flat_map(|write| &write.buffers);
        let frames = self.owners.iter().zip(&self.frames).zip(buffers);
        frames
            .filter(move |((owner, frame), _)| has_followers(**owner) && !frame.entries.is_empty())
            .map(|((owner, frame), bytes)| {
                let (bytes, entries) = (bytes.clone(), frame.entries.clone());
                (*owner, WritingFrame { bytes, entries })
            })
    }

    /// All writes are durable, and so are all earlier commits. Returns the frames in order, each with the shard that is to be told.
    pub fn complete(self, ring: &mut Ring) -> impl Iterator<Item = (u16, CommittedFrame)> + use<> {
        ring.completed_next(self.number()..self.number() + self.frames.len() as u64);
        let buffers = self.plan.writes.into_iter().flat_map(|write| write.buffers);
        let numbered = (self.plan.first_sequence..).zip(self.frames);
        let frames = numbered.zip(buffers).zip(self.owners);
        frames.map(|(((sequence, frame), bytes), owner)| {
            let SealedFrame {
                entries, controls, ..
            } = frame;
            let committed = CommittedFrame {
                sequence,
                bytes,
                entries,
                controls,
            };
            (owner, committed)
        })
    }
}
