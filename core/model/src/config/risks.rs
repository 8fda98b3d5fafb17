//! The settings that take a promise away: that an acknowledged record is on disk and stays there, and that a partition
//! outlives a node.
//!
//! The log, the commands, the console and `doctor` all tell what [`risks`] returns, in the words of [`Risk`].

use super::TopicConfig;

/// What a topic gives up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// Records are acknowledged from the page cache.
    Unsynced,
    /// The ISR may shrink to one replica, and go on.
    OneDisk,
    /// A replica that is not in sync may lead.
    UncleanLeader,
    /// No replica can be spared.
    NoFailover,
}

/// What a topic with these settings and so many replicas gives up, in a cluster of so many brokers.
///
/// `flush.ms` is no part of it: with `flush.messages` at 1 nothing waits for it, and above 1 it only bounds the loss.
pub fn risks(
    config: &TopicConfig,
    replicas: usize,
    brokers: usize,
) -> impl Iterator<Item = Risk> + use<> {
    let (is_replicated, least) = (replicas > 1, config.min_insync_replicas);
    let all = [
        (Risk::Unsynced, config.flush_messages > 1),
        (Risk::OneDisk, is_replicated && least <= 1),
        (
            Risk::UncleanLeader,
            is_replicated && config.unclean_leader_election,
        ),
        // With fewer brokers no setting gives both failover and a second disk.
        (Risk::NoFailover, brokers >= 3 && replicas <= least),
    ];
    all.into_iter().filter(|it| it.1).map(|it| it.0)
}

impl Risk {
    /// Whether somebody who changes this key of a topic or a broker has to hear of it.
    #[must_use]
    pub fn concerns(self, key: &str) -> bool {
        let is_factor = key.ends_with(".replication.factor");
        match self {
            Self::Unsynced => key.starts_with("flush.") || key.starts_with("log.flush."),
            Self::OneDisk | Self::NoFailover => {
                is_factor || key == "min.insync.replicas" || key.ends_with(".min.isr")
            }
            Self::UncleanLeader => is_factor || key == "unclean.leader.election.enable",
        }
    }

    /// What is set for `topics`, and what follows from it.
    #[must_use]
    pub fn message(self, topics: &str) -> String {
        let (setting, effect) = match self {
            Self::Unsynced => (
                "flush.messages is above 1",
                "records are acknowledged before they are on disk, so a power cut can lose them",
            ),
            Self::OneDisk => (
                "min.insync.replicas is 1",
                "while the other replicas are away, an acknowledged record is on one disk only, and is lost with it",
            ),
            Self::UncleanLeader => (
                "unclean.leader.election.enable is true",
                "a replica that lacks acknowledged records can become the leader, which loses them",
            ),
            Self::NoFailover => (
                "the replication factor is not above min.insync.replicas",
                "there is no failover, so writes with acks=all stop while one replica is down",
            ),
        };
        format!("{setting} for {topics}: {effect}")
    }

    /// What to change.
    #[must_use]
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Unsynced => {
                "Remove log.flush.interval.messages from the brokers' settings, and flush.messages from the topic's."
            }
            Self::OneDisk => {
                "Use three replicas, and run `chronik config set --broker-default min.insync.replicas=2`, or with --topic for a topic that has its own value."
            }
            Self::UncleanLeader => {
                "Remove unclean.leader.election.enable from the settings of the brokers and of the topic."
            }
            Self::NoFailover => {
                "Use three replicas with min.insync.replicas=2: set default.replication.factor and any other *.replication.factor to 3, and for a topic that exists run `chronik topic alter TOPIC --replicas 3`."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Risk::{NoFailover, OneDisk, UncleanLeader, Unsynced};
    use super::*;
    use crate::IntoBTree;
    use crate::config::Layers;

    #[test]
    fn only_settings_that_take_a_promise_away_are_risks() {
        let check = |broker: &str, (replicas, brokers), expected: &[Risk]| {
            let pairs = broker.split(' ').filter_map(|it| it.split_once('='));
            let values = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let (none, values) = (std::collections::BTreeMap::new(), values.into_btree());
            let config = TopicConfig::resolve(&none, &Layers::of_static(&values));
            let found = Vec::from_iter(risks(&config, replicas, brokers));
            assert_eq!(found, expected, "{broker}, {replicas} of {brokers}");
        };
        let (safe, unclean) = (
            "min.insync.replicas=2",
            "unclean.leader.election.enable=true",
        );
        check("", (1, 1), &[]);
        check("log.flush.interval.ms=1000", (1, 1), &[]);
        check("log.flush.interval.messages=2", (1, 1), &[Unsynced]);
        check(unclean, (1, 1), &[]);
        check(safe, (3, 3), &[]);
        check(safe, (2, 2), &[]);
        check("", (3, 3), &[OneDisk]);
        check(unclean, (2, 3), &[OneDisk, UncleanLeader]);
        check("", (1, 3), &[NoFailover]);
        check(safe, (2, 3), &[NoFailover]);
        check("min.insync.replicas=3", (3, 5), &[NoFailover]);
    }
}
