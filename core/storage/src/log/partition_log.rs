//! The state of one partition's log.
//!
//! ```text
//!  local_start                   tail front      written_end      stable_end     log_end
//!     |-------- segment files ------|---- in both ---|-- memory only --|-- in flight --|
//!     |------------------ synced_end somewhere here --------------------|
//! ```
//!
//! `stable_end` is what an acknowledgement may cover: journaled appends up to the last durable frame,
//! lazy ones up to what is written to the segment.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_model::batch::{BatchHeader, TimestampType};
use chronik_model::{LeaderEpoch, LogId, Offset, TopicPartition};

use super::audience::Audience;
use super::bulk::Bulk;
use super::cuts::Cuts;
use super::epochs::EpochHistory;
use super::gaps::Gaps;
use super::naming::Naming;
use super::placement::{NewBatch, Placement};
use super::producers::{ProducerTable, Sequenced};
use super::progress::Progress;
use super::segment::{AppendedBatch, Segment, SegmentId, TailRun};
use super::tail::Tail;
use super::transactions::Transactions;
use crate::log::{CompactionState, FileKey, LogConfig, Mode, ModeSwitch, RecoveryPoint};
use crate::select::Offsets;

/// Smallest distance of index entries, whatever the topic asks for.
const MIN_INDEX_INTERVAL_BYTES: u64 = 4096;
/// Entries of one segment, which all are in memory while it grows. With a segment of 1 GiB they lie 64 KiB apart: the
/// first reading finds any batch from there.
const MAX_INDEX_ENTRIES: u64 = 16_384;
/// A wall clock that is behind the newest append time by no more than this is being adjusted. One that is further behind
/// was set right.
const CLOCK_ADJUSTMENT_MS: i64 = 1_000;

/// Why a log that a start has found may lack records that it had confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The checkpoints were lost.
    Rebuilt,
    /// It did not journal, and the node did not stop cleanly.
    Unsynced,
}

/// One partition's log: its segments, its tail and its producers.
#[derive(Debug)]
#[expect(
    clippy::partial_pub_fields,
    reason = "a store lends its logs for reading only"
)]
pub struct PartitionLog {
    /// Identity in the data directory.
    pub log_id: LogId,
    /// The partition.
    pub partition: TopicPartition,
    /// Directory of the segments.
    pub directory: Arc<str>,
    /// Settings.
    pub config: LogConfig,
    /// Whether a start would know the log id.
    pub(super) naming: Naming,
    /// First offset that clients can read, and that they are told. Leader epochs are kept from here on.
    pub log_start: Offset,
    /// First offset that can be read from this disk. It equals the log start while no other tier has records.
    pub local_start: Offset,
    /// Offset of the next record.
    pub log_end: Offset,
    /// How far the records are committed, written and synced.
    pub(crate) progress: Progress,
    /// How new appends are made safe.
    pub mode: Mode,
    /// A change of mode that is on its way.
    pub switch: Option<ModeSwitch>,
    /// Set while appends go past the journal although the log journals.
    pub bulk: Option<Bulk>,
    /// Segments, oldest first; the last one takes appends.
    pub segments: VecDeque<Segment>,
    /// The batches in memory.
    pub(crate) tail: Tail,
    /// Who reads it.
    pub(crate) audience: Audience,
    /// The gaps above the high watermark.
    pub(crate) gaps: Gaps,
    /// The last high watermark that was set; `None` for a log without other replicas.
    pub(crate) high_watermark: Option<Offset>,
    /// Counts truncations, resets and changes of mode, so that recovery can order them.
    pub generation: u32,
    /// The newest generation that the journal has made durable.
    journaled_generation: u32,
    /// Truncations and resets that the files do not reflect yet.
    pub cuts: Cuts,
    /// Leader epochs.
    pub epochs: EpochHistory,
    /// Idempotent and transactional producers.
    pub producers: ProducerTable,
    /// Their transactions.
    pub(crate) transactions: Transactions,
    /// The newest LogAppendTime in ms. A start knows it only if it replays such a batch.
    append_time_ms: Option<i64>,
    /// Whether the level lets a checkpoint have the dates of its segments.
    pub(crate) stores_arrivals: bool,
    /// How far the log is compacted.
    pub compaction: CompactionState,
    /// The leader epoch of the last cut that it has carried out for a mirror, or -1. `None` if that is lost with the checkpoints.
    pub cut_in: Option<LeaderEpoch>,
    /// Counts the returns since the process started, so that recovery can tell which of them a checkpoint reflects.
    pub(crate) returns: u32,
    /// The empty file that names its end has found no space.
    pub(crate) lacks_file: bool,
    /// What the start of this process could not be sure of.
    pub doubt: Option<Doubt>,
    /// Why the log can not be used, if so.
    pub failed: Option<String>,
}

