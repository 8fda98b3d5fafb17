//! Which records are surely older than all that a writer has not read. Partitions have no other order among each other.
//!
//! A *round* ends when the writer has reached log ends that it has learned after the round began. What was read before that
//! round is then older than every unread record.
//!
//! A *cut* has the log ends at a time when the topic got more partitions. The writer reads all below it first, so that counts
//! as older than the rest.

use chronik_model::IntoBTree;

use super::index::RECENT_ROUNDS;
use crate::{Keys, Offsets, Progress};

/// The rounds of one writer.
#[derive(Debug)]
pub struct Rounds {
    /// The records below are older than all unread ones.
    ordered: Offsets,
    /// The offsets when this round began.
    began_at: Offsets,
    /// Those that end it.
    ends: Option<Offsets>,
    /// The oldest last. No partition is read beyond that one.
    cuts: Vec<Offsets>,
}

impl Rounds {
    /// Of a writer that begins here. The oldest of the `cuts` comes first, and it has read no record beyond any.
    #[must_use]
    pub fn new(progress: &Progress, mut cuts: Vec<Offsets>) -> Self {
        cuts.reverse();
        let mut ordered = progress.offsets();
        ordered.extend(&progress.unordered);
        Self {
            ordered,
            began_at: progress.offsets(),
            ends: None,
            cuts,
        }
    }

    /// Whether the record at this offset may be read now. A partition that was added later has nothing below a cut.
    #[must_use]
    pub fn allows(&self, partition: i32, offset: i64) -> bool {
        (self.cuts.last()).is_none_or(|cut| cut.get(&partition).is_some_and(|end| offset < *end))
    }

    /// Renews [`Progress::unordered`] and the rounds of `keys` after a poll, which may have learned all log `ends`.
    pub fn follow(&mut self, progress: &mut Progress, ends: Option<Offsets>, keys: &mut Keys) {
        let offsets = progress.offsets();
        self.ends = self.ends.take().or(ends);
        let is_reached = |ends: &mut Offsets| {
            (ends.iter()).all(|(index, end)| progress.position(*index).offset >= *end)
        };
        let mut ended = u32::from(self.ends.take_if(is_reached).is_some());
        while self.cuts.pop_if(is_reached).is_some() {
            (ended, self.ends) = (RECENT_ROUNDS, None);
        }
        for _ in 0..ended {
            self.ordered = std::mem::replace(&mut self.began_at, offsets.clone());
            keys.end_round();
        }
        let unordered = offsets.iter().filter_map(|(index, offset)| {
            let first = self.ordered.get(index).copied().unwrap_or(0);
            (first < *offset && offsets.len() > 1).then_some((*index, first))
        });
        progress.unordered = unordered.into_btree();
    }
}
