//! The registry's topic, through a connection within the process. The node forwards each request to whoever must answer it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::{
    BrokerAddress, Client, ClientError, EARLIEST, Fetched, Isolation, LogMark, Login, Reader,
    Target, Unanswered, calls, offsets_at_once, wire_group,
};
use chronik_http::Node;
use chronik_model::{ErrorCode, Offset, PartitionIndex, Principal, TopicName};
use chronik_node::{ApiKey, ClusterView, OFFSETS_TOPIC};
use chronik_protocol::messages::DescribeGroupsRequest;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::registry::{Append, End, EndAnswer, Field, RegistryRequest};
use chronik_registry::{Appended, Log, Read};

/// The body of a Registry request, for a client.
pub(crate) type Asked = OwnRequest<{ ApiKey::Registry.code() }>;

/// A leader that takes longer for one request counts as silent.
const TIMEOUT: Duration = Duration::from_secs(3);
const CLIENT_ID: &str = "chronik-registry";
/// Confluent's registry and Karapace elect their writer in this group.
const GROUP_OF_OTHERS: &str = "schema-registry";
const PARTITION: PartitionIndex = PartitionIndex(0);
const READER: Reader = Reader {
    isolation: Isolation::ReadUncommitted,
    max_bytes: 1 << 20,
    wait: Duration::from_millis(500),
};
/// An answered id outlives a power cut and an election, whatever the cluster's defaults are.
const SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("flush.messages", "1"),
    ("unclean.leader.election.enable", "false"),
];

/// One thread's way to the topic.
#[derive(Debug)]
pub(crate) struct Topic {
    node: Arc<dyn Node>,
    client: Client,
}

impl Topic {
    pub(crate) fn new(node: &Arc<dyn Node>, is_cluster: bool) -> Self {
        let own = chronik_node::Client {
            principal: Principal::REGISTRY,
            is_confined: is_cluster,
            ..chronik_node::Client::anonymous(0, CLIENT_ID)
        };
        let dialled = Arc::clone(node);
        let login = Login::default().through(move || dialled.connect(own.clone()));
        Self {
            node: Arc::clone(node),
            client: client_inside(login.named(CLIENT_ID), TIMEOUT),
        }
    }

    /// How long compaction leaves a tombstone in the log.
    pub(crate) fn tombstones_last(&self) -> Option<Duration> {
        let view = self.node.view()?;
        let topic = view.image.topic_by_name(view.registry_topic())?;
        let ms = view.topic_config(topic.id).delete_retention_ms;
        ms.try_into().ok().map(Duration::from_millis)
    }

    fn view(&self) -> Result<(Arc<ClusterView>, TopicName), String> {
        let view = self.node.view().ok_or("this node has no metadata yet")?;
        let name = TopicName::new(view.registry_topic()).map_err(|it| it.to_string())?;
        Ok((view, name))
    }

    fn ask(&mut self, request: &RegistryRequest) -> Result<EndAnswer, String> {
        let request: Asked = OwnRequest(request.encode());
        let answer = self.client.call(Target::Any, &request).map_err(reason)?;
        EndAnswer::decode(&answer.0).map_err(|it| it.to_string())
    }

    fn has_other_registry(&mut self, view: &ClusterView) -> Result<bool, String> {
        if view.image.topic_by_name(OFFSETS_TOPIC).is_none() {
            return Ok(false);
        }
        let request =
            DescribeGroupsRequest::default().with_groups(vec![wire_group(GROUP_OF_OTHERS)]);
        let answer = self.client.call(Target::Any, &request).map_err(reason)?;
        let group = answer.groups.first().ok_or("no coordinator answers")?;
        match ErrorCode::from_code(group.error_code) {
            Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => Ok(!group.members.is_empty()),
            Some(_) | None => Err(refused(
                &format!("the coordinator of group {GROUP_OF_OTHERS}"),
                group.error_code,
            )),
        }
    }
}

