//! What a cluster has beside its records. A backup's snapshot stores these structs, so their fields are part of its format.

use std::collections::BTreeMap;

pub use chronik_client::calls::{Acl, CommittedOffset};
use chronik_model::Offset;
use chronik_share::state::{DeliveryState, StoredRange};
use serde::{Deserialize, Serialize};

/// Values by key.
pub type Settings = BTreeMap<String, String>;

/// The quotas of one entity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Names by entity type; `None` is the default.
    pub entity: BTreeMap<String, Option<String>>,
    /// By key.
    pub values: BTreeMap<String, serde_json::Number>,
}

/// Where a share group stands in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePartition {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// All offsets below it are finished.
    pub start: i64,
    /// Offsets outside them were never delivered.
    pub ranges: Vec<ShareRange>,
}

/// Offsets in one delivery state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRange {
    /// The first offset.
    pub first: i64,
    /// The offset behind the last one.
    pub end: i64,
    /// With Kafka's numbers.
    pub state: i8,
    /// How often they were delivered.
    pub deliveries: i16,
}

impl Quota {
    /// `client-id <default>, user alice`.
    pub fn title(&self) -> String {
        let parts = self.entity.iter();
        let parts =
            parts.map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
        parts.collect::<Vec<_>>().join(", ")
    }
}

impl ShareRange {
    /// `None` if no state can have it. Its records are then delivered again.
    pub fn stored(&self) -> Option<StoredRange> {
        let is_possible = (0..self.end).contains(&self.first) && self.deliveries >= 0;
        Some(StoredRange {
            first: Offset(self.first),
            end: Offset(self.end),
            state: DeliveryState::from_code(self.state).filter(|_| is_possible)?,
            delivery_count: self.deliveries,
        })
    }
}
