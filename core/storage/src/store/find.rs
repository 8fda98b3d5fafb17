//! Finding a record by its timestamp: in the tail where it is in memory, in segments where it is not.

use chronik_model::{LogId, Offset};

use super::read::IndexLookup;
use super::{Completion, LogStore, Pending};
use crate::log::segment::{IndexState, TailRun};
use crate::log::{LogSlot, Newest, PartitionLog, SegmentId};
use crate::request::DiskOp;
use crate::select::{Boundary, Offsets, TimestampHit, TimestampQuery, timestamp_in_batch};

impl LogStore {
    /// Finds the first record at or after a timestamp, below `bound`. A disk operation may be
    /// requested instead.
    ///
    /// # Errors
    /// [`OnDisk`] when the answer comes later.
    pub fn find_timestamp(
        &mut self,
        slot: LogSlot,
        timestamp_ms: i64,
        bound: Offset,
        ticket: u64,
    ) -> Result<Option<TimestampHit>, OnDisk> {
        self.find((slot, ticket), (timestamp_ms, false), bound)
    }

    /// Finds the first of the records with the largest timestamp, like [`LogStore::find_timestamp`]. `bound` is the end
    /// that the log had when it was asked for its [newest](PartitionLog::newest).
    ///
    /// # Errors
    /// [`OnDisk`] when the answer comes later.
    pub fn find_newest(
        &mut self,
        slot: LogSlot,
        newest: Newest,
        bound: Offset,
        ticket: u64,
    ) -> Result<Option<TimestampHit>, OnDisk> {
        let time = (newest.least_ms, newest.is_sought);
        self.find((slot, ticket), time, bound)
    }

    fn find(
        &mut self,
        (slot, ticket): (LogSlot, u64),
        (timestamp_ms, newest): (i64, bool),
        bound: Offset,
    ) -> Result<Option<TimestampHit>, OnDisk> {
        let log = self.held(slot);
        let query = TimestampQuery {
            timestamp_ms,
            newest,
            from: log.local_start,
            bound,
            start: Boundary {
                position: 0,
                offset: log.local_start,
            },
            end_position: 0,
            offsets: Offsets::Dense,
        };
        self.look_behind(slot, None, &query, ticket)
    }

    /// Looks for a timestamp in the segments behind `after`.
    pub(super) fn look_behind(
        &mut self,
        slot: LogSlot,
        after: Option<Offset>,
        query: &TimestampQuery,
        ticket: u64,
    ) -> Result<Option<TimestampHit>, OnDisk> {
        let log = self.held(slot);
        for segment in &log.segments {
            let base = segment.base_offset;
            let holds = segment.max_timestamp_ms >= query.timestamp_ms && base < query.bound;
            if !holds || after.is_some_and(|after| base <= after) {
                continue;
            }
            if segment.index_state == IndexState::OnDisk {
                let query = *query;
                let question = IndexLookup::Timestamp { after, query };
                self.load_index(slot, segment.id(), question, ticket);
                return Err(OnDisk);
            }
            let start = if query.newest {
                segment.index.floor(query.from, base)
            } else {
                segment.index.floor_of_time(query.timestamp_ms, base)
            };
            let query = TimestampQuery {
                start,
                end_position: segment.written_bytes,
                offsets: log.offsets_of(segment),
                ..*query
            };
            if remembers(log, base, query.start.position) || query.end_position == 0 {
                match in_tail(log, base, query.start.position, &query) {
                    Some(hit) => return Ok(Some(hit)),
                    None => continue,
                }
            }
            let newest_in_memory = query
                .newest
                .then(|| in_tail(log, base, query.end_position, &query))
                .flatten();
            let timestamp_ms = newest_in_memory.map_or(query.timestamp_ms, |hit| hit.timestamp_ms);
            let query = TimestampQuery {
                timestamp_ms,
                ..query
            };
            let pending = Pending::Timestamp {
                slot,
                log_id: log.log_id,
                segment: segment.id(),
                query,
                rest_in_memory: log.written_end() < query.bound,
                newest_in_memory,
                ticket,
            };
            let file = log.file_of(segment.id());
            self.request(DiskOp::FindTimestamp { file, query }, pending);
            return Err(OnDisk);
        }
        Ok(None)
    }

    /// A segment's file had no record for a timestamp: goes on in memory and in later segments.
    pub(super) fn look_on(
        &mut self,
        (slot, log_id, id): (LogSlot, LogId, SegmentId),
        query: &TimestampQuery,
        rest_in_memory: bool,
        ticket: u64,
    ) -> Option<Completion> {
        let base = id.base_offset;
        let mut found = None;
        if let Some(log) = self.same_log(slot, log_id) {
            let known = log.segment(id);
            let has_grown = known.is_some_and(|known| known.written_bytes > query.end_position);
            let after = if known.is_none() {
                // Compaction has put another segment in its place: the search begins anew.
                None
            } else if rest_in_memory && has_grown && !remembers(log, base, query.end_position) {
                // The rest was written and let go of meanwhile.
                Some(base - 1)
            } else {
                found = in_tail(log, base, query.end_position, query);
                Some(base)
            };
            if found.is_none() {
                found = self.look_behind(slot, after, query, ticket).ok()?;
            }
        }
        let result = Ok(found);
        Some(Completion::Timestamp { ticket, result })
    }
}

/// Whether all from one byte of a segment on is in memory.
fn remembers(log: &PartitionLog, segment: Offset, position: u64) -> bool {
    let first = log.tail.iter().next();
    first.is_some_and(|first| (first.segment, first.position) <= (segment, position))
}

/// Finds a timestamp among the batches in memory of one segment, from byte `position` on.
fn in_tail(
    log: &PartitionLog,
    segment: Offset,
    position: u64,
    query: &TimestampQuery,
) -> Option<TimestampHit> {
    let batches = || {
        let runs = log.tail.iter().filter(|run| run.segment == segment);
        let batches = runs.flat_map(TailRun::batches);
        batches.filter(|(at, _)| *at >= position)
    };
    let mut query = *query;
    if query.newest {
        query = query.above(batches().map(|(_, batch)| *batch.header()));
    }
    let mut found = None;
    for (_, batch) in batches() {
        // Only what may hold the record is checked and unpacked: others wait for this thread.
        if !query.may_be_in(batch.header()) {
            continue;
        }
        let Ok(Some(hit)) = timestamp_in_batch(batch.bytes(), &query) else {
            continue;
        };
        found = Some(hit);
        if !query.newest {
            break;
        }
        query.timestamp_ms = hit.timestamp_ms.saturating_add(1);
    }
    found
}

/// The answer comes as a completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OnDisk;
