//! The values that the records of such groups share.

use std::sync::Arc;

use chronik_model::codec::kafka::{self, Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Encode, Input, ReadPrimitives, WritePrimitives};
use chronik_model::{TopicId, fields};

use super::{Target, TargetEpoch};

/// Partitions that a member has of a topic or a subtopology.
pub(crate) struct AssignedPartitions<Id> {
    pub(crate) of: Id,
    pub(crate) partitions: Vec<i32>,
    /// The epoch at which it got each (KIP-1251).
    pub(crate) epochs: Option<Vec<i32>>,
}

fields! { kafka:
    struct TargetEpoch { epoch; tagged 0 => timestamp_ms }
    struct AssignedPartitions<TopicId> { of, partitions; tagged 0 => epochs }
    struct AssignedPartitions<Arc<str>> { of, partitions; tagged 0 => epochs }
}

/// Writes the last field of a value, and the empty tagged fields behind it.
pub(crate) fn write_last<T: for<'a> Encode<Writer<'a>>>(field: &T, out: &mut Writer<'_>) {
    field.write(out);
    out.end_struct();
}

/// Reads the target of a member, which is the last field of its value.
pub(crate) fn read_target(input: &mut Reader<'_>) -> Result<Target, WireError> {
    let topics: Vec<(TopicId, Vec<i32>)> = input.read()?;
    input.end_struct()?;
    let mut target = Target::new();
    for (topic, partitions) in topics {
        if !partitions.is_empty() {
            target.entry(topic).or_default().extend(partitions);
        }
    }
    Ok(target)
}
