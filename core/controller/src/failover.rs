//! What the active controller of a cluster decides by itself: it fences brokers, changes ISRs, elects leaders and paces moves.
//!
//! Heartbeats, ended connections and time go in, records come out. Each decision follows from the image and from soft state
//! that brokers repeat. So a new controller finishes whatever its predecessor began.

pub(crate) mod draft;
mod elections;
mod restarts;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_model::config::BalanceMode;
use chronik_model::load::{AllRates, Disk, LoadReport};
use chronik_model::{
    BrokerEpoch, ErrorCode, IntoBTree, Mono, NodeId, Now, Offset, TopicId, TopicPartition, mutant,
};

use crate::cause::Cause;
use crate::demotion::Detector;
use crate::handover::Handovers;
use crate::heartbeat::{BrokerWish, Heartbeat, LogEnd, PartitionNews, PartitionReport};
use crate::image::{
    BrokerImage, MIN_INSYNC_REPLICAS, MetadataImage, PartitionEpoch, PartitionImage,
};
use crate::moves::balancer::Balancer;
use crate::moves::growth::Factors;
use crate::moves::loads::Loads;
use crate::moves::queue::Queue;
use crate::record::{ConfigTarget, MetadataRecord};
use crate::request::{RegisterBroker, RequestError};
use draft::Draft;
use elections::Candidates;
pub(crate) use restarts::Restarts;
use sessions::Sessions;

/// Preferred leaders return in this many steps, so that clients do not lose all their leaders at once.
const REBALANCE_STEPS: usize = 20;
const REBALANCE_PAUSE: Duration = Duration::from_millis(250);
/// A node that was demoted gets its partitions back when it is in sync. That is looked at this often.
const RETURN_CHECK: Duration = Duration::from_secs(2);
/// Without news, only `unclean.recovery.timeout.ms` can fill a vacancy. It is looked at this often.
const VACANCY_CHECK: Duration = Duration::from_millis(500);

/// Settings of failover, with Kafka's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailoverSettings {
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `unclean.recovery.timeout.ms`.
    pub recovery_timeout: Duration,
    /// `leader.imbalance.check.interval.seconds`; `None` without `auto.leader.rebalance.enable`.
    pub rebalance_interval: Option<Duration>,
    /// `min.insync.replicas` in the settings of the start.
    pub min_insync_replicas: usize,
    /// `unclean.leader.election.enable`, where the metadata does not set it.
    pub unclean_leader_election: bool,
    /// `chronik.slow.node.detection.enable`.
    pub demotes_nodes: bool,
    /// `chronik.balance.mode`.
    pub balance_mode: BalanceMode,
}

/// What the active controller knows beside the image, to fence brokers and elect leaders.
#[derive(Debug)]
pub(crate) struct Failover {
    settings: FailoverSettings,
    sessions: Sessions,
    detector: Detector,
    handovers: Handovers,
    vacancies: BTreeMap<TopicPartition, Vacancy>,
    /// When they were last looked at, and the offset of the image then; `None` after a new report.
    vacancies_seen: Option<(Mono, Offset)>,
    /// Every partition has to be compared with the fenced brokers and with its settings.
    needs_review: bool,
    /// The same for the partitions of these topics.
    topics_to_review: BTreeSet<TopicId>,
    /// When preferred leaders return next.
    rebalance_at: Option<Mono>,
    factors: Factors,
    /// The image that was last searched for short partitions; `None` while there are none.
    grown_at: Option<Offset>,
    loads: Loads,
    queue: Queue,
    balancer: Balancer,
}

/// What replicas have reported of a partition without a leader.
#[derive(Debug)]
struct Vacancy {
    partition_epoch: PartitionEpoch,
    /// When the first replica reported.
    opened: Mono,
    /// When the first eligible replica reported.
    since: Option<Mono>,
    logs: BTreeMap<NodeId, (BrokerEpoch, LogEnd)>,
}

impl Vacancy {
    /// The logs whose brokers still run in the process that reported them.
    fn live_logs(&self, image: &MetadataImage) -> BTreeMap<NodeId, LogEnd> {
        let logs = self.logs.iter();
        let logs = logs.filter(|(node, (epoch, _))| image.live_epoch(**node) == Some(*epoch));
        logs.map(|(node, (_, log))| (*node, *log)).into_btree()
    }
}

