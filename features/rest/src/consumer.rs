//! The consumers of v2. An instance lives in the memory of one node, and belongs to the principal that has created it.
//!
//! A request reads and commits with its own client, and holds no lock meanwhile. The instance's thread only keeps it in its group.
//!
//! An instance commits by itself only when its caller reads again or gives partitions up, and never
//! when it expires. Only the next request shows that the caller has received the last answer.

mod keeper;
mod offsets;
mod operations;
mod poll;
mod settings;

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use chronik_client::Login;
use chronik_client::calls::PartitionName;
use chronik_http::{HttpCaller, Response};
use chronik_model::{IntoBTree, Offset, Principal, TopicId, TopicName};
use chronik_node::ClusterView;
use chronik_registry_client::escaped;
use chronik_runtime::sync::lock;
use regex::Regex;
use serde_json::{Value, json};

use crate::raw::Fields;
use crate::refusal::{BUSY, Done, INSTANCE_EXISTS, NO_INSTANCE, Refusal};
use crate::{Call, Rest};
use settings::Settings;

pub(crate) use operations::Operation;

/// Of one node. Each has a thread, and two connections while it is in a group.
const MAX_INSTANCES: usize = 256;
/// Of one principal on one node.
const MAX_OWN_INSTANCES: usize = 128;
/// How long a request waits for the first partitions of a subscription.
const FIRST_JOIN_WAIT: Duration = Duration::from_secs(10);

/// The instances of this node. One that has ended stays, and counts, until its thread ends.
#[derive(Debug, Default)]
pub(crate) struct Consumers(Mutex<Vec<Arc<Instance>>>);

#[derive(Debug)]
struct Instance {
    owner: Principal,
    group: String,
    settings: Settings,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    source: Source,
    /// Counts the changes of the source.
    subscriptions: u64,
    phase: Phase,
    /// The topics that it has joined for.
    topics: Vec<TopicName>,
    /// Its id and generation in the group, once it has joined for this source.
    member: Option<(String, i32)>,
    /// Why the last attempt to join has failed.
    failure: Option<Refusal>,
    positions: BTreeMap<PartitionName, Position>,
    /// The topics that its caller has offsets of. Another topic of such a name has other records there. An id outlasts the
    /// positions, because the caller may still commit.
    topic_ids: BTreeMap<TopicName, TopicId>,
    /// Counts the changes of the positions. A read that finds another count after its Fetch drops its records.
    moves: u64,
    /// The next read begins behind this partition, so that none starves.
    read_last: Option<PartitionName>,
    /// Who has called last. Its login is for the thread, if that has an older one: a token expires.
    caller: HttpCaller,
    login: Option<Login>,
    /// Requests that run, and when the last has ended.
    calls: usize,
    used_at: Instant,
    has_ended: bool,
    /// Its thread has left the group.
    is_gone: bool,
}

/// Where its partitions come from.
#[derive(Debug, Clone)]
enum Source {
    Nothing,
    Assigned,
    Topics(Vec<TopicName>),
    Pattern(Regex),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The positions are its own.
    Settled,
    /// The group waits for it since then. Its caller may still commit what it works on.
    Awaited(Instant),
    Joining,
}

#[derive(Debug, Clone, Copy, Default)]
struct Position {
    /// `None` until a read has asked for it.
    next: Option<Offset>,
    /// What the group has, as far as this instance knows.
    committed: Option<Offset>,
    /// The partition does not have the offset of the group.
    is_out_of_range: bool,
}

/// The topics that this node knows now.
struct Present(Option<Arc<ClusterView>>);

pub(crate) fn create(call: &mut Call<'_>, group: &str, body: Fields<'_>) -> Done<Value> {
    let settings = Settings::of(group, body)?;
    let owner = call.rest.sessions.principal(call.visit)?;
    // Who may not use the group takes no place.
    offsets::committed(call.client, group, &[])?;
    let name = settings.name.clone();
    let instance = Arc::new(Instance {
        owner,
        group: group.to_owned(),
        settings,
        state: Mutex::new(State::new(call.visit.caller())),
        changed: Condvar::new(),
    });
    let consumers = &call.rest.consumers;
    consumers.add(&instance)?;
    let started = keeper::start(call, &instance);
    started.inspect_err(|_| consumers.remove(&instance))?;
    let (node_url, group) = (&call.asked.node_url, escaped(group));
    let uri = format!("{node_url}/consumers/{group}/instances/{}", escaped(&name));
    Ok(json!({"instance_id": name, "base_uri": uri}))
}

pub(crate) fn operate(
    call: &mut Call<'_>,
    (group, name): (&str, &str),
    operation: Operation,
    body: Fields<'_>,
) -> Done<Response> {
    let owner = call.rest.sessions.principal(call.visit)?;
    let found = find(&lock(&call.rest.consumers.0), &owner, (group, name));
    let instance = found.ok_or_else(|| not_found(call))?;
    instance.change(|state| {
        state.calls += 1;
        if state.caller != *call.visit.caller() {
            state.caller = call.visit.caller().clone();
            state.login = Some(call.client.login().clone());
            // It may be that of the older login.
            state.failure = None;
        }
    });
    let done = operation.run(call, &instance, body);
    instance.change(|state| (state.calls, state.used_at) = (state.calls - 1, Instant::now()));
    done
}