impl Log for Topic {
    fn end(&mut self) -> Result<Option<End>, String> {
        let (view, name) = self.view()?;
        let topic = view.image.topic_by_name(name.as_str());
        match self.ask(&RegistryRequest::End)? {
            Ok(end) => Ok(Some(end)),
            Err(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            Err(_) if topic.is_some_and(|it| it.is_restoring()) => Err(format!(
                "the topic {name} is being restored: let chronik backup restore finish"
            )),
            Err(code) => Err(refused(LEADER, code.code())),
        }
    }

    fn read(&mut self, from: Offset) -> Result<Read, String> {
        let (name, client) = (self.view()?.1, &mut self.client);
        match READER
            .read(client, Target::Any, &name, (PARTITION, from))
            .map_err(reason)?
        {
            Some(Fetched::Batches { bytes, .. }) => Ok(Read::Batches(bytes)),
            None => Ok(Read::Batches(Bytes::new())),
            Some(Fetched::Refused(code)) => Err(refused(LEADER, code)),
            Some(Fetched::OutOfRange) => {
                let asked = [((name, PARTITION), Target::Any)];
                let told = offsets_at_once(client, &asked, &[LogMark::uncommitted(EARLIEST)]).pop();
                match told.expect("one partition was asked for") {
                    Ok(mut start) => Ok(Read::StartsAt(start.pop().ok_or("no leader answers")?)),
                    Err(Unanswered::Refused(code)) => Err(refused(LEADER, code)),
                    Err(Unanswered::Failed(error)) => Err(reason(error)),
                }
            }
        }
    }

    fn obstacle(&mut self) -> Result<Option<String>, String> {
        let (view, name) = self.view()?;
        let why = view.image.topic_by_name(name.as_str()).and_then(|topic| {
            let config = view.topic_config(topic.id);
            if topic.is_mirrored() {
                Some(format!("A mirror fills the topic {name}: write to the registry of its source, or promote the topic"))
            } else if view.image.attachment(topic.id).is_some() {
                Some(format!("The topic {name} is attached to the bucket of another cluster: write to the registry there"))
            } else if topic.is_fenced {
                Some(format!("The topic {name} has moved to another cluster: write to the registry there"))
            } else if topic.partitions.len() != 1 {
                Some(format!("The topic {name} must have one partition: delete it, or name another in registry.topic"))
            } else if config.cleanup_delete || !config.cleanup_compact {
                Some(format!("Retention would delete schemas: run chronik config set --topic {name} cleanup.policy=compact"))
            } else {
                None
            }
        });
        if why.is_some() || !self.has_other_registry(&view)? {
            return Ok(why);
        }
        Ok(Some(format!(
            "Another registry owns the topic {name}, as the group {GROUP_OF_OTHERS} has members: write there, or stop it"
        )))
    }

    /// It has as many replicas as `__consumer_offsets`.
    fn create(&mut self) -> Result<(), String> {
        let (view, name) = self.view()?;
        let brokers = view.listed_brokers().unwrap_or_else(|| view.voters.len());
        let wanted = view.broker.groups.offsets_topic_replication_factor;
        let replicas = Some(wanted.min(brokers.try_into().unwrap_or(i16::MAX)));
        let topic = calls::TopicLayout {
            name: &name,
            partitions: Some(1),
            replicas,
            configs: SETTINGS.to_vec(),
        };
        let call = calls::create_topics(&[topic], self.client.broker_timeout_ms());
        let mut answers = self.client.call(Target::Any, &call).map_err(reason)?;
        match answers.pop().ok_or("no controller answers")? {
            (name, Err(error)) if !error.is(ErrorCode::TopicAlreadyExists) => {
                let why = error.message.as_deref().unwrap_or("the controller refuses");
                Err(format!("the topic {name} can not be created: {why}"))
            }
            _ => Ok(()),
        }
    }

    fn append(&mut self, at: End, batch: Bytes) -> Result<Appended, String> {
        match self.ask(&RegistryRequest::Append(Append { at, batch }))? {
            Ok(_) => Ok(Appended::Yes),
            Err(ErrorCode::OffsetOutOfRange) => Ok(Appended::TooLate),
            Err(ErrorCode::MessageTooLarge) => Ok(Appended::TooLarge),
            Err(code) => Err(refused(LEADER, code.code())),
        }
    }
}

/// A client whose login makes its connections.
pub(crate) fn client_inside(login: Login, timeout: Duration) -> Client {
    let host = "this-node".to_owned();
    Client::for_brokers(vec![BrokerAddress { host, port: 0 }], timeout).with_login(login)
}

const LEADER: &str = "the partition of the registry";

fn refused(who: &str, code: i16) -> String {
    let name = ErrorCode::from_code(code).map_or("an unknown error", ErrorCode::name);
    format!("{who} answers {name}")
}

/// Without the advice for a command line.
fn reason(error: ClientError) -> String {
    if let ClientError::TimedOut { api, seconds, .. } = error {
        return format!("no leader has answered {api} within {seconds} s");
    }
    chronik_http::Problem::from(error).detail
}
