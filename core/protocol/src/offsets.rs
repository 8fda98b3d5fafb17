//! OffsetCommit (API 8) and OffsetFetch (API 9) from version 10 on, and TxnOffsetCommit (API 28) from version 6 on, which name
//! topics by id (KIP-848, KIP-1319). The generated structs have the versions before.
//!
//! An id tells a topic from another one that has its name later.

mod commit;
mod fetch;

use chronik_model::TopicId;

pub use commit::{CommitPartition, CommitRequest, TxnCommitRequest, encode_commit_response};
pub use fetch::{FetchGroup, FetchRequest, FetchedGroup, FetchedPartition, encode_fetch_response};

/// The first version of OffsetCommit and OffsetFetch that is read and written here.
pub const BY_ID_VERSION: i16 = 10;
/// The same of TxnOffsetCommit.
pub const TXN_BY_ID_VERSION: i16 = 6;

/// The throttle time with which a response begins.
const NOT_THROTTLED_MS: i32 = 0;

/// A topic, and something for each of its partitions.
pub type ById<T> = (TopicId, Vec<T>);

#[cfg(test)]
mod tests;
