//! The entry node gathers the requests of its frontends in objects, and decides for how long they wait (rules Z2 to Z4, Z13).

use std::collections::{BTreeMap, BTreeSet};

use chronik_messages::{ConnectionId, FrontendId, HeldRequest};
use chronik_model::staging::{DirectCause, ObjectId};
use chronik_model::{Mono, NodeId, mutant};
use chronik_protocol::staging::LoadAnswer;
use chronik_status::{FaultKind, StagingFault, StagingHealth};
use chronik_tier::{ObjectData, ObjectError};

use super::object::Object;
use super::store::Job;
use super::{Context, TOLD_MS, fault_of};

/// Below this, to send the bytes between racks costs no more than the requests to the store.
const LEAST_OBJECT_BYTES: u64 = 256 << 10;
/// From this size on, an object does not wait for producers that can send no more.
const EARLY_OBJECT_BYTES: u64 = 512 << 10;
const MOST_OBJECT_BYTES: u64 = 8 << 20;
/// An idempotent producer has at most five requests in flight. One with more is not held up by its limit.
const FULL_WINDOW: std::ops::RangeInclusive<u32> = 4..=5;
/// A producer that can send another request does so within this time.
const QUIET_MS: i64 = 5;
/// After so many failures in a row, neither the store nor a replica is waited for.
const MOST_FAILURES: u32 = 3;
const PROBE_INTERVAL_MS: i64 = 5_000;
/// The producers that are remembered as slowed down, and for how long.
const MOST_SLOWED: usize = 16;
const SLOWED_MS: i64 = 300_000;

/// The objects of this node.
#[derive(Debug)]
pub(super) struct Entry {
    next: ObjectId,
    open: Option<Open>,
    /// Each stays until all readers have answered, or until its deadline.
    under_way: BTreeMap<ObjectId, Object>,
    /// The objects in a row that have reached nobody.
    failures: u32,
    outage: Option<Outage>,
    /// The loads in a row that each replica has missed.
    misses: BTreeMap<NodeId, u32>,
    last_miss: Mono,
    /// Those whose last answer has come in time, and was a failure.
    failed_readers: BTreeSet<NodeId>,
    /// By `client.id`: when each was last slowed down.
    slowed: BTreeMap<String, Mono>,
    is_stopping: bool,
}

/// The object that takes batches.
#[derive(Debug)]
struct Open {
    since: Mono,
    closes_at: Mono,
    requests: Vec<HeldRequest>,
    bytes: u64,
    /// How many of the requests each connection has.
    counts: BTreeMap<(FrontendId, ConnectionId), u32>,
    last_arrival: Mono,
}

/// The time in which no request is held.
#[derive(Debug)]
struct Outage {
    fault: StagingFault,
    /// `None` while the store has not answered the last probe. One that hangs gets no pile of them.
    probe_at: Option<Mono>,
}

