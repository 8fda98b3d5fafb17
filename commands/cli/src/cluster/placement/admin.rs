//! The requests of the placement commands. Each may be repeated, so a command outlasts elections and restarts.
//!
//! One node gets them all for as long as it answers. It answers a change when its metadata has it, so the next layout shows
//! the change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_admin::configs::entries;
use chronik_admin::groups::TopicSelection;
use chronik_admin::layout::{Layout, Moves, Node, Place};
use chronik_admin::teams;
use chronik_admin::topics::tiers;
use chronik_client::calls::{self, ConfigResource, Election};
use chronik_client::{Client, ClientError, ClientResult, OrRefused, Retry, Target, plain};
use chronik_model::tier::Head;
use chronik_model::{ErrorCode, IntoBTree, NodeId};
use chronik_status::examine_rights;

use super::pacing::Pacing;
use super::progress::Progress;

const CORDON: &str = "cordoned.log.dirs";
/// A request is tried for this long, or for `--timeout` if that is more.
const PATIENCE: Duration = Duration::from_secs(60);
/// The records of one request have to fit in one entry of the metadata log.
const PARTITIONS_PER_REQUEST: usize = 1_000;
/// A move that copies nothing takes effect at once, and may elect a leader. Producers would wait behind thousands of those.
const MOVES_AT_ONCE: usize = 200;
/// The controller of the largest clusters hears of free space within this time.
const SPACE_PATIENCE: Duration = Duration::from_secs(12);

/// The client of the placement commands.
pub(super) struct Admin<'a> {
    client: &'a mut Client,
    asked: Option<NodeId>,
    /// Nodes that are asked only if there is no other.
    avoided: Vec<NodeId>,
    /// Nodes that a dry run has not really uncordoned.
    assumed_open: Vec<NodeId>,
    pub(super) pacing: Pacing,
}

impl<'a> Admin<'a> {
    /// Fails at once if there is no cluster at the bootstrap addresses.
    pub(super) fn connect(client: &'a mut Client) -> ClientResult<Self> {
        client.nodes()?;
        Ok(Self {
            client,
            asked: None,
            avoided: Vec::new(),
            assumed_open: Vec::new(),
            pacing: Pacing::default(),
        })
    }

    /// These nodes may stop answering.
    pub(super) fn avoid(&mut self, nodes: &[NodeId]) {
        self.asked.take_if(|asked| nodes.contains(asked));
        self.avoided = nodes.to_vec();
    }

    /// Layouts show these nodes without a cordon from now on.
    pub(super) fn assume_open(&mut self, nodes: &[NodeId]) {
        self.assumed_open = nodes.to_vec();
    }

    pub(super) fn layout(&mut self) -> ClientResult<Layout> {
        let mut layout = self.attempt(|client, to| {
            let nodes = nodes(client, to.clone())?;
            Layout::read(client, &to, nodes)
        })?;
        for (id, node) in &mut layout.nodes {
            node.is_cordoned = node
                .is_cordoned
                .map(|it| it && !self.assumed_open.contains(id));
        }
        Ok(layout)
    }

    /// The layout with the sizes and disks that the nodes tell at the first attempt.
    pub(super) fn weigh(&mut self, mut layout: Layout) -> Layout {
        let status = self.client.status().ok().flatten();
        layout.weigh(self.client, status.as_ref());
        layout
    }

    /// Adds the traffic if the controller tells it at the first attempt. A new one does not.
    pub(super) fn add_rates(&mut self, layout: &mut Layout) {
        let to = self.asked.map_or(Target::Any, Target::Broker);
        if let Ok(Ok(rates)) = self.client.call(to, &calls::partition_rates()) {
            layout.set_rates(rates);
        }
    }

    /// The layout for a plan that can do without the traffic.
    pub(super) fn weighed_layout(&mut self) -> ClientResult<Layout> {
        let mut layout = self.layout()?;
        self.add_rates(&mut layout);
        Ok(self.weigh(layout))
    }

    /// The layout for a plan that would undo an earlier one without the traffic.
    pub(super) fn measured_layout(&mut self) -> ClientResult<Layout> {
        let rates = self.attempt(|client, to| {
            let rates = client.call(to, &calls::partition_rates())?;
            rates.or_refused("measure the traffic")
        })?;
        let mut layout = self.layout()?;
        layout.set_rates(rates);
        Ok(self.weigh(layout))
    }

    /// Refuses moves that the controller would refuse for a team's bound on replicas, before any has begun.
    pub(super) fn check_bounds(&mut self, layout: &Layout, moves: &Moves) -> ClientResult<()> {
        let mut resized = resized(layout, moves).peekable();
        if resized.peek().is_none() {
            return Ok(());
        }
        let teams = self.attempt(|client, _| teams::all(client))?;
        resized.try_for_each(|(place, replicas)| {
            let checked = teams.check_replicas(&place.topic, replicas);
            checked.map_err(|why| {
                ClientError::cannot(format!("move {place}"), why).advising(
                    ". Nothing was moved. Change the team's bound with `chronik apply` first",
                )
            })
        })
    }

