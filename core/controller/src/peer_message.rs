//! What voters say to each other, as bytes.
//!
//! | Bytes | Field |
//! | --- | --- |
//! | 1 | kind |
//! | 4, 4 | receiver and sender |
//! | 8 x 5 | term, term of the entry before, index, commit index and its term |
//! | 1, 8 | whether it refuses, and where the log of who refuses ends |
//! | 1 + 4 + n | context: whether a candidate was called to take over |
//! | 4 + entries | each with its term, its index and its data |
//! | 1 + snapshot | index, term and data, if there is one |

use bytes::Bytes;
use chronik_model::NodeId;
use raft::eraftpb::{self, MessageType};

use crate::codec::{DecodeError, Reader, Writer};

/// A message between voters, opaque to all but the implementation of consensus.
#[derive(Debug, Clone)]
pub struct PeerMessage {
    pub(crate) to: NodeId,
    pub(crate) inner: eraftpb::Message,
}

/// A message's part in an election, for whoever watches one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ballot {
    /// The sender asks for a pre-vote.
    PreVoteAsked,
    /// The sender would vote for the receiver.
    PreVoteGranted,
    /// The sender would not.
    PreVoteRefused,
    /// The sender asks for a vote.
    VoteAsked {
        /// The term of its last entry.
        last_term: u64,
        /// The index of that entry.
        last_index: u64,
    },
}

impl PeerMessage {
    /// The receiver.
    #[must_use]
    pub const fn to(&self) -> NodeId {
        self.to
    }

    /// Whether it carries a snapshot, which can be large.
    #[must_use]
    pub fn is_snapshot(&self) -> bool {
        self.inner.msg_type == MessageType::MsgSnapshot
    }

    /// Its part in an election, if it has one.
    #[must_use]
    pub fn ballot(&self) -> Option<Ballot> {
        let message = &self.inner;
        if message.msg_type == MessageType::MsgRequestPreVoteResponse {
            return Some(match message.reject {
                true => Ballot::PreVoteRefused,
                false => Ballot::PreVoteGranted,
            });
        }
        if message.msg_type == MessageType::MsgRequestVote {
            return Some(Ballot::VoteAsked {
                last_term: message.log_term,
                last_index: message.index,
            });
        }
        (message.msg_type == MessageType::MsgRequestPreVote).then_some(Ballot::PreVoteAsked)
    }

    /// Whether a leader asks the receiver to take over.
    pub(crate) fn is_hand_over(&self) -> bool {
        self.inner.msg_type == MessageType::MsgTimeoutNow
    }

    /// Whether it shows that its sender leads.
    pub(crate) const fn is_from_leader(&self) -> bool {
        matches!(
            self.inner.msg_type,
            MessageType::MsgAppend | MessageType::MsgHeartbeat
        )
    }

    /// Whether it names this node as its sender.
    pub(crate) fn is_of(&self, node_id: NodeId) -> bool {
        crate::raft_consensus::node_id(self.inner.from) == Some(node_id)
    }

    /// Whether it may count towards a majority.
    pub(crate) const fn is_answer(&self) -> bool {
        matches!(
            self.inner.msg_type,
            MessageType::MsgAppendResponse
                | MessageType::MsgHeartbeatResponse
                | MessageType::MsgRequestVoteResponse
                | MessageType::MsgRequestPreVoteResponse
        )
    }

    /// The message as bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let message = &self.inner;
        let mut out = Writer::default();
        out.u8(kind_code(message.msg_type));
        out.u64(message.to);
        out.u64(message.from);
        for field in [
            message.term,
            message.log_term,
            message.index,
            message.commit,
            message.commit_term,
            message.reject_hint,
            message.request_snapshot,
        ] {
            out.u64(field);
        }
        out.u8(u8::from(message.reject));
        out.i64(message.priority);
        out.framed(|out| out.raw(&message.context));
        out.length(message.entries.len());
        for entry in &message.entries {
            out.u64(entry.term);
            out.u64(entry.index);
            out.framed(|out| out.raw(&entry.data));
        }
        out.u8(u8::from(message.snapshot.is_some()));
        if let Some(snapshot) = message.snapshot.as_ref() {
            let metadata = snapshot.get_metadata();
            out.u64(metadata.index);
            out.u64(metadata.term);
            let voters = &metadata.get_conf_state().voters;
            out.length(voters.len());
            for voter in voters {
                out.u64(*voter);
            }
            out.framed(|out| out.raw(&snapshot.data));
        }
        out.into_bytes().into()
    }

    /// The message that was encoded. What a voter makes of it is decided by the term that it has, not here.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut message = eraftpb::Message {
            msg_type: kind(reader.u8()?)?,
            to: reader.u64()?,
            from: reader.u64()?,
            term: reader.u64()?,
            log_term: reader.u64()?,
            index: reader.u64()?,
            commit: reader.u64()?,
            commit_term: reader.u64()?,
            reject_hint: reader.u64()?,
            request_snapshot: reader.u64()?,
            reject: reader.bool("reject")?,
            priority: reader.i64()?,
            context: Bytes::copy_from_slice(reader.framed()?),
            ..eraftpb::Message::default()
        };
        message.entries = entries(&mut reader, message.index)?.into();
        if reader.bool("snapshot")? {
            message.snapshot = Some(snapshot(&mut reader)?).into();
        }
        reader.finish()?;
        let to = crate::raft_consensus::node_id(message.to).ok_or(DecodeError::Invalid("to"))?;
        Ok(Self { to, inner: message })
    }
}

