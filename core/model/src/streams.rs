//! The words of streams groups (KIP-1071), in the layout that requests and records share.
//!
//! An application's *topology* consists of subtopologies. A *task* is one partition of the sources of one subtopology.

use crate::codec::kafka::{self, Nullable};
use crate::codec::wire::WireError;
use crate::{ErrorCode, fields};

/// Partition numbers under a name: of a subtopology for tasks, else of a topic.
pub type Numbered = Vec<(String, Vec<i32>)>;

/// Names with their values.
pub type Pairs = Vec<(String, String)>;

/// What an application reads and writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topology {
    /// The application's own version of it.
    pub epoch: i32,
    /// Its parts.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology that other parts reach through topics only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subtopology {
    /// Unique in the topology.
    pub id: String,
    /// Topics of the user that it reads.
    pub sources: Vec<String>,
    /// Regular expressions for more of them.
    pub source_patterns: Vec<String>,
    /// Topics that keep its state.
    pub changelogs: Vec<InternalTopic>,
    /// Repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// Repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
    /// Sets of its sources that must have the same number of partitions.
    pub copartition_groups: Vec<CopartitionGroup>,
}

/// A topic that the broker creates for an application.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InternalTopic {
    /// Its name.
    pub name: String,
    /// 0 leaves the number to the broker.
    pub partitions: i32,
    /// 0 and -1 stand for the broker's default.
    pub replication_factor: i16,
    /// Its settings.
    pub configs: Pairs,
}

/// Sources that are joined, as indexes into the lists of their [`Subtopology`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    /// Into `sources`.
    pub sources: Vec<i16>,
    /// Into `source_patterns`.
    pub source_patterns: Vec<i16>,
    /// Into `repartition_sources`.
    pub repartition_sources: Vec<i16>,
}

/// Where a process answers interactive queries.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// Name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}

/// The sum of the offsets of a task's changelogs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskOffset {
    /// The task's subtopology.
    pub subtopology: String,
    /// The task's partition.
    pub partition: i32,
    /// The sum.
    pub offset: i64,
}

/// What a member says. A field that is `None` has not changed since its last heartbeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heartbeat {
    /// The application's id.
    pub group_id: String,
    /// Chosen by the member.
    pub member_id: String,
    /// 0 joins, -1 leaves, and -2 leaves for a while.
    pub member_epoch: i32,
    /// Of the endpoints that the member knows.
    pub endpoint_epoch: i32,
    /// Static membership (KIP-345).
    pub instance_id: Option<String>,
    /// Its rack.
    pub rack_id: Option<String>,
    /// Time that it may take to give up tasks, in ms; -1 if unchanged.
    pub rebalance_timeout_ms: i32,
    /// Only when it joins.
    pub topology: Option<Topology>,
    /// Tasks that it processes.
    pub active: Option<Numbered>,
    /// Tasks whose state it copies.
    pub standby: Option<Numbered>,
    /// Tasks whose state it copies before it takes them over.
    pub warmup: Option<Numbered>,
    /// The same for all threads of one instance of the application.
    pub process_id: Option<String>,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub client_tags: Option<Pairs>,
    /// How far its state is.
    pub task_offsets: Option<Vec<TaskOffset>>,
    /// How far the changelogs are.
    pub task_end_offsets: Option<Vec<TaskOffset>>,
    /// It asks all members to stop.
    pub shutdown: bool,
}

/// What keeps a member from working, although its heartbeat has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status(pub i8);

impl Status {
    /// The member has an older topology than the group.
    pub const STALE_TOPOLOGY: Self = Self(0);
    /// A source topic does not exist.
    pub const MISSING_SOURCE_TOPICS: Self = Self(1);
    /// A topic has another number of partitions than the topology needs.
    pub const INCORRECTLY_PARTITIONED_TOPICS: Self = Self(2);
    /// An internal topic does not exist yet.
    pub const MISSING_INTERNAL_TOPICS: Self = Self(3);
    /// A member has asked all to stop.
    pub const SHUTDOWN_APPLICATION: Self = Self(4);
    /// The group waits for more members.
    pub const ASSIGNMENT_DELAYED: Self = Self(5);
}

/// The partitions that can be queried at one member's endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EndpointPartitions {
    /// The endpoint.
    pub endpoint: Endpoint,
    /// Of its active tasks, by topic.
    pub active: Numbered,
    /// Of its standby tasks, by topic.
    pub standby: Numbered,
}

/// The tasks of a member, by role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roles {
    /// It processes these.
    pub active: Numbered,
    /// It copies the state of these.
    pub standby: Numbered,
    /// It copies the state of these before it takes them over.
    pub warmup: Numbered,
}

