//! What a change of settings does to the records of each topic that it reaches.

use std::collections::BTreeMap;

use chronik_client::calls::PartitionName;
use chronik_client::{Client, ClientResult, IfMissing, Topic, now_ms};
use chronik_model::config::{ConfigKey, topic_key};
use chronik_model::words::size;
use chronik_model::{IntoBTree, TopicName, calendar};
use chronik_status::config::{DeletedRange, DryRun};

use super::limits::{Harm, KEYS, Settings};
use super::{Losses, defaults, records_in};
use crate::brokers::{Brokers, Leaders, Logs, leaders_of};
use crate::configs::{Alteration, ConfigResource, words};
use crate::groups::{self, ListedGroup, Readers, Unread};

const OFFSETS_RETENTION: &str = "offsets.retention.minutes";

/// A key of topics, and the value that it has before and after the change where the change reaches.
struct Edit {
    key: &'static str,
    old: Option<String>,
    new: Option<String>,
}

/// One change, and what is known of it so far.
struct Case<'a> {
    plan: &'a DryRun,
    /// Whether it changes a topic, and not what topics inherit.
    is_own: bool,
    edits: Vec<Edit>,
    /// The topics that the edits may reach.
    names: Vec<TopicName>,
    harmed: Vec<Harmed>,
    losses: Losses,
}

/// A topic that keeps less after the change.
struct Harmed {
    name: TopicName,
    leaders: Leaders,
    /// How long it keeps records now, in ms.
    retention_ms: Option<i64>,
    harm: Vec<Harm>,
}

/// Whether the change has a key that can destroy records or committed offsets.
pub(crate) fn is_guarded(alteration: &Alteration) -> bool {
    let mut keys = alteration.values.iter();
    keys.any(|(key, _)| {
        key == OFFSETS_RETENTION || guarded_key(&alteration.resource, key).is_some()
    })
}

/// What each change destroys. Its plan has the values that count after it, and what the next check of retention would delete.
///
/// # Errors
/// Those of [`Client::call`].
pub(crate) fn of_settings(
    client: &mut Client,
    changes: &[(&Alteration, &DryRun)],
) -> ClientResult<Vec<Losses>> {
    let mut cases = Vec::with_capacity(changes.len());
    for (alteration, plan) in changes {
        cases.push(Case::new(client, alteration, plan)?);
    }
    let names = Vec::from_iter(cases.iter().flat_map(|it| it.names.iter().cloned()));
    let mut settings = Settings::read(client, &names)?.into_iter();
    client.learn_topics(&names)?;
    for case in &mut cases {
        case.find_harm(client, &mut settings);
    }
    let mut brokers = Brokers::default();
    let harmed = cases.iter().flat_map(|it| &it.harmed);
    let leaders = harmed.flat_map(|it| it.leaders.clone()).into_btree();
    let logs = brokers.logs_with_retries(client, &leaders);
    let mut expiring = Leaders::new();
    for topic in cases.iter_mut().flat_map(|it| &mut it.harmed) {
        (topic.leaders).retain(|name, _| logs.get(name).is_none_or(|it| !it.is_empty()));
        if topic.age_ms().is_some() {
            expiring.extend(topic.leaders.clone());
        }
    }
    let newest_ms = brokers.newest_ms(client, &expiring);
    let ranges = Vec::from_iter(cases.iter_mut().map(|it| it.judge(&logs, &newest_ms)));
    let readers = Readers::of(client, ranges.iter().flatten());
    let all = cases.into_iter().zip(&ranges);
    Ok(all
        .map(|(case, it)| case.into_losses(readers.unread(it)))
        .collect())
}

impl<'a> Case<'a> {
    fn new(client: &mut Client, alteration: &Alteration, plan: &'a DryRun) -> ClientResult<Self> {
        let mut losses = Losses::default();
        losses.reasons.extend(of_offsets(client, plan));
        let edits = edits(client, alteration, plan);
        let names = match &alteration.resource {
            _ if edits.is_empty() => Vec::new(),
            ConfigResource::Topic(name) => vec![name.clone()],
            ConfigResource::Broker(_)
            | ConfigResource::BrokerDefault
            | ConfigResource::BrokerLogger(_)
            | ConfigResource::Group(_)
            | ConfigResource::Subscription(_)
            | ConfigResource::Team(_) => {
                Vec::from_iter(client.all_topics()?.into_iter().map(|it| it.name))
            }
        };
        Ok(Self {
            plan,
            is_own: matches!(alteration.resource, ConfigResource::Topic(_)),
            edits,
            names,
            harmed: Vec::new(),
            losses,
        })
    }

