//! What a shard tells the quorum about sick nodes (rule S1): how long its records wait for the disk, whether that
//! is full, and whether a silent follower holds records back. Nothing is done for each record or for an idle partition.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_messages::{DiskLap, HealthSign, Message, QuorumInput, ShardId, micros};
use chronik_model::{Mono, NodeId, Now};
use chronik_storage::journal::SealedFrame;
use chronik_storage::request::DiskToken;
use chronik_storage::store::SegmentWork;

use super::ShardOutputs;
use super::leading::Leading;
use super::replicas::Replicas;

const LAP: Duration = Duration::from_millis(100);
/// A write or sync of a segment counts once it has taken this long. It is larger than a frame, and other nodes may have none.
const LONG_OPERATION: Duration = Duration::from_millis(250);
/// A read that takes this long was at the disk, and not in the page cache.
const COLD_READ: Duration = Duration::from_millis(10);
/// A follower holds records back that it has lacked for this long.
const HOLDING: Duration = Duration::from_millis(150);

/// Times the frames of a shard, from their first record until they are durable.
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// The cluster demotes nodes, and this shard has a partition with several replicas.
    is_on: bool,
    /// When the open frame was begun.
    opened: Option<Mono>,
    /// The same of each frame under way, with its bytes; oldest first.
    sealed: VecDeque<(Mono, u64)>,
    /// The oldest write or sync of a segment that an acknowledgement waits for, and since when it is that.
    awaited: Option<(DiskToken, Mono)>,
    /// One that was the newest of those, and when. It shows how long their queue is.
    timed: Option<(DiskToken, Mono)>,
    lap: Lap,
    /// What was done for segments when the last lap ended.
    done: Option<SegmentWork>,
    /// When the lap ends; `None` while nothing is written.
    pub(super) due: Option<Mono>,
    /// What the quorum was told last.
    is_full: bool,
}

/// The frames that became durable in one lap, and the reads. A frame weighs as much as it took: so many more records met it.
#[derive(Debug, Default)]
struct Lap {
    sum_us: u64,
    squares: u64,
    bytes: u64,
    read_bytes: u64,
    segment_wait: Duration,
}

impl Stopwatch {
    pub(super) fn sealed(&mut self, frames: &[SealedFrame]) {
        if let Some(opened) = self.opened.take() {
            for frame in frames {
                self.sealed
                    .push_back((opened, frame.operation_bytes as u64));
            }
        }
    }

    /// A frame is durable, and `under_way` are left. The oldest ones may be from before the watch was on.
    pub(super) fn committed(&mut self, now: Mono, under_way: usize) {
        if self.sealed.len() > under_way
            && let Some((opened, bytes)) = self.sealed.pop_front()
        {
            let took_us = u64::from(micros(now.since(opened)).max(1));
            self.lap.bytes += bytes;
            self.lap.sum_us += took_us;
            self.lap.squares = self.lap.squares.saturating_add(took_us * took_us);
        }
    }

    /// A read for a Fetch is back. A disk that serves it has that much less time for records.
    pub(super) fn read(&mut self, now: Mono, took: Duration, bytes: u64) {
        if took >= COLD_READ && self.is_on {
            self.lap.read_bytes += bytes;
            self.due.get_or_insert(now + LAP);
        }
    }

    fn frame_is_open(&mut self, now: Mono) {
        self.opened.get_or_insert(now);
        self.due.get_or_insert(now + LAP);
    }

    /// What the lap has shown, if it is over. A frame that is still under way counts with its age.
    fn end_lap(
        &mut self,
        now: Mono,
        segments: impl FnOnce() -> (SegmentWork, u64),
    ) -> Option<HealthSign> {
        self.due.take_if(|due| *due <= now)?;
        let lap = std::mem::take(&mut self.lap);
        let mean = lap.squares.checked_div(lap.sum_us);
        let oldest = self.sealed.front().map(|it| it.0).or(self.opened);
        let wait = mean.map(Duration::from_micros);
        let of_segment = self.awaited.map(|(_, since)| now.since(since));
        let wait = wait
            .max(oldest.map(|opened| now.since(opened)))
            .max(of_segment.filter(|it| *it >= LONG_OPERATION));
        let is_busy = wait.or(of_segment).is_some() || lap.read_bytes > 0;
        self.due = is_busy.then(|| now + LAP);
        self.due?;
        let (done, of_segments) = segments();
        let before = self.done.replace(done).unwrap_or(done);
        let timed = self.timed.map(|(_, since)| now.since(since));
        Some(HealthSign::Disk(DiskLap {
            wait: wait.unwrap_or_default(),
            segment_wait: lap.segment_wait.max(timed.unwrap_or_default()),
            durable_bytes: lap.bytes + done.synced_bytes - before.synced_bytes,
            read_bytes: lap.read_bytes,
            segment_files: done.files - before.files,
            queued_bytes: self.sealed.iter().map(|it| it.1).sum::<u64>() + of_segments,
        }))
    }

