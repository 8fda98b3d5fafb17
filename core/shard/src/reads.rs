//! The records of fetches: read what is there, wait for the disk, and watch what is not there yet.

mod bucket;

use std::collections::BTreeMap;
use std::collections::hash_map::Entry;

use chronik_memory::Kind;
use chronik_messages::{
    ConnectionId, FetchPart, FetchParts, FetchedPart, FrontendId, Reach, ReplyPiece, ShardReply,
    Ticket, error_code,
};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, mutant};
use chronik_protocol::fetch::AbortedTransaction;
use chronik_storage::LogSlot;
use chronik_storage::disk::DiskError;
use chronik_storage::log::transactions;
use chronik_storage::request::FileRange;
use chronik_storage::select::Selected;
use chronik_storage::store::{ReadOutcome, ReadRequest};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

pub(crate) use self::bucket::client_of;
use self::bucket::{BucketRead, Wishes};
use super::ShardOutputs;
use super::disk_waits::{DiskWait, Verdict, ended};
use super::feeds::Feeds;
use super::replicas::Replicas;
use super::shares::OWN_FRONTEND;
use super::throttle::{Grant, Throttles};

/// The fetches of one shard that wait for records or for the disk.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Fetches of consumers. They wait for the high watermark.
    watches: Watches,
    /// Fetches with `read_committed`. They wait for the last stable offset.
    stable_watches: Watches,
    feeds: Feeds,
    pub(crate) throttles: Throttles,
    /// Fetches of which some partitions are being read from disk, by their numbers.
    cold_fetches: FxHashMap<u64, ColdFetch>,
    /// Those partitions, by the tickets of their reads.
    cold_reads: FxHashMap<u64, ColdRead>,
    /// The tickets of the reads that are still at the disk, although their fetches have gone on without them.
    abandoned: FxHashSet<u64>,
    /// The partitions that the remote machine is asked for, by the numbers of their fetches.
    bucket_reads: FxHashMap<u64, Vec<BucketRead>>,
    /// How many rounds there were so far.
    rounds: u64,
}

/// What a read from disk brings.
pub(crate) type ReadResult = Result<Selected, DiskError>;

/// One pass over the partitions of a fetch.
pub(crate) struct Round<'a> {
    pub(crate) fetch: &'a FetchParts,
    pub(crate) now: Mono,
    found: ColdFetch,
    /// Bytes that the answer has room for.
    budget: usize,
    found_any: bool,
    watched: Vec<TopicPartition>,
    wishes: Option<Box<Wishes>>,
}

/// One partition of a fetch that is being read from disk.
#[derive(Debug)]
struct ColdRead {
    fetch: u64,
    partition: TopicPartition,
    since: Mono,
    /// The epoch in which the read began.
    leader_epoch: LeaderEpoch,
    /// The offset that was asked for.
    from: Offset,
    part: FetchedPart,
    /// Where reading ends at the latest.
    bound: Offset,
    grant: Grant,
    /// What its buffer is accounted as, and the bytes that it has room for.
    memory: (Kind, usize),
}

/// What a fetch has found so far.
#[derive(Debug)]
struct ColdFetch {
    ticket: Ticket,
    parts: Vec<FetchedPart>,
    reads_left: usize,
    /// In a follower's session: the partition of each part.
    fed: Option<Vec<TopicPartition>>,
}

/// Followers read into memory that is kept for them.
const fn buffer_kind(fetch: &FetchParts) -> Kind {
    match fetch.replica {
        Some(_) => Kind::ReplicaReads,
        None => Kind::ColdReads,
    }
}

