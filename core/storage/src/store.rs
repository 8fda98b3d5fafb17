//! The logs of one shard: appends into the open frame, keeps the hot tail under its budget, writes
//! back to segments, and reads from either.

use std::sync::Arc;

use chronik_memory::{Cache, Kind, Memory, ShardMemory, ShardUsage};
use chronik_model::batch::{BatchHeader, BatchMut, TimestampType};
use chronik_model::{
    LeaderEpoch, LogId, Mono, Now, Offset, PartitionIndex, TopicId, TopicPartition, mutant,
};

use crate::journal::frame::CommittedFrame;
use crate::journal::{OpenFrame, Operation, SealedFrame};
use crate::log::placement::{NewBatch, Placement};
use crate::log::{Audience, LogConfig, Mode, ModeSwitch, PartitionLog};
use crate::request::{DiskOp, DiskRequest, DiskToken, Priority};

mod aborted;
mod arrivals;
mod bulk;
mod compact;
mod complete;
mod cut;
mod eviction;
mod find;
mod indexes;
mod invariants;
mod limits;
mod maintain;
mod mirror;
mod outbox;
mod past_journal;
mod pending;
mod read;
mod removals;
mod replica;
mod resident;
mod returns;
mod side_files;
mod slots;
mod small_segments;
mod space;
mod transactions;
mod transfers;
mod uploads;
mod walk;
mod write_back;

use crate::log::LogSlot;
pub use bulk::SegmentWork;
use compact::Compactor;
pub use complete::Completion;
pub use find::OnDisk;
use indexes::Indexes;
pub use limits::StoreLimits;
pub use maintain::{DELETION_UNDERWAY, TrimProgress};
use outbox::Outbox;
use past_journal::PastJournal;
use pending::{Extent, Pending, Token};
use read::IndexLookup;
pub use read::{ReadOutcome, ReadRequest};
use removals::Removals;
use resident::Resident;
use slots::Slots;
pub use space::FreeSpace;
use space::Space;
use transactions::Transactional;
use transfers::Transfers;
pub use transfers::{Transfer, TransferError};

/// Directory of all partition logs.
pub const TOPICS_DIRECTORY: &str = "topics";
/// Directory of the metadata log.
pub const METADATA_DIRECTORY: &str = "metadata";
/// What the metadata log is the log of.
pub const METADATA_PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId::ZERO,
    partition: PartitionIndex(0),
};

/// Directory of a log: the name for people, the ids for recovery without a checkpoint.
#[must_use]
pub fn directory_name(topic: &str, log_id: LogId, partition: TopicPartition) -> String {
    const NAME_CHARACTERS: usize = 180;
    let name: String = topic.chars().take(NAME_CHARACTERS).collect();
    let index = partition.partition.0;
    format!(
        "{TOPICS_DIRECTORY}/{name}-{index}.{}.{}",
        log_id.0, partition.topic_id
    )
}

/// Why the store refuses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// A write or sync failed: the directory is offline until the process is started again.
    #[error("the data directory is offline: {0}")]
    Offline(String),
    /// This log is damaged.
    #[error("the log is damaged: {0}")]
    LogFailed(String),
    /// Free space is below what is promised to be written, plus a reserve.
    #[error("the disk is full")]
    Full,
    /// The disk has not finished a write for a long time.
    #[error("the disk does not answer")]
    Hanging,
}

/// A batch to append.
#[derive(Debug, Clone, Copy)]
pub struct LogAppend<'a> {
    /// Its parsed header.
    pub header: &'a BatchHeader,
    /// Its bytes.
    pub batch: &'a [u8],
    /// Epoch of the leader that appends it.
    pub leader_epoch: LeaderEpoch,
    /// Wall time for topics with `message.timestamp.type=LogAppendTime`, in ms.
    pub append_time_ms: Option<i64>,
}

