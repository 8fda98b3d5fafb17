//! The nodes' part in a change of the bucket's owner.

use std::time::Duration;

use chronik_client::{Retry, plain};

use super::bucket::Bucket;
use crate::error::CommandError;
use crate::transfer::cluster::Cluster;

/// Time for the nodes to read a catalog.
const ADMISSION_TIME: Duration = Duration::from_secs(60);

/// Refuses an address that may be mistyped, or that only some nodes have yet.
pub(super) fn check_address(bucket: &Bucket, cluster: &mut Cluster) -> Result<(), CommandError> {
    let nodes = cluster.remote_nodes()?;
    let urls = || {
        nodes
            .reports()
            .filter_map(|(id, it)| Some((id, it.url.as_ref()?, it.is_admitted)))
    };
    let is_known = urls().any(|it| *it.1 == bucket.url);
    let mut others = urls().filter(|it| *it.1 != bucket.url);
    match others.find(|(_, _, is_admitted)| *is_admitted || !is_known) {
        Some((id, url, _)) => Err(CommandError::Usage(format!(
            "node {id} has the bucket {}, and not {}. Give the address as in chronik.remote.url, or change that on all nodes and restart them first",
            plain(url),
            bucket.url
        ))),
        None => Ok(()),
    }
}

/// Waits until each node that answers knows of a catalog above `number`, and has read it or says why not. The result has a line
/// for each node that does not upload then.
pub(super) fn await_admission(
    cluster: &mut Cluster,
    number: u64,
) -> Result<Vec<String>, CommandError> {
    let mut retry = Retry::within(ADMISSION_TIME);
    loop {
        let nodes = cluster.remote_nodes()?;
        let (mut lines, mut is_final) = (Vec::new(), true);
        for (id, it) in nodes.reports() {
            let knows = !it.is_stopped && it.catalog > Some(number);
            if !(knows && it.is_admitted) {
                is_final &= !it.has_bucket || (knows && it.needs_operator());
                lines.push(format!(
                    "node {id} uploads nothing: `chronik remote status` says why"
                ));
            }
        }
        if is_final || !retry.again() {
            return Ok(lines);
        }
    }
}
