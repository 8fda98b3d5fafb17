//! GroupMetadataKey and GroupMetadataValue.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::codec::wire::{Reader, WireError};

use crate::outcome::Record;
use crate::record::{copied_bytes, versioned};

/// Key version of classic groups.
pub(crate) const KEY: i16 = 2;
/// Version that is written: the latest that Kafka itself writes.
const WRITTEN_VERSION: i16 = 3;

/// A classic group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupMetadataValue {
    /// Empty where no member ever joined.
    pub(crate) protocol_type: String,
    /// Generation.
    pub(crate) generation: i32,
    /// Chosen protocol; none where there are no members.
    pub(crate) protocol: Option<String>,
    /// Member id of the leader.
    pub(crate) leader: Option<Arc<str>>,
    /// Wall clock of the last change of state in ms, or -1.
    pub(crate) state_ms: i64,
    /// Members.
    pub(crate) members: Vec<MemberMetadata>,
}

/// One member of [`GroupMetadataValue`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    /// Member id.
    pub(crate) member_id: Arc<str>,
    /// Static membership.
    pub(crate) instance_id: Option<Arc<str>>,
    /// Client id.
    pub(crate) client_id: Arc<str>,
    /// Address of the client.
    pub(crate) client_host: Arc<str>,
    /// In ms; -1 in version 0, which means the session timeout.
    pub(crate) rebalance_timeout_ms: i32,
    /// In ms.
    pub(crate) session_timeout_ms: i32,
    /// Metadata of the chosen protocol.
    pub(crate) subscription: Bytes,
    /// Assignment.
    pub(crate) assignment: Bytes,
}

/// The record that stores `value`, or removes the group.
pub(crate) fn encode(group_id: &str, value: Option<&GroupMetadataValue>) -> Record {
    Record {
        key: versioned(KEY, false, |key| key.string(group_id)),
        value: value.map(GroupMetadataValue::encode),
    }
}

impl GroupMetadataValue {
    fn encode(&self) -> Bytes {
        versioned(WRITTEN_VERSION, false, |writer| {
            writer.string(&self.protocol_type);
            writer.i32(self.generation);
            writer.nullable_string(self.protocol.as_deref());
            writer.nullable_string(self.leader.as_deref());
            writer.i64(self.state_ms);
            writer.long_length(self.members.len());
            for member in &self.members {
                writer.string(&member.member_id);
                writer.nullable_string(member.instance_id.as_deref());
                writer.string(&member.client_id);
                writer.string(&member.client_host);
                writer.i32(member.rebalance_timeout_ms);
                writer.i32(member.session_timeout_ms);
                writer.bytes(&member.subscription);
                writer.bytes(&member.assignment);
            }
        })
    }

    pub(crate) fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Option<Self>, WireError> {
        if !(0..=4).contains(&version) {
            return Ok(None);
        }
        let reader = &mut reader.with_flexible(version >= 4);
        let protocol_type = reader.string()?.to_owned();
        let generation = reader.i32()?;
        let protocol = reader.nullable_string()?.map(str::to_owned);
        let leader = reader.nullable_string()?.map(Arc::from);
        let state_ms = if version >= 2 { reader.i64()? } else { -1 };
        let count = reader.array_len(MemberMetadata::LEAST_BYTES)?;
        let mut members = Vec::new();
        for _ in 0..count {
            members.push(MemberMetadata::decode(version, reader)?);
        }
        reader.skip_tags()?;
        Ok(Some(Self {
            protocol_type,
            generation,
            protocol,
            leader,
            state_ms,
            members,
        }))
    }
}

impl MemberMetadata {
    /// A member of any version takes at least this: five lengths of a byte each and a timeout.
    const LEAST_BYTES: usize = 9;

    fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let member_id = reader.string()?.into();
        let instance_id = if version >= 3 {
            reader.nullable_string()?.map(Arc::from)
        } else {
            None
        };
        let client_id = reader.string()?.into();
        let client_host = reader.string()?.into();
        let rebalance_timeout_ms = if version >= 1 { reader.i32()? } else { -1 };
        let session_timeout_ms = reader.i32()?;
        let subscription = copied_bytes(reader)?;
        let assignment = copied_bytes(reader)?;
        reader.skip_tags()?;
        Ok(Self {
            member_id,
            instance_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            session_timeout_ms,
            subscription,
            assignment,
        })
    }
}