impl PartitionLog {
    /// About what its segments, their indexes, its transactions and the lists of its tail take in memory.
    #[must_use]
    pub fn index_bytes(&self) -> usize {
        let indexes: usize = self.segments.iter().map(|it| it.index.size_bytes()).sum();
        indexes
            + self.segments.capacity() * size_of::<Segment>()
            + self.tail.list_bytes()
            + self.transactions.ledger.memory_bytes()
    }

    /// A log without records.
    #[must_use]
    pub fn new(
        log_id: LogId,
        partition: TopicPartition,
        directory: Arc<str>,
        config: LogConfig,
    ) -> Self {
        let start = Offset::ZERO;
        Self {
            log_id,
            partition,
            directory,
            mode: Mode::Journaled,
            config,
            naming: Naming::Unopened,
            log_start: start,
            local_start: start,
            log_end: start,
            progress: Progress::at(start),
            switch: None,
            bulk: None,
            segments: VecDeque::from([Segment::new(start)]),
            tail: Tail::default(),
            audience: Audience::Anybody,
            gaps: Gaps::new(start),
            high_watermark: None,
            generation: 0,
            journaled_generation: 0,
            cuts: Cuts::default(),
            epochs: EpochHistory::default(),
            producers: ProducerTable::default(),
            transactions: Transactions::default(),
            append_time_ms: None,
            stores_arrivals: false,
            compaction: CompactionState::default(),
            cut_in: Some(LeaderEpoch::NONE),
            returns: 0,
            lacks_file: false,
            doubt: None,
            failed: None,
        }
    }

    /// End of what an acknowledgement may cover.
    #[must_use]
    #[inline]
    pub fn stable_end(&self) -> Offset {
        let end = |mode| match mode {
            Mode::Journaled => self.committed_end(),
            Mode::Lazy => self.written_end(),
        };
        match self.switch {
            Some(switch) => end(switch.from).min(switch.at),
            None => end(self.mode),
        }
    }

    /// End of what survives a power cut for certain.
    pub(crate) fn durable_end(&self) -> Offset {
        match self.switch {
            Some(_) => self.synced_end(),
            None => self.synced_end().max(self.committed_end()),
        }
    }

    /// Records a batch of an idempotent producer.
    pub(crate) fn remember(&mut self, batch: &NewBatch<'_>) {
        if batch.header.is_transactional() {
            let seen = &mut self.transactions.newest_seen;
            *seen = (*seen).max(Some(batch.appended().last_offset));
        }
        if let Some(mut sequenced) = sequenced(batch.header) {
            let last_offset = batch.base_offset + i64::from(batch.header.last_offset_delta());
            let offsets = (batch.base_offset, last_offset);
            // The broker's clock may have set the time. A batch without records has one in its header only.
            if batch.max_timestamp_ms != i64::MIN {
                sequenced.timestamp_ms = batch.max_timestamp_ms;
            }
            self.producers.record(&sequenced, offsets, self.final_end());
        }
    }

    /// Takes a batch in: offsets, place, producer state and epoch, but not its bytes.
    pub(crate) fn place(&mut self, new: &NewBatch<'_>) -> Placement {
        if self.must_roll(&new.appended()) {
            self.segments.push_back(Segment::new(self.log_end));
        }
        if new.base_offset != self.log_end {
            self.allow_gap(new.base_offset);
        }
        self.place_in_active(new)
    }

    /// Like [`PartitionLog::place`], in the last segment whatever the settings say.
    pub(crate) fn place_in_active(&mut self, new: &NewBatch<'_>) -> Placement {
        let base_offset = self.log_end;
        let batch = new.appended();
        let last_offset = batch.last_offset;
        let interval = self.index_interval();
        let active = self.active();
        let segment = active.base_offset;
        let position = active.append(&batch, interval);
        if new.base_offset != base_offset {
            active.dense_from = last_offset.next();
            self.gaps.push(base_offset..last_offset.next());
        }
        // A gap counts for the epoch behind it. Otherwise another replica could keep records of the earlier epoch there
        // that were never committed.
        self.epochs.note_batch(new.leader_epoch, base_offset);
        self.remember(new);
        if new.timestamp_type == TimestampType::LogAppendTime {
            self.append_time_ms = Some(new.max_timestamp_ms);
        }
        self.log_end = last_offset.next();
        Placement {
            base_offset,
            last_offset,
            segment,
            position,
            generation: self.generation,
        }
    }

    /// Takes in batches that are durable in the journal's frame `sequence`.
    pub(crate) fn commit(&mut self, sequence: u64, run: TailRun) {
        self.progress.commit_frame(sequence, run.last_offset.next());
        self.tail.push_committed(run);
        self.release_held();
        self.invariants();
    }

