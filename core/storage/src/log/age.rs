//! The age of records, as far as it is known without reading them.

use std::ops::Range;

use chronik_model::Offset;

use super::PartitionLog;
use super::segment::{Segment, TailRun};

/// What is known of the largest timestamp in a log without reading it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Newest {
    /// There is a record with this timestamp in ms, or a larger one, if there is one with any.
    pub(crate) least_ms: i64,
    /// There may be larger ones.
    pub(crate) is_sought: bool,
}

impl PartitionLog {
    /// Where the search for the record with the largest timestamp begins.
    #[must_use]
    pub fn newest(&self) -> Newest {
        // Of a segment that the log start lies in, the newest record may have been deleted, and others not.
        let keeps_newest = |segment: &&Segment| segment.max_timestamp_offset >= self.local_start;
        let kept = self.segments.iter().filter(keeps_newest);
        let times = kept.map(|segment| segment.max_timestamp_ms);
        Newest {
            least_ms: times.fold(0, i64::max),
            is_sought: !self.segments.iter().all(|segment| keeps_newest(&segment)),
        }
    }

    /// The batches at and behind `end` are gone. If the largest timestamp of a segment went with them, the largest that is
    /// left has to be searched for.
    pub(crate) fn forget_newest_from(&mut self, end: Offset) {
        for segment in &mut self.segments {
            if segment.max_timestamp_offset >= end && segment.max_timestamp_ms != i64::MIN {
                segment.max_timestamp_offset = GONE;
            }
        }
    }

    /// The offsets of each segment that has a [date](Segment::seen_ms), with that time in ms.
    pub fn arrivals(&self) -> impl Iterator<Item = (Range<Offset>, i64)> {
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset);
        let segments = self.segments.iter().zip(ends.chain([self.log_end]));
        segments.filter_map(|(it, end)| Some((it.base_offset..end, it.seen_ms?)))
    }

    /// The latest time in ms from which retention counts for a segment, as seen at `now_ms`.
    #[must_use]
    pub fn counted_from_ms(&self, now_ms: i64) -> Option<i64> {
        let times = self.segments.iter().filter_map(|it| it.newest_ms(now_ms));
        times.max()
    }

    /// Gives the segment that holds `offset` a date that was stored, unless that offset is gone.
    pub(crate) fn restore_arrival(&mut self, offset: Offset, seen_ms: i64) {
        let holder = self.segment_of(offset).map(|it| it.base_offset);
        let holder = holder.filter(|base| (*base..self.log_end).contains(&offset));
        if let Some(segment) = holder.and_then(|base| self.segment_mut(base)) {
            segment.seen_ms = segment.seen_ms.max(Some(seen_ms));
            self.stores_arrivals = true;
        }
    }

    /// A time in ms that the record at `offset`, or the next one there is, is not younger than.
    /// Nothing is read from disk for it. In memory it is the largest timestamp of the record's batch.
    /// In a segment it is the largest timestamp before the next index entry, and where the index is
    /// not in memory (it is loaded when somebody reads the segment) that of the whole segment.
    ///
    /// `None` at the end of the log, and where no batch has a timestamp.
    #[must_use]
    pub fn time_bound(&self, offset: Offset) -> Option<i64> {
        let offset = offset.max(self.local_start);
        if offset >= self.log_end {
            return None;
        }
        let time = if offset >= self.tail_start() {
            let run = self.tail.readable(offset).next();
            let mut batches = run.into_iter().flat_map(TailRun::batches);
            let batch = batches.find(|(_, batch)| batch.header().last_offset() >= offset);
            // What is not in the tail either is in flight.
            batch.map_or_else(
                || self.last_timestamp_ms(),
                |(_, batch)| batch.header().max_timestamp(),
            )
        } else {
            self.segment_of(offset)
                .map_or(NO_TIME, |segment| segment_bound(segment, offset))
        };
        (time >= 0).then_some(time)
    }
}

fn segment_bound(segment: &Segment, offset: Offset) -> i64 {
    let known = segment.index.time_behind(offset);
    known.map_or(segment.max_timestamp_ms, |known| {
        known.min(segment.max_timestamp_ms)
    })
}

const NO_TIME: i64 = -1;
/// Lies before every log start, like a batch that was deleted.
const GONE: Offset = Offset(-1);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::LogConfig;
    use crate::log::placement::NewBatch;
    use chronik_model::batch::{BatchBuilder, BatchHeader, BatchMut, BatchSpec};
    use chronik_model::{LeaderEpoch, LogId, PartitionIndex, TopicId, TopicPartition};

    /// Segments of 40,000 bytes, batches of two records and some 5,000 bytes, a second apart.
    fn log(batches: i64, in_memory_from: i64) -> PartitionLog {
        let config = LogConfig {
            segment_bytes: 40_000,
            ..LogConfig::UNKNOWN
        };
        let partition = TopicPartition {
            topic_id: TopicId([1; 16]),
            partition: PartitionIndex(0),
        };
        let mut log = PartitionLog::new(LogId(1), partition, "t".into(), config);
        for index in 0..batches {
            let mut builder = BatchBuilder::new(BatchSpec::default());
            for half in [0, 400] {
                let value = vec![b'x'; 2500];
                let time = index * 1000 + half;
                builder.append(time, None, Some(&value), &[]).unwrap();
            }
            let mut bytes = builder.finish().unwrap();
            let mut batch = BatchMut::new(&mut bytes).unwrap();
            batch.assign(Offset(index * 2), LeaderEpoch(0));
            let header = BatchHeader::parse(&bytes).unwrap();
            let placement = log.place(&NewBatch::stored(&header));
            if index >= in_memory_from {
                log.tail.push_committed(placement.holding(bytes.into()));
            }
        }
        log
    }

    #[test]
    fn nothing_is_said_to_be_older_than_it_is() {
        let check = |mut log: PartitionLog, forgotten: bool, offset: i64, expected| {
            if forgotten {
                for segment in &mut log.segments {
                    segment.index = crate::log::index::SegmentIndex::default();
                }
            }
            assert_eq!(log.time_bound(Offset(offset)), expected, "{offset}");
        };
        // From memory: the batch's own.
        check(log(20, 10), false, 20, Some(10_400));
        check(log(20, 10), false, 39, Some(19_400));
        check(log(20, 10), false, 40, None);
        // From the index: every batch has an entry behind it but the last of the segment.
        check(log(20, 10), false, 0, Some(400));
        check(log(20, 10), false, 3, Some(1_400));
        // From the segment: its newest batch.
        check(log(20, 10), true, 0, Some(6_400));
        check(log(20, 10), true, 14, Some(13_400));
        // In flight: the newest.
        check(log(20, 20), true, 38, Some(19_400));
    }

    #[test]
    fn a_truncation_takes_back_the_largest_timestamp() {
        // A segment has 14 records.
        for (end, least_ms, is_sought) in [(28, 13_400, false), (26, 6_400, true)] {
            let mut log = log(20, 0);
            log.truncate_to(Offset(end));
            let expected = Newest {
                least_ms,
                is_sought,
            };
            assert_eq!(log.newest(), expected, "{end}");
        }
    }

    #[test]
    fn what_was_deleted_counts_as_the_first_record_kept() {
        let mut log = log(20, 10);
        log.local_start = Offset(4);
        assert_eq!(log.time_bound(Offset(0)), log.time_bound(Offset(4)));
        assert_eq!(log.time_bound(Offset(0)), Some(2_400));
    }
}
