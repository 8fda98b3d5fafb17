//! The requests of the placement commands. Each may be repeated, so a command outlasts elections and restarts.
//!
//! One node gets them all for as long as it answers. It answers a change when its metadata has it, so the next layout shows
//! the change.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::admin::configs::{
    ConfigResource, OPERATION_DELETE, OPERATION_SET, entries, resource_type,
};
use chronik_client::admin::topics::tiers;
use chronik_client::{Client, ClientError, ClientResult, Retry, Target, check};
use chronik_model::tier::Head;
use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use chronik_protocol::messages::elect_leaders_request::TopicPartitions;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeClusterRequest, DescribeLogDirsRequest,
    DescribeQuorumRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest,
    ListPartitionReassignmentsRequest, MetadataRequest, StrBytes, THROTTLE_TAG, TopicName,
    UnregisterBrokerRequest,
};

use super::layout::{Layout, Node, Place, Placed};
use super::plan::Moves;
use super::progress::Sizes;

const CORDON: &str = "cordoned.log.dirs";
/// A request is tried for this long, or for `--timeout` if that is more.
const PATIENCE: Duration = Duration::from_secs(60);
/// The records of one request have to fit in one entry of the metadata log.
const PARTITIONS_PER_REQUEST: usize = 1_000;

/// Kafka's election types.
#[derive(Debug, Clone, Copy)]
pub(super) enum Election {
    Preferred = 0,
    Unclean = 1,
}

/// The client of the placement commands.
pub(super) struct Admin<'a> {
    client: &'a mut Client,
    asked: Option<NodeId>,
    /// Nodes that are asked only if there is no other.
    avoided: Vec<NodeId>,
    /// Nodes that a dry run has not really uncordoned.
    assumed_open: Vec<NodeId>,
}

impl<'a> Admin<'a> {
    /// Fails at once if there is no cluster at the bootstrap addresses.
    pub(super) fn connect(client: &'a mut Client) -> ClientResult<Self> {
        client.nodes()?;
        Ok(Self {
            client,
            asked: None,
            avoided: Vec::new(),
            assumed_open: Vec::new(),
        })
    }

    /// These nodes may stop answering.
    pub(super) fn avoid(&mut self, nodes: &[NodeId]) {
        self.asked.take_if(|asked| nodes.contains(asked));
        self.avoided = nodes.to_vec();
    }

    /// Layouts show these nodes without a cordon from now on.
    pub(super) fn assume_open(&mut self, nodes: &[NodeId]) {
        self.assumed_open = nodes.to_vec();
    }

    pub(super) fn layout(&mut self) -> ClientResult<Layout> {
        let (mut nodes, partitions) =
            self.attempt(|client, to| Ok((nodes(client, to)?, partitions(client, to)?)))?;
        for (id, node) in &mut nodes {
            node.is_cordoned = node
                .is_cordoned
                .map(|it| it && !self.assumed_open.contains(id));
        }
        Ok(Layout { nodes, partitions })
    }

    /// The sizes that the nodes tell at the first attempt.
    pub(super) fn sizes(&mut self, layout: &Layout) -> Sizes {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let mut sizes = Sizes::new();
        for node in layout.nodes.keys().filter(|it| layout.is_live(**it)) {
            let answer = self.client.call(Target::Broker(*node), &request);
            for topic in answer
                .iter()
                .flat_map(|it| &it.results)
                .flat_map(|it| &it.topics)
            {
                sizes.extend(topic.partitions.iter().map(|it| {
                    (
                        (*node, place(&topic.name, it.partition_index)),
                        u64::try_from(it.partition_size).unwrap_or(0),
                    )
                }));
            }
        }
        sizes
    }

    /// Those of the partitions that have records in the bucket, as far as the cluster tells at the first attempt.
    pub(super) fn heads(&mut self, places: &[Place]) -> Vec<(Place, Head)> {
        let tiers = places.first().and_then(|_| tiers(self.client));
        let with_head = |place: &Place| {
            let topic = tiers
                .as_ref()?
                .topics
                .iter()
                .find(|it| it.name == place.topic)?;
            let head = (*topic.partitions.get(usize::try_from(place.index).ok()?)?)?.committed;
            head.has_records().then(|| (place.clone(), head))
        };
        places.iter().filter_map(with_head).collect()
    }

