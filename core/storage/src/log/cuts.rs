//! The truncations and resets of a log that its files do not reflect yet.
//!
//! **Invariants:** generations rise. Cuts are journaled in order, and carried out in order, one at a time.

use std::collections::VecDeque;

use chronik_model::Offset;

use super::SegmentId;

/// A truncation or reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// Generation that the log entered with it.
    pub generation: u32,
    /// What an earlier generation appended at and behind this offset is gone.
    pub end: Offset,
    /// Where the log goes on, if it was emptied.
    pub restart: Option<Offset>,
    /// Segments whose files go.
    pub removed: Vec<SegmentId>,
    /// A segment that loses its end, and the byte where that starts if it is known.
    pub shortened: Option<(SegmentId, Option<u64>)>,
    /// How far it is.
    pub state: CutState,
}

/// Steps of a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutState {
    /// The journal does not have it yet.
    Journaling,
    /// The journal has it; earlier cuts are still being carried out.
    Durable,
    /// So many disk operations are underway.
    Cutting(usize),
}

/// The truncations and resets of one log that wait to be carried out.
#[derive(Debug, Default)]
pub struct Cuts {
    pending: VecDeque<Cut>,
    uncovered: Option<Offset>,
}

impl Cuts {
    /// Whether the files reflect every cut.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// The cuts, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Cut> {
        self.pending.iter()
    }

    /// Whether the journal has a cut that the files lack.
    pub(crate) fn has_journaled(&self) -> bool {
        self.iter().any(|cut| cut.state != CutState::Journaling)
    }

    /// What lies below this offset survives them all.
    pub(crate) fn lowest_end(&self) -> Offset {
        let ends = self.iter().map(|cut| cut.end);
        ends.min().unwrap_or(Offset(i64::MAX))
    }

    /// Lowest end of a cut since the last journaled recovery point. A log that does not journal acknowledges nothing
    /// behind it, because a start would cut that off again.
    pub(crate) const fn uncovered(&self) -> Option<Offset> {
        self.uncovered
    }

    /// The journal gets a recovery point that reflects all cuts.
    pub(crate) fn cover(&mut self) {
        assert!(self.is_empty(), "a recovery point waits for the cuts");
        self.uncovered = None;
    }

    pub(super) fn push(&mut self, cut: Cut) {
        assert!(
            cut.shortened
                .is_none_or(|(id, _)| !cut.removed.contains(&id)),
            "a file is shortened or removed, not both"
        );
        let newest = self.pending.back().map(|newest| newest.generation);
        assert!(
            newest < Some(cut.generation),
            "each cut begins a generation"
        );
        let lowest = self.uncovered.map_or(cut.end, |known| known.min(cut.end));
        self.uncovered = cut.restart.or(Some(lowest));
        self.pending.push_back(cut);
    }

    /// The next cut is durable in the journal. Returns its generation.
    pub(crate) fn journaled(&mut self) -> u32 {
        let cut = self
            .pending
            .iter_mut()
            .find(|cut| cut.state == CutState::Journaling);
        let cut = cut.expect("a cut stays until the journal has it");
        cut.state = CutState::Durable;
        cut.generation
    }

    /// The oldest cut, if it is ready. The caller requests one disk operation for each of its files.
    pub(crate) fn begin(&mut self) -> Option<Cut> {
        let cut = self
            .pending
            .front_mut()
            .expect("there is a cut to carry out");
        (cut.state == CutState::Durable).then(|| {
            cut.state = CutState::Cutting(cut.removed.len() + usize::from(cut.shortened.is_some()));
            cut.clone()
        })
    }

    /// Whether the file of this segment is still to be cut.
    pub(crate) fn shortens(&self, segment: SegmentId) -> bool {
        let mut shortened = self.pending.iter().filter_map(|cut| cut.shortened);
        shortened.any(|(id, _)| id == segment)
    }

    /// Whether a cut after the oldest one takes this segment back as a whole.
    pub(crate) fn later_removes(&self, segment: SegmentId) -> bool {
        let mut later = self.pending.iter().skip(1);
        later.any(|cut| cut.end <= segment.base_offset)
    }

    /// A disk operation of the oldest cut is done. Returns whether it was the last one.
    pub(crate) fn operation_done(&mut self) -> bool {
        let state = self.pending.front_mut().map(|cut| &mut cut.state);
        let Some(CutState::Cutting(operations @ 1..)) = state else {
            panic!("no cut waits for a disk operation")
        };
        *operations -= 1;
        *operations == 0
    }

    /// Takes the oldest cut, which is done.
    pub(crate) fn finish(&mut self) -> Cut {
        let cut = self.pending.pop_front().expect("there is a cut to finish");
        assert_eq!(cut.state, CutState::Cutting(0), "all its files are cut");
        cut
    }
}
