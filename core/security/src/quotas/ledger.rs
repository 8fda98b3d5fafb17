//! What clients have used of their quotas on one broker.
//!
//! Each account is a bucket that use fills and time drains at the rate of the quota. The bucket holds what Kafka's windows
//! allow a client that was idle. What does not fit is a debt, and the client waits until it has drained.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_model::Mono;

use super::{EntityType, Key, Rate};

/// Who shares one count: a key, and the names that the entity of the quota tells apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Account {
    key: Key,
    names: [Option<Arc<str>>; EntityType::ALL.len()],
}

/// A quota as it applies to one client.
#[derive(Debug, Clone, PartialEq)]
pub struct Limit {
    account: Account,
    /// Bytes, seconds, partitions or connections.
    per_second: f64,
    /// The entity has no default, so that clients can not make up more such accounts.
    is_named: bool,
}

/// Kafka's windows, over which a rate is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    /// `quota.window.num`, or `controller.quota.window.num`.
    pub count: u32,
    /// `quota.window.size.seconds`, or `controller.quota.window.size.seconds`.
    pub seconds: u32,
}

/// How often an account was throttled since the broker has known it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Throttled {
    /// Requests and connections.
    pub times: u64,
    /// Sum of their delays.
    pub delay: Duration,
    /// When it last was.
    pub last: Mono,
}

/// The quota accounts of one broker.
#[derive(Debug, Default)]
pub struct Ledger {
    buckets: BTreeMap<Account, Bucket>,
    swept: Mono,
}

#[derive(Debug, Default)]
struct Bucket {
    /// In the unit of the limit, at the time `at`.
    used: f64,
    at: Mono,
    /// That of the last use.
    per_second: f64,
    throttled: Throttled,
}

impl Account {
    pub(super) fn new(key: Key, names: [Option<&str>; EntityType::ALL.len()]) -> Self {
        let names = names.map(|name| name.map(shortened));
        Self { key, names }
    }

    /// What is counted.
    #[must_use]
    pub const fn key(&self) -> Key {
        self.key
    }

    /// Empty if the account is for all of that type. An account without any name is for those who found the ledger full.
    #[must_use]
    pub fn name(&self, entity_type: EntityType) -> &str {
        let name = &self.names[entity_type as usize];
        name.as_deref().unwrap_or_default()
    }
}

impl Limit {
    pub(super) fn new(account: Account, rate: Rate, is_named: bool) -> Self {
        let unit = if account.key == Key::RequestPercentage {
            0.01
        } else {
            1.0
        };
        Self {
            account,
            per_second: rate.get() * unit,
            is_named,
        }
    }

    /// Whose count it is.
    #[must_use]
    pub const fn account(&self) -> &Account {
        &self.account
    }

    /// What a client that was idle may use at once. Kafka divides by all windows but the newest, except for mutations.
    #[must_use]
    pub fn burst(&self, windows: Windows) -> f64 {
        let count = if self.account.key == Key::ControllerMutationRate {
            windows.count
        } else {
            windows.count.saturating_sub(1).max(1)
        };
        self.per_second * f64::from(count) * f64::from(windows.seconds)
    }

    /// How long it takes until no more is used than the burst.
    fn delay(&self, used: f64, windows: Windows) -> Duration {
        let longest = match self.account.key {
            Key::RequestPercentage | Key::ConnectionCreationRate => {
                Duration::from_secs(windows.seconds.into())
            }
            Key::ProducerByteRate | Key::ConsumerByteRate | Key::ControllerMutationRate => {
                LONGEST_DELAY
            }
        };
        let seconds = ((used - self.burst(windows)) / self.per_second).max(0.0);
        let delay = Duration::try_from_secs_f64(seconds).map_or(longest, |it| it.min(longest));
        // Replies count milliseconds. A smaller debt is carried over.
        Duration::new(delay.as_secs(), delay.subsec_millis() * 1_000_000)
    }
}

impl Ledger {
    /// Counts `amount`, in bytes, seconds, partitions or connections. A negative amount takes back what was counted.
    pub fn add(&mut self, now: Mono, limit: &Limit, windows: Windows, amount: f64) {
        self.with_bucket(now, limit, |bucket| {
            bucket.used = (bucket.used + amount).max(0.0);
            if limit.account.key == Key::RequestPercentage {
                // Its delays are short, so a debt could grow for as long as a client has enough connections.
                bucket.used = bucket.used.min(2.0 * limit.burst(windows));
            }
        });
    }

