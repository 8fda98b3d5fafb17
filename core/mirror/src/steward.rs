//! The work for a mirror that only the controller's node does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::runtime::Handle;

/// The steward's part of the document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The promotion, failover or reversal that is under way.
    pub order: Option<u64>,
    /// By subject, what the operator should know.
    pub notes: BTreeMap<String, Vec<String>>,
}

impl State {
    /// Records that reached the source after a promotion.
    #[must_use]
    pub const fn late_records(&self) -> u64 {
        0
    }

    /// Its lines in a status.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.notes.values().flatten().cloned().collect()
    }
}

/// Looks after one mirror until it is dropped.
pub(crate) async fn run(handle: Handle, _name: String) {
    handle.until(|| None).await
}
