//! The state coordinator: it keeps the state of share-partitions, and lets only their newest leader change it.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_coordinator::{Appends, Coordinator, Outcome, Record, Topics, Waiter};
use chronik_model::usage::{StateKind, StateUsage, text_bytes};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, mutant};

use super::ranges::{FEW_RANGES, lay_over, overlay};
use super::record::{self, RecordType, Value};
use super::request::{StateOp, StateRequest, StateResponse, StateResult, StateWrite};
use super::stored::{ShareKey, StateEpoch, StoredRange, StoredState};
use super::{Chunk, FEW_CANCELLED};

/// Most share-partitions of deleted topics that one tick removes.
const MAX_SWEPT: usize = 1_000;

/// The coordinator of one partition of `__share_group_state`.
#[derive(Debug, Default)]
pub struct StateCoordinator {
    entries: BTreeMap<ShareKey, Entry>,
    /// When to look for the state of deleted topics.
    sweep_at: Option<Mono>,
}

/// One share-partition.
#[derive(Debug)]
struct Entry {
    value: Value,
    /// All changes since the last snapshot.
    changes: Vec<StoredRange>,
}

/// Where the records about one share-partition go.
struct Log<'a> {
    key: &'a ShareKey,
    wall_ms: i64,
    out: &'a mut Outcome<StateResult>,
}

impl StateCoordinator {
    /// The share-partitions behind `after`, or all, in order. Not all of what they say may be committed yet.
    pub fn states(
        &self,
        after: Option<&ShareKey>,
    ) -> impl Iterator<Item = (&ShareKey, &StoredState)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let entries = (self.entries).range((after.map_or(Unbounded, Excluded), Unbounded));
        entries.map(|(key, entry)| (key, &entry.value.state))
    }
}

impl Coordinator for StateCoordinator {
    type Config = ();
    type Request = StateRequest;
    type Response = StateResult;

    fn configure(&mut self, (): ()) {}

    fn replay(&mut self, record: &Record, _written_ms: i64) -> Result<(), String> {
        match record::decode(record)? {
            (RecordType::Snapshot, key, Some(value)) => {
                let entry = Entry::new(value)
                    .ok_or_else(|| format!("the state of {key} has too many ranges"))?;
                self.entries.insert(key, entry);
            }
            (RecordType::Snapshot, key, None) => {
                self.entries.remove(&key);
            }
            (RecordType::Update, key, Some(update)) => {
                // Compaction keeps the last update of a snapshot that it has removed.
                let entry = self.entries.get_mut(&key);
                let is_its = |it: &&mut Entry| it.value.snapshot_epoch == update.snapshot_epoch;
                if let Some(entry) = entry.filter(is_its) {
                    let applied = entry.replay_update(update);
                    applied.ok_or_else(|| format!("the state of {key} has too many ranges"))?;
                }
            }
            (RecordType::Update, _, None) => {}
        }
        Ok(())
    }

    fn loaded(&mut self, now: Now, _topics: &dyn Topics) {
        self.topics_deleted(now, Vec::new());
    }

    fn topics_deleted(&mut self, now: Now, _names: Vec<String>) {
        self.sweep_at = (!self.entries.is_empty()).then_some(now.mono);
    }

    fn handle(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        waiter: Waiter,
        request: StateRequest,
        out: &mut Outcome<StateResult>,
    ) {
        let (key, wall_ms) = (&request.key, now.wall_ms);
        let result = if key.partition.partition.0 < 0 {
            Err(ErrorCode::InvalidRequest)
        } else {
            let log = &mut Log { key, wall_ms, out };
            self.decide(topics, request.op, request.sequence, log)
        };
        out.replies.push((waiter, result));
    }

    fn tick(&mut self, now: Now, topics: &dyn Topics, out: &mut Outcome<StateResult>) {
        if self.sweep_at.take().is_none() {
            return;
        }
        let gone = self.entries.extract_if(.., |key, _| !exists(topics, key));
        let mut count = 0;
        for (key, _) in gone.take(MAX_SWEPT) {
            let (key, wall_ms) = (&key, now.wall_ms);
            Log { key, wall_ms, out }.remove();
            count += 1;
        }
        self.sweep_at = (count == MAX_SWEPT).then_some(now.mono);
    }

