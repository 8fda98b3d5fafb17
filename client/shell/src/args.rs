//! Values as people write them, for every program that is a client.

use std::str::FromStr;

use chronik_client_core::calls::IsolationLevel;
use chronik_model::{NodeId, Offset, PartitionIndex, TopicName};
use clap::ValueEnum;

/// Who must have a batch before the leader acknowledges it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Acks {
    /// All in-sync replicas.
    #[default]
    #[value(alias = "-1")]
    All,
    /// The leader.
    #[value(name = "1")]
    Leader,
    /// Nobody: the broker does not even answer.
    #[value(name = "0")]
    None,
}

/// Compression of record batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum CompressionArg {
    /// As they are.
    #[default]
    None,
    /// Gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard (KIP-110).
    Zstd,
}

/// Kafka's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Isolation {
    /// All records, also those of open and of aborted transactions.
    #[default]
    #[value(alias = "read-uncommitted")]
    ReadUncommitted,
    /// No aborted records, and nothing from the first open transaction on.
    #[value(alias = "read-committed")]
    ReadCommitted,
}

impl From<Isolation> for IsolationLevel {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadUncommitted => Self::ReadUncommitted,
            Isolation::ReadCommitted => Self::ReadCommitted,
        }
    }
}

impl Isolation {
    /// The number in Fetch and ListOffsets.
    #[must_use]
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// The value of `isolation.level`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "read_uncommitted",
            Self::ReadCommitted => "read_committed",
        }
    }
}

/// `key=value`; the value may be empty and may hold more equals signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    /// Before the first equals sign; not empty.
    pub key: String,
    /// After it.
    pub value: String,
}

impl FromStr for KeyValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => Ok(Self {
                key: key.to_owned(),
                value: value.to_owned(),
            }),
            Some(_) | None => Err("expected KEY=VALUE".to_owned()),
        }
    }
}

/// A topic name that Kafka accepts.
///
/// # Errors
/// What is wrong with the name.
pub fn parse_topic(text: &str) -> Result<TopicName, String> {
    TopicName::new(text).map_err(|error| error.to_string())
}

/// The index of a partition.
pub fn parse_partition(text: &str) -> Result<PartitionIndex, String> {
    parse_from_zero(text).map(PartitionIndex)
}

/// The id of a node.
pub fn parse_node(text: &str) -> Result<NodeId, String> {
    parse_from_zero(text).map(NodeId)
}

fn parse_from_zero(text: &str) -> Result<i32, String> {
    match text.parse() {
        Ok(number) if number >= 0 => Ok(number),
        Ok(_) | Err(_) => Err("expected a number from 0".to_owned()),
    }
}

/// An offset.
pub fn parse_offset(text: &str) -> Result<Offset, String> {
    match text.parse() {
        Ok(offset) if offset >= 0 => Ok(Offset(offset)),
        Ok(_) | Err(_) => Err("expected a number from 0".to_owned()),
    }
}

/// Bytes per second, with K, M or G for powers of 1,024.
///
/// # Errors
/// What was expected.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = ["", "K", "M", "G", "T"]
        .iter()
        .position(|unit| text[number.len()..].eq_ignore_ascii_case(unit));
    let rate = number.parse::<u64>().ok().zip(unit);
    let rate = rate.and_then(|(number, unit)| number.checked_mul(1 << (10 * unit)));
    rate.filter(|rate| *rate > 0)
        .ok_or_else(|| "expected bytes per second above zero, such as 500K, 50M or 1G".to_owned())
}
