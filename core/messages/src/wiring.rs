//! What the machines of one broker want of each other, and of the process that hosts them.
//!
//! Machines address their messages; a host carries each to where it belongs and adds nothing of its own. The server does
//! so under locks and at once, the simulator with delays. Between two machines messages stay in order.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::{Level, NodeId};
use chronik_storage::checkpoint::Checkpoint;
use chronik_storage::disk::{Disk, DiskError, replace_file};
use chronik_storage::journal::JournalStart;
use chronik_storage::recovery::CLEAN_SHUTDOWN_PATH;

use crate::{
    ClusterView, DirectoryInput, FrontendId, FrontendInput, PeersInput, QuorumInput, ShardId,
    ShardInput,
};

/// A message, with its address.
#[derive(Debug)]
pub enum Message {
    /// For a shard.
    Shard(ShardId, ShardInput),
    /// For a frontend.
    Frontend(FrontendId, FrontendInput),
    /// Metadata that every shard has acted on. Each frontend is handed it as [`FrontendInput::View`], and the host keeps it
    /// for frontends that open later.
    Published(Arc<ClusterView>),
    /// The link to another node has just ended. Each frontend is handed [`FrontendInput::Suspect`].
    Suspect(NodeId),
    /// A [`chronik_status::Note`] of another node, for the survey. A host without one drops it.
    Status(NodeId, Bytes),
    /// For the controller.
    Quorum(QuorumInput),
    /// For the machine of the data directory.
    Directory(DirectoryInput),
    /// For another node.
    Peers(PeersInput),
    /// From a shard, for the remote machine.
    Tier(crate::TierNews),
    /// For the remote machine. A host without one drops it.
    Remote(Box<crate::RemoteInput>),
    /// For the staging machine. A host without one drops it.
    Staging(Box<crate::StagingInput>),
    /// For the process.
    Process(Order),
}

/// What only the process can do.
#[derive(Debug)]
pub enum Order {
    /// The broker is registered, and its metadata published: clients may come.
    Serve,
    /// Metadata contradicts itself, or the cluster refuses this node: the process must stop, for this reason.
    Halt(String),
    /// The node was removed from its cluster: stop, and say this line. Before [`Order::Serve`] the start has failed.
    Retire(String),
    /// Write a line to the operator's log.
    Tell(Severity, String),
    /// Write a checkpoint; [`DirectoryInput::Written`] follows.
    Write(DirectoryWrite),
    /// Carry out [`chronik_storage::meta_properties::mark_level`]; [`QuorumInput::Marked`] follows.
    Mark(Level),
    /// The journal may use the files before this point again.
    TrimJournal(JournalStart),
    /// The directory is offline, for this reason: the journal is never trimmed again, and nobody is to wait for that.
    AbandonJournal(String),
    /// Read no more requests; replies to those that were read still leave.
    Drain,
    /// Close all connections and end the frontends; [`DirectoryInput::FrontendsEnded`] follows once everything is done
    /// that they had asked for.
    EndFrontends,
    /// Commit what waits and end the journal; [`DirectoryInput::JournalEnded`] follows.
    EndJournal,
    /// The process ends. Unless the stop was clean, the next start replays the journal.
    End {
        /// Everything was written back.
        clean: bool,
    },
}

/// How much a line in the log matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Nothing is to be done.
    Info,
    /// The operator should look.
    Warning,
}

/// A checkpoint on its way to the disk.
#[derive(Debug, Clone)]
pub struct DirectoryWrite {
    /// The checkpoint.
    pub checkpoint: Checkpoint,
    /// Content of the marker of a clean stop, which is written behind the last checkpoint of a life.
    pub marker: Option<Vec<u8>>,
}

impl DirectoryWrite {
    /// Puts the files in place, synced.
    ///
    /// # Errors
    /// The disk fails or is full. The checkpoint before this one still holds.
    pub fn carry_out(&self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        self.checkpoint.write(disk)?;
        match &self.marker {
            Some(marker) => replace_file(disk, CLEAN_SHUTDOWN_PATH, marker),
            None => Ok(()),
        }
    }
}
