//! Members of a new share group (KIP-932). Each acquires records, accepts them, and waits for the confirmation.
//!
//! A member waits for each answer, so it has a thread with blocking connections. It opens no batch. A change of
//! leader ends the run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chronik_client::{
    Client, ClientResult, Retry, Target, Topic, call_coordinator, check, wire_group, wire_name,
};
use chronik_model::NodeId;
use chronik_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, ShareGroupHeartbeatRequest, StrBytes,
};
use chronik_protocol::share::{
    AcknowledgementBatch, AcquiredRecords, DescribeShareGroupOffsetsRequest, FetchedPartition,
    ForgottenTopic, OffsetsGroup, ShareAcknowledgeRequest, ShareFetchRequest, SharePartition,
    ShareTopic, acknowledge,
};

use crate::args::Plan;
use crate::driver::{Range, Setup};
use crate::failure::Failure;
use crate::run::{Job, Run};
use crate::stats::Recorder;

/// One worker for each member. All have joined, and have their partitions.
pub(super) fn jobs(setup: &Setup) -> Result<Vec<Job>, Failure> {
    let group = Arc::new(Group::create(setup)?);
    let member = |index| Member {
        group: Arc::clone(&group),
        client: setup.plan.client(),
        id: format!("member-{index}"),
        epoch: 0,
        next_heartbeat: Instant::now(),
        sessions: BTreeMap::new(),
    };
    let mut members = Vec::from_iter((0..setup.plan.args.connections()).map(member));
    let mut retry = Retry::within(setup.plan.args.timeout);
    while !have_settled(&mut members)? {
        if !retry.again() {
            let problem = format!("the members of group {} got no partitions", group.name);
            return Err(Failure::Unreachable(problem));
        }
    }
    let job = |mut member: Member| -> Job {
        Box::new(move |run, recorder| member.work(run, recorder).map(|()| Vec::new()))
    };
    Ok(members.into_iter().map(job).collect())
}

/// Sends a heartbeat for each member. Returns whether all have partitions of one assignment.
fn have_settled(members: &mut [Member]) -> ClientResult<bool> {
    members.iter_mut().try_for_each(Member::heartbeat)?;
    let epoch = members.first().map(|first| first.epoch);
    let has_settled = |it: &Member| Some(it.epoch) == epoch && !it.sessions.is_empty();
    Ok(members.iter().all(has_settled))
}

/// The group of one run. It is deleted with its last member, because share groups never expire.
struct Group {
    name: String,
    plan: Plan,
    topic: Topic,
    ranges: Vec<Range>,
    /// Records whose confirmation was measured, of all members.
    measured: AtomicU64,
}

impl Group {
    /// A group that begins at the start of each partition.
    fn create(setup: &Setup) -> ClientResult<Self> {
        let group = Self {
            name: format!("chronik-bench-{:016x}", setup.run_id),
            plan: setup.plan.clone(),
            topic: setup.cluster.topic.clone(),
            ranges: setup.ranges.clone(),
            measured: 0.into(),
        };
        let start = |range: &Range| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(range.partition.0)
                .with_start_offset(range.begin.0)
        };
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(wire_name(&group.topic.name))
            .with_partitions(group.ranges.iter().map(start).collect());
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(wire_group(&group.name))
            .with_topics(vec![topic]);
        let client = &mut group.plan.client();
        let answer = call_coordinator(client, &group.name, &request, |it| vec![it.error_code])?;
        let what = "create a share group";
        check(answer.error_code, answer.error_message.as_deref(), what)?;
        for partition in answer.responses.iter().flat_map(|it| &it.partitions) {
            check(
                partition.error_code,
                partition.error_message.as_deref(),
                what,
            )?;
        }
        Ok(group)
    }

    /// Whether every record is finished that the topic had at the start.
    fn is_drained(&self, client: &mut Client) -> ClientResult<bool> {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![OffsetsGroup {
                group_id: self.name.clone(),
                topics: None,
            }],
        };
        let answer = call_coordinator(client, &self.name, &request, |it| {
            it.groups.iter().map(|group| group.error_code).collect()
        })?;
        let topics = answer.groups.iter().flat_map(|it| &it.topics);
        let stored = topics.flat_map(|it| &it.partitions);
        let stored = BTreeMap::from_iter(stored.map(|it| (it.partition_index, it)));
        // Kafka stores the start offset from before the last acknowledgement, but its lag is current.
        let is_finished = |range: &Range| {
            let stored = stored.get(&range.partition.0);
            stored.is_some_and(|it| it.lag == 0 || it.start_offset >= range.end.0)
        };
        Ok(self.ranges.iter().all(is_finished))
    }

    fn wants_more(&self) -> bool {
        let measured = self.measured.load(Ordering::Relaxed);
        self.plan.records.is_none_or(|most| measured < most)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let request =
            DeleteGroupsRequest::default().with_groups_names(vec![wire_group(&self.name)]);
        let client = &mut self.plan.client();
        // The figures hold also if the group stays.
        drop(call_coordinator(client, &self.name, &request, |_| {
            Vec::new()
        }));
    }
}

