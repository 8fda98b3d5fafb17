//! OffsetCommit (API 8) and OffsetFetch (API 9) from version 10 on, which name topics by id (KIP-848). The generated
//! structs have the versions before.
//!
//! An id tells a topic from another one that has its name later.

mod commit;
mod fetch;

use chronik_model::TopicId;

pub use commit::{CommitPartition, CommitRequest, encode_commit_response};
pub use fetch::{FetchGroup, FetchRequest, FetchedGroup, FetchedPartition, encode_fetch_response};

/// The first version of both APIs that is read and written here.
pub const BY_ID_VERSION: i16 = 10;

/// The throttle time with which a response begins.
const NOT_THROTTLED_MS: i32 = 0;

/// A topic, and something for each of its partitions.
pub type ById<T> = (TopicId, Vec<T>);

#[cfg(test)]
mod tests;