    pub(super) fn rack_risks(&mut self, layout: &Layout, moves: &Moves) -> Vec<String> {
        layout.rack_risks(self.client, moves.iter())
    }

    /// The layout with its sizes, and the partitions in it that are selected; without a selection, all.
    pub(super) fn select(
        &mut self,
        topics: &[TopicSelection],
    ) -> ClientResult<(Layout, Vec<Place>)> {
        let named = TopicSelection::resolve(self.client, topics)?;
        let named: BTreeSet<_> = named.into_iter().map(Place::from).into_btree();
        // The node that is asked may learn of a new partition a moment later.
        let lacks_one = |it: &Layout| named.iter().any(|at| !it.partitions.contains_key(at));
        let retry = Retry::within(self.client.timeout());
        let layout = retry.repeat(
            |it: &ClientResult<_>| it.as_ref().is_ok_and(lacks_one),
            |_| self.layout(),
        )?;
        let places = layout.places(|it, _| topics.is_empty() || named.contains(it));
        Ok((self.weigh(layout), places))
    }

    /// What `doctor` says of nodes that `super.users` lacks, as far as the cluster tells at the first attempt.
    pub(super) fn unaccepted_nodes(&mut self) -> Option<String> {
        let findings = examine_rights(&self.client.status().ok()??);
        let lines = findings.into_iter().map(|it| {
            let line = format!("{}. {}", it.message, it.advice.unwrap_or_default());
            plain(&line).into_owned()
        });
        lines.reduce(|all, next| format!("{all} {next}"))
    }

    /// Those of the partitions that have records in the bucket, as far as the cluster tells at the first attempt.
    pub(super) fn heads(&mut self, places: &[Place]) -> Vec<(Place, Head)> {
        let tiers = places.first().and_then(|_| tiers(self.client));
        let with_head = |place: &Place| {
            let topic = tiers
                .as_ref()?
                .topics
                .iter()
                .find(|it| it.name == place.topic)?;
            let head = (*topic.partitions.get(usize::try_from(place.index).ok()?)?)?.committed;
            head.has_records().then(|| (place.clone(), head))
        };
        places.iter().filter_map(with_head).collect()
    }

    pub(super) fn set_cordon(&mut self, nodes: &[NodeId], is_cordoned: bool) -> ClientResult<()> {
        for node in nodes {
            let edits = vec![(CORDON.to_owned(), is_cordoned.then(|| "*".to_owned()))];
            let call = calls::alter_configs(&[(ConfigResource::Broker(*node), edits)], false);
            let what = format!("change the cordon of node {}", node.0);
            self.attempt(|client, to| {
                let mut answers = client.call(to, &call)?.into_values();
                answers.try_for_each(|it| it.or_refused(&what))
            })?;
            self.await_cordon(*node, is_cordoned);
        }
        Ok(())
    }

    /// Only the node itself tells of its cordon, and it may learn of the change later than the one that was asked.
    fn await_cordon(&mut self, node: NodeId, wanted: bool) {
        let mut retry = Retry::within(self.client.timeout());
        while is_cordoned(self.client, node).is_ok_and(|it| it != wanted) && retry.again() {}
    }

    /// Begins the moves that were planned on `layout`; one without replicas is cancelled. Topics that were deleted since are
    /// passed over.
    pub(super) fn reassign(
        &mut self,
        layout: &Layout,
        moves: &Moves,
        throttle: Option<u64>,
    ) -> ClientResult<()> {
        // A plan that keeps the replication factor must not undo a change that began meanwhile.
        let changes_factor = resized(layout, moves).next().is_some();
        let copies = |place: &Place| {
            let replicas = &layout.partitions[place].replicas;
            moves[place].iter().any(|it| !replicas.contains(it))
        };
        let (mut left, mut progress) = (Vec::from_iter(moves.keys().cloned()), Progress::default());
        let (mut begun, mut retry) = (0, Retry::within(SPACE_PATIENCE));
        loop {
            let (mut misfits, mut pause) = (Vec::new(), None);
            for (places, after) in self.pacing.steps(&left, MOVES_AT_ONCE, copies) {
                if let Some(pause) = pause.replace(after) {
                    progress.pause_for(pause, || {
                        format!("{begun} of {} moves have begun", moves.len())
                    });
                }
                let step = places
                    .iter()
                    .map(|it| (&*it.topic, it.index, &moves[it][..]));
                let refused = self.begin(&Vec::from_iter(step), changes_factor, throttle)?;
                begun += places.len().saturating_sub(refused.len());
                misfits.extend(refused);
            }
            // A move may need the space that one of a later step frees.
            if misfits.len() < left.len() {
                retry = Retry::within(SPACE_PATIENCE);
            }
            left = misfits.iter().map(|it| it.0.clone()).collect();
            match misfits.pop() {
                None => return Ok(()),
                Some((_, error)) if !retry.again() => return Err(error),
                Some(_) => {}
            }
        }
    }