    /// Takes the settings of its topics from `settings`. Topics about which nothing can be learned are a reason of their own.
    fn find_harm(
        &mut self,
        client: &mut Client,
        settings: &mut impl Iterator<Item = Option<Settings>>,
    ) {
        let (is_own, edits) = (self.is_own, &self.edits);
        let (mut reached, mut is_any_hidden) = (0, false);
        for (name, old) in self.names.iter().zip(settings) {
            let Some(old) = old else {
                is_any_hidden = true;
                continue;
            };
            let own = Vec::from_iter(edits.iter().filter(|it| is_own || old.inherits(it.key)));
            let mut new = old.clone();
            own.iter().for_each(|it| new.set(it.key, it.new.as_deref()));
            let harm = old.harm(&new);
            if own.is_empty() || (is_own && harm.is_empty()) {
                continue;
            }
            // Without Describe on it, a topic's records can not be counted.
            let Ok(topic) = client.topic(name, IfMissing::Fail) else {
                is_any_hidden = true;
                continue;
            };
            reached += topic.partitions.len() as u64;
            (self.harmed).extend((!harm.is_empty()).then(|| Harmed::new(&topic, &old, harm)));
        }
        if (is_any_hidden || (!is_own && reached < self.plan.partitions)) && may_harm_any(edits) {
            let reason = "records may go sooner in a topic that you may not describe";
            self.losses.reasons.push(reason.to_owned());
        }
    }

    /// Adds the reasons of the harmed topics that have records. Returns the offsets that go.
    fn judge(
        &mut self,
        logs: &Logs,
        newest_ms: &BTreeMap<PartitionName, i64>,
    ) -> Vec<DeletedRange> {
        let (plan, losses) = (self.plan, &mut self.losses);
        if self.edits.is_empty() {
            return Vec::new();
        }
        let (mut ranges, mut last_ms) = (plan.deleted.clone(), Vec::new());
        for topic in &self.harmed {
            let records = records_in(&topic.leaders, logs);
            if records == Some(0) {
                continue;
            }
            let mut by_ms = None;
            if let Some(age_ms) = topic.age_ms() {
                let times = topic.leaders.keys().map(|it| newest_ms.get(it).copied());
                let newest_ms = times
                    .collect::<Option<Vec<_>>>()
                    .and_then(|it| it.into_iter().max());
                // Brokers that do not tell this count from the timestamps alone.
                let told_ms = plan.counted_from_ms.get(topic.name.as_str()).copied();
                let from_ms = newest_ms.and_then(|it| told_ms.max(Some(it)));
                by_ms = from_ms.zip(age_ms).map(|(at, age)| at.saturating_add(age));
                last_ms.push(by_ms);
                ranges.retain(|it| it.topic != topic.name.as_str());
                ranges.extend(topic.ranges(logs));
                losses.expiring_records =
                    losses.expiring_records.saturating_add(records.unwrap_or(0));
            }
            losses.reasons.extend(topic.reasons(records, by_ms));
        }
        if losses.is_empty() && plan.effect.loses_records() {
            let reason = "the brokers would delete or compact records that stay without the change";
            losses.reasons.push(reason.to_owned());
        }
        let last_ms: Option<Vec<i64>> = last_ms.into_iter().collect();
        losses.expiring_by_ms = last_ms.and_then(|it| it.into_iter().max());
        ranges
    }

    fn into_losses(self, mut unread: Unread) -> Losses {
        // No broker names the offsets of a topic whose settings the client may not read.
        let named = self.plan.deleted.len() as u64;
        if !self.edits.is_empty() && named < self.plan.effect.deleting_partitions {
            unread.incomplete = Some("the brokers do not name all partitions".to_owned());
        }
        Losses {
            unread,
            ..self.losses
        }
    }
}

/// A group that has lost its offsets skips records, or reads them again.
fn of_offsets(client: &mut Client, plan: &DryRun) -> Option<String> {
    let change = plan.keys.iter().find(|it| it.key == OFFSETS_RETENTION)?;
    let minutes = |it: &Option<String>| it.as_ref()?.trim().parse::<u64>().ok();
    let both = minutes(&change.old).zip(minutes(&change.new));
    let (old, new) = both.filter(|(old, new)| new < old)?;
    let [old, new] = [old, new].map(|it| words::time(it.saturating_mul(60_000)));
    let listed = groups::list(client, &[]).ok();
    let has_none = listed.is_some_and(|all| all.iter().all(ListedGroup::is_share));
    (!has_none)
        .then(|| format!("groups without members lose their offsets after {new} instead of {old}"))
}