struct Member {
    group: Arc<Group>,
    client: Client,
    id: String,
    epoch: i32,
    next_heartbeat: Instant,
    /// By leader.
    sessions: BTreeMap<NodeId, Session>,
}

#[derive(Default)]
struct Session {
    /// Of the next request.
    epoch: i32,
    assigned: Vec<i32>,
    /// What the leader knows as assigned.
    told: Vec<i32>,
}

impl Member {
    fn work(&mut self, run: &Run, recorder: &Recorder) -> Result<(), Failure> {
        let mut is_idle = false;
        while !run.is_over(run.now_ns()) && self.group.wants_more() {
            if Instant::now() >= self.next_heartbeat {
                self.heartbeat()?;
            }
            // A member asks its leaders in turn, so it waits at one only if none had records.
            let wait_ms = if is_idle { IDLE_WAIT_MS } else { 0 };
            let was_idle = std::mem::replace(&mut is_idle, true);
            for leader in Vec::from_iter(self.sessions.keys().copied()) {
                let fetched = self.fetch(leader, wait_ms)?;
                if !fetched.is_empty() {
                    is_idle = false;
                    self.accept(leader, &fetched, run, recorder)?;
                }
            }
            if was_idle && is_idle && self.group.is_drained(&mut self.client)? {
                break;
            }
        }
        Ok(())
    }

    fn heartbeat(&mut self) -> ClientResult<()> {
        let group = &self.group;
        let topics = (self.epoch == 0).then(|| vec![wire_name(&group.topic.name)]);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(wire_group(&group.name))
            .with_member_id(StrBytes::from_string(self.id.clone()))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(topics);
        let answer = call_coordinator(&mut self.client, &group.name, &request, |it| {
            vec![it.error_code]
        })?;
        let message = answer.error_message.as_deref();
        check(answer.error_code, message, "be in a share group")?;
        self.epoch = answer.member_epoch;
        let interval = Duration::from_millis(answer.heartbeat_interval_ms.unsigned_abs().into());
        self.next_heartbeat = Instant::now() + interval;
        if let Some(assignment) = answer.assignment {
            (self.sessions.values_mut()).for_each(|it| it.assigned.clear());
            let topics = assignment.topic_partitions.iter();
            let assigned = Vec::from_iter(topics.flat_map(|it| &it.partitions).copied());
            let partitions = group.topic.partitions.iter();
            for partition in partitions.filter(|it| assigned.contains(&it.index.0)) {
                let leader = partition.leader.unwrap_or(NodeId(-1));
                let session = self.sessions.entry(leader).or_default();
                session.assigned.push(partition.index.0);
            }
            // A new session with such a leader takes the place of its old one.
            self.sessions.retain(|_, it| !it.assigned.is_empty());
        }
        Ok(())
    }

