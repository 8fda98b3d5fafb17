//! The machine of one partition of `__consumer_offsets`. It sends each request and timer to its group.

use std::sync::Arc;

use chronik_model::batch::ControlKind;
use chronik_model::rng::Rng;
use chronik_model::usage::{StateKind, StateUsage};
use chronik_model::{ErrorCode, IntoBTree, Mono, Now, ProducerId, mutant};

use super::classic::ClassicGroup;
use super::config::GroupConfig;
use super::consumer::ConsumerGroup;
use super::request::{GroupRequest, LeaveGroup, ListGroups};
use super::response::{GroupResponse, ListedGroup, Refusal, SyncResponse};
use super::step::batch_bytes;
use super::streams::StreamsGroup;
use super::sweep::{Sweep, schedule_retention};
use super::timers::TimerKey;
use super::{CoordinatorRecord, Groups, Step, Timers};
use crate::machine::{Appends, Coordinator};
use crate::outcome::{Outcome, Record, Waiter};
use crate::topics::Topics;

/// Decides for the groups of one partition of `__consumer_offsets`, and keeps their offsets.
#[derive(Debug)]
pub struct GroupCoordinator {
    pub(super) config: GroupConfig,
    pub(super) groups: Groups,
    pub(super) timers: Timers,
    pub(super) rng: Rng,
}

impl GroupCoordinator {
    /// A coordinator without groups, to be fed with the records of its partition.
    ///
    /// `seed` makes the ids of members that join without one.
    #[must_use]
    pub fn new(config: GroupConfig, seed: u64) -> Self {
        Self {
            config,
            groups: Groups::new(),
            timers: Timers::default(),
            rng: Rng::new(seed),
        }
    }

    /// Takes in a marker of the partition. Returns the groups whose offsets have changed, some of them more than once:
    /// their replies must wait until the marker is safe.
    pub fn end_transaction(&mut self, producer_id: ProducerId, kind: ControlKind) -> Vec<Arc<str>> {
        self.groups.end_transaction(producer_id, kind)
    }

    /// A shorter `offsets.retention.check.interval.ms` does not wait for the look that the former one has set.
    pub fn hasten_retention(&mut self, now: Mono) {
        let interval_ms = self.config.offsets_retention_check_interval_ms.max(1);
        (self.timers).hasten(TimerKey::Retention, now.plus_ms(interval_ms));
    }

    /// A mirror may have ended. The next tick removes its marks.
    pub fn mirrors_changed(&mut self, now: Mono) {
        let is_due = (self.groups.sweeps.iter()).any(|sweep| matches!(sweep, Sweep::Marks));
        if !self.groups.marks.is_empty() && !is_due {
            self.groups.sweeps.push_back(Sweep::Marks);
            self.timers.set(TimerKey::Sweep, now);
        }
    }

    fn begin<'a>(
        &'a mut self,
        now: Now,
        topics: &'a dyn Topics,
        out: &'a mut Outcome<GroupResponse>,
    ) -> (&'a mut Groups, Step<'a>) {
        let step = Step {
            now,
            topics,
            out,
            config: &self.config,
            timers: &mut self.timers,
            rng: &mut self.rng,
            successor: None,
        };
        (&mut self.groups, step)
    }
}

impl Coordinator for GroupCoordinator {
    type Config = GroupConfig;
    type Request = GroupRequest;
    type Response = GroupResponse;

    fn configure(&mut self, config: GroupConfig) {
        self.config = config;
    }

    fn replay(&mut self, record: &Record, written_ms: i64) -> Result<(), String> {
        if mutant!(TombstonesIgnored) && record.value.is_none() {
            return Ok(());
        }
        let record = CoordinatorRecord::decode(record).map_err(|error| error.to_string())?;
        if let CoordinatorRecord::OffsetCommit {
            group_id,
            topic,
            partition,
            ..
        } = &record
            && mutant!(OlderCommitWins)
            && self
                .groups
                .offsets
                .get(group_id, topic, *partition)
                .is_some()
        {
            return Ok(());
        }
        self.groups.apply(record, written_ms, &mut self.timers);
        Ok(())
    }

    fn replay_pending(&mut self, producer_id: ProducerId, record: &Record) -> Result<(), String> {
        let record = CoordinatorRecord::decode(record).map_err(|error| error.to_string())?;
        self.groups.apply_pending(producer_id, record)
    }

    fn replay_marker(&mut self, producer_id: ProducerId, kind: ControlKind) {
        self.end_transaction(producer_id, kind);
    }

