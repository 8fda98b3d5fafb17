//! A member asks for records. Records are locked in the step that finds them, and never before.
//!
//! So a fetch that needs the disk is parked, and begins anew when the records are in memory. One that has records of another
//! partition does not wait.
//!
//! A last attempt travels alone, so that no bad record beside it can use it up.

use std::sync::Arc;

use chronik_memory::ShardMemory;
use chronik_messages::{Acquire, AcquiredPart, ReplyPiece, ShareReply};
use chronik_model::{ErrorCode, Now, Offset, TopicPartition};
use chronik_share::partition::Loan;
use chronik_share::state::ShareKey;
use chronik_share::window::Parcel;

use super::{Bounds, Shares, Unsent, key_of};
use crate::features::ShareContext;
use crate::replicas::Replicas;

/// Most reads of the log for one request. A long run of aborted batches takes several requests.
const MAX_READS: u32 = 16;

/// A request that is not answered yet.
#[derive(Debug)]
pub(super) struct Asking {
    pub(super) request: Acquire,
    /// In the lines, if it comes to wait.
    place: u64,
    reads: u32,
}

/// One pass of a request over its partitions.
struct Round {
    asking: Asking,
    parts: Vec<AcquiredPart>,
    /// How many more wait until their locks are stored.
    unsent: usize,
    /// One that has a last attempt for a fetch that is alone.
    withheld: Option<TopicPartition>,
    /// What the request still has room for.
    records: u32,
    bytes: usize,
    at_least_one: bool,
    /// A share-partition whose load or read is under way.
    awaited: Option<ShareKey>,
}

impl Shares {
    pub(super) fn begin_asking(&mut self, request: Acquire) -> Asking {
        let place = self.leave_lines(request.ticket);
        Asking {
            place: place.unwrap_or_else(|| self.next_number()),
            request,
            reads: 0,
        }
    }

    /// Answers a request, or parks it.
    pub(super) fn acquire(&mut self, mut asking: Asking, cx: &mut ShareContext<'_>) {
        let partitions = std::mem::take(&mut asking.request.partitions);
        let mut round = Round {
            records: asking.request.max_records,
            bytes: asking.request.max_bytes,
            at_least_one: asking.request.at_least_one,
            asking,
            parts: Vec::new(),
            unsent: 0,
            withheld: None,
            awaited: None,
        };
        // All are loaded, also those that the request has no room for.
        for partition in &partitions {
            let key = key_of(&round.asking.request.who.group, *partition);
            if let Err(error) = self.acquire_from(key, &mut round, cx) {
                round.parts.push(failed(*partition, error));
            }
        }
        let Round {
            mut asking,
            mut parts,
            ..
        } = round;
        if round.unsent > 0 {
            return self
                .replies
                .hold(asking.request.ticket, round.unsent, parts);
        }
        asking.request.partitions = partitions;
        let awaited = round.awaited.filter(|_| parts.is_empty());
        if let Some(hosted) = awaited.and_then(|key| self.touch(&key)) {
            hosted.parked.push(asking.request.ticket);
            self.parked.insert(asking.request.ticket, asking);
            return;
        }
        let Asking { request, place, .. } = asking;
        if let Some(partition) = round.withheld.filter(|_| parts.is_empty()) {
            parts.push(AcquiredPart {
                is_last_attempt: true,
                ..failed(partition, ErrorCode::None)
            });
        }
        // A request that could take nothing would be woken again and again.
        let waits = request.watch && request.at_least_one && request.max_records > 0;
        let waits = waits && parts.is_empty();
        cx.out
            .tell_member(request.ticket, ShareReply::Acquired(parts));
        if waits {
            self.join_lines(request, place);
        }
    }

    fn acquire_from(
        &mut self,
        key: ShareKey,
        round: &mut Round,
        cx: &mut ShareContext<'_>,
    ) -> Result<(), ErrorCode> {
        let bounds = cx.replicas.share_bounds(key.partition)?;
        let blocked = self
            .hosted
            .get(&key)
            .filter(|it| it.blocked_dead_letters() > 0);
        if blocked.is_some_and(|it| it.is_unused(cx.now.mono)) {
            // Its offsets may have been reset while it had no members.
            self.unload(cx.state_calls, &key, ErrorCode::NotLeaderOrFollower, cx.out);
        }
        let hosted = self.visit(cx.now.mono, cx.state_calls, &key, &bounds);
        (hosted.members).insert(Arc::clone(&round.asking.request.who.member), cx.now.mono);
        hosted.error().map_or(Ok(()), Err)?;
        if hosted.open().is_none() {
            if hosted.is_worth_waiting(cx.now.mono) {
                round.awaited.get_or_insert(key);
            }
            return Ok(());
        }
        // A request that was parked for a read finds its batches as they are.
        let hosted = match hosted.is_scanned() && round.asking.reads == 0 {
            true => {
                self.touch(&key);
                self.scan(&key, cx);
                self.hosted.get_mut(&key).expect("a scan drops nothing")
            }
            false => hosted,
        };
        let machine = hosted.machine_mut().expect("it is open");
        let has_expired = machine.start() < bounds.log_start;
        machine.follow_log_start(bounds.log_start);
        let mut loan = machine.begin_loan(round.records, round.asking.request.is_record_limit);
        let end = bounds.end_for(machine);
        let has_any = machine.next_wanted(&loan).is_some_and(|it| it < end);
        if !(round.at_least_one && round.asking.request.is_alone) {
            loan.pass_last_attempts();
        }
        let has_records = has_any && machine.next_wanted(&loan).is_some_and(|it| it < end);
        if has_any && !has_records {
            round.withheld = Some(key.partition);
        }
        if has_expired || has_records {
            self.touch(&key);
        }
        if has_records {
            self.lend(key, &bounds, loan, round, cx)?;
        }
        Ok(())
    }

