//! Committed offsets.

mod commit;
mod delete;
mod fetch;
mod pending;
pub(crate) mod record;
mod store;
mod transactional;

pub(crate) use pending::Pending;
pub(crate) use store::{GroupOffsets, Offsets};