/// The logs of one shard, and the disk operations that they wait for.
#[derive(Debug)]
pub struct LogStore {
    limits: StoreLimits,
    memory: ShardMemory,
    logs: Slots,
    open: OpenFrame,
    past_journal: PastJournal,
    resident: Resident,
    indexes: Indexes,
    outbox: Outbox,
    space: Space,
    removals: Removals,
    compactor: Compactor,
    transactional: Transactional,
    transfers: Transfers,
    /// See [`LogStore::take_advanced`].
    advanced: Vec<LogSlot>,
    /// The journal waits until the frames below this sequence are durable in the segments.
    trim: Option<u64>,
    /// A clean stop waits until everything is durable in the segments.
    flushing: bool,
    offline: Option<String>,
    /// See [`LogStore::set_hanging`].
    is_hanging: bool,
    /// See [`LogStore::segment_work`].
    done: SegmentWork,
    /// See [`JournalLoad::is_trim_behind`](crate::journal::JournalLoad::is_trim_behind).
    is_trim_behind: bool,
    /// Small segments that batches in the journal have closed since the last trim began.
    journaled_rolls: usize,
    /// See [`LogStore::set_time`].
    now: Now,
    /// See [`LogStore::store_arrivals`].
    stores_arrivals: bool,
}

impl LogStore {
    /// An empty store. Log ids it hands out start at `first_log_id` and rise by `log_id_step`, so
    /// that the stores of one directory never hand out the same one.
    #[must_use]
    pub fn new(limits: StoreLimits, first_log_id: u64, log_id_step: u64) -> Self {
        Self {
            limits,
            memory: ShardMemory::new(Memory::unlimited(), 0),
            logs: Slots::new(first_log_id, log_id_step),
            open: OpenFrame::new(limits.frame_bytes),
            past_journal: PastJournal::default(),
            resident: Resident::default(),
            indexes: Indexes::default(),
            outbox: Outbox::default(),
            space: Space::default(),
            removals: Removals::default(),
            advanced: Vec::new(),
            trim: None,
            flushing: false,
            compactor: Compactor::default(),
            transactional: Transactional::default(),
            transfers: Transfers::default(),
            offline: None,
            is_hanging: false,
            done: SegmentWork::default(),
            is_trim_behind: false,
            journaled_rolls: 0,
            now: Now::default(),
            stores_arrivals: false,
        }
    }

    /// The same store, empty as yet, within the memory budget of a node.
    #[must_use]
    pub fn within(self, memory: ShardMemory) -> Self {
        assert_eq!(self.resident.bytes(), 0, "stamps are of one budget");
        Self { memory, ..self }
    }

    /// Takes in a log that recovery found.
    pub fn adopt(&mut self, mut log: PartitionLog) -> LogSlot {
        assert_eq!(
            log.unwritten_bytes(),
            0,
            "recovery has written the whole log"
        );
        // Each start begins an empty journal, which has to be told of the log again before its first append.
        log.note_open_trimmed();
        let lacks_file = log.lacks_file;
        let slot = self.logs.insert(log);
        if lacks_file {
            self.repeat_start(slot);
            self.keep_a_file(slot);
        }
        slot
    }

    /// Starts a log for a partition that has none. Nothing is written before its first record, or
    /// before the change to a mode that does not journal.
    pub fn create(&mut self, partition: TopicPartition, topic: &str, config: LogConfig) -> LogSlot {
        let log_id = self.logs.new_log_id();
        let directory = directory_name(topic, log_id, partition);
        let slot = self.adopt(PartitionLog::new(
            log_id,
            partition,
            directory.into(),
            config,
        ));
        self.reconsider_mode(slot);
        slot
    }

    /// `None` if the slot's log was deleted.
    #[must_use]
    #[inline]
    pub fn log(&self, slot: LogSlot) -> Option<&PartitionLog> {
        self.logs.get(slot)
    }

    /// The log of a slot that its caller still holds.
    fn held(&self, slot: LogSlot) -> &PartitionLog {
        self.log(slot)
            .expect("a slot has its log until that is deleted")
    }

    fn held_mut(&mut self, slot: LogSlot) -> &mut PartitionLog {
        self.log_mut(slot)
            .expect("a slot has its log until that is deleted")
    }