impl Reads {
    /// Begins a round. The parts of a follower's session become those that are due.
    #[inline]
    pub(crate) fn begin<'a>(&mut self, now: Mono, fetch: &'a mut FetchParts) -> Round<'a> {
        let fed = self.feeds.begin_round(fetch);
        let mut round = self.begin_without_session(now, fetch);
        round.found.fed = fed;
        round
    }

    /// Begins a round over the parts that a fetch names.
    #[inline]
    pub(crate) fn begin_without_session<'a>(
        &mut self,
        now: Mono,
        fetch: &'a FetchParts,
    ) -> Round<'a> {
        self.rounds += 1;
        Round {
            fetch,
            now,
            found: ColdFetch {
                ticket: fetch.ticket,
                parts: Vec::with_capacity(fetch.parts.len()),
                reads_left: 0,
                fed: None,
            },
            budget: fetch.max_bytes,
            found_any: !fetch.at_least_one,
            watched: Vec::with_capacity(fetch.parts.len()),
            wishes: None,
        }
    }

    /// Adds the records before `bound` to what is known of a partition, or asks the disk for them.
    #[inline]
    pub(crate) fn read(
        &mut self,
        replicas: &mut Replicas,
        round: &mut Round<'_>,
        part: &FetchPart,
        mut fetched: FetchedPart,
        bound: Offset,
    ) {
        if !fetched.error.is_none() || fetched.diverging.is_some() {
            return round.found.parts.push(fetched);
        }
        let (fetch, partition) = (round.fetch, part.partition);
        round.watched.push(partition);
        if part.offset < bound && !is_within_reach(replicas, fetch.reach, part) {
            return round.leave_unread(fetched);
        }
        let mut request = ReadRequest {
            from: part.offset,
            bound,
            max_bytes: part.max_bytes.min(round.budget),
            at_least_one: !round.found_any,
            // A range is read when it is sent, and uncommitted records may be truncated by then.
            as_range: bound <= fetched.high_watermark && fetch.ticket.frontend != OWN_FRONTEND,
            is_urgent: fetch.replica.is_some(),
        };
        let copy = fetch.replica.map(|(node_id, _)| (partition, node_id));
        let grant = (self.throttles).limit(round.now, replicas, copy, &mut request);
        if request.from >= request.bound || (request.max_bytes == 0 && !request.at_least_one) {
            fetched.more |= request.from < request.bound;
            return round.found.parts.push(fetched);
        }
        let ticket = replicas.read_ticket();
        let (slot, leader_epoch) = replicas.readable(partition).expect("the read was prepared");
        if fetch.omits_empty_batches {
            let log = replicas.held_log(slot);
            request.as_range &=
                log.config.compact.is_none() && part.offset >= log.compaction.clean_end;
        }
        let (outcome, aborted) = match fetch.is_committed {
            true => replicas.store.read_committed(slot, &request, ticket),
            false => (replicas.store.read(slot, &request, ticket), Vec::new()),
        };
        match outcome {
            ReadOutcome::Batches {
                pieces,
                bytes,
                next_offset,
            } => {
                // What is next had no room beside the others.
                fetched.more = next_offset < bound && (bytes > 0 || round.found_any);
                fetched.records = pieces.into_iter().map(ReplyPiece::Memory).collect();
                fetched.bytes = bytes;
                if !aborted.is_empty() {
                    fetched.aborted = told(aborted);
                }
                self.throttles.settle(grant, bytes);
                round.budget = round.budget.saturating_sub(bytes);
                round.found_any |= bytes > 0;
                round.found.parts.push(fetched);
            }
            ReadOutcome::OnDisk => {
                let bytes = cold_bytes(replicas, fetch, slot, &request);
                let read = ColdRead {
                    fetch: self.rounds,
                    partition,
                    since: round.now,
                    from: part.offset,
                    leader_epoch,
                    part: fetched,
                    bound,
                    grant,
                    memory: (buffer_kind(fetch), bytes),
                };
                self.cold_reads.insert(ticket, read);
                round.budget = round.budget.saturating_sub(bytes);
                round.found.reads_left += 1;
                round.found_any = true;
            }
        }
    }

    /// Ends a round: the fetch watches its partitions, and is answered unless it waits for the disk.
    #[inline]
    pub(crate) fn end(
        &mut self,
        replicas: &Replicas,
        mut round: Round<'_>,
        out: &mut ShardOutputs,
    ) {
        if round.wishes.is_some() {
            self.ask_bucket(&mut round, out);
        }
        let Round { fetch, found, .. } = round;
        if found.fed.is_some() {
            self.feeds.end_round(replicas, fetch, &found.parts);
        } else if fetch.watch {
            let watches = match fetch.is_committed {
                true => &mut self.stable_watches,
                false => &mut self.watches,
            };
            watches.cancel(fetch.ticket);
            let bytes: usize = found.parts.iter().map(|it| it.bytes).sum();
            if bytes < fetch.enough_bytes {
                watches.watch(fetch.ticket, round.watched);
            }
        }
        self.answer_or_wait(self.rounds, found, out);
    }

    /// Ends a round of a fetch that has no session, and watches nothing.
    pub(crate) fn end_without_watch(&mut self, mut round: Round<'_>, out: &mut ShardOutputs) {
        if round.wishes.is_some() {
            self.ask_bucket(&mut round, out);
        }
        self.answer_or_wait(self.rounds, round.found, out);
    }

    /// A fetch waits no more.
    pub(crate) fn cancel(&mut self, ticket: Ticket) {
        self.watches.cancel(ticket);
        self.stable_watches.cancel(ticket);
        self.feeds.cancel(ticket);
    }

    /// The connection of a follower is closed.
    pub(crate) fn end_session(&mut self, frontend: FrontendId, connection: ConnectionId) {
        self.feeds.end(frontend, connection);
    }

    /// The high watermark of a partition has moved. Followers hear of that with their next answer.
    pub(crate) fn note_commit(&mut self, partition: TopicPartition) {
        self.feeds.mark(partition);
    }

    /// Lets the waiting fetches of consumers look again. Those with `read_committed` do so only if there `is_stable_news`.
    pub(crate) fn wake_consumers(
        &mut self,
        partition: TopicPartition,
        is_stable_news: bool,
        out: &mut ShardOutputs,
    ) {
        if is_stable_news && !self.stable_watches.is_empty() {
            let fired = self.stable_watches.fire(partition).into_iter();
            out.replies.extend(fired.map(ShardReply::FetchReady));
        }
        let fired = self.watches.fire(partition);
        out.replies
            .extend(fired.into_iter().map(ShardReply::FetchReady));
    }

    /// Lets the waiting fetches of followers of 0.4.0 look again.
    pub(crate) fn wake_followers(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        let fired = self.feeds.fire(partition);
        out.replies.extend(fired.map(ShardReply::FetchReady));
    }

    /// A read came back from disk; the last one of a fetch sends its answer.
    pub(crate) fn read_done(
        &mut self,
        replicas: &mut Replicas,
        ticket: u64,
        result: ReadResult,
        aborted: Aborted,
        out: &mut ShardOutputs,
    ) {
        let Some(mut read) = self.cold_reads.remove(&ticket) else {
            // Or it was the read of a coordinator that has resigned.
            self.abandoned.remove(&ticket);
            return;
        };
        if !read.still_holds(replicas) {
            return self.part_done(read.fetch, read.part, out);
        }
        let (fetch_id, mut part) = (read.fetch, read.part);
        match result {
            Ok(selected)
                if replicas.makes_way_for_wrong_epoch(read.partition, &selected.bytes, out) =>
            {
                part.error = ErrorCode::NotLeaderOrFollower;
            }
            Ok(selected) => {
                (part.bytes, part.aborted) = (selected.bytes.len(), told(aborted));
                self.throttles.settle(read.grant, part.bytes);
                part.more = selected.is_next_too_large
                    || (part.bytes > 0 && selected.next_offset < read.bound);
                if part.bytes > 0 {
                    let (kind, room) = read.memory;
                    let memory = replicas.store.memory().node();
                    let reservation = memory.take(kind, room.max(part.bytes));
                    part.records = vec![ReplyPiece::Memory(reservation.keep(selected.bytes))];
                }
            }
            Err(error) => {
                out.warnings.push(format!("fetch: {error}"));
                // With this code clients look for the next leader.
                part.error = if replicas.read_failed(read.partition, read.from, &error) {
                    ErrorCode::NotLeaderOrFollower
                } else {
                    error_code::of_disk(&error)
                };
            }
        }
        self.part_done(fetch_id, part, out);
    }

    /// Batches of a fetch go out as they lie in their file.
    pub(crate) fn range_found(
        &mut self,
        replicas: &Replicas,
        ticket: u64,
        range: FileRange,
        (next_offset, aborted): (Offset, Aborted),
        out: &mut ShardOutputs,
    ) {
        let Some(mut read) = self.cold_reads.remove(&ticket) else {
            let was_abandoned = self.abandoned.remove(&ticket);
            return assert!(was_abandoned, "only fetches ask for ranges");
        };
        if !read.still_holds(replicas) {
            return self.part_done(read.fetch, read.part, out);
        }
        let mut part = read.part;
        (part.bytes, part.aborted) = (range.length, told(aborted));
        self.throttles.settle(read.grant, part.bytes);
        part.more = next_offset < read.bound;
        part.records = vec![ReplyPiece::File(range)];
        self.part_done(read.fetch, part, out);
    }

    /// When a read began that a Fetch waits for.
    pub(crate) fn began(&self, ticket: u64) -> Option<Mono> {
        self.cold_reads.get(&ticket).map(|it| it.since)
    }

    pub(crate) fn disk_waits(&self) -> impl Iterator<Item = DiskWait> {
        self.cold_reads.values().map(ColdRead::wait)
    }

    pub(crate) fn end_disk_waits(&mut self, verdict: Verdict<'_>, out: &mut ShardOutputs) {
        let waits = self.cold_reads.iter().map(|(key, it)| (*key, it.wait()));
        for (ticket, error) in ended(waits, verdict) {
            let read = self.cold_reads.remove(&ticket).expect("it waits");
            self.abandoned.insert(ticket);
            self.part_done(read.fetch, FetchedPart { error, ..read.part }, out);
        }
    }

    /// Whether the disk still has a read that nobody waits for any more.
    pub(crate) fn has_abandoned(&self) -> bool {
        !self.abandoned.is_empty()
    }

    fn part_done(&mut self, fetch_id: u64, part: FetchedPart, out: &mut ShardOutputs) {
        let fetch = self.cold_fetches.remove(&fetch_id);
        let mut fetch = fetch.expect("a fetch waits for its reads");
        assert!(fetch.reads_left > 0, "each read ends once");
        fetch.parts.push(part);
        fetch.reads_left -= 1;
        self.answer_or_wait(fetch_id, fetch, out);
    }

    /// Answers a fetch unless some of it is still being read.
    fn answer_or_wait(&mut self, fetch_id: u64, fetch: ColdFetch, out: &mut ShardOutputs) {
        if fetch.reads_left > 0 {
            self.cold_fetches.insert(fetch_id, fetch);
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
}

impl Round<'_> {
    /// A partition has records that the Fetch has no memory for yet.
    fn leave_unread(&mut self, mut fetched: FetchedPart) {
        fetched.needs_room = true;
        // Whatever else this round finds is read again with them.
        (self.budget, self.found_any) = (0, true);
        self.found.parts.push(fetched);
    }
}

