//! The status for people. `deploy/rolling-restart` reads the first five columns of the table of nodes.

use std::io::{self, Write};

use chronik_client::plain;
use chronik_model::calendar;
use chronik_status::{ClusterStatus, NodeStatus, Verdict, Work, span};
use serde_json::json;

use crate::output::Table;

pub(super) fn write(
    status: &ClusterStatus,
    shown_elections: usize,
    out: &mut dyn Write,
) -> io::Result<()> {
    let quorum = &status.quorum;
    let id = plain(status.cluster_id.as_deref().unwrap_or("-"));
    let healed = if status.healed.ok {
        "healthy"
    } else {
        "not healthy"
    };
    let (node, at) = (status.answered_by, calendar::format(status.at_ms));
    writeln!(out, "Cluster {id} is {healed}, says node {node} at {at}.")?;
    match quorum.leader {
        Some(leader) => write!(
            out,
            "Node {leader} is the controller in term {}",
            quorum.term
        )?,
        None => write!(out, "There is no controller in term {}", quorum.term)?,
    }
    if let Some(age) = age(status, quorum.since_ms) {
        write!(out, ", elected {age} ago")?;
    }
    let (voters, missing) = (quorum.voters.len(), quorum.missing.len());
    writeln!(
        out,
        ". Voters: {voters}, wanted: {}, missing: {missing}.",
        quorum.voters_wanted
    )?;
    if let Some(versions) = status.versions() {
        writeln!(out, "{}.", plain(&versions))?;
    }
    if let Some(turns) = status.turns(|since_ms| age(status, Some(since_ms)).unwrap_or_default()) {
        writeln!(out, "{turns}")?;
    }
    for table in [
        nodes(status),
        blockers(status),
        work(status),
        hanging(status),
        mirrors(status),
        elections(status, shown_elections),
    ] {
        if !table.is_empty() {
            writeln!(out)?;
            table.write_text(out)?;
        }
    }
    Ok(())
}

/// How far the copies are that move, as the end of a line.
pub(super) fn progress(status: &ClusterStatus) -> String {
    let running = status.work.iter().filter(|it| it.blocked_by.is_empty());
    let parts = running.filter_map(|it| Some(format!(" [node {}: {} left]", it.node, left(it)?)));
    parts.collect()
}

fn nodes(status: &ClusterStatus) -> Table {
    let mut table = Table::new([
        "node",
        "process",
        "role",
        "lag",
        "address",
        "state",
        "for",
        "replicas",
        "leads",
        "away",
        "ready",
        "healthy",
        "safe_to_stop",
    ]);
    let quorum = &status.quorum;
    for node in &status.nodes {
        let [voter, learner] =
            [&quorum.voters, &quorum.learners].map(|all| all.iter().find(|it| it.id == node.id));
        let role = match voter {
            _ if quorum.leader == Some(node.id) => "controller",
            Some(_) => "voter",
            None => "learner",
        };
        let aside_since = node.set_aside.as_ref().map(|it| it.since_ms);
        table.push(vec![
            json!(node.id),
            json!(node.report.as_ref().map(|it| &it.process)),
            json!(role),
            json!(voter.or(learner).and_then(|it| it.lag)),
            json!(node.address),
            json!(state(node)),
            json!(age(status, aside_since.or(node.since_ms))),
            json!(node.replicas),
            json!(node.leaderships),
            json!(node.leaderships_away),
            json!(node.ready.ok),
            json!(node.healed.ok),
            json!(node.safe_to_stop.ok),
        ]);
    }
    table
}

fn state(node: &NodeStatus) -> String {
    let mut text = json!(node.state).as_str().unwrap_or_default().to_owned();
    text.extend(node.cause.iter().map(|cause| format!(" ({cause})")));
    let aside = node.set_aside.as_ref();
    text.extend(aside.map(|it| format!(", demoted ({})", it.sickness)));
    text.extend(node.cordoned.then_some(", cordoned"));
    text
}

/// Each reason once.
fn blockers(status: &ClusterStatus) -> Table {
    let mut table = Table::new(["blocked", "by"]);
    let of_healing = &status.healed.blocked_by;
    for blocker in of_healing {
        table.push(vec![json!("health"), json!(blocker.message)]);
    }
    for node in &status.nodes {
        let blockers = node.safe_to_stop.blocked_by.iter();
        for blocker in blockers.filter(|it| !of_healing.contains(it)) {
            table.push(vec![
                json!(format!("stop of {}", node.id)),
                json!(blocker.message),
            ]);
        }
    }
    table
}

fn work(status: &ClusterStatus) -> Table {
    let mut table = Table::new(["work", "node", "for", "partitions", "left", "blocked_by"]);
    for work in &status.work {
        let blockers: Verdict = work.blocked_by.iter().cloned().collect();
        table.push(vec![
            json!(work.kind),
            json!(work.node),
            json!(age(status, work.since_ms)),
            json!(work.partitions.count),
            json!(left(work)),
            json!((!blockers.ok).then(|| blockers.to_string())),
        ]);
    }
    table
}

fn hanging(status: &ClusterStatus) -> Table {
    let mut table = Table::new(["hanging", "producer", "for", "abort_with"]);
    for hanging in &status.hanging_transactions {
        let it = &hanging.transaction;
        table.push(vec![
            json!(format!("{}-{}", it.topic, it.partition)),
            json!(it.producer_id),
            json!(age(status, Some(it.since_ms))),
            json!(hanging.abort),
        ]);
    }
    table
}

fn mirrors(status: &ClusterStatus) -> Table {
    let mut table = Table::new(["mirror", "partitions", "lag", "behind", "offsets_age"]);
    for it in &status.mirrors {
        let states = it
            .partitions
            .iter()
            .map(|(state, count)| format!("{count} {state}"));
        let states = Vec::from_iter(states).join(", ");
        table.push(vec![
            json!(it.name),
            json!(Some(states).filter(|it| !it.is_empty())),
            json!(it.lag_ms.map(|_| it.lag_offsets)),
            json!(it.lag_ms.map(span)),
            json!(it.offsets_age_ms.map(span)),
        ]);
    }
    table
}

fn left(work: &Work) -> Option<String> {
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    let mut text = format!("{} of {} MiB", mib(work.bytes_left?), mib(work.bytes?));
    text.extend(work.time_left_ms.map(|ms| format!(", about {}", span(ms))));
    Some(text)
}

fn elections(status: &ClusterStatus, shown: usize) -> Table {
    let mut table = Table::new(["election", "from", "to", "cause", "of"]);
    for election in status.elections.iter().take(shown) {
        let controller = election.term.map(|term| format!("controller, term {term}"));
        table.push(vec![
            json!(calendar::format(election.at_ms)),
            json!(election.from),
            json!(election.to),
            json!(election.cause),
            json!(
                election
                    .partitions
                    .as_ref()
                    .map(ToString::to_string)
                    .or(controller)
            ),
        ]);
    }
    table
}

fn age(status: &ClusterStatus, since_ms: Option<i64>) -> Option<String> {
    Some(span(
        status.at_ms.saturating_sub(since_ms?).max(0).unsigned_abs(),
    ))
}
