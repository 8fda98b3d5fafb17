//! What the staging machine is told, and what it tells frontends.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::staging::{DirectCause, Staged};
use chronik_model::{NodeId, TopicId, TopicPartition};
use chronik_tier::ObjectDone;

use crate::{ClusterView, Ticket};

/// An input of the machine that carries batches through the staging bucket. A node without that has none, and drops these.
#[derive(Debug)]
pub enum StagingInput {
    /// What [`Message::Published`](crate::Message::Published) carries.
    View(Arc<ClusterView>),
    /// A frontend holds a Produce request. [`FrontendInput::Released`](crate::FrontendInput::Released) follows in time.
    Hold(HeldRequest),
    /// The store has answered.
    Object(ObjectDone),
    /// A [`chronik_protocol::staging::Note`] of this node.
    Note(NodeId, Bytes),
    /// The node stops, so no request waits any longer.
    Stop,
    /// The machine's deadline passed.
    Tick,
}

/// A Produce request that waits at its frontend (rule Z1).
#[derive(Debug)]
pub struct HeldRequest {
    /// Its `request` counts the held requests of the connection.
    pub ticket: Ticket,
    /// Those of its batches that are worth staging. There may be none.
    pub batches: Vec<HeldBatch>,
    /// The `client.id` of its producer, if that could send more without staging.
    pub slowed_client: Option<String>,
}

/// A batch of a [`HeldRequest`].
#[derive(Debug)]
pub struct HeldBatch {
    /// Its place among all batches of the request.
    pub part: usize,
    pub partition: TopicPartition,
    /// Without the header.
    pub records: Bytes,
}

/// The requests of one frontend that were in an object.
#[derive(Debug, Default)]
pub struct Released {
    /// Each with the batches that any node has, by their [`HeldBatch::part`].
    pub requests: Vec<(Ticket, Vec<(usize, Staged)>)>,
    /// The bytes that replicas in other racks lack.
    pub direct: Vec<(TopicId, DirectCause, usize)>,
}
