//! The transactions of a log, found by reading its batches from first to last and nothing else.

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::batch::{BatchView, ControlKind, EndTxnMarker};

/// The state of a log's transactions, made from its batches alone.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// First offset of each open transaction, by producer id.
    open: BTreeMap<i64, i64>,
    /// Producer id and offsets of each aborted transaction.
    aborted: Vec<(i64, Range<i64>)>,
    /// The offset of the last marker, by producer id.
    markers: BTreeMap<i64, i64>,
}

impl Replay {
    /// Replays these batches.
    pub(crate) fn of<'a>(batches: impl Iterator<Item = BatchView<'a>>) -> Self {
        let mut replay = Self::default();
        for batch in batches.filter(|batch| batch.header().is_transactional()) {
            let header = batch.header();
            let (producer, offset) = (header.producer_id().0, header.base_offset().0);
            // A follower may copy a batch that compaction has emptied. As in Kafka, its transaction is open up to the marker.
            if !header.is_control() {
                replay.open.entry(producer).or_insert(offset);
                continue;
            }
            replay.markers.insert(producer, offset);
            if let Some(marker) = EndTxnMarker::of_batch(&batch)
                && let Some(first) = replay.open.remove(&producer)
                && marker.kind == ControlKind::Abort
            {
                replay.aborted.push((producer, first..offset));
            }
        }
        replay
    }

    /// Whether a batch of the log has records that count: it is no marker, and not aborted.
    pub(crate) fn counts(&self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        let (producer, offset) = (header.producer_id().0, header.base_offset().0);
        let mut aborted = self.aborted.iter();
        !header.is_control() && !aborted.any(|(id, span)| *id == producer && span.contains(&offset))
    }

    /// No transaction of a replica is open behind its marker, even if its records have left the disk.
    pub(crate) fn compare_ended(&self, own: &BTreeMap<i64, i64>) -> Result<(), String> {
        let has_ended = |(id, first): &(&i64, &i64)| self.markers.get(id) > Some(first);
        own.iter().find(has_ended).map_or(Ok(()), |(id, first)| {
            Err(format!(
                "has the transaction of {id} from {first} on open, behind its marker"
            ))
        })
    }

    /// Compares a replica's open transactions, each a producer id and a first offset, with those of the replay.
    ///
    /// A log that has lost its start may remember a transaction whose records are gone.
    pub(crate) fn compare(&self, log_start: i64, own: &BTreeMap<i64, i64>) -> Result<(), String> {
        let is_known = |(id, first): (&i64, &i64)| {
            own.get(id)
                .is_some_and(|own| own == first || *own < log_start || *first < log_start)
        };
        let is_there = |(id, first): (&i64, &i64)| *first < log_start || self.open.contains_key(id);
        if self.open.iter().all(is_known) && own.iter().all(is_there) {
            return Ok(());
        }
        Err(format!(
            "has the open transactions {own:?}, but its log from {log_start} on has {:?}",
            self.open
        ))
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::batch::{BatchBuilder, BatchSpec, ProducerState, batches, end_txn_marker};
    use chronik_model::{Offset, ProducerEpoch, ProducerId};

    use super::*;

    /// Batches of one record from offset 0 on: of which producer, and which marker it is.
    fn log(entries: &[(i64, Option<ControlKind>)]) -> Vec<u8> {
        let batch = |(offset, (id, kind)): (i64, &(i64, Option<ControlKind>))| {
            let spec = BatchSpec {
                base_offset: Offset(offset),
                producer: Some(ProducerState {
                    id: ProducerId(*id),
                    epoch: ProducerEpoch(0),
                    base_sequence: -1,
                }),
                transactional: true,
                ..BatchSpec::default()
            };
            let Some(kind) = *kind else {
                let mut builder = BatchBuilder::new(spec);
                builder.append(0, None, Some(b"v"), &[]).unwrap();
                return builder.finish().unwrap();
            };
            let marker = EndTxnMarker {
                kind,
                coordinator_epoch: 0,
            };
            end_txn_marker(marker, 0, spec).unwrap()
        };
        (0..).zip(entries).flat_map(batch).collect()
    }

    #[test]
    fn a_replica_knows_the_open_transactions_of_its_log() {
        let abort = Some(ControlKind::Abort);
        let log = log(&[(7, None), (8, None), (7, abort), (8, None)]);
        let read = || batches(&log).map(Result::unwrap);
        let replay = Replay::of(read());
        let counts: Vec<_> = read().map(|batch| replay.counts(&batch)).collect();
        assert_eq!(counts, [false, true, false, true]);
        let agrees = |log_start, own: &[(i64, i64)]| {
            let own = own.iter().copied().collect();
            replay.compare(log_start, &own).is_ok()
        };
        assert!(agrees(0, &[(8, 1)]));
        assert!(!agrees(0, &[]));
        assert!(!agrees(0, &[(8, 3)]));
        assert!(!agrees(0, &[(7, 0), (8, 1)]));
        assert!(agrees(1, &[(8, 1), (9, 0)]));
        assert!(replay.compare_ended(&[(7, 3), (9, 0)].into()).is_ok());
        assert!(replay.compare_ended(&[(7, 0)].into()).is_err());
    }
}
