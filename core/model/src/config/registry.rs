//! What a broker's settings say of the schema registry.

use std::collections::BTreeMap;

/// The effective values of `chronik.registry.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistrySettings {
    /// New schemas get ids above this one.
    pub id_floor: i32,
    /// Whether the registry's topic may be deleted.
    pub is_topic_deletable: bool,
}

impl RegistrySettings {
    /// The registry's topic, unless `registry.topic` names another.
    pub const DEFAULT_TOPIC: &str = "_schemas";

    /// The registry's topic on a node that was started with these settings.
    #[must_use]
    pub fn topic(static_broker: &BTreeMap<String, String>) -> &str {
        let named = static_broker.get("registry.topic");
        named.map_or(Self::DEFAULT_TOPIC, |it| it.trim())
    }
}
