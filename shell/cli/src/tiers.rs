//! What the nodes say of tiered storage, for `remote status`.

use std::io::{self, Write};

use chronik_client::{Client, ClientResult, name_transactions};
use chronik_mirror::check::size;
use chronik_status::{Finding, Level, Node, RemoteStatus, examine_remote, span};
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::Table;

const COLUMNS: [&str; 10] = [
    "node",
    "leads",
    "local_bytes",
    "waiting_bytes",
    "lag",
    "full_in",
    "puts",
    "gets",
    "others",
    "failed",
];

/// The nodes' reports, and the findings of `doctor` about them. Its fields are keys of the command's JSON.
#[derive(Debug, Default, Serialize)]
pub struct RemoteNodes {
    nodes: Vec<RemoteNode>,
    /// Nodes without a report.
    not_answered: Vec<Node>,
    findings: Vec<Finding>,
}

#[derive(Debug, Serialize)]
struct RemoteNode {
    node: Node,
    #[serde(flatten)]
    status: RemoteStatus,
}

impl RemoteNodes {
    /// Asks any broker.
    ///
    /// # Errors
    /// Those of [`Client::status`].
    pub fn ask(client: &mut Client) -> ClientResult<Self> {
        let mut status = client.status()?.unwrap_or_default();
        name_transactions(client, &mut status);
        let mut all = Self {
            findings: examine_remote(&status),
            ..Self::default()
        };
        all.findings.retain(|it| it.level != Level::Ok);
        for it in status.nodes {
            let node = it.id;
            match it.report {
                Some(report) => all
                    .nodes
                    .extend(report.remote.map(|status| RemoteNode { node, status })),
                None => all.not_answered.push(node),
            }
        }
        Ok(all)
    }

    /// The nodes that have reported on tiered storage.
    pub fn reports(&self) -> impl Iterator<Item = (Node, &RemoteStatus)> {
        self.nodes.iter().map(|it| (it.node, &it.status))
    }

    /// Writes a table of the nodes and the findings, each behind an empty line. A cluster without a bucket has neither.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.nodes.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(COLUMNS);
        self.nodes.iter().for_each(|it| table.push(it.row()));
        writeln!(out)?;
        table.write_text(out)?;
        for node in &self.not_answered {
            writeln!(out, "Node {node} has not answered")?;
        }
        if !self.findings.is_empty() {
            writeln!(out)?;
        }
        (self.findings.iter()).try_for_each(|it| crate::doctor::write(it, out))
    }
}

impl RemoteNode {
    fn row(&self) -> Vec<Value> {
        let (status, requests) = (&self.status, self.status.requests);
        vec![
            json!(self.node),
            json!(status.partitions),
            json!(size(status.local_bytes)),
            json!(size(status.waiting_bytes)),
            json!(span(status.lag_ms)),
            json!(status.full_in_ms.map(span)),
            json!(requests.puts),
            json!(requests.gets),
            json!(requests.lists.saturating_add(requests.deletes)),
            json!(requests.failed),
        ]
    }
}