    fn deadline(&self) -> Option<Mono> {
        self.sweep_at
    }

    fn expire_by(&mut self, _wall_ms: i64) {}

    fn add_usage(&self, usage: &mut StateUsage) {
        for (key, entry) in &self.entries {
            let ranges = entry.changes.capacity() + entry.value.state.ranges.capacity();
            // The nodes of the map are about half full.
            let bytes = 2 * size_of::<(ShareKey, Entry)>()
                + text_bytes(&key.group)
                + ranges * size_of::<StoredRange>()
                + entry.value.state.supplement.heap_bytes();
            let offsets = usage.of(StateKind::Offsets);
            offsets.add_owned(&offsets.pattern_of(&key.group), 1, bytes);
        }
    }

    fn subject(request: &StateRequest) -> Option<Arc<str>> {
        Some(Arc::clone(&request.key.group))
    }

    fn appends(request: &StateRequest) -> Appends {
        match request.op {
            StateOp::Summary
            | StateOp::Read {
                leader_epoch: LeaderEpoch::NONE,
            } => Appends::Nothing,
            StateOp::Initialize { .. }
            | StateOp::Read { .. }
            | StateOp::Write(_)
            | StateOp::Delete { .. } => Appends::Records,
        }
    }
}

impl StateCoordinator {
    fn decide(
        &mut self,
        topics: &dyn Topics,
        op: StateOp,
        sequence: i64,
        log: &mut Log<'_>,
    ) -> StateResult {
        match (op, self.entries.get_mut(log.key)) {
            (StateOp::Read { .. } | StateOp::Write(_), None) => Err(ErrorCode::InvalidRequest),
            _ if !exists(topics, log.key) => Err(ErrorCode::UnknownTopicOrPartition),
            (StateOp::Read { leader_epoch }, Some(entry)) => {
                entry.fence(leader_epoch, sequence, log)?;
                Ok(StateResponse::State(entry.value.state.clone().into()))
            }
            (StateOp::Write(write), Some(entry)) => entry.write(&write, sequence, log),
            (StateOp::Summary, entry) => {
                let found = entry.map_or_else(StoredState::absent, |it| it.value.state.abridged());
                Ok(StateResponse::State(found.into()))
            }
            (StateOp::Delete { state_epoch }, entry) => {
                if entry.is_some_and(|entry| !entry.is_newer_than(state_epoch)) {
                    self.entries.remove(log.key);
                    log.remove();
                }
                Ok(StateResponse::Done)
            }
            (
                StateOp::Initialize {
                    state_epoch,
                    start_offset,
                    ranges,
                    supplement,
                    written_epoch,
                },
                _,
            ) => {
                let state = StoredState {
                    state_epoch,
                    start_offset,
                    ranges,
                    supplement,
                    written_epoch,
                    ..StoredState::absent()
                };
                self.initialize(state, log)
            }
        }
    }

    fn initialize(&mut self, mut state: StoredState, log: &mut Log<'_>) -> StateResult {
        let mut snapshot_epoch = -1;
        if let Some(old) = self.entries.get(log.key) {
            if old.is_newer_than(state.state_epoch) {
                return Err(ErrorCode::FencedStateEpoch);
            }
            // The group coordinator repeats its request, and members may have acknowledged records since.
            if old.value.state.state_epoch == state.state_epoch {
                return Ok(StateResponse::Done);
            }
            state.state_epoch = state.state_epoch.max(old.value.state.state_epoch);
            state.leader_epoch = old.value.state.leader_epoch;
            snapshot_epoch = old.value.snapshot_epoch;
        }
        let entry = Entry::new(Value {
            snapshot_epoch,
            sequence: 0,
            state,
        });
        let mut entry = entry.ok_or(ErrorCode::InvalidRequest)?;
        entry.snapshot(log);
        self.entries.insert(log.key.clone(), entry);
        Ok(StateResponse::Done)
    }
}

