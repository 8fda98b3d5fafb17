//! Repeated batches that are older than the window.
//!
//! Java's producer limits its requests for each connection. While some hang at a leader that is cut off, it sends any number
//! of later batches to the next leader. Then it repeats the early ones, and tries a refused one until its delivery times out.

use chronik_model::Offset;

use super::{MAX_DISTANCE, ProducerTable, RememberedBatch, Sequenced, distance, following};

/// How many records a producer is known to have written right before its oldest remembered batch, without a gap or a marker.
/// A low sequence alone proves nothing, as a producer may begin with any. A start counts from 0 again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Forgotten(pub(super) i32);

impl Forgotten {
    /// `gone` is no longer remembered, and `oldest` came next.
    pub(super) fn add(&mut self, gone: &RememberedBatch, oldest: &RememberedBatch) {
        let follows =
            gone.epoch == oldest.epoch && following(gone.last_sequence) == oldest.first_sequence;
        let records = self
            .0
            .saturating_add(distance(gone.first_sequence, oldest.first_sequence));
        self.0 = if follows {
            records.min(MAX_DISTANCE)
        } else {
            0
        };
    }
}

impl ProducerTable {
    /// Whether all records of the batch are known to have been written below `end`.
    #[must_use]
    pub fn has_written(&self, batch: &Sequenced, end: Offset) -> bool {
        let Some(producer) = self.get(batch.producer_id) else {
            return false;
        };
        let counts =
            |known: &&RememberedBatch| known.epoch == batch.epoch && known.last_offset < end;
        let is_it = |known: &RememberedBatch| {
            (known.first_sequence, known.last_sequence)
                == (batch.first_sequence, batch.last_sequence)
        };
        let follows_it = |oldest: &RememberedBatch| {
            let behind = |sequence| distance(sequence, oldest.first_sequence);
            let first = behind(batch.first_sequence);
            first <= producer.forgotten.0 && (1..=first).contains(&behind(batch.last_sequence))
        };
        producer.batches.iter().filter(counts).any(is_it)
            || producer
                .batches
                .front()
                .filter(counts)
                .is_some_and(follows_it)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::batch;
    use super::*;

    /// Whether `asked` counts as written below `end`, after one record of each sequence.
    fn has_written(sequences: impl Iterator<Item = i32>, asked: &Sequenced, end: i64) -> bool {
        let mut table = ProducerTable::default();
        for (offset, sequence) in (0..).map(Offset).zip(sequences) {
            table.record(&batch(0, sequence, sequence), (offset, offset), offset);
        }
        table.has_written(asked, Offset(end))
    }

    #[test]
    fn only_an_unbroken_run_below_the_end_vouches_for_a_batch() {
        assert!(has_written(3..30, &batch(0, 3, 4), 99));
        assert!(has_written(3..30, &batch(0, 24, 24), 99));
        assert!(has_written(
            [i32::MAX].into_iter().chain(0..30),
            &batch(0, i32::MAX, 0),
            99
        ));
        assert!(!has_written(3..30, &batch(0, 2, 3), 99));
        assert!(!has_written(3..30, &batch(0, 3, 30), 99));
        assert!(!has_written(3..30, &batch(0, 31, 31), 99));
        assert!(!has_written(3..30, &batch(1, 3, 4), 99));
        assert!(!has_written(3..30, &batch(0, 3, 4), 1));
        assert!(!has_written((0..5).chain(6..30), &batch(0, 5, 5), 99));
    }
}
