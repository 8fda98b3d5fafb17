//! What `remote return` and `remote trim` ask of a cluster.

use std::collections::BTreeMap;

use chronik_client::{ClientResult, Target, Topic, wire_name};
use chronik_model::tier::ReturnStep;
use chronik_model::{Form, Level, NodeId, TopicId, TopicName};
use chronik_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use chronik_protocol::messages::{ApiVersionsRequest, DescribeLogDirsRequest};
use chronik_protocol::own::OWN_CLIENT;
use chronik_protocol::own::remote::RemoteRequest;

use super::Cluster;

/// The disk of one node, with the replicas of one topic.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    /// Bytes by the index of the partition.
    pub(crate) sizes: BTreeMap<i32, u64>,
}

impl Cluster {
    pub(crate) fn take_return_step(
        &mut self,
        (topic_id, name): (TopicId, &TopicName),
        step: ReturnStep,
    ) -> ClientResult<()> {
        let what = match step {
            ReturnStep::Begin | ReturnStep::Abandon => format!("return topic {name}"),
            ReturnStep::Cancel => format!("cancel the return of topic {name}"),
            ReturnStep::Trim { .. } => format!("trim topic {name}"),
        };
        let answer = self.ask_remote(&RemoteRequest::Return { topic_id, step }, &what);
        answer.map(drop)
    }

    /// Whether the cluster's level has [`ReturnStep::Trim`]. An older node would close the connection.
    pub(crate) fn takes_trims(&mut self) -> ClientResult<bool> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(OWN_CLIENT.into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        let features = self
            .patiently(None, |it| it.client.call(Target::Any, &request))?
            .finalized_features;
        let level = features.iter().find(|it| &*it.name == Level::FEATURE);
        let level = level.and_then(|it| it.max_version_level.try_into().ok());
        Ok(level.map(Level) >= Some(Form::Field("trim").level()))
    }

    /// `None` if the node does not tell.
    pub(crate) fn disk(&mut self, node: NodeId, topic: &Topic) -> Option<Disk> {
        let wanted = DescribableLogDirTopic::default()
            .with_topic(wire_name(&topic.name))
            .with_partitions(topic.partitions.iter().map(|it| it.index.0).collect());
        let request = DescribeLogDirsRequest::default().with_topics(Some(vec![wanted]));
        let answer = self.client.call(Target::Broker(node), &request).ok()?;
        let directory = answer.results.first()?;
        let partitions = directory.topics.iter().flat_map(|it| &it.partitions);
        let sizes = partitions.map(|it| {
            (
                it.partition_index,
                it.partition_size.try_into().unwrap_or(0),
            )
        });
        Some(Disk {
            total_bytes: directory.total_bytes.try_into().ok()?,
            free_bytes: directory.usable_bytes.try_into().ok()?,
            sizes: sizes.collect(),
        })
    }
}