/// The key of topics that `key` of the resource is, or gives its default to.
fn guarded_key(resource: &ConfigResource, key: &str) -> Option<&'static ConfigKey> {
    let mut keys = KEYS.into_iter().filter_map(topic_key);
    match resource {
        ConfigResource::Topic(_) => keys.find(|it| it.name == key),
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => {
            keys.find(|it| it.synonyms.iter().any(|it| it.name == key))
        }
        ConfigResource::BrokerLogger(_)
        | ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::Team(_) => None,
    }
}

fn edits(client: &mut Client, alteration: &Alteration, plan: &DryRun) -> Vec<Edit> {
    let resource = &alteration.resource;
    let changes = plan.keys.iter();
    let changes =
        Vec::from_iter(changes.filter_map(|it| Some((guarded_key(resource, &it.key)?, it))));
    let defaults = match resource {
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault if !changes.is_empty() => {
            Some(defaults::before_and_after(client, alteration, plan))
        }
        ConfigResource::Topic(_)
        | ConfigResource::Broker(_)
        | ConfigResource::BrokerDefault
        | ConfigResource::BrokerLogger(_)
        | ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::Team(_) => None,
    };
    let edits = changes.into_iter().map(|(key, change)| {
        let [old, new] = match &defaults {
            Some(both) => both.each_ref().map(|it| it.get(key.name).cloned()),
            None => [change.old.clone(), change.new.clone()],
        };
        let key = key.name;
        Edit { key, old, new }
    });
    edits.collect()
}

/// Whether the edits harm a topic whose other settings are not known.
fn may_harm_any(edits: &[Edit]) -> bool {
    let (mut old, mut new) = (Settings::default(), Settings::default());
    for edit in edits {
        old.set(edit.key, edit.old.as_deref());
        new.set(edit.key, edit.new.as_deref());
    }
    edits.iter().any(|it| it.old.is_none()) || !old.harm(&new).is_empty()
}

impl Harmed {
    fn new(topic: &Topic, old: &Settings, harm: Vec<Harm>) -> Self {
        Self {
            name: topic.name.clone(),
            leaders: leaders_of([topic]),
            retention_ms: old.retention("retention.ms"),
            harm,
        }
    }

    /// If all its records expire sooner: at which age in ms, if that is known.
    fn age_ms(&self) -> Option<Option<i64>> {
        self.harm.iter().find_map(|harm| match harm {
            Harm::Expires(age_ms) => Some(*age_ms),
            Harm::Trims(_) | Harm::Other(_) => None,
        })
    }

    /// All its records.
    fn ranges(&self, logs: &Logs) -> Vec<DeletedRange> {
        let ranges = self.leaders.keys().filter_map(|name| {
            let log = logs.get(name)?;
            Some(DeletedRange {
                topic: self.name.to_string(),
                partition: name.1.0,
                start: log.start,
                new_start: log.end,
            })
        });
        ranges.collect()
    }

    /// `by_ms` is when the last of its records expires.
    fn reasons(&self, records: Option<u64>, by_ms: Option<i64>) -> Vec<String> {
        let records = match records {
            Some(count @ 2..) => format!("the {count} records"),
            Some(_) | None => "the records".to_owned(),
        };
        let reason = |harm: &Harm| {
            let fate = match *harm {
                Harm::Expires(Some(age_ms)) => self.expiry(age_ms, by_ms),
                Harm::Trims(Some(bytes)) => format!(
                    "go, oldest first, once a partition has more than {}",
                    size(bytes.unsigned_abs())
                ),
                Harm::Expires(None) | Harm::Trims(None) => {
                    "get a retention that the broker does not tell".to_owned()
                }
                Harm::Other(fate) => fate.to_owned(),
            };
            format!("{records} of {} {fate}", self.name)
        };
        self.harm.iter().map(reason).collect()
    }

    fn expiry(&self, age_ms: i64, by_ms: Option<i64>) -> String {
        let time = |ms: i64| words::time(ms.unsigned_abs());
        let before = match self.retention_ms.filter(|it| *it < i64::MAX) {
            Some(ms) => format!("instead of {}", time(ms)),
            None => "instead of never".to_owned(),
        };
        let last = match by_ms.map(|it| (it, it.saturating_sub(now_ms()))) {
            Some((_, ..=0)) => ", all of them at once".to_owned(),
            Some((at_ms, left_ms)) => {
                format!(
                    ", the last in {} ({})",
                    time(left_ms),
                    calendar::format(at_ms)
                )
            }
            None => String::new(),
        };
        format!("expire after {} {before}{last}", time(age_ms))
    }
}