impl Entry {
    /// The ranges of `value` may be in any order. `None` if they are too many, as for the next three.
    fn new(mut value: Value) -> Option<Self> {
        let (ranges, start_offset) = (
            std::mem::take(&mut value.state.ranges),
            value.state.start_offset,
        );
        let changes = Vec::new();
        let mut entry = Self { value, changes };
        entry.replace_ranges(&ranges, start_offset)?;
        Some(entry)
    }

    fn replace_ranges(
        &mut self,
        ranges: &[StoredRange],
        start_offset: Option<Offset>,
    ) -> Option<()> {
        let (state, mut list) = (&mut self.value.state, Vec::new());
        state.finished = lay_over(&mut list, ranges, start_offset.unwrap_or_default())?;
        (state.start_offset, state.ranges) = (start_offset, list);
        Some(())
    }

    fn change_ranges(
        &mut self,
        changes: &[StoredRange],
        start_offset: Option<Offset>,
    ) -> Option<()> {
        let state = &mut self.value.state;
        state.finished += lay_over(&mut state.ranges, changes, start_offset.unwrap_or_default())?;
        state.start_offset = start_offset;
        Some(())
    }

    fn replay_update(&mut self, update: Value) -> Option<()> {
        self.change_ranges(&update.state.ranges, update.state.start_offset)?;
        let state = &mut self.value.state;
        state.leader_epoch = update.state.leader_epoch;
        (state.written_epoch, state.lineage) = (update.state.written_epoch, update.state.lineage);
        let old = std::mem::replace(&mut state.supplement, update.state.supplement);
        if old.has_many_cancelled() {
            state.supplement.cancelled = old.cancelled;
        }
        (state.supplement.extension.backlog).fill_in(old.extension.backlog.chunks);
        self.value.sequence = update.sequence;
        self.changes = overlay(&[], &update.state.ranges, Offset::ZERO);
        Some(())
    }

    fn is_newer_than(&self, epoch: StateEpoch) -> bool {
        epoch != StateEpoch::NONE && epoch < self.value.state.state_epoch
    }

