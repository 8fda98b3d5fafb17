//! The commands that move replicas and leaders between nodes.
//!
//! A command reads the layout, plans, hands the moves to the controller and waits. It keeps no state: after Ctrl-C the moves
//! go on, and the same command finishes the rest.

mod admin;
mod args;
mod pacing;
mod partitions;
mod progress;
mod review;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use chronik_admin::layout::{Layout, Place, Placed, Plan, name_nodes, name_places};
use chronik_client::calls::Election;
use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::NodeId;
use chronik_planner::Goal;

use crate::args::GlobalArgs;
use crate::output::{Output, warn};
use crate::table::Table;
use admin::Admin;
use args::{Costs, Pace};
use pacing::Pacing;
use progress::Progress;
use review::{Losses, cannot_empty, check_costs, misfit, preview};

pub(super) use args::PlacementCommand;
pub(crate) use args::Reassigning;
pub(crate) use partitions::set_replication_factor;

/// Leaders change in this many steps at most, so that clients do not lose all their leaders at once.
const ELECTION_STEPS: usize = 20;
const LEAST_ELECTIONS_PER_STEP: usize = 16;

pub(super) fn run(
    command: &PlacementCommand,
    client: &mut Client,
    globals: &GlobalArgs,
) -> ClientResult<Output> {
    let mut work = Work::new(client, globals.timeout)?;
    match command {
        PlacementCommand::Add { nodes, pace } => work.add(&nodes.ids, *pace),
        PlacementCommand::Balance { pace } => work.balance(*pace),
        PlacementCommand::Partitions(args) => work.partitions(args),
        PlacementCommand::Reassign(args) => work.reassign(args),
        PlacementCommand::Elect(args) => work.elect(args),
        PlacementCommand::Cordon { nodes } => work.cordon(&nodes.ids, true),
        PlacementCommand::Uncordon { nodes } => work.cordon(&nodes.ids, false),
        PlacementCommand::Drain { nodes, leaders_only: true, pace, .. } => work.demote(&nodes.ids, *pace),
        PlacementCommand::Drain { nodes, costs, pace, .. } => work.drain(&nodes.ids, None, *costs, *pace),
        PlacementCommand::Remove { nodes, costs, pace } => work.remove(&nodes.ids, None, *costs, *pace),
        PlacementCommand::Replace { old, new, .. } if old == new => Err(ClientError::Usage(
            "a node does not replace itself. To replace its disk, start it with an empty data directory".to_owned(),
        )),
        PlacementCommand::Replace { old, new, costs, pace } => work.remove(&[*old], Some(*new), *costs, *pace),
    }
}

/// One command. One about nodes ends with their table, or after a dry run with that of the moves.
struct Work<'a> {
    admin: Admin<'a>,
    progress: Progress,
    /// How long a node that is to be added may stay away; for ever without `--timeout`.
    patience: Option<Duration>,
}

impl<'a> Work<'a> {
    fn new(client: &'a mut Client, patience: Option<Duration>) -> ClientResult<Self> {
        Ok(Self {
            admin: Admin::connect(client)?,
            progress: Progress::default(),
            patience,
        })
    }

    fn cordon(&mut self, nodes: &[NodeId], is_cordoned: bool) -> ClientResult<Output> {
        self.admin.layout()?.check_members(nodes)?;
        self.admin.set_cordon(nodes, is_cordoned)?;
        self.nodes()
    }

    fn add(&mut self, nodes: &[NodeId], pace: Pace) -> ClientResult<Output> {
        self.welcome(nodes, pace)?;
        self.balance(pace)
    }

    /// Waits until the nodes serve, and opens them for replicas.
    fn welcome(&mut self, nodes: &[NodeId], pace: Pace) -> ClientResult<()> {
        let began = Instant::now();
        loop {
            let layout = self.admin.layout()?;
            let absent: Vec<_> = nodes
                .iter()
                .copied()
                .filter(|it| !layout.is_live(*it))
                .collect();
            match (absent.is_empty(), pace.dry_run) {
                (true, true) => {
                    self.admin.assume_open(nodes);
                    return Ok(());
                }
                (true, false) => {
                    if let Some(risk) = self.admin.unaccepted_nodes() {
                        self.progress.say(format!("warning: {risk}"));
                    }
                    return self.admin.set_cordon(nodes, false);
                }
                (false, _) if self.patience.is_some_and(|it| began.elapsed() >= it) => {
                    let what = format!("add {}", name_nodes(&absent));
                    let error = ClientError::cannot(what, "--timeout has passed before it served");
                    let advice = self.admin.unaccepted_nodes();
                    let advice = advice.as_deref();
                    let advice =
                        advice.unwrap_or("Start it with a cluster file that lists a member");
                    return Err(error.advising(format!(". {advice}")));
                }
                (false, _) => self.progress.pause(|| {
                    let why = self.admin.unaccepted_nodes();
                    let why = why.as_deref();
                    let why =
                        why.unwrap_or("a new node joins when its cluster file lists a member");
                    format!("waiting for {}: {why}", name_nodes(&absent))
                }),
            }
        }
    }

