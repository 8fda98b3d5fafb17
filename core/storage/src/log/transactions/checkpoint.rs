//! The transactions of a log in a checkpoint.

use bytes::{BufMut, BytesMut};
use chronik_model::{LeaderEpoch, Offset, mutant};

use super::ledger::Ledger;
use crate::codec::{Reader, Truncated};
use crate::log::PartitionLog;

/// What a checkpoint keeps of the transactions of one log. It may be ahead of the recovery point, or behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionsCheckpoint {
    pub(super) ledger: Ledger,
    /// The ledger has all batches that end below this offset.
    pub(super) end: Offset,
    /// Whether transactional batches may lie between that end and the recovery point.
    pub(super) is_behind: bool,
    pub(super) restored_epoch: Option<LeaderEpoch>,
}

impl TransactionsCheckpoint {
    /// Of a log without transactions below `end`.
    pub(crate) fn none(end: Offset) -> Self {
        Self {
            ledger: Ledger::default(),
            end,
            is_behind: false,
            restored_epoch: None,
        }
    }

    /// Of a log whose segments were all scanned, but not for their transactions.
    pub(crate) fn unread(log: &PartitionLog) -> Self {
        Self {
            is_behind: log.transactions.newest_seen.is_some(),
            ..Self::none(log.local_start)
        }
    }

    pub(crate) fn of(log: &PartitionLog) -> Self {
        let transactions = &log.transactions;
        let mut ledger = transactions.ledger.clone();
        if mutant!(OpenTransactionsNotInCheckpoint) {
            ledger.forget_open_before(log.log_end);
        }
        let reread = transactions.reread.as_ref();
        Self {
            ledger,
            end: reread.map_or(log.log_end, |it| it.at),
            is_behind: reread.is_some(),
            restored_epoch: transactions.restored_epoch,
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(self.end.0);
        out.put_u8(u8::from(self.is_behind));
        out.put_i32_le(self.restored_epoch.map_or(i32::MIN, |epoch| epoch.0));
        self.ledger.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        let checkpoint = Self {
            end: Offset(reader.i64()?),
            is_behind: reader.u8()? != 0,
            restored_epoch: Some(LeaderEpoch(reader.i32()?)).filter(|it| it.0 != i32::MIN),
            ledger: Ledger::decode(reader)?,
        };
        let is_possible = checkpoint.end >= Offset::ZERO;
        is_possible.then_some(checkpoint).ok_or(Truncated)
    }
}
