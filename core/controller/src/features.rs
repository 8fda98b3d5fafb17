//! The level of `transaction.version` (KIP-584, KIP-890).
//!
//! Every node serves both transaction protocols at every level. The level tells clients which one to speak. So its record
//! may be skipped: a node that is not upgraded yet goes on, and takes the level for 0.

use chronik_model::fields;

use crate::codec::metadata;
use crate::controller::Outcome;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::request::ControllerReply;

/// A level of `transaction.version`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionVersion {
    /// Clients speak protocol 1. Metadata without a level has this one.
    #[default]
    V0,
    /// The same for clients. In Kafka, the records of the coordinator have tagged fields from here on.
    V1,
    /// Clients that know protocol 2 speak it.
    V2,
}

fields! { metadata: enum TransactionVersion { 0 => V0, 1 => V1, 2 => V2 } }

impl TransactionVersion {
    /// The level of new clusters.
    pub const NEWEST: Self = Self::V2;

    /// The version that has this number, if there is one.
    #[must_use]
    pub const fn of_level(level: i16) -> Option<Self> {
        match level {
            0 => Some(Self::V0),
            1 => Some(Self::V1),
            2 => Some(Self::V2),
            _ => None,
        }
    }

    /// Kafka's number.
    #[must_use]
    pub const fn level(self) -> i16 {
        self as i16
    }
}

impl MetadataImage {
    /// The level of `transaction.version`.
    #[must_use]
    pub const fn transaction_version(&self) -> TransactionVersion {
        self.transaction_version
    }
}

/// The record is written also if the level stays: a node that skipped the earlier one learns it from this one.
pub(crate) fn set(version: TransactionVersion) -> Outcome {
    Outcome {
        records: vec![MetadataRecord::TransactionVersion(version)],
        reply: ControllerReply::Partitions(vec![Ok(())]),
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::Offset;

    use super::*;
    use crate::{ControllerRequest, MetadataDelta};
    use crate::{decode_batch, decode_snapshot, encode_batch, encode_snapshot};

    #[test]
    fn the_level_survives_requests_entries_and_snapshots() {
        let mut image = MetadataImage::default();
        assert_eq!(image.transaction_version().level(), 0);
        for (offset, level) in [(1, 2), (2, 0), (3, 1)] {
            let version = TransactionVersion::of_level(level).unwrap();
            let request = ControllerRequest::SetTransactionVersion(version);
            assert_eq!(ControllerRequest::decode(&request.encode()), Ok(request));

            let entry = encode_batch(&set(version).records);
            assert!(entry[1] >= 0x80, "a version without transactions skips it");
            let (records, delta) = (decode_batch(&entry).unwrap(), &mut MetadataDelta::default());
            image
                .replay_entry(Offset(offset), 1, &records, delta)
                .unwrap();
            assert_eq!(image.transaction_version().level(), level);
            assert_eq!(decode_snapshot(&encode_snapshot(&image)).unwrap(), image);
        }
    }
}