    /// See [`Tail::release_held`].
    pub(crate) fn release_held(&mut self) {
        self.tail.release_held(self.written_end());
    }

    /// The newest generation that is durable in the journal.
    pub(crate) const fn journaled_generation(&self) -> u32 {
        self.journaled_generation
    }

    /// The operation that began `generation` is durable in the journal.
    pub(crate) fn note_journaled(&mut self, generation: u32) {
        assert!(
            generation <= self.generation,
            "a generation begins before it is journaled"
        );
        self.journaled_generation = self.journaled_generation.max(generation);
    }

    /// Smallest distance of two index entries in bytes.
    #[must_use]
    pub fn index_interval(&self) -> u64 {
        let asked = self.config.index_interval_bytes;
        let least = self.config.segment_bytes / MAX_INDEX_ENTRIES;
        asked.max(MIN_INDEX_INTERVAL_BYTES).max(least)
    }

    /// Bytes that are appended but not in the segment files.
    #[must_use]
    pub fn unwritten_bytes(&self) -> u64 {
        self.segments.iter().map(Segment::unwritten_bytes).sum()
    }

    /// The time in ms of records that the broker's clock dates, if they are appended at `wall_ms`. It does not run
    /// backwards while the clock is adjusted. What producers say of their records does not matter.
    #[must_use]
    pub fn next_append_time_ms(&self, wall_ms: i64) -> i64 {
        let newest = self.append_time_ms.unwrap_or(wall_ms);
        let is_adjusted = newest.saturating_sub(wall_ms) <= CLOCK_ADJUSTMENT_MS;
        if is_adjusted {
            newest.max(wall_ms)
        } else {
            wall_ms
        }
    }

    /// Largest timestamp of the newest segment that has one, in ms.
    #[must_use]
    pub(super) fn last_timestamp_ms(&self) -> i64 {
        let newest = self.segments.iter().rev();
        newest
            .map(|segment| segment.max_timestamp_ms)
            .find(|timestamp| *timestamp != i64::MIN)
            .unwrap_or(i64::MIN)
    }

    fn must_roll(&self, batch: &AppendedBatch) -> bool {
        let Some(active) = self.segments.back() else {
            return true;
        };
        if active.id().is_compacted() {
            return true;
        }
        if active.bytes == 0 {
            return false;
        }
        let full = active.bytes + batch.bytes > self.config.segment_bytes;
        let old = active.first_timestamp_ms.is_some_and(|first| {
            batch.max_timestamp_ms.saturating_sub(first) > self.config.roll_ms()
        });
        // Kafka's index keeps offsets relative to the segment in 32 bits.
        full || old || batch.last_offset.since(active.base_offset) > i64::from(i32::MAX)
    }

    /// Closes the active segment, so that a later log start can let go of all that is in it. One that
    /// begins at the end of the log stays: no two may have one name.
    pub fn roll(&mut self) {
        let end = self.log_end;
        if self.active().base_offset < end {
            self.segments.push_back(Segment::new(end));
        }
    }

    /// The size of the segment that takes appends.
    #[must_use]
    pub fn active_bytes(&self) -> u64 {
        self.segments.back().map_or(0, |it| it.bytes)
    }

    /// The segment that takes appends.
    pub(crate) fn active(&mut self) -> &mut Segment {
        if self.segments.is_empty() {
            self.segments.push_back(Segment::new(self.log_end));
        }
        self.segments
            .back_mut()
            .expect("a log has an active segment")
    }

    /// The segment that starts at `base_offset`.
    pub(crate) fn segment_mut(&mut self, base_offset: Offset) -> Option<&mut Segment> {
        let index = self
            .segments
            .binary_search_by_key(&base_offset, |segment| segment.base_offset);
        index.ok().and_then(|index| self.segments.get_mut(index))
    }

    /// The segment that holds `offset`.
    #[must_use]
    pub fn segment_of(&self, offset: Offset) -> Option<&Segment> {
        let after = self
            .segments
            .partition_point(|segment| segment.base_offset <= offset);
        self.segments.get(after.saturating_sub(1))
    }

    /// The segment, if it is still part of the log.
    #[must_use]
    pub fn segment(&self, id: SegmentId) -> Option<&Segment> {
        let segment = self.segment_of(id.base_offset);
        segment.filter(|segment| segment.id() == id)
    }

    /// The file of the segment that starts at `base_offset`.
    #[must_use]
    pub fn file(&self, base_offset: Offset) -> FileKey {
        let segment = self.segment_of(base_offset).map(Segment::id);
        let segment = segment.filter(|id| id.base_offset == base_offset);
        self.file_of(segment.unwrap_or_else(|| SegmentId::appended(base_offset)))
    }

    /// The file of a segment, whether it is still part of the log or not.
    #[must_use]
    pub fn file_of(&self, segment: SegmentId) -> FileKey {
        FileKey {
            log_id: self.log_id,
            directory: Arc::clone(&self.directory),
            segment,
        }
    }

