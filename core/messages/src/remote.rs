//! What the remote machine is told.

use std::sync::Arc;

use chronik_controller::ControllerReply;
use chronik_model::Offset;
use chronik_tier::replica::Space;
use chronik_tier::{ObjectDone, Token};

use crate::{ClusterView, TierNews};

/// An input of the machine that has a node's part in tiered storage. A node without a bucket has none, and drops these.
#[derive(Debug)]
pub enum RemoteInput {
    /// What [`Message::Published`](crate::Message::Published) carries. A host may skip views for a newer one.
    View(Arc<ClusterView>),
    /// What [`Message::Tier`](crate::Message::Tier) carries.
    News(TierNews),
    /// The store has answered.
    Object(ObjectDone),
    /// Bytes of this request to the store are moving.
    Moving(Token),
    /// The controller has answered, on its image with this offset.
    Controller(Token, ControllerReply, Offset),
    /// How full the disk is.
    Space(Space),
    /// The machine's deadline passed.
    Tick,
}
