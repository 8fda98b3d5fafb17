//! Fetch: read what is there, watch what is not.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_messages::{FetchPart, FetchParts, FetchedPart, Piece, ShardReply, Ticket, error_code};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::AbortedTransaction;
use chronik_replication::Position;
use chronik_storage::LogSlot;
use chronik_storage::disk::DiskError;
use chronik_storage::log::transactions;
use chronik_storage::request::FileRange;
use chronik_storage::select::Selected;
use chronik_storage::store::{ReadOutcome, ReadRequest};
use rustc_hash::FxHashMap;

use super::following::epoch_end;
use super::partition::check_epoch;
use super::throttle::Grant;
use super::{Shard, ShardOutputs};

/// Fetches that wait for partitions to advance.
#[derive(Debug, Default)]
pub(super) struct Watches {
    by_partition: FxHashMap<TopicPartition, Vec<Ticket>>,
    partitions: BTreeMap<Ticket, Vec<TopicPartition>>,
}

impl Watches {
    fn watch(&mut self, ticket: Ticket, partitions: Vec<TopicPartition>) {
        for partition in &partitions {
            self.by_partition
                .entry(*partition)
                .or_default()
                .push(ticket);
        }
        let known = self.partitions.insert(ticket, partitions);
        assert!(known.is_none(), "a fetch has one watch at a time");
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Forgets a fetch.
    pub(super) fn cancel(&mut self, ticket: Ticket) {
        for partition in self.partitions.remove(&ticket).unwrap_or_default() {
            if let Some(waiting) = self.by_partition.get_mut(&partition) {
                waiting.retain(|other| *other != ticket);
                if waiting.is_empty() {
                    self.by_partition.remove(&partition);
                }
            }
        }
    }

    /// Takes the fetches that watch a partition.
    pub(super) fn fire(&mut self, partition: TopicPartition) -> Vec<Ticket> {
        let fired = self.by_partition.remove(&partition).unwrap_or_default();
        for ticket in &fired {
            self.cancel(*ticket);
        }
        fired
    }
}

/// Fetches of which some partitions are being read from disk.
#[derive(Debug, Default)]
pub(super) struct ColdReads {
    fetches: FxHashMap<u64, ColdFetch>,
    reads: FxHashMap<u64, ColdRead>,
    next: u64,
}

impl ColdReads {
    /// A number that no other fetch or read has.
    pub(super) fn ticket(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }
}

/// One partition of such a fetch.
#[derive(Debug)]
struct ColdRead {
    fetch: u64,
    partition: TopicPartition,
    /// The epoch in which the read began.
    leader_epoch: LeaderEpoch,
    /// The offset that was asked for.
    from: Offset,
    part: FetchedPart,
    /// Where reading ends at the latest.
    bound: Offset,
    grant: Grant,
}

#[derive(Debug)]
struct ColdFetch {
    ticket: Ticket,
    parts: Vec<FetchedPart>,
    reads_left: usize,
    /// In a follower's session: the partition of each part.
    fed: Option<Vec<TopicPartition>>,
}

impl Shard {
    pub(super) fn fetch(&mut self, now: Now, mut fetch: FetchParts, out: &mut ShardOutputs) {
        self.note_attendance(now, &fetch);
        let is_muted = fetch.session.as_ref().is_some_and(|it| it.is_muted);
        let fed = self.feeds.begin_round(&mut fetch);
        let fetch_id = self.cold.ticket();
        let mut parts = Vec::with_capacity(fetch.parts.len());
        let (mut reads_left, mut budget) = (0, if is_muted { 0 } else { fetch.max_bytes });
        let mut found_any = is_muted;
        let mut watched = Vec::new();
        for part in &fetch.parts {
            let (mut fetched, bound) = self.prepare(now, part, &fetch, out);
            self.count_read(part.partition, &fetched);
            if !fetched.error.is_none() || fetched.diverging.is_some() {
                found_any = true;
                parts.push(fetched);
                continue;
            }
            watched.push(part.partition);
            let mut request = ReadRequest {
                from: part.offset,
                bound,
                max_bytes: part.max_bytes.min(budget),
                at_least_one: !found_any,
                // A range is read when it is sent, and uncommitted records may be truncated by then.
                as_range: bound <= fetched.high_watermark,
            };
            let grant = self.throttle(now.mono, part.partition, fetch.replica, &mut request);
            let wanted =
                request.from < request.bound && (request.max_bytes > 0 || request.at_least_one);
            if !wanted {
                fetched.more |= request.from < request.bound;
                parts.push(fetched);
                continue;
            }
            match self.read(part.partition, &request, fetch.is_committed) {
                Read::Memory(records, bytes, next_offset, aborted) => {
                    // What is next had no room beside the others.
                    fetched.more = next_offset < bound && (bytes > 0 || found_any);
                    fetched.records = records.into_iter().map(Piece::Memory).collect();
                    (fetched.bytes, fetched.aborted) = (bytes, told(aborted));
                    self.throttles.settle(grant, bytes);
                    budget = budget.saturating_sub(bytes);
                    found_any |= bytes > 0;
                    parts.push(fetched);
                }
                Read::Disk(ticket, leader_epoch) => {
                    let read = ColdRead {
                        fetch: fetch_id,
                        partition: part.partition,
                        from: part.offset,
                        leader_epoch,
                        part: fetched,
                        bound,
                        grant,
                    };
                    self.cold.reads.insert(ticket, read);
                    budget = budget.saturating_sub(self.cold_bytes(&fetch, part, &request));
                    reads_left += 1;
                    found_any = true;
                }
            }
        }
        match fed {
            Some(_) => self.end_round(&fetch, &parts),
            None => self.watch(&fetch, watched),
        }
        let fetch = ColdFetch {
            ticket: fetch.ticket,
            parts,
            reads_left,
            fed,
        };
        self.answer_or_wait(fetch_id, fetch, out);
    }

