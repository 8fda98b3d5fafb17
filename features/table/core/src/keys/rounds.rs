//! Which records are surely older than all that a writer has not read. Partitions have no other order among each other.
//!
//! A *round* ends when the writer has reached log ends that it has learned after the round began. What was read before that
//! round is then older than every unread record.

use chronik_model::IntoBTree;

use crate::{Offsets, Progress};

/// The rounds of one writer.
#[derive(Debug)]
pub struct Rounds {
    /// The records below are older than all unread ones.
    ordered: Offsets,
    /// The offsets when this round began.
    began_at: Offsets,
    /// Those that end it.
    ends: Option<Offsets>,
}

impl Rounds {
    /// Of a writer that begins here.
    #[must_use]
    pub fn new(progress: &Progress) -> Self {
        let mut ordered = progress.offsets();
        ordered.extend(&progress.unordered);
        Self {
            ordered,
            began_at: progress.offsets(),
            ends: None,
        }
    }

    /// Renews [`Progress::unordered`] after a poll, which may have learned all log `ends`. Returns whether a round has ended.
    pub fn follow(&mut self, progress: &mut Progress, ends: Option<Offsets>) -> bool {
        let offsets = progress.offsets();
        self.ends = self.ends.take().or(ends);
        let is_reached = |ends: &mut Offsets| {
            (ends.iter()).all(|(index, end)| progress.position(*index).offset >= *end)
        };
        let has_ended = self.ends.take_if(is_reached).is_some();
        if has_ended {
            self.ordered = std::mem::replace(&mut self.began_at, offsets.clone());
        }
        let unordered = offsets.iter().filter_map(|(index, offset)| {
            let first = self.ordered.get(index).copied().unwrap_or(0);
            (first < *offset && offsets.len() > 1).then_some((*index, first))
        });
        progress.unordered = unordered.into_btree();
        has_ended
    }
}
