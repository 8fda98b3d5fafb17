//! The rounds of the tiered partitions that this node leads.
//!
//! A round begins with facts from its shard. A partition whose topic is tiered no more has a *leftover*: an emptied head, and objects
//! that nothing reaches. Its rounds only sweep, without the shard, and then the controller forgets the head.

use std::collections::{BTreeMap, BTreeSet};

use chronik_controller::TierRequest;
use chronik_messages::{ClusterView, Leadership, TierInput};
use chronik_model::tier::{Heads, Refusal};
use chronik_model::{IntoBTree, LeaderEpoch, Mono, TopicId, TopicPartition};
use chronik_status::{BadObject, MOST_NAMED, RemoteStatus, RemoteTopic};
use chronik_tier::ask::{Ask, Reply};
use chronik_tier::round::{Facts, Leader, Local, Report, Round, Settings};
use chronik_tier::{Failure, Input, Token};

use super::budget::{Budget, Wish};
use super::compactions::Compactions;
use super::context::{Context, Owner};
use super::schedule::{Line, Schedule};

/// A compaction holds the object that it reads, what it keeps of it, and the one that it writes.
const OBJECTS_OF_A_PASS: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct Leaders {
    all: BTreeMap<TopicPartition, Led>,
    schedule: Schedule,
    /// Partitions whose next round is due once their head is published.
    impatient: BTreeSet<TopicPartition>,
    /// The published catalog at the last view.
    catalog: Option<u64>,
    budget: Budget,
    compactions: Compactions,
}

#[derive(Debug)]
struct Led {
    epoch: LeaderEpoch,
    round: Round,
    is_leftover: bool,
    /// The shard has been asked for facts.
    is_surveyed: bool,
    /// The shard has asked for haste during the round.
    is_hurried: bool,
    /// The round began with the turn to compact.
    has_turn: bool,
    /// When the last round began, the shard's wall clock then, and the revision of its head.
    began_at: Mono,
    wall_ms: i64,
    revision: u64,
    /// Bytes behind the head's end, as far as the last round knew.
    waiting_bytes: u64,
    /// There may be many more.
    has_uncounted: bool,
    failures: u32,
    failure: Option<String>,
    bad_object: Option<BadObject>,
}

impl Leaders {
    pub(super) fn lead(&mut self, leadership: Leadership, cx: &mut Context<'_>) {
        self.add(leadership, false, cx);
    }

    pub(super) fn resign(&mut self, leadership: Leadership, cx: &mut Context<'_>) {
        if self.of(leadership).is_some_and(|led| !led.is_leftover) {
            self.remove(leadership.partition, cx);
            cx.look_again(cx.now.mono);
        }
    }

    pub(super) fn hurry(&mut self, leadership: Leadership, cx: &Context<'_>) {
        let Some(led) = self.of(leadership).filter(|led| led.failures == 0) else {
            return;
        };
        let at = led.began_at + cx.gap();
        if !self.schedule.advance(leadership.partition, at) {
            self.led(leadership.partition).is_hurried = true;
        }
    }

    pub(super) fn see_view(&mut self, cx: &Context<'_>) {
        let catalog = cx.view.image.catalogs().published.map(|it| it.0);
        if std::mem::replace(&mut self.catalog, catalog) != catalog {
            for partition in std::mem::take(&mut self.impatient) {
                self.follow_catalog(partition, cx);
            }
        }
    }

    /// Finds the leftovers that this node has to sweep.
    pub(super) fn find_leftovers(&mut self, cx: &mut Context<'_>) {
        let view = cx.view;
        let heads = view.image.all_heads();
        let found = heads.filter_map(|(partition, _)| leftover(view, partition));
        let found: BTreeSet<_> = found.into_btree();
        let known = self.all.iter().filter(|(_, led)| led.is_leftover);
        let known = known.map(|(partition, led)| (*partition, led.epoch));
        for (partition, epoch) in Vec::from_iter(known) {
            if !found.contains(&Leadership { partition, epoch }) {
                self.remove(partition, cx);
            }
        }
        // The shard's word may be newer than the view.
        for leadership in found {
            if !self.all.contains_key(&leadership.partition) {
                self.add(leadership, true, cx);
            }
        }
    }

