//! Traffic (API 10019): what one node has counted for each user, or for each topic between racks.
//!
//! It needs Describe on the cluster. [`Field`] encodes and decodes requests and answers.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::staging::{RackBytes, RackCount};
use chronik_model::{ErrorCode, NodeId, fields};

/// The question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrafficRequest {
    /// Who is asked. A forwarding listener passes the request on to that node.
    pub node: NodeId,
    pub subject: Subject,
}

/// What the rows of the answer are about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// They are [`UserTotals`].
    Users,
    /// They are [`RackTotals`].
    Racks,
}

/// The answer. A refusal has the same bytes for each subject.
pub type Rows<T> = Result<Vec<T>, ErrorCode>;
/// That about users.
pub type TrafficResponse = Rows<UserTotals>;

/// One kind of bytes of one topic on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RackTotals {
    pub topic: String,
    pub kind: RackBytes,
    pub count: RackCount,
}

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
    struct TrafficRequest { node, subject }
    enum Subject { 0 => Users, 1 => Racks }
    struct RackTotals { topic, kind, count }
    struct UserTotals { user, team, connections, bytes_in, bytes_out }
}
