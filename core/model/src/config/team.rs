//! Teams: a prefix of names, its users, limits for all that has the prefix, and bounds for each of its topics.
//!
//! A team is stored as the settings of a resource. No two prefixes overlap, so a topic or a group has at most one team.
//! Topics for dead letters have to begin with `dlq.`, so they are the team's if its prefix follows that.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use super::key::{ANY, at_least, config_keys};
use super::topic_config::effective;
use super::{ConfigKey, ConfigSource, ConfigType, DescribedConfig, Layers, topic_key, validate};
use crate::{Form, TopicName};

/// The teams of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Teams(BTreeMap<String, Team>);

/// One team. It exists while it has a setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Team {
    /// Its name.
    pub name: String,
    /// `prefix`, `users`, `limits.*` and `bounds.*`.
    pub settings: BTreeMap<String, String>,
}

/// What a team can have too much of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TeamLimit {
    /// The partitions of its topics.
    Partitions,
    /// The bytes of all their replicas on the nodes' disks.
    Bytes,
    /// Its groups of any protocol.
    Groups,
    /// The connections of its users to one node.
    Connections,
}

/// What teams may add on one shard until their use is counted again, by their prefixes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Allowances(pub BTreeMap<String, Allowance>);

/// What is left of a team's limits. `u64::MAX` stands for no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    /// Of [`TeamLimit::Bytes`].
    pub bytes: u64,
    /// What the shard may take of these until the next count.
    pub burst_bytes: u64,
    /// Of [`TeamLimit::Groups`].
    pub groups: u64,
    /// What the shard may take of these until the next count.
    pub burst_groups: u64,
}

impl Teams {
    /// A cluster has no more. That bounds the status and the series of the metrics.
    pub const MAX: usize = 500;
    /// Of records and requests that name a team.
    pub const FORM: Form<'static> = Form::Field("team");
    /// The type of the resource in DescribeConfigs, IncrementalAlterConfigs and ListConfigResources. Kafka's are powers of two.
    pub const RESOURCE_TYPE: i8 = 110;

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Team> {
        self.0.values()
    }

    /// The team of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Team> {
        self.0.get(name)
    }

    /// The team of a topic.
    #[must_use]
    pub fn owner_of(&self, topic: &str) -> Option<&Team> {
        self.iter().find(|it| Team::covers(it.prefix(), topic))
    }

    /// The one team for which a user's connections count: the first that names the user, or else one of its groups.
    #[must_use]
    pub fn of_user(&self, user: &str, groups: &[Box<str>]) -> Option<&Team> {
        let direct = self.iter().find(|it| it.has_member(user, &[]));
        direct.or_else(|| self.iter().find(|it| it.has_member(user, groups)))
    }

    /// Holds a partition that gets another number of replicas to the bounds of its team.
    ///
    /// # Errors
    /// As [`Team::check_bounds`].
    pub fn check_replicas(&self, topic: &str, replicas: usize) -> Result<(), String> {
        let value_of = |key: &str| (key == "replicas").then(|| replicas.to_string());
        (self.owner_of(topic)).map_or(Ok(()), |it| it.check_bounds(topic, value_of))
    }

    /// Sets one key of a team, or with `None` removes it.
    pub fn set(&mut self, name: &str, key: &str, value: Option<&str>) {
        let team = self.0.entry(name.to_owned()).or_default();
        name.clone_into(&mut team.name);
        match value {
            Some(value) => team.settings.insert(key.to_owned(), value.to_owned()),
            None => team.settings.remove(key),
        };
        if team.settings.is_empty() {
            self.0.remove(name);
        }
    }

    /// Adds a team, or puts it in the place of the one with its name. One without settings is removed.
    ///
    /// # Errors
    /// What is wrong with it, by itself or beside the others. Nothing changes then.
    pub fn put(&mut self, team: Team) -> Result<(), String> {
        if team.settings.is_empty() {
            self.0.remove(&team.name);
            return Ok(());
        }
        team.check()?;
        let (own, others) = (team.prefix(), || {
            self.iter().filter(|it| it.name != team.name)
        });
        if let Some(other) = others().find(|it| overlap(it.prefix(), own)) {
            let (name, prefix) = (&other.name, other.prefix());
            return Err(format!(
                "prefix {own} overlaps with {prefix} of team {name}: change or delete that team first"
            ));
        }
        if others().count() >= Self::MAX {
            return Err(format!("a cluster has at most {} teams", Self::MAX));
        }
        self.0.insert(team.name.clone(), team);
        Ok(())
    }
}

