//! Where the logs of both clusters end, as their leaders say.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use chronik_controller::TopicImage;
use chronik_executor::join_all;
use chronik_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName, TopicPartition};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use chronik_protocol::messages::{BrokerId, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use chronik_protocol::own::mirror::{Ends, MirrorRequest};

use super::{Done, Steward, topics};
use crate::runtime::{Cluster, Failure, SeenTopic, Target, wire_name};

/// A partition in one cluster, and who led it a moment ago.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) topic: TopicName,
    pub(super) id: TopicPartition,
    pub(super) leader: Option<NodeId>,
    pub(super) epoch: LeaderEpoch,
}

/// A topic's name and a partition's index, as an answer has them.
pub(super) type Key = (String, i32);

/// An offset that ListOffsets tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mark {
    Start,
    Stable,
    /// Kafka tells the end of the leader's log. Others may tell the high watermark.
    End,
}

impl Place {
    /// The partitions of these topics here, in order.
    pub(super) fn here(topics: &[Arc<TopicImage>]) -> Vec<Self> {
        let all = topics.iter().flat_map(|topic| {
            topic
                .identities()
                .zip(&topic.partitions)
                .map(|(id, it)| Self {
                    topic: topic.name.clone(),
                    id,
                    leader: it.leader,
                    epoch: it.leader_epoch,
                })
        });
        all.collect()
    }

    /// The partitions of a topic of the source, in order.
    pub(super) fn there(topic: &SeenTopic) -> impl Iterator<Item = Self> {
        topic.partitions.iter().map(|(index, it)| Self {
            topic: topic.name.clone(),
            id: TopicPartition {
                topic_id: topic.id,
                partition: *index,
            },
            leader: it.leader,
            epoch: it.epoch,
        })
    }

    pub(super) const fn index(&self) -> PartitionIndex {
        self.id.partition
    }

    pub(super) fn key(&self) -> Key {
        (self.topic.to_string(), self.index().0)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]", self.topic, self.index().0)
    }
}

/// What the source says of each of these topics, in order.
pub(super) async fn seen(steward: &Steward, ours: &[Arc<TopicImage>]) -> Done<Vec<SeenTopic>> {
    if ours.is_empty() {
        return Ok(Vec::new());
    }
    let names: Vec<_> = ours.iter().map(|it| it.name.clone()).collect();
    let seen = steward.source.topics(Some(&names)).await?.into_iter();
    let mut seen: BTreeMap<_, _> = seen.map(|it| (it.name.clone(), it)).collect();
    let found = |name| {
        seen.remove(name)
            .ok_or_else(|| format!("the source does not answer for topic {name}"))
    };
    names.iter().map(found).collect()
}

/// The same if each is the topic that was copied, and has as many partitions.
pub(super) async fn twins(steward: &Steward, ours: &[Arc<TopicImage>]) -> Done<Vec<SeenTopic>> {
    let seen = seen(steward, ours).await?;
    for (here, there) in ours.iter().zip(&seen) {
        let name = &here.name;
        Failure::check(
            there.error_code,
            format_args!("describe topic {name} at the source"),
        )?;
        if !topics::is_same(here, there) {
            return Err(format!("the source has created topic {name} anew"));
        }
        let (ours, theirs) = (here.partitions.len(), there.partitions.len());
        if ours != theirs {
            return Err(format!(
                "topic {name} has {theirs} partitions at the source, and {ours} here"
            ));
        }
    }
    Ok(seen)
}

/// Asks all leaders side by side, each about its partitions. Returns a result for each place, in order.
pub(super) async fn of_leaders<T>(
    places: &[Place],
    ask: impl AsyncFn(Target, &[&Place]) -> Done<Vec<(Key, Done<T>)>>,
) -> Vec<Done<T>> {
    let mut led: BTreeMap<NodeId, Vec<&Place>> = BTreeMap::new();
    for (place, leader) in places.iter().filter_map(|it| Some((it, it.leader?))) {
        led.entry(leader).or_default().push(place);
    }
    let calls = led
        .iter()
        .map(|(leader, places)| ask(Target::Broker(*leader), places));
    let mut found = BTreeMap::new();
    for (places, answer) in led.values().zip(join_all(calls).await) {
        match answer {
            Ok(answers) => found.extend(answers),
            Err(why) => found.extend(places.iter().map(|it| (it.key(), Err(why.clone())))),
        }
    }
    let result = |it: &Place| {
        found
            .remove(&it.key())
            .unwrap_or_else(|| Err(format!("{it} has no leader")))
    };
    places.iter().map(result).collect()
}