    /// The file of the active segment, if that is all there is and nothing was written to it.
    pub(crate) fn unwritten_file(&self) -> Option<FileKey> {
        let active = self.segments.back().filter(|_| self.segments.len() == 1)?;
        (active.written_bytes == 0).then(|| self.file_of(active.id()))
    }

    /// What readers of a segment may expect of its offsets.
    #[must_use]
    pub fn offsets_of(&self, segment: &Segment) -> Offsets {
        if segment.generation == 0 {
            return Offsets::Dense;
        }
        // While an end is being taken back, the file may still have it.
        if !self.cuts.is_empty() {
            return Offsets::Sparse(Offset(i64::MAX));
        }
        let mut bases = self.segments.iter().map(|later| later.base_offset);
        let next = bases.find(|base| *base > segment.base_offset);
        Offsets::Sparse(next.unwrap_or(self.log_end))
    }

    /// Puts one segment in the place of all that begin in `[segment.base_offset, end)`, and returns
    /// those. All of them are durable. It gets the latest of their dates.
    pub(crate) fn replace_segments(&mut self, mut segment: Segment, end: Offset) -> Vec<SegmentId> {
        let first = self
            .segments
            .partition_point(|known| known.base_offset < segment.base_offset);
        let behind = self
            .segments
            .partition_point(|known| known.base_offset < end);
        let replaced = first..behind.max(first);
        let dates = self.segments.range(replaced.clone()).map(|it| it.seen_ms);
        segment.seen_ms = dates.max().flatten();
        let removed = self.segments.drain(replaced);
        let removed: Vec<SegmentId> = removed.map(|segment| segment.id()).collect();
        self.compaction.note_generation(segment.id());
        self.segments.insert(first, segment);
        self.transactions.ledger.forget_before(end);
        removed
    }

    /// Where recovery may start.
    #[must_use]
    pub fn recovery_point(&self) -> RecoveryPoint {
        let segment = self.segment_of(self.synced_end());
        let is_lazy = match self.switch {
            Some(switch) => switch.from == Mode::Lazy,
            None => self.mode == Mode::Lazy,
        };
        let offset = self.synced_end();
        RecoveryPoint {
            offset,
            segment: segment.map_or(offset, |segment| segment.base_offset),
            position: segment.map_or(0, |segment| segment.synced_bytes),
            is_lazy,
        }
    }

    /// First offset that is read from memory.
    #[must_use]
    #[inline]
    pub fn tail_start(&self) -> Offset {
        self.tail.start().unwrap_or(self.log_end)
    }

    /// End of what is in memory.
    #[must_use]
    pub fn tail_end(&self) -> Offset {
        self.tail.end(self.written_end())
    }

    /// All batches in memory, in order, whether they are durable or not.
    pub fn in_memory(&self) -> impl DoubleEndedIterator<Item = &TailRun> {
        self.tail.all()
    }

    /// Moves both starts up and lets go of what lies wholly before it. Returns the segments whose
    /// files can go; the active segment stays.
    pub(crate) fn advance_start(&mut self, start: Offset) -> Vec<SegmentId> {
        self.log_start = self.log_start.max(start.min(self.log_end));
        self.epochs.truncate_start(self.log_start);
        self.advance_local_start(self.log_start)
    }

    /// The same for the local start alone.
    pub(crate) fn advance_local_start(&mut self, start: Offset) -> Vec<SegmentId> {
        self.local_start = self.local_start.max(start);
        let mut gone = Vec::new();
        while self
            .segments
            .get(1)
            .is_some_and(|next| next.base_offset <= self.local_start)
        {
            // A write from before a cut may still be on its way. The cut outlasts it only by an operation on that file.
            let is_at_rest = |first: &Segment| {
                first.written_bytes == first.bytes && !self.cuts.shortens(first.id())
            };
            if !self.segments.front().is_none_or(is_at_rest) {
                break;
            }
            gone.extend(self.segments.pop_front().map(|segment| segment.id()));
        }
        let kept = self
            .segments
            .front()
            .map_or(self.local_start, |segment| segment.base_offset);
        self.tail.evict_below(kept);
        self.drop_transactions_of_removed();
        gone
    }
}

/// The producer fields of a batch, if it has any.
#[must_use]
pub fn sequenced(header: &BatchHeader) -> Option<Sequenced> {
    (header.has_producer_id() && header.base_sequence() >= 0).then(|| Sequenced {
        producer_id: header.producer_id(),
        epoch: header.producer_epoch(),
        is_transactional: header.is_transactional(),
        first_sequence: header.base_sequence(),
        last_sequence: header.last_sequence(),
        timestamp_ms: header.max_timestamp(),
    })
}
