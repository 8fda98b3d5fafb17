//! What a command says of its plan before it moves anything: whether it fits, what it costs, and how it looks.

use chronik_admin::layout::{Layout, Place, Plan, name_nodes, name_places};
use chronik_client::{ClientError, ClientResult};
use chronik_model::NodeId;
use chronik_model::tier::Head;
use chronik_model::words::size;

use super::args::Costs;
use super::ids;
use crate::output::Output;
use crate::table::Table;

/// The moves, and for people also each node before and after them.
pub(super) fn preview(layout: &Layout, plan: &Plan) -> Output {
    let (moves, all) = (Vec::from_iter(&plan.moves), &layout.partitions);
    let moves = Table::new(&moves)
        .column("topic", |(place, _)| &place.topic)
        .column("partition", |(place, _)| place.index)
        .column("replicas", |(place, _)| ids(&all[*place].replicas))
        .column("target", |(_, target)| ids(target))
        .column("bytes", |(place, _)| all[*place].bytes());
    let free = |bytes: i64| match bytes < 0 {
        true => format!("-{}", size(bytes.unsigned_abs())),
        false => size(bytes.unsigned_abs()),
    };
    let rate = |bytes: u64| format!("{}/s", size(bytes));
    let nodes = Table::new(&plan.nodes)
        .column("node", |it| it.id.0)
        .column("bytes_before", |it| size(it.bytes[0]))
        .column("bytes_after", |it| size(it.bytes[1]))
        .column("free_after", |it| it.free_bytes.map(free))
        .column("traffic_before", |it| rate(it.traffic[0]))
        .column("traffic_after", |it| rate(it.traffic[1]));
    Output::from(moves).noting(nodes.paragraph())
}

/// The refusal of a plan whose copies a disk has no room for. Moves of others that wait for space do not count.
pub(super) fn misfit(plan: &Plan) -> Option<ClientError> {
    let own = plan.shortages.iter();
    let own = own.filter(|it| it.places.iter().any(|it| plan.moves.contains_key(it)));
    let why = Vec::from_iter(own.map(ToString::to_string));
    (!why.is_empty()).then(|| {
        ClientError::cannot("move the replicas", why.join(", and "))
            .advising(". Nothing was moved. Add a node, enlarge the disks or delete records first")
    })
}

/// What it costs to empty nodes.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Partitions that end with fewer replicas.
    pub(super) fewer: Vec<Place>,
    /// Partitions that have no leader, as nodes that leave are down.
    pub(super) lost: Vec<Place>,
    /// A partition without a leader, and a replica of it that is down and stays.
    blocked: Option<(Place, NodeId)>,
}

impl Losses {
    pub(super) fn of(layout: &Layout, leaving: &[NodeId], plan: &Plan) -> Self {
        let mut losses = Self::default();
        for (place, target) in &plan.moves {
            let placed = &layout.partitions[place];
            if target.len() < placed.target().len().min(placed.origin().len()) {
                losses.fewer.push(place.clone());
            }
            let mut awaited = (placed.replicas.iter())
                .filter(|it| placed.leader.is_none() && !layout.is_live(**it));
            if let Some(node) = awaited.clone().find(|it| !leaving.contains(it)) {
                losses.blocked = Some((place.clone(), *node));
            } else if awaited.next().is_some() {
                losses.lost.push(place.clone());
            }
        }
        losses
    }
}

/// Refuses a plan that can not work, or that costs more than the operator has accepted.
pub(super) fn check_costs(
    layout: &Layout,
    nodes: &[NodeId],
    (plan, losses): (&Plan, &Losses),
    in_bucket: &[(Place, Head)],
    costs: Costs,
) -> ClientResult<()> {
    let open = layout.open_nodes(nodes);
    if open.is_empty() {
        let why = "no other node takes replicas".to_owned();
        return Err(cannot_empty(
            nodes,
            why,
            ". Start, add or uncordon one first",
        ));
    }
    if let Some((place, node)) = &losses.blocked {
        let why = format!(
            "{place} has no leader, and node {} may have its records but is down",
            node.0
        );
        return Err(cannot_empty(
            nodes,
            why,
            ". Start that node, or name it too",
        ));
    }
    let mut unaccepted = Vec::new();
    if !losses.lost.is_empty() && !costs.accept_data_loss {
        unaccepted.push(format!(
            "no node that runs is known to have all records of {}. Start the nodes that are down, or {}",
            name_places(&losses.lost),
            how_to_accept(in_bucket)
        ));
    }
    if let Some(least) = losses
        .fewer
        .iter()
        .filter_map(|it| plan.moves.get(it))
        .map(Vec::len)
        .min()
        && !costs.accept_fewer_replicas
    {
        unaccepted.push(format!(
            "the replication factor of {} would fall to {least}, as only {} can take replicas. Add a node first, or pass --accept-fewer-replicas",
            name_places(&losses.fewer), name_nodes(&open)
        ));
    }
    if unaccepted.is_empty() {
        return Ok(());
    }
    Err(cannot_empty(nodes, unaccepted.join(". Also, "), ""))
}

/// What `--accept-data-loss` means for lost partitions, of which these have records in the bucket.
fn how_to_accept(in_bucket: &[(Place, Head)]) -> String {
    let Some((first, head)) = in_bucket.first() else {
        return "give those records up with --accept-data-loss".to_owned();
    };
    let bytes = in_bucket.iter().map(|it| it.1.all.bytes);
    format!(
        "give up what was not uploaded with --accept-data-loss. The bucket keeps {} of {}, such as the offsets {} to {} of {first}",
        size(bytes.fold(0, u64::saturating_add)),
        name_places(&Vec::from_iter(in_bucket.iter().map(|it| it.0.clone()))),
        head.start,
        head.end() - 1
    )
}

pub(super) fn cannot_empty(nodes: &[NodeId], why: String, next: &'static str) -> ClientError {
    ClientError::cannot(format!("move the replicas off {}", name_nodes(nodes)), why).advising(next)
}