    fn watch(&mut self, fetch: &FetchParts, partitions: Vec<TopicPartition>) {
        if fetch.watch {
            let watches = match fetch.replica {
                Some(_) => &mut self.follower_watches,
                None if fetch.is_committed => &mut self.stable_watches,
                None => &mut self.watches,
            };
            watches.cancel(fetch.ticket);
            watches.watch(fetch.ticket, partitions);
        }
    }

    /// Most bytes that a read from disk brings. A follower that lacks a little of many logs gets it with one Fetch.
    fn cold_bytes(&self, fetch: &FetchParts, part: &FetchPart, request: &ReadRequest) -> usize {
        let slot = fetch.replica.and_then(|_| self.slots.get(&part.partition));
        let left = slot.and_then(|slot| {
            usize::try_from(self.held_log(*slot).most_bytes_from(request.from)).ok()
        });
        request.max_bytes.min(left.unwrap_or(usize::MAX))
    }

    /// Answers a fetch unless some of it is still being read.
    fn answer_or_wait(&mut self, fetch_id: u64, fetch: ColdFetch, out: &mut ShardOutputs) {
        if fetch.reads_left > 0 {
            self.cold.fetches.insert(fetch_id, fetch);
            return;
        }
        let ColdFetch { ticket, parts, .. } = fetch;
        let Some(fed) = fetch.fed else {
            return out.replies.push(ShardReply::Fetched { ticket, parts });
        };
        let named = |found: FetchedPart| {
            let partition = fed.get(found.part as usize);
            (*partition.expect("the round had this part"), found)
        };
        let mut parts: Vec<_> = parts.into_iter().map(named).collect();
        // The first batch may be larger than the answer, which takes it only in the first place.
        parts.sort_unstable_by_key(|(_, found)| found.part);
        out.replies.push(ShardReply::Fed { ticket, parts });
    }