impl Team {
    /// The key of its prefix.
    pub const PREFIX: &str = "prefix";
    /// The key of its users. Semicolons separate them, as in `super.users`: the name of a certificate has commas.
    pub const USERS: &str = "users";
    /// Begins the key of a [`TeamLimit`].
    pub const LIMITS: &str = "limits.";
    /// Begins the key of a bound. `partitions`, `replicas` or a key of topics follows.
    pub const BOUNDS: &str = "bounds.";
    /// Stands between the ends of a range. Either may be left out.
    pub const RANGE: &str = "..";

    /// Begins the names of its topics, groups and transactional ids.
    #[must_use]
    pub fn prefix(&self) -> &str {
        self.settings.get(Self::PREFIX).map_or("", String::as_str)
    }

    /// Begin the names of its topics: its prefix, and that of their dead letters.
    #[must_use]
    pub fn topic_prefixes(&self) -> [String; 2] {
        ["", DEAD_LETTERS].map(|it| [it, self.prefix()].concat())
    }

    /// Whether a topic is that of the team with this prefix.
    #[must_use]
    pub fn covers(prefix: &str, topic: &str) -> bool {
        without_dead_letters(topic).starts_with(prefix)
    }

    /// Principals, such as `User:ann` and `Group:ads`.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        let list = self.settings.get(Self::USERS).into_iter();
        list.flat_map(|it| it.split(';'))
    }

    /// Whether it names the user, or one of these groups.
    #[must_use]
    pub fn has_member(&self, user: &str, groups: &[Box<str>]) -> bool {
        self.users().any(|it| match it.split_once(':') {
            Some(("Group", name)) => groups.iter().any(|own| **own == *name),
            other => other == Some(("User", user)),
        })
    }

    /// `None` for no limit.
    #[must_use]
    pub fn limit(&self, limit: TeamLimit) -> Option<u64> {
        let (_, value) = self.section(Self::LIMITS).find(|it| it.0 == limit.name())?;
        value.trim().parse().ok()
    }

    /// The settings whose keys begin with [`Self::LIMITS`] or [`Self::BOUNDS`], without that beginning.
    pub fn section(&self, start: &'static str) -> impl Iterator<Item = (&str, &str)> {
        let all = self.settings.iter();
        all.filter_map(move |(key, value)| Some((key.strip_prefix(start)?, value.as_str())))
    }

    /// Holds a topic to the bounds. `value_of` gives its `partitions`, `replicas` or a setting, or `None` to pass that over.
    ///
    /// # Errors
    /// The first bound that is broken, as a sentence.
    pub fn check_bounds(
        &self,
        topic: &str,
        value_of: impl Fn(&str) -> Option<String>,
    ) -> Result<(), String> {
        for (key, bound) in self.section(Self::BOUNDS) {
            let breaks = |it: &String| !is_within(key, bound, it) && !self.spares(topic, key, it);
            let Some(value) = value_of(key).filter(breaks) else {
                continue;
            };
            let allowed = match bound.split_once(Self::RANGE) {
                Some(("", most)) => format!("at most {most}"),
                Some((least, "")) => format!("at least {least}"),
                Some((least, most)) => format!("from {least} to {most}"),
                None => bound.replace(',', " or "),
            };
            let name = &self.name;
            return Err(format!(
                "team {name} allows no {key}={value}: it must be {allowed}"
            ));
        }
        Ok(())
    }

    /// Holds the team to its limit of partitions, if it has `used` and gets `more`.
    ///
    /// # Errors
    /// The refusal, as a sentence.
    pub fn check_partitions(&self, used: u64, more: u64) -> Result<(), String> {
        match self.limit(TeamLimit::Partitions) {
            Some(limit) if more > limit.saturating_sub(used) => Err(format!(
                "team {} has {used} of its {limit} partitions, and no room for {more} more: delete topics, or raise its limit",
                self.name
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// A topic that can spare no replica makes its nodes unsafe to stop, for all teams. So a team may have one only if its
    /// bounds say so, or if the cluster's defaults do no better. Each pair has the replicas and `min.insync.replicas`.
    ///
    /// # Errors
    /// The refusal, as a sentence.
    pub fn check_failover(
        &self,
        (replicas, least): (usize, usize),
        defaults: (usize, usize),
        brokers: usize,
    ) -> Result<(), String> {
        let is_bounded = |key| self.section(Self::BOUNDS).any(|it| it.0 == key);
        if replicas > least
            || (is_bounded("replicas") && is_bounded("min.insync.replicas"))
            || brokers < 3
            || defaults.0 <= defaults.1
        {
            return Ok(());
        }
        Err(format!(
            "team {} allows no replicas={replicas} with min.insync.replicas={least}, because no node could be stopped: use more replicas than that, or give the team bounds for both",
            self.name
        ))
    }

    /// Its settings, as DescribeConfigs shows them.
    #[must_use]
    pub fn describe(&self) -> Vec<DescribedConfig> {
        let described = self.settings.iter().filter_map(|(name, value)| {
            Some(DescribedConfig {
                name: Cow::Owned(name.clone()),
                key: team_key(name)?,
                value: Some(value.clone()),
                source: ConfigSource::DynamicDefault,
                read_only: false,
                sensitive: false,
                synonyms: Vec::new(),
            })
        });
        described.collect()
    }

    /// Checks one setting of a team.
    ///
    /// # Errors
    /// What is wrong with it, as a sentence.
    pub fn check_setting(name: &str, value: &str) -> Result<(), String> {
        let key = team_key(name).ok_or_else(|| format!("a team has no {name}"))?;
        validate(key, value).map_err(|error| error.to_string())?;
        let checked = match (name, name.strip_prefix(Self::BOUNDS)) {
            (_, Some(bounded)) => check_bound(bounded, value),
            (Self::PREFIX, _) if value.starts_with('_') => {
                Err("only the cluster's own topics begin with _".to_owned())
            }
            (Self::PREFIX, _) if !value.is_empty() && overlap(value, DEAD_LETTERS) => Err(format!(
                "{DEAD_LETTERS} begins the topics for dead letters of all teams"
            )),
            (Self::PREFIX, _) => check_name(value),
            (Self::USERS, _) => value.split(';').try_for_each(check_user),
            _ => Ok(()),
        };
        checked.map_err(|why| format!("{name}: {why}"))
    }

    /// Kafka Streams gives its repartition topics no retention, and deletes their records itself. A team that may compact
    /// can keep records for ever anyway, so the name gains it nothing.
    fn spares(&self, topic: &str, key: &str, value: &str) -> bool {
        const POLICY: &str = "cleanup.policy";
        let mut policies = self.section(Self::BOUNDS).filter(|it| it.0 == POLICY);
        matches!((key, value), ("retention.ms" | "local.retention.ms", "-1"))
            && topic.ends_with("-repartition")
            && policies.all(|(_, bound)| is_within(POLICY, bound, "compact"))
    }

    fn check(&self) -> Result<(), String> {
        check_name(&self.name).map_err(|why| format!("name: {why}"))?;
        if !self.settings.contains_key(Self::PREFIX) {
            return Err("a team needs a prefix".to_owned());
        }
        let mut all = self.settings.iter();
        all.try_for_each(|(name, value)| Self::check_setting(name, value))
    }
}

impl TeamLimit {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::Partitions,
        Self::Bytes,
        Self::Groups,
        Self::Connections,
    ];

    /// Its name in files, metrics and the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Partitions => "partitions",
            Self::Bytes => "bytes",
            Self::Groups => "groups",
            Self::Connections => "connections",
        }
    }
}