impl Consumers {
    pub(crate) fn count(&self) -> usize {
        lock(&self.0).len()
    }

    fn add(&self, new: &Arc<Instance>) -> Done<()> {
        let mut all = lock(&self.0);
        if find(&all, &new.owner, (&new.group, &new.settings.name)).is_some() {
            let why =
                "the group has a consumer instance with this name: delete it, or take another name";
            return Err(Refusal::new(INSTANCE_EXISTS, why));
        }
        let own = all.iter().filter(|it| it.owner == new.owner).count();
        if all.len() >= MAX_INSTANCES || own >= MAX_OWN_INSTANCES {
            let why = format!(
                "a node has at most {MAX_INSTANCES} consumer instances, and {MAX_OWN_INSTANCES} of one user: delete those that you no longer use"
            );
            return Err(Refusal::new(BUSY, why));
        }
        all.push(Arc::clone(new));
        Ok(())
    }

    fn remove(&self, instance: &Arc<Instance>) {
        lock(&self.0).retain(|it| !Arc::ptr_eq(it, instance));
    }
}

impl Instance {
    /// Changes the state, and wakes those who wait for that.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut lock(&self.state));
        self.changed.notify_all();
        result
    }

    /// Waits for a change, at most until `deadline`.
    fn wait<'a>(&self, state: MutexGuard<'a, State>, deadline: Instant) -> MutexGuard<'a, State> {
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.changed.wait_timeout(state, left);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// The state, once the first join of a subscription is over. So the first read has records, and a seek has partitions.
    fn joined(&self) -> Done<MutexGuard<'_, State>> {
        let (mut state, deadline) = (lock(&self.state), Instant::now() + FIRST_JOIN_WAIT);
        while state.phase == Phase::Joining && state.member.is_none() && !state.has_ended {
            if let Some(failure) = &state.failure {
                return Err(failure.clone());
            }
            if Instant::now() >= deadline {
                break;
            }
            state = self.wait(state, deadline);
        }
        Ok(state)
    }
}

impl State {
    fn new(caller: &HttpCaller) -> Self {
        Self {
            source: Source::Nothing,
            subscriptions: 0,
            phase: Phase::Settled,
            topics: Vec::new(),
            member: None,
            failure: None,
            positions: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            moves: 0,
            read_last: None,
            caller: caller.clone(),
            login: None,
            calls: 0,
            used_at: Instant::now(),
            has_ended: false,
            is_gone: false,
        }
    }

    const fn is_subscribed(&self) -> bool {
        matches!(self.source, Source::Topics(_) | Source::Pattern(_))
    }

    /// Nothing is read from now until the thread has joined.
    const fn begin_to_join(&mut self) {
        self.phase = Phase::Joining;
        self.moves += 1;
    }

    /// Has these partitions from now on. Those that it had keep their positions.
    fn assign(&mut self, places: Vec<PartitionName>) {
        let before = std::mem::take(&mut self.positions);
        let position = |place: PartitionName| {
            let known = before.get(&place).copied();
            (place, known.unwrap_or_default())
        };
        self.positions = places.into_iter().map(position).into_btree();
        self.moves += 1;
    }

    /// Its offsets are those of the present topic of this name from now on. If that is another one, its partitions begin as if
    /// they were just assigned.
    fn follow(&mut self, name: &TopicName, present: &Present) {
        if let Some(id) = present.id(name.as_str())
            && (self.topic_ids.insert(name.clone(), id)).is_some_and(|before| before != id)
        {
            let own = self.positions.iter_mut().filter(|it| it.0.0 == *name);
            own.for_each(|it| *it.1 = Position::default());
            self.moves += 1;
        }
    }

    /// Whether the topic that it has offsets of is deleted.
    fn is_outdated(&self, name: &TopicName, present: &Present) -> bool {
        (self.topic_ids.get(name)).is_some_and(|it| present.id(name.as_str()) != Some(*it))
    }

    /// The positions that the group does not have.
    fn uncommitted(&self) -> impl Iterator<Item = (&PartitionName, Offset)> {
        let ahead = self
            .positions
            .iter()
            .filter(|it| it.1.next != it.1.committed);
        ahead.filter_map(|(place, it)| Some((place, it.next?)))
    }
}

impl Present {
    fn of(rest: &Rest) -> Self {
        Self(rest.node.view())
    }

    fn has(&self, id: TopicId) -> bool {
        (self.0.as_ref()).is_some_and(|it| it.image.topic(id).is_some())
    }

    fn id(&self, name: &str) -> Option<TopicId> {
        Some(self.0.as_ref()?.image.topic_by_name(name)?.id)
    }
}

fn find(
    all: &[Arc<Instance>],
    owner: &Principal,
    (group, name): (&str, &str),
) -> Option<Arc<Instance>> {
    let is_named =
        |it: &Instance| it.owner == *owner && it.group == group && it.settings.name == name;
    let found = all
        .iter()
        .find(|it| is_named(it) && !lock(&it.state).has_ended);
    found.cloned()
}

fn not_found(call: &Call<'_>) -> Refusal {
    let node = call.rest.node.id().0;
    let why = format!(
        "Consumer instance not found on node {node}. An instance lives on the node that its base_uri names, and only its creator sees it. It ends when it is idle for 5 minutes or its node restarts: then create it again"
    );
    Refusal::new(NO_INSTANCE, why)
}