    /// Returns the moves for which the controller sees no space.
    fn begin(
        &mut self,
        moves: &[(&str, i32, &[NodeId])],
        changes_factor: bool,
        throttle: Option<u64>,
    ) -> ClientResult<Vec<(Place, ClientError)>> {
        let call = calls::reassign(moves, changes_factor, throttle);
        self.attempt(|client, to| {
            let mut misfits = Vec::new();
            for (name, answer) in client.call(to, &call)?.or_refused("move replicas")? {
                let place = Place::from(name);
                let Err(error) = answer.or_refused(format!("move {place}")) else {
                    continue;
                };
                let is = |code| error.code() == Some(code);
                if is(ErrorCode::KafkaStorageError) {
                    misfits.push((place, error));
                } else if !is(ErrorCode::UnknownTopicOrPartition)
                    && !is(ErrorCode::NoReassignmentInProgress)
                {
                    return Err(error);
                }
            }
            Ok(misfits)
        })
    }

    /// Asks for elections. A partition that has no candidate at the moment keeps its leader.
    pub(super) fn elect(&mut self, election: Election, places: &[Place]) -> ClientResult<()> {
        for chunk in places.chunks(PARTITIONS_PER_REQUEST) {
            let partitions = Vec::from_iter(chunk.iter().map(|it| (&*it.topic, it.index)));
            let call = calls::elect_leaders(election, &partitions);
            self.attempt(|client, to| client.call(to, &call)?.or_refused("elect leaders"))?;
        }
        Ok(())
    }

    pub(super) fn unregister(&mut self, node: NodeId) -> ClientResult<()> {
        let call = calls::unregister_broker(node);
        self.attempt(|client, to| match client.call(to, &call)? {
            Err(error) if error.is(ErrorCode::BrokerIdNotRegistered) => Ok(()),
            answer => answer.or_refused(format_args!("remove node {}", node.0)),
        })
    }

    /// Whether the node still votes on the metadata, or copies it.
    pub(super) fn is_in_quorum(&mut self, node: NodeId) -> ClientResult<bool> {
        self.attempt(|client, to| {
            let members = client.call(to, &calls::quorum_members())?;
            Ok(members.or_refused("describe the quorum")?.contains(&node))
        })
    }

    fn attempt<T>(
        &mut self,
        ask: impl Fn(&mut Client, Target) -> ClientResult<T>,
    ) -> ClientResult<T> {
        Retry::within(self.client.timeout().max(PATIENCE)).run(may_pass, |is_repeat| {
            self.asked.take_if(|_| is_repeat);
            let to = self.target()?;
            ask(self.client, to)
        })
    }

    fn target(&mut self) -> ClientResult<Target> {
        if self.asked.is_none() {
            self.asked = self
                .client
                .nodes()?
                .into_iter()
                .min_by_key(|it| self.avoided.contains(it));
        }
        Ok(self.asked.map_or(Target::Any, Target::Broker))
    }
}

/// The partitions that get another number of replicas, with that.
fn resized<'a>(layout: &'a Layout, moves: &'a Moves) -> impl Iterator<Item = (&'a Place, usize)> {
    let all = moves.iter().map(|(place, it)| (place, it.len()));
    all.filter(|(place, replicas)| *replicas != layout.partitions[*place].target().len())
}

fn nodes(client: &mut Client, to: Target) -> ClientResult<BTreeMap<NodeId, Node>> {
    let brokers = client.call(to, &calls::describe_cluster())?;
    let mut nodes = BTreeMap::new();
    for broker in brokers.or_refused("describe the cluster")? {
        let (id, is_live) = (NodeId(broker.broker_id.0), !broker.is_fenced);
        let is_cordoned = is_live.then(|| is_cordoned(client, id)).transpose()?;
        let rack = broker.rack.map(|rack| rack.to_string());
        nodes.insert(
            id,
            Node {
                rack,
                is_live,
                is_cordoned,
                ..Node::default()
            },
        );
    }
    Ok(nodes)
}

fn is_cordoned(client: &mut Client, node: NodeId) -> ClientResult<bool> {
    let entries = entries(client, &ConfigResource::Broker(node), &[CORDON.to_owned()])?;
    Ok(entries
        .iter()
        .filter(|it| it.is_set_on_broker())
        .filter_map(|it| it.value.as_ref())
        .any(|list| !list.trim().is_empty()))
}

fn may_pass(error: &ClientError) -> bool {
    // `Usage` is the client's word for a node that has just left the metadata.
    matches!(error, ClientError::TimedOut { .. } | ClientError::Usage(_))
        || error.is_nobody()
        || error.is_retriable()
}