impl Failover {
    pub(crate) fn new(now: Mono, settings: FailoverSettings, factors: Factors) -> Self {
        Self {
            factors,
            grown_at: Some(Offset::ZERO),
            loads: Loads::new(now),
            queue: Queue::default(),
            balancer: Balancer::new(now),
            settings,
            sessions: Sessions::new(now, settings.session_timeout),
            detector: Detector::default(),
            handovers: Handovers::new(),
            vacancies: BTreeMap::new(),
            vacancies_seen: None,
            needs_review: true,
            topics_to_review: BTreeSet::new(),
            rebalance_at: settings.rebalance_interval.map(|interval| now + interval),
        }
    }

    /// This node last heard from the former controller at this time.
    pub(crate) fn succeed(&mut self, node_id: NodeId, heard: Mono) {
        self.sessions.succeed(node_id, heard);
        self.loads.succeed();
    }

    /// Takes new settings.
    pub(crate) fn configure(&mut self, now: Mono, settings: FailoverSettings, factors: Factors) {
        if settings.rebalance_interval != self.settings.rebalance_interval {
            self.rebalance_at = settings.rebalance_interval.map(|interval| now + interval);
        }
        self.sessions.set_timeout(settings.session_timeout);
        (self.settings, self.factors) = (settings, factors);
    }

    /// Whether every broker that clients may ask has acted on the metadata log up to `offset`. One that stops is fenced,
    /// but still answers its clients. `gone` has the nodes whose connections have ended.
    pub(crate) fn is_known_to_all(
        &self,
        image: &MetadataImage,
        gone: &BTreeMap<NodeId, Cause>,
        offset: Offset,
    ) -> bool {
        let is_stopping = |node| self.sessions.is_stopping(node) && !gone.contains_key(&node);
        image
            .brokers()
            .filter(|broker| broker.is_live() || is_stopping(broker.node_id))
            .all(|broker| self.sessions.has_applied(broker.node_id, offset))
    }

    /// Notes where a request changes `min.insync.replicas`. [`Failover::supervise`] has to follow.
    ///
    /// Tools alter topic after topic. A review of all partitions for each would keep the controller from answering pings.
    pub(crate) fn note_configs(&mut self, records: &[MetadataRecord]) {
        for record in records {
            if let MetadataRecord::ConfigSet(set) = record
                && set.key == MIN_INSYNC_REPLICAS
            {
                if let ConfigTarget::Topic(topic_id) = set.target {
                    self.topics_to_review.insert(topic_id);
                } else {
                    self.needs_review = true;
                }
            }
        }
    }

    /// Notes whether proposed records leave a partition short of replicas, or begin a handover. Only then are all searched.
    pub(crate) fn note_partitions(&mut self, records: &[MetadataRecord]) {
        use MetadataRecord::{PartitionChanged, PartitionCreated};
        let is_short = |record: &MetadataRecord| matches!(record, PartitionCreated(it) | PartitionChanged(it) if it.state.is_short);
        if records.iter().any(is_short) {
            self.grown_at = Some(Offset::ZERO);
        }
        let hands_over = |record: &MetadataRecord| matches!(record, PartitionChanged(it) if it.state.successor.is_some());
        if records.iter().any(hands_over) {
            self.handovers.note();
        }
        self.queue.note(records);
    }

    /// A client has asked for moves. [`Failover::supervise`] has to follow.
    pub(crate) const fn note_reassignment(&mut self) {
        self.queue.hurry();
    }

    /// Takes a report of a broker's load. [`Failover::supervise`] has to follow.
    pub(crate) fn hear_load(&mut self, now: Mono, image: &MetadataImage, report: &LoadReport) {
        if image.live_epoch(report.node_id).is_some() {
            self.loads.heard(now, image, report);
            self.queue.note_report(report.node_id);
        }
    }

    /// The disk of a broker that runs, if it has reported.
    pub(crate) fn disk(&self, image: &MetadataImage, node_id: NodeId) -> Option<Disk> {
        self.loads.disk(image, node_id)
    }

    /// The traffic of the partitions; `None` while it is too early to tell.
    pub(crate) fn rates(&self, now: Mono, image: &MetadataImage) -> Option<AllRates> {
        self.loads.rates(now, image)
    }

    /// Those of the `new` moves in an image that would wait for ever, with the reason.
    pub(crate) fn misfits(
        &self,
        image: &MetadataImage,
        new: &BTreeSet<TopicPartition>,
    ) -> BTreeMap<TopicPartition, RequestError> {
        self.queue.misfits(image, &self.loads, new)
    }

