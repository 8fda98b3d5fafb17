//! A follower copies only what the bucket lacks (KIP-1023). Its leader sends it a *base*: the epochs and producers below the
//! published end. So a follower needs no store.
//!
//! The base takes the place of the records in an answer with OFFSET_MOVED_TO_TIERED_STORAGE. Without one the follower asks again.
//! A log without tiers sends one with OFFSET_OUT_OF_RANGE, for the producers of the batches that it has deleted (rule T6).

use std::ops::Range;

use bytes::Bytes;
use chronik_messages::{FetchPart, FetchedPart, ReplyPiece};
use chronik_model::level::Form;
use chronik_model::tier::Heads;
use chronik_model::{ErrorCode, LeaderEpoch, Offset, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::{self, BaseError, PartitionLog};
use chronik_tier::format::{Many, Sealed};
use chronik_tier::manifest::{Base, SentBase};

use super::Tiering;
use crate::ShardOutputs;
use crate::replicas::Replicas;

/// The epochs and producers of a log below `end`; `None` if the log does not reach it.
pub(super) fn base_below(log: &PartitionLog, end: Offset) -> Option<Base> {
    let log::Base { epochs, producers } = log.base_below(end)?;
    let epochs = Many(epochs);
    Some(Base { epochs, producers })
}

impl Tiering {
    /// Turns the answer for a follower into a base, if the follower can not go on from its position, or need not.
    pub(super) fn offer_base(
        &self,
        replicas: &Replicas,
        log: &PartitionLog,
        heads: &Heads,
        part: &FetchPart,
        fetched: &mut FetchedPart,
    ) {
        // What the bucket has compacted may be back on this disk. It lacks tombstones for the values in the follower's log.
        let exclusive_end = heads.published.map(|it| it.exclusive_end);
        let is_below = part.offset < log.local_start || Some(part.offset) < exclusive_end;
        if !(fetched.error.is_none() || (fetched.error == ErrorCode::OffsetOutOfRange && is_below))
        {
            return;
        }
        let newest = mutant!(BaseOfUnpublishedHead).then_some(heads.committed);
        let published = newest.or(heads.published).map(|it| it.all.end);
        let end = published.map_or(log.log_start, |end| end.max(log.log_start));
        let is_empty = part.last_fetched_epoch == LeaderEpoch::NONE && part.offset < end;
        let skips = replicas.view().broker.remote.followers_skip_tiered
            && self.is_admitted(replicas)
            && !replicas.is_leaving(log.partition);
        // Nobody can say how much of its log is right. The epochs of evicted records are lost with the checkpoints.
        let known_from = log.epochs.pairs().next().map_or(log.log_end, |it| it.1);
        let is_unknown = part.last_fetched_epoch.0 >= 0
            && (log.epochs.end_of(part.last_fetched_epoch, log.log_end)).is_none()
            && known_from > log.log_start
            && known_from <= end.max(log.local_start);
        let is_moved = is_below && fetched.diverging.is_none();
        let has_other_tier = end.max(log.local_start) > log.log_start;
        if !(has_other_tier && (is_moved || is_unknown || (is_empty && skips))) {
            return;
        }
        (fetched.error, fetched.diverging) = (ErrorCode::OffsetMovedToTieredStorage, None);
        // A follower drops nothing that the bucket alone can not give back.
        if let Some(base) = base_below(log, end).filter(|_| end >= log.local_start) {
            let bytes = SentBase { end, base }.seal();
            (fetched.bytes, fetched.records) = (bytes.len(), vec![ReplyPiece::Memory(bytes)]);
        }
    }
}

impl Replicas {
    /// Adds the base at the log start to the answer for a follower whose position is deleted.
    #[cold]
    pub(crate) fn add_base_of_deleted(&self, slot: LogSlot, fetched: &mut FetchedPart) {
        let log = self.held_log(slot);
        let is_known = Form::Field("deleted producers").level() <= self.view().image.level();
        let is_wanted = is_known && !log.producers.is_empty() && !self.is_tiered(log.partition);
        if is_wanted && let Some(base) = base_below(log, log.log_start) {
            let end = log.log_start;
            let bytes = SentBase { end, base }.seal();
            (fetched.bytes, fetched.records) = (bytes.len(), vec![ReplyPiece::Memory(bytes)]);
        }
    }

    /// A follower begins anew at the base that the leader of `epoch` has sent.
    ///
    /// # Errors
    /// The bytes are no base for a log that starts at `log_start`. Nothing has changed then.
    pub(crate) fn follow_base(
        &mut self,
        slot: LogSlot,
        (epoch, log_start): (LeaderEpoch, Offset),
        bytes: &Bytes,
        out: &mut ShardOutputs,
    ) -> Result<(), String> {
        let wrong = |why: &dyn std::fmt::Display| format!("its base is of no use: {why}");
        let SentBase { end, base } = SentBase::open(bytes).map_err(|it| wrong(&it))?;
        if base.epochs.0.iter().any(|(it, _)| *it > epoch) {
            return Err(wrong(&"it has an impossible leader epoch"));
        }
        self.take_base(slot, log_start..end, base)
            .map_err(|it| wrong(&it))?;
        let why = match log_start < end {
            true => "the bucket has the records",
            false => "its leader has nothing",
        };
        out.notes.push(format!(
            "{}: begins anew at offset {end}, as {why} before that",
            self.held_log(slot).directory
        ));
        Ok(())
    }

    /// Empties a log, which goes on behind the offsets that are `in_bucket`.
    pub(super) fn take_base(
        &mut self,
        slot: LogSlot,
        in_bucket: Range<Offset>,
        base: Base,
    ) -> Result<(), BaseError> {
        let (Many(epochs), producers) = (base.epochs, base.producers);
        let producers = if mutant!(BaseWithoutProducers) {
            Bytes::new()
        } else {
            producers
        };
        let base = log::Base { epochs, producers };
        self.store.begin_at_base(slot, in_bucket, &base, None)
    }
}
