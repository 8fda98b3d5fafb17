//! What `doctor` finds of the places of replicas: disks that fill, moves that wait for space, and racks that too much depends on.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chronik_client::{Client, plain};
use chronik_model::words::size;
use chronik_model::{IntoBTree, NodeId};
use chronik_planner::{Goal, may_fill};
use chronik_status::{ClusterStatus, Finding, NodeStatus};

use crate::layout::{Layout, Moves, Plan, disk_of};

const NAMED_TOPICS: usize = 3;

pub(super) fn examine(status: &ClusterStatus, client: &mut Client) -> Vec<Finding> {
    let nodes = &status.nodes;
    let has_racks = nodes
        .iter()
        .any(|it| Some(&it.rack) != nodes.first().map(|it| &it.rack));
    let needs_sizes = status.work.iter().any(|it| it.kind == "move")
        || (nodes.iter()).any(|it| is_full(it) || disk_of(it).is_some_and(may_fill));
    let layout = (has_racks || needs_sizes).then(|| Layout::of_status(client, status));
    // Other checks tell of a cluster that does not answer.
    let Some(Ok(mut layout)) = layout else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    if needs_sizes {
        layout.weigh(client, Some(status));
        findings.extend(of_disks(status, &layout, &layout.plan(Goal::Relieve)));
    }
    let all = layout.partitions.iter();
    let targets: Moves = all
        .map(|(place, it)| (place.clone(), it.target()))
        .into_btree();
    findings.extend(layout.rack_risks(client, targets.iter()).into_iter().map(|risk| {
        Finding::warning(
            "racks",
            risk,
            "Run `chronik cluster balance`. If there are fewer racks than replicas, add a node in another rack first.",
        )
    }));
    findings
}

fn of_disks(status: &ClusterStatus, layout: &Layout, relief: &Plan) -> Vec<Finding> {
    let nodes = relief.nodes.iter();
    let short = nodes.filter(|it| it.is_filling || status.node(it.id.0).is_some_and(is_full));
    let mut findings =
        Vec::from_iter(short.filter_map(|it| of_filling(layout, &relief.moves, it.id)));
    findings.extend(relief.shortages.iter().map(|it| {
        Finding::warning(
            "disk",
            format!("a move waits, as {it}"),
            "Free space on that node, or run `chronik cluster reassign --cancel`.",
        )
    }));
    findings
}

fn of_filling(layout: &Layout, relief: &Moves, node: NodeId) -> Option<Finding> {
    let mut topics = BTreeMap::<&str, u64>::new();
    for (place, placed) in &layout.partitions {
        let sum = topics.entry(&place.topic).or_default();
        *sum = sum.saturating_add(placed.size_on(node).unwrap_or(0));
    }
    let mut topics = Vec::from_iter(topics.into_iter().filter(|it| it.1 > 0));
    topics.sort_by_key(|it| Reverse(it.1));
    let largest = plain(topics.first()?.0);
    let named = topics.iter().take(NAMED_TOPICS);
    let named =
        Vec::from_iter(named.map(|(name, bytes)| format!("{} ({})", plain(name), size(*bytes))));
    let moves = relief.iter().filter_map(|(place, target)| {
        let bytes = layout.partitions.get(place)?.size_on(node)?;
        (!target.contains(&node)).then_some((bytes, place, target))
    });
    let advice = match moves.max() {
        Some((bytes, place, target)) => format!(
            "`chronik cluster reassign {}:{} --to {}` moves {} off it, and `chronik cluster balance` evens out all disks.",
            plain(&place.topic),
            place.index,
            Vec::from_iter(target.iter().map(|it| it.0.to_string())).join(","),
            size(bytes),
        ),
        None => format!(
            "No other node has room for them. Add one, or delete records. Only whole segments are freed: `chronik topic delete-records {largest} --before latest` frees all of that topic."
        ),
    };
    let message = format!(
        "node {} is short of space; its largest topics are {}",
        node.0,
        named.join(", ")
    );
    Some(Finding::warning("disk", message, advice))
}

fn is_full(node: &NodeStatus) -> bool {
    node.report.as_ref().is_some_and(|it| it.shards.disk_full)
}
