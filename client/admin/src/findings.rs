//! The findings of `doctor` that take requests of their own. Those of the status are in [`chronik_status::examine`].

mod placement;
mod queues;
mod registry;
mod settings;
mod staging;

use chronik_client::Client;
use chronik_status::{ClusterStatus, Finding};

/// Those about the places of replicas, staged topics, settings, share groups and the schema registry.
pub fn beyond_status(status: Option<&ClusterStatus>, client: &mut Client) -> Vec<Finding> {
    let mut findings = status.map_or_else(Vec::new, |it| placement::examine(it, client));
    findings.extend(status.map_or_else(Vec::new, |it| staging::examine(it, client)));
    findings.extend(settings::examine(status, client));
    findings.extend(queues::examine(client));
    findings.extend(registry::examine(client));
    findings
}
