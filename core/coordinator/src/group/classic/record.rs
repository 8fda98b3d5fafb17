//! GroupMetadataKey and GroupMetadataValue.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::codec::{Encode, kafka};
use chronik_model::fields;

use crate::outcome::Record;
use crate::record::{Versions, versioned};

/// Key version of classic groups.
pub(crate) const KEY: i16 = 2;
/// Version that is written: the latest that Kafka itself writes.
const WRITTEN_VERSION: i16 = 3;
/// The versions of the value that are read.
pub(crate) const VERSIONS: Versions = Versions {
    newest: 4,
    first_flexible: 4,
};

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

fields! { kafka:
    struct GroupMetadataValue { protocol_type, generation, protocol, leader, state_ms (versions 2.., else -1), members }
    struct MemberMetadata {
        member_id, instance_id (versions 3.., else None), client_id, client_host,
        rebalance_timeout_ms (versions 1.., else -1), session_timeout_ms, subscription, assignment,
    }
}

/// The record that stores `value`, or removes the group.
pub(crate) fn encode(group_id: &str, value: Option<&GroupMetadataValue>) -> Record {
    Record {
        key: versioned(KEY, false, |key| key.string(group_id)),
        value: value.map(|it| versioned(WRITTEN_VERSION, false, |out| it.write(out))),
    }
}
