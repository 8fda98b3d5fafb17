//! What a cluster has beside its records. A backup's snapshot stores these structs, so their fields are part of its format.

use std::collections::BTreeMap;

pub use chronik_client::calls::{Acl, CommittedOffset};
use chronik_mirror::share_state::{ShareState, range};
use chronik_model::Offset;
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
    /// Offsets outside them were never delivered. They are left out if records wait, which 0.3.0 would take for finished ones.
    pub ranges: Vec<ShareRange>,
    /// Takes the place of the ranges if they do not say everything. See [`ShareState::to_text`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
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

impl SharePartition {
    /// Nothing is known of the records from `start` on.
    pub const fn at(topic: String, partition: i32, start: i64) -> Self {
        Self {
            topic,
            partition,
            start,
            ranges: Vec::new(),
            progress: None,
        }
    }

    /// All that it says. Records of which it says something impossible are delivered again.
    pub fn state(&self) -> ShareState {
        let start = Offset(self.start);
        let ranges = self.ranges.iter();
        let ranges = ranges.filter_map(|it| range((it.first, it.end), it.state, it.deliveries));
        let whole = (self.progress.as_ref()).and_then(|it| ShareState::of_text(start, it));
        whole.unwrap_or_else(|| ShareState {
            ranges: ranges.collect(),
            ..ShareState::at(start)
        })
    }

    /// Replaces what it says.
    pub fn set_state(&mut self, state: &ShareState) {
        let ranges = state.plain_ranges().into_iter().map(|it| ShareRange {
            first: it.first.0,
            end: it.end.0,
            state: it.state.code(),
            deliveries: it.delivery_count,
        });
        (self.start, self.ranges) = (state.start.0, ranges.collect());
        self.progress = state.to_text();
    }
}