    /// Everything about a partition but its records, and the bound for reading them.
    fn prepare(
        &mut self,
        now: Now,
        part: &FetchPart,
        fetch: &FetchParts,
        out: &mut ShardOutputs,
    ) -> (FetchedPart, Offset) {
        let mut fetched = FetchedPart::empty(part.part, ErrorCode::None);
        let Some(&slot) = self.slots.get(&part.partition) else {
            let bound = self.bound_at_follower(part, fetch.rack.as_deref(), &mut fetched);
            fetched.error = bound.err().unwrap_or(ErrorCode::None);
            return isolated(fetch, fetched, bound);
        };
        let replica = fetch
            .replica
            .filter(|_| part.current_leader_epoch != LeaderEpoch::NONE);
        let follower = replica.filter(|(node, _)| self.led(slot).replica.is_followed_by(*node));
        let mut bound = self.bounds(slot, part, follower.is_some(), &mut fetched);
        if replica.is_some() && follower.is_none() {
            // The node has heard of a move before this one has. As a consumer it would escape the throttle.
            bound = bound.and(Err(ErrorCode::UnknownLeaderEpoch));
        }
        fetched.error = bound.err().unwrap_or(ErrorCode::None);
        let rack = fetch
            .rack
            .as_deref()
            .filter(|_| bound.is_ok() && fetched.diverging.is_none());
        if let Some(near) = rack.and_then(|rack| self.preferred_replica(slot, part.offset, rack)) {
            (fetched.preferred_replica, fetched.more) = (Some(near), true);
            return (fetched, part.offset);
        }
        if let Some(follower) = follower.filter(|_| bound.is_ok() && fetched.diverging.is_none()) {
            let durable_end = part.durable_end.filter(|_| !mutant!(AskedEndCounts));
            let position = Position {
                log_start: part.log_start,
                end: durable_end.map_or(part.offset, |end| end.min(part.offset)),
            };
            self.follower_has(now, slot, follower, position, out);
            fetched.high_watermark = self.led(slot).replica.high_watermark();
            fetched.last_stable = (self.held_log(slot)).last_stable_offset(fetched.high_watermark);
            // A new log start is news, too.
            fetched.more = part.log_start < fetched.log_start;
        }
        let (mut fetched, bound) = isolated(fetch, fetched, bound);
        let has_read_all = fetched.error.is_none() && part.offset >= bound;
        if self.led(slot).has_resigned && follower.is_none() && has_read_all {
            // If there is more, another replica has it (rule L3).
            (fetched.error, fetched.diverging) = (ErrorCode::NotLeaderOrFollower, None);
        }
        (fetched, bound)
    }

