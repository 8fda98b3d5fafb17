//! DeleteGroups (API 42) in version 3, whose results have a message. The generated structs have the versions before.

use chronik_model::codec::kafka::{self, Limit};
use chronik_model::fields;

use crate::schema::messages;
use crate::wire::MAX_PARTITIONS;

/// The version that is read and written here.
pub const MESSAGE_VERSION: i16 = 3;

/// Asks to delete groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteRequest {
    /// Their ids.
    pub group_ids: Vec<String>,
}

/// The answer to a [`DeleteRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteResponse {
    /// The delay that a quota asks for, in ms.
    pub throttle_time_ms: i32,
    /// One for each group.
    pub results: Vec<DeletedGroup>,
}

/// The result for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedGroup {
    /// Its id.
    pub group_id: String,
    /// Why it is not deleted, or 0.
    pub error_code: i16,
    /// The same for people.
    pub error_message: Option<String>,
}

fields! { kafka:
    struct DeleteRequest { group_ids }
    struct DeleteResponse { throttle_time_ms, results }
    struct DeletedGroup { group_id, error_code, error_message }
}

messages! { DeleteRequest => DeleteResponse, 3..=3, Limit::Elements(MAX_PARTITIONS); }