    /// Takes a heartbeat. [`Failover::supervise`] has to follow.
    pub(crate) fn heartbeat(
        &mut self,
        Now {
            mono: now, wall_ms, ..
        }: Now,
        image: &MetadataImage,
        heartbeat: &Heartbeat,
    ) -> Vec<MetadataRecord> {
        let node_id = heartbeat.node_id;
        let broker = image.broker(node_id);
        // A heartbeat of a former process may still have been on its way.
        let Some(broker) = broker.filter(|broker| broker.epoch == heartbeat.broker_epoch) else {
            return Vec::new();
        };
        self.sessions.advance(now);
        self.sessions.heard(heartbeat);
        self.detector.heard(now, node_id, &heartbeat.readings);
        let mut draft = Draft::on(image);
        if heartbeat.wish == BrokerWish::Unfence && !broker.is_live() {
            draft.set_fenced(node_id, None);
            // In the same entry: whoever waits for the broker sees the moves to it, too.
            self.factors.grow(&mut draft, &self.loads, wall_ms);
            self.queue.hurry();
            (self.queue).review(Now::new(now, wall_ms), &mut draft, &self.loads);
        }
        for report in &heartbeat.reports {
            self.take_report(now, &mut draft, broker, report);
        }
        draft.into_records()
    }

    fn take_report(
        &mut self,
        now: Mono,
        draft: &mut Draft,
        sender: &BrokerImage,
        report: &PartitionReport,
    ) {
        let (from, broker_epoch, partition) = (sender.node_id, sender.epoch, report.partition);
        let state = draft.image().partition(partition);
        // The broker has yet to see the latest change, or that the topic is gone.
        let Some(state) = state.filter(|state| state.partition_epoch == report.partition_epoch)
        else {
            return;
        };
        match &report.news {
            PartitionNews::Isr(followers) if state.leader == Some(from) => {
                alter_isr(draft, partition, from, followers);
            }
            PartitionNews::HandedOver
                if state.leader == Some(from) && state.successor.is_some() =>
            {
                draft.end_handover(partition);
            }
            PartitionNews::Log(log) if state.leader.is_none() => {
                let new = || Vacancy {
                    partition_epoch: report.partition_epoch,
                    opened: now,
                    since: None,
                    logs: BTreeMap::new(),
                };
                let vacancy = self.vacancies.entry(partition).or_insert_with(new);
                if vacancy.partition_epoch != report.partition_epoch {
                    *vacancy = new();
                }
                if vacancy.logs.insert(from, (broker_epoch, *log)) != Some((broker_epoch, *log)) {
                    self.vacancies_seen = None;
                }
                if state.is_eligible(from) {
                    vacancy.since.get_or_insert(now);
                }
            }
            // The last eligible replica stays eligible: an operator may repair its files.
            PartitionNews::Damaged if !state.depends_on(from) => {
                draft.change(partition, |state, min_isr| {
                    state.drop_damaged(min_isr, from)
                });
            }
            PartitionNews::Isr(_)
            | PartitionNews::Log(_)
            | PartitionNews::Damaged
            | PartitionNews::HandedOver => {}
        }
    }

    /// Fences the brokers that are dead, demotes sick ones, and elects leaders. `gone` has the nodes whose connections have ended.
    pub(crate) fn supervise(
        &mut self,
        Now {
            mono: now, wall_ms, ..
        }: Now,
        image: &MetadataImage,
        gone: &BTreeMap<NodeId, Cause>,
        restarts: &Restarts,
    ) -> Vec<MetadataRecord> {
        self.sessions.advance(now);
        let mut draft = Draft::on(image);
        for (node_id, cause) in self.sessions.verdicts(image, gone) {
            draft.set_fenced(node_id, Some(cause));
            self.needs_review = true;
        }
        self.review_demotions(Now::new(now, wall_ms), &mut draft);
        let topics = std::mem::take(&mut self.topics_to_review);
        let reviews_all = std::mem::take(&mut self.needs_review);
        if reviews_all || !topics.is_empty() {
            let brokers = draft.image().clone();
            let fenced = |node| brokers.broker(node).and_then(|broker| broker.fenced);
            let reviewed = image
                .topics
                .values()
                .filter(|it| reviews_all || topics.contains(&it.id));
            for partition in reviewed.flat_map(|it| it.identities()) {
                draft.change(partition, |state, min_isr| {
                    state.drop_fenced(min_isr, fenced, |node| restarts.recent(now, node));
                    debug_assert!(
                        state.leader.and_then(fenced).is_none(),
                        "a fenced broker leads"
                    );
                });
            }
        }
        for partition in self.handovers.overdue(now, draft.image(), &self.detector) {
            draft.end_handover(partition);
        }
        self.fill_vacancies(now, &mut draft);
        if self.grown_at.is_some_and(|at| at != image.offset()) {
            self.factors.grow(&mut draft, &self.loads, wall_ms);
            let has_short = image.partitions().any(|(_, state)| state.is_short);
            self.grown_at = has_short.then(|| image.offset());
        }
        if self.rebalance_at.is_some_and(|due| due <= now) {
            self.rebalance(now, &mut draft);
        }
        self.review_moves(Now::new(now, wall_ms), &mut draft);
        draft.into_records()
    }