    /// The partitions of which one ShareFetch has acquired records.
    fn fetch(&mut self, leader: NodeId, wait_ms: i32) -> ClientResult<Vec<FetchedPartition>> {
        let session = self.sessions.entry(leader).or_default();
        let (args, topic_id) = (&self.group.plan.args, self.group.topic.id);
        let lacking = |all: &[i32], some: &[i32]| {
            Vec::from_iter(all.iter().copied().filter(|it| !some.contains(it)))
        };
        let added = lacking(&session.assigned, &session.told).into_iter();
        let added = Vec::from_iter(added.map(|partition_index| SharePartition {
            partition_index,
            acknowledgement_batches: Vec::new(),
        }));
        let forgotten = lacking(&session.told, &session.assigned);
        let records = i32::try_from(args.poll_size()).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(self.group.name.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            max_records: records,
            batch_size: records,
            share_acquire_mode: i8::from(args.record_limit),
            topics: Vec::from_iter((!added.is_empty()).then_some(ShareTopic {
                topic_id,
                partitions: added,
            })),
            forgotten_topics_data: Vec::from_iter((!forgotten.is_empty()).then_some(
                ForgottenTopic {
                    topic_id,
                    partitions: forgotten,
                },
            )),
            ..ShareFetchRequest::default()
        };
        session.epoch += 1;
        session.told.clone_from(&session.assigned);
        let answer = self.client.call(Target::Broker(leader), &request)?;
        let what = "acquire records";
        check(answer.error_code, answer.error_message.as_deref(), what)?;
        let mut fetched = Vec::from_iter(answer.responses.into_iter().flat_map(|it| it.partitions));
        for partition in &fetched {
            let message = partition.error_message.as_deref();
            check(partition.error_code, message, what)?;
        }
        fetched.retain(|it| !it.acquired_records.is_empty());
        Ok(fetched)
    }

    fn accept(
        &mut self,
        leader: NodeId,
        fetched: &[FetchedPartition],
        run: &Run,
        recorder: &Recorder,
    ) -> ClientResult<()> {
        let accepted = |acquired: &AcquiredRecords| AcknowledgementBatch {
            first_offset: acquired.first_offset,
            last_offset: acquired.last_offset,
            acknowledge_types: vec![acknowledge::ACCEPT],
        };
        let partitions = fetched.iter().map(|it| SharePartition {
            partition_index: it.partition_index,
            acknowledgement_batches: it.acquired_records.iter().map(accepted).collect(),
        });
        let session = self.sessions.entry(leader).or_default();
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.name.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            is_renew_ack: false,
            topics: vec![ShareTopic {
                topic_id: self.group.topic.id,
                partitions: partitions.collect(),
            }],
        };
        session.epoch += 1;
        let sent_ns = run.now_ns();
        let answer = self.client.call(Target::Broker(leader), &request)?;
        let answered_ns = run.now_ns();
        let what = "accept records";
        check(answer.error_code, answer.error_message.as_deref(), what)?;
        for partition in answer.responses.iter().flat_map(|it| &it.partitions) {
            let message = partition.error_message.as_deref();
            check(partition.error_code, message, what)?;
        }
        let acquired = fetched.iter().flat_map(|it| &it.acquired_records);
        let records = acquired.map(|it| it.last_offset.abs_diff(it.first_offset) + 1);
        let (records, bytes) = (records.sum(), fetched.iter().map(|it| it.records.len()));
        (recorder.entry(answered_ns)).answered(sent_ns, records, bytes.sum::<usize>() as u64);
        if run.counts(sent_ns) {
            self.group.measured.fetch_add(records, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Drop for Member {
    /// Leaves the group. Its sessions end with its connections.
    fn drop(&mut self) {
        self.epoch = LEAVING_EPOCH;
        drop(self.heartbeat());
    }
}

/// Java's `fetch.max.bytes`.
const FETCH_BYTES: i32 = 50 << 20;
const IDLE_WAIT_MS: i32 = 100;
const LEAVING_EPOCH: i32 = -1;
