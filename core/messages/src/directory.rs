//! What the machine of the data directory is told.

use chronik_model::{BrokerEpoch, Mono};
use chronik_storage::checkpoint::CheckpointPart;
use chronik_storage::journal::JournalStart;

use crate::{FrontendId, ShardId};
#[cfg(doc)]
use crate::{FrontendInput, Order, ShardInput};

/// What the machine of the directory is told.
#[derive(Debug)]
pub enum DirectoryInput {
    /// The journal wants to forget the frames before this point.
    TrimWanted(JournalStart),
    /// A shard answers [`ShardInput::Trim`] or [`ShardInput::Flush`].
    Answer(TrimAnswer),
    /// [`Order::Write`] was carried out, or failed for this reason.
    Written(Result<(), String>),
    /// A segment could not be written for want of space.
    OutOfSpace,
    /// A write or a sync failed for this reason: the directory is offline for the life of the process.
    Failed(String),
    /// The process is to stop, by then at the latest.
    Stop {
        /// What is not written back by this time is left to the next start.
        deadline: Mono,
        /// How many frontends run.
        frontends: u16,
    },
    /// Other nodes lead in place of this one, or will not in time.
    HandedOver,
    /// No other node is left that clients could move to. It comes after [`DirectoryInput::HandedOver`], or in its place.
    Deserted,
    /// A frontend that lingers has news of its clients.
    Clients(FrontendId, Clients),
    /// [`Order::EndFrontends`] was carried out.
    FrontendsEnded,
    /// The controller decides nothing any more.
    ControllerEnded,
    /// [`Order::EndJournal`] was carried out.
    JournalEnded {
        /// Where the next life begins to write; `None` when the last write failed.
        successor: Option<JournalStart>,
        /// The epoch that the broker is registered with, if it is.
        broker_epoch: Option<BrokerEpoch>,
    },
    /// The directory's deadline passed.
    Tick,
}

/// This shard needs no frame below the asked one any more.
#[derive(Debug, Clone)]
pub struct TrimAnswer {
    /// The shard.
    pub shard: ShardId,
    /// Everything is durable in the segments: the answer to [`ShardInput::Flush`], but of a directory
    /// that is offline.
    pub clean: bool,
    /// Where its logs can be recovered from.
    pub part: CheckpointPart,
}

/// What a frontend says of its clients during a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clients {
    /// One of them has asked something a moment ago.
    Asking,
    /// None has, or there are none.
    Quiet,
    /// All their connections are closed, after [`FrontendInput::Dismiss`].
    Dismissed,
}
