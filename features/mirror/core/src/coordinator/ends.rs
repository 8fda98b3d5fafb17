//! Questions for the leaders of many partitions, in either cluster: where their logs end, and a few records.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use chronik_client_core::Call;
use chronik_client_core::calls::{
    self, ByPartition, EARLIEST, FetchOptions, FetchPosition, FetchedRecords, IsolationLevel,
    LATEST, PartitionName, ReadLimit, Topic,
};
use chronik_controller::TopicImage;
use chronik_executor::join_all;
use chronik_model::{
    IntoBTree, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName, TopicPartition,
};
use chronik_protocol::own::mirror::{Ends, MirrorRequest};

use super::Obstacle::Unmet;
use super::{Attempt, MirrorCoordinator, topics};
use crate::runtime::{Cluster, Failure, Target};

/// A partition in one cluster, and who led it a moment ago.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocatedPartition {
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

impl LocatedPartition {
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
    pub(super) fn there(topic: &Topic) -> impl Iterator<Item = Self> {
        topic.partitions.iter().map(|it| Self {
            topic: topic.name.clone(),
            id: TopicPartition {
                topic_id: topic.id,
                partition: it.index,
            },
            leader: it.leader,
            epoch: it.leader_epoch,
        })
    }

    pub(super) const fn index(&self) -> PartitionIndex {
        self.id.partition
    }

    pub(super) fn name(&self) -> PartitionName {
        (self.topic.clone(), self.index())
    }

    pub(super) fn key(&self) -> Key {
        (self.topic.to_string(), self.index().0)
    }
}

impl fmt::Display for LocatedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]", self.topic, self.index().0)
    }
}

/// What the source says of each of these topics, in order.
pub(super) async fn seen(
    mirror: &MirrorCoordinator,
    ours: &[Arc<TopicImage>],
) -> Attempt<Vec<Topic>> {
    if ours.is_empty() {
        return Ok(Vec::new());
    }
    let names: Vec<_> = ours.iter().map(|it| it.name.clone()).collect();
    let seen = mirror.source.topics(Some(&names)).await?.into_iter();
    let mut seen: BTreeMap<_, _> = seen.map(|it| (it.name.clone(), it)).into_btree();
    let found = |name| {
        seen.remove(name)
            .ok_or_else(|| Unmet(format!("the source does not answer for topic {name}")))
    };
    names.iter().map(found).collect()
}

/// The same if each is the topic that was copied, and has as many partitions.
pub(super) async fn twins(
    mirror: &MirrorCoordinator,
    ours: &[Arc<TopicImage>],
) -> Attempt<Vec<Topic>> {
    let seen = seen(mirror, ours).await?;
    for (here, there) in ours.iter().zip(&seen) {
        assert_eq!(here.name, there.name);
        let name = &here.name;
        Failure::check(
            there.error_code,
            format_args!("describe topic {name} at the source"),
        )?;
        if !topics::is_same(here, there) {
            return Err(Unmet(format!("the source has created topic {name} anew")));
        }
        let (ours, theirs) = (here.partitions.len(), there.partitions.len());
        if ours != theirs {
            return Err(Unmet(format!(
                "topic {name} has {theirs} partitions at the source, and {ours} here"
            )));
        }
    }
    Ok(seen)
}

/// Asks all leaders side by side, each about its partitions. Returns a result for each partition, in order.
pub(super) async fn of_leaders<T>(
    partitions: &[LocatedPartition],
    ask: impl AsyncFn(Target, &[&LocatedPartition]) -> Attempt<Vec<(PartitionName, Attempt<T>)>>,
) -> Vec<Attempt<T>> {
    let mut led: BTreeMap<NodeId, Vec<&LocatedPartition>> = BTreeMap::new();
    for (partition, leader) in partitions.iter().filter_map(|it| Some((it, it.leader?))) {
        led.entry(leader).or_default().push(partition);
    }
    let calls = led
        .iter()
        .map(|(leader, partitions)| ask(Target::Broker(*leader), partitions));
    let mut found = BTreeMap::new();
    for (partitions, answer) in led.values().zip(join_all(calls).await) {
        match answer {
            Ok(answers) => found.extend(answers),
            Err(why) => found.extend(partitions.iter().map(|it| (it.name(), Err(why.clone())))),
        }
    }
    let result = |it: &LocatedPartition| {
        found
            .remove(&it.name())
            .unwrap_or_else(|| Err(Unmet(format!("{it} has no leader"))))
    };
    partitions.iter().map(result).collect()
}

