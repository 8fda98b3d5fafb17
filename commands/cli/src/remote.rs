//! The commands of `chronik-server remote`, which look at tiered storage and recover a cluster from object storage.

mod attach;
mod bucket;
mod claim;
mod groups;
mod holes;
mod nodes;
mod plan;
mod recover;
mod returning;
mod schemas;
mod sending;
mod shares;
pub mod simulated;
mod status;
mod trim;
mod verify;

use std::process::ExitCode;

use chronik_model::tier::{CatalogTopic, Head};
use chronik_model::{PartitionIndex, TopicId, TopicName, TopicPartition};
use chronik_protocol::own::remote::TieredTopic;
use clap::Subcommand;

use crate::args::GlobalArgs;

/// The timestamp with which ListOffsets asks for the first offset on the leader's disk.
const LOCAL_START: i64 = -4;

/// Look at tiered storage, and recover a cluster from object storage.
#[derive(Debug, Clone, Subcommand)]
pub enum RemoteCommand {
    /// Show what each tiered topic has in the bucket and on its leaders' disks, and how each node's uploads are doing. The status is 3 if uploads are stopped.
    Status(status::StatusArgs),
    /// Read everything in the bucket back and check it. The status is 3 if an object is damaged or missing.
    Verify(verify::VerifyArgs),
    /// Bring the records of a topic back to the disks of all replicas, and end its tiering. The status is 3 if that stands still.
    Return(returning::ReturnArgs),
    /// Give a cluster the topics, settings and group offsets of a bucket. No record is downloaded.
    Recover(recover::RecoverArgs),
    /// Make a bucket this cluster's: a new one, or one whose catalogs are gone. It writes one object to the bucket.
    Claim(claim::ClaimArgs),
    /// Delete the records of each partition up to the end of its last object that is damaged or missing.
    Trim(trim::TrimArgs),
    /// Make a read-only topic that follows a tiered topic in the bucket of another cluster. To detach it, delete it.
    Attach(attach::AttachArgs),
}

/// A partition that has a head.
#[derive(Debug, Clone)]
struct Tiered {
    topic: TopicName,
    partition: TopicPartition,
    head: Head,
}

/// Runs a command. The status is 0 when all went well, 1 if the cluster or the bucket fails, 2 if the arguments do not fit them,
/// and 3 if there is a problem.
pub fn run(command: &RemoteCommand, globals: &GlobalArgs) -> ExitCode {
    let result = match command {
        RemoteCommand::Status(args) => status::run(args, globals),
        RemoteCommand::Verify(args) => verify::run(args, globals),
        RemoteCommand::Claim(args) => claim::run(args, globals),
        RemoteCommand::Trim(args) => trim::run(args, globals),
        RemoteCommand::Attach(args) => attach::run(args, globals),
        RemoteCommand::Return(args) => returning::run(args, globals),
        RemoteCommand::Recover(args) => recover::run(args, globals),
    };
    crate::finish(result, globals.output)
}

impl Tiered {
    fn all_of(topic: &CatalogTopic) -> impl Iterator<Item = Self> {
        let name = TopicName::new(&topic.name).expect("a catalog has valid names");
        let partitions = (0..).zip(&topic.partitions);
        partitions.filter_map(move |(index, (_, head))| {
            Some(Self {
                topic: name.clone(),
                partition: partition_of(topic.id, index),
                head: (*head)?,
            })
        })
    }

    /// With the committed heads of a cluster.
    fn committed_of(topic: &TieredTopic) -> impl Iterator<Item = Self> {
        (0..).zip(&topic.partitions).filter_map(|(index, heads)| {
            Some(Self {
                topic: TopicName::new(&topic.name).ok()?,
                partition: partition_of(topic.id, index),
                head: (*heads)?.committed,
            })
        })
    }

    const fn named(&self) -> (&TopicName, i32) {
        (&self.topic, self.partition.partition.0)
    }
}

impl std::fmt::Display for Tiered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} [{}]", self.topic, self.partition.partition.0)
    }
}

const fn partition_of(topic_id: TopicId, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id,
        partition: PartitionIndex(index),
    }
}
