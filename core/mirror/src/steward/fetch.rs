//! Plain Fetch requests, for the few records that a steward reads.

use bytes::Bytes;
use chronik_model::Offset;
use chronik_protocol::messages::FetchRequest;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

use super::Done;
use super::ends::{self, Place};
use crate::runtime::{Cluster, Target, wire_name};

/// What a leader has sent of one partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Fetched {
    /// Batches, of which the last may be cut off.
    pub(super) batches: Bytes,
    /// With `is_committed`: the first offset and the producer of each aborted transaction among them.
    pub(super) aborted: Vec<(i64, i64)>,
    pub(super) last_stable: Offset,
}

/// Reads each place from its offset on, without waiting. Leaders fill their answer in the order of the places.
pub(super) async fn fetch(
    cluster: &Cluster,
    places: &[Place],
    from: impl Fn(&Place) -> Offset,
    is_committed: bool,
) -> Vec<Done<Fetched>> {
    let ask = async |leader: Target, places: &[&Place]| {
        let topics = ends::by_topic(places).map(|(name, places)| {
            let partitions = places.iter().map(|it| {
                FetchPartition::default()
                    .with_partition(it.index().0)
                    .with_current_leader_epoch(it.epoch.0)
                    .with_fetch_offset(from(it).0)
                    .with_partition_max_bytes(PARTITION_BYTES)
            });
            FetchTopic::default()
                .with_topic(wire_name(name))
                .with_partitions(partitions.collect())
        });
        let request = FetchRequest::default()
            .with_max_bytes(ANSWER_BYTES)
            .with_isolation_level(i8::from(is_committed))
            .with_topics(topics.collect());
        let topics = cluster.call(&leader, &request).await?.responses;
        let answers = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let aborted = it.aborted_transactions.iter().flatten();
                let fetched = Fetched {
                    batches: it.records.clone().unwrap_or_default(),
                    aborted: aborted
                        .map(|it| (it.first_offset, it.producer_id.0))
                        .collect(),
                    last_stable: Offset(it.last_stable_offset),
                };
                ends::answered(
                    (topic.topic.as_str(), it.partition_index),
                    it.error_code,
                    "read",
                    fetched,
                )
            })
        });
        Ok(answers.collect())
    };
    ends::of_leaders(places, ask).await
}

/// The batches of one place from an offset on, committed or not.
pub(super) async fn one(cluster: &Cluster, place: &Place, from: Offset) -> Done<Bytes> {
    let answers = ends::all(fetch(cluster, std::slice::from_ref(place), |_| from, false).await)?;
    Ok(answers.into_iter().next().unwrap_or_default().batches)
}

/// A larger batch comes all the same, if it is the first of an answer.
const PARTITION_BYTES: i32 = 512 << 10;
const ANSWER_BYTES: i32 = 8 << 20;
