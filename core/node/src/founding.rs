//! Begins a generation on disk, with one file: a snapshot behind the end of the metadata log. The log goes on behind it, as
//! after a crash that followed another node's snapshot.

use chronik_controller::{ConsensusSnapshot, DirectoryId, Heritage, Losses};
use chronik_messages::SnapshotId;
use chronik_model::{IntoBTree, LogId, NodeId};
use chronik_storage::disk::{Disk, DiskError, replace_file};
use chronik_storage::meta_properties::MetaProperties;
use chronik_storage::recovery::{DirectoryShape, recover};

use crate::metadata_log;
use crate::start::StartError;

/// What `cluster recover` would do to the directory of a stopped node.
#[derive(Debug)]
pub struct Rescue {
    snapshot: ConsensusSnapshot,
    losses: Losses,
}

impl Rescue {
    /// Replays the journal as a start does, and reads the metadata. `origin` is a random number. The inner error says why this
    /// directory can not carry the cluster on.
    ///
    /// # Errors
    /// What is on the disk is damaged, or a later version wrote it.
    pub fn plan(
        disk: &mut dyn Disk,
        meta: &MetaProperties,
        origin: u64,
    ) -> Result<Result<Self, &'static str>, StartError> {
        let shape = DirectoryShape {
            directory_id: meta.directory_id,
            journal_files: meta.journal_files,
        };
        let recovered = recover(disk, &shape)?;
        let log = recovered
            .logs
            .iter()
            .find(|log| log.log_id == LogId::METADATA);
        let metadata = metadata_log::load(disk, log, recovered.checkpoint.vote, false)?;
        let heritage = Heritage::of(&metadata.recovered)?;
        let ends = recovered.logs.iter().map(|it| (it.partition, it.log_end));
        let (node_id, directory) = (NodeId(meta.node_id), DirectoryId(meta.directory_id));
        let planned = heritage.recover(node_id, directory, &ends.into_btree(), origin);
        Ok(planned.map(|(snapshot, losses)| Self { snapshot, losses }))
    }

    /// What it costs.
    #[must_use]
    pub const fn losses(&self) -> &Losses {
        &self.losses
    }

    /// Makes the node the only voter of the next generation.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn carry_out(&self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        begin_generation(disk, &self.snapshot)
    }
}

pub(crate) fn begin_generation(
    disk: &mut dyn Disk,
    snapshot: &ConsensusSnapshot,
) -> Result<(), DiskError> {
    let id = SnapshotId {
        index: snapshot.index,
        term: snapshot.term,
    };
    replace_file(disk, &id.path(), &snapshot.bytes)
}
