//! One partition of the steady client. Its record number n has to stand at offset n, so the check needs no history.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_model::Mono;
use chronik_model::compression::Codec;

use crate::actor::ActorId;
use crate::checker::Rule;
use crate::client::catalog::Partition;
use crate::client::producer::ProducerSession;
use crate::client::values::{Found, write_value};
use crate::history::Value;

/// Records take turns with so many keys.
const KEYS: i64 = 16;
const VALUE_BYTES: u64 = 256;
const MOST_RECORDS_OF_A_BATCH: usize = 60;

/// A promise that is broken, and what was seen.
pub(super) type Broken = (Rule, String);

/// What the steady client has written to one partition, and read from it.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// Its place among all lanes.
    pub(super) number: u16,
    pub(super) topic: &'static str,
    pub(super) partition: i32,
    pub(super) is_compacted: bool,
    /// When each record without an acknowledgement was handed to the client.
    pub(super) waiting: VecDeque<Mono>,
    pub(super) acknowledged: i64,
    /// All records before this offset have been read.
    pub(super) read: i64,
    pub(super) log_start: i64,
    pub(super) wants_read: bool,
    /// The records of the batch that is being sent.
    pub(super) in_flight: usize,
}

impl Lane {
    /// The next batch. It is sent until it is acknowledged.
    pub(super) fn batch(&mut self, wall_ms: i64, session: &mut ProducerSession) -> Bytes {
        self.in_flight = self.waiting.len().min(MOST_RECORDS_OF_A_BATCH);
        let count = i32::try_from(self.in_flight).expect("a batch is small");
        let partition = Partition::named(self.topic, self.partition);
        let mut builder = session.batch(partition, count, Codec::None);
        let mut value = Vec::new();
        for offset in (self.acknowledged..).take(self.in_flight) {
            write_value(self.value(offset), VALUE_BYTES, &mut value);
            let key = (offset % KEYS).to_be_bytes();
            let appended = builder.append(wall_ms, Some(&key), Some(&value), &[]);
            appended.expect("a small record");
        }
        builder.finish().expect("a small batch").into()
    }

    /// The batch is acknowledged at this offset, or at -1. Returns when each of its records was handed to the client.
    pub(super) fn acknowledge(&mut self, at: i64) -> Result<impl Iterator<Item = Mono>, Broken> {
        if at >= 0 && at != self.acknowledged {
            let rule = if at < self.acknowledged {
                Rule::Lost
            } else {
                Rule::Duplicate
            };
            let what = format!("record {} is acknowledged at {at}", self.acknowledged);
            return Err(self.broken(rule, &what));
        }
        let count = std::mem::take(&mut self.in_flight);
        self.acknowledged += i64::try_from(count).unwrap_or(0);
        Ok(self.waiting.drain(..count))
    }

    /// Takes what a fetch from `position` has brought. Returns how many records compaction has taken from it.
    pub(super) fn take_read(&mut self, position: i64, found: &Found) -> Result<u64, Broken> {
        let (mut next, mut compacted) = (position, 0);
        for (offset, value) in &found.records {
            if *offset < next || *value != self.value(*offset) {
                let what = format!("{value:?} is read at {offset}, where {next} is next");
                return Err(self.broken(Rule::Inconsistent, &what));
            }
            compacted += self.pass_over(next, *offset)?;
            next = offset + 1;
        }
        let end = found.next_offset.map_or(next, |end| end.max(next));
        compacted += self.pass_over(next, end)?;
        if position == self.read {
            self.read = end;
        }
        Ok(compacted)
    }

    pub(super) fn broken(&self, rule: Rule, what: &str) -> Broken {
        (rule, format!("{}-{}: {what}", self.topic, self.partition))
    }

    /// These offsets are missing. Each needs a later record with its key.
    fn pass_over(&self, from: i64, until: i64) -> Result<u64, Broken> {
        let sent = self.acknowledged + i64::try_from(self.in_flight).unwrap_or(0);
        if from == until || (self.is_compacted && until + KEYS <= sent) {
            return Ok(until.abs_diff(from));
        }
        let what = format!("offsets {from}..{until} of {sent} are missing");
        Err(self.broken(Rule::Lost, &what))
    }

    const fn value(&self, offset: i64) -> Value {
        Value {
            actor: ActorId(self.number),
            number: offset.unsigned_abs(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of 20 records that were acknowledged, a fetch from 0 brings these, with the values of those.
    fn read(is_compacted: bool, records: &[(i64, i64)]) -> Result<u64, Rule> {
        let mut lane = Lane {
            is_compacted,
            acknowledged: 20,
            ..Lane::default()
        };
        let found = Found {
            records: records.iter().map(|it| (it.0, lane.value(it.1))).collect(),
            next_offset: records.last().map(|it| it.0 + 1),
        };
        lane.take_read(0, &found).map_err(|(rule, _)| rule)
    }

    #[test]
    fn only_a_record_with_a_successor_of_its_key_may_be_missing() {
        assert_eq!(read(false, &[(0, 0), (1, 1)]), Ok(0));
        assert_eq!(read(false, &[(0, 0), (2, 2)]), Err(Rule::Lost));
        assert_eq!(read(false, &[(0, 0), (1, 0)]), Err(Rule::Inconsistent));
        assert_eq!(read(true, &[(4, 4)]), Ok(4));
        assert_eq!(read(true, &[(5, 5)]), Err(Rule::Lost));
    }

    #[test]
    fn a_batch_is_acknowledged_right_behind_the_one_before() {
        let rule = |at| {
            let mut lane = Lane {
                acknowledged: 5,
                ..Lane::default()
            };
            lane.acknowledge(at).err().map(|(rule, _)| rule)
        };
        let expected = [Some(Rule::Lost), None, Some(Rule::Duplicate)];
        assert_eq!([4, 5, 6].map(rule), expected);
    }
}
