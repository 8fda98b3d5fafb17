//! The durable state of share-partitions, and its coordinator: one machine for each partition of `__share_group_state`.

mod backlog;
mod chunk;
mod coordinator;
mod given_up;
mod lineage;
mod ranges;
mod record;
mod request;
mod spans;
mod stored;
mod supplement;
#[cfg(test)]
mod tests;
mod wire;

pub use backlog::{Backlog, Frontier, ParkedKey, Part};
pub use chunk::{Chunk, MAX_CHUNK};
pub use coordinator::StateCoordinator;
pub use given_up::{GivenUp, MAX_GIVEN_UP};
pub use lineage::Lineage;
pub use ranges::{decode_progress, encode_progress};
pub use request::{StateOp, StateRequest, StateResponse, StateResult, StateWrite};
pub use spans::Spans;
pub use stored::{DeliveryState, ShareKey, StateEpoch, StoredRange, StoredState};
pub use supplement::{
    Cancelled, Extension, FEW_CANCELLED, Losses, MAX_CANCELLED, MAX_STRETCHES, Stretch, Supplement,
};
pub use wire::{ByTopic, SUPPLEMENT_TAG, StateApi, encode_request};
