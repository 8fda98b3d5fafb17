//! The thread that keeps this node's last hour, and answers questions about it.
//!
//! It has no timer while nothing happens. The freeze detector is awake whenever any thread works, and compares some
//! counters once a second. So no request pays for the charts, and an idle server does not wake for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use chronik_console::activity::{
    Answer, Answers, GroupSample, Note, Question, Recorder, STEP_MS, Sample, TopicSample,
};
use chronik_metrics::{GroupStats, JournalCounters, LoopCounters, PartitionStats, Sources};
use chronik_model::{Mono, NodeId};
use chronik_node::{Message, PeersInput, ShardGauges};
use chronik_runtime::sync::lock;
use chronik_status::LOOK_INTERVAL;

use crate::hub::Hub;

/// A node that takes longer for its answer is left out.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// A question gets a new sample if the last is older.
const FRESH: Duration = Duration::from_secs(2);
/// More notes than this are dropped.
const MAX_NOTES: usize = 64;

/// The side of the thread that others see.
#[derive(Debug, Default)]
pub(crate) struct ActivityHandle {
    /// Set once there is a thread.
    watched: OnceLock<Watched>,
    mail: Mutex<Mail>,
    wake: Condvar,
    /// The answers so far, for each question of this node that is open.
    rounds: Mutex<BTreeMap<u64, BTreeMap<i32, Answer>>>,
    answered: Condvar,
}

#[derive(Debug)]
struct Watched {
    own: NodeId,
    loops: Vec<Arc<LoopCounters>>,
    journal: Arc<JournalCounters>,
    /// The sum of their counters at the last look.
    seen: AtomicU64,
    next_round: AtomicU64,
}

#[derive(Debug, Default)]
struct Mail {
    notes: Vec<(NodeId, Vec<u8>)>,
    /// When a look first found that something has happened since the last sample.
    stirred: Option<Mono>,
}

impl ActivityHandle {
    /// Has a sample taken within a step if anything has happened since the last look.
    pub(crate) fn look(&self, hub: &Hub) {
        let Some(watched) = self.watched.get() else {
            return;
        };
        let traffic = watched.loops.iter().map(|it| it.traffic_bytes());
        let counts = traffic.chain([watched.journal.committed_bytes(), hub.views()]);
        let sum = counts.fold(0, u64::wrapping_add);
        if watched.seen.swap(sum, Ordering::Relaxed) == sum {
            return;
        }
        let mut mail = lock(&self.mail);
        if mail.stirred.is_none() {
            mail.stirred = Some(hub.clock.mono());
            self.wake.notify_one();
        }
    }

    /// Takes a note if it is for this thread. It is decoded there: the caller also steps Raft.
    pub(crate) fn hear(&self, from: NodeId, note: &[u8]) -> bool {
        let is_meant = Note::is_meant(note);
        if is_meant && self.watched.get().is_some() {
            let mut mail = lock(&self.mail);
            if mail.notes.len() < MAX_NOTES {
                mail.notes.push((from, note.to_vec()));
                self.wake.notify_one();
            }
        }
        is_meant
    }

    /// Asks every broker that is not fenced, and waits for them.
    pub(super) fn ask(&self, hub: &Hub, question: &Question) -> Answers {
        let (Some(view), Some(watched)) = (hub.view(), self.watched.get()) else {
            return Answers::default();
        };
        let round = watched.next_round.fetch_add(1, Ordering::Relaxed);
        lock(&self.rounds).insert(round, BTreeMap::new());
        let brokers = view.image.brokers().map(|it| it.node_id);
        let is_asked = |id: &NodeId| *id == watched.own || view.image.live_epoch(*id).is_some();
        let note = Note::Ask(round, question.clone());
        let asked = brokers
            .filter(is_asked)
            .filter(|id| self.send(hub, *id, &note))
            .count();
        let is_open =
            |rounds: &mut BTreeMap<u64, BTreeMap<i32, Answer>>| rounds[&round].len() < asked;
        let waited = self
            .answered
            .wait_timeout_while(lock(&self.rounds), PATIENCE, is_open);
        let by_node = waited
            .unwrap_or_else(PoisonError::into_inner)
            .0
            .remove(&round);
        let by_node = by_node.expect("a round is ended by who began it");
        let ids = view.image.brokers().map(|it| it.node_id.0);
        Answers {
            silent: ids.filter(|id| !by_node.contains_key(id)).collect(),
            by_node,
        }
    }