    fn balance(&mut self, pace: Pace) -> ClientResult<Output> {
        let layout = self.admin.measured_layout()?;
        let plan = layout.plan(Goal::Balance);
        self.warn_of_racks(&layout, &plan);
        if pace.dry_run {
            return Ok(preview(&layout, &plan));
        }
        self.admin.pacing = Pacing::of(&layout);
        let mut moves = plan.moves;
        // Moves that are under way take the new throttle, too.
        for (place, placed) in layout.moving().filter(|_| pace.throttle.is_some()) {
            moves
                .entry(place.clone())
                .or_insert_with(|| placed.target());
        }
        self.admin.reassign(&layout, &moves, pace.throttle)?;
        let layout = self.wait(|_, _| true, &[])?;
        self.elect_preferred(&layout, |_| true)?;
        self.nodes()
    }

    fn demote(&mut self, nodes: &[NodeId], pace: Pace) -> ClientResult<Output> {
        let layout = self.admin.weighed_layout()?;
        layout.check_members(nodes)?;
        let plan = layout.plan(Goal::Demote(nodes));
        let stuck = layout.places(|place, it| {
            let mut leaders = it.leader.iter().chain(it.replicas.first());
            leaders.any(|it| nodes.contains(it)) && !plan.moves.contains_key(place)
        });
        if !stuck.is_empty() {
            let what = format!("take the leaders off {}", name_nodes(nodes));
            let why = format!("no other replica of {} is in sync", name_places(&stuck));
            let next =
                ". Start the nodes that are down, or move the replicas: leave out --leaders-only";
            return Err(ClientError::cannot(what, why).advising(next));
        }
        if pace.dry_run {
            return Ok(preview(&layout, &plan));
        }
        let moves = plan.moves;
        self.admin.set_cordon(nodes, true)?;
        self.admin.reassign(&layout, &moves, pace.throttle)?;
        let layout = self.admin.layout()?;
        self.elect_preferred(&layout, |place| moves.contains_key(place))?;
        self.nodes()
    }

    fn remove(
        &mut self,
        nodes: &[NodeId],
        replacement: Option<NodeId>,
        costs: Costs,
        pace: Pace,
    ) -> ClientResult<Output> {
        let layout = self.admin.layout()?;
        // An earlier run may have removed some of them.
        let (members, others): (Vec<NodeId>, Vec<NodeId>) =
            nodes.iter().partition(|it| layout.nodes.contains_key(it));
        // A controller is no broker, and neither is a listed node that never came.
        let (mut bare, mut gone) = (Vec::new(), Vec::new());
        for node in others {
            if self.admin.is_in_quorum(node)? {
                bare.push(node);
            } else {
                gone.push(node);
            }
        }
        if members.is_empty() && bare.is_empty() {
            layout.check_members(nodes)?;
        } else if !gone.is_empty() {
            self.progress
                .say(format!("the cluster has no {}", name_nodes(&gone)));
        }
        self.welcome(replacement.as_slice(), pace)?;
        let table = if members.is_empty() {
            self.nodes()?
        } else {
            self.drain(&members, replacement, costs, pace)?
        };
        if pace.dry_run {
            return Ok(table);
        }
        // Dead nodes go first: the quorum may need the votes of the others for that.
        let (running, dead): (Vec<_>, Vec<_>) = members.iter().partition(|it| layout.is_live(**it));
        for node in dead.into_iter().chain(bare).chain(running) {
            self.admin.unregister(node)?;
            while self.admin.is_in_quorum(node)? {
                self.progress
                    .pause(|| format!("waiting for node {} to leave the quorum", node.0));
            }
            self.progress.say(format!("node {} is removed", node.0));
        }
        self.nodes()
    }