    fn review_moves(&mut self, now: Now, draft: &mut Draft) {
        let known = (&self.loads, &self.queue);
        (self.balancer).review(now, self.settings.balance_mode, draft, known);
        self.queue.review(now, draft, &self.loads);
    }

    fn review_demotions(&mut self, now: Now, draft: &mut Draft) {
        for (node_id, demotion) in self.detector.caught_up(draft.image()) {
            draft.set_demotion(node_id, demotion);
            self.needs_review = true;
        }
        let is_enabled = self.settings.demotes_nodes;
        for (node_id, demotion) in self.detector.verdicts(now, draft.image(), is_enabled) {
            draft.set_demotion(node_id, demotion);
            self.needs_review = true;
            if demotion.until_ms.is_some() {
                self.rebalance_at = (self.rebalance_at).map(|at| at.min(now.mono + RETURN_CHECK));
            }
        }
    }

    fn fill_vacancies(&mut self, now: Mono, draft: &mut Draft) {
        let offset = draft.image().offset();
        let is_recent = |(at, seen)| seen == offset && now.since(at) < VACANCY_CHECK;
        if self.vacancies_seen.is_some_and(is_recent) {
            return;
        }
        self.vacancies_seen = Some((now, offset));
        self.vacancies.retain(|partition, vacancy| {
            let state = draft.image().partition(*partition);
            state.is_some_and(|state| state.partition_epoch == vacancy.partition_epoch)
        });
        for (partition, vacancy) in &self.vacancies {
            let image = draft.image();
            let timeout = self.settings.recovery_timeout;
            let candidates = Candidates {
                logs: vacancy.live_logs(image),
                is_overdue: vacancy.since.is_some_and(|since| since + timeout <= now),
                allows_unclean: self.allows_unclean(image, *partition),
            };
            draft.change(*partition, |state, min_isr| {
                state.elect(min_isr, &candidates)
            });
        }
    }

    /// An operator waits no longer for an eligible replica. The replicas that run have one session to report their logs, so
    /// that the best of them wins.
    pub(crate) fn force_election(&self, now: Mono, draft: &mut Draft, partition: TopicPartition) {
        let image = draft.image();
        let known = self
            .vacancies
            .get(&partition)
            .zip(image.partition(partition));
        let Some((vacancy, state)) =
            known.filter(|(it, state)| it.partition_epoch == state.partition_epoch)
        else {
            return;
        };
        let logs = vacancy.live_logs(image);
        let is_awaited =
            |node: &NodeId| image.live_epoch(*node).is_some() && !logs.contains_key(node);
        if state.replicas.iter().any(is_awaited)
            && now < vacancy.opened + self.settings.session_timeout
        {
            return;
        }
        let candidates = Candidates {
            logs,
            is_overdue: true,
            allows_unclean: true,
        };
        draft.change(partition, |state, min_isr| {
            state.elect(min_isr, &candidates)
        });
    }

    /// Gives some partitions back to their preferred leaders.
    fn rebalance(&mut self, now: Mono, draft: &mut Draft) {
        let image = draft.image().clone();
        let share = image.partitions().count().div_ceil(REBALANCE_STEPS);
        let is_fit =
            |node: NodeId| image.live_epoch(node).is_some() && image.demotion(node).is_none();
        let mut displaced = image
            .partitions()
            .filter(|(_, state)| state.successor.is_none())
            .filter(|(_, state)| state.displaced().is_some_and(is_fit) && state.moving.is_none());
        for (partition, _) in displaced.by_ref().take(share) {
            draft.change(partition, |state, _| state.prefer(Cause::Preferred));
        }
        let pause = displaced.next().map(|_| REBALANCE_PAUSE);
        let is_awaited = |state: &PartitionImage| {
            let preferred = state.replicas.first().filter(|it| !state.isr.contains(it));
            matches!(state.cause, Cause::Slow | Cause::Full)
                && preferred.copied().is_some_and(is_fit)
        };
        self.rebalance_at = pause
            .or_else(|| (image.partitions().any(|it| is_awaited(it.1))).then_some(RETURN_CHECK))
            .or(self.settings.rebalance_interval)
            .map(|pause| now + pause);
    }

