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

#[derive(Debug, Default)]
struct Progress {
    /// The committed transactions, with the time since which that is known.
    committed: Vec<(Mono, TxnId, Advance)>,
    /// A deposed coordinator has answered. As in Kafka its offset may be old, and its reader then applies inputs again.
    is_misled: bool,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Inputs {
    advances: BTreeMap<TxnId, Advance>,
    bookmarks: BTreeMap<Bookmark, Progress>,
}

impl Inputs {
    pub(super) fn advances(&mut self, txn: TxnId, bookmark: Bookmark, from: Option<i64>, to: i64) {
        self.advances.insert(txn, Advance { bookmark, from, to });
    }

    /// From now on it is known that the transaction is committed.
    pub(super) fn committed(&mut self, now: Mono, txn: TxnId) -> Verdict {
        let Some(&new) = self.advances.get(&txn) else {
            return Ok(());
        };
        let progress = self.bookmarks.entry(new.bookmark).or_default();
        let overlaps = |old: &Advance| {
            let starts = old.from.zip(new.from);
            starts.is_some_and(|(one, other)| one.max(other) < old.to.min(new.to))
        };
        let twin = progress.committed.iter().find(|(.., old)| overlaps(old));
        if let Some((_, other, old)) = twin.filter(|_| !progress.is_misled) {
            let what = format!("{other} has committed {old:?}, and {txn} {new:?}");
            return Err((Rule::ExactlyOnce, what));
        }
        progress.committed.push((now, txn, new));
        Ok(())
    }

    /// OffsetFetch has answered. With `require_stable`, `times` are the time that binds it and the time of its request.
    pub(super) fn read(
        &mut self,
        bookmark: Bookmark,
        times: Option<(Mono, Mono)>,
        found: Option<(i64, TxnId)>,
    ) -> Verdict {
        if let Some((offset, txn)) = found {
            let advance = self.advances.get(&txn);
            if advance.is_none_or(|it| (it.bookmark, it.to) != (bookmark, offset)) {
                let what = format!("{bookmark} is {offset} by {txn}, which sent {advance:?}");
                return Err((Rule::CommitInvented, what));
            }
        }
        let Some((binding, asked)) = times else {
            return Ok(());
        };
        let offset = found.map_or(-1, |(offset, _)| offset);
        let progress = self.bookmarks.entry(bookmark).or_default();
        let mut committed = progress.committed.iter();
        let ahead = committed.find(|(known, _, it)| *known < binding && it.to > offset);
        if let Some((_, txn, advance)) = ahead.filter(|_| !progress.is_misled) {
            let what = format!(
                "{bookmark} is {offset}, but {txn} has committed {}",
                advance.to
            );
            return Err((Rule::PartialTransaction, what));
        }
        progress.is_misled |= binding < asked;
        Ok(())
    }

    /// No input was left out.
    pub(super) fn finish(&self) -> Verdict {
        for (bookmark, progress) in &self.bookmarks {
            let advances = progress.committed.iter();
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
        let committed = self.bookmarks.values().flat_map(|it| &it.committed);
        committed.filter(|(.., it)| it.from.is_some()).count() as u64
    }
}