    pub(super) fn set_cordon(&mut self, nodes: &[NodeId], is_cordoned: bool) -> ClientResult<()> {
        let change = AlterableConfig::default()
            .with_name(StrBytes::from_static_str(CORDON))
            .with_config_operation(if is_cordoned {
                OPERATION_SET
            } else {
                OPERATION_DELETE
            })
            .with_value(is_cordoned.then(|| StrBytes::from_static_str("*")));
        for node in nodes {
            let resource = AlterConfigsResource::default()
                .with_resource_type(resource_type(&ConfigResource::Broker(*node)))
                .with_resource_name(StrBytes::from_string(node.0.to_string()))
                .with_configs(vec![change.clone()]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let what = format!("change the cordon of node {}", node.0);
            self.attempt(|client, to| {
                let results = client.call(to, &request)?.responses;
                results
                    .iter()
                    .try_for_each(|it| check(it.error_code, it.error_message.as_deref(), &what))
            })?;
            self.await_cordon(*node, is_cordoned);
        }
        Ok(())
    }

    /// Only the node itself tells of its cordon, and it may learn of the change later than the one that was asked.
    fn await_cordon(&mut self, node: NodeId, wanted: bool) {
        let mut retry = Retry::within(self.client.timeout());
        while is_cordoned(self.client, node).is_ok_and(|it| it != wanted) && retry.again() {}
    }

    /// Begins the moves that were planned on `layout`. Topics that were deleted since are passed over.
    pub(super) fn reassign(
        &mut self,
        layout: &Layout,
        moves: &Moves,
        throttle: Option<u64>,
    ) -> ClientResult<()> {
        // A plan that keeps the replication factor must not undo a change that began meanwhile.
        let changes_factor = moves
            .iter()
            .any(|(place, it)| it.len() != layout.partitions[place].target().len());
        for chunk in Vec::from_iter(moves).chunks(PARTITIONS_PER_REQUEST) {
            let mut request =
                reassignments(chunk).with_allow_replication_factor_change(changes_factor);
            request
                .unknown_tagged_fields
                .extend(throttle.map(|rate| (THROTTLE_TAG, rate.to_be_bytes().to_vec().into())));
            self.attempt(|client, to| reassign(client, to, &request))?;
        }
        Ok(())
    }

    /// Asks for elections. A partition that has no candidate at the moment keeps its leader.
    pub(super) fn elect(&mut self, election: Election, places: &[Place]) -> ClientResult<()> {
        for chunk in places.chunks(PARTITIONS_PER_REQUEST) {
            let topics = chunk.chunk_by(|a, b| a.topic == b.topic).map(|places| {
                TopicPartitions::default()
                    .with_topic(topic_of(&places[0]))
                    .with_partitions(places.iter().map(|it| it.index).collect())
            });
            let request = ElectLeadersRequest::default()
                .with_election_type(election as i8)
                .with_topic_partitions(Some(topics.collect()));
            self.attempt(|client, to| {
                check(client.call(to, &request)?.error_code, None, "elect leaders")
            })?;
        }
        Ok(())
    }

    pub(super) fn unregister(&mut self, node: NodeId) -> ClientResult<()> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node.0));
        let what = format!("remove node {}", node.0);
        self.attempt(|client, to| {
            let answer = client.call(to, &request)?;
            if answer.error_code == ErrorCode::BrokerIdNotRegistered.code() {
                return Ok(());
            }
            check(answer.error_code, answer.error_message.as_deref(), &what)
        })
    }

    /// Whether the node still votes on the metadata, or copies it.
    pub(super) fn is_in_quorum(&mut self, node: NodeId) -> ClientResult<bool> {
        let name = StrBytes::from_static_str(chronik_model::TopicName::CLUSTER_METADATA);
        let topic = TopicData::default()
            .with_topic_name(TopicName(name))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        self.attempt(|client, to| {
            let answer = client.call(to, &request)?;
            let quorums = answer.topics.iter().flat_map(|it| &it.partitions);
            let mut codes = quorums
                .clone()
                .map(|it| it.error_code)
                .chain([answer.error_code]);
            codes.try_for_each(|code| check(code, None, "describe the quorum"))?;
            let mut members = quorums.flat_map(|it| it.current_voters.iter().chain(&it.observers));
            Ok(members.any(|it| it.replica_id.0 == node.0))
        })
    }

    fn attempt<T>(
        &mut self,
        ask: impl Fn(&mut Client, Target) -> ClientResult<T>,
    ) -> ClientResult<T> {
        Retry::within(self.client.timeout().max(PATIENCE)).run(may_pass, |is_repeat| {
            self.asked.take_if(|_| is_repeat);
            let to = self.target()?;
            ask(self.client, to)
        })
    }

    fn target(&mut self) -> ClientResult<Target> {
        if self.asked.is_none() {
            self.asked = self
                .client
                .nodes()?
                .into_iter()
                .min_by_key(|it| self.avoided.contains(it));
        }
        Ok(self.asked.map_or(Target::Any, Target::Broker))
    }
}

