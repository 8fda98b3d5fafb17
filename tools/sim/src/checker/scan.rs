//! The whole of a partition, as it was found when all was over.

use chronik_model::Mono;
use rustc_hash::FxHashMap;

use super::excuse::Excuse;
use super::log::Log;
use super::records::Records;
use super::rule::{Rule, Violation};
use super::sends::{BatchId, name};
use crate::history::{Cleanup, Place, Value};

/// A partition from its start to its end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scan<'a> {
    pub(super) place: Place,
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
    pub(super) records: &'a [(i64, Value)],
}

impl Records {
    /// A partition was read from its start to its end, with nothing else going on.
    pub(super) fn scanned(&mut self, scan: &Scan<'_>) -> Result<(), Violation> {
        if self.is_going(scan.place) {
            return Ok(());
        }
        self.log(scan.place).scanned = true;
        self.check_end(scan.place, self.now, scan.high_watermark)?;
        // Its start was shown when the scan began, and may have moved since.
        self.check_asked(scan.place, scan.log_start)?;
        for (offset, value) in scan.records {
            self.see(scan.place, *offset, *value, Mono::MAX)?;
        }
        let log = &self.logs[&scan.place];
        self.check_nothing_lost(scan, log)?;
        self.check_unplaced(scan, log)?;
        self.check_whole(scan, log)?;
        self.check_copies(scan, log)
    }

    /// When all is over: every partition that something was acknowledged in was scanned.
    pub(super) fn finish(&self) -> Result<(), Violation> {
        for (place, log) in &self.logs {
            let is_missed = !log.is_empty() && !log.scanned;
            if is_missed && self.topics.contains_key(&place.topic) && !self.may_be_unread(*place) {
                let what = format!("nobody could read {} to its end", self.place_name(*place));
                return Err(self.broken(Rule::Unseen, what));
            }
        }
        let unseen = self.sends.iter().find(|batch| {
            let log = self.logs.get(&batch.place);
            batch.promised
                && log.is_none_or(|log| !log.scanned)
                && self.topics.contains_key(&batch.place.topic)
                && !self.may_be_unread(batch.place)
        });
        match unseen {
            Some(batch) => {
                let place = self.place_name(batch.place);
                let what = format!("nobody read {place}, which has acknowledged records");
                Err(self.broken(Rule::Unseen, what))
            }
            None => Ok(()),
        }
    }

    fn may_be_unread(&self, place: Place) -> bool {
        let is_offline = self.logs.get(&place).is_some_and(|log| log.is_offline);
        self.is_going(place) || self.excuses.grant(Excuse::OfflineAtDamage, is_offline)
    }

    /// Every record that was ever known from the log start on is there, but for what may be gone.
    fn check_nothing_lost(&self, scan: &Scan<'_>, log: &Log) -> Result<(), Violation> {
        let era = log.era(Mono::MAX);
        let newest = self.newest_of_keys(scan.place, log);
        let mut found = scan.records.iter().peekable();
        for (offset, known) in log.range(scan.log_start..) {
            while found.next_if(|(it, _)| *it < offset).is_some() {}
            if found.next_if(|(it, _)| *it == offset).is_some() {
                continue;
            }
            let newest = self
                .sends
                .key_of(known.value)
                .and_then(|it| newest.get(&it));
            let excuse = if newest.is_some_and(|newest| *newest > offset) {
                Some(Excuse::Superseded)
            } else if log.is_damaged(offset) || (newest.is_some() && hides_later(log, offset)) {
                Some(Excuse::DamagedBatch)
            } else {
                log.risk(offset, known, era)
            };
            if !excuse.is_some_and(|excuse| self.excuses.grant(excuse, true)) {
                return Err(self.lost(scan, offset, known.value));
            }
        }
        Ok(())
    }

    /// The highest known offset of each key, if the partition is compacted.
    fn newest_of_keys(&self, place: Place, log: &Log) -> FxHashMap<u8, i64> {
        if self.cleanup(place) != Cleanup::Compaction {
            return FxHashMap::default();
        }
        let known = log.range(..);
        let keyed = known.filter_map(|(offset, it)| Some((self.sends.key_of(it.value)?, offset)));
        keyed.collect()
    }

    fn lost(&self, scan: &Scan<'_>, offset: i64, value: Value) -> Violation {
        let batch = self.sends.find(value).map(|(id, _)| self.sends.get(id));
        let rule = if batch.is_some_and(|batch| batch.promised) {
            Rule::Lost
        } else {
            Rule::Withdrawn
        };
        let what = format!(
            "{} is gone from offset {offset} of {}, which now is {} to {}; {}",
            name(value),
            self.place_name(scan.place),
            scan.log_start,
            scan.high_watermark,
            batch.map_or_else(String::new, |batch| batch.story())
        );
        self.broken(rule, what)
    }

    /// What was acknowledged without an offset is somewhere.
    fn check_unplaced(&self, scan: &Scan<'_>, log: &Log) -> Result<(), Violation> {
        // Without its offset nobody knows whether it was deleted, compacted or damaged.
        let is_compacted = self.cleanup(scan.place) == Cleanup::Compaction;
        if scan.log_start > 0 || is_compacted || !log.damaged.is_empty() {
            return Ok(());
        }
        let lost = self.unplaced.iter().find(|id| {
            let batch = self.sends.get(**id);
            batch.place == scan.place && batch.copies.is_empty() && log.is_uncut_since(batch.sent)
        });
        match lost {
            Some(id) => {
                let batch = self.sends.get(*id);
                let what = format!(
                    "{} was acknowledged and is nowhere in {}; {}",
                    batch
                        .values
                        .first()
                        .map_or_else(String::new, |it| name(*it)),
                    self.place_name(scan.place),
                    batch.story()
                );
                Err(self.broken(Rule::Lost, what))
            }
            None => Ok(()),
        }
    }

