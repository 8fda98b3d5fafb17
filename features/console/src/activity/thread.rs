//! The thread that keeps this node's last hour, and answers questions about it.
//!
//! It has no timer while nothing happens. The freeze detector is awake whenever any thread works, and compares some
//! counters once a second. So no request pays for the charts, and an idle server does not wake for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use chronik_http::{Node, Reach};
use chronik_model::{IntoBTree, Mono, NodeId};
use chronik_node::ShardGauges;
use chronik_runtime::sync::lock;
use chronik_status::LOOK_INTERVAL;

use super::recorder::{GroupSample, Recorder, Sample, TopicSample};
use super::{
    ActivityAnswer, ActivityAnswers, ActivityQuestion, MAX_TOPICS, Note, Reading, STEP_MS, Subject,
    TOPICS_FORM,
};

/// A node that takes longer for its answer is left out.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// A question gets a new sample if the last is older.
const FRESH: Duration = Duration::from_secs(2);
/// After a question about groups, samples have the lag in the partitions of other nodes for this long.
const WATCHED: Duration = Duration::from_secs(3_600);
/// More notes than this are dropped.
const MAX_NOTES: usize = 64;

/// The side of the thread that others see.
#[derive(Debug)]
pub(crate) struct Activity {
    node: Arc<dyn Node>,
    /// The sum of the node's counters at the last look.
    seen: AtomicU64,
    next_round: AtomicU64,
    mail: Mutex<Mail>,
    wake: Condvar,
    /// The answers so far, for each question of this node that is open.
    rounds: Mutex<BTreeMap<u64, BTreeMap<i32, ActivityAnswer>>>,
    answered: Condvar,
}

#[derive(Debug, Default)]
struct Mail {
    notes: Vec<(NodeId, Vec<u8>)>,
    /// When a look first found that something has happened since the last sample.
    stirred: Option<Mono>,
}

impl Activity {
    pub(crate) fn new(node: &Arc<dyn Node>) -> Self {
        Self {
            node: Arc::clone(node),
            seen: AtomicU64::new(0),
            // An answer to the former process fits no round.
            next_round: AtomicU64::new(node.clock().now().wall_ms.unsigned_abs() << 16),
            mail: Mutex::default(),
            wake: Condvar::new(),
            rounds: Mutex::default(),
            answered: Condvar::new(),
        }
    }

    /// Runs the thread until the process ends.
    pub(crate) fn run(&self) -> ! {
        let sampler = Sampler {
            activity: self,
            recorder: Recorder::default(),
            sampled: None,
            topics: BTreeMap::new(),
            watched_until: Mono(0),
        };
        sampler.run()
    }

    /// Has a sample taken within a step if anything has happened since the last look.
    pub(crate) fn look(&self) {
        let sources = self.node.sources();
        let traffic = sources.loops.iter().map(|it| it.traffic_bytes());
        let counts = traffic.chain([sources.journal.committed_bytes(), self.node.views()]);
        let sum = counts.fold(0, u64::wrapping_add);
        if self.seen.swap(sum, Ordering::Relaxed) == sum {
            return;
        }
        let mut mail = lock(&self.mail);
        if mail.stirred.is_none() {
            mail.stirred = Some(self.node.clock().mono());
            self.wake.notify_one();
        }
    }

    /// Takes a note if it is for this thread. It is decoded there: the caller also steps Raft.
    pub(crate) fn hear(&self, from: NodeId, note: &[u8]) {
        let mut mail = lock(&self.mail);
        if Note::is_meant(note) && mail.notes.len() < MAX_NOTES {
            mail.notes.push((from, note.to_vec()));
            self.wake.notify_one();
        }
    }

