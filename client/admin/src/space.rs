//! Says when a deletion or a lower retention frees less of the disks than one would think. Only whole segments go.
//!
//! Sizes need Describe on the cluster. Without it, nothing is said.

use chronik_client::calls::{self, PartitionName};
use chronik_client::{Client, IfMissing};
use chronik_model::words::size;

use crate::configs::{Alteration, ConfigResource};
use crate::topics;

/// What to do about it.
const WHOLE_SEGMENTS: &str = "a segment goes only with all its records, and holds up to segment.bytes. To free all of a topic, run: topic delete-records TOPIC --before latest";

impl Alteration {
    /// A warning if a change of a topic's retention, which is yet to be made, would leave most of what is over
    /// `retention.bytes`, or free nothing of a full disk.
    pub fn space_warning(&self, client: &mut Client) -> Option<String> {
        let ConfigResource::Topic(name) = &self.resource else {
            return None;
        };
        let limit = |key: &str| {
            let (_, value) = self.values.iter().find(|it| it.0 == key)?;
            value.as_ref()?.trim().parse::<u64>().ok()
        };
        let most_bytes = limit("retention.bytes");
        most_bytes.or_else(|| limit("retention.ms"))?;
        may_ask(client)?;
        let topic = client.topic(name, IfMissing::Fail).ok()?;
        let sizes = topics::sizes(client, &[&topic]).concat();
        let sum_over = |most: u64| {
            let sizes = sizes.iter().flatten().map(|it| it.saturating_sub(most));
            sizes.fold(0, u64::saturating_add)
        };
        let (all, excess) = (sum_over(0), most_bytes.map_or(0, sum_over));
        let has_full_disk = |client: &mut Client| {
            let nodes = client
                .status()
                .ok()
                .flatten()
                .into_iter()
                .flat_map(|it| it.nodes);
            nodes
                .filter_map(|it| it.report)
                .any(|it| it.shards.disk_full)
        };
        (excess > 0 || (all > 0 && has_full_disk(client))).then_some(())?;
        let freed = self.dry_run(client).ok()?.deleted_bytes()?;
        let amount = match freed {
            0 => "none".to_owned(),
            _ if freed < excess / 2 => format!("only {}", size(freed)),
            _ => return None,
        };
        let all = size(all);
        Some(format!(
            "this frees {amount} of the {all} of {name} now: {WHOLE_SEGMENTS}"
        ))
    }
}

/// The bytes of these partitions on their leaders, which are sorted by topic.
pub(crate) fn bytes_of<'a>(
    client: &mut Client,
    partitions: impl Iterator<Item = &'a PartitionName>,
) -> Option<u64> {
    may_ask(client)?;
    let (names, mut sum) = (Vec::from_iter(partitions), 0_u64);
    for of_topic in names.chunk_by(|a, b| a.0 == b.0) {
        let topic = client.topic(&of_topic.first()?.0, IfMissing::Fail).ok()?;
        let sizes = topics::sizes(client, &[&topic]).concat();
        for (_, index) in of_topic {
            sum = sum.saturating_add((*sizes.get(usize::try_from(index.0).ok()?)?)?);
        }
    }
    Some(sum)
}

/// The line after a deletion that has freed nothing of so many bytes.
pub(crate) fn nothing_freed(bytes: u64) -> String {
    format!(
        "None of their {} on disk is freed yet: {WHOLE_SEGMENTS}",
        size(bytes)
    )
}

/// A refusal would be logged.
fn may_ask(client: &mut Client) -> Option<()> {
    client
        .ask_any(&calls::may_describe_cluster())
        .ok()?
        .then_some(())
}
