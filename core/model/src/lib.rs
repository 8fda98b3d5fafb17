//! The words of Chronik: ids, offsets, epochs, time, error codes, record batches and configuration
//! keys. Everything here is plain data without IO; every other crate speaks it.
//!
//! **Invariant**: a number with a meaning has a type of its own. Bytes from outside are parsed
//! once, and never cause a panic. Validation, `DescribeConfigs` and the settings that the machines
//! read all follow from the same table of configuration keys.

pub mod batch;
mod btree;
pub mod calendar;
pub mod checksum;
pub mod codec;
pub mod compression;
pub mod config;
pub mod error_code;
pub mod gap;
pub mod ids;
pub mod level;
pub mod load;
pub mod mirror;
pub mod mutant;
pub mod offset;
mod pattern;
pub mod principal;
pub mod reach;
pub mod rights;
pub mod rng;
pub mod schema_ids;
pub mod share_change;
mod share_summary;
pub mod spelling;
pub mod staging;
pub mod streams;
pub mod table;
pub mod tier;
pub mod time;
pub mod usage;
pub mod words;

pub use btree::{BTree, IntoBTree};
pub use error_code::ErrorCode;
pub use ids::{
    BrokerEpoch, LeaderEpoch, LogId, NodeId, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
    TopicName, TopicPartition,
};
pub use level::{Form, Level};
pub use offset::Offset;
pub use pattern::Pattern;
pub use principal::Principal;
pub use share_summary::{GivenUpSpans, RELAY_PREFIX, ShareSummary};
pub use time::{ClusterTime, Mono, Now, TimeRange};
