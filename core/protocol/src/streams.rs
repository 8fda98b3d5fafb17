//! StreamsGroupHeartbeat (API 88) and StreamsGroupDescribe (API 89), in versions 0 and 1 (KIP-1071). The generated structs have
//! neither. The parts of the messages are in [`chronik_model::streams`].

use bytes::{Bytes, BytesMut};
use chronik_model::codec::kafka::{self, Limit, Reader, Writer};
use chronik_model::codec::{Decode, Encode};
use chronik_model::streams::{
    DescribedGroup, EndpointPartitions, HeartbeatReply, Numbered, Roles, Status,
};
use chronik_model::{ErrorCode, fields};

use crate::ApiKey;
use crate::api::{Api, Versions};
use crate::schema::{self, messages};
use crate::wire::{MAX_PARTITIONS, WireError};

/// Kafka's defaults for warm-up tasks. Members are told them, although they get no such tasks.
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;

/// The body of a message in version 0.
#[must_use]
pub fn encode(message: &impl for<'a> Encode<Writer<'a>>) -> BytesMut {
    schema::encode(message, 0)
}

/// Reads the body of a message in version 0. Bytes behind its end are passed over.
///
/// # Errors
/// The first malformed field, or more than [`MAX_PARTITIONS`] elements in all lists together.
pub fn decode<T: for<'a> Decode<Reader<'a>>>(body: &Bytes) -> Result<T, WireError> {
    schema::decode(body, 0)
}

/// The answer to a [`chronik_model::streams::Heartbeat`]: a reply, or an error with its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatResponse {
    throttle_time_ms: i32,
    error: ErrorCode,
    message: Option<String>,
    member_id: String,
    member_epoch: i32,
    heartbeat_interval_ms: i32,
    /// Kafka leaves it at 0.
    legacy_recovery_lag: i32,
    task_offset_interval_ms: i32,
    acceptable_recovery_lag: i64,
    statuses: Option<Vec<(i8, String)>>,
    active: Option<Numbered>,
    standby: Option<Numbered>,
    warmup: Option<Numbered>,
    wants_description: bool,
    endpoint_epoch: i32,
    endpoints: Option<Vec<EndpointPartitions>>,
}

impl HeartbeatResponse {
    /// An empty message is sent as null.
    #[must_use]
    pub fn new(answer: Result<HeartbeatReply, (ErrorCode, String)>) -> Self {
        let (reply, (error, message)) = match answer {
            Ok(reply) => (reply, (ErrorCode::None, String::new())),
            Err(refusal) => (HeartbeatReply::default(), refusal),
        };
        let (active, standby, warmup) = match reply.tasks {
            Some(tasks) => (Some(tasks.active), Some(tasks.standby), Some(tasks.warmup)),
            None => (None, None, None),
        };
        let is_member = reply.member_epoch > 0;
        let statuses = reply.statuses.into_iter();
        Self {
            throttle_time_ms: 0,
            error,
            message: Some(message).filter(|it| !it.is_empty()),
            member_id: reply.member_id,
            member_epoch: reply.member_epoch,
            heartbeat_interval_ms: reply.heartbeat_interval_ms,
            legacy_recovery_lag: 0,
            task_offset_interval_ms: if is_member {
                TASK_OFFSET_INTERVAL_MS
            } else {
                0
            },
            acceptable_recovery_lag: if is_member {
                ACCEPTABLE_RECOVERY_LAG
            } else {
                -1
            },
            statuses: Some(statuses.map(|(status, text)| (status.0, text)).collect()),
            active,
            standby,
            warmup,
            wants_description: false,
            endpoint_epoch: reply.endpoint_epoch,
            endpoints: reply.endpoints,
        }
    }

    /// The body.
    #[must_use]
    pub fn encode(&self, version: i16) -> BytesMut {
        schema::encode(self, version)
    }

    /// What [`Self::new`] was given.
    ///
    /// # Errors
    /// The heartbeat was refused.
    pub fn into_answer(self) -> Result<HeartbeatReply, (ErrorCode, String)> {
        if !self.error.is_none() {
            return Err((self.error, self.message.unwrap_or_default()));
        }
        let statuses = self.statuses.into_iter().flatten();
        Ok(HeartbeatReply {
            member_id: self.member_id,
            member_epoch: self.member_epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms,
            statuses: statuses.map(|(code, text)| (Status(code), text)).collect(),
            tasks: self.active.map(|active| Roles {
                active,
                standby: self.standby.unwrap_or_default(),
                warmup: self.warmup.unwrap_or_default(),
            }),
            endpoint_epoch: self.endpoint_epoch,
            endpoints: self.endpoints,
        })
    }
}

/// Asks for groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeRequest {
    /// Their ids.
    pub group_ids: Vec<String>,
    /// Also asks what the caller may do with each.
    pub include_authorized_operations: bool,
    /// Also asks for the descriptions of their topologies (KIP-1331).
    pub include_description: bool,
}

/// The answer to a [`DescribeRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribeResponse {
    /// The delay that a quota asks for, in ms.
    pub throttle_time_ms: i32,
    /// One for each id.
    pub groups: Vec<DescribedGroup>,
}

fields! { kafka:
    struct HeartbeatResponse {
        throttle_time_ms, error, message, member_id, member_epoch, heartbeat_interval_ms, legacy_recovery_lag (versions 0, else 0),
        task_offset_interval_ms, acceptable_recovery_lag (versions 1.., else -1), statuses, active, standby, warmup,
        wants_description (versions 1.., else false), endpoint_epoch, endpoints,
    }
    struct DescribeRequest { group_ids, include_authorized_operations, include_description (versions 1.., else false) }
    struct DescribeResponse { throttle_time_ms, groups }
}

messages! { DescribeRequest => DescribeResponse, 0..=1, Limit::Elements(MAX_PARTITIONS); }

impl Api for DescribeRequest {
    type Response = DescribeResponse;
    const KEY: i16 = ApiKey::StreamsGroupDescribe.code();
    const NAME: &'static str = ApiKey::StreamsGroupDescribe.name();
    const CHANGES: bool = false;
    const VERSIONS: Versions = Versions { min: 0, max: 0 };
}
