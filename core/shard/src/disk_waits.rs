//! Requests that wait for the disk: Fetch and ShareFetch for records, ListOffsets for a time, DeleteRecords for the journal.
//!
//! An operation that is at the disk can not be taken back, and a disk that hangs gives no error. So the request is answered
//! without it, and its result is dropped when it comes (rule L9).

use std::time::Duration;

use chronik_model::{ErrorCode, Mono, TopicPartition, mutant};

use super::{Shard, ShardOutputs};

/// A request waits this long for a disk that finishes no read. Kafka's clients give up after 30 s. While reads finish it
/// keeps its place: its repetition would queue behind it, and never get its turn either.
const PATIENCE: Duration = Duration::from_secs(20);
/// It waits this long at most where another node may lead by now. A disk that works still serves the consumers of a leader that has resigned.
const SHORT_PATIENCE: Duration = Duration::from_secs(1);
/// How often the requests are looked at.
const LOOK: Duration = Duration::from_millis(250);

/// One request's wait for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskWait {
    /// The partition.
    pub partition: TopicPartition,
    /// When it began.
    pub since: Mono,
}

/// Says whether a wait ends, and with which error.
pub(crate) type Verdict<'a> = &'a dyn Fn(DiskWait) -> Option<ErrorCode>;

impl Shard {
    /// All requests that wait for the disk, in no order.
    pub fn disk_waits(&self) -> impl Iterator<Item = DiskWait> {
        (self.reads.disk_waits())
            .chain(self.lookups.disk_waits())
            .chain(self.controls.disk_waits())
    }

    /// Sees to it that the requests which wait are looked at.
    #[inline]
    pub(super) fn time_disk_waits(&mut self, now: Mono) {
        let has_waits = self.disk_waits().next().is_some();
        self.disk_waits_due = has_waits.then(|| self.disk_waits_due.unwrap_or(now + LOOK));
    }

    /// The disk has finished a read for a Fetch.
    pub(super) fn time_read(&mut self, now: Mono, ticket: u64, bytes: u64) {
        self.last_read_at = now;
        if let Some(began) = self.reads.began(ticket) {
            self.stopwatch.read(now, now.since(began), bytes);
        }
    }

    /// Has them looked at before this step ends.
    pub(super) const fn hurry_disk_waits(&mut self) {
        self.disk_waits_due = Some(Mono(0));
    }

    /// Answers the requests that have waited for too long.
    #[inline]
    pub(super) fn expire_disk_waits(&mut self, now: Mono, out: &mut ShardOutputs) {
        if self.disk_waits_due.take_if(|due| *due <= now).is_none() || mutant!(DiskWaitsNeverEnd) {
            return;
        }
        // A Fetch is answered as a whole, so one partition that this node keeps would hold back all others.
        let (patience, error) = match self.successors().is_empty() {
            true if now.since(self.last_read_at) < PATIENCE => return,
            true => (PATIENCE, ErrorCode::KafkaStorageError),
            false => (SHORT_PATIENCE, ErrorCode::NotLeaderOrFollower),
        };
        let verdict = |wait: DiskWait| (now.since(wait.since) >= patience).then_some(error);
        self.end_disk_waits(&verdict, out);
    }

    /// Answers the requests for which `verdict` has an error.
    pub(super) fn end_disk_waits(&mut self, verdict: Verdict<'_>, out: &mut ShardOutputs) {
        self.reads.end_disk_waits(verdict, out);
        self.lookups.end_disk_waits(verdict, out);
        self.controls.end_disk_waits(verdict, out);
    }
}

/// The keys of the waits that end, with their errors. They are sorted, so that no order of a hash table shows.
pub(crate) fn ended(
    waits: impl Iterator<Item = (u64, DiskWait)>,
    verdict: Verdict<'_>,
) -> Vec<(u64, ErrorCode)> {
    let mut ended = Vec::from_iter(waits.filter_map(|(key, it)| Some((key, verdict(it)?))));
    ended.sort_unstable_by_key(|(key, _)| *key);
    ended
}
