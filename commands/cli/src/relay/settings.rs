//! What a relay needs of its group's settings.

use std::time::Duration;

use chronik_admin::configs::{self, ConfigEntry, ConfigResource};
use chronik_client::{Client, ClientError, ClientResult, quoted};

const DELAY: &str = "chronik.share.delay.ms";
const DEFAULT_LOCK_MS: u64 = 30_000;

/// A key, the value that is refused, one that helps, and what would happen.
const NEEDS: [(&str, &str, &str, &str); 3] = [
    (
        DELAY,
        "-1",
        "0",
        "has no delay, so every record would be relayed at once",
    ),
    (
        "share.isolation.level",
        "read_uncommitted",
        "read_committed",
        "reads aborted transactions, whose copies would look committed",
    ),
    (
        "share.renew.acknowledge.enable",
        "false",
        "true",
        "can not renew locks, so it would give up records while the target is down",
    ),
];

/// The settings of a group.
pub(super) struct Settings(Vec<ConfigEntry>);

impl Settings {
    pub(super) fn read(client: &mut Client, group: &str) -> ClientResult<Self> {
        configs::entries(client, &ConfigResource::Group(group.to_owned()), &[]).map(Self)
    }

    /// Refuses a group with which the relay would do harm, and gives one command for all that it lacks.
    pub(super) fn check(&self, group: &str) -> ClientResult<()> {
        if self.value(DELAY).is_none() {
            let why = format!("the cluster has no setting {DELAY}. Upgrade all its nodes");
            return Err(ClientError::cannot("relay records", why));
        }
        let lacking = NEEDS.iter().filter(|it| self.value(it.0) == Some(it.1));
        let (changes, reasons): (Vec<_>, Vec<_>) = lacking
            .map(|(key, _, value, reason)| (format!("{key}={value}"), *reason))
            .unzip();
        match changes.is_empty() {
            true => Ok(()),
            false => Err(ClientError::Usage(format!(
                "group {group} {}. Run: chronik config set --group {} {}",
                reasons.join(". It "),
                quoted(group),
                changes.join(" ")
            ))),
        }
    }

    /// Whether somebody has said where the group begins to read.
    pub(super) fn has_own_start(&self) -> bool {
        let mut entries = self.0.iter();
        entries.any(|it| it.key == "share.auto.offset.reset" && it.is_changed())
    }

    pub(super) fn has_dead_letters(&self) -> bool {
        let topic = self.value("errors.deadletterqueue.topic.name");
        topic.is_some_and(|it| !it.is_empty())
    }

    pub(super) fn lock(&self) -> Duration {
        let text = self.value("share.record.lock.duration.ms");
        let lock_ms = text.and_then(|it| it.parse().ok());
        Duration::from_millis(lock_ms.unwrap_or(DEFAULT_LOCK_MS))
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|it| it.key == key)?.value.as_deref()
    }
}
