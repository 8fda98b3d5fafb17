//! The state of a cluster as one structure. The command line, the HTTP routes and the metrics only print it.
//!
//! A [`Survey`] collects a [`Report`] from every node, and judges the reports together with the metadata ([`Layout`]).
//!
//! **Invariant:** a verdict is "yes" only on reports that were made after the question. What is not known counts as "no".
//!
//! A healthy cluster need not have its preferred leaders: they return only every five minutes, and
//! no record depends on them.

mod backups;
pub mod config;
mod demotion;
mod doctor;
mod evidence;
mod freeze;
mod hanging;
pub mod lag;
mod layout;
mod memory;
mod mirrors;
mod remote;
mod report;
mod restart_lock;
mod rights;
mod staging;
mod status;
mod survey;
mod tables;
mod teams;
mod verdicts;
mod versions;
mod work;

#[cfg(test)]
mod tests;

pub use backups::{BackupCheck, NewestSnapshot};
pub use demotion::DemotionStatus;
pub use doctor::{Finding, FindingLevel, examine};
pub use freeze::{LOOK_INTERVAL, Stillness};
pub use hanging::{Hanging, HangingTransaction, MOST_HANGING};
pub use layout::{Layout, NodeLayout, PartitionLayout};
pub use memory::StateReport;
pub use mirrors::{MOST_MIRRORS, MirrorStatus};
pub use remote::{
    BadObject, Gap, HeldBack, MOST_NAMED, OtherOwner, RemoteStatus, RemoteTopic, StoreRequests,
    findings as examine_remote,
};
pub use report::{
    Backlog, Frozen, Pace, RaftReport, Report, ShardsReport, StoppedCoordinator, Vitals,
};
pub use restart_lock::{Next, RestartLockStatus, Waiter, Wish};
pub use rights::{MOST_CALLERS, RightsReport, findings as examine_rights};
pub use staging::{FaultKind, MORE_IN_FLIGHT, STAGING_CHECK, StagingFault, StagingHealth};
pub use status::{
    Blocker, ClusterStatus, Election, Node, NodeState, NodeStatus, Partitions, Question,
    QuorumMember, QuorumStatus, Reason, Verdict, Work, span,
};
pub use survey::{Note, Survey, Want};
pub use tables::{MOST_TABLE_CHANGES, MOST_TABLE_OFFSETS, MOST_TABLES, TableStatus, TableTrouble};
pub use teams::{TeamList, TeamNote, TeamShare, TeamShares, TeamStatus, TeamTally, TeamUse};
pub use versions::Build;

/// The tagged field of DescribeCluster that asks for the status, and that holds its JSON in the answer.
pub const STATUS_TAG: i32 = 10_004;
