//! The committed records of a Fetch, as one batch for the source.

use bytes::Bytes;
use chronik_client_core::calls::FetchedRecords;
use chronik_model::batch::{
    Aborted, BatchBuilder, BatchSpec, BatchView, ProducerState, batches, records,
};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};

use crate::coordinator::Attempt;

/// What one Produce brings of a partition.
#[derive(Debug, Default)]
pub(super) struct Parcel {
    /// Empty if no record was committed.
    pub(super) batch: Bytes,
    /// The first offset here and the number of records, for each run without a gap.
    pub(super) runs: Vec<(i64, i64)>,
    /// The first offset here that it does not cover.
    pub(super) next: i64,
}

/// Where a parcel ends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Batches are joined up to this size, as they are stored. The first is taken whatever its size.
    pub(super) bytes: usize,
    pub(super) runs: usize,
}

impl Parcel {
    /// Of the records from offset `from` on.
    pub(super) fn pack(
        fetched: &FetchedRecords,
        from: i64,
        producer: ProducerState,
        limits: Limits,
    ) -> Attempt<Self> {
        let mut parcel = Self {
            next: from,
            ..Self::default()
        };
        let (mut open, mut bytes) = (None::<(BatchBuilder, Codec)>, 0);
        for (batch, is_committed) in judged(fetched)? {
            let codec = batch.header().compression().map_err(|it| it.to_string())?;
            if is_committed {
                bytes += batch.bytes().len();
                let is_full = |it: &(BatchBuilder, Codec)| {
                    it.1 != codec || bytes > limits.bytes || it.0.size_bytes() > MAX_UNPACKED_BYTES
                };
                if open.as_ref().is_some_and(is_full) {
                    break;
                }
                let spec = BatchSpec {
                    producer: Some(producer),
                    codec,
                    ..BatchSpec::default()
                };
                let (builder, _) = open.get_or_insert_with(|| (BatchBuilder::new(spec), codec));
                if !parcel.add(builder, &batch, limits.runs)? {
                    break;
                }
            }
            parcel.next = parcel.next.max(batch.header().next_offset().0);
        }
        if let Some((builder, _)) = open.filter(|it| it.0.record_count() > 0) {
            assert_eq!(i64::from(builder.record_count()), parcel.count());
            parcel.batch = builder.finish().map_err(|it| it.to_string())?.into();
        }
        assert_eq!(parcel.batch.is_empty(), parcel.runs.is_empty());
        assert!(parcel.runs.len() <= limits.runs);
        Ok(parcel)
    }

    pub(super) fn count(&self) -> i64 {
        self.runs.iter().map(|it| it.1).sum()
    }

    /// Returns whether it took the whole batch.
    fn add(
        &mut self,
        builder: &mut BatchBuilder,
        batch: &BatchView<'_>,
        max_runs: usize,
    ) -> Attempt<bool> {
        let mut scratch = Decompressor::default();
        for record in records(
            batch,
            &mut scratch,
            DecompressLimits::of_topic(batch.bytes().len()),
        )
        .map_err(|it| it.to_string())?
        {
            let record = record.map_err(|it| it.to_string())?;
            let (offset, is_full) = (record.offset.0, self.runs.len() >= max_runs);
            match self.runs.last_mut() {
                _ if offset < self.next => continue,
                Some(run) if run.0 + run.1 == offset => run.1 += 1,
                _ if is_full => return Ok(false),
                _ => self.runs.push((offset, 1)),
            }
            let headers: Vec<_> = record.headers.collect();
            builder
                .append(record.timestamp, record.key, record.value, &headers)
                .map_err(|it| it.to_string())?;
            self.next = offset + 1;
        }
        Ok(true)
    }
}

/// Each batch, and whether a `read_committed` consumer sees its records.
fn judged(fetched: &FetchedRecords) -> Attempt<Vec<(BatchView<'_>, bool)>> {
    let (mut aborted, mut judged) = (fetched.aborted.clone(), Vec::new());
    for batch in batches(&fetched.records) {
        let batch = batch
            .and_then(|it| it.check_crc().map(|()| it))
            .map_err(|it| it.to_string())?;
        let header = batch.header();
        let is_hidden = Aborted::covers(&mut aborted, header) || header.is_control();
        judged.push((batch, !is_hidden));
    }
    Ok(judged)
}

/// No further batch is joined to so many bytes of records.
const MAX_UNPACKED_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use chronik_model::batch::{
        Aborted, BatchBuilder, BatchSpec, ControlKind, EndTxnMarker, ProducerState, batches,
        end_txn_marker,
    };
    use chronik_model::{Offset, ProducerEpoch, ProducerId};

    use super::{FetchedRecords, Limits, Parcel};

    const PRODUCER: ProducerState = ProducerState {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
    };

    /// Three transactions of two records at offsets 0, 3 and 6. The second is aborted.
    fn fetched() -> FetchedRecords {
        let spec = |offset| BatchSpec {
            base_offset: Offset(offset),
            producer: Some(PRODUCER),
            transactional: true,
            ..BatchSpec::default()
        };
        let mut log = Vec::new();
        for (offset, kind) in [
            (0, ControlKind::Commit),
            (3, ControlKind::Abort),
            (6, ControlKind::Commit),
        ] {
            let mut builder = BatchBuilder::new(spec(offset));
            builder.append(0, None, Some(b"a"), &[]).unwrap();
            builder.append(0, None, Some(b"b"), &[]).unwrap();
            log.extend(builder.finish().unwrap());
            let marker = EndTxnMarker {
                kind,
                coordinator_epoch: 0,
            };
            log.extend(end_txn_marker(marker, 0, spec(offset + 2)).unwrap());
        }
        FetchedRecords {
            records: log.into(),
            aborted: vec![Aborted {
                producer_id: PRODUCER.id,
                first_offset: Offset(3),
            }],
            last_stable: Offset(9),
            ..FetchedRecords::default()
        }
    }

    #[track_caller]
    fn check(from: i64, (bytes, runs): (usize, usize), expected: &[(i64, i64)], next: i64) {
        let parcel = Parcel::pack(&fetched(), from, PRODUCER, Limits { bytes, runs }).unwrap();
        assert_eq!((parcel.runs.as_slice(), parcel.next), (expected, next));
        let counts =
            batches(&parcel.batch).map(|it| i64::from(it.unwrap().header().record_count()));
        assert_eq!(counts.collect::<Vec<_>>(), [parcel.count()]);
    }

    #[test]
    fn only_committed_records_from_the_position_on_are_packed() {
        check(0, (1000, 9), &[(0, 2), (6, 2)], 9);
        check(1, (1000, 9), &[(1, 1), (6, 2)], 9);
    }

    #[test]
    fn what_exceeds_a_limit_is_left_for_the_next_parcel() {
        check(0, (0, 9), &[(0, 2)], 6);
        check(0, (1000, 1), &[(0, 2)], 6);
    }
}
