//! Handlers against a real controller, with requests and replies of the generated structs.

mod access;
mod configs;
mod coordinator;
mod describing;
mod empty_batches;
mod failover;
mod farewell;
mod features;
mod forwarding;
mod groups;
mod intake;
mod listeners;
mod logins;
mod markers;
mod offsets;
mod partitions;
mod refusals;
mod registry;
mod replicated;
mod rights;
mod schemas;
mod share_fetch;
mod staging;
mod successors;
mod suspects;
mod topics;
mod transactions;
mod txn_offsets;
mod versions;

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use chronik_controller::ControllerReply;
use chronik_messages::{
    Client, ClusterView, Identity, LogLevel, LoggerChange, Loggers, PartitionAnswer, PartitionOp,
    VolumeBytes,
};
use chronik_model::{ErrorCode, LeaderEpoch, NodeId, Now, Offset, ProducerEpoch, ProducerId};
use chronik_protocol::messages::{
    Decodable, Encodable, StrBytes, TopicName, decode_response, encode_body, encode_request,
};
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_storage::log::producers::ProducerSummary;
use chronik_test_cluster::CLIENTS;

use super::access::Trail;
use super::{Context, HandlerError, Outcome, Request, TABLE, Way};

const CORRELATION_ID: i32 = 4711;
const NEW_PRODUCER_ID: i64 = 5000;
const VOLUME: VolumeBytes = VolumeBytes {
    total: 3_000_000,
    usable: 1_000_000,
};

/// Broker 1 of [`chronik_test_cluster::Cluster`], as it answers requests.
struct Cluster {
    brokers: chronik_test_cluster::Cluster,
    /// What requests have changed of [`LOGGERS`].
    new_levels: Vec<LoggerChange>,
    /// The controller says this whatever it is asked.
    canned: Option<ControllerReply>,
}

impl Deref for Cluster {
    type Target = chronik_test_cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.brokers
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.brokers
    }
}

impl Cluster {
    fn new(settings: &[(&str, &str)]) -> Self {
        Self::of(chronik_test_cluster::Cluster::new(settings))
    }

    fn with_failover() -> Self {
        Self::of(chronik_test_cluster::Cluster::with_failover())
    }

    const fn of(brokers: chronik_test_cluster::Cluster) -> Self {
        Self {
            brokers,
            new_levels: Vec::new(),
            canned: None,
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
        | Outcome::PartitionsThenMetadata(_, after)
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
            Outcome::ControllerThen(request, then) => {
                let reply = self.canned.clone().unwrap_or_else(|| self.ask(request));
                let outcome = then(&context(&self.view, &self.identity), reply)?;
                self.finish(outcome)
            }
            Outcome::Partitions(ops, after) | Outcome::PartitionsThenMetadata(ops, after) => {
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
            Outcome::GroupThen(..) => panic!("only a frontend goes on after a group"),
            Outcome::Transactions(requests, after) => {
                let answers = requests.iter().map(|_| transactions::answer());
                after(&context(&self.view, &self.identity), answers.collect())
            }
            Outcome::ShareState(requests, after) => {
                let done = || Ok(chronik_share::state::StateResponse::Done).into();
                let answers = requests.iter().map(|_| done());
                after(&context(&self.view, &self.identity), answers.collect())
            }
            Outcome::Status(_, after)
            | Outcome::Search(_, after)
            | Outcome::Registry(_, after)
            | Outcome::RackBytes(after) => after(&context(&self.view, &self.identity), Vec::new()),
            Outcome::Telemetry(_) => panic!("only a frontend has client metrics"),
            Outcome::Random(then) => self.finish(then([7; 16])),
            Outcome::ProducerId(after) => after(Ok(NEW_PRODUCER_ID)),
            Outcome::Refusal(frame, _) => self.finish(Outcome::Reply(frame)),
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
    super::serve(row, handler, &context, &request).unwrap()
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
        PartitionOp::Mirror(_) | PartitionOp::Ends | PartitionOp::Registry(_) => {
            PartitionAnswer::Failed(ErrorCode::InvalidRequest)
        }
        PartitionOp::PreviewRetention(_)
        | PartitionOp::DescribeShare(..)
        | PartitionOp::ChangeShare(_) => PartitionAnswer::Failed(ErrorCode::NotLeaderOrFollower),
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
