//! Handlers against a real controller, with requests and replies of the generated structs.

mod access;
mod configs;
mod coordinator;
mod describing;
mod failover;
mod farewell;
mod features;
mod forwarding;
mod groups;
mod heirs;
mod listeners;
mod logins;
mod markers;
mod offsets;
mod partitions;
mod refusals;
mod replicated;
mod rights;
mod suspects;
mod topics;
mod transactions;
mod txn_offsets;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{
    Controller, ControllerConfig, ControllerInput, ControllerOutput, ControllerReply,
    ControllerRequest, ControllerSettings, CreateTopics, DeleteTopics, Endpoint, FailoverSettings,
    IncarnationId, MetadataDelta, NewTopic, Recovered, RegisterBroker, SnapshotPolicy,
};
use chronik_model::{
    ErrorCode, LeaderEpoch, NodeId, Now, Offset, ProducerEpoch, ProducerId, TopicId,
};
use chronik_protocol::messages::{
    Decodable, Encodable, StrBytes, TopicName, decode_response, encode_body, encode_request,
};
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_storage::log::producers::ProducerSummary;

use super::access::Trail;
use super::{Context, HandlerError, Outcome, Request, TABLE, Way};
use crate::config_validator::RegistryValidator;
use crate::loggers::{LogLevel, LoggerChange, Loggers};
use crate::messages::{Client, PartitionAnswer, PartitionOp, VolumeBytes};
use crate::view::{ClusterView, Identity, ViewBuilder};

const CORRELATION_ID: i32 = 4711;
const NEW_PRODUCER_ID: i64 = 5000;
const VOLUME: VolumeBytes = VolumeBytes {
    total: 3_000_000,
    usable: 1_000_000,
};

/// This life of every broker.
const INCARNATION: IncarnationId = IncarnationId([9; 16]);

/// Place of the listener that most requests come in on among [`endpoints`].
const CLIENTS: usize = 1;

/// What a broker registers, in the order of its listeners. Only broker 1 has the last one.
fn endpoints(id: u16, host: &str) -> Vec<Endpoint> {
    let endpoint = |listener: &str, port| Endpoint {
        listener: listener.to_owned(),
        host: host.to_owned(),
        port,
    };
    let mut all = vec![
        endpoint("INTERNAL", 8000 + id),
        endpoint("CLIENTS", 9000 + id),
    ];
    if id == 1 {
        all.push(endpoint("LONELY", 7001));
    }
    all
}

/// Brokers 1 and 2, of which 1 is this one and has the controller.
pub(crate) struct Cluster {
    controller: Controller,
    views: ViewBuilder,
    pub(crate) view: Arc<ClusterView>,
    identity: Identity,
    /// What requests have changed of [`LOGGERS`].
    new_levels: Vec<LoggerChange>,
    replies: BTreeMap<u64, ControllerReply>,
    /// The controller says this whatever it is asked.
    canned: Option<ControllerReply>,
}

impl Cluster {
    pub(crate) fn new(settings: &[(&str, &str)]) -> Self {
        Self::with(settings, None)
    }

    fn with(settings: &[(&str, &str)], failover: Option<FailoverSettings>) -> Self {
        let node_id = NodeId(1);
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let settings = Arc::new(settings.iter().map(pair).collect());
        let initial_level = crate::controller_settings(&settings).initial_level;
        let config = ControllerConfig {
            node_id,
            voters: vec![node_id],
            directory: None,
            cluster_id: "test-cluster".to_owned(),
            seed: 7,
            settings: ControllerSettings {
                num_partitions: 2,
                initial_level,
                failover,
                ..ControllerSettings::default()
            },
            validator: Box::new(RegistryValidator::default()),
            snapshots: SnapshotPolicy::default(),
        };
        let mut out = Vec::new();
        let controller = Controller::open(config, Recovered::default(), &mut out).unwrap();
        let mut views = ViewBuilder::new(node_id, INCARNATION, settings);
        let view = views.build(Arc::clone(controller.image()), &MetadataDelta::default());
        let identity = Identity {
            node_id,
            cluster_id: "test-cluster".to_owned(),
            listeners: endpoints(1, "one.test"),
            rack: Some("left".to_owned()),
            nodes: 2,
        };
        let replies = BTreeMap::new();
        let mut cluster = Self {
            controller,
            views,
            view,
            identity,
            new_levels: Vec::new(),
            replies,
            canned: None,
        };
        cluster.carry_out(out);
        cluster.register(1, "one.test");
        cluster.register(2, "two.test");
        cluster
    }

    fn register(&mut self, id: u16, host: &str) {
        self.send(ControllerRequest::RegisterBroker(RegisterBroker {
            node_id: NodeId(i32::from(id)),
            cluster_id: "test-cluster".to_owned(),
            incarnation: INCARNATION,
            endpoints: endpoints(id, host),
            rack: None,
            directory: None,
            stopped_epoch: None,
        }));
    }