/// The places of one topic after another.
pub(super) fn by_topic<'a, 'b>(
    places: &'a [&'b Place],
) -> impl Iterator<Item = (&'b TopicName, &'a [&'b Place])> {
    let runs = places.chunk_by(|one, other| one.topic == other.topic);
    runs.filter_map(|run| Some((&run.first()?.topic, run)))
}

/// One entry of an answer, for [`of_leaders`].
pub(super) fn answered<T>(
    (topic, index): (&str, i32),
    code: i16,
    what: &str,
    value: T,
) -> (Key, Done<T>) {
    let checked = Failure::check(code, format_args!("{what} {topic} [{index}]"));
    (
        (topic.to_owned(), index),
        checked.map(|()| value).map_err(String::from),
    )
}

/// Fails if any has failed.
pub(super) fn all<T>(results: Vec<Done<T>>) -> Done<Vec<T>> {
    results.into_iter().collect()
}

/// From a cluster of Chronik.
pub(super) async fn exact(cluster: &Cluster, places: &[Place]) -> Vec<Done<Ends>> {
    let ask = async |leader: Target, places: &[&Place]| {
        let request = MirrorRequest::Ends(places.iter().map(|it| it.id).collect());
        let ends = cluster.mirror(&leader, &request).await?.ends;
        let answers = places.iter().zip(ends).map(|(place, ends)| {
            let refused = |code| format!("could not read the ends of {place}: {code}");
            (place.key(), ends.map_err(|it| refused(it.code.name())))
        });
        Ok(answers.collect())
    };
    of_leaders(places, ask).await
}

/// From any cluster.
pub(super) async fn marks(cluster: &Cluster, places: &[Place], mark: Mark) -> Vec<Done<Offset>> {
    let (time, isolation, replica) = match mark {
        Mark::Start => (EARLIEST, 0, CONSUMER),
        Mark::Stable => (LATEST, 1, CONSUMER),
        Mark::End => (LATEST, 0, DEBUGGER),
    };
    let ask = async |leader: Target, places: &[&Place]| {
        let topics = by_topic(places).map(|(name, places)| {
            let partitions = places.iter().map(|it| {
                ListOffsetsPartition::default()
                    .with_partition_index(it.index().0)
                    .with_current_leader_epoch(it.epoch.0)
                    .with_timestamp(time)
            });
            ListOffsetsTopic::default()
                .with_name(wire_name(name))
                .with_partitions(partitions.collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(replica))
            .with_isolation_level(isolation)
            .with_topics(topics.collect());
        let topics = cluster.call(&leader, &request).await?.topics;
        let answers = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let named = (topic.name.as_str(), it.partition_index);
                answered(
                    named,
                    it.error_code,
                    "read the offsets of",
                    Offset(it.offset),
                )
            })
        });
        Ok(answers.collect())
    };
    of_leaders(places, ask).await
}

/// For each place the newest epoch of its log that is not above `epoch` of it, and where that ends. Both are -1 if the leader
/// can not tell.
pub(super) async fn of_epochs(
    cluster: &Cluster,
    places: &[Place],
    epoch: impl Fn(&Place) -> LeaderEpoch,
) -> Vec<Done<(LeaderEpoch, Offset)>> {
    let ask = async |leader: Target, places: &[&Place]| {
        let topics = by_topic(places).map(|(name, places)| {
            let partitions = places.iter().map(|it| {
                OffsetForLeaderPartition::default()
                    .with_partition(it.index().0)
                    .with_current_leader_epoch(it.epoch.0)
                    .with_leader_epoch(epoch(it).0)
            });
            OffsetForLeaderTopic::default()
                .with_topic(wire_name(name))
                .with_partitions(partitions.collect())
        });
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(CONSUMER))
            .with_topics(topics.collect());
        let topics = cluster.call(&leader, &request).await?.topics;
        let answers = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                let end = (LeaderEpoch(it.leader_epoch), Offset(it.end_offset));
                answered(
                    (topic.topic.as_str(), it.partition),
                    it.error_code,
                    "read the epochs of",
                    end,
                )
            })
        });
        Ok(answers.collect())
    };
    of_leaders(places, ask).await
}

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// Kafka's replica ids for clients. The second is told the log end.
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;
