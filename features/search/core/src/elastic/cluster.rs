//! What clients ask before they search: whether a topic exists, and whether the cluster is well.

use serde_json::json;

use super::{Answer, Serving};
use crate::query::QueryError;

/// From the worst to the best.
const STATUSES: [&str; 3] = ["red", "yellow", "green"];

impl Serving<'_> {
    /// Only the status counts. As in Elasticsearch, a pattern exists even if no topic fits it.
    pub(super) fn exists(&mut self, list: &str) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        let may_be_empty = options.flag("allow_no_indices")?.unwrap_or(true);
        let topics = self.topics(list, &mut options)?;
        options.skip(&["expand_wildcards", "local"]);
        options.end()?;
        let exists = may_be_empty || !topics.is_empty();
        Ok(Answer::json(if exists { 200 } else { 404 }, "{}".into()))
    }

    /// It never waits: a waiting request would hold one of the few places for searches.
    pub(super) fn health(&mut self, list: &str) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        let wanted = options.text("wait_for_status")?;
        let wanted = wanted.as_deref().unwrap_or("red");
        if !STATUSES.contains(&wanted) {
            let what = "is no status: write green, yellow or red";
            return Err(QueryError::about(wanted, what).into());
        }
        let topics = self.topics(list, &mut options)?;
        options.skip(&["expand_wildcards", "local", "master_timeout", "timeout"]);
        options.end()?;
        let health = self.logs.health(&topics);
        let health = health.map_err(|it| Answer::unavailable(&it))?;
        let status = match (health.leaderless, health.replicas_missing) {
            (0, 0) => "green",
            (0, _) => "yellow",
            _ => "red",
        };
        let rank = |name| STATUSES.iter().position(|it| *it == name);
        let is_late = rank(status) < rank(wanted);
        let percent = match health.replicas_missing {
            0 => 100.0,
            missing => 100.0 * health.replicas as f64 / (health.replicas + missing) as f64,
        };
        let body = json!({
            "cluster_name": health.cluster_id,
            "status": status,
            "timed_out": is_late,
            "number_of_nodes": health.nodes,
            "number_of_data_nodes": health.nodes,
            "active_primary_shards": health.led,
            "active_shards": health.replicas,
            "relocating_shards": 0,
            "initializing_shards": 0,
            "unassigned_shards": health.replicas_missing,
            "unassigned_primary_shards": health.leaderless,
            "delayed_unassigned_shards": 0,
            "number_of_pending_tasks": 0,
            "number_of_in_flight_fetch": 0,
            "task_max_waiting_in_queue_millis": 0,
            "active_shards_percent_as_number": percent,
        });
        let status = if is_late { 408 } else { 200 };
        Ok(Answer::json(status, body.to_string()))
    }
}
