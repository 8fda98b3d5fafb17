//! OffsetCommitKey and OffsetCommitValue.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::codec::wire::{Reader, WireError};
use chronik_model::{Offset, TopicId};

use crate::record::versioned;

/// Tag of the topic id in version 4.
const TOPIC_ID_TAG: u32 = 0;
/// Chronik's own, in version 4. It has no content.
const COPIED_TAG: u32 = 10_000;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetValue {
    /// Next offset to consume.
    pub(crate) offset: Offset,
    /// Leader epoch of the last consumed record, or -1.
    pub(crate) leader_epoch: i32,
    /// The client's own.
    pub(crate) metadata: Box<str>,
    /// Wall clock of the commit, in ms.
    pub(crate) commit_ms: i64,
    /// Wall clock from which the offset is expired, where the client said so; in ms.
    pub(crate) expire_ms: Option<i64>,
    /// The topic, or [`TopicId::ZERO`].
    pub(crate) topic_id: TopicId,
    /// Whether a mirror has stored it, and no client.
    pub(crate) is_copied: bool,
}

pub(crate) fn encode_key(version: i16, group_id: &str, topic: &str, partition: i32) -> Bytes {
    versioned(version, false, |writer| {
        writer.string(group_id);
        writer.string(topic);
        writer.i32(partition);
    })
}

pub(crate) fn decode_key(key: &mut Reader<'_>) -> Result<(Arc<str>, Arc<str>, i32), WireError> {
    let group_id = key.string()?;
    let topic = key.string()?;
    Ok((group_id.into(), topic.into(), key.i32()?))
}

impl OffsetValue {
    /// Version 4, or 1 with an expiry, which no later version can say.
    pub(crate) fn encode(&self) -> Bytes {
        let Some(expire_ms) = self.expire_ms else {
            return self.encode_v4();
        };
        versioned(1, false, |writer| {
            writer.i64(self.offset.0);
            writer.string(&self.metadata);
            writer.i64(self.commit_ms);
            writer.i64(expire_ms);
        })
    }

    fn encode_v4(&self) -> Bytes {
        versioned(4, true, |writer| {
            writer.i64(self.offset.0);
            writer.i32(self.leader_epoch);
            writer.string(&self.metadata);
            writer.i64(self.commit_ms);
            let has_topic_id = self.topic_id != TopicId::ZERO;
            writer.tag_count(u32::from(has_topic_id) + u32::from(self.is_copied));
            if has_topic_id {
                writer.unsigned_varint(TOPIC_ID_TAG);
                writer.unsigned_varint(16);
                writer.uuid(self.topic_id.0);
            }
            if self.is_copied {
                writer.tag(COPIED_TAG, |_| {});
            }
        })
    }

    pub(crate) fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Option<Self>, WireError> {
        if !(0..=4).contains(&version) {
            return Ok(None);
        }
        let reader = &mut reader.with_flexible(version >= 4);
        let offset = Offset(reader.i64()?);
        let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
        let metadata = reader.string()?.into();
        let commit_ms = reader.i64()?;
        let expire_ms = if version == 1 { reader.i64()? } else { -1 };
        let (mut topic_id, mut is_copied) = (TopicId::ZERO, false);
        reader.visit_tags(|tag, mut field| {
            if tag == TOPIC_ID_TAG {
                topic_id = TopicId(field.uuid()?);
            }
            is_copied |= tag == COPIED_TAG;
            Ok(())
        })?;
        Ok(Some(Self {
            offset,
            leader_epoch,
            metadata,
            commit_ms,
            expire_ms: (expire_ms != -1).then_some(expire_ms),
            topic_id,
            is_copied,
        }))
    }
}
