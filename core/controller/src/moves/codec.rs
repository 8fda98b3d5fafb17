//! The bytes of a move in its partition's record, and of the requests about moves and leaders.

use chronik_model::{PartitionIndex, TopicPartition};

use super::Move;
use super::requests::{ElectLeaders, Reassign};
use crate::codec::{DecodeError, Reader, Writer};

impl Move {
    pub(crate) fn encode(&self, out: &mut Writer) {
        out.node_ids(&self.original);
        out.node_ids(&self.target);
        out.i64(self.since_ms);
        out.u64(self.throttle.unwrap_or(NO_THROTTLE));
        out.bool(self.is_growth);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (original, target) = (reader.node_ids()?, reader.node_ids()?);
        if original.is_empty() || target.is_empty() {
            return Err(DecodeError::Invalid("replicas of a move"));
        }
        Ok(Self {
            original,
            target,
            since_ms: reader.i64()?,
            throttle: decode_throttle(reader)?,
            is_growth: reader.bool("growth")?,
        })
    }
}

impl Reassign {
    pub(crate) fn encode(&self, out: &mut Writer) {
        out.list(&self.partitions, |(partition, target), out| {
            encode_partition(partition, out);
            out.bool(target.is_some());
            if let Some(target) = target {
                out.node_ids(target);
            }
        });
        out.bool(self.may_change_factor);
        out.u64(self.throttle.unwrap_or(NO_THROTTLE));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            partitions: reader.list(|it| {
                let partition = decode_partition(it)?;
                Ok((
                    partition,
                    it.bool("target")?.then(|| it.node_ids()).transpose()?,
                ))
            })?,
            may_change_factor: reader.bool("change of factor")?,
            throttle: decode_throttle(reader)?,
        })
    }
}

impl ElectLeaders {
    pub(crate) fn encode(&self, out: &mut Writer) {
        out.list(&self.partitions, encode_partition);
        out.bool(self.is_unclean);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            partitions: reader.list(decode_partition)?,
            is_unclean: reader.bool("unclean")?,
        })
    }
}

fn encode_partition(partition: &TopicPartition, out: &mut Writer) {
    out.raw(&partition.topic_id.0);
    out.i32(partition.partition.0);
}

fn decode_partition(reader: &mut Reader<'_>) -> Result<TopicPartition, DecodeError> {
    Ok(TopicPartition {
        topic_id: reader.topic_id()?,
        partition: PartitionIndex(reader.i32()?),
    })
}

fn decode_throttle(reader: &mut Reader<'_>) -> Result<Option<u64>, DecodeError> {
    Ok(Some(reader.u64()?).filter(|rate| *rate != NO_THROTTLE))
}

const NO_THROTTLE: u64 = 0;
