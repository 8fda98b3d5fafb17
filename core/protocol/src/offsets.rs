//! OffsetCommit (API 8) and OffsetFetch (API 9) from version 10 on, and TxnOffsetCommit (API 28) from version 6 on, which name
//! topics by id (KIP-848, KIP-1319). The generated structs have the versions before.
//!
//! An id tells a topic from another one that has its name later.

mod commit;
mod fetch;

use bytes::BytesMut;
use chronik_model::TopicId;
use proto_kafka::protocol::buf::ByteBufMut;

pub use self::commit::{
    CommitPartition, CommitRequest, CommitResponse, EncodedCommit, TxnCommitRequest,
    encode_commit_response,
};
pub use self::fetch::{
    EncodedFetch, FetchGroup, FetchRequest, FetchResponse, FetchedGroup, FetchedPartition,
    encode_fetch_response,
};
use crate::api::Versions;
use crate::messages::{Encodable, HeaderVersion, ProtoError};

/// The first version of OffsetCommit and OffsetFetch that is read and written here.
pub const BY_ID_VERSION: i16 = 10;
/// The same of TxnOffsetCommit.
pub const TXN_BY_ID_VERSION: i16 = 6;

/// The throttle time with which a response begins.
const NOT_THROTTLED_MS: i32 = 0;

/// A topic, and something for each of its partitions.
pub type ById<T> = (TopicId, Vec<T>);

/// The body of a request with this API key, as a client sends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded<const KEY: i16>(BytesMut);

const SENT: Versions = Versions {
    min: BY_ID_VERSION,
    max: BY_ID_VERSION,
};

impl<const KEY: i16> Encodable for Encoded<KEY> {
    fn encode<B: ByteBufMut>(&self, buffer: &mut B, _version: i16) -> Result<(), ProtoError> {
        buffer.put_slice(&self.0);
        Ok(())
    }

    fn compute_size(&self, _version: i16) -> Result<usize, ProtoError> {
        Ok(self.0.len())
    }
}

impl<const KEY: i16> HeaderVersion for Encoded<KEY> {
    fn header_version(_version: i16) -> i16 {
        2
    }
}

#[cfg(test)]
mod tests;