    /// Where reading ends: consumers see what is committed, followers what the leader has begun to write.
    fn bounds(
        &self,
        slot: LogSlot,
        part: &FetchPart,
        is_follower: bool,
        fetched: &mut FetchedPart,
    ) -> Result<Offset, ErrorCode> {
        let (led, log) = (self.led(slot), self.held_log(slot));
        if led.is_restoring && !is_follower && !mutant!(ClosedTopicServed) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let replica = &led.replica;
        let current = replica.leader_epoch();
        let is_old =
            mutant!(OldPositionCounts) && is_follower && part.current_leader_epoch < current;
        if !is_old {
            check_epoch(part.current_leader_epoch, current)?;
        }
        if log.failed.is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let high_watermark = replica.high_watermark();
        fetched.high_watermark = high_watermark;
        fetched.last_stable = log.last_stable_offset(high_watermark);
        fetched.log_start = log.log_start;
        if !is_follower && part.last_fetched_epoch > current {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if part.last_fetched_epoch.0 >= 0 && !is_old && !mutant!(LogsNotCompared) {
            let (epoch, end) = epoch_end(log, part.last_fetched_epoch);
            let diverges = epoch < part.last_fetched_epoch || end < part.offset;
            fetched.diverging = diverges.then_some((epoch, end));
        }
        if fetched.diverging.is_some() && (is_follower || part.offset >= log.log_start) {
            return Ok(part.offset);
        }
        let gone = part.offset < log.log_start && !mutant!(DeletedRecordsServed);
        // After an election the high watermark may lie before what consumers have read.
        let end = if replica.has_followers() {
            log.log_end
        } else {
            high_watermark
        };
        if gone || part.offset > end.max(log.log_start) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if is_follower {
            return Ok(log.replicable_end());
        }
        if mutant!(FetchBeyondHighWatermark) {
            return Ok(log.log_end);
        }
        Ok(high_watermark)
    }

    fn read(
        &mut self,
        partition: TopicPartition,
        request: &ReadRequest,
        is_committed: bool,
    ) -> Read {
        let ticket = self.cold.next;
        let (slot, leader_epoch) = self.readable(partition).expect("the read was prepared");
        let (outcome, aborted) = match is_committed {
            true => self.store.read_committed(slot, request, ticket),
            false => (self.store.read(slot, request, ticket), Vec::new()),
        };
        match outcome {
            ReadOutcome::Batches {
                pieces,
                bytes,
                next_offset,
            } => Read::Memory(pieces, bytes, next_offset, aborted),
            ReadOutcome::OnDisk => {
                self.cold.next += 1;
                Read::Disk(ticket, leader_epoch)
            }
        }
    }

    /// A read came back from disk; the last one of a fetch sends its answer.
    pub(super) fn cold_read_done(
        &mut self,
        ticket: u64,
        result: Result<Selected, DiskError>,
        aborted: Aborted,
        out: &mut ShardOutputs,
    ) {
        // It was the read of a coordinator that has resigned.
        let Some(mut read) = self.cold.reads.remove(&ticket) else {
            return;
        };
        if !self.still_holds(&mut read) {
            return self.part_done(read.fetch, read.part, out);
        }
        let (fetch_id, mut part) = (read.fetch, read.part);
        match result {
            Ok(selected)
                if self.makes_way_for_wrong_epoch(read.partition, &selected.bytes, out) =>
            {
                part.error = ErrorCode::NotLeaderOrFollower;
            }
            Ok(selected) => {
                (part.bytes, part.aborted) = (selected.bytes.len(), told(aborted));
                self.throttles.settle(read.grant, part.bytes);
                part.more = part.bytes > 0 && selected.next_offset < read.bound;
                part.records = if part.bytes == 0 {
                    Vec::new()
                } else {
                    vec![Piece::Memory(selected.bytes)]
                };
            }
            Err(error) => {
                out.warnings.push(format!("fetch: {error}"));
                // With this code clients look for the next leader.
                part.error = if self.read_failed(read.partition, read.from, &error) {
                    ErrorCode::NotLeaderOrFollower
                } else {
                    error_code::of_disk(&error)
                };
            }
        }
        self.part_done(fetch_id, part, out);
    }

    /// Batches of a fetch go out as they lie in their file.
    pub(super) fn range_found(
        &mut self,
        ticket: u64,
        range: FileRange,
        (next_offset, aborted): (Offset, Aborted),
        out: &mut ShardOutputs,
    ) {
        let mut read = self
            .cold
            .reads
            .remove(&ticket)
            .expect("only fetches ask for ranges");
        if !self.still_holds(&mut read) {
            return self.part_done(read.fetch, read.part, out);
        }
        let mut part = read.part;
        (part.bytes, part.aborted) = (range.length, told(aborted));
        self.throttles.settle(read.grant, part.bytes);
        part.more = next_offset < read.bound;
        part.records = vec![Piece::File(range)];
        self.part_done(read.fetch, part, out);
    }

    /// Whether a read may still be answered with its records. If not, its part gets the error. A log that was cut or
    /// trimmed meanwhile gives other records than were asked for.
    fn still_holds(&self, read: &mut ColdRead) -> bool {
        let slot = self
            .readable(read.partition)
            .filter(|(_, epoch)| *epoch == read.leader_epoch);
        match slot.map(|(slot, _)| self.held_log(slot).log_start) {
            None => read.part.error = ErrorCode::NotLeaderOrFollower,
            Some(log_start) if read.from < log_start && !mutant!(DeletedRecordsServed) => {
                (read.part.error, read.part.log_start) = (ErrorCode::OffsetOutOfRange, log_start);
            }
            Some(_) => {}
        }
        read.part.error.is_none()
    }

    fn part_done(&mut self, fetch_id: u64, part: FetchedPart, out: &mut ShardOutputs) {
        let mut fetch = self
            .cold
            .fetches
            .remove(&fetch_id)
            .expect("a fetch waits for its reads");
        assert!(fetch.reads_left > 0, "each read ends once");
        fetch.parts.push(part);
        fetch.reads_left -= 1;
        self.answer_or_wait(fetch_id, fetch, out);
    }
}

/// With `read_committed` a read ends at the last stable offset.
fn isolated(
    fetch: &FetchParts,
    fetched: FetchedPart,
    bound: Result<Offset, ErrorCode>,
) -> (FetchedPart, Offset) {
    let bound = match bound.unwrap_or(Offset::ZERO) {
        bound if fetch.is_committed => bound.min(fetched.last_stable),
        bound => bound,
    };
    (fetched, bound)
}

/// What consumers are told of aborted transactions.
fn told(aborted: Aborted) -> Vec<AbortedTransaction> {
    let told = aborted.into_iter().map(|it| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
    });
    told.collect()
}

type Aborted = Vec<transactions::AbortedTransaction>;

enum Read {
    /// Batches, their size, the offset behind them, and their aborted transactions.
    Memory(Vec<Bytes>, usize, Offset, Aborted),
    Disk(u64, LeaderEpoch),
}
