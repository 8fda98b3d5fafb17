//! The newest changes of configuration. They are records of the metadata log and of its snapshots, so every node tells the
//! same after any restart. A revert depends on them, and so does the retention of jobs whose delay was shortened.

use std::sync::Arc;

use chronik_model::config::broker_key_or_other;
use chronik_model::{TopicId, fields};
use imbl::Vector;

use crate::codec::metadata;
use crate::record::ConfigTarget;
use crate::request::ConfigResource;

/// So many keys are kept, those of the newest changes.
pub const KEPT_CONFIG_CHANGES: usize = 1_000;
/// Keys that share a number at most. A change is dropped as a whole, so it has to be far smaller than the history.
pub(crate) const KEYS_PER_CHANGE: usize = 100;
/// A longer value is not kept, and a longer name is cut: every snapshot has the whole history.
const KEPT_TEXT_BYTES: usize = 1_024;

/// The keys that the newest changes of configuration have set, up to [`KEPT_CONFIG_CHANGES`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigHistory {
    /// Oldest first.
    keys: Vector<Arc<ChangedKey>>,
}

/// What one request did to one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKey {
    /// Number of the change, from 1. The keys that one request changes of one resource share it.
    pub change: u64,
    /// The controller's wall clock, in ms since 1970.
    pub at_ms: i64,
    /// Who asked, as `User:name`.
    pub user: String,
    /// Whose key.
    pub resource: ConfigResource,
    /// Tells a topic from a later one of its name; zero for other resources.
    pub topic_id: TopicId,
    /// The key.
    pub key: String,
    /// The override before and after, `None` for no override. Both are left out of secrets and of long values.
    pub values: Option<(Option<String>, Option<String>)>,
}

// `docs/internals/formats/metadata-snapshot.md` has the bytes.
fields! { metadata: struct ChangedKey { change, at_ms, user, resource, topic_id, key, values } }

impl ConfigHistory {
    /// All that is kept, oldest first.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &ChangedKey> {
        self.keys.iter().map(AsRef::as_ref)
    }

    /// The number of the newest change; 0 before the first.
    pub(crate) fn last_change(&self) -> u64 {
        self.keys.back().map_or(0, |it| it.change)
    }

    pub(crate) fn replay(&mut self, changed: &ChangedKey) {
        self.keys.push_back(Arc::new(changed.clone()));
        if self.keys.len() > KEPT_CONFIG_CHANGES {
            // The rest of a change would be reverted as if it were all of it.
            let oldest = self.keys.front().map(|it| it.change);
            while self
                .keys
                .front()
                .is_some_and(|it| Some(it.change) == oldest)
            {
                self.keys.pop_front();
            }
        }
        assert!(self.keys.len() <= KEPT_CONFIG_CHANGES, "the history grows");
    }
}

impl ChangedKey {
    /// Leaves out what the history must not have.
    pub(crate) fn discreet(mut self) -> Self {
        let is_of_broker = matches!(self.resource, ConfigResource::Broker(_));
        let mut is_left_out = is_of_broker && broker_key_or_other(&self.key).sensitive();
        is_left_out |= cut(&mut self.key);
        if let ConfigResource::Group(name) | ConfigResource::Subscription(name) = &mut self.resource
        {
            is_left_out |= cut(name);
        } else if let ConfigResource::Quota(entity) = &mut self.resource {
            cut(entity);
        }
        cut(&mut self.user);
        let is_short =
            |value: &Option<String>| value.as_ref().is_none_or(|it| it.len() <= KEPT_TEXT_BYTES);
        self.values = self
            .values
            .filter(|(old, new)| !is_left_out && is_short(old) && is_short(new));
        self
    }
}

/// For [`ChangedKey::topic_id`].
pub(crate) const fn topic_id_of(target: &ConfigTarget) -> TopicId {
    match target {
        ConfigTarget::Topic(topic_id) => *topic_id,
        ConfigTarget::Broker(_)
        | ConfigTarget::Group(_)
        | ConfigTarget::Subscription(_)
        | ConfigTarget::Team(_) => TopicId::ZERO,
    }
}

/// Whether the text was too long.
fn cut(text: &mut String) -> bool {
    let length = text.len();
    text.truncate(text.floor_char_boundary(KEPT_TEXT_BYTES));
    text.len() < length
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MetadataImage, decode_snapshot, encode_snapshot};

    fn changed(change: u64, key: &str, value: &str) -> ChangedKey {
        ChangedKey {
            change,
            at_ms: 7,
            user: "User:anna".to_owned(),
            resource: ConfigResource::Broker(None),
            topic_id: TopicId::ZERO,
            key: key.to_owned(),
            values: Some((None, Some(value.to_owned()))),
        }
    }

    #[test]
    fn a_snapshot_keeps_the_newest_changes_whole() {
        let mut image = MetadataImage::default();
        for change in 1..=400 {
            for key in ["num.partitions", "log.roll.ms", "ssl.key.password"] {
                image
                    .config_history
                    .replay(&changed(change, key, "1").discreet());
            }
        }
        assert_eq!(decode_snapshot(&encode_snapshot(&image)).unwrap(), image);
        let history = image.config_history();
        assert_eq!((history.keys().count(), history.last_change()), (999, 400));
    }

    #[test]
    fn secrets_and_long_values_are_left_out() {
        let check = |key: &str, value: &str, is_kept: bool| {
            assert_eq!(
                changed(1, key, value).discreet().values.is_some(),
                is_kept,
                "{key}"
            );
        };
        check("num.partitions", "3", true);
        check("listener.name.tls.ssl.key.password", "secret", false);
        check("of.a.plugin", "secret", false);
        check("cordoned.log.dirs", &"x".repeat(KEPT_TEXT_BYTES + 1), false);
    }
}