/// The same with one call for each leader. An error code says "could not `what`" of its partition.
pub(super) async fn call_leaders<T, C: Call<Answer = ByPartition<T>>>(
    cluster: &Cluster,
    partitions: &[LocatedPartition],
    what: &str,
    call: impl Fn(&[&LocatedPartition]) -> C,
) -> Vec<Attempt<T>> {
    let ask = async |leader: Target, partitions: &[&LocatedPartition]| {
        Ok(explained(
            cluster.call(&leader, &call(partitions)).await?,
            what,
        ))
    };
    of_leaders(partitions, ask).await
}

/// An error code says "could not `what`" of its partition.
pub(super) fn explained<T>(
    answers: ByPartition<T>,
    what: &str,
) -> Vec<(PartitionName, Attempt<T>)> {
    let answers = answers.into_iter().map(|((topic, index), answer)| {
        let refused = |code| Failure::refused(code, format!("{what} {topic} [{}]", index.0));
        let answer = answer.map_err(|code| refused(code).into());
        ((topic, index), answer)
    });
    answers.collect()
}

/// Fails if any has failed.
pub(super) fn all<T>(results: Vec<Attempt<T>>) -> Attempt<Vec<T>> {
    results.into_iter().collect()
}

/// From a cluster of Chronik.
pub(super) async fn exact(
    cluster: &Cluster,
    partitions: &[LocatedPartition],
) -> Vec<Attempt<Ends>> {
    let ask = async |leader: Target, partitions: &[&LocatedPartition]| {
        let request = MirrorRequest::Ends(partitions.iter().map(|it| it.id).collect());
        let ends = cluster.mirror(&leader, &request).await?.ends;
        let answers = partitions.iter().zip(ends).map(|(partition, ends)| {
            let refused =
                |code| Failure::refused(code, format!("read the ends of {partition}")).into();
            (partition.name(), ends.map_err(|it| refused(it.code.code())))
        });
        Ok(answers.collect())
    };
    of_leaders(partitions, ask).await
}

/// From any cluster.
pub(super) async fn marks(
    cluster: &Cluster,
    partitions: &[LocatedPartition],
    mark: Mark,
) -> Vec<Attempt<Offset>> {
    let (time, limit) = match mark {
        Mark::Start => (EARLIEST, ReadLimit::HighWatermark),
        Mark::Stable => (LATEST, ReadLimit::LastStable),
        Mark::End => (LATEST, ReadLimit::LogEnd),
    };
    let call = |partitions: &[&LocatedPartition]| {
        let asked = partitions.iter().map(|it| (it.name(), it.epoch));
        calls::list_offsets(&Vec::from_iter(asked), time, limit)
    };
    call_leaders(cluster, partitions, "read the offsets of", call).await
}

/// For each partition the newest epoch of its log that is not above `epoch` of it, and where that ends. Both are -1 if the leader
/// can not tell.
pub(super) async fn of_epochs(
    cluster: &Cluster,
    partitions: &[LocatedPartition],
    epoch: impl Fn(&LocatedPartition) -> LeaderEpoch,
) -> Vec<Attempt<(LeaderEpoch, Offset)>> {
    let call = |partitions: &[&LocatedPartition]| {
        let asked = partitions.iter().map(|it| (it.name(), it.epoch, epoch(it)));
        calls::epoch_ends(&Vec::from_iter(asked))
    };
    call_leaders(cluster, partitions, "read the epochs of", call).await
}

/// Reads each partition from its offset on, without waiting. Leaders fill their answer in the order of the partitions.
pub(super) async fn fetch(
    cluster: &Cluster,
    partitions: &[LocatedPartition],
    from: impl Fn(&LocatedPartition) -> Offset,
    isolation: IsolationLevel,
) -> Vec<Attempt<FetchedRecords>> {
    let options = FetchOptions {
        isolation,
        min_bytes: 0,
        ..FetchOptions::up_to(ANSWER_BYTES)
    };
    let ask = async |leader: Target, partitions: &[&LocatedPartition]| {
        let positions = partitions.iter().map(|it| FetchPosition {
            epoch: it.epoch,
            ..FetchPosition::new(it.name(), from(it), PARTITION_BYTES)
        });
        let call = calls::fetch(options, &Vec::from_iter(positions));
        let answer = cluster.call(&leader, &call).await?;
        Ok(explained(answer.partitions, "read"))
    };
    of_leaders(partitions, ask).await
}

/// The batches of one partition from an offset on, committed or not.
pub(super) async fn fetch_one(
    cluster: &Cluster,
    partition: &LocatedPartition,
    from: Offset,
) -> Attempt<Bytes> {
    let partitions = std::slice::from_ref(partition);
    let answers = all(fetch(
        cluster,
        partitions,
        |_| from,
        IsolationLevel::ReadUncommitted,
    )
    .await)?;
    Ok(answers.into_iter().next().unwrap_or_default().records)
}

/// A larger batch comes all the same, if it is the first of an answer.
const PARTITION_BYTES: i32 = 512 << 10;
const ANSWER_BYTES: i32 = 8 << 20;