impl Allowances {
    /// That of the team of a topic.
    pub fn of_topic(&mut self, topic: &str) -> Option<&mut Allowance> {
        self.of(without_dead_letters(topic))
    }

    /// That of the team of a group.
    pub fn of(&mut self, name: &str) -> Option<&mut Allowance> {
        let mut before = self.0.range_mut::<str, _>((Unbounded, Included(name)));
        let (prefix, allowance) = before.next_back()?;
        name.starts_with(prefix.as_str()).then_some(allowance)
    }
}

/// The value that counts for a topic with these overrides; `None` for an unknown key.
#[must_use]
pub fn topic_value(
    name: &str,
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> Option<String> {
    let value = effective(topic_key(name)?, overrides, layers);
    match name.strip_prefix("local.") {
        Some(of_both_tiers) if value.parse() == Ok(-2_i64) => {
            topic_value(of_both_tiers, overrides, layers)
        }
        Some(_) | None => Some(value.into_owned()),
    }
}

fn without_dead_letters(topic: &str) -> &str {
    topic.strip_prefix(DEAD_LETTERS).unwrap_or(topic)
}

/// Of two topics that differ only in `.` and `_`, the first keeps the other from being created.
fn overlap(one: &str, other: &str) -> bool {
    let is_alike = |(a, b)| a == b || matches!((a, b), (b'.', b'_') | (b'_', b'.'));
    one.bytes().zip(other.bytes()).all(is_alike)
}

fn team_key(name: &str) -> Option<&'static ConfigKey> {
    let is_bound = name.starts_with(Team::BOUNDS);
    let name = if is_bound { Team::BOUNDS } else { name };
    KEYS.iter().find(|key| key.name == name)
}