    /// How long the account has to wait if `more` is counted; zero if it is within its quota.
    pub fn delay(&mut self, now: Mono, limit: &Limit, windows: Windows, more: f64) -> Duration {
        self.with_bucket(now, limit, |it| limit.delay(it.used + more, windows))
    }

    /// Notes for the metrics that a client waits for `delay`.
    pub fn note(&mut self, now: Mono, limit: &Limit, delay: Duration) {
        self.with_bucket(now, limit, |bucket| {
            bucket.throttled = Throttled {
                times: bucket.throttled.times + 1,
                delay: bucket.throttled.delay.saturating_add(delay),
                last: now,
            };
        });
    }

    /// The accounts that were throttled within the last hour: at most `most`, those with the longest delays.
    #[must_use]
    pub fn throttled(&self, now: Mono, most: usize) -> Vec<(Account, Throttled)> {
        let recent = self.buckets.iter().filter(|(_, it)| it.is_of_note(now));
        let mut recent: Vec<_> = recent.collect();
        recent.sort_by_key(|(_, bucket)| std::cmp::Reverse(bucket.throttled.delay));
        let kept = recent.into_iter().take(most);
        kept.map(|(account, bucket)| (account.clone(), bucket.throttled))
            .collect()
    }

    /// How many accounts take memory.
    #[cfg(test)]
    pub(super) fn accounts(&self) -> usize {
        self.buckets.len()
    }

    fn with_bucket<T>(
        &mut self,
        now: Mono,
        limit: &Limit,
        act: impl FnOnce(&mut Bucket) -> T,
    ) -> T {
        let bucket = match self.buckets.get_mut(&limit.account) {
            Some(bucket) => bucket,
            None => self.open(now, limit),
        };
        bucket.per_second = limit.per_second;
        bucket.used = bucket.used_at(now);
        // Each event loop has its own idea of the time.
        bucket.at = bucket.at.max(now);
        act(bucket)
    }

    /// Clients choose their ids, so the ledger can be full. Newcomers then share one account, and none goes uncounted.
    fn open(&mut self, now: Mono, limit: &Limit) -> &mut Bucket {
        let is_full = self.buckets.len() >= MOST_ACCOUNTS;
        if now.since(self.swept) >= if is_full { FULL_SWEEP_GAP } else { SWEEP_GAP } {
            self.swept = now;
            let is_needed = |it: &Bucket| it.used_at(now) > 0.0 || (!is_full && it.is_of_note(now));
            self.buckets.retain(|_, bucket| is_needed(bucket));
        }
        let account = if limit.is_named || self.buckets.len() < MOST_ACCOUNTS {
            limit.account.clone()
        } else {
            Account::new(limit.account.key, [None; EntityType::ALL.len()])
        };
        self.buckets.entry(account).or_default()
    }
}

impl Bucket {
    fn used_at(&self, now: Mono) -> f64 {
        (self.used - now.since(self.at).as_secs_f64() * self.per_second).max(0.0)
    }

    fn is_of_note(&self, now: Mono) -> bool {
        self.throttled.times > 0 && now.since(self.throttled.last) < NOTED_FOR
    }
}

/// A long name keeps its beginning, and a hash tells it from others.
fn shortened(name: &str) -> Arc<str> {
    if name.len() <= LONGEST_NAME_BYTES {
        return name.into();
    }
    let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    let hash = digest.as_ref().first_chunk().copied().unwrap_or_default();
    let head = &name[..name.floor_char_boundary(LONGEST_NAME_BYTES)];
    format!("{head}...{:016x}", u64::from_be_bytes(hash)).into()
}

/// Accounts that come from defaults. With the longest names they take about 15 MB.
pub(super) const MOST_ACCOUNTS: usize = 20_000;
const LONGEST_NAME_BYTES: usize = 250;
/// `throttle_time_ms` has 31 bits.
const LONGEST_DELAY: Duration = Duration::from_millis(i32::MAX as u64);
/// Accounts that have drained are forgotten no more often than this.
const SWEEP_GAP: Duration = Duration::from_secs(60);
const FULL_SWEEP_GAP: Duration = Duration::from_millis(250);
/// A throttled account stays in the metrics for this long, as in Kafka.
const NOTED_FOR: Duration = Duration::from_secs(3600);
