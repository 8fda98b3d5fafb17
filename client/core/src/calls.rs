//! Kafka's requests as functions of plain values. Each returns a [`TypedCall`](crate::TypedCall), and sends nothing.
//!
//! An answer has what the response has: a broker may leave a partition out, or name one that was not asked for.

mod acls;
mod cluster;
mod configs;
mod groups;
mod logs;
mod metadata;
mod offsets_by_id;
mod quotas;
mod shares;
mod tokens;
mod transactions;

use std::collections::BTreeMap;

use chronik_model::{PartitionIndex, TopicName};
use chronik_protocol::messages::{self, GroupId, StrBytes};

pub use self::acls::*;
pub use self::cluster::*;
pub use self::configs::*;
pub use self::groups::*;
pub use self::logs::*;
pub use self::metadata::*;
pub use self::offsets_by_id::*;
pub use self::quotas::*;
pub use self::shares::*;
pub use self::tokens::*;
pub use self::transactions::*;

/// A partition by the name of its topic.
pub type PartitionName = (TopicName, PartitionIndex);

/// By partition, what a leader has told, or its error code.
pub type ByPartition<T> = BTreeMap<PartitionName, Result<T, i16>>;

/// A topic name as the generated structs want it.
#[must_use]
pub fn wire_name(name: &TopicName) -> messages::TopicName {
    messages::TopicName(text(name.as_str()))
}

/// A group's name as the generated structs want it.
#[must_use]
pub fn wire_group(group: &str) -> GroupId {
    GroupId(text(group))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Puts neighbours of the same topic into one entry of a request, and keeps their order.
fn by_topic<'a, P, T>(
    partitions: impl Iterator<Item = (&'a str, P)>,
    entry: impl Fn(messages::TopicName, Vec<P>) -> T,
) -> Vec<T> {
    let (mut partitions, mut topics) = (partitions.peekable(), Vec::new());
    while let Some((name, first)) = partitions.next() {
        let mut same = vec![first];
        while let Some((_, next)) = partitions.next_if(|it| it.0 == name) {
            same.push(next);
        }
        topics.push(entry(messages::TopicName(text(name)), same));
    }
    topics
}

/// The reverse, for a response. `read` returns the index of a partition and its value. Nobody has asked for an invalid name.
fn by_partition<P, T>(
    topics: impl Iterator<Item = (messages::TopicName, Vec<P>)>,
    read: impl Fn(P) -> (i32, T),
) -> BTreeMap<PartitionName, T> {
    let mut found = BTreeMap::new();
    for (name, partitions) in topics {
        let Ok(name) = TopicName::new(&name) else {
            continue;
        };
        for (index, value) in partitions.into_iter().map(&read) {
            found.insert((name.clone(), PartitionIndex(index)), value);
        }
    }
    found
}

fn unless<T>(code: i16, value: T) -> Result<T, i16> {
    if code == 0 { Ok(value) } else { Err(code) }
}
