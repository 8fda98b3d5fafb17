//! Requests as bytes: a node passes on to the controller what only the controller decides.
//!
//! A request is its format (u8), its kind (u8), and its fields.
//!
//! The client's request is not passed on whole, as in Kafka's Envelope. Its answer needs the
//! addresses of the client's listener, and must wait until the asked node has the new metadata.

use bytes::Bytes;
use chronik_model::codec::NoneAs;
use chronik_model::gap::Gap;
use chronik_model::tier::Recovery;
use chronik_model::{BrokerEpoch, Form, Level, fields};

use crate::codec::metadata::{self, OwnDialect};
use crate::codec::{DecodeError, decode_message, encode_message};
use crate::level::RaiseLevel;
use crate::logins::requests::LoginRequest;
use crate::moves::requests::{ElectLeaders, Reassign};
use crate::request::{
    AllocateProducerIds, AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource,
    ControllerRequest, CreatePartitions, CreateTopics, DeleteTopics, NewPartitions, NewTopic,
    RegisterBroker, ResourceChanges, TopicRef,
};
use crate::tiers::TierRequest;

fields! { metadata:
    enum ControllerRequest {
        1 => RegisterBroker(request),
        2 => CreateTopics(request),
        3 => DeleteTopics(request),
        4 => CreatePartitions(request),
        // A request without an origin has the kind that controllers of earlier versions know.
        5 => AlterConfigs(AlterConfigs {
            origin: ChangeOrigin { user: None, reverts: None }, resources, incremental, validate_only
        }) as [resources, incremental, validate_only],
        6 => AllocateProducerIds(request),
        10 => UnregisterBroker(node_id),
        11 => DescribeQuorum,
        15 => Reassign(request),
        16 => ElectLeaders(request),
        20 => BeginRestore(topics, restore),
        21 => FinishRestore(topics),
        30 => AlterConfigs(request),
        40 => Acls(request),
        45 => Login(LoginRequest::AlterUsers(changes, random)) as [changes, random],
        46 => Login(LoginRequest::Bootstrap(name, credentials, random)) as [name, credentials, random],
        47 => Login(LoginRequest::CreateToken(token)) as [token],
        48 => Login(LoginRequest::ChangeToken { fingerprint, by, expiry_ms }) as [fingerprint, by, expiry_ms],
        53 => AlterQuotas(changes, None) as [changes],
        75 => AlterQuotas(changes, Some(user)) as [changes, user],
        57 => SetTransactionVersion(version),
        58 => RaiseLevel(request),
        62 => Table(topic_id, change) as [topic_id, change with OwnDialect],
        63 => FlushTables(topics),
        70 => Load(report) as [report with OwnDialect],
        71 => Rates,
        59 => Turn(request),
        60 => Mirror(change) as [change with OwnDialect],
        61 => Tier(request) as [request with OwnDialect];
        each uses Form::Question
    }

    struct RegisterBroker {
        node_id, cluster_id, incarnation, endpoints, rack, directory, stopped_epoch with NoneAs(BrokerEpoch(-1)),
    }
    struct AllocateProducerIds { node_id, count }
    struct RaiseLevel { level, transaction_version, validate_only }

    struct CreateTopics { topics, validate_only }
    struct NewTopic { name, partitions, replication_factor, assignments, configs }
    struct DeleteTopics { topics }
    enum TopicRef { 0 => Name(name), 1 => Id(topic_id) }
    struct CreatePartitions { topics, validate_only }
    struct NewPartitions { name, new_total, assignments }
    struct Reassign { partitions, may_change_factor, throttle with NoneAs(0) }
    struct ElectLeaders { partitions, is_unclean }

    struct AlterConfigs { origin, resources, incremental, validate_only }
    struct ChangeOrigin { user, reverts }
    struct ResourceChanges { resource, changes }
    enum ConfigResource {
        0 => Topic(name),
        1 => Broker(Some(node_id)) as [node_id],
        2 => Broker(None) as [],
        3 => Group(group_id),
        4 => Subscription(name),
        5 => Team(name) uses Form::Field("team"),
        6 => Quota(entity) uses Form::Field("quota history"),
    }
    struct ConfigChange { key, op, value }
    // Kafka's numbers.
    enum ConfigOp { 0 => Set, 1 => Delete, 2 => Append, 3 => Subtract }
}

impl ControllerRequest {
    /// The bytes from which [`ControllerRequest::decode`] makes an equal request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode_message(self).bytes
    }

    /// The level that its receiver must know.
    #[must_use]
    pub fn level(&self) -> Level {
        let level = encode_message(self).level;
        // The dialect of tiered storage knows no levels.
        if let Self::Tier(TierRequest::Recover(Recovery::Gaps(_)) | TierRequest::Skipped { .. }) =
            self
        {
            return level.max(Gap::FORM.level());
        }
        level
    }

    /// The request that was encoded. Its names and numbers are not checked: handlers do that.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes)
    }
}
