//! OffsetCommitKey and OffsetCommitValue.

use bytes::Bytes;
use chronik_model::codec::wire::WireError;
use chronik_model::codec::{Encode, NoneAs, kafka};
use chronik_model::{Offset, TopicId, fields};

use crate::record::{Versions, versioned};

/// The versions of the value that are read.
pub(crate) const VERSIONS: Versions = Versions {
    newest: 4,
    first_flexible: 4,
};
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

fields! { kafka:
    struct OffsetValue {
        offset, leader_epoch (versions 3.., else -1), metadata, commit_ms, expire_ms (versions 1, else None) with NoneAs(-1);
        tagged 0 => topic_id, COPIED_TAG => is_copied with EmptyTag
    }
}

pub(crate) fn encode_key(version: i16, group_id: &str, topic: &str, partition: i32) -> Bytes {
    versioned(version, false, |writer| {
        writer.string(group_id);
        writer.string(topic);
        writer.i32(partition);
    })
}

impl OffsetValue {
    /// Only version 1 has an expiry, and only version 4 has tags. Without either it is version 3, which more tools read.
    pub(crate) fn encode(&self) -> Bytes {
        match self.expire_ms {
            Some(_) => versioned(1, false, |out| self.write(out)),
            None if self.topic_id == TopicId::ZERO && !self.is_copied => {
                versioned(3, false, |out| self.write(out))
            }
            None => versioned(4, true, |out| self.write(out)),
        }
    }
}

/// Adapter for a flag that is set if its tagged field is there.
struct EmptyTag;

impl EmptyTag {
    fn write(self, _: &bool, _: &mut kafka::Writer<'_>) {}

    fn read(self, _: &mut kafka::Reader<'_>) -> Result<bool, WireError> {
        Ok(true)
    }
}
