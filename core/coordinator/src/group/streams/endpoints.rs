//! Which partitions can be queried at which endpoint, for interactive queries.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use chronik_model::codec::Encode;
use chronik_model::codec::kafka::Writer;
use chronik_model::streams::{Endpoint, EndpointPartitions, Numbered};
use chronik_streams::Role;
use twox_hash::XxHash3_64;

use super::StreamsGroup;
use crate::topics::Topics;

/// Partitions by topic.
type Partitions<'a> = BTreeMap<&'a str, BTreeSet<i32>>;

impl StreamsGroup {
    /// The epoch of the endpoints, and the endpoints themselves unless the member has that epoch.
    ///
    /// The epoch is a hash of the endpoints. A counter would begin again after a load, and a member could take old endpoints for
    /// current ones.
    pub(super) fn endpoints(
        &mut self,
        topics: &dyn Topics,
        known: i32,
    ) -> (i32, Option<Vec<EndpointPartitions>>) {
        let (epoch, all) = self.endpoints.take().unwrap_or_else(|| {
            let all = self.gather_endpoints(topics);
            (epoch_of(&all), all)
        });
        let told = (epoch != known).then(|| all.clone());
        self.endpoints = Some((epoch, all));
        (epoch, told)
    }

    /// The threads of a process have one endpoint and one entry: of several, Kafka Streams would keep only the last.
    fn gather_endpoints(&self, topics: &dyn Topics) -> Vec<EndpointPartitions> {
        let mut sources: BTreeMap<&str, Vec<(i32, &str)>> = BTreeMap::new();
        for (topic, subtopology) in &self.readers {
            let partitions = topics.by_name(topic).map_or(0, |it| it.partitions);
            sources
                .entry(subtopology)
                .or_default()
                .push((partitions, topic));
        }
        // With the widest first, a task looks only at the topics that have its partition.
        sources
            .values_mut()
            .for_each(|it| it.sort_unstable_by(|left, right| right.cmp(left)));
        let mut all: BTreeMap<&Endpoint, (Partitions<'_>, Partitions<'_>)> = BTreeMap::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.metadata.endpoint else {
                continue;
            };
            let (active, standby) = all.entry(endpoint).or_default();
            for (task, (role, _)) in &member.current.assigned {
                let list = if *role == Role::Active {
                    &mut *active
                } else {
                    &mut *standby
                };
                let read = sources.get(&*task.subtopology).into_iter().flatten();
                for (_, topic) in read.take_while(|(partitions, _)| task.partition < *partitions) {
                    list.entry(topic).or_default().insert(task.partition);
                }
            }
        }
        let entries = all
            .into_iter()
            .map(|(endpoint, (active, standby))| EndpointPartitions {
                endpoint: endpoint.clone(),
                active: listed(active),
                standby: listed(standby),
            });
        entries.collect()
    }
}

fn listed(partitions: Partitions<'_>) -> Numbered {
    let topics = partitions.into_iter();
    topics
        .map(|(topic, it)| (topic.to_owned(), it.into_iter().collect()))
        .collect()
}

/// 0 without endpoints, and else a positive number. A new member sends -1.
fn epoch_of(all: &[EndpointPartitions]) -> i32 {
    if all.is_empty() {
        return 0;
    }
    let mut bytes = BytesMut::new();
    all.iter()
        .for_each(|entry| entry.write(&mut Writer::new(&mut bytes, 0, true)));
    i32::try_from(XxHash3_64::oneshot(&bytes) >> 33)
        .expect("it has 31 bits")
        .max(1)
}
