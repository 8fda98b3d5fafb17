//! What is asked about share groups, what is answered, and what a group orders from the state coordinators.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};

use crate::group::response::{AssignedTopic, ConsumerHeartbeatResponse};
use crate::machine::Appends;

/// What one share group is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareGroupRequest {
    /// ShareGroupHeartbeat.
    Heartbeat(ShareHeartbeat),
    /// The connection on which this member has sent its last heartbeat is closed. Nobody reads the answer.
    HangUp(String),
    /// ShareGroupDescribe.
    Describe,
    /// DescribeShareGroupOffsets, of these partitions or of all.
    DescribeOffsets(Option<Vec<TopicPartition>>),
    /// AlterShareGroupOffsets.
    AlterOffsets(Vec<(TopicPartition, ShareStart)>),
    /// DeleteShareGroupOffsets.
    DeleteOffsets(Vec<TopicId>),
}

impl ShareGroupRequest {
    /// See [`Appends`].
    pub(crate) const fn appends(&self) -> Appends {
        match self {
            Self::Heartbeat(beat) if beat.member_epoch != 0 => Appends::Little,
            Self::Heartbeat(_) | Self::AlterOffsets(_) | Self::DeleteOffsets(_) => Appends::Records,
            Self::HangUp(_) | Self::Describe | Self::DescribeOffsets(_) => Appends::Nothing,
        }
    }
}

/// ShareGroupHeartbeat. `None` means unchanged since the last heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareHeartbeat {
    /// Made by the client.
    pub member_id: String,
    /// 0 joins, -1 leaves, others are the member's epoch.
    pub member_epoch: i32,
    /// Rack of the consumer.
    pub rack_id: Option<String>,
    /// Topics by name.
    pub subscribed_topic_names: Option<Vec<String>>,
    /// Client id of the request, or empty.
    pub client_id: String,
    /// Address of the client ("/127.0.0.1").
    pub client_host: String,
}

/// The state with which a share-partition begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareStart {
    /// `None` leaves it to `share.auto.offset.reset`.
    pub offset: Option<Offset>,
    /// Ranges of records behind it, as the state coordinator reads them. Only a restore has any.
    pub ranges: Bytes,
}

/// The answer to a [`ShareGroupRequest`]. A refusal has a code and a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareGroupResponse {
    /// ShareGroupHeartbeat.
    Heartbeat(Result<ConsumerHeartbeatResponse, (ErrorCode, String)>),
    /// ShareGroupDescribe.
    Describe(Result<ShareDescription, (ErrorCode, String)>),
    /// DescribeShareGroupOffsets. Partitions that the group does not know are left out.
    Offsets(BTreeMap<TopicPartition, SharePosition>),
    /// Offsets are altered or deleted: one code for each entry of the request.
    Changed(Result<Vec<ErrorCode>, (ErrorCode, String)>),
}

/// ShareGroupDescribe of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareDescription {
    /// "Empty" or "Stable".
    pub state: &'static str,
    /// Epoch of the group.
    pub group_epoch: i32,
    /// Epoch of the target assignment.
    pub assignment_epoch: i32,
    /// The assignor.
    pub assignor: &'static str,
    /// Everyone.
    pub members: Vec<ShareMemberDescription>,
}

/// A member in ShareGroupDescribe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareMemberDescription {
    /// Member id.
    pub member_id: String,
    /// Rack.
    pub rack_id: Option<String>,
    /// Epoch.
    pub member_epoch: i32,
    /// Client id.
    pub client_id: String,
    /// Address.
    pub client_host: String,
    /// Topics by name.
    pub subscribed_topic_names: Vec<String>,
    /// What it may fetch from.
    pub assignment: Vec<AssignedTopic>,
}

/// How far a group has come in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharePosition {
    /// The first unfinished offset; `None` until the group has fetched.
    pub start_offset: Option<Offset>,
    /// Of the newest leader that has read or written the state.
    pub leader_epoch: LeaderEpoch,
    /// Unfinished offsets below the high watermark, or why the leader has not named that. `None` without a start offset.
    pub lag: Option<Result<i64, ErrorCode>>,
    /// Its waiting and lost records. The former are not in `lag`, even if they are due.
    pub summary: chronik_model::ShareSummary,
    /// What a redrive can bring back without dead letters.
    pub given_up: chronik_model::GivenUpSpans,
}

/// What a group wants from the state coordinator of one partition. It may leave when the group's records are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateOrder {
    /// The group.
    pub group_id: Arc<str>,
    /// The partition.
    pub partition: TopicPartition,
    /// What is to be done.
    pub action: StateAction,
}

/// The content of a [`StateOrder`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateAction {
    /// Change the state, in place of any earlier change. The host repeats that until it ends.
    Change(Intention),
    /// Find the [`SharePosition`]. A later order has a higher number.
    Look(u64),
}

/// A change of state that is written down, and not confirmed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intention {
    /// Higher than that of each earlier intention, also of a deleted group with the same id.
    pub state_epoch: i32,
    /// The new state; `None` deletes the state.
    pub start: Option<ShareStart>,
}
