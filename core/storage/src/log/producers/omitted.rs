//! Producers that a log has never known, or has lost: a base has only the newest, and a start without checkpoints none of
//! deleted batches. The log refuses what may be their retry (rule J33).
//!
//! What is known of them is the entry of a producer that no client can be. So it is stored, sent and expired like any other.

use chronik_model::{Offset, ProducerEpoch, ProducerId};

use super::producer::Producer;
use super::{Entry, ProducerTable, RememberedBatch};

/// No batch has a negative producer id.
pub(super) const OMITTED: ProducerId = ProducerId(-2);
/// The bits of a sequence. The two of an entry hold an id.
const SEQUENCE_BITS: u32 = 31;
/// It stands for all larger ids too.
const MAX_ID: i64 = (1 << (2 * SEQUENCE_BITS)) - 1;

/// No omitted producer has a larger id, and none of their batches a larger timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Omitted {
    /// The bound of the ids.
    pub last_id: ProducerId,
    /// The bound of the timestamps, in ms.
    pub timestamp_ms: i64,
}

impl Omitted {
    /// Any producer, at any time.
    pub const ALL: Self = Self {
        last_id: ProducerId(MAX_ID),
        timestamp_ms: i64::MAX,
    };

    /// What leaving out this producer amounts to. Once its transaction has ended, the coordinator refuses a retry.
    pub(super) fn of(id: ProducerId, producer: &Producer) -> Option<Self> {
        let timestamp_ms = producer.batches.iter().map(|it| it.timestamp_ms).max()?;
        (!producer.has_ended()).then_some(Self {
            last_id: id,
            timestamp_ms,
        })
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            last_id: self.last_id.max(other.last_id),
            timestamp_ms: self.timestamp_ms.max(other.timestamp_ms),
        }
    }
}

impl ProducerTable {
    /// The bounds of the producers that the table lacks, if it lacks any.
    #[must_use]
    pub fn omitted(&self) -> Option<Omitted> {
        let bounds = |it: &RememberedBatch| Omitted {
            last_id: ProducerId(
                (i64::from(it.first_sequence) << SEQUENCE_BITS) | i64::from(it.last_sequence),
            ),
            timestamp_ms: it.timestamp_ms,
        };
        let producer = self.get(OMITTED)?;
        producer.batches.iter().map(bounds).reduce(Omitted::and)
    }

    /// Whether a batch of this producer and time may be the retry of one that the table lacks.
    #[must_use]
    pub fn may_have_omitted(&self, producer_id: ProducerId, timestamp_ms: i64) -> bool {
        let covers = |it: Omitted| {
            producer_id.0.min(MAX_ID) <= it.last_id.0 && timestamp_ms <= it.timestamp_ms
        };
        !self.has_batches(producer_id) && self.omitted().is_some_and(covers)
    }

    /// Replaces what is known of the omitted producers. Their batches lie below `end`.
    pub(crate) fn set_omitted(&mut self, omitted: Omitted, end: Offset) {
        if end <= Offset::ZERO {
            return;
        }
        let id = omitted.last_id.0.clamp(0, MAX_ID);
        let half = |bits: i64| i32::try_from(bits & i64::from(i32::MAX)).unwrap_or(i32::MAX);
        let mut producer = Producer::default();
        producer.insert(Entry::Batch(RememberedBatch {
            epoch: ProducerEpoch(0),
            is_transactional: false,
            first_sequence: half(id >> SEQUENCE_BITS),
            last_sequence: half(id),
            base_offset: end - 1,
            last_offset: end - 1,
            timestamp_ms: omitted.timestamp_ms,
        }));
        self.active.remove(&OMITTED.0);
        self.idle.insert(OMITTED.0, &producer);
    }
}

#[cfg(test)]
mod tests {
    use super::super::Sequenced;
    use super::super::tests::batch;
    use super::*;

    #[test]
    fn j33_a_base_knows_each_producer_or_that_it_may_lack_it() {
        let (mut table, first_id) = (ProducerTable::default(), 1 << 50);
        for index in 0..9 {
            let sequenced = Sequenced {
                producer_id: ProducerId(first_id + index),
                timestamp_ms: 100 + index,
                ..batch(0, 0, 0)
            };
            table.record(&sequenced, (Offset(index), Offset(index)), Offset::ZERO);
        }
        assert_eq!(table.below(Offset(9), 9).omitted(), None);
        // A base of a base, by way of its bytes.
        let bytes = table.below(Offset(9), 4).to_base();
        let base = ProducerTable::from_base(&bytes)
            .unwrap()
            .below(Offset(9), 4);
        let refuses = |index, at_ms| base.may_have_omitted(ProducerId(first_id + index), at_ms);
        assert!((0..5).all(|index| refuses(index, 100 + index)));
        assert!(!refuses(4, 105) && !refuses(5, 100) && !refuses(99, 0));
        assert_eq!(base.summaries(|_| None).len(), 4);
    }
}
