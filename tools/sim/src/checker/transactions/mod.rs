//! Whether transactions are atomic.
//!
//! Everything that clients see of a transaction is a sign of how it ended: the coordinator's answer, a record that is
//! visible, skipped or missing, an offset of a group. All signs of one transaction have to agree.

mod inputs;
mod stable;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::Mono;

use self::inputs::{Answer, Inputs};
use self::stable::Stability;
use super::excuse::Excuses;
use super::rule::{Rule, Violation};
use crate::history::{Acquired, Bookmark, CommittedRead, Deed, Part, TxnFact, TxnId, Written};

/// A broken rule and what was seen.
type Verdict = Result<(), (Rule, String)>;

/// What the world knows of the broker that has answered.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Answerer {
    /// The high watermark of this compacted partition when the broker died last, or 0.
    pub(super) forgotten: i64,
    /// The highest end that the partition has had in the bucket.
    pub(super) uploaded: i64,
}

/// What tells how a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// EndTxn was acknowledged, for a commit or not.
    Told(bool),
    Visible(Part, i64),
    Skipped(Part, i64),
    Missing(Part, i64),
    Offset(Bookmark),
}

impl Sign {
    const fn is_commit(self) -> bool {
        matches!(self, Self::Told(true) | Self::Visible(..) | Self::Offset(_))
    }

    fn words(self) -> String {
        match self {
            Self::Told(true) => "its commit is acknowledged".to_owned(),
            Self::Told(false) => "its abort is acknowledged".to_owned(),
            Self::Visible(part, at) => format!("its record at {at} of {part} is visible"),
            Self::Skipped(part, at) => format!("its record at {at} of {part} counts as aborted"),
            Self::Missing(part, at) => format!("its record at {at} of {part} is missing"),
            Self::Offset(bookmark) => format!("it has set {bookmark}"),
        }
    }
}

#[derive(Debug, Default)]
struct Txn {
    wants_commit: bool,
    /// The first sign of its end.
    end: Option<Sign>,
}

#[derive(Debug, Default)]
struct Log {
    /// The acknowledged records, by offset.
    records: BTreeMap<i64, Written>,
    stability: Stability,
    /// Offsets of the records that were visible when all was over.
    scanned: Option<BTreeSet<i64>>,
}

/// Checks that transactions are atomic.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    txns: BTreeMap<TxnId, Txn>,
    logs: BTreeMap<Part, Log>,
    inputs: Inputs,
    deeds: BTreeMap<Deed, u64>,
    now: Mono,
    pub(super) excuses: Excuses,
}

impl Transactions {
    /// Takes the next fact, with its time and its witness.
    pub(super) fn take(
        &mut self,
        at: Mono,
        fact: &TxnFact,
        answerer: Answerer,
    ) -> Result<(), Violation> {
        self.now = at;
        let verdict = self.fact(fact, answerer);
        verdict.map_err(|(rule, what)| Violation::new(rule, at, what))
    }

    /// A share group with `read_committed` has delivered these records.
    pub(super) fn delivered(&mut self, at: Mono, acquired: &Acquired) -> Result<(), Violation> {
        self.now = at;
        let mut signs = acquired.lent.iter().filter_map(|it| {
            let sign = Sign::Visible(acquired.part?, it.offset);
            Some((TxnId::of(it.value?), sign))
        });
        let verdict = signs.try_for_each(|(id, sign)| self.sign(id, sign));
        verdict.map_err(|(rule, what)| Violation::new(rule, at, what))
    }

    /// The history is over.
    pub(super) fn finish(&self) -> Result<(), Violation> {
        let mut logs = self.logs.iter();
        let verdict = logs.try_for_each(|(part, log)| self.has_newest_records(*part, log));
        let verdict = verdict.and_then(|()| self.inputs.finish());
        verdict.map_err(|(rule, what)| Violation::new(rule, self.now, what))
    }

    /// What was exercised; nothing in a run without transactions.
    pub(super) fn counts(&self, has_followers: bool) -> Vec<(&'static str, u64)> {
        if self.txns.is_empty() {
            return Vec::new();
        }
        let ends = self.txns.values().filter_map(|txn| txn.end);
        let committed = ends.clone().filter(|end| end.is_commit()).count() as u64;
        let mut counts = vec![
            ("transactions-committed", committed),
            ("transactions-aborted", ends.count() as u64 - committed),
            ("transactions-with-input", self.inputs.applied()),
        ];
        let deeds = Deed::ALL.into_iter();
        let deeds = deeds.filter(|(deed, _)| has_followers || *deed != Deed::ReadsFollower);
        counts.extend(deeds.map(|(deed, name)| (name, *self.deeds.get(&deed).unwrap_or(&0))));
        counts
    }

