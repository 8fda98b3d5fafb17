//! What can happen inside one life of a broker.

use chronik_model::LogId;
use chronik_node::ConnectionId;

/// One of a broker's machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// A shard.
    Shard(u16),
    /// A frontend.
    Frontend(u16),
    /// The controller.
    Quorum,
    /// What concerns the data directory as a whole.
    Directory,
    /// Connections to other brokers.
    Peers,
    /// Tiered storage.
    Remote,
    /// Replication through a bucket.
    Staging,
}

/// One thing that is due in a broker's process. Where something waits in a queue, the event says which queue moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostEvent {
    /// A shard takes what is first in this line.
    Shard(u16),
    /// A frontend takes what is first in this line.
    Frontend(u16),
    /// The controller takes what is first in this line.
    Quorum(u16),
    /// An event loop has read what there was.
    EndTurn(u16),
    /// An event loop looks again at a connection that had to wait.
    Read(u16, ConnectionId),
    /// The oldest reply of a connection that still holds its memory has left.
    Sent(u16, ConnectionId),
    /// An event loop does the next thing that its frontend wants of a tunnel.
    Tunnel(u16),
    /// An operation of a log is carried out.
    Disk(u16, LogId),
    /// The journal's thread wakes.
    CommitBegin,
    /// The event loop that was told to commit does so.
    LoopCommit,
    /// This event loop has waited for the end of a commit, and asks for the next one.
    LoopAsks(usize),
    /// The write of the commit with this number is done.
    CommitEnd(u64),
    /// A machine's deadline may have passed.
    Tick(Machine),
    /// The machine of the data directory takes what is first in this line.
    Directory(u16),
    /// The checkpoint is written.
    CheckpointEnd,
    /// The level is written to `meta.properties`.
    MarkEnd,
    /// The machine of connections to other brokers takes what is first in this line.
    Peers(u16),
    /// The machine of tiered storage takes what is first in this line.
    Remote(u16),
    /// The machine of staging takes what is first in its only line.
    Staging,
    /// The process, or with it the machine, dies.
    Die {
        /// The machine.
        power: bool,
    },
}

impl HostEvent {
    /// Whether it is work of an event loop that serves clients.
    pub(crate) const fn is_of_event_loop(self) -> bool {
        matches!(
            self,
            Self::Shard(_)
                | Self::Frontend(_)
                | Self::EndTurn(_)
                | Self::LoopAsks(_)
                | Self::Read(..)
                | Self::Sent(..)
                | Self::Tunnel(_)
                | Self::Tick(Machine::Shard(_) | Machine::Frontend(_))
        )
    }

    /// For the hash.
    pub(crate) const fn code(self) -> u64 {
        match self {
            Self::Shard(line) => 1 << 32 | line as u64,
            Self::Frontend(line) => 2 << 32 | line as u64,
            Self::Quorum(line) => 3 << 32 | line as u64,
            Self::EndTurn(frontend) => 4 << 32 | frontend as u64,
            Self::Read(frontend, id) => 5 << 32 | (id.index as u64) << 16 | frontend as u64,
            Self::Sent(frontend, id) => 35 << 32 | (id.index as u64) << 16 | frontend as u64,
            Self::Disk(shard, log) => 6 << 32 | log.0 << 16 | shard as u64,
            Self::CommitBegin => 7 << 32,
            Self::LoopCommit => 7 << 32 | 1,
            Self::LoopAsks(index) => 7 << 32 | 2 << 16 | index as u64,
            Self::CommitEnd(_) => 8 << 32,
            Self::Tick(Machine::Frontend(frontend)) => 9 << 32 | frontend as u64,
            Self::Tick(Machine::Shard(shard)) => 10 << 32 | shard as u64,
            Self::Tick(Machine::Quorum) => 11 << 32,
            Self::Tick(Machine::Directory) => 12 << 32,
            Self::Tick(Machine::Peers) => 16 << 32,
            Self::Peers(line) => 17 << 32 | line as u64,
            Self::Tunnel(frontend) => 18 << 32 | frontend as u64,
            Self::Directory(line) => 13 << 32 | line as u64,
            Self::CheckpointEnd => 14 << 32,
            Self::MarkEnd => 32 << 32,
            Self::Tick(Machine::Remote) => 33 << 32,
            Self::Remote(line) => 34 << 32 | line as u64,
            Self::Tick(Machine::Staging) => 36 << 32,
            Self::Staging => 37 << 32,
            Self::Die { power } => 15 << 32 | power as u64,
        }
    }
}
