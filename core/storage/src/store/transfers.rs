//! What comes of moving records between a log and another tier.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::{LogId, Offset};

use super::returns::Return;
use super::uploads::Upload;
use super::{LogStore, StoreError};
use crate::disk::DiskError;
use crate::log::transactions::AbortedTransaction;

/// An answer to [`LogStore::read_upload`] or [`LogStore::return_batches`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transfer {
    /// The batches of an upload; none if the log has no whole batch there.
    Read {
        /// The batches, in order; a piece may hold several.
        pieces: Vec<Bytes>,
        /// The aborted transactions that overlap them, each once.
        aborted: Vec<AbortedTransaction>,
    },
    /// The batches of a return are written, and the next ones may come.
    Written,
    /// The return is over. The local start is lower now, also after a crash.
    Returned,
}

/// Why a transfer has failed. A return ends with it, and its files are removed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The offset is below the local start.
    #[error("offset {0} is no longer on this disk")]
    Gone(Offset),
    /// The log was cut, evicted or deleted, or the return was cancelled.
    #[error("the log has changed meanwhile")]
    Changed,
    /// The batches or offsets are not those that were due.
    #[error("{0}")]
    Unfit(String),
    /// A read or write has failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The store takes nothing of this log.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The transfers of one store.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// Uploads that wait for the disk, by the ticket of their read.
    pub(super) uploads: BTreeMap<u64, Upload>,
    pub(super) returns: BTreeMap<LogId, Return>,
    /// Counts uploads and returns.
    pub(super) begun: u64,
    pub(super) answers: Vec<(u64, Result<Transfer, TransferError>)>,
}

impl LogStore {
    /// The answers since the last call, each with its ticket. They come of the request itself, of
    /// [`LogStore::disk_done`] and of [`LogStore::control_committed`]. Each ticket gets one.
    pub fn take_transfers(&mut self) -> Vec<(u64, Result<Transfer, TransferError>)> {
        std::mem::take(&mut self.transfers.answers)
    }
}
