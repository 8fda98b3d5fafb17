//! Traffic (API 10019): the connections and bytes of each user on one node.
//!
//! It needs Describe on the cluster. [`Field`] encodes and decodes requests and answers.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::{ErrorCode, NodeId, fields};

/// The question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrafficRequest {
    /// Who is asked. A forwarding listener passes the request on to that node.
    pub node: NodeId,
}

/// The answer.
pub type TrafficResponse = Result<Vec<UserTotals>, ErrorCode>;

/// One user on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserTotals {
    /// The beginning of its name. Empty for the users that the node no longer tells apart.
    pub user: String,
    /// The name of its team, or empty.
    pub team: String,
    /// Its open connections.
    pub connections: u64,
    /// Bytes of its requests.
    pub bytes_in: u64,
    /// Bytes of their replies.
    pub bytes_out: u64,
}

fields! { own:
    struct TrafficRequest { node }
    struct UserTotals { user, team, connections, bytes_in, bytes_out }
}