    /// A topic with one partition led by each of `leaders`.
    pub(crate) fn create(
        &mut self,
        name: &str,
        leaders: &[i32],
        configs: &[(&str, &str)],
    ) -> TopicId {
        let replicas: Vec<_> = leaders.iter().map(std::slice::from_ref).collect();
        self.create_on(name, &replicas, configs)
    }

    /// A topic with one partition on each list of `replicas`, led by the first.
    pub(crate) fn create_on(
        &mut self,
        name: &str,
        replicas: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> TopicId {
        let assignments = (0..).map(chronik_model::PartitionIndex).zip(replicas);
        let assignments =
            assignments.map(|(index, ids)| (index, ids.iter().copied().map(NodeId).collect()));
        let config = |(key, value): &(&str, &str)| ((*key).to_owned(), Some((*value).to_owned()));
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: configs.iter().map(config).collect(),
        };
        let topics = vec![topic];
        self.send(ControllerRequest::CreateTopics(CreateTopics {
            topics,
            validate_only: false,
        }));
        self.view.image.topic_by_name(name).unwrap().id
    }

    pub(crate) fn delete(&mut self, topic_id: TopicId) {
        let topics = vec![chronik_controller::TopicRef::Id(topic_id)];
        self.send(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
    }

    fn ask(&mut self, request: ControllerRequest) -> ControllerReply {
        self.replies.clear();
        self.send(request);
        self.replies.remove(&1).unwrap()
    }

    fn send(&mut self, request: ControllerRequest) {
        self.tell(ControllerInput::Request { ticket: 1, request });
    }

    fn tell(&mut self, input: ControllerInput) {
        let mut out = Vec::new();
        self.controller.step(Now::default(), input, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, mut todo: Vec<ControllerOutput>) {
        while !todo.is_empty() {
            let mut more = Vec::new();
            for output in todo {
                self.carry_out_one(output, &mut more);
            }
            todo = more;
        }
    }

    fn carry_out_one(&mut self, output: ControllerOutput, more: &mut Vec<ControllerOutput>) {
        match output {
            ControllerOutput::Persist { sequence, .. } => {
                let persisted = ControllerInput::Persisted { sequence };
                self.controller.step(Now::default(), persisted, more);
            }
            ControllerOutput::Publish { image, delta } => {
                self.view = self.views.build(image, &delta);
            }
            ControllerOutput::Reply { ticket, reply, .. } => {
                self.replies.insert(ticket, reply);
            }
            ControllerOutput::Snapshot(_)
            | ControllerOutput::TruncateBefore { .. }
            | ControllerOutput::Send(_)
            | ControllerOutput::Halt { .. } => panic!("{output:?}"),
        }
    }

    /// Sends a request through the table and whatever its handler wants done, and reads the reply.
    fn call<Q: Encodable, A: Decodable>(&mut self, key: ApiKey, version: i16, request: &Q) -> A {
        let header = RequestHeader {
            api_key: key.code(),
            api_version: version,
            correlation_id: CORRELATION_ID,
            client_id: None,
        };
        let sent = encode_request(&header, request).unwrap().slice(4..);
        let (_, body) = RequestHeader::decode(&sent).unwrap();
        let outcome = handle(&self.view, &self.identity, key, version, &body);
        let frame = self.finish(outcome).unwrap();
        read_reply(&frame, key, version)
    }

    /// Sends a request that asks partitions, which answer this.
    fn call_with<Q: Encodable, A: Decodable>(
        &self,
        key: ApiKey,
        version: i16,
        request: &Q,
        answers: Vec<PartitionAnswer>,
    ) -> A {
        let body = encode_body(version, request).unwrap();
        let outcome = handle(&self.view, &self.identity, key, version, &body);
        let (Outcome::Partitions(_, after)
        | Outcome::PartitionsAndVolume(_, after)
        | Outcome::Groups(_, after)) = outcome
        else {
            panic!("nobody is asked")
        };
        let frame = after(&context(&self.view, &self.identity), answers).unwrap();
        read_reply(&frame, key, version)
    }

    fn finish(&mut self, outcome: Outcome) -> Result<Bytes, HandlerError> {
        match outcome {
            Outcome::Reply(frame) => Ok(frame),
            Outcome::Controller(request, after) => {
                let reply = self.canned.clone().unwrap_or_else(|| self.ask(request));
                after(&context(&self.view, &self.identity), reply)
            }
            Outcome::Partitions(ops, after) => {
                assert!(!ops.is_empty(), "nobody would finish the reply");
                let answers = ops
                    .iter()
                    .map(|(_, op)| partition_answer(op.clone()))
                    .collect();
                after(&context(&self.view, &self.identity), answers)
            }
            Outcome::PartitionsAndVolume(ops, after) => {
                let answers = ops.iter().map(|(_, op)| partition_answer(op.clone()));
                let volume = PartitionAnswer::Volume(VOLUME);
                let answers = answers.chain([volume]).collect();
                after(&context(&self.view, &self.identity), answers)
            }
            Outcome::Groups(requests, after) => {
                assert!(!requests.is_empty(), "nobody would finish the reply");
                let answers = requests.into_iter().map(|(_, request)| {
                    PartitionAnswer::Group(Box::new(coordinator::answer(*request)))
                });
                after(&context(&self.view, &self.identity), answers.collect())
            }
            Outcome::Transactions(requests, after) => {
                let answers = requests.iter().map(|_| transactions::answer());
                after(&context(&self.view, &self.identity), answers.collect())
            }
            Outcome::Status(after) | Outcome::Search(_, after) => {
                after(&context(&self.view, &self.identity), Vec::new())
            }
            Outcome::Random(then) => self.finish(then([7; 16])),
            Outcome::ProducerId(after) => after(Ok(NEW_PRODUCER_ID)),
            Outcome::Loggers(changes, then) => {
                self.new_levels.extend(changes);
                self.finish(*then)
            }
        }
    }
}

static NOBODY: std::sync::LazyLock<Client> =
    std::sync::LazyLock::new(|| Client::anonymous(CLIENTS, "127.0.0.1"));

/// Levels of this broker's log.
static LOGGERS: std::sync::LazyLock<Loggers> = std::sync::LazyLock::new(|| {
    let own = [("journal", Some(LogLevel::Warn)), ("store", None)];
    let own = own.map(|(name, level)| (name.to_owned(), level));
    Loggers::new(LogLevel::Info, own.into())
});

fn context<'a>(view: &'a ClusterView, identity: &'a Identity) -> Context<'a> {
    Context {
        view,
        identity,
        loggers: &LOGGERS,
        client: &NOBODY,
        trail: Trail::default(),
        departed: &[],
        refusals: &[],
        now: Now::default(),
    }
}

fn handle(
    view: &ClusterView,
    identity: &Identity,
    key: ApiKey,
    version: i16,
    body: &Bytes,
) -> Outcome {
    let row = super::find(key.code()).unwrap();
    let request = Request {
        api_key: key,
        version,
        correlation_id: CORRELATION_ID,
        client_id: Some("test"),
        body,
    };
    let Way::Handler(handler) = row.way else {
        panic!("{key:?} is a part of the frontend");
    };
    let audit = super::access::Audit::default();
    let context = Context {
        // With its API, a right that the row lacks is found.
        trail: audit.trail(Some(key)),
        ..context(view, identity)
    };
    super::serve((row, handler), &context, &request).unwrap()
}

/// What partitions say: the echo of the question.
fn partition_answer(op: PartitionOp) -> PartitionAnswer {
    match op {
        PartitionOp::ListOffset { timestamp, .. } => PartitionAnswer::Offset {
            offset: Offset(100 + timestamp),
            timestamp_ms: timestamp,
            leader_epoch: LeaderEpoch(3),
        },
        PartitionOp::DeleteRecords { before: Offset(-1) } => PartitionAnswer::LogStart(Offset(77)),
        PartitionOp::DeleteRecords { before } => PartitionAnswer::LogStart(before),
        PartitionOp::EpochEnd { epoch, .. } if epoch.0 < 0 => PartitionAnswer::EpochEnd(None),
        PartitionOp::EpochEnd { epoch, .. } => {
            let end = Offset(10 * i64::from(epoch.0));
            PartitionAnswer::EpochEnd(Some((epoch, end)))
        }
        PartitionOp::Restore(batches) => PartitionAnswer::LogEnd(batches.at),
        PartitionOp::PreviewRetention(_) => PartitionAnswer::Failed(ErrorCode::NotLeaderOrFollower),
        PartitionOp::WriteMarker(_) => PartitionAnswer::LogEnd(Offset(1)),
        PartitionOp::Size => PartitionAnswer::Size(1000),
        PartitionOp::Producers => PartitionAnswer::Producers(vec![ProducerSummary {
            producer_id: ProducerId(77),
            epoch: ProducerEpoch(3),
            last_sequence: 41,
            last_timestamp_ms: 1234,
            coordinator_epoch: -1,
            transaction_start: None,
        }]),
    }
}

/// Reads a whole reply frame.
fn read_reply<A: Decodable>(frame: &Bytes, key: ApiKey, version: i16) -> A {
    let size: [u8; 4] = frame[..4].try_into().unwrap();
    assert_eq!(
        usize::try_from(i32::from_be_bytes(size)).unwrap(),
        frame.len() - 4
    );
    let (correlation_id, response) =
        decode_response(&frame.slice(4..), key.code(), version).unwrap();
    assert_eq!(correlation_id, CORRELATION_ID);
    response
}

/// The versions of an API that are served.
fn versions(key: ApiKey) -> std::ops::RangeInclusive<i16> {
    let row = TABLE.iter().find(|row| row.key == key).unwrap();
    row.min_version..=row.max_version
}

fn name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

const NONE: i16 = ErrorCode::None.code();
const INVALID_REQUEST: i16 = ErrorCode::InvalidRequest.code();
const UNKNOWN_TOPIC: i16 = ErrorCode::UnknownTopicOrPartition.code();
