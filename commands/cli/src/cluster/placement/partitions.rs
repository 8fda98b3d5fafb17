//! The commands about chosen partitions: their list, their replicas and their leaders.

use chronik_admin::groups::TopicSelection;
use chronik_admin::layout::{Layout, Moves, Place, Placed, Plan, name_nodes, name_places};
use chronik_client::calls::Election;
use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::{IntoBTree, NodeId, TopicName};
use chronik_planner::Goal;

use super::args::{ElectArgs, PartitionsArgs, ReassignArgs, Reassigning};
use super::review::{misfit, preview};
use super::{Work, ids};
use crate::output::Output;
use crate::table::Table;

/// Runs `topic alter --replicas`.
pub(crate) fn set_replication_factor(
    client: &mut Client,
    topics: &[TopicName],
    factor: usize,
    manner: Reassigning,
) -> ClientResult<Output> {
    let topics = Vec::from_iter(topics.iter().map(TopicSelection::whole));
    let mut work = Work::new(client, None)?;
    let (mut layout, places) = work.admin.select(&topics)?;
    work.admin.add_rates(&mut layout);
    let factors = layout.numbered(|it| places.binary_search(it).ok().map(|_| factor));
    let plan = layout.plan(Goal::Resize(&factors));
    if let Some((place, _)) = plan.moves.iter().find(|it| it.1.len() != factor) {
        return Err(ClientError::Usage(format!(
            "too few nodes can take {factor} replicas of {place}, as those that are down, cordoned or demoted take none. Start, add or uncordon one first"
        )));
    }
    work.carry_out(&layout, &plan, manner)
}

impl Work<'_> {
    pub(super) fn partitions(&mut self, args: &PartitionsArgs) -> ClientResult<Output> {
        let (layout, mut places) = self.admin.select(&args.topics)?;
        layout.check_members(args.node.as_slice())?;
        places.retain(|place| {
            let it = &layout.partitions[place];
            args.node.is_none_or(|node| it.is_on(&[node]))
                && (!args.under_replicated || it.origin().iter().any(|id| !it.isr.contains(id)))
                && (!args.unavailable || it.leader.is_none())
                && (!args.moving || it.is_moving())
        });
        Ok(list(&layout, &places))
    }

    pub(super) fn reassign(&mut self, args: &ReassignArgs) -> ClientResult<Output> {
        let (mut layout, mut places) = self.admin.select(&args.topics)?;
        layout.check_members(&args.to)?;
        self.admin.add_rates(&mut layout);
        if (1..args.to.len()).any(|at| args.to[..at].contains(&args.to[at])) {
            return Err(ClientError::Usage("--to names a node twice".to_owned()));
        }
        places.retain(|it| !args.cancel || layout.partitions[it].is_moving());
        let targets = layout.numbered(|it| {
            places.binary_search(it).ok()?;
            Some(match args.cancel {
                true => layout.partitions[it].origin(),
                false => args.to.clone(),
            })
        });
        let plan = layout.plan(Goal::Assign(&targets));
        if !args.cancel {
            return self.carry_out(&layout, &plan, args.manner);
        }
        if !args.manner.pace.dry_run {
            let cancelled: Moves = places.into_iter().map(|it| (it, Vec::new())).into_btree();
            self.admin.reassign(&layout, &cancelled, None)?;
        }
        Ok(preview(&layout, &plan).ended(args.manner.pace.dry_run))
    }

    pub(super) fn elect(&mut self, args: &ElectArgs) -> ClientResult<Output> {
        let (layout, mut places) = self.admin.select(&args.topics)?;
        let is_due = |it: &Placed| match args.accept_data_loss {
            true => it.leader.is_none(),
            false => it.leader.is_none() || it.is_displaced(),
        };
        places.retain(|it| is_due(&layout.partitions[it]));
        let is_meant = |it: &Place| places.binary_search(it).is_ok();
        match (args.dry_run, args.accept_data_loss) {
            (true, _) => return Ok(list(&layout, &places).ended(true)),
            (false, true) => self.admin.elect(Election::Unclean, &places)?,
            (false, false) => self.elect_preferred(&layout, is_meant)?,
        }
        let layout = self.admin.layout().map(|it| self.admin.weigh(it))?;
        let left = layout.places(|place, it| is_meant(place) && is_due(it));
        let failure = left.first().map(|_| {
            let what = format!("elect a leader of {}", name_places(&left));
            let next = match args.accept_data_loss {
                true => ". Start a node that has a replica",
                false => {
                    ". Start its nodes. A replica that is not in sync needs --accept-data-loss"
                }
            };
            ClientError::cannot(what, "no candidate is ready").advising(next)
        });
        let shown = layout.places(|place, _| is_meant(place));
        Ok(list(&layout, &shown).failing(failure))
    }

    /// Makes the moves, waits for their end, and lets the first replicas lead.
    fn carry_out(
        &mut self,
        layout: &Layout,
        plan: &Plan,
        manner: Reassigning,
    ) -> ClientResult<Output> {
        let moves = &plan.moves;
        check(layout, moves, manner)?;
        self.admin.check_bounds(layout, moves)?;
        self.warn_of_racks(layout, plan);
        if !manner.pace.dry_run {
            misfit(plan).map_or(Ok(()), Err)?;
            self.admin.reassign(layout, moves, manner.pace.throttle)?;
            let now = self.wait(|place, _| moves.contains_key(place), &[])?;
            let left = now.places(|at, it| moves.get(at).is_some_and(|to| *to != it.replicas));
            if !left.is_empty() {
                let what = format!("move {}", name_places(&left));
                return Err(ClientError::cannot(
                    what,
                    "somebody has cancelled or changed the move",
                ));
            }
            self.elect_preferred(&now, |place| moves.contains_key(place))?;
        }
        let output = preview(layout, plan).ended(manner.pace.dry_run);
        Ok(output.failing(misfit(plan)))
    }
}