    /// Offsets rise from the start to the end. Only compaction and damage leave any out.
    fn check_whole(&self, scan: &Scan<'_>, log: &Log) -> Result<(), Violation> {
        let place = || self.place_name(scan.place);
        let is_compacted = self.cleanup(scan.place) == Cleanup::Compaction;
        let offsets = scan.records.iter().map(|(offset, _)| *offset);
        let mut next = scan.log_start;
        for offset in offsets.chain([scan.high_watermark]) {
            if offset < next {
                let what = format!("offset {offset} of {} came where {next} was due", place());
                return Err(self.broken(Rule::NonMonotonic, what));
            }
            let empty = (next..offset).find(|it| !is_compacted && !log.is_damaged(*it));
            if let Some(empty) = empty {
                let (start, end) = (scan.log_start, scan.high_watermark);
                let what = format!(
                    "offset {empty} of {}, which is {start} to {end}, holds nothing",
                    place()
                );
                return Err(self.broken(Rule::Skipped, what));
            }
            next = offset + 1;
        }
        Ok(())
    }

    /// Batches are whole, in order, and there as often as they may.
    fn check_copies(&self, scan: &Scan<'_>, log: &Log) -> Result<(), Violation> {
        let mut copies: FxHashMap<BatchId, usize> = FxHashMap::default();
        let mut orders: FxHashMap<i64, (i16, u32)> = FxHashMap::default();
        let is_compacted = self.cleanup(scan.place) == Cleanup::Compaction;
        let mut current: Option<(BatchId, i64)> = None;
        for (at, (offset, value)) in scan.records.iter().enumerate() {
            let Some((id, index)) = self.sends.find(*value) else {
                continue;
            };
            let base = offset - i64::from(index);
            if current == Some((id, base)) || self.sends.get(id).place != scan.place {
                continue;
            }
            current = Some((id, base));
            let count = copies.entry(id).or_default();
            *count += 1;
            self.check_copy(scan, id, *count)?;
            if !is_compacted && !log.is_damaged(*offset) {
                self.check_batch(scan, at, base, id)?;
            }
            // A copy that was excused stands behind the first one, and maybe behind later batches.
            if *count <= self.sends.get(id).copies_allowed() {
                self.check_order(scan, id, *offset, &mut orders)?;
            }
        }
        Ok(())
    }

    fn check_copy(&self, scan: &Scan<'_>, id: BatchId, count: usize) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let allowed = batch.copies_allowed();
        // With a bucket the first copy may still be read, though the writer of the second did not know it.
        if count <= allowed || (count <= batch.copies.len() && !self.has_surplus(batch)) {
            return Ok(());
        }
        let rule = if allowed == 0 {
            Rule::Refused
        } else {
            Rule::Duplicate
        };
        let what = format!(
            "{} stands {count} times in {}; {}",
            batch
                .values
                .first()
                .map_or_else(String::new, |it| name(*it)),
            self.place_name(scan.place),
            batch.story()
        );
        Err(self.broken(rule, what))
    }

    /// From its first record at or behind the log start on, a batch is there to its end.
    fn check_batch(
        &self,
        scan: &Scan<'_>,
        at: usize,
        base: i64,
        id: BatchId,
    ) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let first = scan.log_start.max(base);
        let skipped = usize::try_from(first - base).unwrap_or(0);
        let expected = batch.values.iter().skip(skipped);
        let found = scan.records.get(at..).unwrap_or_default().iter();
        let same = expected.clone().zip(found).zip(first..);
        let length = same
            .take_while(|((expected, (offset, value)), due)| *expected == value && offset == due)
            .count();
        if length == expected.len() {
            return Ok(());
        }
        let what = format!(
            "of the batch at offset {base} of {}, {length} of {} records are there; {}",
            self.place_name(scan.place),
            expected.len(),
            batch.story()
        );
        Err(self.broken(Rule::Torn, what))
    }

    fn check_order(
        &self,
        scan: &Scan<'_>,
        id: BatchId,
        offset: i64,
        orders: &mut FxHashMap<i64, (i16, u32)>,
    ) -> Result<(), Violation> {
        let Some((producer, order)) = self.sends.get(id).order() else {
            return Ok(());
        };
        let Some(before) = orders.insert(producer, order) else {
            return Ok(());
        };
        if before < order {
            return Ok(());
        }
        let ((epoch, ordinal), (epoch_before, ordinal_before)) = (order, before);
        let what = format!(
            "batch {ordinal} of producer {producer} epoch {epoch} stands at offset {offset} of {}, \
             behind batch {ordinal_before} of epoch {epoch_before}",
            self.place_name(scan.place)
        );
        Err(self.broken(Rule::OutOfOrder, what))
    }
}

/// Whether damage lies behind this offset. It may hide the record for which compaction has taken this one.
fn hides_later(log: &Log, offset: i64) -> bool {
    log.damaged.iter().any(|offsets| offsets.end > offset)
}