    fn loaded(&mut self, now: Now, topics: &dyn Topics) {
        let out = &mut Outcome::default();
        let (groups, step) = &mut self.begin(now, topics, out);
        // Timers that are due together run in the order in which they were set.
        for group in groups.all_of::<ClassicGroup>() {
            group.start_sessions(step);
        }
        for group in groups.all_of::<ClassicGroup>() {
            group.rebalance_if_too_large(step);
        }
        for group in groups.all_of::<ConsumerGroup>() {
            group.start_timers(step);
        }
        groups.resume_share_groups(step);
        for group in groups.all_of::<StreamsGroup>() {
            group.start_timers(step);
        }
        schedule_retention(step);
        assert!(
            step.out.records.is_empty() && step.out.replies.is_empty(),
            "what is loaded is on disk, and nobody has asked yet"
        );
        // Topics may have been deleted while nobody was here to remove their offsets.
        self.topics_deleted(now, Vec::new());
        self.topics_created(now.mono);
        self.mirrors_changed(now.mono);
    }

    fn topics_deleted(&mut self, now: Now, names: Vec<String>) {
        self.groups.sweeps.push_back(Sweep::Topics {
            deleted: names.into_iter().into_btree(),
            done: None,
        });
        self.timers.set(TimerKey::Sweep, now.mono);
    }

    fn handle(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        waiter: Waiter,
        request: GroupRequest,
        out: &mut Outcome<GroupResponse>,
    ) {
        let (groups, step) = &mut self.begin(now, topics, out);
        let records = step.out.records.len();
        if let Some(response) = groups.serve(step, waiter, &request) {
            step.reply(waiter, response);
        }
        let has_written = step.out.records.len() > records;
        let may_write = request.appends() != Appends::Nothing;
        assert!(may_write || !has_written, "a read has written");
        if let Some(group_id) = request.group_id()
            && changes_members(&request, has_written)
        {
            groups.settle(step, group_id);
        }
        assert!(step.successor.is_none(), "a new group would be lost");
    }

    fn tick(&mut self, now: Now, topics: &dyn Topics, out: &mut Outcome<GroupResponse>) {
        let (groups, step) = &mut self.begin(now, topics, out);
        while batch_bytes(&step.out.records) <= step.config.max_batch_bytes / 2
            && let Some(key) = step.timers.pop_due(now.mono)
        {
            match key {
                TimerKey::Group(group_id, timer) => {
                    if let Some(group) = groups.by_id.get_mut(&group_id) {
                        group.timer_due(step, timer);
                        groups.settle(step, &group_id);
                    }
                }
                TimerKey::Share(group_id) => {
                    groups.share_due(step, &group_id);
                    groups.begin_awaited(step, &group_id);
                }
                TimerKey::Retention => groups.retention_due(step),
                // A sweep that goes on is due at once, and has filled the batch.
                TimerKey::Sweep => return groups.sweep(step),
            }
        }
    }

    fn deadline(&self) -> Option<Mono> {
        self.timers.next()
    }

    fn expire_by(&mut self, wall_ms: i64) {
        self.groups.expiry_ms = wall_ms;
    }

    fn add_usage(&self, usage: &mut StateUsage) {
        self.groups.add_usage(usage);
    }

    fn adds(&self, request: &GroupRequest, kind: StateKind) -> bool {
        self.groups.adds(request, kind)
    }

    fn added_bytes(&self, request: &GroupRequest) -> usize {
        self.groups.added_bytes(request)
    }

    fn subject(request: &GroupRequest) -> Option<Arc<str>> {
        request.group_id().map(Arc::from)
    }

    fn appends(request: &GroupRequest) -> Appends {
        request.appends()
    }

    /// A consumer that is given an old stable offset applies its input twice. The record removes an offset that can not exist.
    fn barrier(request: &GroupRequest) -> Option<Record> {
        let is_stable = matches!(request, GroupRequest::FetchOffsets(it) if it.require_stable);
        (is_stable && !mutant!(StableOffsetsUnconfirmed)).then(|| {
            let tombstone = CoordinatorRecord::OffsetCommit {
                group_id: Arc::default(),
                topic: Arc::default(),
                partition: 0,
                value: None,
            };
            tombstone.encode()
        })
    }
}

