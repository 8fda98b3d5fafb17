//! The last stable offset passes no transaction whose marker is not below the high watermark (rule X1).
//!
//! Readers learn of a marker only after it is committed. So answers are kept, and judged when all markers are known.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answerer, Verdict};
use crate::checker::{Excuse, Excuses, Rule};
use crate::history::{CommittedRead, Part, TxnId, TxnTopic};

/// What one Fetch has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Shown {
    stable: i64,
    high_watermark: i64,
    /// -1 in old versions.
    log_start: i64,
    /// See [`super::Answerer::forgotten`].
    forgotten: i64,
    /// See [`super::Answerer::uploaded`].
    uploaded: i64,
}

/// The transactions of one partition, and the last stable offsets that were shown of it.
#[derive(Debug, Default)]
pub(super) struct Stability {
    first_offsets: BTreeMap<TxnId, i64>,
    markers: BTreeMap<TxnId, i64>,
    shown: BTreeSet<Shown>,
}

impl Stability {
    /// A record of this transaction was acknowledged at `offset`.
    pub(super) fn wrote(&mut self, txn: TxnId, offset: i64) {
        let first = self.first_offsets.entry(txn).or_insert(offset);
        *first = offset.min(*first);
    }

    pub(super) fn read(&mut self, read: &CommittedRead, answerer: &Answerer) {
        for (offset, value) in read.visible.iter().chain(&read.skipped) {
            self.wrote(TxnId::of(*value), *offset);
        }
        let markers = read.markers.iter();
        self.markers.extend(markers.map(|(at, txn)| (*txn, *at)));
        self.shown.insert(Shown {
            stable: read.stable,
            high_watermark: read.high_watermark,
            log_start: read.log_start,
            forgotten: answerer.forgotten,
            uploaded: answerer.uploaded,
        });
    }

    /// Judges all that was shown.
    pub(super) fn check(&self, part: Part, excuses: &Excuses) -> Verdict {
        for (txn, marker) in &self.markers {
            let Some(first) = self.first_offsets.get(txn) else {
                continue;
            };
            let passes = |it: &&Shown| it.stable > *first && it.high_watermark <= *marker;
            let mut early = self.shown.iter().filter(passes);
            if let Some(shown) = early.find(|it| !it.is_excused(part, *marker, excuses)) {
                let what = format!(
                    "{part} was stable up to {} with a high watermark of {}, \
                     but {txn} goes from {first} to its marker at {marker}",
                    shown.stable, shown.high_watermark
                );
                return Err((Rule::DirtyRead, what));
            }
        }
        Ok(())
    }
}

impl Shown {
    fn is_excused(&self, part: Part, marker: i64, excuses: &Excuses) -> bool {
        let may_be_start = self.log_start < 0 && part.topic == TxnTopic::Cut;
        let is_start = may_be_start || self.stable == self.log_start;
        excuses.grant(Excuse::StableAtLogStart, is_start)
            || excuses.grant(Excuse::ForgottenHighWatermark, marker < self.forgotten)
            || excuses.grant(Excuse::StableAtBucketEnd, self.stable <= self.uploaded)
    }
}