    /// Fills a loan from the log, and locks its records.
    fn lend(
        &mut self,
        key: ShareKey,
        bounds: &Bounds,
        mut loan: Loan,
        round: &mut Round,
        cx: &mut ShareContext<'_>,
    ) -> Result<(), ErrorCode> {
        let mut parcel = Parcel::new(round.bytes, round.at_least_one);
        while let Some(from) = self.pack(cx.now, &key, bounds, (&mut loan, &mut parcel)) {
            let hosted = self.hosted.get(&key).expect("it is open");
            if hosted.question.is_some() {
                // The request goes no further, or each of its partitions would begin a read.
                (round.awaited, round.records) = (Some(key.clone()), 0);
            }
            if hosted.question.is_some() || hosted.rest.is_some() || round.asking.reads >= MAX_READS
            {
                break;
            }
            round.asking.reads += 1;
            self.read_window(&key, from, round.records, cx);
        }
        let number = self.hosted.get(&key).expect("it is open").number;
        self.limit_windows(number, cx.replicas);
        let hosted = self.hosted.get_mut(&key).expect("it is open");
        if loan.taken().is_empty() {
            return hosted.error().map_or(Ok(()), Err);
        }
        let (loaded, view) = (hosted.loaded_mut().expect("it is open"), cx.replicas.view());
        let (count, is_last_attempt) = (loan.count(), loan.is_last_attempt());
        let request = &round.asking.request;
        let part = AcquiredPart {
            partition: key.partition,
            error: ErrorCode::None,
            records: parcel.pieces.into_iter().map(ReplyPiece::Memory).collect(),
            bytes: parcel.bytes,
            acquired: loaded.machine.lend(cx.now.mono, &request.who.member, loan),
            count,
            is_last_attempt,
        };
        round.records =
            round
                .records
                .saturating_sub(if is_last_attempt { u32::MAX } else { count });
        round.bytes = round.bytes.saturating_sub(part.bytes);
        round.at_least_one = false;
        let lent = view.has_share_extensions().then_some(&part.acquired);
        let Some(change) = lent.and_then(|it| loaded.machine.store_locks(it)) else {
            round.parts.push(part);
            return Ok(());
        };
        // A member gets at least half of its lock.
        let wait_ms = i64::from(loaded.machine.config().lock_duration_ms / 2);
        let wait_ms = wait_ms.min(view.broker.shares.write_timeout_ms);
        round.unsent += 1;
        loaded.unsent.push(Unsent {
            ticket: request.ticket,
            member: Arc::clone(&request.who.member),
            part,
            change,
            deadline: cx.now.mono.plus_ms(wait_ms),
        });
        self.touch(&key);
        Ok(())
    }

    /// Keeps the windows within their memory. The share-partition with this number has just used one.
    pub(super) fn limit_windows(&mut self, number: u64, replicas: &Replicas) {
        match replicas.store.memory().may_cache_reads() {
            true => self.windows.shrink(number, replicas.store.tail_bytes()),
            false => self.windows.clear(),
        }
    }

    /// Drops the batches that are kept for later fetches, if others wait for their memory.
    pub(crate) fn look_at_memory(&mut self, memory: &ShardMemory) {
        self.windows.clear_unless(|| memory.may_cache_reads());
    }

    /// Adds to a loan what its share-partition has in its windows. Returns the offset that has to be read next, if one has.
    fn pack(
        &mut self,
        now: Now,
        key: &ShareKey,
        bounds: &Bounds,
        (loan, parcel): (&mut Loan, &mut Parcel),
    ) -> Option<Offset> {
        let hosted = self.hosted.get_mut(key)?;
        let (number, machine) = (hosted.number, hosted.machine_mut()?);
        let (end, is_committed) = (bounds.end_for(machine), machine.config().read_committed);
        loop {
            let next = machine.next_wanted(loan);
            let next = next.filter(|it| *it < end && !parcel.is_full)?;
            match self.windows.of(now.mono, number, is_committed, next) {
                Some(window) => window.pack(machine, loan, end, parcel),
                None => return Some(next),
            }
        }
    }
}

const fn failed(partition: TopicPartition, error: ErrorCode) -> AcquiredPart {
    AcquiredPart {
        partition,
        error,
        records: Vec::new(),
        bytes: 0,
        acquired: Vec::new(),
        count: 0,
        is_last_attempt: false,
    }
}
