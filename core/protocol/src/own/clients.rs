//! Clients (API 10014): the clients that have asked one node for subscriptions to their metrics, or have pushed some.
//!
//! It needs Describe on the cluster. [`Field`] encodes and decodes requests and answers.

pub use chronik_model::codec::field::Field;
use chronik_model::codec::own;
use chronik_model::{ErrorCode, NodeId, fields};

/// The question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientsRequest {
    /// Who is asked. A forwarding listener passes the request on to that node.
    pub node: NodeId,
    /// Asks for this instance only, with all its series.
    pub instance: Option<[u8; 16]>,
}

/// The answer.
pub type ClientsResponse = Result<Vec<ClientInstance>, ErrorCode>;

/// One producer, consumer or admin client. A measured value travels as the bits of an `f64`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientInstance {
    /// Its client instance id.
    pub instance: [u8; 16],
    /// Its `client.id`.
    pub client_id: String,
    /// The name and the version of its library.
    pub software: (String, String),
    /// As `User:name`.
    pub principal: String,
    /// Its address.
    pub host: String,
    /// Whether the connection of its last request is open.
    pub is_connected: bool,
    /// Time since its last push, in ms.
    pub pushed_ago_ms: Option<i64>,
    /// Its mean time for a request to the slowest node, in ms.
    pub latency_ms: Option<u64>,
    /// Records, logins and rebalances that have failed since its start.
    pub errors: Option<u64>,
    /// Each series as `/metrics` names it, with its value. Only the answer for one instance has them.
    pub series: Vec<(String, u64)>,
}

fields! { own:
    struct ClientsRequest { node, instance }
    struct ClientInstance {
        instance, client_id, software, principal, host, is_connected, pushed_ago_ms, latency_ms, errors, series
    }
}
