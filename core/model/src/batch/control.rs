//! Control records: what the broker itself writes into a partition.
//!
//! ```text
//! key:   version i16 (0) | type i16
//! value: version i16 (0) | coordinator epoch i32      (of transaction markers)
//! ```

use super::builder::{BatchBuilder, BatchSpec, BuildError, ProducerState};
use super::record::{RecordView, records};
use super::view::BatchView;
use crate::compression::{DecompressLimits, Decompressor};
use crate::{ProducerEpoch, ProducerId};

/// How a transaction ended: the type of its marker (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControlKind {
    /// The transaction's records must not be seen by `read_committed` consumers.
    Abort,
    /// The transaction's records count.
    Commit,
}

/// The end of a transaction in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTxnMarker {
    /// How it ended.
    pub kind: ControlKind,
    /// Epoch of the transaction coordinator that decided.
    pub coordinator_epoch: i32,
}

/// A marker that a transaction coordinator asks a partition to append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The producer whose transaction ends.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// How the transaction ends.
    pub kind: ControlKind,
    /// Epoch of the transaction coordinator that decided.
    pub coordinator_epoch: i32,
    /// From 2 on, the coordinator has raised the producer's epoch for this marker (KIP-890). It is not stored.
    pub transaction_version: i8,
}

impl Marker {
    /// The control batch, with base offset 0. `timestamp_ms` is the time since the Unix epoch.
    #[must_use]
    pub fn to_batch(self, timestamp_ms: i64) -> Vec<u8> {
        let marker = EndTxnMarker {
            kind: self.kind,
            coordinator_epoch: self.coordinator_epoch,
        };
        let spec = BatchSpec {
            producer: Some(ProducerState {
                id: self.producer_id,
                epoch: self.producer_epoch,
                base_sequence: -1,
            }),
            ..BatchSpec::default()
        };
        end_txn_marker(marker, timestamp_ms, spec).expect("one small record makes a batch")
    }
}

impl EndTxnMarker {
    /// The marker in a batch. `None` for data, for other control records, and for a batch that compaction has emptied.
    #[must_use]
    pub fn of_batch(batch: &BatchView<'_>) -> Option<Self> {
        if !batch.header().is_control() {
            return None;
        }
        let mut scratch = Decompressor::new();
        let mut records = records(batch, &mut scratch, MARKER_LIMITS).ok()?;
        Self::parse(&records.next()?.ok()?)
    }

    /// Reads the record of a control batch; `None` when it is no transaction marker. Later versions
    /// may append fields, which are skipped.
    #[must_use]
    pub fn parse(record: &RecordView<'_>) -> Option<Self> {
        let (_version, kind) = record.key?.split_first_chunk::<2>()?;
        let kind = match i16::from_be_bytes(*kind.first_chunk()?) {
            ABORT => ControlKind::Abort,
            COMMIT => ControlKind::Commit,
            _ => return None,
        };
        let (_version, epoch) = record.value?.split_first_chunk::<2>()?;
        let coordinator_epoch = i32::from_be_bytes(*epoch.first_chunk()?);
        Some(Self {
            kind,
            coordinator_epoch,
        })
    }
}

/// Writes a batch of one transaction marker. `spec` brings the producer, whose `base_sequence` is
/// -1; the control and transactional flags are set here.
///
/// # Errors
/// Those of [`BatchBuilder::append`], for which a marker gives no reason.
pub fn end_txn_marker(
    marker: EndTxnMarker,
    timestamp: i64,
    spec: BatchSpec,
) -> Result<Vec<u8>, BuildError> {
    let kind = match marker.kind {
        ControlKind::Abort => ABORT,
        ControlKind::Commit => COMMIT,
    };
    let [version_high, version_low] = VERSION.to_be_bytes();
    let [kind_high, kind_low] = kind.to_be_bytes();
    let [a, b, c, d] = marker.coordinator_epoch.to_be_bytes();
    let key = [version_high, version_low, kind_high, kind_low];
    let value = [version_high, version_low, a, b, c, d];
    let mut builder = BatchBuilder::new(BatchSpec {
        control: true,
        transactional: true,
        ..spec
    });
    builder.append(timestamp, Some(&key), Some(&value), &[])?;
    builder.finish()
}

/// No broker compresses a marker, and its record has less than 100 bytes.
const MARKER_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 4_096,
    max_ratio: 4_096,
};
const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;