fn nodes(client: &mut Client, to: Target) -> ClientResult<BTreeMap<NodeId, Node>> {
    let answer = client.call(
        to,
        &DescribeClusterRequest::default().with_include_fenced_brokers(true),
    )?;
    let message = answer.error_message.as_deref();
    check(answer.error_code, message, "describe the cluster")?;
    let mut nodes = BTreeMap::new();
    for broker in answer.brokers {
        let (id, is_live) = (NodeId(broker.broker_id.0), !broker.is_fenced);
        let is_cordoned = is_live.then(|| is_cordoned(client, id)).transpose()?;
        let rack = broker.rack.map(|rack| rack.to_string());
        nodes.insert(
            id,
            Node {
                rack,
                is_live,
                is_cordoned,
            },
        );
    }
    Ok(nodes)
}

fn is_cordoned(client: &mut Client, node: NodeId) -> ClientResult<bool> {
    let entries = entries(client, &ConfigResource::Broker(node), &[CORDON.to_owned()])?;
    Ok(entries
        .iter()
        .filter(|it| it.is_set_on_broker())
        .filter_map(|it| it.value.as_ref())
        .any(|list| !list.trim().is_empty()))
}

/// Metadata does not tell which replicas come and go. The moves are listed before and after it, so that none is missed which
/// ends or begins in between.
fn partitions(client: &mut Client, to: Target) -> ClientResult<BTreeMap<Place, Placed>> {
    let list = |client: &mut Client| {
        let answer = client.call(
            to,
            &ListPartitionReassignmentsRequest::default().with_topics(None),
        )?;
        let message = answer.error_message.as_deref();
        check(answer.error_code, message, "list the moves").map(|()| answer.topics)
    };
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|it| NodeId(it.0)).collect();
    let before = list(client)?;
    let mut partitions = BTreeMap::new();
    for topic in client
        .call(to, &MetadataRequest::default().with_topics(None))?
        .topics
    {
        let name = topic.name.unwrap_or_default();
        for partition in topic.partitions {
            let placed = Placed {
                leader: Some(NodeId(partition.leader_id.0)).filter(|it| it.0 >= 0),
                replicas: ids(&partition.replica_nodes),
                isr: ids(&partition.isr_nodes),
                ..Placed::default()
            };
            partitions.insert(place(&name, partition.partition_index), placed);
        }
    }
    for topic in before.into_iter().chain(list(client)?) {
        for moving in topic.partitions {
            if let Some(placed) = partitions.get_mut(&place(&topic.name, moving.partition_index)) {
                placed.replicas = ids(&moving.replicas);
                placed.adding = ids(&moving.adding_replicas);
                placed.removing = ids(&moving.removing_replicas);
            }
        }
    }
    Ok(partitions)
}

fn reassignments(moves: &[(&Place, &Vec<NodeId>)]) -> AlterPartitionReassignmentsRequest {
    let topics = moves.chunk_by(|a, b| a.0.topic == b.0.topic).map(|moves| {
        let partitions = moves.iter().map(|(place, target)| {
            ReassignablePartition::default()
                .with_partition_index(place.index)
                .with_replicas(Some(target.iter().map(|it| BrokerId(it.0)).collect()))
        });
        ReassignableTopic::default()
            .with_name(topic_of(moves[0].0))
            .with_partitions(partitions.collect())
    });
    AlterPartitionReassignmentsRequest::default().with_topics(topics.collect())
}

fn reassign(
    client: &mut Client,
    to: Target,
    request: &AlterPartitionReassignmentsRequest,
) -> ClientResult<()> {
    let answer = client.call(to, request)?;
    let message = answer.error_message.as_deref();
    check(answer.error_code, message, "move replicas")?;
    for topic in answer.responses {
        for result in topic.partitions {
            let what = format!("move {}", place(&topic.name, result.partition_index));
            if result.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                check(result.error_code, result.error_message.as_deref(), what)?;
            }
        }
    }
    Ok(())
}

fn may_pass(error: &ClientError) -> bool {
    // `Usage` is the client's word for a node that has just left the metadata.
    matches!(error, ClientError::TimedOut { .. } | ClientError::Usage(_))
        || error.is_nobody()
        || error.is_transient()
        || error.code() == Some(ErrorCode::RequestTimedOut)
}

fn place(topic: &TopicName, index: i32) -> Place {
    Place {
        topic: topic.to_string(),
        index,
    }
}

fn topic_of(place: &Place) -> TopicName {
    TopicName(StrBytes::from_string(place.topic.clone()))
}