    /// Asks every broker that is not fenced, and waits for them. A long question goes in parts, one at a time, so that it does not hold up
    /// Raft. A node that misses a part is asked no further, and none of its figures count.
    pub(crate) fn ask(&self, question: &ActivityQuestion) -> ActivityAnswers {
        let Some(view) = self.node.view() else {
            return ActivityAnswers::default();
        };
        let ids = || view.image.brokers().map(|it| it.node_id);
        let is_asked = |id: &NodeId| *id == self.node.id() || view.image.live_epoch(*id).is_some();
        let asked = ids().filter(is_asked);
        let mut by_node: BTreeMap<_, _> = asked
            .map(|id| (id.0, ActivityAnswer::default()))
            .into_btree();
        for part in question.parts() {
            let mut told = self.ask_once(part, by_node.keys().copied().map(NodeId));
            by_node.retain(|id, whole| {
                let Some(more) = told.remove(id) else {
                    return false;
                };
                whole.now.extend(more.now);
                whole.hour.extend(more.hour);
                whole.topics = whole.topics.take().or(more.topics);
                true
            });
        }
        let silent = ids().map(|id| id.0).filter(|id| !by_node.contains_key(id));
        ActivityAnswers {
            silent: silent.collect(),
            by_node,
        }
    }

    /// The answers to one note that come in time, by node.
    fn ask_once(
        &self,
        question: ActivityQuestion,
        nodes: impl Iterator<Item = NodeId>,
    ) -> BTreeMap<i32, ActivityAnswer> {
        let round = self.next_round.fetch_add(1, Ordering::Relaxed);
        lock(&self.rounds).insert(round, BTreeMap::new());
        let note = Note::Ask(round, question);
        let asked = nodes.filter(|id| self.send(*id, &note)).count();
        let is_open = |rounds: &mut BTreeMap<u64, BTreeMap<i32, ActivityAnswer>>| {
            rounds.get(&round).is_some_and(|it| it.len() < asked)
        };
        let waited = self
            .answered
            .wait_timeout_while(lock(&self.rounds), PATIENCE, is_open);
        let by_node = waited
            .unwrap_or_else(PoisonError::into_inner)
            .0
            .remove(&round);
        by_node.expect("a round is ended by who began it")
    }

    /// `false` if the note is too large.
    fn send(&self, to: NodeId, note: &Note) -> bool {
        let Some(bytes) = note.encode() else {
            return false;
        };
        if to == self.node.id() {
            self.hear(to, &bytes);
        } else {
            self.node.tell(to, bytes);
        }
        true
    }
}

/// What only the thread has.
struct Sampler<'a> {
    activity: &'a Activity,
    recorder: Recorder,
    sampled: Option<Mono>,
    /// Those of each group in the last sample.
    topics: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// See [`WATCHED`].
    watched_until: Mono,
}

