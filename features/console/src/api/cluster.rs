//! The caller, and the cluster as a whole.

use chronik_admin::findings::beyond_status;
use chronik_client::name_transactions;
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Any, Flag, Integer, List, Number, Object, Text, Word};
use chronik_http::{Need, Problem};
use chronik_status::{ClusterStatus, examine};
use serde_json::{Value, json};

use super::figures::{Figures, HOUR, SILENT, TRAFFIC_NOW};
use crate::activity::{Reading, STEP_MS, Subject};
use crate::call::{COMMAND, Call, Command, merged};
use crate::routes::Route;

/// Growth over fewer steps says nothing about days.
const FEWEST_STEPS: usize = 6;
const DAY_MS: f64 = 86_400_000.0;

pub(crate) const SESSION: Route = Route {
    id: "session",
    method: "GET",
    path: "/v1/session",
    about: "Checks credentials, and says what the port keeps from this caller. ACLs apply on top.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[fields! {
        may "no_records": Text, "Why the caller gets no records, if so.";
        may "no_changes": Text, "Why the caller may change nothing, if so.";
    }],
    handler: Some(session),
};

pub(crate) const STATUS: Route = Route {
    id: "status",
    method: "GET",
    path: "/v1/cluster/status",
    about: "The one status. Needs Describe on the cluster. With a question it gives everybody the verdict: 200 for yes, 503 for no.",
    need: Need::Look,
    query: &[fields! {
        may "safe_to_stop": Integer, "May this node be stopped?";
        may "healed": Text, "Is this node healthy, or with all the whole cluster?";
    }],
    body: &[],
    answer: &[fields! {
        may "cluster_id": Text, "Null until the node has metadata.";
        may "answered_by": Integer, "The node that made the status.";
        may "at_ms": Integer, "Its clock, in ms since 1970.";
        may "current": Object(&[VERDICT]), "Whether the quorum works, and that node has its metadata.";
        may "healed": Object(&[VERDICT]), "Whether every node is healthy.";
        may "level": Integer, "The feature version, chronik.version.";
        may "dormant_settings": List(&Text), "Stored settings that begin to act when it is raised.";
        may "removed_directories": List(&Text), "The directory.id of the last nodes that were removed.";
        may "nodes": List(&Any), "Each node with its state, replicas, leaderships and verdicts.";
        may "quorum": Any, "The controller, its term, voters and learners.";
        may "turn": Any, "The node that has the restart lock, and since when; null if none has.";
        may "work": List(&Any), "What is under way.";
        may "elections": List(&Any), "The last 100 with their causes, newest first.";
        may "hanging_transactions": List(&Any), "Those that seem to hang, each with the command that aborts it.";
        may "mirrors": List(&Any), "Each mirror with the states of its partitions, its lag, and the age of its groups' offsets.";
        may "teams": List(&Any), "Each team with its use and its limit of partitions, bytes, groups and connections.";
        may "ok": Flag, "The answer to a question.";
        may "blocked_by": List(&Any), "Why it is no.";
    }],
    handler: None,
};
const VERDICT: &[Field] = fields! {
    has "ok": Flag, "Whether nothing blocks.";
    has "blocked_by": List(&Any), "Each with a reason for programs and a message for people.";
};

pub(crate) const ACTIVITY: Route = Route {
    id: "activity",
    method: "GET",
    path: "/v1/cluster/activity",
    about: "Traffic and disks of all nodes. Internal topics have no traffic here. Needs Describe on the cluster.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[
        TRAFFIC_NOW,
        HOUR,
        SILENT,
        fields! {
            has "nodes": List(&Object(&[TRAFFIC_NOW, DISK])), "Those that have answered.";
        },
    ],
    handler: Some(activity),
};
const DISK: &[Field] = fields! {
    has "node": Integer, "Its id.";
    has "disk_bytes": Integer, "The size of its data directory's volume.";
    has "disk_free_bytes": Integer, "What is left of that.";
    may "days_left": Number, "Until it is full, if the logs grow as in the last hour. Null if they do not, and in the first minute.";
};

pub(crate) const FINDINGS: Route = Route {
    id: "findings",
    method: "GET",
    path: "/v1/cluster/findings",
    about: "The findings of doctor, without those about addresses and backups. Needs Describe on the cluster.",
    need: Need::Look,
    query: &[fields! {
        may "only": Word(&["status", "rest"]), "Those that follow from the status, or those about settings, share groups and schemas, which take longer.";
    }],
    body: &[],
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&Object(&[FINDING])), "The findings.";
        },
    ],
    handler: Some(findings),
};
const FINDING: &[Field] = fields! {
    has "level": Word(&["ok", "warning", "problem"]), "A problem affects clients, or will with the next failure.";
    has "check": Text, "What was looked at.";
    has "message": Text, "What was seen.";
    may "advice": Text, "What to do. Null if the level is ok.";
};

fn session(call: &mut Call<'_>) -> Result<Value, Problem> {
    Ok(json!({
        "no_records": Need::Read.refusal(call.most),
        "no_changes": Need::Change.refusal(call.most),
    }))
}

fn findings(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (mut status, mut items) = (status(call)?, Vec::new());
    if call.input.text("only") != "rest" {
        name_transactions(&mut call.client, &mut status);
        items.extend(examine(&status));
    }
    if call.input.text("only") != "status" {
        items.extend(beyond_status(Some(&status), &mut call.client));
    }
    let command = Command::new("doctor").fields();
    Ok(merged([json!({ "items": items }), command]))
}

fn status(call: &mut Call<'_>) -> Result<ClusterStatus, Problem> {
    let status = call.client.status()?;
    status.ok_or_else(|| Problem::new(502, "the node has made no status"))
}

fn activity(call: &mut Call<'_>) -> Result<Value, Problem> {
    let status = status(call)?;
    let figures = Figures::ask(call.console, vec![Subject::Node], true);
    let nodes = status.nodes.iter().filter_map(|node| {
        let vitals = node.report.as_ref()?.vitals;
        let answer = figures.answers.by_node.get(&node.id)?;
        let disk = json!({
            "node": node.id,
            "disk_bytes": vitals.disk_bytes,
            "disk_free_bytes": vitals.disk_free_bytes,
            "days_left": days_left(&answer.hour, vitals.disk_free_bytes),
        });
        Some(merged([disk, figures.named(*answer.now.first()?)]))
    });
    let nodes = json!({ "nodes": nodes.collect::<Vec<_>>() });
    Ok(merged([figures.whole(), nodes]))
}

fn days_left(hour: &[Option<Reading>], free_bytes: u64) -> Option<f64> {
    let stored: Vec<f64> = hour.iter().flatten().map(|[.., bytes]| *bytes).collect();
    let steps = stored
        .len()
        .checked_sub(1)
        .filter(|it| *it >= FEWEST_STEPS)?;
    let grown = Some(stored.last()? - stored.first()?).filter(|it| *it > 0.0)?;
    Some(free_bytes as f64 / grown * steps as f64 * STEP_MS as f64 / DAY_MS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn days_follow_from_growth() {
        let days = |steps: u32, bytes_per_step: f64| {
            let reading = |step| Some([0.0, 0.0, 0.0, 1e6 + f64::from(step) * bytes_per_step]);
            let hour: Vec<_> = [None].into_iter().chain((0..=steps).map(reading)).collect();
            super::days_left(&hour, 864_000)
        };
        assert_eq!(days(10, 50.0), Some(2.0));
        assert_eq!(days(3, 50.0), None);
        assert_eq!(days(10, 0.0), None);
        assert_eq!(days(10, -50.0), None);
    }
}