fn check_name(name: &str) -> Result<(), String> {
    match name.len() <= MAX_NAME_BYTES && TopicName::new(name).is_ok() {
        true => Ok(()),
        false => Err(format!(
            "write 1 to {MAX_NAME_BYTES} letters, digits, '.', '_' or '-', without a *"
        )),
    }
}

fn check_user(principal: &str) -> Result<(), String> {
    match principal.split_once(':') {
        Some(("User" | "Group", name))
            if !name.is_empty() && name.trim() == name && !name.contains('*') =>
        {
            Ok(())
        }
        Some(_) | None => Err(format!(
            "{principal:?} is nobody: write User:NAME or Group:NAME, without a *"
        )),
    }
}

/// Refuses a bound that no topic could keep.
fn check_bound(name: &str, bound: &str) -> Result<(), String> {
    let key = match name {
        "partitions" | "replicas" => COUNT.first(),
        _ => topic_key(name),
    };
    let key = key.ok_or("expected partitions, replicas, or a key of topics")?;
    let check = |value: &str| validate(key, value).map_err(|error| error.to_string());
    let Some((least, most)) = bound.split_once(Team::RANGE) else {
        return bound.split(',').try_for_each(check);
    };
    use ConfigType::{Double, Int, Long};
    if !matches!(key.kind, Int | Long | Double) {
        return Err("it is no number, so list its values".to_owned());
    }
    let mut ends = [least, most].into_iter().filter(|it| !it.is_empty());
    ends.clone().try_for_each(check)?;
    match ends.next().is_some_and(|it| is_within(name, bound, it)) {
        true => Ok(()),
        false => Err("expected LEAST..MOST, LEAST.. or ..MOST".to_owned()),
    }
}

/// Each item of a list has to be among the values of the bound.
fn is_within(key: &str, bound: &str, value: &str) -> bool {
    let is_retention = key.ends_with("retention.ms") || key.ends_with("retention.bytes");
    let number = |text: &str| match text.trim().parse::<f64>().ok()? {
        // A negative retention keeps everything.
        number if number < 0.0 && is_retention => Some(f64::INFINITY),
        number => Some(number),
    };
    if let Some((least, most)) = bound.split_once(Team::RANGE) {
        let (least, most) = (number(least), number(most));
        let range = least.unwrap_or(f64::NEG_INFINITY)..=most.unwrap_or(f64::INFINITY);
        return number(value).is_some_and(|it| range.contains(&it));
    }
    let is_same = |one: &str, other: &str| {
        one.trim().eq_ignore_ascii_case(other.trim())
            || number(one).is_some_and(|it| number(other) == Some(it))
    };
    let mut items = value.split(',');
    items.all(|item| bound.split(',').any(|it| is_same(it, item)))
}

const MAX_NAME_BYTES: usize = 100;
/// The default of `errors.deadletterqueue.topic.name.prefix`.
const DEAD_LETTERS: &str = "dlq.";

