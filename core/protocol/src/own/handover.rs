//! Handover (API 10009): how a mirror brings groups and transactional ids to their coordinators.
//!
//! [`Field`](chronik_model::codec::field::Field) encodes and decodes requests and answers. `List` needs Describe on the
//! cluster, the other steps Alter.

use chronik_model::codec::own::{self, LongList};
use chronik_model::{ErrorCode, Offset, ProducerEpoch, ProducerId, fields};

/// One step for one mirror. Each may be repeated without harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverRequest {
    /// The mirror's name. A restore sends [`HandoverStep::Producers`] without one, and its warrant is not looked at.
    pub mirror: String,
    /// What is to be done.
    pub step: HandoverStep,
}

/// See [`HandoverRequest::step`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandoverStep {
    /// Asks a broker for those of its groups that the mirror holds or has opened.
    List,
    /// Goes to the coordinator of these groups.
    Groups {
        /// Who may write.
        writer: Warrant,
        /// The topics that the offsets speak for. A group loses other offsets of these topics, and keeps those of others.
        topics: Vec<String>,
        /// The groups.
        groups: Vec<GroupCopy>,
    },
    /// Goes to the coordinator of these transactional ids.
    Producers {
        /// Who may write.
        writer: Warrant,
        /// The ids.
        producers: Vec<ProducerCopy>,
    },
    /// A backup asks a broker's transaction coordinators to let producers wait. It names no mirror.
    Pause {
        /// From now on. 0 ends a pause.
        duration_ms: i32,
    },
}

/// What entitles a request to write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Warrant {
    /// The version of the mirror. A coordinator that knows another answers INVALID_UPDATE_VERSION, so a late copy is harmless.
    pub version: i64,
    /// Whether idle groups and ids of this cluster give way. They do when it was the source before.
    pub replaces: bool,
}

/// A group of the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupCopy {
    /// The group.
    pub group_id: String,
    /// What is to be done with it.
    pub action: GroupAction,
    /// Its offsets, for [`GroupAction::Store`] and [`GroupAction::Open`].
    pub offsets: Vec<CopiedOffset>,
    /// When the source had the offsets that are here after this request, in ms since the Unix epoch; -1 to leave it.
    pub as_of_ms: i64,
    /// What a person should know, such as the partition that holds the offsets back. May be empty.
    pub note: String,
}

/// See [`GroupCopy::action`]. Nothing is done to a group that is opened, or that belongs to this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupAction {
    /// Members can not join here, and nobody can commit.
    Hold,
    /// Holds the group, and stores its offsets.
    Store,
    /// Stores its last offsets, and lets members join.
    Open,
    /// The source has no offsets of these topics. A held group loses them too, and is no longer held.
    Release,
}

/// A committed offset. It has no leader epoch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopiedOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Next offset to consume.
    pub offset: Offset,
    /// The client's own.
    pub metadata: String,
}

/// A transactional id of the source. Backups store its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerCopy {
    /// The id.
    pub transactional_id: String,
    /// Who has it.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// How long a transaction may be open, in ms.
    pub timeout_ms: i32,
    /// Whether its last transaction was committed; `None` if it has had none since InitProducerId.
    pub committed: Option<bool>,
    /// When that transaction began, in ms since the Unix epoch; -1 without one.
    pub started_ms: i64,
}

/// The answer to every step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HandoverResponse {
    /// Why the whole request has failed.
    pub error: Option<ErrorCode>,
    /// One for each group or id of the request, in its order; or the list.
    pub entries: Vec<HandoverEntry>,
}

/// Where a group or a transactional id stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverEntry {
    /// The group or the id.
    pub name: String,
    /// Whose it is, or why its coordinator has done nothing.
    pub standing: Result<Standing, ErrorCode>,
    /// As last told to this coordinator: see [`GroupCopy::as_of_ms`]. -1 if it is not known.
    pub as_of_ms: i64,
    /// As last told to this coordinator: see [`GroupCopy::note`].
    pub note: String,
}

/// See [`HandoverEntry::standing`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It belongs to this cluster or to another mirror, and was left alone.
    Local,
    /// A group that follows the source, or an id that was imported.
    Held,
    /// A held group that a client has tried to use in the last seconds.
    Wanted,
    /// A group that has moved here.
    Opened,
}

fields! { own:
    struct HandoverRequest { mirror, step }
    enum HandoverStep {
        0 => List,
        1 => Groups { writer, topics, groups },
        2 => Producers { writer, producers },
        3 => Pause { duration_ms },
    }
    struct Warrant { version, replaces }
    struct GroupCopy { group_id, action, offsets, as_of_ms, note }
    enum GroupAction { 0 => Hold, 1 => Store, 2 => Open, 3 => Release }
    struct CopiedOffset { topic, partition, offset, metadata }
    struct ProducerCopy {
        transactional_id, producer_id, epoch, timeout_ms, committed, started_ms,
    }
    // The list grows with the groups of a node, so only the size of the answer bounds it.
    struct HandoverResponse { error, entries with LongList }
    struct HandoverEntry { name, standing, as_of_ms, note }
    enum Standing { 0 => Local, 1 => Held, 2 => Wanted, 3 => Opened }
}

#[cfg(test)]
mod tests {
    use chronik_model::codec::field::Field;

    use super::*;

    #[test]
    fn an_answer_lists_more_groups_than_a_request_may_name() {
        let entry = HandoverEntry {
            name: String::new(),
            standing: Ok(Standing::Held),
            as_of_ms: 0,
            note: String::new(),
        };
        let answer = HandoverResponse {
            error: None,
            entries: vec![entry; 100_001],
        };
        assert!(HandoverResponse::decode(&answer.encode()).is_ok_and(|it| it == answer));
    }
}
