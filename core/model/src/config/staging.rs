//! The settings of staging, and the networks of racks.

use std::time::Duration;

use crate::rights::AddressRange;

/// What a node needs to stage the topics with [`Self::TOPIC_KEY`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagingSettings {
    /// This node has [`Self::URL_KEY`].
    pub has_bucket: bool,
    /// For how long an object gathers batches. It is at most half of the timeout.
    pub linger: Duration,
    /// The longest time for which a request is held.
    pub timeout: Duration,
}

impl StagingSettings {
    /// The key that switches staging on for a topic.
    pub const TOPIC_KEY: &str = "chronik.staging.enable";
    /// The key with the address of the bucket.
    pub const URL_KEY: &str = "chronik.staging.url";
}

/// An item of `chronik.rack.networks`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RackNetwork {
    pub rack: String,
    /// Clients with these addresses are in it.
    pub addresses: AddressRange,
}

impl RackNetwork {
    /// # Errors
    /// The rule that an item breaks.
    pub(super) fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let refusal = |item| format!("{item:?} is no rack with a network, such as a=10.0.0.0/20");
        items
            .map(|item| Self::parse(item).ok_or_else(|| refusal(item)))
            .collect()
    }

    fn parse(item: &str) -> Option<Self> {
        let (rack, addresses) = item.rsplit_once('=').filter(|it| !it.0.is_empty())?;
        Some(Self {
            rack: rack.trim().to_owned(),
            addresses: AddressRange::parse(addresses.trim())?,
        })
    }
}
