//! What voters say to each other, as bytes.
//!
//! A message is its fields as listed below, its entries, and an optional snapshot. The context says whether a candidate was
//! called to take over.

use bytes::Bytes;
use chronik_model::codec::{Decode, Encode, Input};
use chronik_model::{NodeId, fields};
use raft::eraftpb::{self, MessageType};

use crate::codec::DecodeError;
use crate::codec::metadata::{self, Reader, Writer};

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
        let encoded = metadata::encode(|out| {
            self.inner.write(out);
            self.inner.entries.as_slice().write(out);
            self.inner.snapshot.as_ref().write(out);
        });
        encoded.bytes
    }

    /// The message that was encoded. What a voter makes of it is decided by the term that it has, not here.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut message: eraftpb::Message = reader.read()?;
        let entries: Vec<eraftpb::Entry> = reader.read()?;
        // Entries follow the one at the message's index, without a gap: the library takes that for granted.
        let mut places = (1..).zip(&entries);
        if places.any(|(place, entry)| message.index.checked_add(place) != Some(entry.index)) {
            return Err(DecodeError::Invalid("entry index"));
        }
        message.entries = entries.into();
        message.snapshot = reader.read::<Option<eraftpb::Snapshot>>()?.into();
        reader.finish()?;
        let to = crate::raft_consensus::node_id(message.to).ok_or(DecodeError::Invalid("to"))?;
        Ok(Self { to, inner: message })
    }
}

fields! { metadata:
    struct eraftpb::Message {
        msg_type, to, from, term, log_term, index, commit, commit_term, reject_hint, request_snapshot, reject, priority,
        context;
        ..Self::default()
    }
    struct eraftpb::Entry { term, index, data; ..Self::default() }
}

impl Encode<Writer<'_>> for eraftpb::Snapshot {
    fn write(&self, out: &mut Writer<'_>) {
        let metadata = self.get_metadata();
        (metadata.index, metadata.term).write(out);
        metadata.get_conf_state().voters.write(out);
        self.data.write(out);
    }
}

impl Decode<Reader<'_>> for eraftpb::Snapshot {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut snapshot = Self::default();
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = input.read()?;
        metadata.mut_conf_state().voters = input.read()?;
        snapshot.data = input.read()?;
        Ok(snapshot)
    }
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

impl Encode<Writer<'_>> for MessageType {
    fn write(&self, out: &mut Writer<'_>) {
        let place = KINDS.iter().position(|known| known == self);
        let place = place.expect("the library sends no other kind to peers");
        u8::try_from(place).expect("there are few kinds").write(out);
    }
}

impl Decode<Reader<'_>> for MessageType {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let known = KINDS.get(usize::from(input.read::<u8>()?)).copied();
        known.ok_or(DecodeError::Invalid("kind of message"))
    }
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
