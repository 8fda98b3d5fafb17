//! What the connections to one node are for, and where their answers go.

use bytes::Bytes;
use chronik_controller::{PeerAddress, PeerMessage};
use chronik_messages::{CallKind, FetchKind, Message, Peer, QuorumInput, ShardId, ShardInput};
use chronik_model::NodeId;

use super::envelope::read_answer;
use super::{PeersOutput, Waiting};

/// What a connection is for. What is small and urgent never waits behind what is large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Lane {
    /// Raft's messages, heartbeats and pings.
    Votes,
    /// Raft's snapshots.
    Snapshots,
    /// Requests that only the controller decides.
    Controller,
    /// Fetches of one shard.
    Replication(ShardId, FetchKind),
    /// Calls of one shard for transactions.
    Calls(ShardId, CallKind),
}

impl Lane {
    pub(super) fn of(message: &PeerMessage) -> Self {
        if message.is_snapshot() {
            Self::Snapshots
        } else {
            Self::Votes
        }
    }

    /// Whether its connection is idle most of the time.
    pub(super) const fn is_occasional(self) -> bool {
        matches!(
            self,
            Self::Calls(..) | Self::Replication(_, FetchKind::CatchUp)
        )
    }

    /// Where a node serves this lane; `None` if it does not, or is unknown.
    pub(super) fn address(self, peers: &[Peer], node_id: NodeId) -> Option<&PeerAddress> {
        let peer = peers.iter().find(|peer| peer.node_id == node_id)?;
        match self {
            Self::Votes | Self::Snapshots | Self::Controller => Some(&peer.quorum),
            Self::Replication(..) | Self::Calls(..) => peer.brokers.as_ref(),
        }
    }
}

/// The answer for the machine that asked; without a frame if there will not be any.
pub(super) fn answer(
    (from, lane): (NodeId, Lane),
    waiting: &Waiting,
    frame: Option<Bytes>,
) -> Option<PeersOutput> {
    Some(PeersOutput::Message(match lane {
        Lane::Replication(shard, kind) => {
            let number = waiting.correlation_id;
            Message::Shard(
                shard,
                ShardInput::Fetched {
                    from,
                    kind,
                    number,
                    frame,
                },
            )
        }
        Lane::Calls(shard, _) => {
            Message::Shard(shard, ShardInput::Called(waiting.correlation_id, frame))
        }
        Lane::Controller => {
            let reply = frame.and_then(|frame| read_answer(&frame));
            Message::Quorum(QuorumInput::Answered(waiting.number, reply))
        }
        Lane::Votes | Lane::Snapshots => return None,
    }))
}