    /// Begins the rounds that are due, and lets those go on that there is memory for.
    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        self.begin_rounds(cx);
        while let Some(wish) = self.budget.grant(cx) {
            self.answer(wish, cx);
            // That may have ended a round.
            self.begin_rounds(cx);
        }
    }

    fn begin_rounds(&mut self, cx: &mut Context<'_>) {
        let view = cx.view;
        let registry = view.image.topic_by_name(view.registry_topic());
        let line_of = |partition: TopicPartition| match view.image.heads(partition) {
            Some(_) if registry.is_none_or(|it| it.id != partition.topic_id) => Line::Later,
            Some(_) | None => Line::First,
        };
        while let Some(partition) = self.schedule.next(cx.now.mono, line_of) {
            let led = self.led(partition);
            (led.is_surveyed, led.is_hurried, led.began_at) = (true, false, cx.now.mono);
            let (epoch, is_leftover) = (led.epoch, led.is_leftover);
            let leadership = Leadership { partition, epoch };
            self.impatient.remove(&partition);
            if is_leftover {
                self.surveyed(leadership, facts_of_leftover(leadership, cx), cx);
            } else {
                cx.tell_shard_of(partition, TierInput::Survey(leadership));
            }
        }
    }

    pub(super) fn surveyed(
        &mut self,
        leadership: Leadership,
        facts: Option<Box<Facts>>,
        cx: &mut Context<'_>,
    ) {
        let partition = leadership.partition;
        if !self.of(leadership).is_some_and(|led| led.is_surveyed) {
            return;
        }
        self.led(partition).is_surveyed = false;
        let Some(mut facts) = facts else {
            self.pass_turn(partition, cx);
            return self.schedule.plan(partition, cx.retry_at(2));
        };
        let config = &cx.shared.config;
        facts.is_admitted = cx.shared.is_admitted;
        facts.settings = Settings {
            upload_ms: cx.view.broker.remote.upload_ms,
            sweep_interval: config.sweep_interval,
            limits: config.rounds,
            retry_policy: config.retry_policy,
            ..facts.settings
        };
        let head = facts.heads.map(|it| it.committed);
        let is_dirty = head.is_some_and(|it| it.all.end > it.clean_end.max(it.start));
        if facts.settings.compaction.is_some() && !(is_dirty && self.compactions.take(partition)) {
            facts.settings.compaction = None;
        }
        let has_turn = self.compactions.is_of(partition);
        let led = self.led(partition);
        led.has_turn = has_turn;
        led.wall_ms = facts.wall_ms;
        led.revision = head.map_or(0, |it| it.revision);
        led.waiting_bytes = facts.local.waiting_bytes;
        led.has_uncounted = facts.local.uncounted_end().is_some();
        let report = led.round.begin(cx.now, *facts, &mut cx.shared.outbox);
        self.stepped(partition, report, cx);
    }

    pub(super) fn step(&mut self, partition: TopicPartition, input: Input, cx: &mut Context<'_>) {
        let Some(led) = self.all.get_mut(&partition) else {
            return;
        };
        if let Input::Reply(_, Reply::Batches(_)) = &input {
            // From here on the round counts them.
            self.budget.release(partition);
        }
        let report = led.round.step(cx.now, input, &mut cx.shared.outbox);
        self.stepped(partition, report, cx);
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.mono;
        let is_due = |it: &TopicPartition| self.round_deadline(*it).is_some_and(|at| at <= now);
        for partition in Vec::from_iter(self.schedule.active().filter(is_due)) {
            self.step(partition, Input::Time, cx);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let rounds = (self.schedule.active()).filter_map(|it| self.round_deadline(it));
        let others = [self.schedule.deadline(), self.budget.deadline()];
        rounds.chain(others.into_iter().flatten()).min()
    }

    pub(super) fn describe(
        &self,
        view: &ClusterView,
        status: &mut RemoteStatus,
        topics: &mut BTreeMap<TopicId, RemoteTopic>,
    ) {
        for (partition, led) in &self.all {
            status.partitions += u64::from(!led.is_leftover);
            if let Some(failure) = &led.failure {
                status.failing_partitions += 1;
                status.failure.get_or_insert_with(|| failure.clone());
            }
            if status.bad_objects.len() < MOST_NAMED {
                status.bad_objects.extend(led.bad_object.clone());
            }
            let heads = view.image.heads(*partition);
            let bytes = heads.map_or(0, |it| it.committed.all.bytes);
            let topic = topics.entry(partition.topic_id).or_default();
            topic.bucket_bytes = topic.bucket_bytes.saturating_add(bytes);
            status.bucket_bytes = status.bucket_bytes.saturating_add(bytes);
        }
    }

    fn stepped(&mut self, partition: TopicPartition, report: Option<Report>, cx: &mut Context<'_>) {
        if let Some(report) = report {
            return self.ended(partition, &report, cx);
        }
        let bytes = self.led(partition).round.uploading_bytes();
        self.budget.set_uploading(partition, bytes);
        let before = cx.shared.requests.written_bytes;
        let ask = cx.post(Owner::Round(partition));
        let written = cx.shared.requests.written_bytes - before;
        if written > 0 {
            self.budget.charge(written, cx);
            let counts = cx.shared.counts(partition);
            counts.copies += 1;
            counts.copied_bytes += written;
        }
        if let Some((token, ask)) = ask {
            self.budget.release(partition);
            self.pass_on(partition, token, ask, cx);
        }
    }

    fn pass_on(&mut self, partition: TopicPartition, token: Token, ask: Ask, cx: &mut Context<'_>) {
        let led = self.led(partition);
        let epoch = led.epoch;
        let leadership = Leadership { partition, epoch };
        let bytes = match &ask {
            Ask::Commit(commit) => {
                let commit = Box::new(*commit);
                return cx.ask_controller(Some(token), TierRequest::Commit { partition, commit });
            }
            Ask::BeginPass(_) => 0,
            Ask::Base(_) | Ask::Schemas => {
                let input = TierInput::Ask(leadership, token, Box::new(ask));
                return cx.tell_shard_of(partition, input);
            }
            Ask::Read { max_bytes, .. } if led.has_uncounted => *max_bytes,
            Ask::Read { max_bytes, .. } => {
                // It may take a small last object along.
                let block_bytes = u64::from(cx.shared.config.rounds.block_bytes);
                (led.waiting_bytes + block_bytes).min(*max_bytes)
            }
            Ask::Learn(batches) | Ask::Filter(batches) => {
                OBJECTS_OF_A_PASS * batches.bytes.len() as u64
            }
            Ask::Catalog(_) | Ask::Contents | Ask::Purged(_) => {
                unreachable!("only the publisher asks that")
            }
        };
        self.budget.wait(Wish {
            leadership,
            token,
            ask,
            bytes,
        });
    }

    fn answer(&mut self, wish: Wish, cx: &mut Context<'_>) {
        let partition = wish.leadership.partition;
        if matches!(wish.ask, Ask::Read { .. }) {
            let input = TierInput::Ask(wish.leadership, wish.token, Box::new(wish.ask));
            return cx.tell_shard_of(partition, input);
        }
        let wall_ms = self.led(partition).wall_ms;
        let reply = self.compactions.answer(partition, wish.ask, wall_ms, cx);
        self.step(partition, Input::Reply(wish.token, reply), cx);
    }

    fn ended(&mut self, partition: TopicPartition, report: &Report, cx: &mut Context<'_>) {
        cx.disown(Owner::Round(partition));
        self.budget.forget(partition);
        let led = self.led(partition);
        led.waiting_bytes = led.waiting_bytes.saturating_sub(report.written_bytes);
        led.failures = (report.failure.as_ref()).map_or(0, |_| led.failures.saturating_add(1));
        let failure = report.failure.as_ref().filter(|it| is_worth_telling(it));
        led.failure = failure.map(|it| format!("the tiering of {}: {it}", cx.name_of(partition)));
        led.bad_object = failure.and_then(|it| cx.diagnose(partition, it));
        cx.shared.counts(partition).deletions += report.deleted;
        if let Some(line) = &led.failure {
            cx.shared.counts(partition).copy_errors += 1;
            cx.warn(line);
        }
        if led.is_leftover && report.is_swept && led.failures == 0 {
            let revision = led.revision;
            let swept = TierRequest::Swept {
                partition,
                revision,
            };
            cx.ask_controller(None, swept);
        }
        let is_impatient = report.has_more || led.is_hurried || led.is_leftover;
        let at = match led.failures {
            0 => cx.spread(cx.interval()),
            failures => cx.retry_at(failures),
        };
        self.schedule.plan(partition, at);
        if is_impatient && report.failure.is_none() {
            self.follow_catalog(partition, cx);
        }
        if !report.is_compacting && self.led(partition).has_turn {
            self.pass_turn(partition, cx);
        }
    }

    /// Makes the next round due as soon as it can commit.
    fn follow_catalog(&mut self, partition: TopicPartition, cx: &Context<'_>) {
        let heads = cx.view.image.heads(partition);
        if heads.is_none_or(Heads::is_published) {
            let at = self.led(partition).began_at + cx.gap();
            self.schedule.advance(partition, at);
        } else {
            self.impatient.insert(partition);
        }
    }

    /// The partition has no compaction to do, so the next one may.
    fn pass_turn(&mut self, partition: TopicPartition, cx: &Context<'_>) {
        if let Some(next) = self.compactions.leave(partition)
            && !self.schedule.advance(next, cx.now.mono)
        {
            // Its round under way has begun without the turn.
            self.led(next).is_hurried = true;
        }
    }

    fn add(&mut self, leadership: Leadership, is_leftover: bool, cx: &mut Context<'_>) {
        let Leadership { partition, epoch } = leadership;
        self.remove(partition, cx);
        let round = Round::new(Leader {
            partition,
            node: cx.view.node_id,
            epoch,
            incarnation: cx.shared.rng.next_u64(),
        });
        let led = Led {
            epoch,
            round,
            is_leftover,
            is_surveyed: false,
            is_hurried: false,
            has_turn: false,
            began_at: cx.now.mono,
            wall_ms: cx.now.wall_ms,
            revision: 0,
            waiting_bytes: 0,
            has_uncounted: false,
            failures: 0,
            failure: None,
            bad_object: None,
        };
        self.all.insert(partition, led);
        self.schedule.plan(partition, cx.now.mono);
    }

    fn remove(&mut self, partition: TopicPartition, cx: &mut Context<'_>) {
        if self.all.remove(&partition).is_some() {
            cx.disown(Owner::Round(partition));
            self.schedule.remove(partition);
            self.impatient.remove(&partition);
            self.budget.forget(partition);
            self.pass_turn(partition, cx);
        }
    }

    fn of(&self, leadership: Leadership) -> Option<&Led> {
        let led = self.all.get(&leadership.partition);
        led.filter(|led| led.epoch == leadership.epoch)
    }

    fn led(&mut self, partition: TopicPartition) -> &mut Led {
        let led = self.all.get_mut(&partition);
        led.expect("only partitions that are led have rounds")
    }

    fn round_deadline(&self, partition: TopicPartition) -> Option<Mono> {
        self.all.get(&partition)?.round.deadline()
    }
}

