//! Answers of all shards to one question.

use chronik_messages::TrimAnswer;
use chronik_storage::checkpoint::CheckpointPart;

/// The newest answer of each shard.
#[derive(Debug, Default)]
pub(super) struct Answers(Vec<TrimAnswer>);

impl Answers {
    /// Takes an answer. The last missing one completes the checkpoint, whose parts are in the order of the shards.
    pub(super) fn take(
        &mut self,
        answer: TrimAnswer,
        shard_count: u16,
    ) -> Option<Vec<CheckpointPart>> {
        assert!(answer.shard.0 < shard_count, "{:?} exists", answer.shard);
        self.0.retain(|other| other.shard != answer.shard);
        self.0.push(answer);
        if self.0.len() < usize::from(shard_count) {
            return None;
        }
        let mut answers = std::mem::take(&mut self.0);
        answers.sort_by_key(|answer| answer.shard);
        Some(answers.into_iter().map(|answer| answer.part).collect())
    }
}