/// What a member is told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// Its id.
    pub member_id: String,
    /// Its epoch from now on.
    pub member_epoch: i32,
    /// Time until its next heartbeat, in ms.
    pub heartbeat_interval_ms: i32,
    /// All that holds now, each with a sentence for people.
    pub statuses: Vec<(Status, String)>,
    /// Its tasks, unless it knows them.
    pub tasks: Option<Roles>,
    /// Of the group's endpoints.
    pub endpoint_epoch: i32,
    /// Of all members, unless it knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
}

/// A group as StreamsGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedGroup {
    /// Why the rest is empty.
    pub error: ErrorCode,
    /// The same for people.
    pub message: Option<String>,
    /// Its id.
    pub group_id: String,
    /// `Empty`, `NotReady`, `Assigning`, `Reconciling` or `Stable`.
    pub state: String,
    /// Grows with everything that asks for a new assignment.
    pub group_epoch: i32,
    /// The group epoch that the targets were computed for.
    pub assignment_epoch: i32,
    /// The topology's epoch and its parts.
    pub topology: Option<(i32, Option<Vec<DescribedSubtopology>>)>,
    /// Its members.
    pub members: Vec<DescribedMember>,
    /// What the caller may do with it, as bits; `i32::MIN` if it has not asked.
    pub authorized_operations: i32,
    /// The caller has asked for the description of the topology (KIP-1331), and none is stored.
    pub lacks_description: bool,
    /// What assigns its tasks.
    pub assignor: Option<String>,
}

/// Adapter for a description of a topology that is null, and the status behind it: NOT_REQUESTED or NOT_STORED.
struct NoDescription;

impl NoDescription {
    fn write(self, is_lacking: &bool, out: &mut kafka::Writer<'_>) {
        out.i8(-1);
        out.i8((*is_lacking).into());
    }

    fn read(self, input: &mut kafka::Reader<'_>) -> Result<bool, WireError> {
        let _null = input.i8()?;
        Ok(input.i8()? != 0)
    }
}

impl DescribedGroup {
    /// A group of which only the id and an error are known.
    #[must_use]
    pub const fn bare(group_id: String, error: ErrorCode, message: Option<String>) -> Self {
        Self {
            error,
            message,
            group_id,
            state: String::new(),
            group_epoch: 0,
            assignment_epoch: 0,
            topology: None,
            members: Vec::new(),
            authorized_operations: i32::MIN,
            lacks_description: false,
            assignor: None,
        }
    }
}

/// A [`Subtopology`]. Once all topics exist, each internal one has its number of partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribedSubtopology {
    /// Unique in the topology.
    pub id: String,
    /// Topics of the user that it reads.
    pub sources: Vec<String>,
    /// Repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// Topics that keep its state.
    pub changelogs: Vec<InternalTopic>,
    /// Repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
}

/// A member with what it has said in its [`Heartbeat`]s.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub member_id: String,
    /// Its epoch.
    pub member_epoch: i32,
    /// Static membership (KIP-345).
    pub instance_id: Option<String>,
    /// Its rack.
    pub rack_id: Option<String>,
    /// `client.id`.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
    /// Of the topology that it has brought.
    pub topology_epoch: i32,
    /// Its process.
    pub process_id: String,
    /// `application.server`.
    pub endpoint: Option<Endpoint>,
    /// `client.tag.*`.
    pub client_tags: Pairs,
    /// How far its state is.
    pub task_offsets: Vec<TaskOffset>,
    /// How far the changelogs are.
    pub task_end_offsets: Vec<TaskOffset>,
    /// The tasks that it has been given.
    pub assignment: Roles,
    /// The tasks that it shall have.
    pub target: Roles,
    /// It speaks the classic protocol.
    pub is_classic: bool,
}

fields! { kafka:
    struct Topology { epoch, subtopologies }
    struct Subtopology {
        id, sources, source_patterns, changelogs, repartition_sinks, repartition_sources, copartition_groups,
    }
    struct InternalTopic { name, partitions, replication_factor, configs }
    struct CopartitionGroup { sources, source_patterns, repartition_sources }
    struct Endpoint { host, port }
    struct TaskOffset { subtopology, partition, offset }
    struct Heartbeat {
        group_id, member_id, member_epoch, endpoint_epoch, instance_id, rack_id, rebalance_timeout_ms,
        topology with Nullable, active, standby, warmup, process_id, endpoint with Nullable, client_tags,
        task_offsets, task_end_offsets, shutdown,
    }
    struct EndpointPartitions { endpoint, active, standby }
    struct Roles { active, standby, warmup }
    struct DescribedGroup {
        error, message, group_id, state, group_epoch, assignment_epoch, topology with Nullable, members,
        authorized_operations, lacks_description (versions 1.., else false) with NoDescription,
        assignor (versions 1.., else None),
    }
    struct DescribedSubtopology { id, sources, repartition_sinks, changelogs, repartition_sources }
    struct DescribedMember {
        member_id, member_epoch, instance_id, rack_id, client_id, client_host, topology_epoch, process_id,
        endpoint with Nullable, client_tags, task_offsets, task_end_offsets, assignment, target, is_classic,
    }
}
