//! Consumer groups and their committed offsets: one [`GroupCoordinator`] per partition of
//! `__consumer_offsets`. Transactions: one [`TransactionCoordinator`] per partition of `__transaction_state`.
//!
//! A request is turned into records and replies; durable state changes only when
//! a record is applied, by the same code in loading and in service. The host appends the
//! records to the coordinator's partition and holds the replies of a group until its records are as
//! durable as the partition asks for. What Kafka keeps in memory only (who waits in a rebalance,
//! sessions) is soft state here too, and starts anew after loading. What a host does is the same for
//! every [`Coordinator`].
//!
//! **Invariant**: no reply tells of anything that a crash could take back, provided the caller holds
//! replies as said. Nothing here reads a clock, a file or a socket.
//!
//! **Invariant**: the decision on a transaction never changes, and its markers leave only when its
//! record is committed.

mod group;
mod machine;
mod outcome;
mod record;
mod topics;
mod transaction;
mod warrant;

#[cfg(test)]
mod bytes_tests;

pub use chronik_streams::used_topics;
pub use group::config::GroupConfig;
pub use group::coordinator::GroupCoordinator;
pub use group::mirrored::{MirrorGroup, MirrorStage, MirroredGroup};
pub use group::request::{
    CommitOffsets, CommittedPartition, ConsumerHeartbeat, DeleteOffsets, FetchOffsets,
    GroupRequest, Heartbeat, JoinGroup, LeaveGroup, LeavingMember, ListGroups, OffsetsFence,
    SyncGroup, TopicAssignment, TransactionalCommit,
};
pub use group::response::{
    AssignedTopic, ClassicDescription, ClassicMemberDescription, ConsumerDescription,
    ConsumerHeartbeatResponse, ConsumerMemberDescription, FetchedOffset, FetchedTopic,
    GroupResponse, JoinResponse, LeftMember, ListedGroup, SyncResponse,
};
pub use group::share::api::{
    Intention, ShareDescription, ShareGroupRequest, ShareGroupResponse, ShareHeartbeat,
    ShareMemberDescription, SharePosition, ShareStart, StateAction, StateOrder,
};
pub use group::status::{Assigned, CommittedOffset, GroupStatus, StoredOffset};
pub use group::streams::{StreamsHeartbeat, StreamsRequest, StreamsResponse};
pub use machine::{Appends, Coordinator};
pub use outcome::{Outcome, Record, Waiter};
pub use topics::{NoTopics, TopicInfo, Topics};
pub use transaction::{
    AddPartitions, EndTxn, IdPattern, ImportProducer, InitProducer, Joining, ListTransactions,
    ListedTransaction, Markers, NO_TIMEOUT, Producer, TransactionConfig, TransactionCoordinator,
    TransactionCounts, TxnDescription, TxnPartition, TxnRequest, TxnResponse, TxnState,
};
pub use warrant::Warrant;
