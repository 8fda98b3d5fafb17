//! The thread of an instance. It joins the group and sends heartbeats whether or not anybody calls, and ends an idle instance.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use chronik_client::{Client, IfMissing, Member, calls, is_transient};
use chronik_http::Node;
use chronik_model::{ErrorCode, TopicName};
use chronik_runtime::sync::lock;

use super::{Instance, Phase, Source};
use crate::refusal::{BUSY, Done, RETRIABLE, Refusal};
use crate::{Call, sessions};

/// Between heartbeats, and between attempts to join.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a rebalance waits for a caller that has records which it has not committed. Then they may be read twice.
const CALLER_WAIT: Duration = Duration::from_secs(30);
/// What the group is told of that.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(45);

type Counts = BTreeMap<TopicName, usize>;

struct Keeper {
    node: Arc<dyn Node>,
    instance: Arc<Instance>,
    client: Client,
    member: Option<Member>,
    /// The generation in which the positions were its own.
    generation: Option<i32>,
    /// The partitions of its topics when it joined, and how many views the node had when it last compared them.
    counts: Counts,
    views: u64,
    /// Of the next heartbeat, or the next attempt after a failure.
    due: Instant,
}

enum Duty {
    /// For the source with this count.
    Join(Source, u64),
    Beat(Source, u64),
    Leave,
}

pub(super) fn start(call: &Call<'_>, instance: &Arc<Instance>) -> Done<()> {
    let mut keeper = Keeper {
        node: Arc::clone(&call.rest.node),
        instance: Arc::clone(instance),
        client: sessions::client(call.client.login().clone()),
        member: None,
        generation: None,
        counts: Counts::new(),
        views: 0,
        due: Instant::now(),
    };
    let consumers = Arc::clone(&call.rest.consumers);
    let run = move || {
        while let Some(duty) = keeper.next_duty() {
            match duty {
                Duty::Join(source, count) => keeper.join(&source, count),
                Duty::Beat(source, count) => keeper.beat(&source, count),
                Duty::Leave => keeper.leave(),
            }
            keeper.due = Instant::now() + INTERVAL;
        }
        keeper.leave();
        consumers.remove(&keeper.instance);
        keeper.instance.change(|state| state.is_gone = true);
    };
    let spawned = thread::Builder::new()
        .name("rest-consumer".to_owned())
        .spawn(run);
    let no_thread = |why| Refusal::new(BUSY, format!("there is no thread to be had: {why}"));
    spawned.map(drop).map_err(no_thread)
}

/// The topics of a subscription that exist, each with its count of partitions. A pattern matches no internal topic.
pub(super) fn partition_counts(client: &mut Client, source: &Source) -> Done<Counts> {
    let (topics, pattern) = match source {
        Source::Nothing | Source::Assigned => return Ok(Counts::new()),
        Source::Topics(names) => (Some(Vec::from_iter(names.iter().cloned())), None),
        Source::Pattern(pattern) => (None, Some(pattern)),
    };
    let request = calls::metadata(topics.as_deref(), IfMissing::Fail);
    let mut counts = Counts::new();
    for topic in client.ask_any(&request)?.topics {
        let name = topic.name;
        if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
            return Err(Refusal::of_code(
                format!("read {name}"),
                topic.error_code,
                None,
            ));
        }
        let is_wanted = pattern.is_none_or(|it| !topic.internal && it.is_match(name.as_str()));
        if is_wanted && !topic.partitions.is_empty() {
            counts.insert(name, topic.partitions.len());
        }
    }
    Ok(counts)
}

impl Keeper {
    /// Waits for it. `None` when the instance has ended.
    fn next_duty(&mut self) -> Option<Duty> {
        let instance = &*self.instance;
        let mut state = lock(&instance.state);
        loop {
            let now = Instant::now();
            let expiry = match state.calls {
                0 => state.used_at + instance.settings.idle,
                _ => now + CALLER_WAIT,
            };
            if state.has_ended || now >= expiry {
                state.has_ended = true;
                return None;
            }
            if let Some(login) = state.login.take() {
                self.client = sessions::client(login);
            }
            if !state.is_subscribed() {
                if self.member.is_some() {
                    return Some(Duty::Leave);
                }
                state = instance.wait(state, expiry);
                continue;
            }
            if let Phase::Awaited(since) = state.phase
                && (now >= since + CALLER_WAIT || state.uncommitted().next().is_none())
            {
                state.begin_to_join();
            }
            let is_due = now >= self.due;
            if state.phase == Phase::Joining && (is_due || state.failure.is_none()) {
                return Some(Duty::Join(state.source.clone(), state.subscriptions));
            }
            if is_due {
                return Some(Duty::Beat(state.source.clone(), state.subscriptions));
            }
            state = instance.wait(state, expiry.min(self.due));
        }
    }

    fn join(&mut self, source: &Source, subscriptions: u64) {
        let new = || Member::without_topics(&self.instance.group, REBALANCE_TIMEOUT);
        let member = self.member.get_or_insert_with(new);
        self.views = self.node.views();
        let joined = partition_counts(&mut self.client, source).and_then(|counts| {
            let places = member.join_for(&mut self.client, counts.keys().cloned().collect())?;
            Ok((counts, places))
        });
        let identity = member.identity();
        let before = self.generation.take();
        self.instance.change(|state| match joined {
            _ if state.subscriptions != subscriptions => {}
            Ok((counts, places)) => {
                // In a generation between, another member may have read on.
                if before.is_none_or(|it| identity.1.saturating_sub(it) > 1) {
                    state.positions.clear();
                }
                state.assign(places);
                state.topics = counts.keys().cloned().collect();
                (self.counts, self.generation) = (counts, Some(identity.1));
                (state.phase, state.member, state.failure) = (Phase::Settled, Some(identity), None);
            }
            Err(refusal) => {
                state.assign(Vec::new());
                (state.member, state.failure) = (None, Some(refusal));
            }
        });
    }

    fn beat(&mut self, source: &Source, subscriptions: u64) {
        let member = self.member.as_mut().expect("it has joined");
        let (is_awaited, is_out) = match member.beat(&mut self.client).map_err(Refusal::from) {
            Ok(code) if code == ErrorCode::None.code() => (self.have_topics_changed(source), false),
            Ok(code) if code == ErrorCode::RebalanceInProgress.code() => (true, false),
            Ok(code) => (false, !is_transient(code)),
            Err(refusal) => (false, refusal.code != RETRIABLE),
        };
        if is_out {
            self.generation = None;
        }
        if is_out || is_awaited {
            self.instance.change(|state| match state.phase {
                _ if state.subscriptions != subscriptions => {}
                _ if is_out => state.begin_to_join(),
                Phase::Settled => state.phase = Phase::Awaited(Instant::now()),
                Phase::Awaited(_) | Phase::Joining => {}
            });
        }
    }

    /// An error counts as a change: the join that follows tells the caller of it.
    fn have_topics_changed(&mut self, source: &Source) -> bool {
        let views = self.node.views();
        std::mem::replace(&mut self.views, views) != views
            && partition_counts(&mut self.client, source).as_ref() != Ok(&self.counts)
    }

    fn leave(&mut self) {
        self.generation = None;
        if let Some(mut member) = self.member.take() {
            member.leave(&mut self.client);
        }
    }
}
