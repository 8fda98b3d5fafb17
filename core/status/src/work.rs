//! What is under way, node by node.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::Mono;

use crate::evidence::Evidence;
use crate::layout::PartitionLayout;
use crate::report::Backlog;
use crate::status::{Node, NodeState, NodeStatus, Partitions, Reason, Work};

/// The work of one node.
pub(crate) fn of(evidence: &Evidence<'_>, node: &NodeStatus, at_ms: i64) -> Vec<Work> {
    let id = node.id;
    let ago = |ms: u64| at_ms.saturating_sub_unsigned(ms);
    let joining = node
        .report
        .as_ref()
        .filter(|_| node.state == NodeState::Joining);
    let join = joining.map(|report| Work {
        kind: "join".to_owned(),
        node: id,
        since_ms: Some(ago(report.uptime_ms)),
        blocked_by: Vec::from_iter(evidence.doubt()),
        ..Work::default()
    });
    let backlog = evidence.backlog(id, |shards| &shards.catching_up);
    // Leaders do not know what a node has that is away.
    let backlog = backlog.filter(|_| node.state == NodeState::Alive);
    let catch_up = on(evidence, ("catch-up", id), backlog, |it| it.misses(id)).map(|work| Work {
        since_ms: backlog.map(|it| ago(it.behind_ms)).or(node.since_ms),
        ..work
    });
    let backlog = evidence.backlog(id, |shards| &shards.moving);
    let moving = on(evidence, ("move", id), backlog, |it| {
        it.adding.contains(&id)
    });
    let drain = on(evidence, ("drain", id), None, |it| {
        it.removing.contains(&id)
    });
    let is_awaited = |it: &PartitionLayout| it.leader.is_none() && it.elr.contains(&id);
    let recovery = on(evidence, ("recovery", id), None, is_awaited).map(|work| Work {
        since_ms: node.since_ms,
        ..work
    });
    let all = [join, catch_up, moving, drain, recovery];
    all.into_iter().flatten().collect()
}

/// Work on those partitions of a node that `concerns` names, if there are any.
fn on(
    evidence: &Evidence<'_>,
    (kind, id): (&str, Node),
    backlog: Option<Backlog>,
    concerns: impl Fn(&PartitionLayout) -> bool,
) -> Option<Work> {
    // A copy that waits for its turn is no replica yet.
    let is_on = |it: &PartitionLayout| it.replicas.contains(&id) || it.adding.contains(&id);
    let concerned = || (evidence.layout.partitions.iter()).filter(|it| is_on(it) && concerns(it));
    let partitions = Partitions::of(concerned())?;
    let mut needed = BTreeSet::new();
    for partition in concerned() {
        match partition.leader {
            Some(leader) => needed.extend([leader]),
            None => needed.extend(&partition.elr),
        }
        if partition.removing.contains(&id) {
            needed.extend(&partition.adding);
        } else {
            needed.insert(id);
        }
    }
    let mut blocked_by = Vec::from_iter(evidence.doubt());
    blocked_by.extend(needed.into_iter().flat_map(|node| evidence.unsound(node)));
    if let Some(vacant) = Partitions::of(concerned().filter(|it| it.leader.is_none())) {
        blocked_by.push(Reason::NoLeader.says(format!("no leader for {vacant}")));
    }
    Some(Work {
        kind: kind.to_owned(),
        node: id,
        since_ms: concerned().filter_map(|it| it.moving_since_ms).min(),
        partitions,
        bytes: backlog.map(|it| it.bytes),
        bytes_left: backlog.map(|it| it.bytes_left),
        time_left_ms: None,
        blocked_by,
    })
}

/// When each piece of work was first seen moving, and the bytes that were left then.
#[derive(Debug, Default)]
pub(crate) struct Rates(BTreeMap<(String, Node), (Mono, u64)>);

impl Rates {
    /// Fills in [`Work::time_left_ms`], and forgets work that has ended or is blocked.
    pub(crate) fn estimate(&mut self, now: Mono, all: &mut [Work]) {
        let mut known = std::mem::take(&mut self.0);
        for work in all.iter_mut().filter(|work| work.blocked_by.is_empty()) {
            let Some(left) = work.bytes_left else {
                continue;
            };
            let key = (work.kind.clone(), work.node);
            let first = known.remove(&key).filter(|(_, before)| *before >= left);
            let (then, before) = first.unwrap_or((now, left));
            let scaled = now.since(then).as_millis() * u128::from(left);
            let time_left = scaled.checked_div(u128::from(before - left));
            work.time_left_ms = time_left.and_then(|ms| u64::try_from(ms).ok());
            self.0.insert(key, (then, before));
        }
    }
}
