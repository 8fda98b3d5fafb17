//! The offsets that transactions commit. The inputs of a group's committed transactions follow each other without a
//! gap or an overlap. Since transactions are atomic, each input is then applied exactly once.

use std::collections::BTreeMap;

use chronik_model::Mono;

use super::Verdict;
use crate::checker::Rule;
use crate::history::{Bookmark, TxnId};

/// What one transaction does to an offset.
#[derive(Debug, Clone, Copy)]
struct Advance {
    bookmark: Bookmark,
    /// Where its input began, if it has one.
    from: Option<i64>,
    to: i64,
}

/// What OffsetFetch has answered.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answer {
    /// It has to know of the commits that were known before this time. `None` without `require_stable`.
    pub(super) binding: Option<Mono>,
    /// The offset, and the transaction that has committed it.
    pub(super) found: Option<(i64, TxnId)>,
}

/// Checks that the committed inputs of each group have no gap and no overlap.
#[derive(Debug, Default)]
pub(super) struct Inputs {
    advances: BTreeMap<TxnId, Advance>,
    /// The committed transactions, with the time since which that is known.
    bookmarks: BTreeMap<Bookmark, Vec<(Mono, TxnId, Advance)>>,
}

impl Inputs {
    /// A transaction sets out to commit an offset, with the inputs `from..to`.
    pub(super) fn advances(
        &mut self,
        txn: TxnId,
        bookmark: Bookmark,
        (from, to): (Option<i64>, i64),
    ) {
        let advance = Advance { bookmark, from, to };
        self.advances.insert(txn, advance);
    }

    /// From now on it is known that the transaction is committed.
    pub(super) fn committed(&mut self, now: Mono, txn: TxnId) -> Verdict {
        let Some(&new) = self.advances.get(&txn) else {
            return Ok(());
        };
        let committed = self.bookmarks.entry(new.bookmark).or_default();
        committed.push((now, txn, new));
        let overlaps = |old: &Advance| {
            let starts = old.from.zip(new.from);
            starts.is_some_and(|(one, other)| one.max(other) < old.to.min(new.to))
        };
        let mut others = committed.iter().filter(|it| it.1 != txn);
        let twin = others.find(|(.., old)| overlaps(old));
        twin.map_or(Ok(()), |(_, other, old)| {
            let what = format!("{other} has committed {old:?}, and {txn} {new:?}");
            Err((Rule::ExactlyOnce, what))
        })
    }

    /// OffsetFetch has answered.
    pub(super) fn read(&mut self, bookmark: Bookmark, answer: &Answer) -> Verdict {
        let source = answer.found.and_then(|(_, txn)| self.advances.get(&txn));
        if let Some((offset, txn)) = answer.found
            && source.is_none_or(|it| (it.bookmark, it.to) != (bookmark, offset))
        {
            let what = format!("{bookmark} is {offset} by {txn}, which sent {source:?}");
            return Err((Rule::CommitInvented, what));
        }
        let Some(binding) = answer.binding else {
            return Ok(());
        };
        let offset = answer.found.map_or(-1, |(offset, _)| offset);
        let committed = self.bookmarks.entry(bookmark).or_default();
        let mut known = committed.iter().filter(|it| it.0 < binding);
        if let Some((_, txn, ahead)) = known.find(|(.., it)| it.to > offset) {
            let what = format!(
                "{bookmark} is {offset}, but {txn} has committed {}",
                ahead.to
            );
            return Err((Rule::PartialTransaction, what));
        }
        Ok(())
    }

    /// No input was left out.
    pub(super) fn finish(&self) -> Verdict {
        for (bookmark, committed) in &self.bookmarks {
            let advances = committed.iter();
            let mut spans: Vec<_> = advances
                .filter_map(|(.., it)| Some((it.from?, it.to)))
                .collect();
            spans.sort_unstable();
            let mut end = 0;
            for (from, to) in spans {
                if from > end {
                    let what = format!("{bookmark} has passed {end}..{from}, which nobody applied");
                    return Err((Rule::ExactlyOnce, what));
                }
                end = end.max(to);
            }
        }
        Ok(())
    }

    /// Committed transactions that had an input.
    pub(super) fn applied(&self) -> u64 {
        let committed = self.bookmarks.values().flatten();
        committed.filter(|(.., it)| it.from.is_some()).count() as u64
    }
}