fn list(layout: &Layout, places: &[Place]) -> Output {
    let all = &layout.partitions;
    let bytes = |it: &Placed| Vec::from_iter(it.replicas.iter().map(|node| it.size_on(*node)));
    Table::new(places)
        .column("topic", |it| &it.topic)
        .column("partition", |it| it.index)
        .column("leader", |it| all[it].leader.map(|node| node.0))
        .column("replicas", |it| ids(&all[it].replicas))
        .column("isr", |it| ids(&all[it].isr))
        .column("adding", |it| ids(&all[it].adding))
        .column("removing", |it| ids(&all[it].removing))
        .column("bytes", |it| bytes(&all[it]))
        .into()
}

/// Refuses moves that would not end, or that lower a replication factor unasked.
fn check(layout: &Layout, moves: &Moves, manner: Reassigning) -> ClientResult<()> {
    let open = layout.open_nodes(&[]);
    let is_demoted = |id: &&NodeId| layout.nodes.get(id).is_some_and(|it| it.is_demoted);
    for (place, target) in moves {
        let (placed, mut closed) = (&layout.partitions[place], target.clone());
        closed.retain(|it| !open.contains(it) && !placed.replicas.contains(it));
        let why = if placed.leader.is_none() {
            "has no leader. Start its nodes first".to_owned()
        } else if let Some(node) = closed.iter().find(is_demoted) {
            format!(
                "can not move to node {}, which is demoted: see cluster status",
                node.0
            )
        } else if !closed.is_empty() {
            format!("can not move to {}: down or cordoned", name_nodes(&closed))
        } else if target.len() < placed.origin().len() && !manner.accept_fewer_replicas {
            "would have fewer replicas. Pass --accept-fewer-replicas if you mean that".to_owned()
        } else {
            continue;
        };
        return Err(ClientError::Usage(format!("{place} {why}")));
    }
    Ok(())
}
