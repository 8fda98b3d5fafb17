//! What everything in the world shares: the time, the schedule, the network, and who watches.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::{LogId, Mono, TopicPartition};
use chronik_node::ClusterView;
use chronik_tier::ObjectRequest;

use crate::actor::{ActorId, BrokerId};
use crate::bucket::{Bucket, Sender, StagingBucket};
use crate::history::{Entry, Event as HistoryEvent, Fact, Happening};
use crate::host::StatusQuestion;
use crate::network::{Network, Times};
use crate::random::{Purpose, Seed};
use crate::schedule::Schedule;

use super::{Counters, Event, Loss, Note, ShardStep, Trace, Watch};
use crate::checker::{Excuses, Violation};

/// The time, the schedule, the network and the watch, which all of a world share.
#[derive(Debug)]
pub struct Stage {
    pub(crate) now: Mono,
    pub(crate) schedule: Schedule<Event>,
    pub(crate) network: Network,
    pub(crate) bucket: Option<Bucket>,
    /// Without that bucket: the requests to buckets that several worlds share. The run takes them from here.
    pub(crate) store_requests: Vec<StoreRequest>,
    pub(crate) staging: Option<StagingBucket>,
    /// The world answers them, as one host does not see the others.
    pub(crate) status_questions: Vec<StatusQuestion>,
    pub(crate) trace: Trace,
    pub(crate) counters: Counters,
    /// Those that hosts and faults have used. The watch counts its own.
    pub(crate) excuses: Excuses,
    pub(crate) watch: Box<dyn Watch>,
    pub(crate) violation: Option<Violation>,
    /// Whether the operator has asked for a raise of `chronik.version`.
    pub(crate) is_raise_asked: bool,
    /// The logs whose disk was too full for their empty file, and that have written nothing since.
    pub(crate) fileless: BTreeMap<(BrokerId, LogId), TopicPartition>,
    /// One broker has been given a clock that is off by days.
    pub(crate) has_wrong_clock: bool,
    /// A fault has hit a broker or the network.
    pub(crate) has_seen_fault: bool,
}

/// A request of a broker to an object store.
#[derive(Debug)]
pub(crate) struct StoreRequest {
    pub(crate) sender: Sender,
    /// The place of the bucket in `chronik.remote.attach.urls`; `None` for the broker's own.
    pub(crate) attached: Option<usize>,
    pub(crate) request: ObjectRequest,
}

impl Stage {
    pub(super) fn new(seed: Seed, network: Network, trace: Trace, watch: Box<dyn Watch>) -> Self {
        Self {
            now: Mono(0),
            schedule: Schedule::new(seed.stream(Purpose::Schedule, u16::MAX)),
            counters: Counters::new(network.brokers()),
            excuses: Excuses::default(),
            network,
            bucket: None,
            staging: None,
            status_questions: Vec::new(),
            store_requests: Vec::new(),
            trace,
            watch,
            violation: None,
            is_raise_asked: false,
            fileless: BTreeMap::new(),
            has_wrong_clock: false,
            has_seen_fault: false,
        }
    }

    /// Something happened.
    pub(crate) fn note(&mut self, note: Note) {
        self.trace.note(self.now, note);
    }

    pub(crate) fn count(&mut self, name: &'static str) {
        self.counters.add(name, 1);
    }

    /// Lets the network do something.
    pub(crate) fn on_network<T>(
        &mut self,
        act: impl FnOnce(&mut Network, &mut Times<'_>) -> T,
    ) -> T {
        let mut times = Times {
            now: self.now,
            schedule: &mut self.schedule,
        };
        act(&mut self.network, &mut times)
    }

    /// The world itself did something to a broker.
    pub(crate) fn happened(&mut self, what: Happening) {
        self.witness(None, HistoryEvent::World(what));
    }

    /// A broker has lost its process, and maybe more.
    pub(crate) fn lost(&mut self, broker: BrokerId, loss: Loss) {
        let verdict = self.watch.lost(self.now, broker, loss);
        self.judge(verdict);
    }

    /// An actor saw something.
    pub(super) fn fact(&mut self, actor: ActorId, fact: Fact) {
        self.witness(Some(actor), HistoryEvent::Fact(fact));
    }

    fn witness(&mut self, actor: Option<ActorId>, what: HistoryEvent) {
        let entry = Entry {
            at: self.now,
            actor,
            what,
        };
        if self.trace.is_followed() {
            let detail = format!("history: {:?}", entry.what);
            self.trace.detail(self.now, &detail);
        }
        let verdict = self.watch.fact(&entry);
        self.judge(verdict);
    }

    pub(crate) fn stepped(&mut self, step: &ShardStep<'_>) {
        let verdict = self.watch.after_shard_step(step);
        self.judge(verdict);
        if let Some(bucket) = &mut self.bucket {
            let verdict = bucket.check_evictions(step, &mut self.counters);
            self.judge(verdict);
        }
    }

    /// The checks of the bucket get the metadata of a broker.
    pub(crate) fn show_bucket(&mut self, view: &Arc<ClusterView>) {
        if let Some(bucket) = &mut self.bucket {
            let given_up = bucket.given_up(view);
            let verdict = bucket.see_view(self.now, view, &mut self.counters);
            self.judge(verdict);
            for fact in given_up {
                self.witness(None, HistoryEvent::Fact(fact));
            }
        }
    }

    /// The first violation is the one that is told, unless the watch has given up before.
    pub(crate) fn judge(&mut self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict
            && !self.watch.has_given_up()
        {
            self.violation.get_or_insert(violation);
        }
    }
}
