//! How a node introduces itself. Question and answer are alike, and pass between nodes of any cluster, or of none.
//!
//! The bytes are the format of requests, then the fields in the order of the struct.

use bytes::Bytes;
use chronik_model::codec::{Decode, Encode, Input};
use chronik_model::fields;

use super::{Member, Members};
use crate::codec::metadata::{self, Reader, Writer};
use crate::codec::{DecodeError, decode_message, encode_message};

/// What a node says of itself and its cluster when it meets another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The node, with its directory, as a learner.
    pub node: Member,
    /// The id of its cluster, or of the one that it would found.
    pub cluster_id: String,
    /// Whether it has a cluster.
    pub standing: Standing,
    /// A hash of the list in its configuration. Only nodes with equal lists found a cluster together.
    pub list: u64,
    /// The newest committed list of members that it knows.
    pub members: Option<Members>,
}

/// Whether a node has a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// It still asks around, and takes no part in Raft.
    Undecided,
    /// It takes part in the first election among the nodes of the list with this hash.
    Founding(u64),
    /// It belongs to a cluster, or asks to be admitted to it.
    Formed {
        /// See [`Members::generation`].
        generation: u32,
        /// See [`Members::origin`].
        origin: u64,
    },
}

impl Standing {
    /// That of these members.
    #[must_use]
    pub const fn of(members: &Members) -> Self {
        Self::Formed {
            generation: members.generation,
            origin: members.origin,
        }
    }

    /// Whether two nodes with one cluster id may be in one Raft group.
    #[must_use]
    pub fn goes_with(self, other: Self) -> bool {
        match (self, other) {
            (Self::Undecided, _) | (_, Self::Undecided) => false,
            // One founder learns of the first commit before the other.
            (Self::Founding(_), Self::Formed { generation, .. })
            | (Self::Formed { generation, .. }, Self::Founding(_)) => generation == 1,
            _ => self == other,
        }
    }

    /// Two numbers for the wire: the generation or 0, and the hash or the origin. A hash is never 0.
    #[must_use]
    pub const fn to_numbers(self) -> (u32, u64) {
        match self {
            Self::Undecided => (0, 0),
            Self::Founding(list) => (0, list),
            Self::Formed { generation, origin } => (generation, origin),
        }
    }

    /// The reverse of [`Standing::to_numbers`].
    #[must_use]
    pub const fn from_numbers(generation: u32, number: u64) -> Self {
        match (generation, number) {
            (0, 0) => Self::Undecided,
            (0, list) => Self::Founding(list),
            (generation, origin) => Self::Formed { generation, origin },
        }
    }
}

impl Hello {
    /// The bytes from which [`Hello::decode`] makes an equal one.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode_message(self).bytes
    }

    /// What was encoded.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes)
    }

    fn has_valid_node(&self) -> bool {
        let node = &self.node;
        let is_short = encode_message(node).bytes.len() <= MAX_NODE_BYTES;
        node.directory.is_some() && !node.is_voter && !node.is_leaving && is_short
    }
}

fields! { metadata: struct Hello { node, cluster_id, standing, list, members; valid if Self::has_valid_node } }

impl Encode<Writer<'_>> for Standing {
    fn write(&self, out: &mut Writer<'_>) {
        self.to_numbers().write(out);
    }
}

impl Decode<Reader<'_>> for Standing {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self::from_numbers(input.read()?, input.read()?))
    }
}

/// Two host names and a rack. What a node says of itself goes into the metadata log.
const MAX_NODE_BYTES: usize = 1024;