    fn fact(&mut self, fact: &TxnFact, answerer: Answerer) -> Verdict {
        match fact {
            TxnFact::Begins { txn, .. } => {
                self.txns.entry(*txn).or_default();
            }
            TxnFact::Wrote {
                part,
                base,
                records,
            } => self.wrote(*part, *base, records)?,
            TxnFact::Advances {
                txn,
                bookmark,
                from,
                to,
            } => self.inputs.advances(*txn, *bookmark, (*from, *to)),
            TxnFact::Commits(txn) => self.txns.entry(*txn).or_default().wants_commit = true,
            TxnFact::Ended { txn, committed } => self.sign(*txn, Sign::Told(*committed))?,
            TxnFact::Read(read) => self.read(read, &answerer)?,
            TxnFact::OffsetRead {
                bookmark,
                asked,
                is_stable,
                found,
            } => {
                if let Some((_, txn)) = found {
                    self.sign(*txn, Sign::Offset(*bookmark))?;
                }
                let answer = Answer {
                    binding: is_stable.then_some(*asked),
                    found: *found,
                };
                self.inputs.read(*bookmark, &answer)?;
            }
            TxnFact::Scanned { part, end, visible } => self.scanned(*part, *end, visible)?,
            TxnFact::Hangs(what) => return Err((Rule::Hanging, what.clone())),
            TxnFact::Did(deed) => *self.deeds.entry(*deed).or_default() += 1,
        }
        Ok(())
    }

    fn wrote(&mut self, part: Part, base: i64, records: &[Written]) -> Verdict {
        let log = self.logs.entry(part).or_default();
        for (offset, record) in (base..).zip(records) {
            log.stability.wrote(TxnId::of(record.value), offset);
            let known = log.records.entry(offset).or_insert(*record);
            if known != record {
                let what =
                    format!("{known:?} and {record:?} are acknowledged at {offset} of {part}");
                return Err((Rule::Inconsistent, what));
            }
        }
        Ok(())
    }

    fn sign(&mut self, id: TxnId, sign: Sign) -> Verdict {
        let txn = self.txns.entry(id).or_default();
        if sign.is_commit() && !txn.wants_commit {
            let what = format!("nobody has asked to commit {id}, but {}", sign.words());
            return Err((Rule::DirtyRead, what));
        }
        let Some(first) = txn.end else {
            txn.end = Some(sign);
            if sign.is_commit() {
                return self.inputs.committed(self.now, id);
            }
            return Ok(());
        };
        if first.is_commit() == sign.is_commit() {
            return Ok(());
        }
        let rule = match (first, sign) {
            (_, Sign::Told(_)) => Rule::DecisionChanged,
            (Sign::Told(false), _) => Rule::DirtyRead,
            _ => Rule::PartialTransaction,
        };
        let what = format!("{id}: {}, but {}", first.words(), sign.words());
        Err((rule, what))
    }

    fn read(&mut self, read: &CommittedRead, answerer: &Answerer) -> Verdict {
        let CommittedRead { part, stable, .. } = *read;
        let last = read.visible.last().max(read.skipped.last());
        if stable > read.high_watermark || last.is_some_and(|(offset, _)| *offset >= stable) {
            let what = format!(
                "{part} is stable up to {stable} of {}, and gives records up to {}",
                read.high_watermark, read.next
            );
            return Err((Rule::DirtyRead, what));
        }
        let log = self.logs.entry(part).or_default();
        log.stability.read(read, answerer);
        let mut signs = Vec::new();
        let mut unseen: BTreeMap<_, _> = log.records.range(read.position..read.next).collect();
        let mut stray = None;
        for (offset, value) in &read.visible {
            signs.push((*value, Sign::Visible(part, *offset)));
            if unseen.remove(offset).is_none_or(|it| it.value != *value) {
                stray = Some((offset, value));
            }
        }
        for (offset, value) in &read.skipped {
            signs.push((*value, Sign::Skipped(part, *offset)));
        }
        let unseen = unseen.into_iter().filter(|(_, it)| it.shared_key.is_none());
        signs.extend(unseen.map(|(offset, it)| (it.value, Sign::Missing(part, *offset))));
        for (value, sign) in signs {
            self.sign(TxnId::of(value), sign)?;
        }
        stray.map_or(Ok(()), |(offset, value)| {
            let what =
                format!("{value:?} is at {offset} of {part}, but was acknowledged elsewhere");
            Err((Rule::Duplicate, what))
        })
    }

    fn scanned(&mut self, part: Part, end: i64, visible: &[i64]) -> Verdict {
        let log = self.logs.entry(part).or_default();
        log.scanned = Some(visible.iter().copied().collect());
        if let Some((offset, record)) = log.records.range(end..).next() {
            let what = format!("{part} ends at {end}, but {record:?} was acknowledged at {offset}");
            return Err((Rule::Lost, what));
        }
        log.stability.check(part, &self.excuses)
    }

    /// Compaction leaves the newest committed record of each key.
    fn has_newest_records(&self, part: Part, log: &Log) -> Verdict {
        let Some(scanned) = &log.scanned else {
            return Ok(());
        };
        let mut newest = BTreeMap::new();
        for (offset, record) in &log.records {
            let id = TxnId::of(record.value);
            let end = self.txns.get(&id).and_then(|txn| txn.end);
            if let Some((key, end)) = record.shared_key.zip(end.filter(|it| it.is_commit())) {
                newest.insert(key, (*offset, id, end));
            }
        }
        let mut newest = newest.into_values();
        let gone = newest.find(|(offset, ..)| !scanned.contains(offset));
        gone.map_or(Ok(()), |(offset, id, end)| {
            let missing = Sign::Missing(part, offset).words();
            let what = format!(
                "{id}: {}, but {missing}, the newest of its key",
                end.words()
            );
            Err((Rule::PartialTransaction, what))
        })
    }
}
