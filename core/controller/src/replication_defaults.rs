//! The cluster's `default.replication.factor` and `min.insync.replicas`, as long as no request has set them.
//!
//! All nodes need the same values, so the controller stores them among the settings of all brokers. It takes them from its
//! file, or else from the size of the cluster. [`UNSET_DEFAULTS`] tells them from values that a request has set. A cluster that
//! was founded without that key keeps its values until a request deletes them.

use chronik_model::config::{UNSET_DEFAULTS, is_unset_default};
use chronik_model::{Form, Level};

use crate::config_validator::{controller_settings, failover_settings};
use crate::image::{ConfigMap, MIN_INSYNC_REPLICAS, MetadataImage};
use crate::members::Member;
use crate::request::ControllerSettings;

/// For a dry run: completes a change of the `named` settings of all brokers as a controller with this file would.
pub fn complete_replication_defaults(
    (file, image): (&ConfigMap, &MetadataImage),
    named: &[&str],
    altered: &mut ConfigMap,
) {
    let settings = ControllerSettings {
        failover: image.members().map(|_| failover_settings(file)),
        ..controller_settings(file)
    };
    let current = image.broker_configs(None).cloned().unwrap_or_default();
    ReplicationDefaults::of(&settings, image).alter(&current, named, altered);
}

/// What the controller chooses the values by.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicationDefaults<'a> {
    settings: &'a ControllerSettings,
    brokers: usize,
    level: Level,
}

impl<'a> ReplicationDefaults<'a> {
    pub(crate) fn new(settings: &'a ControllerSettings, members: &[Member], level: Level) -> Self {
        Self {
            settings,
            brokers: members.iter().filter(|it| it.is_broker()).count(),
            level,
        }
    }

    pub(crate) fn of(settings: &'a ControllerSettings, image: &MetadataImage) -> Self {
        let members = image.members().map(|it| it.nodes.as_slice());
        Self::new(settings, members.unwrap_or_default(), image.level())
    }

    /// Gives a cluster that begins the values that it lacks.
    pub(crate) fn begin(self, stored: &mut ConfigMap) {
        let unset = Vec::from_iter(KEYS.into_iter().filter(|it| !stored.contains_key(*it)));
        self.choose(stored, &unset);
    }

    /// Brings the values up to date with the controller's file and the members.
    pub(crate) fn follow(self, stored: &mut ConfigMap) {
        let unset = Vec::from_iter(KEYS.into_iter().filter(|it| is_unset_default(stored, it)));
        self.choose(stored, &unset);
    }

    /// Completes what a request has made of `current`. A key that it sets is its own, and one that it removes is chosen again.
    pub(crate) fn alter(self, current: &ConfigMap, named: &[&str], altered: &mut ConfigMap) {
        let is_chosen = |key: &&str| {
            let is_missing = !altered.contains_key(*key);
            if named.contains(key) || (is_missing && current.contains_key(*key)) {
                is_missing && self.settings.failover.is_some()
            } else {
                is_unset_default(current, key)
            }
        };
        let unset = Vec::from_iter(KEYS.into_iter().filter(is_chosen));
        self.choose(altered, &unset);
    }

    fn choose(self, stored: &mut ConfigMap, unset: &[&str]) {
        if unset.contains(&FACTOR) {
            let factor = self.factor(stored.contains_key(FACTOR));
            put(stored, FACTOR, factor.map(|it| it.to_string()));
        }
        if unset.contains(&MIN_INSYNC_REPLICAS) {
            let former = stored
                .get(MIN_INSYNC_REPLICAS)
                .and_then(|it| it.parse().ok());
            let least = self.min_isr(former.unwrap_or(1));
            put(stored, MIN_INSYNC_REPLICAS, least.map(|it| it.to_string()));
        }
        if Form::Key(UNSET_DEFAULTS).level() <= self.level {
            let names = (!unset.is_empty()).then(|| unset.join(","));
            put(stored, UNSET_DEFAULTS, names);
        }
    }

    /// Only the controller places replicas, so a factor in its file counts without being stored. A cluster that shrinks keeps it.
    fn factor(self, is_stored: bool) -> Option<usize> {
        let is_open = self.settings.failover.is_some() && self.settings.omits_replication_factor;
        (is_open && (is_stored || self.brokers >= REPLICAS)).then_some(REPLICAS)
    }

    /// Only a file lowers it. A standalone server reads its own.
    fn min_isr(self, former: usize) -> Option<usize> {
        let of_file = self.settings.failover?.min_insync_replicas;
        Some(
            match (self.settings.omits_min_isr, self.brokers >= REPLICAS) {
                (false, _) => of_file,
                (true, false) => former,
                (true, true) => former.max(IN_SYNC),
            },
        )
    }
}

fn put(stored: &mut ConfigMap, key: &str, value: Option<String>) {
    match value {
        Some(value) => stored.insert(key.to_owned(), value),
        None => stored.remove(key),
    };
}

const FACTOR: &str = "default.replication.factor";
const KEYS: [&str; 2] = [FACTOR, MIN_INSYNC_REPLICAS];
/// With so many brokers, a record can be on two disks while one broker is down.
const REPLICAS: usize = 3;
const IN_SYNC: usize = 2;
