//! The replicas of a topic that leaves its bucket. Each downloads what it lacks, and reports to the controller what it has.
//!
//! ```text
//!  log start                                   local start
//!      |-- third part --|-- second --|-- first --|------- this disk -------|
//! ```
//!
//! A crash loses only the part that is under way. The head gets no new root meanwhile, so all parts are of one compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{ControllerRequest, TierRequest};
use chronik_messages::{Asker, BucketReads, Message, QuorumInput, TierNews};
use chronik_model::tier::{Head, Heads, Holding, Keep, Link};
use chronik_model::{Mono, Offset, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_storage::log::transactions::AbortedTransaction;
use chronik_storage::store::{Transfer, TransferError};
use chronik_tier::reads::{Outcome, Seat, Wanted};
use chronik_tier::replica::{Space, Takeover, takeover};

use super::log_start::start_of;
use super::outline;
use crate::replicas::Replicas;
use crate::{Shard, ShardOutputs};

/// Set in the number of a download, which is also its client at the remote machine and its ticket at the store.
const DOWNLOAD_BITS: u64 = 3 << 62;
/// Downloads of one shard at a time.
const MAX_DOWNLOADS: usize = 2;
/// Bytes that a download holds in memory.
const STEP_BYTES: usize = 1 << 20;
/// A part has about so many segments, and at most about so many bytes.
const PART_SEGMENTS: u64 = 4;
const PART_BYTES: u64 = 1 << 30;
/// The time between two looks at all leaving replicas. A report or a download that has failed is repeated then.
const LOOK_MS: i64 = 1_000;
/// Characters of a failure that the controller is told.
const TROUBLE_CHARS: usize = 500;
const STORE_FAILS: &str = "the bucket can not be read";

/// The leaving replicas of a shard.
#[derive(Debug, Default)]
pub(super) struct Returns {
    replicas: BTreeMap<TopicPartition, Leaver>,
    /// By their numbers.
    downloads: BTreeMap<u64, (TopicPartition, Stage)>,
    /// Those that wait for their turn to download.
    waiting: BTreeSet<TopicPartition>,
    count: u32,
    look_at: Option<Mono>,
}

#[derive(Debug, Default)]
struct Leaver {
    /// See [`Leaving::since`](chronik_model::tier::Leaving::since).
    since: Offset,
    /// It has evicted its own copy of what the bucket has compacted.
    is_cleared: bool,
    /// The root from which its part comes, and the next offset of that. A part outlasts a failure of the store.
    part: Option<(Option<Link>, Offset)>,
    trouble: Option<String>,
    retry_at: Mono,
    /// What the controller was last told, and when that is repeated.
    told: Option<(Holding, Mono)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The remote machine has not answered yet.
    Asked,
    Loading,
    /// The store has not answered yet. A lower local start is not durable until then.
    Writing,
    /// The same, but the download was given up.
    Ending,
}

pub(super) const fn is_download(number: u64) -> bool {
    number & DOWNLOAD_BITS == DOWNLOAD_BITS
}

impl Returns {
    #[inline]
    pub(super) fn has_downloads(&self) -> bool {
        !self.downloads.is_empty()
    }

    fn download_of(&self, partition: TopicPartition) -> Option<(u64, Stage)> {
        let found = self.downloads.iter().find(|(_, it)| it.0 == partition);
        found.map(|(number, it)| (*number, it.1))
    }

    fn leaver(&mut self, partition: TopicPartition) -> &mut Leaver {
        let leaver = self.replicas.get_mut(&partition);
        leaver.expect("the replica is leaving")
    }

    fn end_download(&mut self, number: u64, out: &mut ShardOutputs) {
        self.downloads.remove(&number);
        out.messages.push(Message::Tier(TierNews::Forget(number)));
    }
}

impl Replicas {
    /// Whether the topic of a partition leaves its bucket. Nothing is uploaded or evicted then.
    pub(super) fn is_leaving(&self, partition: TopicPartition) -> bool {
        self.view().image.leaving(partition.topic_id).is_some()
    }

    /// Whether a follower may drop its log for a base. One that has reported all records must keep them, as the bucket may go.
    pub(crate) fn takes_base(&self, slot: LogSlot) -> bool {
        let log = self.held_log(slot);
        let has_all = |head: Head| continues(log, &head) && is_whole(log, &head);
        self.is_tiered(log.partition)
            && !(self.is_leaving(log.partition) && self.head(log.partition).is_some_and(has_all))
    }

    /// The slot and heads of a replica whose log is sound, and continues the bucket.
    fn returnable(&self, partition: TopicPartition) -> Option<(LogSlot, Heads)> {
        let (slot, heads) = self.slot_of(partition).zip(self.heads(partition))?;
        let (log, state) = (
            self.online(slot).ok()?,
            self.view().image.partition(partition)?,
        );
        let is_fit = continues(log, &heads.committed) && self.damage_of(slot, state).is_none();
        is_fit.then_some((slot, *heads))
    }
}

impl Shard {
    /// Takes the next step for a tiered replica, if its topic leaves the bucket.
    pub(super) fn pursue_return(
        &mut self,
        now: Mono,
        partition: TopicPartition,
        out: &mut ShardOutputs,
    ) {
        let view = Arc::clone(self.replicas.view());
        let may_act = view.is_current && !self.maintenance.is_stopping();
        let leaving = view.image.leaving(partition.topic_id).filter(|_| may_act);
        let known = self.tiering.returns.replicas.get(&partition);
        if known.map(|it| it.since) != leaving.map(|it| it.since) {
            self.end_return(partition, out);
        }
        let Some(leaving) = leaving else { return };
        let returns = &mut self.tiering.returns;
        returns.replicas.entry(partition).or_default().since = leaving.since;
        let look_at = *returns.look_at.get_or_insert_with(|| now.plus_ms(LOOK_MS));
        self.tiering.arm(look_at);
        let Some((slot, heads)) = self.replicas.returnable(partition) else {
            return self.drop_part(partition, out);
        };
        self.apply_log_start(slot, out);
        let is_decided = view
            .image
            .holdings(partition)
            .is_some_and(|it| it.is_decided);
        if is_whole(self.replicas.held_log(slot), &heads.committed) {
            self.drop_part(partition, out);
            self.tiering.returns.leaver(partition).trouble = None;
        } else if leaving.keep == Keep::All || is_decided {
            self.download(now, slot, &heads, out);
        }
        self.report_holding(now, slot, &heads.committed, out);
    }

    /// The replica is deleted, or its topic leaves no more.
    pub(super) fn end_return(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        if self.tiering.returns.replicas.contains_key(&partition) {
            self.drop_part(partition, out);
            self.tiering.returns.replicas.remove(&partition);
        }
    }

    /// Looks at all leaving replicas, if it is time.
    pub(super) fn tick_returns(&mut self, now: Mono, out: &mut ShardOutputs) {
        let returns = &mut self.tiering.returns;
        if let Some(at) = returns.look_at.filter(|at| *at > now) {
            return self.tiering.arm(at);
        }
        returns.look_at = None;
        for partition in Vec::from_iter(returns.replicas.keys().copied()) {
            self.pursue_return(now, partition, out);
        }
    }

    /// The leaving replicas that can not download, and the led partitions that wait for a follower, each with the reason.
    pub(super) fn stuck_returns(&self) -> impl Iterator<Item = (TopicPartition, String)> {
        let leavers = self.tiering.returns.replicas.iter();
        leavers.filter_map(|(partition, leaver)| {
            let absent = || {
                self.replicas.led_slot(*partition)?;
                let state = self.replicas.view().image.partition(*partition)?;
                let node = state.replicas.iter().find(|it| !state.isr.contains(it))?;
                Some(format!("the replica on node {} is not in sync", node.0))
            };
            Some((*partition, leaver.trouble.clone().or_else(absent)?))
        })
    }

    /// What a download has waited for is loaded.
    pub(super) fn wake_download(&mut self, now: Mono, number: u64, out: &mut ShardOutputs) {
        if let Some((partition, _)) = self.tiering.returns.downloads.get(&number) {
            self.pursue_return(now, *partition, out);
        }
    }

    /// The remote machine answers a download, which may have been given up.
    pub(super) fn downloaded(
        &mut self,
        now: Mono,
        number: u64,
        outcome: Option<Outcome>,
        out: &mut ShardOutputs,
    ) {
        let returns = &mut self.tiering.returns;
        let Some((partition, stage)) = returns.downloads.get_mut(&number) else {
            return;
        };
        let (partition, slot) = (*partition, self.replicas.slot_of(*partition));
        let part = returns
            .replicas
            .get_mut(&partition)
            .and_then(|it| it.part.as_mut());
        let (slot, (_, at)) = slot.zip(part).expect("a download ends with its part");
        let line = match outcome {
            Some(Outcome::Batches {
                pieces,
                next_offset,
                aborted,
            }) if !self.maintenance.is_stopping() => {
                (*stage, *at) = (Stage::Writing, next_offset);
                let aborted = Vec::from_iter(aborted.iter().map(|it| AbortedTransaction {
                    producer_id: it.producer_id,
                    first_offset: it.first_offset,
                    marker_offset: it.marker_offset,
                }));
                let (store, bytes) = (&mut self.replicas.store, Bytes::from(pieces.concat()));
                return store.return_batches(slot, &bytes, &aborted, next_offset, number);
            }
            Some(Outcome::Loading | Outcome::Batches { .. }) => return *stage = Stage::Loading,
            Some(Outcome::Failed(failure)) => {
                // Each try may fail with other words, and each new line is an entry of the metadata log.
                let known = returns.leaver(partition).trouble.clone();
                let known = known.filter(|it| it.starts_with(STORE_FAILS));
                known.unwrap_or_else(|| format!("{STORE_FAILS}: {failure}"))
            }
            // No download skips records.
            Some(Outcome::Nothing | Outcome::Record { .. }) | None => {
                format!("offset {at} is neither in the bucket nor on this disk")
            }
        };
        self.stall(now, slot, line, out);
        self.pass_turn(now, partition, out);
    }

    /// The store answers a download.
    pub(super) fn download_written(
        &mut self,
        now: Mono,
        number: u64,
        result: Result<Transfer, TransferError>,
        out: &mut ShardOutputs,
    ) {
        let returns = &mut self.tiering.returns;
        let download = returns.downloads.get_mut(&number);
        let (partition, stage) = download.expect("a download waits for its answer");
        let (partition, stage) = (*partition, std::mem::replace(stage, Stage::Loading));
        if stage == Stage::Ending || result != Ok(Transfer::Written) {
            returns.end_download(number, out);
        }
        if let Some(slot) = self
            .replicas
            .slot_of(partition)
            .filter(|_| stage != Stage::Ending)
        {
            let leaver = returns.leaver(partition);
            leaver.part.take_if(|_| result != Ok(Transfer::Written));
            match result {
                Ok(_) => leaver.trouble = None,
                Err(TransferError::Changed) => leaver.retry_at = now.plus_ms(LOOK_MS),
                Err(error) => self.stall(now, slot, error.to_string(), out),
            }
        }
        self.pass_turn(now, partition, out);
    }

    /// Goes on with a partition, and then with those that there is room for.
    fn pass_turn(&mut self, now: Mono, partition: TopicPartition, out: &mut ShardOutputs) {
        if self.tiering.returns.replicas.contains_key(&partition) {
            self.pursue_return(now, partition, out);
        }
        while self.tiering.returns.downloads.len() < MAX_DOWNLOADS
            && let Some(next) = self.tiering.returns.waiting.pop_first()
        {
            self.pursue_return(now, next, out);
        }
    }

    /// Asks for the next batches of a log that lacks some, unless it waits for something.
    fn download(&mut self, now: Mono, slot: LogSlot, heads: &Heads, out: &mut ShardOutputs) {
        let (partition, head) = (self.replicas.held_log(slot).partition, heads.committed);
        let leaver = self.tiering.returns.leaver(partition);
        if now < leaver.retry_at {
            return;
        }
        // Only a recovery gives another root.
        if leaver.part.is_some_and(|(root, _)| root != head.root) {
            self.drop_part(partition, out);
        }
        let returns = &mut self.tiering.returns;
        let known = returns.download_of(partition);
        if known.is_some_and(|(_, stage)| stage != Stage::Loading) {
            return;
        }
        if known.is_none() && returns.downloads.len() >= MAX_DOWNLOADS {
            returns.waiting.insert(partition);
            return;
        }
        let from = match self.next_offset(slot, heads) {
            Ok(Some(from)) => from,
            Ok(None) => return,
            Err(line) => return self.stall(now, slot, line, out),
        };
        let (returns, shard) = (&mut self.tiering.returns, self.config.id);
        returns.count = returns.count.wrapping_add(u32::from(known.is_none()));
        let new = DOWNLOAD_BITS | u64::from(shard.0) << 32 | u64::from(returns.count);
        let client = known.map_or(new, |(number, _)| number);
        returns.downloads.insert(client, (partition, Stage::Asked));
        let wanted = Wanted::Batches {
            from,
            max_bytes: STEP_BYTES,
            is_read_committed: true,
        };
        out.messages.push(Message::Tier(TierNews::Read(BucketReads {
            shard,
            number: client,
            reads: vec![(Seat { client, partition }, head, wanted)],
            max_bytes: STEP_BYTES,
        })));
    }

    /// Where a download goes on. It begins a part if it has none. With `None` the log is not ready for that yet.
    ///
    /// # Errors
    /// What the operator has to mend.
    fn next_offset(&mut self, slot: LogSlot, heads: &Heads) -> Result<Option<Offset>, String> {
        if !self.replicas.has_bucket() {
            return Err(super::no_bucket().to_string());
        }
        if self.replicas.space >= Space::Short {
            return Err("less than 10 % of its disk are free".to_owned());
        }
        let partition = self.replicas.held_log(slot).partition;
        let leaver = self.tiering.returns.leaver(partition);
        if let Some((_, at)) = leaver.part {
            return Ok(Some(at));
        }
        if !leaver.is_cleared && !self.clear_compacted(slot, heads)? {
            return Ok(None);
        }
        let leaver = self.tiering.returns.leaver(partition);
        leaver.is_cleared = true;
        let from = part_start(self.replicas.held_log(slot), &heads.committed);
        match self.replicas.store.begin_return(slot, from) {
            Ok(()) => leaver.part = Some((heads.committed.root, from)),
            Err(TransferError::Changed) => return Ok(None),
            Err(error) => return Err(error.to_string()),
        }
        Ok(Some(from))
    }

    /// Evicts what is read from the bucket only, and says whether it is gone. This replica's own compaction may have dropped
    /// a tombstone there whose value would come back.
    fn clear_compacted(&mut self, slot: LogSlot, heads: &Heads) -> Result<bool, String> {
        let end = heads.committed.exclusive_end;
        let has_copy = |log: &PartitionLog| {
            let mut closed = log.closed_segments(0);
            closed.any(|it| log.local_start < it.end && it.end <= end)
        };
        // Followers get bases by the published head.
        let is_ready = self.is_admitted() && heads.is_published();
        if end > heads.committed.start && !is_ready {
            return Err("it has not read a catalog with the last upload yet".to_owned());
        }
        if has_copy(self.replicas.held_log(slot)) {
            let end = end.min(self.replicas.settled_end(slot));
            self.replicas.store.evict(slot, end);
        }
        Ok(!has_copy(self.replicas.held_log(slot)))
    }

    /// A download gives up its turn, and is tried again later.
    fn stall(&mut self, now: Mono, slot: LogSlot, line: String, out: &mut ShardOutputs) {
        let (returns, log) = (&mut self.tiering.returns, self.replicas.held_log(slot));
        if let Some((number, _)) = returns.download_of(log.partition) {
            returns.end_download(number, out);
        }
        let leaver = returns.leaver(log.partition);
        leaver.retry_at = now.plus_ms(LOOK_MS);
        if leaver.trouble.as_ref() != Some(&line) {
            let directory = &log.directory;
            out.warnings
                .push(format!("{directory} does not get its records back: {line}"));
            leaver.trouble = Some(line);
        }
    }

    /// Gives up the part that is under way, and its files.
    fn drop_part(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        let returns = &mut self.tiering.returns;
        let known = returns.download_of(partition);
        returns.waiting.remove(&partition);
        match known {
            Some((number, Stage::Asked | Stage::Loading)) => returns.end_download(number, out),
            Some((number, Stage::Writing | Stage::Ending)) => {
                returns.downloads.insert(number, (partition, Stage::Ending));
            }
            None => {}
        }
        // The deletion of a log ends its return.
        if let Some((_, slot)) =
            (returns.leaver(partition).part.take()).zip(self.replicas.slot_of(partition))
        {
            self.replicas.store.cancel_return(slot);
        }
    }

    /// Tells the controller what this replica has, unless the view shows that.
    fn report_holding(&mut self, now: Mono, slot: LogSlot, head: &Head, out: &mut ShardOutputs) {
        let (view, log) = (self.replicas.view(), self.replicas.held_log(slot));
        let (returns, partition) = (&mut self.tiering.returns, log.partition);
        let stage = returns.download_of(partition).map(|(_, stage)| stage);
        if matches!(stage, Some(Stage::Writing | Stage::Ending)) || head.root.is_none() {
            return;
        }
        let leaver = returns.leaver(partition);
        let state = view.image.partition(partition);
        let holding = Holding {
            node: view.node_id,
            partition_epoch: state.expect("the replica is sound").partition_epoch.0,
            log_start: head.start,
            local_start: log.local_start,
            trouble: (leaver.trouble.as_ref()).map(|it| it.chars().take(TROUBLE_CHARS).collect()),
        };
        let shown = view
            .image
            .holdings(partition)
            .and_then(|it| it.of(view.node_id));
        let is_told = (leaver.told.as_ref()).is_some_and(|it| it.0 == holding && now < it.1);
        if shown == Some(&holding) || is_told {
            return;
        }
        leaver.told = Some((holding.clone(), now.plus_ms(LOOK_MS)));
        let request = ControllerRequest::Tier(TierRequest::Holds {
            partition,
            since: leaver.since,
            holding,
        });
        let asker = Asker::Nobody;
        out.messages
            .push(Message::Quorum(QuorumInput::Request { asker, request }));
    }
}

/// Whether a log reaches the end of the bucket, and has the same records there.
fn continues(log: &PartitionLog, head: &Head) -> bool {
    let found = takeover(head, &outline(log, log.log_end));
    !matches!(found, Takeover::BeginAnew(_))
}

fn is_whole(log: &PartitionLog, head: &Head) -> bool {
    log.local_start <= start_of(head, log)
}

/// Where the next part begins, if all offsets of the bucket have the same size. That may be inside a batch.
fn part_start(log: &PartitionLog, head: &Head) -> Offset {
    let bytes = PART_BYTES.min(log.config.segment_bytes.saturating_mul(PART_SEGMENTS));
    let offsets = head.all.end.since(head.start).unsigned_abs();
    let offsets = u128::from(offsets) * u128::from(bytes) / u128::from(head.all.bytes.max(1));
    let offsets = i64::try_from(offsets).unwrap_or(i64::MAX).max(1);
    Offset(log.local_start.0.saturating_sub(offsets)).max(log.log_start)
}