/// Entries follow the one at `index`, without a gap: the library takes that for granted.
fn entries(reader: &mut Reader<'_>, index: u64) -> Result<Vec<eraftpb::Entry>, DecodeError> {
    const ENTRY_BYTES: usize = 20;
    let count = reader.count(ENTRY_BYTES)?;
    let mut entries = Vec::with_capacity(count);
    for place in 1..=count as u64 {
        let entry = eraftpb::Entry {
            term: reader.u64()?,
            index: reader.u64()?,
            data: Bytes::copy_from_slice(reader.framed()?),
            ..eraftpb::Entry::default()
        };
        if index.checked_add(place) != Some(entry.index) {
            return Err(DecodeError::Invalid("entry index"));
        }
        entries.push(entry);
    }
    Ok(entries)
}

fn snapshot(reader: &mut Reader<'_>) -> Result<eraftpb::Snapshot, DecodeError> {
    let mut snapshot = eraftpb::Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = reader.u64()?;
    metadata.term = reader.u64()?;
    let voters = reader.count(size_of::<u64>())?;
    let voters: Result<Vec<u64>, _> = (0..voters).map(|_| reader.u64()).collect();
    metadata.mut_conf_state().voters = voters?;
    snapshot.data = Bytes::copy_from_slice(reader.framed()?);
    Ok(snapshot)
}

/// Kinds that go over the network, at the place of their number.
const KINDS: [MessageType; 11] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

fn kind_code(kind: MessageType) -> u8 {
    let place = KINDS.iter().position(|known| *known == kind);
    let place = place.expect("the library sends no other kind to peers");
    u8::try_from(place).expect("there are few kinds")
}

fn kind(code: u8) -> Result<MessageType, DecodeError> {
    let known = KINDS.get(usize::from(code)).copied();
    known.ok_or(DecodeError::Invalid("kind of message"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> PeerMessage {
        let entry = |index, data: &'static [u8]| eraftpb::Entry {
            term: 3,
            index,
            data: Bytes::from_static(data),
            ..eraftpb::Entry::default()
        };
        let inner = eraftpb::Message {
            msg_type: MessageType::MsgAppend,
            to: 2,
            from: 1,
            term: 4,
            log_term: 3,
            index: 7,
            entries: vec![entry(8, b"eight"), entry(9, b"")].into(),
            commit: 6,
            reject_hint: 5,
            context: Bytes::from_static(b"CampaignTransfer"),
            ..eraftpb::Message::default()
        };
        let to = NodeId(1);
        PeerMessage { to, inner }
    }

    #[test]
    fn what_is_encoded_comes_back() {
        let mut message = message();
        let decoded = PeerMessage::decode(&message.encode()).unwrap();
        assert_eq!((decoded.to, &decoded.inner), (NodeId(1), &message.inner));
        let mut snapshot = eraftpb::Snapshot {
            data: Bytes::from_static(b"state"),
            ..eraftpb::Snapshot::default()
        };
        snapshot.mut_metadata().index = 12;
        snapshot.mut_metadata().mut_conf_state().voters = vec![1, 2, 3];
        message.inner.snapshot = Some(snapshot).into();
        message.inner.msg_type = MessageType::MsgSnapshot;
        let decoded = PeerMessage::decode(&message.encode()).unwrap();
        assert_eq!(decoded.inner, message.inner);
        assert!(decoded.is_snapshot());
    }

    #[test]
    fn damaged_bytes_are_refused() {
        let bytes = message().encode();
        for end in 0..bytes.len() {
            assert!(PeerMessage::decode(&bytes[..end]).is_err(), "{end} bytes");
        }
        let mut gap = message();
        gap.inner.index = 6;
        let expected = DecodeError::Invalid("entry index");
        assert_eq!(PeerMessage::decode(&gap.encode()).unwrap_err(), expected);
        let mut unknown = bytes.to_vec();
        unknown[0] = 99;
        assert!(PeerMessage::decode(&unknown).is_err());
    }
}