#[inline]
fn is_within_reach(replicas: &Replicas, reach: Reach, part: &FetchPart) -> bool {
    match reach {
        Reach::Nothing => false,
        Reach::Tail => {
            let (slot, _) = (replicas.readable(part.partition)).expect("the read was prepared");
            part.offset >= replicas.held_log(slot).tail_start()
        }
        Reach::All => true,
    }
}

impl ColdRead {
    const fn wait(&self) -> DiskWait {
        let (partition, since) = (self.partition, self.since);
        DiskWait { partition, since }
    }

    /// Whether a read may still be answered with its records. If not, its part gets the error. A log that was cut or
    /// trimmed meanwhile gives other records than were asked for.
    fn still_holds(&mut self, replicas: &Replicas) -> bool {
        let slot = replicas
            .readable(self.partition)
            .filter(|(_, epoch)| *epoch == self.leader_epoch);
        let log = slot.map(|(slot, _)| replicas.held_log(slot));
        match log.map(|log| (log.log_start, log.local_start)) {
            None => self.part.error = ErrorCode::NotLeaderOrFollower,
            Some((log_start, _)) if self.from < log_start && !mutant!(DeletedRecordsServed) => {
                (self.part.error, self.part.log_start) = (ErrorCode::OffsetOutOfRange, log_start);
            }
            // The next Fetch finds evicted records in the bucket.
            Some((log_start, local_start)) if (log_start..local_start).contains(&self.from) => {
                self.part.more = true;
                return false;
            }
            Some(_) => {}
        }
        self.part.error.is_none()
    }
}

