//! The commands about chosen partitions: their list, their replicas and their leaders.

use chronik_admin::groups::TopicSelection;
use chronik_client::calls::Election;
use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::{IntoBTree, NodeId, TopicName};

use super::args::{ElectArgs, PartitionsArgs, ReassignArgs, Reassigning};
use super::layout::{Layout, Place, Placed, name_nodes, name_places};
use super::plan::{self, Moves};
use super::{Work, ids, preview};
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
    let (layout, places) = work.admin.select(&topics)?;
    let moves = plan::resize(&layout, &places, factor).map_err(|place| {
        ClientError::Usage(format!(
            "too few nodes can take {factor} replicas of {place}. Start, add or uncordon one first"
        ))
    })?;
    work.carry_out(&layout, &moves, manner)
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
        Ok(self.list(&layout, &places))
    }

    pub(super) fn reassign(&mut self, args: &ReassignArgs) -> ClientResult<Output> {
        let (layout, mut places) = self.admin.select(&args.topics)?;
        layout.check_members(&args.to)?;
        if (1..args.to.len()).any(|at| args.to[..at].contains(&args.to[at])) {
            return Err(ClientError::Usage("--to names a node twice".to_owned()));
        }
        places.retain(|it| !args.cancel || layout.partitions[it].is_moving());
        let mut moves: Moves = places
            .into_iter()
            .map(|it| (it, args.to.clone()))
            .into_btree();
        if !args.cancel {
            return self.carry_out(&layout, &moves, args.manner);
        }
        if !args.manner.pace.dry_run {
            self.admin.reassign(&layout, &moves, None)?;
        }
        for (place, target) in &mut moves {
            *target = layout.partitions[place].origin();
        }
        Ok(preview(&layout, &moves).ended(args.manner.pace.dry_run))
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
            (true, _) => return Ok(self.list(&layout, &places).ended(true)),
            (false, true) => self.admin.elect(Election::Unclean, &places)?,
            (false, false) => self.elect_preferred(&layout, is_meant)?,
        }
        let layout = self.admin.layout()?;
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
        Ok(self.list(&layout, &shown).failing(failure))
    }

    /// Makes the moves, waits for their end, and lets the first replicas lead.
    fn carry_out(
        &mut self,
        layout: &Layout,
        moves: &Moves,
        manner: Reassigning,
    ) -> ClientResult<Output> {
        check(layout, moves, manner)?;
        if !manner.pace.dry_run {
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
        Ok(preview(layout, moves).ended(manner.pace.dry_run))
    }

    fn list(&mut self, layout: &Layout, places: &[Place]) -> Output {
        let (sizes, all) = (self.admin.sizes(layout), &layout.partitions);
        let bytes = |place: &Place| {
            let size = |node: &NodeId| sizes.get(&(*node, place.clone()));
            Vec::from_iter(all[place].replicas.iter().map(size))
        };
        Table::new(places)
            .column("topic", |it| &it.topic)
            .column("partition", |it| it.index)
            .column("leader", |it| all[it].leader.map(|node| node.0))
            .column("replicas", |it| ids(&all[it].replicas))
            .column("isr", |it| ids(&all[it].isr))
            .column("adding", |it| ids(&all[it].adding))
            .column("removing", |it| ids(&all[it].removing))
            .column("bytes", bytes)
            .into()
    }
}

/// Refuses moves that would not end, or that lower a replication factor unasked.
fn check(layout: &Layout, moves: &Moves, manner: Reassigning) -> ClientResult<()> {
    let open = layout.open_nodes(&[]);
    for (place, target) in moves {
        let (placed, mut closed) = (&layout.partitions[place], target.clone());
        closed.retain(|it| !open.contains(it) && !placed.replicas.contains(it));
        let why = if placed.leader.is_none() {
            "has no leader. Start its nodes first".to_owned()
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
