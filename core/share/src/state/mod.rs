//! The durable state of share-partitions, and its coordinator: one machine for each partition of `__share_group_state`.

mod coordinator;
mod ranges;
mod record;
mod request;
mod stored;
#[cfg(test)]
mod tests;
mod wire;

pub use coordinator::StateCoordinator;
pub use ranges::{decode_ranges, encode_ranges};
pub use request::{StateOp, StateRequest, StateResponse, StateResult, StateWrite};
pub use stored::{DeliveryState, ShareKey, StateEpoch, StoredRange, StoredState};
pub use wire::{ByTopic, StateApi, encode_request};