    fn note_awaited(
        &mut self,
        now: Mono,
        token: Option<DiskToken>,
        newest: impl FnOnce() -> Option<DiskToken>,
    ) {
        if token != self.awaited.map(|it| it.0) {
            if let Some((_, since)) = self
                .timed
                .take_if(|it| token.is_none_or(|oldest| it.0 < oldest))
            {
                self.lap.segment_wait = self.lap.segment_wait.max(now.since(since));
            }
            self.timed = self.timed.or_else(|| Some((newest()?, now)));
            self.awaited = token.map(|token| (token, now));
            self.due = self.due.or_else(|| token.map(|_| now + LAP));
        }
    }

    /// Switches the watch on or off, as a view says.
    pub(super) fn switch(&mut self, is_on: bool) {
        if is_on {
            self.is_on = true;
        } else {
            let is_full = self.is_full;
            *self = Self {
                is_full,
                ..Self::default()
            };
        }
    }

    /// What follows from any input.
    #[inline]
    pub(super) fn watch_disk(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        shard: ShardId,
        out: &mut ShardOutputs,
    ) {
        if !self.is_on || replicas.store.offline().is_some() {
            self.due = None;
            return;
        }
        if replicas.store.wants_commit() {
            self.frame_is_open(now);
        }
        let store = &replicas.store;
        self.note_awaited(now, store.oldest_awaited(), || store.newest_awaited());
        let is_full = replicas.store.is_short_of_space();
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            tell(HealthSign::Full(shard, is_full), out);
        }
        if let Some(sign) = self.end_lap(now, || store.segment_work()) {
            tell(sign, out);
        }
    }
}

impl Leading {
    /// Tells the quorum if a high watermark waits for the node.
    pub(super) fn look_for_waits(
        &self,
        now: Now,
        replicas: &Replicas,
        node_id: NodeId,
        out: &mut ShardOutputs,
    ) {
        let restless = self.restless.iter();
        let mut slots = restless.filter_map(|it| replicas.led_slot(*it));
        let is_held = slots.any(|slot| {
            let leader_end = replicas.held_log(slot).replicable_end();
            let mut followers = replicas.led(slot).replica.arrears(now.mono);
            followers.any(|(member, end, behind)| {
                let is_awaited = member.node_id == node_id && member.is_in_sync;
                is_awaited && end < Some(leader_end) && behind >= HOLDING
            })
        });
        if is_held {
            tell(HealthSign::HeldBack(node_id), out);
        }
    }
}

fn tell(sign: HealthSign, out: &mut ShardOutputs) {
    out.messages
        .push(Message::Quorum(QuorumInput::Health(sign)));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: i64) -> Mono {
        Mono(0).plus_ms(ms)
    }

    fn wait_ms(watch: &mut Stopwatch, ms: i64) -> Option<u128> {
        let HealthSign::Disk(lap) = watch.end_lap(at(ms), Default::default)? else {
            panic!("a lap tells of the disk");
        };
        Some(lap.wait.as_millis())
    }

    fn begins(watch: &mut Stopwatch, ms: i64) {
        watch.frame_is_open(at(ms));
        watch.sealed.extend(watch.opened.take().map(|at| (at, 1)));
    }

    #[test]
    fn a_lap_shows_what_most_records_met_and_an_idle_watch_stops() {
        let mut watch = Stopwatch::default();
        for ms in 0..20 {
            begins(&mut watch, ms);
            watch.committed(at(ms + 1), 0);
        }
        begins(&mut watch, 20);
        assert_eq!(wait_ms(&mut watch, 99), None);
        watch.committed(at(100), 0);
        assert_eq!(wait_ms(&mut watch, 100), Some(64));
        assert_eq!((wait_ms(&mut watch, 200), watch.due), (None, None));
    }

    #[test]
    fn a_write_that_hangs_counts_with_its_age() {
        let mut watch = Stopwatch::default();
        begins(&mut watch, 0);
        // One from before the watch was on.
        watch.committed(at(1), 1);
        let laps = [100, 200].map(|ms| wait_ms(&mut watch, ms));
        assert_eq!(laps, [Some(100), Some(200)]);
    }

    #[test]
    fn so_does_the_sync_of_batches_that_bypass_the_journal() {
        let mut watch = Stopwatch::default();
        watch.note_awaited(at(0), Some(DiskToken(1)), || Some(DiskToken(1)));
        let laps = [100, 200, 300, 400].map(|ms| wait_ms(&mut watch, ms));
        assert_eq!(laps, [0, 0, 300, 400].map(Some));
        watch.note_awaited(at(450), None, || None);
        assert_eq!((wait_ms(&mut watch, 500), watch.due), (None, None));
    }

    #[test]
    fn many_short_operations_on_segments_are_a_queue() {
        let mut watch = Stopwatch::default();
        for token in 0..9 {
            let oldest = Some(DiskToken(token));
            let now = at(10 * token.cast_signed());
            watch.note_awaited(now, oldest, || Some(DiskToken(token + 5)));
        }
        let Some(HealthSign::Disk(lap)) = watch.end_lap(at(100), || (SegmentWork::default(), 7))
        else {
            panic!("a lap tells of the disk");
        };
        let times = [lap.wait, lap.segment_wait].map(|it| it.as_millis());
        assert_eq!((times, lap.queued_bytes), ([0, 60], 7));
    }
}
