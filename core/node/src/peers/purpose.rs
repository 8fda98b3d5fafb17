//! What the connections to one node are for, and where their answers go.

use bytes::Bytes;
use chronik_controller::{PeerAddress, PeerMessage};
use chronik_messages::{CallKind, FetchKind, Message, Peer, QuorumInput, ShardId, ShardInput};
use chronik_model::NodeId;

use super::envelope::read_answer;
use super::{PeersOutput, Waiting};

/// What a connection is for. What is small and urgent never waits behind what is large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Purpose {
    /// Raft's messages, heartbeats and pings.
    Votes,
    /// Raft's snapshots.
    Snapshots,
    /// The loads of staging, and their answers.
    Staging,
    /// Requests that only the controller decides.
    Controller,
    /// Fetches of one shard.
    Replication(ShardId, FetchKind),
    /// Reports of one shard, and the pushes of the leader.
    Stream(ShardId),
    /// Calls of one shard for transactions.
    Calls(ShardId, CallKind),
    /// Questions that only show whether the listener for replication answers.
    Reach,
}

impl Purpose {
    pub(super) fn of(message: &PeerMessage) -> Self {
        if message.is_snapshot() {
            Self::Snapshots
        } else {
            Self::Votes
        }
    }

    /// Whether its connection may be idle for long.
    pub(super) const fn is_occasional(self) -> bool {
        matches!(
            self,
            Self::Calls(..) | Self::Replication(..) | Self::Stream(_) | Self::Reach | Self::Staging
        )
    }

    /// Where a node serves this purpose; `None` if it does not, or is unknown.
    pub(super) fn address(self, peers: &[Peer], node_id: NodeId) -> Option<&PeerAddress> {
        let peer = peers.iter().find(|peer| peer.node_id == node_id)?;
        match self {
            Self::Votes | Self::Snapshots | Self::Staging | Self::Controller => Some(&peer.quorum),
            Self::Replication(..) | Self::Stream(_) | Self::Calls(..) | Self::Reach => {
                peer.brokers.as_ref()
            }
        }
    }
}

/// The answer for the machine that asked; without a frame if there will not be any.
pub(super) fn answer(
    (from, purpose): (NodeId, Purpose),
    waiting: &Waiting,
    frame: Option<Bytes>,
) -> Option<PeersOutput> {
    Some(PeersOutput::Message(match purpose {
        Purpose::Replication(shard, kind) => {
            Message::Shard(shard, ShardInput::Fetched { from, kind, frame })
        }
        Purpose::Calls(shard, _) => {
            Message::Shard(shard, ShardInput::Called(waiting.correlation_id, frame))
        }
        Purpose::Controller => {
            let reply = frame.and_then(|frame| read_answer(&frame));
            Message::Quorum(QuorumInput::Answered(waiting.number, reply))
        }
        Purpose::Votes
        | Purpose::Snapshots
        | Purpose::Staging
        | Purpose::Stream(_)
        | Purpose::Reach => return None,
    }))
}

/// A push for a shard, or the news that its stream is lost. `None` for any other connection.
pub(super) fn pushed(
    (from, purpose): (NodeId, Purpose),
    frame: Option<Bytes>,
) -> Option<PeersOutput> {
    let Purpose::Stream(shard) = purpose else {
        return None;
    };
    let input = ShardInput::Pushed(from, frame);
    Some(PeersOutput::Message(Message::Shard(shard, input)))
}
