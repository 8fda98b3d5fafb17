//! The replicas of a shard.

pub(crate) mod damage;
mod produce;
pub(crate) mod traffic;