/// Most partitions are watched by few fetches.
type Tickets = SmallVec<Ticket, 2>;

/// Fetches that wait for partitions to advance.
#[derive(Debug, Default)]
struct Watches {
    by_partition: FxHashMap<TopicPartition, Tickets>,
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

    fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Forgets a fetch.
    fn cancel(&mut self, ticket: Ticket) {
        let Some(partitions) = self.partitions.remove(&ticket) else {
            return;
        };
        for partition in partitions {
            if let Entry::Occupied(mut waiting) = self.by_partition.entry(partition) {
                waiting.get_mut().retain(|other| *other != ticket);
                if waiting.get().is_empty() {
                    waiting.remove();
                }
            }
        }
    }

    /// Takes the fetches that watch a partition.
    fn fire(&mut self, partition: TopicPartition) -> Tickets {
        let fired = self.by_partition.remove(&partition).unwrap_or_default();
        for ticket in &fired {
            self.cancel(*ticket);
        }
        fired
    }
}

/// The room in the answer that a read from disk is given. A client that lacks a little of many logs gets it with few Fetches.
fn cold_bytes(
    replicas: &Replicas,
    fetch: &FetchParts,
    slot: LogSlot,
    request: &ReadRequest,
) -> usize {
    /// Bounds the reads that one Fetch of a consumer queues at the disk.
    const LEAST_BYTES: usize = 16 << 10;
    let left = replicas.held_log(slot).most_bytes_from(request.from);
    let left = usize::try_from(left).unwrap_or(usize::MAX);
    let least = fetch.replica.map_or(LEAST_BYTES, |_| 0);
    request.max_bytes.min(left.max(least))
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