    /// A process asks to be registered. Only one process at a time holds a data directory, so the former one has ended.
    /// [`Failover::supervise`] has to follow.
    pub(crate) fn process_started(&mut self, image: &MetadataImage, request: &RegisterBroker) {
        let is_successor = image.broker(request.node_id).is_some_and(|former| {
            former.incarnation != request.incarnation && former.had_directory(request.directory)
        });
        if is_successor {
            self.sessions.end(request.node_id, Cause::Restarted);
        }
    }

    /// The records that must precede a registration: they say how far the broker's logs can still be trusted.
    ///
    /// # Errors
    /// The former process is not fenced yet, or the broker has lost the only good copy of a partition.
    pub(crate) fn retire_former(
        &self,
        image: &MetadataImage,
        request: &RegisterBroker,
    ) -> Result<Vec<MetadataRecord>, RequestError> {
        let node_id = request.node_id;
        let former = image.broker(node_id);
        // The broker is new, or the process asks again.
        let Some(former) = former.filter(|former| former.incarnation != request.incarnation) else {
            return Ok(Vec::new());
        };
        if former.is_live() {
            let message = format!(
                "the former process of node {} still has a session",
                node_id.0
            );
            return Err(RequestError::new(
                ErrorCode::DuplicateBrokerRegistration,
                message,
            ));
        }
        let is_wiped = !former.had_directory(request.directory) && !mutant!(WipedDiskStaysEligible);
        let has_crashed = request.stopped_epoch != Some(former.epoch);
        let mut draft = Draft::on(image);
        for (partition, state) in image
            .partitions()
            .filter(|(_, state)| state.elr.contains(&node_id))
        {
            if is_wiped && state.depends_on(node_id) && !self.allows_unclean(image, partition) {
                return Err(only_copy(image, node_id, partition));
            } else if is_wiped {
                draft.change(partition, |state, min_isr| {
                    state.disqualify(min_isr, node_id)
                });
            } else if has_crashed && !state.crashed.contains(&node_id) {
                draft.change(partition, |state, _| state.crashed.push(node_id));
            }
        }
        Ok(draft.into_records())
    }

    fn allows_unclean(&self, image: &MetadataImage, partition: TopicPartition) -> bool {
        let topic = image.topic(partition.topic_id);
        let set = topic.and_then(|topic| image.setting(topic, "unclean.leader.election.enable"));
        set.map_or(self.settings.unclean_leader_election, |value| {
            value.eq_ignore_ascii_case("true")
        })
    }
}

/// Gives the leader the ISR that it asks for, without followers that were fenced or restarted since they fetched (rule I3).
fn alter_isr(
    draft: &mut Draft,
    partition: TopicPartition,
    leader: NodeId,
    followers: &[(NodeId, BrokerEpoch)],
) {
    let runs = |(node, epoch): &&(NodeId, BrokerEpoch)| {
        draft.image().live_epoch(*node) == Some(*epoch) || mutant!(DeadFollowerJoins)
    };
    let followers: Vec<NodeId> = followers
        .iter()
        .filter(runs)
        .map(|(node, _)| *node)
        .collect();
    draft.change(partition, |state, min_isr| {
        state.set_isr(min_isr, |node| node == leader || followers.contains(&node));
        // The epoch rises even if the ISR stays. That answers the leader, and voids copies of the proposal on their way.
        state.partition_epoch = state.partition_epoch.next();
    });
}

fn only_copy(image: &MetadataImage, node_id: NodeId, partition: TopicPartition) -> RequestError {
    let topic = image.topic(partition.topic_id);
    let topic = &topic.expect("the partition was found in this image").name;
    let way_out = match image.head_with_records(partition) {
        Some(head) => format!(
            "run `chronik config set --topic {topic} --yes unclean.leader.election.enable=true`. The bucket keeps the offsets {} to {} ({} bytes), and only newer records are lost",
            head.start,
            head.end() - 1,
            head.all.bytes
        ),
        None => "give those records up by deleting the topic or by setting unclean.leader.election.enable=true for it".to_owned(),
    };
    let message = format!(
        "node {} has a new data directory, and its former one holds the only complete copy of {topic}-{}: start the node with the directory that it had, or {way_out}",
        node_id.0, partition.partition.0
    );
    RequestError::new(ErrorCode::InvalidRegistration, message)
}