    /// `false` if the note is too large.
    fn send(&self, hub: &Hub, to: NodeId, note: &Note) -> bool {
        let Some(bytes) = note.encode() else {
            return false;
        };
        if self.watched.get().is_some_and(|it| it.own == to) {
            self.hear(to, &bytes);
        } else if hub.links().is_some() {
            hub.carry([Message::Peers(PeersInput::Status(to, bytes.into()))]);
        }
        true
    }
}

/// See the module.
pub(crate) struct ActivityThread {
    hub: Arc<Hub>,
    partitions: Arc<dyn PartitionStats>,
    groups: Arc<dyn GroupStats>,
    recorder: Recorder,
    sampled: Option<Mono>,
}

impl ActivityThread {
    pub(crate) fn new(hub: &Arc<Hub>, own: NodeId, sources: &Sources) -> Self {
        hub.status.activity.watched.get_or_init(|| Watched {
            own,
            loops: sources.loops.clone(),
            journal: Arc::clone(&sources.journal),
            seen: AtomicU64::new(0),
            // An answer to the former process fits no round.
            next_round: AtomicU64::new(hub.clock.now().wall_ms.unsigned_abs() << 16),
        });
        Self {
            hub: Arc::clone(hub),
            partitions: Arc::clone(&sources.partitions),
            groups: Arc::clone(&sources.groups),
            recorder: Recorder::default(),
            sampled: None,
        }
    }

    /// Runs until the process ends.
    pub(crate) fn run(mut self) -> ! {
        let hub = Arc::clone(&self.hub);
        let handle = &hub.status.activity;
        loop {
            let Some(notes) = self.wait() else {
                self.sample();
                continue;
            };
            for (from, note) in notes {
                match Note::decode(&note) {
                    Some(Note::Ask(round, question)) => {
                        _ = handle.send(&hub, from, &Note::Tell(round, self.answer(&question)));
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
        let handle = &self.hub.status.activity;
        let mut mail = lock(&handle.mail);
        while mail.notes.is_empty() {
            let due = self.sampled.map_or(Mono(0), |at| at.plus_ms(STEP_MS));
            let left = mail
                .stirred
                .map_or(Duration::MAX, |_| due.since(self.hub.clock.mono()));
            if left.is_zero() {
                return None;
            }
            let waited = handle.wake.wait_timeout(mail, left);
            mail = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        Some(std::mem::take(&mut mail.notes))
    }

    fn answer(&mut self, question: &Question) -> Answer {
        let clock = self.hub.clock;
        if self.sampled.is_none_or(|at| at + FRESH <= clock.mono()) {
            self.sample();
        }
        self.recorder.answer(question, ms(clock.mono()))
    }

    /// Takes the locks of the shards as a scrape does.
    fn sample(&mut self) {
        let (hub, now) = (&self.hub, self.hub.clock.now());
        let stirred = lock(&hub.status.activity.mail).stirred.take();
        // A node that has not joined its cluster has no partitions yet, which would look like growth afterwards.
        if !hub.is_registered() {
            return;
        }
        let mut topics: BTreeMap<String, TopicSample> = BTreeMap::new();
        let partitions = self.partitions.partitions();
        for of_topic in partitions.chunk_by(|one, other| one.topic == other.topic) {
            let topic = topics.entry(of_topic[0].topic.to_string()).or_default();
            topic.stored_bytes = of_topic.iter().map(|it| it.bytes).sum();
            topic.led_bytes = of_topic
                .iter()
                .filter_map(|it| it.led.and(Some(it.bytes)))
                .sum();
        }
        let mut gauges = ShardGauges::default();
        let shards = (0..hub.shard_count()).filter_map(|index| hub.shard(index));
        shards.for_each(|shard| shard.add_gauges(now.mono, &mut gauges));
        for (name, traffic) in gauges.traffic {
            let topic = topics.entry(name.to_string()).or_default();
            (topic.records_in, topic.bytes_in) = (traffic.records_in, traffic.bytes_in);
            topic.bytes_out = traffic.bytes_out;
        }
        let groups = self.groups.groups().into_iter().map(|group| {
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
            groups: groups.collect(),
        });
        self.sampled = Some(now.mono);
    }
}

fn ms(time: Mono) -> i64 {
    i64::try_from(time.0 / 1_000_000).unwrap_or(i64::MAX)
}