    /// A leader reads. No earlier write counts from now on, so the answer has all that was ever confirmed.
    fn fence(
        &mut self,
        leader_epoch: LeaderEpoch,
        sequence: i64,
        log: &mut Log<'_>,
    ) -> Result<(), ErrorCode> {
        let known = (self.value.state.leader_epoch, self.value.sequence);
        if leader_epoch == LeaderEpoch::NONE || (leader_epoch, sequence) == known {
            return Ok(());
        }
        if leader_epoch == known.0 && sequence == 0 {
            return Ok(());
        }
        if (leader_epoch, sequence) < known {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if !(mutant!(ShareReadWithoutFence) && known.1 > 0) {
            (self.value.state.leader_epoch, self.value.sequence) = (leader_epoch, sequence);
            self.snapshot(log);
        }
        Ok(())
    }

    fn write(&mut self, write: &StateWrite, sequence: i64, log: &mut Log<'_>) -> StateResult {
        let (state, is_numbered) = (&self.value.state, sequence > 0);
        if write.leader_epoch != LeaderEpoch::NONE && write.leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        // A state that nobody has read is not the one that the writer has in memory, whatever its epoch is.
        let is_another = write.state_epoch != state.state_epoch || self.value.sequence == 0;
        if self.is_newer_than(write.state_epoch) || (is_numbered && is_another) {
            return Err(ErrorCode::FencedStateEpoch);
        }
        let known = (state.leader_epoch, self.value.sequence);
        // The write with the higher number had all changes of this one, or what has become of them.
        if is_numbered && (write.leader_epoch, sequence) <= known && !mutant!(LateShareWriteApplied)
        {
            return Ok(StateResponse::Done);
        }
        let written_start = record::offset_or_none(write.start_offset.0);
        let laid = match write.whole {
            true => self.replace_ranges(&write.ranges, written_start),
            false => self.change_ranges(&write.ranges, written_start.max(state.start_offset)),
        };
        laid.ok_or(ErrorCode::InvalidRequest)?;
        let state = &mut self.value.state;
        let (old, new) = (state.supplement.losses, write.supplement.losses);
        let has_risen = new.given_up > old.given_up || new.expired > old.expired;
        // Updates leave out many cancelled spans, so a change of those takes a snapshot.
        let (old_spans, new_spans) = (&state.supplement.cancelled, &write.supplement.cancelled);
        let (old_chunks, backlog) = (
            &state.supplement.extension.backlog.chunks,
            &write.supplement.extension.backlog,
        );
        let has_new_chunks = !backlog.keeps_chunks && *old_chunks != backlog.chunks;
        let needs_snapshot = match old_spans.len().max(new_spans.len()) > FEW_CANCELLED {
            true => (old_spans.iter().map(|it| &it.span)).ne(new_spans.iter().map(|it| &it.span)),
            false => state.ranges.len() <= FEW_RANGES && old_chunks.is_empty(),
        };
        // Only a leader knows of waiting records. Without its supplement they would count as finished.
        if is_numbered {
            let chunks = std::mem::take(&mut state.supplement.extension.backlog.chunks);
            state.supplement.clone_from(&write.supplement);
            state.supplement.extension.backlog.fill_in(chunks);
            state.supplement.losses.at_ms = if has_risen { log.wall_ms } else { old.at_ms };
        }
        (state.leader_epoch, self.value.sequence) = known.max((write.leader_epoch, sequence));
        (state.written_epoch, state.lineage) = (write.leader_epoch, write.lineage);
        if write.whole || needs_snapshot || has_new_chunks {
            self.snapshot(log);
        } else {
            self.update(&write.ranges, log);
        }
        Ok(StateResponse::Done)
    }

    fn update(&mut self, ranges: &[StoredRange], log: &mut Log<'_>) {
        if mutant!(ShareUpdateNotCumulative) {
            self.changes.clear();
        }
        let state = &self.value.state;
        self.changes = overlay(
            &self.changes,
            ranges,
            state.start_offset.unwrap_or_default(),
        );
        // Updates grow with each write. At this length, all of them together have cost as much as a snapshot.
        let cancelled = state
            .supplement
            .cancelled
            .len()
            .saturating_sub(FEW_CANCELLED);
        let chunks = state.supplement.extension.backlog.chunks.iter();
        let of_chunks = chunks.map(Chunk::bytes).sum::<usize>() / 10;
        if self.changes.len() > (2 * state.ranges.len() + cancelled / 4 + of_chunks).isqrt() {
            return self.snapshot(log);
        }
        let backlog = &mut self.value.state.supplement.extension.backlog;
        let chunks = std::mem::take(&mut backlog.chunks);
        backlog.keeps_chunks = !chunks.is_empty();
        log.emit(RecordType::Update, &self.value, &self.changes);
        self.value
            .state
            .supplement
            .extension
            .backlog
            .fill_in(chunks);
    }

    fn snapshot(&mut self, log: &mut Log<'_>) {
        self.changes.clear();
        self.value.snapshot_epoch = self.value.snapshot_epoch.wrapping_add(1);
        log.emit(RecordType::Snapshot, &self.value, &self.value.state.ranges);
    }
}

impl Log<'_> {
    fn emit(&mut self, kind: RecordType, value: &Value, ranges: &[StoredRange]) {
        let record = record::encode(kind, self.key, (value, ranges), self.wall_ms);
        self.out.records.push(record);
        self.out.subjects.push(Arc::clone(&self.key.group));
    }

    /// The snapshot goes first: an update alone is no state.
    fn remove(&mut self) {
        let kinds = [RecordType::Snapshot, RecordType::Update];
        let tombstones = kinds.map(|kind| record::tombstone(kind, self.key));
        self.out.records.extend(tombstones);
        self.out.subjects.push(Arc::clone(&self.key.group));
    }
}

fn exists(topics: &dyn Topics, key: &ShareKey) -> bool {
    let topic = topics.by_id(key.partition.topic_id);
    topic.is_some_and(|topic| key.partition.partition.0 < topic.partitions)
}