impl Entry {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            next: ObjectId {
                incarnation,
                number: 0,
            },
            open: None,
            under_way: BTreeMap::new(),
            failures: 0,
            outage: None,
            misses: BTreeMap::new(),
            last_miss: Mono::default(),
            failed_readers: BTreeSet::new(),
            slowed: BTreeMap::new(),
            is_stopping: false,
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let deadlines = self.under_way.values().map(|it| it.deadline);
        let deadlines = deadlines.filter(|_| !mutant!(HeldWithoutTimeout));
        let probe = self.outage.as_ref().and_then(|it| it.probe_at);
        let closes = self.open.as_ref().map(|it| it.closes_at);
        deadlines.chain(probe).chain(closes).min()
    }

    pub(super) fn health(&self, now: Mono) -> StagingHealth {
        let slowed = self
            .slowed
            .iter()
            .filter(|(_, at)| now < at.plus_ms(SLOWED_MS));
        StagingHealth {
            outage: self.outage.as_ref().map(|it| it.fault.clone()),
            unawaited: self
                .misses
                .keys()
                .copied()
                .filter(|it| !self.awaits(*it) && now < self.last_miss.plus_ms(TOLD_MS))
                .map(|it| it.0)
                .collect(),
            failed_readers: self.failed_readers.iter().map(|it| it.0).collect(),
            slowed_clients: slowed.map(|(id, _)| id.clone()).collect(),
            ..StagingHealth::default()
        }
    }

    pub(super) fn hold(&mut self, cx: &Context<'_>, mut request: HeldRequest) {
        if let Some(client_id) = request.slowed_client.take() {
            self.slowed.retain(|_, at| cx.now < at.plus_ms(SLOWED_MS));
            if self.slowed.len() < MOST_SLOWED || self.slowed.contains_key(&client_id) {
                self.slowed.insert(client_id, cx.now);
            }
        }
        let open = self.open.get_or_insert_with(|| Open {
            since: cx.now,
            closes_at: cx.now,
            requests: Vec::new(),
            bytes: 0,
            counts: BTreeMap::new(),
            last_arrival: cx.now,
        });
        let ticket = request.ticket;
        *open
            .counts
            .entry((ticket.frontend, ticket.connection))
            .or_default() += 1;
        open.bytes += request
            .batches
            .iter()
            .map(|it| it.records.len() as u64)
            .sum::<u64>();
        open.requests.push(request);
        open.last_arrival = cx.now;
    }

    pub(super) const fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// The store has answered the write of an object.
    pub(super) fn written(
        &mut self,
        cx: &mut Context<'_>,
        id: ObjectId,
        result: Result<ObjectData, ObjectError>,
    ) {
        if let Some(outage) = &mut self.outage {
            (outage.probe_at).get_or_insert_with(|| cx.now.plus_ms(PROBE_INTERVAL_MS));
        }
        match (result, self.under_way.get_mut(&id)) {
            (Ok(_), Some(object)) => object.ask_readers(cx),
            (Ok(_), None) => cx.delete(id, Job::Delete),
            (Err(error), Some(object)) => {
                object.release(cx, DirectCause::FailingStore);
                self.under_way.remove(&id);
                self.note_failure(cx.now, fault_of(&error));
            }
            (Err(_), None) => {}
        }
    }

    /// A replica has answered a load.
    pub(super) fn answered(&mut self, from: NodeId, id: ObjectId, answer: LoadAnswer) {
        let answers = self
            .under_way
            .get_mut(&id)
            .and_then(|it| it.answers.as_mut());
        if let Some(place) = answers.and_then(|it| it.get_mut(&from)) {
            *place = Some(answer);
            if answer == LoadAnswer::Loaded {
                self.misses.remove(&from);
            }
        }
    }

    /// Does what is due. It follows each input.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        for id in Vec::from_iter(self.under_way.keys().copied()) {
            self.review(cx, id);
        }
        let is_alone = !self.under_way.values().any(Object::has_requests);
        let unheld = self.cause_not_to_hold();
        if let Some(open) = &mut self.open {
            open.closes_at = open.closing_time(cx, is_alone);
        }
        if let Some(open) = self
            .open
            .take_if(|it| it.closes_at <= cx.now || unheld.is_some())
        {
            let is_small = open.bytes < cx.size(LEAST_OBJECT_BYTES).min(most_object_bytes(cx));
            let deadline = open.since + cx.view.broker.staging.timeout;
            // The process has stood still. A write that is late from its start would count against the store.
            let unheld = unheld.or_else(|| (deadline <= cx.now).then_some(DirectCause::Urgent));
            let mut object = Object::new(cx, self.next_id(), deadline, open.requests);
            match unheld.or_else(|| is_small.then_some(DirectCause::SmallObject)) {
                Some(cause) => object.release(cx, cause),
                None => self.write(cx, object),
            }
        }
        self.probe(cx);
    }

    fn cause_not_to_hold(&self) -> Option<DirectCause> {
        let outage = self
            .outage
            .as_ref()
            .filter(|_| !mutant!(FailingStoreAwaited));
        (outage.map(Outage::cause)).or_else(|| self.is_stopping.then_some(DirectCause::Urgent))
    }

    fn probe(&mut self, cx: &mut Context<'_>) {
        let outage = self.outage.as_mut();
        if outage
            .and_then(|it| it.probe_at.take_if(|at| *at <= cx.now))
            .is_none()
        {
            return;
        }
        if cx.view.stages() {
            let deadline = cx.now + cx.view.broker.staging.timeout;
            let object = Object::probe(cx, self.next_id(), deadline);
            self.write(cx, object);
        } else {
            (self.outage, self.failures) = (None, 0);
        }
    }

    fn write(&mut self, cx: &mut Context<'_>, object: Object) {
        object.write(cx);
        self.under_way.insert(object.id, object);
    }

    /// Releases the requests of an object, and ends it, as far as either is due.
    fn review(&mut self, cx: &mut Context<'_>, id: ObjectId) {
        let mut object = self.under_way.remove(&id).expect("it is under way");
        let lacks = |counts: &dyn Fn(NodeId) -> bool| {
            let answers = object.answers.as_ref();
            answers.is_none_or(|all| all.iter().any(|(node, it)| it.is_none() && counts(*node)))
        };
        let is_late = object.deadline <= cx.now && !mutant!(HeldWithoutTimeout);
        let is_over = is_late || !lacks(&|_| true);
        let waits = lacks(&|node| self.awaits(node) && cx.view.image.live_epoch(node).is_some());
        if object.has_requests() && self.is_stopping {
            object.release(cx, DirectCause::Urgent);
        } else if object.has_requests() && (is_over || !waits) {
            object.release(cx, DirectCause::LateStore);
        }
        if is_over {
            self.end(cx, &object);
        } else {
            self.under_way.insert(id, object);
        }
    }

    /// Deletes an object, and learns from how it went.
    fn end(&mut self, cx: &mut Context<'_>, object: &Object) {
        let ms = cx.view.broker.staging.timeout.as_millis();
        let Some(answers) = &object.answers else {
            let reason = format!("the store has not taken an object within {ms} ms");
            return self.note_failure(cx.now, FaultKind::Slow.says(reason));
        };
        cx.delete(object.id, Job::Delete);
        self.failed_readers.retain(|it| !answers.contains_key(it));
        let failed = answers
            .iter()
            .filter(|it| *it.1 == Some(LoadAnswer::Failed));
        self.failed_readers.extend(failed.map(|it| *it.0));
        let is_miss = |it: &Option<LoadAnswer>| it.is_none_or(|it| it == LoadAnswer::Failed);
        for (node_id, _) in answers.iter().filter(|(_, it)| is_miss(it)) {
            let misses = self.misses.entry(*node_id).or_default();
            *misses = misses.saturating_add(1);
            self.last_miss = cx.now;
        }
        self.misses
            .retain(|node_id, _| cx.view.image.broker(*node_id).is_some());
        if !answers.values().all(is_miss) {
            (self.outage, self.failures) = (None, 0);
        } else if answers.values().any(Option::is_some) {
            let reason = "no other node can read what this one writes";
            self.note_failure(cx.now, FaultKind::Unread.says(reason));
        } else if !answers.is_empty() {
            let reason = format!("no other node has read an object within {ms} ms");
            self.note_failure(cx.now, FaultKind::Slow.says(reason));
        }
    }

    fn note_failure(&mut self, now: Mono, fault: StagingFault) {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= MOST_FAILURES {
            let first = Some(now.plus_ms(PROBE_INTERVAL_MS));
            let probe_at = self.outage.as_ref().map_or(first, |it| it.probe_at);
            self.outage = Some(Outage { fault, probe_at });
        }
    }

    fn awaits(&self, node_id: NodeId) -> bool {
        let misses = self.misses.get(&node_id);
        misses.is_none_or(|it| *it < MOST_FAILURES) || mutant!(SilentReplicaAwaited)
    }

    const fn next_id(&mut self) -> ObjectId {
        self.next.number = self.next.number.wrapping_add(1);
        self.next
    }
}

impl Outage {
    fn cause(&self) -> DirectCause {
        match self.fault.kind == FaultKind::Slow {
            true => DirectCause::LateStore,
            false => DirectCause::FailingStore,
        }
    }
}

impl Open {
    /// `is_alone`: no earlier object has requests, whose answers would let the producers send more.
    fn closing_time(&self, cx: &Context<'_>, is_alone: bool) -> Mono {
        let lingered = self.since + cx.view.broker.staging.linger;
        if self.bytes >= most_object_bytes(cx) {
            return cx.now;
        }
        let is_stuck = is_alone
            && self.bytes >= cx.size(EARLY_OBJECT_BYTES)
            && self.counts.values().all(|it| FULL_WINDOW.contains(it));
        match is_stuck {
            true => lingered.min(self.last_arrival.plus_ms(QUIET_MS)),
            false => lingered,
        }
    }
}

/// The requests of an object and its copy take half of their share at most, so that the next one can gather.
fn most_object_bytes(cx: &Context<'_>) -> u64 {
    cx.size(MOST_OBJECT_BYTES)
        .min(cx.memory.staging_share() / 4)
}