    fn log_mut(&mut self, slot: LogSlot) -> Option<&mut PartitionLog> {
        self.logs.get_mut(slot)
    }

    /// The log in `slot`, if it still is `log_id`.
    fn same_log(&mut self, slot: LogSlot, log_id: LogId) -> Option<&mut PartitionLog> {
        self.log_mut(slot).filter(|log| log.log_id == log_id)
    }

    /// Slots in use, in order.
    pub fn slots(&self) -> impl Iterator<Item = LogSlot> + '_ {
        self.logs.slots()
    }

    /// Whether the batches of producers would be taken now.
    ///
    /// # Errors
    /// The directory is offline, full or hanging, or the log is damaged.
    pub fn check_writable(&self, slot: LogSlot) -> Result<(), StoreError> {
        self.check_append(slot, self.space.is_short())
    }

    /// The same for what coordinators write: the records of internal topics, and markers. Consumers need those, so they may
    /// take a part of the reserve (rule J9).
    ///
    /// # Errors
    /// As for [`LogStore::check_writable`].
    pub fn check_writable_by_coordinator(&self, slot: LogSlot) -> Result<(), StoreError> {
        self.check_append(slot, self.space.is_used_up())
    }

    #[inline]
    fn check_append(&self, slot: LogSlot, is_full: bool) -> Result<(), StoreError> {
        if let Some(reason) = &self.offline {
            return Err(StoreError::Offline(reason.clone()));
        }
        if let Some(reason) = self.log(slot).and_then(|log| log.failed.as_ref()) {
            return Err(StoreError::LogFailed(reason.clone()));
        }
        if is_full {
            Err(StoreError::Full)
        } else if self.is_hanging {
            Err(StoreError::Hanging)
        } else {
            Ok(())
        }
    }

    /// Appends one checked batch at the end of the log: copies it once, and writes offset, epoch and
    /// append time into the copy. The batch has its offsets now, but is only in memory. It may be acknowledged once the
    /// log's stable end has passed it: for a journaled batch, not before [`LogStore::committed`]. Followers may fetch
    /// it earlier, while the journal writes it.
    ///
    /// # Panics
    /// The slot has no log, or the bytes are no batch.
    pub fn append(&mut self, slot: LogSlot, append: &LogAppend<'_>) -> Option<Placement> {
        self.ensure_open(slot);
        let log = self.logs.get_mut(slot)?;
        let past_journal = goes_past_journal(log, &self.limits, append.batch);
        log.audience = Audience::Anybody;
        let base_offset = log.log_end;
        let header = append.header;
        assert_eq!(
            header.size_bytes(),
            append.batch.len(),
            "an append is one whole batch"
        );
        let append_time_ms = append
            .append_time_ms
            .map(|wall_ms| log.next_append_time_ms(wall_ms));
        let max_timestamp_ms = append_time_ms.unwrap_or_else(|| header.max_timestamp());
        let placement = log.place(&NewBatch {
            header,
            base_offset,
            leader_epoch: append.leader_epoch,
            max_timestamp_ms,
            timestamp_type: append_time_ms
                .map_or_else(|| header.timestamp_type(), |_| TimestampType::LogAppendTime),
        });
        if header.is_transactional() {
            log.note_transactional(append.batch, append.leader_epoch, append_time_ms);
        }
        log.invariants();
        let log_id = log.log_id;
        self.note_arrival(slot, (base_offset, max_timestamp_ms), false);
        let past_journal = past_journal || self.rolls_past_journal(slot, placement);
        let copy = self.copy_in(slot, log_id, placement, append.batch, past_journal);
        let mut batch = BatchMut::new(copy).expect("the caller has checked the batch");
        batch.assign(base_offset, append.leader_epoch);
        if let Some(time) = append_time_ms {
            batch.stamp_append_time(time);
        }
        Some(placement)
    }

    /// Copies a placed batch into the open frame or past the journal, and returns the copy.
    #[inline]
    fn copy_in(
        &mut self,
        slot: LogSlot,
        log_id: LogId,
        placement: Placement,
        batch: &[u8],
        past_journal: bool,
    ) -> &mut [u8] {
        let log = (slot, log_id);
        self.space.promise(batch.len() as u64);
        if past_journal {
            self.append_past_journal(log, placement, batch)
        } else {
            self.open.append(log, placement, batch)
        }
    }

    /// Makes sure that the journal knows what the log id means before anything names it.
    fn ensure_open(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        if !log.take_open_due() || mutant!(LogNotOpened) {
            return;
        }
        let (log_id, partition) = (log.log_id, log.partition);
        let directory = Arc::clone(&log.directory);
        self.open.control(
            log_id,
            &Operation::Open {
                partition,
                directory: &directory,
            },
            None,
        );
    }

    /// A leader epoch begins at the end of the log; `token` comes back when that is durable.
    pub fn begin_epoch(&mut self, slot: LogSlot, epoch: LeaderEpoch, token: Option<u64>) {
        let log = self.held_mut(slot);
        let start_offset = log.log_end;
        log.epochs.assign(epoch, start_offset);
        let operation = Operation::EpochStart {
            epoch,
            start_offset,
        };
        self.journal_control(slot, &operation, token);
    }

    /// Adds an operation that carries no records; `token` comes back when it is durable.
    pub fn journal_control(
        &mut self,
        slot: LogSlot,
        operation: &Operation<'_>,
        token: Option<u64>,
    ) {
        self.ensure_open(slot);
        self.open.control(self.held(slot).log_id, operation, token);
    }

    /// Adds an operation on the directory rather than on a log, such as Raft's vote.
    pub fn journal_directory_control(&mut self, operation: &Operation<'_>, token: Option<u64>) {
        self.open.control(LogId::METADATA, operation, token);
    }

    /// Whether frames wait for the journal.
    #[must_use]
    #[inline]
    pub fn wants_commit(&self) -> bool {
        !self.open.is_empty()
    }

    /// Takes what waits for the journal.
    pub fn seal(&mut self) -> Vec<SealedFrame> {
        self.open.seal()
    }

    /// Operations for the disk since the last call, in order.
    #[inline]
    pub fn take_requests(&mut self) -> Vec<DiskRequest> {
        self.outbox.take_requests()
    }

    /// Logs whose operations at the disk have become [`Priority::Urgent`] since the last call.
    #[inline]
    pub fn take_hurried(&mut self) -> Vec<LogId> {
        self.outbox.take_hurried()
    }

    /// The oldest write or sync of a segment that an acknowledgement waits for.
    #[must_use]
    #[inline]
    pub fn oldest_awaited(&self) -> Option<DiskToken> {
        self.outbox.oldest_awaited()
    }

    /// Logs whose stable end, replicable end, written or synced data moved since the last call.
    #[inline]
    pub fn take_advanced(&mut self) -> Vec<LogSlot> {
        std::mem::take(&mut self.advanced)
    }

    /// Asks for a disk operation; a directory that is offline is not touched any more, except for
    /// reads.
    fn request(&mut self, op: DiskOp, pending: Pending) {
        let reads = matches!(
            op,
            DiskOp::Read { .. } | DiskOp::FindTimestamp { .. } | DiskOp::ReadIndex { .. }
        );
        if self.offline.is_some() && !reads {
            return;
        }
        let priority = self.priority(&pending);
        let is_awaited = priority == Priority::Urgent;
        let own = self.small_segment_priority(&op, &pending);
        (self.outbox).request(op, pending, own.unwrap_or(priority), is_awaited);
    }

    fn priority(&self, pending: &Pending) -> Priority {
        let is_awaited = |slot, is_write| {
            self.log(slot).is_some_and(|log| {
                let is_lazy = log.mode == Mode::Lazy;
                log.bulk.is_some() || log.switch.is_some() || (is_write && is_lazy)
            })
        };
        match pending {
            Pending::Write { slot, .. } if is_awaited(*slot, true) => Priority::Urgent,
            Pending::Sync { slot, .. } if is_awaited(*slot, false) => Priority::Urgent,
            Pending::Locate { .. } | Pending::Cut { .. } => Priority::Urgent,
            Pending::Read { request, .. }
            | Pending::Index {
                question: IndexLookup::Read(request),
                ..
            } if request.is_urgent => Priority::Urgent,
            Pending::Read { .. }
            | Pending::Index { .. }
            | Pending::Timestamp { .. }
            | Pending::Outdated { .. }
            | Pending::Transactions(_) => Priority::Reader,
            Pending::Write { .. }
            | Pending::Sync { .. }
            | Pending::Replace { .. }
            | Pending::Removal { .. }
            | Pending::Compact { .. }
            | Pending::Return { .. }
            | Pending::Superseded
            | Pending::Name { .. }
            | Pending::SyncName
            | Pending::Chore => Priority::Background,
        }
    }

    /// A frame with appends of this store is durable: its batches become readable, acknowledgeable,
    /// and due for write-back.
    pub fn committed(&mut self, frame: &CommittedFrame) {
        // One for each log, however many of its batches the frame holds.
        let mut kept: Vec<(LogSlot, LogId, Offset)> = Vec::new();
        let reservation = self.memory.node().take(Kind::Batches, frame.bytes.len());
        let reserved = reservation.keep(frame.bytes.clone());
        for entry in &frame.entries {
            let bytes = reserved.slice(entry.range.clone());
            // While the frame was written, its log may have been deleted or truncated.
            let Some(log) = self.same_log(entry.slot, entry.log_id) else {
                continue;
            };
            let Some(run) = log.surviving_run(entry.placement, bytes) else {
                continue;
            };
            let last_offset = run.last_offset;
            assert!(
                entry.placement.generation <= log.generation,
                "a generation never goes back"
            );
            log.commit(frame.sequence, run);
            match kept.last_mut() {
                Some((slot, _, last)) if *slot == entry.slot => *last = last_offset,
                Some(_) | None => kept.push((entry.slot, entry.log_id, last_offset)),
            }
        }
        // Keeps each log's last offset. The frame stays in memory until every log has written that to its segment.
        kept.sort_unstable_by_key(|(slot, _, last)| (*slot, std::cmp::Reverse(*last)));
        kept.dedup_by_key(|(slot, ..)| *slot);
        let touched: Vec<LogSlot> = kept.iter().map(|(slot, ..)| *slot).collect();
        self.advanced.extend(&touched);
        self.push_resident(frame.bytes.len(), kept);
        self.write_back_if_due(&touched);
        for slot in touched {
            self.go_on(slot);
        }
        self.shrink_tail();
    }

    /// The directory can no longer be trusted: nothing is acknowledged or written from here on.
    pub fn go_offline(&mut self, reason: &str) {
        self.offline.get_or_insert_with(|| reason.to_owned());
        self.fail_returns(reason);
    }

    /// Why the directory is offline, if it is.
    #[must_use]
    #[inline]
    pub fn offline(&self) -> Option<&str> {
        self.offline.as_deref()
    }

    /// Refuses or takes appends, as free space on the device allows (rule J9).
    pub const fn set_free_space(&mut self, free: FreeSpace) {
        self.space.set_free(free);
    }

    /// Refuses appends while the disk does not answer. They would fill the memory, and then no request would be read.
    pub const fn set_hanging(&mut self, is_hanging: bool) {
        self.is_hanging = is_hanging;
    }

    /// See [`LogStore::set_hanging`].
    #[must_use]
    pub const fn is_hanging(&self) -> bool {
        self.is_hanging
    }

    /// Whether producers are refused for lack of space.
    #[must_use]
    pub const fn is_short_of_space(&self) -> bool {
        self.space.is_short()
    }

    /// Whether a segment write found no space, and none has succeeded since.
    #[must_use]
    pub const fn is_out_of_space(&self) -> bool {
        self.space.is_exhausted()
    }

    /// Whether a segment write found no space since the last call: [`LogStore::retry_writes`] is wanted
    /// later.
    pub const fn take_ran_out(&mut self) -> bool {
        self.space.take_unreported()
    }

    /// Bytes that are promised to the segments but not written.
    #[must_use]
    pub const fn unwritten_bytes(&self) -> u64 {
        self.space.promised_bytes()
    }

    /// No log of this store has this id or a larger one.
    #[must_use]
    pub const fn next_log_id(&self) -> u64 {
        self.logs.next_log_id()
    }

    /// Bytes that were appended and wait for the journal to take them.
    #[must_use]
    pub fn open_bytes(&self) -> usize {
        self.open.bytes()
    }

    /// Changes [`StoreLimits::tail_bytes`]; what is above that goes with the next step.
    pub const fn set_tail_bytes(&mut self, bytes: usize) {
        self.limits.tail_bytes = bytes;
    }

    /// Bytes that the hot tail may keep, if no other shard of the node has any.
    #[must_use]
    pub fn tail_bytes(&self) -> usize {
        let of_node = usize::try_from(self.memory.tail_bytes()).unwrap_or(usize::MAX);
        of_node.min(self.limits.tail_bytes)
    }

    /// The store's access to the memory budget.
    #[must_use]
    pub const fn memory(&self) -> &ShardMemory {
        &self.memory
    }

    /// See [`ShardMemory::review`].
    #[inline]
    pub fn review_memory(&mut self, now: Mono) {
        self.memory.review(now);
    }

    /// What the store holds of the memory budget.
    #[must_use]
    #[inline]
    pub fn usage(&self) -> ShardUsage {
        ShardUsage {
            open: self.open.bytes() as u64,
            resident: self.resident.bytes() as u64,
            unwritten: self.unwritten_bytes(),
            is_stuck: self.offline.is_some() || self.is_out_of_space() || self.is_hanging,
            oldest_batch: self.resident.oldest_stamp(),
            oldest_index: self.indexes.oldest_stamp(),
        }
    }

    /// Evicts the batches and indexes for which the node has no room any more.
    pub fn evict_from_memory(&mut self) {
        self.shrink_tail();
        self.let_go_of_indexes();
    }

    fn push_resident(&mut self, bytes: usize, shares: Vec<resident::Share>) {
        let stamp = self.memory.enter(Cache::Tail, bytes);
        self.resident.push(bytes, stamp, shares);
    }

    /// Bytes that the hot tail keeps in memory.
    #[must_use]
    pub const fn resident_bytes(&self) -> usize {
        self.resident.bytes()
    }

    /// Bytes of the lists that say which logs have batches in those frames.
    #[must_use]
    pub fn resident_list_bytes(&self) -> usize {
        self.resident.list_bytes()
    }

    /// Applies new settings to a log.
    pub fn configure(&mut self, slot: LogSlot, config: LogConfig) {
        let log = self.held_mut(slot);
        log.config = config;
        log.compaction.reconsider();
        self.reconsider_mode(slot);
    }

    /// Starts a change of mode where the settings ask for one (rule J8).
    fn reconsider_mode(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        let wanted = log.config.mode();
        // Without the journal, what follows a truncation is only safe behind a recovery point.
        let uncovered = log.cuts.uncovered().filter(|_| log.mode == Mode::Lazy);
        if (wanted == log.mode && uncovered.is_none()) || log.switch.is_some() {
            return;
        }
        log.switch = Some(ModeSwitch {
            at: uncovered.unwrap_or(log.log_end),
            since: log.log_end,
            from: log.mode,
            journaling: false,
            generation: log.generation,
        });
        log.mode = wanted;
        // What was appended in bulk is committed with the change.
        log.bulk = None;
        self.push_switch(slot);
    }

    /// Continues the change of mode, the commit in bulk, the trim, the transactions and the return of a log, after a write, sync or commit.
    fn go_on(&mut self, slot: LogSlot) {
        self.push_switch(slot);
        self.push_bulk(slot);
        self.continue_trim(slot);
        self.push_transactions(slot);
        self.push_returns();
    }
}

/// Whether the next batch of a log is written to its segment only.
#[inline]
fn goes_past_journal(log: &mut PartitionLog, limits: &StoreLimits, batch: &[u8]) -> bool {
    log.mode == Mode::Lazy || log.appends_in_bulk(limits, batch.len(), batch.len())
}