config_keys! { KEYS:
    "bounds." String [] ANY, PerTopic Honoured
        "What each topic of the team may have: LEAST..MOST, or a list of values.";
    "limits.bytes" Long [] at_least(0), PerTopic Honoured
        "Bytes that all replicas of the team's topics may take on the disks.";
    "limits.connections" Long [] at_least(0), PerTopic Honoured(NewConnections)
        "Connections that the team's users may have to each node.";
    "limits.groups" Long [] at_least(0), PerTopic Honoured
        "Groups that the team may have.";
    "limits.partitions" Long [] at_least(0), PerTopic Honoured
        "Partitions that the team's topics may have together.";
    "prefix" String [] ANY, PerTopic Honoured
        "Begins the names of the team's topics, groups and transactional ids.";
    "users" String [] ANY, PerTopic Honoured(NewConnections)
        "The principals of the team, separated by semicolons.";
}

config_keys! { COUNT:
    "count" Int [] at_least(1), PerTopic Honoured
        "The partitions or the replicas of one topic.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::IntoBTree;

    fn team(name: &str, settings: &[(&str, &str)]) -> Team {
        let settings = settings.iter().map(|it| (it.0.into(), it.1.into()));
        Team {
            name: name.to_owned(),
            settings: settings.into_btree(),
        }
    }

    #[test]
    fn a_bound_is_a_range_or_a_list() {
        for (key, bound, value, expected) in [
            ("replicas", "2..3", "3", true),
            ("replicas", "2..3", "1", false),
            ("replicas", "3", "03", true),
            ("segment.bytes", "2048..", "1024", false),
            ("retention.ms", "..100", "100", true),
            ("retention.ms", "..100", "-1", false),
            ("retention.bytes", "100..", "-5", true),
            ("min.cleanable.dirty.ratio", "0.1..0.5", "0.05", false),
            ("cleanup.policy", "delete,compact", "compact, delete", true),
            ("cleanup.policy", "delete", "compact,delete", false),
            ("cleanup.policy", "delete", "", false),
            ("unclean.leader.election.enable", "false", "FALSE", true),
        ] {
            assert_eq!(check_bound(key, bound), Ok(()), "{key} {bound}");
            assert_eq!(is_within(key, bound, value), expected, "{key}={value}");
        }
    }

    #[test]
    fn a_setting_that_could_never_hold_is_refused() {
        for (key, value) in [
            ("prefix", "ads*"),
            ("prefix", "__"),
            ("prefix", ""),
            ("prefix", "dl"),
            ("prefix", "dlq.ads."),
            ("users", "ann"),
            ("users", "User:ann;group:ads"),
            ("users", "User:*"),
            ("limits.bytes", "-1"),
            ("limits.topics", "1"),
            ("bounds.retention", "1"),
            ("bounds.replicas", "3..2"),
            ("bounds.replicas", "0"),
            ("bounds.replicas", ".."),
            ("bounds.cleanup.policy", "compact..delete"),
            ("bounds.cleanup.policy", "keep"),
        ] {
            assert!(Team::check_setting(key, value).is_err(), "{key}={value}");
        }
    }

    #[test]
    fn a_name_and_a_user_have_one_team() {
        let mut teams = Teams::default();
        let mut put =
            |name, prefix, users| teams.put(team(name, &[("prefix", prefix), ("users", users)]));
        assert_eq!(put("a", "ads.", "Group:staff"), Ok(()));
        assert_eq!(put("b", "pay.", "User:CN=ann,O=x;Group:staff"), Ok(()));
        assert!(put("c", "ads", "User:c").is_err());
        assert!(put("c", "ads.x", "User:c").is_err());
        assert!(put("c", "ads_", "User:c").is_err());
        let name = |team: Option<&Team>| team.map(|it| it.name.clone()).unwrap_or_default();
        let staff = ["staff".into()];
        assert_eq!(name(teams.owner_of("pay.t")), "b");
        assert_eq!(name(teams.owner_of("dlq.pay.t")), "b");
        assert_eq!(name(teams.owner_of("pay")), "");
        assert_eq!(name(teams.of_user("CN=ann,O=x", &staff)), "b");
        assert_eq!(name(teams.of_user("bob", &staff)), "a");
        assert_eq!(name(teams.of_user("staff", &[])), "");
    }
}
