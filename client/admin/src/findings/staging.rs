//! What `doctor` finds in the recent traffic of staged topics. Each node counts a part of it, so all are asked.

use chronik_client::Client;
use chronik_model::staging::DirectCause;
use chronik_status::{ClusterStatus, Finding, STAGING_CHECK};

use crate::traffic::racks::{self, RackTraffic};

/// Of a topic's bytes, so many in a hundred may take the dear way.
const MOST_PERCENT: u64 = 5;
/// Fewer bytes in a minute or two cost next to nothing.
const FEW_BYTES: u64 = 256 << 10;

pub(super) fn examine(status: &ClusterStatus, client: &mut Client) -> Vec<Finding> {
    let mut reports = (status.nodes.iter()).filter_map(|it| it.report.as_ref()?.staging.as_ref());
    if !reports.any(|it| it.topics > 0) {
        return Vec::new();
    }
    // Other checks tell of nodes that do not answer.
    let topics = racks::recent(client)
        .map(|it| it.topics)
        .unwrap_or_default();
    let findings = topics.iter().flat_map(|it| [of_direct(it), of_unknown(it)]);
    findings.flatten().collect()
}

fn of_direct(traffic: &RackTraffic) -> Option<Finding> {
    let percent = excess(traffic.direct_bytes(), traffic.saved)?;
    let (why, advice) = words(traffic.causes().first()?.0);
    let topic = traffic.topic.as_ref()?;
    let message = format!(
        "topic {topic} has lately sent {percent} % of its bytes between racks directly, mainly because {why}"
    );
    Some(Finding::warning(STAGING_CHECK, message, advice))
}

fn of_unknown(traffic: &RackTraffic) -> Option<Finding> {
    excess(traffic.unknown_rack, traffic.saved)?;
    let (topic, kib) = (traffic.topic.as_ref()?, traffic.unknown_rack >> 10);
    Some(Finding::warning(
        STAGING_CHECK,
        format!(
            "clients of unknown rack have lately moved {kib} KiB of topic {topic}, and are sent to leaders in any rack"
        ),
        "Add az=RACK to their client.id, or name their addresses in chronik.rack.networks. Upgrade librdkafka 2.4 to 2.6.",
    ))
}

/// The percentage that `bytes` have beside those that were `saved`, rounded up, if it is too much.
fn excess(bytes: u64, saved: u64) -> Option<u64> {
    let percent = || (bytes.saturating_mul(100)).div_ceil(bytes.saturating_add(saved));
    (bytes >= FEW_BYTES)
        .then(percent)
        .filter(|it| *it > MOST_PERCENT)
}

const fn words(cause: DirectCause) -> (&'static str, &'static str) {
    match cause {
        DirectCause::SmallBatch => (
            "its batches are below 256 bytes",
            "Raise linger.ms and batch.size in its producers.",
        ),
        DirectCause::SmallObject => (
            "too little arrives to fill an object of 256 KiB",
            "Raise chronik.staging.linger.ms and chronik.staging.timeout.ms, or switch staging off: it saves nothing at this rate.",
        ),
        DirectCause::LateStore => (
            "the bucket is slow",
            "Check the store's latency from each node, or raise chronik.staging.timeout.ms.",
        ),
        DirectCause::FailingStore => (
            "the bucket is wrong or gone",
            "Check chronik.staging.url and the keys on each node. Another finding names a node on which this lasts.",
        ),
        DirectCause::Memory => (
            "a node lacks memory for them",
            "Raise chronik.memory.bytes.",
        ),
        DirectCause::Recompression => (
            "the leader compresses its batches anew",
            "Set the topic's compression.type to producer, or let its producers use the topic's codec.",
        ),
        DirectCause::Urgent => (
            "its requests can not wait",
            "Give its producers a request.timeout.ms of at least twice chronik.staging.timeout.ms. With schema validation, do not use acks=0.",
        ),
        DirectCause::CatchUp => (
            "followers have had to catch up",
            "That is usual after a restart or a move. If it lasts, check the disks and the memory of the followers.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_five_percent_are_too_much_unless_the_bytes_are_few() {
        const MIB: u64 = 1 << 20;
        assert_eq!(excess(MIB, 19 * MIB), None);
        assert_eq!(excess(MIB, 19 * MIB - 1), Some(6));
        assert_eq!(excess(FEW_BYTES, 0), Some(100));
        assert_eq!(excess(FEW_BYTES - 1, 0), None);
        assert_eq!(excess(0, 0), None);
    }
}