/// The epoch in which this node leads a partition with heads, if its topic is not tiered.
fn leftover(view: &ClusterView, partition: TopicPartition) -> Option<Leadership> {
    let topic = view.image.topic(partition.topic_id)?;
    let state = topic.partition(partition.partition)?;
    let is_own = view.is_current && state.leader == Some(view.node_id);
    let epoch = state.leader_epoch;
    (is_own && !view.image.is_tiered(topic)).then_some(Leadership { partition, epoch })
}

fn facts_of_leftover(leadership: Leadership, cx: &Context<'_>) -> Option<Box<Facts>> {
    leftover(cx.view, leadership.partition).filter(|it| *it == leadership)?;
    Some(Box::new(Facts {
        heads: Some(*cx.view.image.heads(leadership.partition)?),
        is_admitted: false,
        wall_ms: cx.now.wall_ms,
        local: Local::default(),
        settings: Settings {
            copies: false,
            ..Settings::default()
        },
    }))
}

/// A lost race is over with the next view, and a node that is not admitted says so once for all its partitions.
const fn is_worth_telling(failure: &Failure) -> bool {
    use Refusal::{Foreign, NotLeader, Overtaken, Unpublished};
    !matches!(
        failure,
        Failure::NoCatalog | Failure::Refused(NotLeader | Overtaken | Unpublished | Foreign)
    )
}
