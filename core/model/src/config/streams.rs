//! The settings of one streams group (KIP-1071).

use std::collections::BTreeMap;

use super::group_keys::group_number;
use super::{ConsumerTimes, Layers};

/// The effective `streams.*` keys of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamsSettings {
    /// Heartbeats, sessions and assignments.
    pub times: ConsumerTimes,
    /// Time that a group without members waits for more after the first, in ms.
    pub initial_rebalance_delay_ms: i32,
    /// Standby tasks of each task that has state.
    pub standby_replicas: i32,
}

impl StreamsSettings {
    /// Those of a group with these overrides.
    #[must_use]
    pub fn resolve(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Self {
        let number = |name| {
            let value = group_number(name, overrides, layers);
            i32::try_from(value).unwrap_or(i32::MAX)
        };
        Self {
            times: ConsumerTimes {
                assignment_interval_ms: number("streams.assignment.interval.ms"),
                heartbeat_interval_ms: number("streams.heartbeat.interval.ms"),
                session_timeout_ms: number("streams.session.timeout.ms"),
            },
            initial_rebalance_delay_ms: number("streams.initial.rebalance.delay.ms"),
            standby_replicas: number("streams.num.standby.replicas"),
        }
    }
}

impl Default for StreamsSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        let none = BTreeMap::new();
        Self::resolve(&none, &Layers::of_static(&none))
    }
}