    fn drain(
        &mut self,
        nodes: &[NodeId],
        replacement: Option<NodeId>,
        costs: Costs,
        pace: Pace,
    ) -> ClientResult<Output> {
        self.admin.avoid(nodes);
        let (layout, plan, _) = self.plan_drain(nodes, replacement, costs)?;
        self.warn_of_racks(&layout, &plan);
        if pace.dry_run {
            return Ok(preview(&layout, &plan).failing(misfit(&plan)));
        }
        misfit(&plan).map_or(Ok(()), Err)?;
        self.admin.set_cordon(nodes, true)?;
        // Topics may have been created before the cordon.
        let (layout, plan, losses) = self.plan_drain(nodes, replacement, costs)?;
        self.admin.reassign(&layout, &plan.moves, pace.throttle)?;
        let layout = self.wait(|_, placed| placed.is_on(nodes), &losses.lost)?;
        let left = layout.places(|_, placed| placed.is_on(nodes));
        if !left.is_empty() {
            let why = format!(
                "somebody has cancelled or changed the move of {}",
                name_places(&left)
            );
            return Err(cannot_empty(nodes, why, ". Run the command again"));
        }
        self.elect_preferred(&layout, |place| plan.moves.contains_key(place))?;
        self.nodes()
    }

    fn plan_drain(
        &mut self,
        nodes: &[NodeId],
        replacement: Option<NodeId>,
        costs: Costs,
    ) -> ClientResult<(Layout, Plan, Losses)> {
        let layout = self.admin.weighed_layout()?;
        layout.check_members(nodes)?;
        let plan = layout.plan(Goal::Drain(nodes, replacement));
        let losses = Losses::of(&layout, nodes, &plan);
        let in_bucket = self.admin.heads(&losses.lost);
        check_costs(&layout, nodes, (&plan, &losses), &in_bucket, costs)?;
        self.admin.check_bounds(&layout, &plan.moves)?;
        Ok((layout, plan, losses))
    }

    fn warn_of_racks(&mut self, layout: &Layout, plan: &Plan) {
        for risk in self.admin.rack_risks(layout, &plan.moves) {
            warn(&format!("after these moves, {risk}"));
        }
    }

    /// Waits until no watched partition moves. The `lost` ones get a leader by an unclean election, once each.
    fn wait(
        &mut self,
        is_watched: impl Fn(&Place, &Placed) -> bool,
        lost: &[Place],
    ) -> ClientResult<Layout> {
        let mut lost = lost.to_vec();
        loop {
            let layout = self.admin.layout()?;
            let moving =
                layout.places(|place, placed| placed.is_moving() && is_watched(place, placed));
            if moving.is_empty() {
                return Ok(layout);
            }
            lost.retain(|place| {
                layout
                    .partitions
                    .get(place)
                    .is_some_and(|it| it.leader.is_none())
            });
            self.admin.elect(Election::Unclean, &lost)?;
            self.progress
                .pause(|| progress::describe(&self.admin.weigh(layout), &moving));
        }
    }

    fn elect_preferred(
        &mut self,
        layout: &Layout,
        is_meant: impl Fn(&Place) -> bool,
    ) -> ClientResult<()> {
        let displaced = layout.places(|place, placed| is_meant(place) && placed.is_displaced());
        let step = displaced
            .len()
            .div_ceil(ELECTION_STEPS)
            .max(LEAST_ELECTIONS_PER_STEP);
        for (places, pause) in self.admin.pacing.steps(&displaced, step, |_| true) {
            self.admin.elect(Election::Preferred, places)?;
            self.progress.pause_for(pause, || {
                format!("changing the leader of {}", name_places(&displaced))
            });
        }
        Ok(())
    }

    fn nodes(&mut self) -> ClientResult<Output> {
        let layout = self.admin.layout().map(|it| self.admin.weigh(it))?;
        let (nodes, partitions) = (Vec::from_iter(&layout.nodes), || layout.partitions.values());
        let replicas = |id| partitions().filter(|it| it.replicas.contains(id)).count();
        let leaders = |id| partitions().filter(|it| it.leader == Some(id)).count();
        let bytes = |id| {
            partitions()
                .filter_map(|it| it.size_on(id))
                .fold(0, u64::saturating_add)
        };
        let table = Table::new(&nodes)
            .column("node", |(id, _)| id.0)
            .column("rack", |(_, node)| &node.rack)
            .column("live", |(_, node)| node.is_live)
            .column("cordoned", |(_, node)| node.is_cordoned)
            .column("replicas", |(id, _)| replicas(id))
            .column("leaders", |(id, _)| leaders(**id))
            .column("bytes", |(id, node)| node.is_live.then(|| bytes(**id)));
        Ok(table.into())
    }
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