impl Groups {
    /// Serves a request. Returns its response, unless a group or a sweep has taken `waiter`.
    fn serve(
        &mut self,
        step: &mut Step<'_>,
        waiter: Waiter,
        request: &GroupRequest,
    ) -> Option<GroupResponse> {
        const UNKNOWN: ErrorCode = ErrorCode::UnknownMemberId;
        if let Some(refusal) = self.refuse_if_held(step, request) {
            return Some(refusal);
        }
        Some(match request {
            GroupRequest::Join(request) => {
                self.join(step, waiter, request);
                return None;
            }
            GroupRequest::Sync(request) => match self.classic_api(&request.group_id) {
                Some(group) => {
                    group.sync(step, waiter, request);
                    return None;
                }
                None => GroupResponse::Sync(SyncResponse::failed(UNKNOWN)),
            },
            GroupRequest::Heartbeat(request) => {
                let group = self.classic_api(&request.group_id).ok_or(UNKNOWN);
                let result = group.and_then(|group| group.heartbeat(step, request));
                GroupResponse::Heartbeat(result.err().unwrap_or(ErrorCode::None))
            }
            GroupRequest::Leave(LeaveGroup { group_id, members }) => {
                let codes = match self.classic_api(group_id) {
                    Some(group) => group.leave(step, members),
                    None => vec![UNKNOWN; members.len()],
                };
                assert_eq!(codes.len(), members.len(), "each member has a code");
                let left = members.iter().zip(codes).map(|(it, code)| it.left(code));
                GroupResponse::Leave(ErrorCode::None, left.collect())
            }
            GroupRequest::DescribeClassic { group_id } => {
                GroupResponse::DescribeClassic(self.describe_classic(group_id))
            }
            GroupRequest::List(request) => GroupResponse::List(self.list(request)),
            GroupRequest::Delete { group_id } => {
                let group_id = group_id.as_str().into();
                self.start_sweep(step, Sweep::Delete { group_id, waiter });
                return None;
            }
            GroupRequest::CommitOffsets(request) => self.commit_offsets(step, request),
            GroupRequest::CommitTransactional(request) => self.commit_transactional(step, request),
            GroupRequest::FetchOffsets(request) => self.fetch_offsets(step.topics, request),
            GroupRequest::DeleteOffsets(request) => match self.delete_offsets(step, request) {
                Ok(codes) => GroupResponse::DeleteOffsets(ErrorCode::None, codes),
                Err(error) => GroupResponse::DeleteOffsets(error, Vec::new()),
            },
            GroupRequest::ConsumerHeartbeat(request) => {
                let result = self.consumer_heartbeat(step, request);
                GroupResponse::ConsumerHeartbeat(result.map_err(Refusal::into_parts))
            }
            GroupRequest::Share { group_id, request } => {
                self.serve_share(step, waiter, group_id, request)?
            }
            GroupRequest::Streams(request) => {
                GroupResponse::Streams(self.serve_streams(step, request))
            }
            GroupRequest::Mirror(request) => match self.mirror_group(step, request) {
                Ok(mark) => GroupResponse::Mirrored(mark.into_iter().collect()),
                Err(error) => GroupResponse::Unavailable(error),
            },
            GroupRequest::ListMirrored { mirror } => {
                GroupResponse::Mirrored(self.list_mirrored(step, mirror))
            }
            GroupRequest::DescribeConsumer { group_id } => {
                let result = self.describe_consumer(step, group_id);
                GroupResponse::DescribeConsumer(result.map_err(Refusal::into_parts))
            }
        })
    }

    fn list(&self, request: &ListGroups) -> Vec<ListedGroup> {
        let passes = |filter: &[String], word: &str| {
            filter.is_empty() || (filter.iter()).any(|one| one.trim().eq_ignore_ascii_case(word))
        };
        let groups = self.by_id.values().map(|group| ListedGroup {
            group_id: group.id().to_string(),
            protocol_type: group.protocol_type().unwrap_or_default().to_owned(),
            state: group.state_name(),
            group_type: group.type_name(),
        });
        let listed = groups.filter(|group| {
            passes(&request.states, group.state) && passes(&request.types, group.group_type)
        });
        listed.collect()
    }
}

/// Whether a request may have changed the members of its group. Most heartbeats write nothing, and then change nothing.
const fn changes_members(request: &GroupRequest, has_written: bool) -> bool {
    use GroupRequest::{ConsumerHeartbeat, Heartbeat, Join, Leave, Sync};
    matches!(request, Join(_) | Sync(_) | Leave(_))
        || (has_written && matches!(request, GroupRequest::Share { .. }))
        || (has_written && matches!(request, GroupRequest::Streams(_)))
        || (has_written && matches!(request, Heartbeat(_) | ConsumerHeartbeat(_)))
}