impl Sampler<'_> {
    fn run(mut self) -> ! {
        let handle = self.activity;
        loop {
            let Some(notes) = self.wait() else {
                self.sample();
                continue;
            };
            for (from, note) in notes {
                match Note::decode(&note) {
                    Some(Note::Ask(round, question)) => {
                        _ = handle.send(from, &Note::Tell(round, self.answer(&question)));
                    }
                    Some(Note::Tell(round, answer)) => {
                        let mut rounds = lock(&handle.rounds);
                        rounds
                            .entry(round)
                            .and_modify(|it| _ = it.insert(from.0, answer));
                        handle.answered.notify_all();
                    }
                    None => {}
                }
            }
        }
    }

    /// The next notes; `None` when a sample is due.
    fn wait(&self) -> Option<Vec<(NodeId, Vec<u8>)>> {
        let handle = self.activity;
        let mut mail = lock(&handle.mail);
        while mail.notes.is_empty() {
            let due = self.sampled.map_or(Mono(0), |at| at.plus_ms(STEP_MS));
            let left = mail.stirred.map_or(Duration::MAX, |_| {
                due.since(self.activity.node.clock().mono())
            });
            if left.is_zero() {
                return None;
            }
            let waited = handle.wake.wait_timeout(mail, left);
            mail = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        Some(std::mem::take(&mut mail.notes))
    }

    fn answer(&mut self, question: &ActivityQuestion) -> ActivityAnswer {
        if let [Some(Subject::Mirrored(topic))] = &question.subjects[..] {
            return ActivityAnswer {
                now: vec![self.mirrored(topic)],
                ..ActivityAnswer::default()
            };
        }
        let clock = self.activity.node.clock();
        let mut is_stale = self.sampled.is_none_or(|at| at + FRESH <= clock.mono());
        if let Some(Subject::Group(_)) = question.subjects.iter().flatten().next() {
            is_stale |= self.watched_until <= clock.mono();
            self.watched_until = clock.mono() + WATCHED;
        }
        if is_stale {
            self.sample();
        }
        ActivityAnswer {
            topics: self.topics_of(question),
            ..self.recorder.answer(question, ms(clock.mono()))
        }
    }

    /// See [`ActivityAnswer::topics`].
    fn topics_of(&self, question: &ActivityQuestion) -> Option<Vec<String>> {
        let ([Some(Subject::Group(group))], Some(_)) =
            (&question.subjects[..], question.hour_ahead_ms)
        else {
            return None;
        };
        let topics = (self.topics.get(group.as_str())).map_or(&[][..], Vec::as_slice);
        let is_allowed = TOPICS_FORM.level() <= self.activity.node.view()?.image.level();
        (is_allowed && topics.len() <= MAX_TOPICS)
            .then(|| topics.iter().map(ToString::to_string).collect())
    }

    fn mirrored(&self, topic: &str) -> Option<Reading> {
        let all = (self.activity.node.sources().store)().mirrored;
        let it = all.iter().find(|it| it.topic == topic)?;
        let count = |state| {
            it.partitions
                .iter()
                .find(|it| it.0 == state)
                .map_or(0.0, |it| it.1 as f64)
        };
        Some([
            it.lag_offsets as f64,
            it.lag.as_secs_f64(),
            count("copying"),
            count("paused"),
        ])
    }

    /// Takes the locks of the shards as a scrape does.
    fn sample(&mut self) {
        let (node, now) = (&self.activity.node, self.activity.node.clock().now());
        let stirred = lock(&self.activity.mail).stirred.take();
        // A node that has not joined its cluster has no partitions yet, which would look like growth afterwards.
        if !node.is_registered() {
            return;
        }
        let mut topics: BTreeMap<String, TopicSample> = BTreeMap::new();
        let partitions = node.sources().partitions.partitions();
        for of_topic in partitions.chunk_by(|one, other| one.topic == other.topic) {
            let name = &of_topic.first().expect("no chunk is empty").topic;
            let topic = topics.entry(name.to_string()).or_default();
            topic.stored_bytes = of_topic.iter().map(|it| it.bytes).sum();
            topic.led_bytes = of_topic
                .iter()
                .filter_map(|it| it.led.and(Some(it.bytes)))
                .sum();
        }
        let mut gauges = ShardGauges::default();
        let shards = (0..node.shard_count()).filter_map(|index| node.shard(index));
        shards.for_each(|shard| shard.add_gauges(now.mono, &mut gauges));
        for (name, traffic) in gauges.traffic {
            let topic = topics.entry(name.to_string()).or_default();
            (topic.records_in, topic.bytes_in) = (traffic.records_in, traffic.bytes_in);
            topic.bytes_out = traffic.bytes_out;
        }
        let reach = match now.mono < self.watched_until {
            true => Reach::Cluster,
            false => Reach::Node,
        };
        let groups = node.sources().groups.groups(reach);
        self.topics.clear();
        for group in &groups {
            let same = group.offsets.chunk_by(|a, b| a.topic == b.topic);
            let names = same.filter_map(|it| Some(Arc::clone(&it.first()?.topic)));
            self.topics
                .insert(Arc::clone(&group.group), names.collect());
        }
        let groups = groups.into_iter().map(|group| {
            let lags = || group.offsets.iter().filter_map(|it| it.lag);
            let sample = GroupSample {
                lag: lags().map(|it| it.records).fold(0, u64::saturating_add),
                oldest_ms: lags().filter_map(|it| it.since_ms).min(),
                members: group.members,
                not_counted: (group.offsets.len() - lags().count()) as u64,
            };
            (group.group.to_string(), sample)
        });
        self.recorder.record(Sample {
            at_ms: ms(now.mono),
            wall_ms: now.wall_ms,
            quiet_ms: ms(stirred.unwrap_or(now.mono)) - ms(Mono(0) + LOOK_INTERVAL),
            topics,
            groups: groups.into_btree(),
        });
        self.sampled = Some(now.mono);
    }
}

fn ms(time: Mono) -> i64 {
    i64::try_from(time.0 / 1_000_000).unwrap_or(i64::MAX)
}
