//! A record is seen at an offset: whether it may stand there, and how many copies of its batch there are.

use chronik_model::Mono;

use super::excuse::Excuse;
use super::log::{Era, Seen};
use super::records::Records;
use super::rule::{Rule, Violation};
use super::sends::{Batch, BatchId, name};
use crate::history::{Place, Value};

impl Records {
    /// A record stands at an offset, as somebody was told who asked at that time.
    pub(super) fn see(
        &mut self,
        place: Place,
        offset: i64,
        value: Value,
        asked: Mono,
    ) -> Result<(), Violation> {
        let era = self.log(place).era(asked);
        match self.log(place).see(offset, value, era) {
            Seen::Before | Seen::Stale => Ok(()),
            Seen::Other(other) => {
                let what = format!(
                    "offset {offset} of {} holds {} and {}",
                    self.place_name(place),
                    name(other),
                    name(value)
                );
                Err(self.broken(Rule::Inconsistent, what))
            }
            Seen::New => self.new_record(place, offset, value, era),
            Seen::Replaces(gone, excuse) => {
                self.excuses.grant(excuse, true);
                for (offset, value) in gone {
                    self.forget_copy(offset, value);
                }
                self.new_record(place, offset, value, era)
            }
        }
    }

    /// A record is seen for the first time: may it be there?
    fn new_record(
        &mut self,
        place: Place,
        offset: i64,
        value: Value,
        era: Era,
    ) -> Result<(), Violation> {
        let Some((id, index)) = self.sends.find(value) else {
            let place = self.place_name(place);
            let what = format!("nobody sent {} at offset {offset} of {place}", name(value));
            return Err(self.broken(Rule::Unsent, what));
        };
        let batch = self.sends.get(id);
        if batch.place != place {
            return self.check_stray(place, offset, value, id);
        }
        let base = offset - i64::from(index);
        if batch.copies.contains(&base) {
            return Ok(());
        }
        // In a cluster the batch may have waited on its way, and reached a later leader.
        if !self.has_followers {
            let sent = batch.sent;
            let log = self.log(place);
            log.survived(offset, log.era(sent), era);
        }
        self.forget_what_may_be_gone(place, id, era);
        self.sends.get_mut(id).copies.push(base);
        let batch = self.sends.get(id);
        if !self.has_surplus(batch) {
            return Ok(());
        }
        let rule = if batch.copies_allowed() == 0 {
            Rule::Refused
        } else {
            Rule::Duplicate
        };
        let what = format!(
            "{} stands at offset {offset} of {}, its batch begins at {:?}; {}",
            name(value),
            self.place_name(place),
            batch.copies,
            batch.story()
        );
        Err(self.broken(rule, what))
    }

    /// Whether a batch was seen more often than it may be there. A leader that has begun anew behind a copy can not
    /// recognize the repeated batch by its sequence, so the copy that this leader writes does not count.
    pub(super) fn has_surplus(&self, batch: &Batch) -> bool {
        let allowed = batch.copies_allowed();
        if batch.copies.len() <= allowed {
            return false;
        }
        if !batch.is_idempotent() || !batch.is_in_doubt() {
            return true;
        }
        let length = i64::try_from(batch.values.len()).unwrap_or(0);
        let mut copies = batch.copies.clone();
        copies.sort_unstable();
        let pairs = copies.iter().zip(copies.iter().skip(1));
        let excused = pairs.filter(|(earlier, later)| {
            **earlier + length <= self.leaders.known_to_writer(batch.place, **later)
        });
        let is_excused = copies.len() - excused.count() <= allowed;
        !self.excuses.grant(Excuse::StoredAnew, is_excused)
    }

    /// A retry by name may reach the topic's next life, if it was under way when the last one ended.
    fn check_stray(
        &self,
        place: Place,
        offset: i64,
        value: Value,
        id: BatchId,
    ) -> Result<(), Violation> {
        let batch = self.sends.get(id);
        let (here, there) = (
            self.topics.get(&place.topic),
            self.topics.get(&batch.place.topic),
        );
        let same_name = here.is_some() && here.map(|it| &it.name) == there.map(|it| &it.name);
        let ended = there.and_then(|topic| topic.going);
        let partition = place.partition == batch.place.partition;
        let strays = same_name && partition && ended.is_some_and(|time| batch.may_stray(time));
        if self.excuses.grant(Excuse::StrayRetry, strays) {
            return Ok(());
        }
        let what = format!(
            "{} stands at offset {offset} of {} and was sent to {}; {}",
            name(value),
            self.place_name(place),
            self.place_name(batch.place),
            batch.story()
        );
        Err(self.broken(Rule::Unsent, what))
    }

    /// Copies that a power cut may have taken do not count when others are found.
    fn forget_what_may_be_gone(&mut self, place: Place, id: BatchId, era: Era) {
        let log = self.logs.get(&place);
        if let Some(log) = log.filter(|_| era > 0) {
            let copies = &mut self.sends.get_mut(id).copies;
            copies.retain(|base| !log.may_be_gone(*base, era));
        }
    }

    fn forget_copy(&mut self, offset: i64, value: Value) {
        if let Some((id, index)) = self.sends.find(value) {
            let base = offset - i64::from(index);
            self.sends.get_mut(id).copies.retain(|copy| *copy != base);
        }
    }
}
