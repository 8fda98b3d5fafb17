//! The section `teams`: its entries as the settings of teams and back, and the changes that they need.
//!
//! An entry replaces all settings of its team. The ACLs that it stands for are planned with the others.

use std::collections::BTreeMap;

use chronik_client::calls::ConfigEdits;
use chronik_client::{ClientError, ClientResult, parse_rate};
use chronik_model::config::{Layers, Team, TeamLimit, Teams, topic_value};
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use serde_json::{Value, json};

use super::change::Change;
use super::current::Current;
use super::mistakes::Mistakes;
use super::settings::for_brokers;
use super::wanted::Wanted;
use super::yaml::{Location, Node};

const UNITS: &str = ". Write a whole number, which may end in K, M, G or T: 50G is 50 GiB";

/// A team of the files.
#[derive(Debug)]
pub(super) struct WantedTeam {
    pub(super) at: Location,
    pub(super) team: Team,
}

/// Reads one entry. A setting with a mistake is left out.
pub(super) fn read(item: &Node, mistakes: &mut Mistakes) -> ClientResult<WantedTeam> {
    let keys = ["name", Team::PREFIX, Team::USERS, "limits", "bounds"];
    let [name, prefix, users, limits, bounds] = item.fields(keys, mistakes)?;
    limits.check_keys(&TeamLimit::ALL.map(TeamLimit::name), mistakes)?;
    let mut settings = vec![(Team::PREFIX.to_owned(), &prefix, prefix.text()?.to_owned())];
    if !users.items().is_empty() {
        let principals = users.items().iter().map(|it| it.required(principal));
        let mut principals = principals.collect::<ClientResult<Vec<_>>>()?;
        principals.sort_unstable();
        principals.dedup();
        settings.push((Team::USERS.to_owned(), &users, principals.join(";")));
    }
    for entry in limits.entries()? {
        let value = number(&entry.key, entry.in_digits().text()?);
        let is_known = TeamLimit::ALL.iter().any(|it| it.name() == &*entry.key);
        settings.extend(is_known.then(|| ([Team::LIMITS, &entry.key].concat(), entry, value)));
    }
    for entry in bounds.entries()? {
        let value = |it: &Node| Ok(bound(&entry.key, it.text()?));
        let values = entry.items().iter().map(value);
        let value = values.collect::<ClientResult<Vec<_>>>()?.join(",");
        settings.push(([Team::BOUNDS, &entry.key].concat(), entry, value));
    }
    let settings = settings.into_iter().filter_map(|(key, node, value)| {
        let has_unit = key.ends_with("bytes") && value.contains(char::is_alphabetic);
        let advice = if has_unit { UNITS } else { "" };
        let checked = Team::check_setting(&key, &value).map_err(|why| node.at.error(why + advice));
        mistakes.note(checked).map(|()| (key, value))
    });
    let team = Team {
        settings: settings.into_btree(),
        name: name.text()?.to_owned(),
    };
    Ok(WantedTeam { at: name.at, team })
}

/// The fields of its entry.
pub(super) fn fields(team: &Team) -> [(&'static str, Value); 5] {
    let users = Vec::from_iter(team.users().map(|it| {
        let name = it.strip_prefix("User:");
        name.filter(|name| principal(name).is_ok_and(|read| read == it))
            .unwrap_or(it)
    }));
    let section = |start| {
        let all: BTreeMap<_, _> = team.section(start).into_btree();
        json!((!all.is_empty()).then_some(all))
    };
    [
        ("name", json!(team.name)),
        (Team::PREFIX, json!(team.prefix())),
        (Team::USERS, json!((!users.is_empty()).then_some(users))),
        ("limits", section(Team::LIMITS)),
        ("bounds", section(Team::BOUNDS)),
    ]
}

/// Adds the changes of teams, and returns the teams as they will be.
///
/// Limits and bounds change before the topics. Users and prefix change after the ACLs: only the old ones tell which ACLs have
/// to go, also to the next run if this one is stopped.
pub(super) fn plan(
    wanted: &Wanted,
    current: &Current,
    deletes_unlisted: bool,
    changes: &mut Vec<Change>,
    mistakes: &mut Mistakes,
) -> Teams {
    let mut teams = current.teams.clone();
    for WantedTeam { at, team } in wanted.teams.values() {
        let old = current.teams.get(&team.name);
        let (last, first): (ConfigEdits, ConfigEdits) = (edits(old, &team.settings).into_iter())
            .partition(|it| old.is_some() && [Team::PREFIX, Team::USERS].contains(&&*it.0));
        // A prefix with a mistake has been named.
        let put = (!team.prefix().is_empty()).then(|| teams.put(team.clone()));
        if put.is_some_and(|it| mistakes.note(it.map_err(|why| at.error(why))).is_some()) {
            let name = || team.name.clone();
            changes.extend((!first.is_empty()).then(|| Change::ConfigureTeam(name(), first)));
            changes.extend((!last.is_empty()).then(|| Change::FinishTeam(name(), last)));
        }
    }
    let is_unlisted = |it: &&Team| deletes_unlisted && !wanted.teams.contains_key(&it.name);
    for old in current.teams.iter().filter(is_unlisted) {
        let edits = edits(Some(old), &BTreeMap::new());
        (edits.iter()).for_each(|(key, _)| teams.set(&old.name, key, None));
        changes.push(Change::FinishTeam(old.name.clone(), edits));
    }
    teams
}

/// The team of the files whose limits hold for a topic, and its prefix at that time.
fn team_of<'a>(
    wanted: &'a Wanted,
    current: &'a Current,
    topic: &TopicName,
) -> Option<(&'a Team, &'a str)> {
    if let Some(old) = current.teams.owner_of(topic.as_str()) {
        return Some((&wanted.teams.get(&old.name)?.team, old.prefix()));
    }
    let mut teams = wanted.teams.values().map(|it| (&it.team, it.team.prefix()));
    teams.find(|(_, prefix)| !prefix.is_empty() && Team::covers(prefix, topic.as_str()))
}

/// Whether [`check_topics`] has decided what the brokers refuse here. They go by the team that they have now.
pub(super) fn has_judged(
    wanted: &Wanted,
    current: &Current,
    topic: &TopicName,
    refusal: &ClientError,
) -> bool {
    let team = team_of(wanted, current, topic)
        .filter(|_| refusal.code() == Some(ErrorCode::PolicyViolation));
    team.is_some_and(|(it, _)| refusal.to_string().contains(&format!("team {} ", it.name)))
}

/// Holds the changes of topics to the teams of the files, as the brokers will.
pub(super) fn check_topics(
    wanted: &Wanted,
    current: &Current,
    changes: &[Change],
    mistakes: &mut Mistakes,
) {
    let mut used = BTreeMap::new();
    for change in changes {
        let Some((name, (team, prefix))) =
            (change.topic()).and_then(|it| Some((it, team_of(wanted, current, it)?)))
        else {
            continue;
        };
        let used = used.entry(prefix).or_insert_with(|| {
            let own = (current.topics.iter()).filter(|it| Team::covers(prefix, it.0.as_str()));
            own.map(|it| it.1.partitions as u64).sum::<u64>()
        });
        let checked = check_topic(team, current, change, *used);
        let checked = checked.map_err(|why| wanted.topics[name].at.error(why));
        *used += mistakes.note(checked).unwrap_or(0);
    }
}

/// Returns the partitions that the change adds to those that are `used`.
fn check_topic(team: &Team, current: &Current, change: &Change, used: u64) -> Result<u64, String> {
    const MIN_ISR: &str = "min.insync.replicas";
    let count = |text: Option<&str>| text.and_then(|it| it.parse::<usize>().ok()).unwrap_or(1);
    let default = |key: &str| count(current.defaults.get(key).map(String::as_str));
    let layers = Layers::of_static(&current.defaults);
    let value = |key: &str, own: &BTreeMap<String, String>| topic_value(key, own, &layers);
    let defaults = (default("default.replication.factor"), default(MIN_ISR));
    let least = |own: &BTreeMap<String, String>| count(value(MIN_ISR, own).as_deref());
    let mut more = 0;
    if let Change::CreateTopic(name, new) = change {
        let own = new
            .config
            .iter()
            .map(|it| (it.key.clone(), it.value.clone()));
        let own: BTreeMap<_, _> = own.into_btree();
        let replicas = new
            .replicas
            .map_or(defaults.0, |it| it.unsigned_abs().into());
        more = (new.partitions).map_or_else(
            || default("num.partitions") as u64,
            |it| it.unsigned_abs().into(),
        );
        team.check_partitions(used, more)?;
        team.check_bounds(name.as_str(), |key| match key {
            "partitions" => Some(more.to_string()),
            "replicas" => Some(replicas.to_string()),
            _ => value(key, &own),
        })?;
        team.check_failover((replicas, least(&own)), defaults, current.brokers)?;
    } else if let Change::AddPartitions(name, total) = change {
        more = u64::from(change.partitions()) - current.topics[name].partitions as u64;
        team.check_partitions(used, more)?;
        team.check_bounds(name.as_str(), |key| {
            (key == "partitions").then(|| total.to_string())
        })?;
    } else if let Change::Configure(name, edits) = change {
        let old = &current.topics[name];
        let (before, mut after) = (&old.config.own, old.config.own.clone());
        for (key, new) in edits {
            after.remove(key);
            after.extend(new.clone().map(|it| (key.clone(), it)));
        }
        team.check_bounds(name.as_str(), |key| {
            let new = value(key, &after);
            (new != value(key, before) || before.get(key) != after.get(key)).then_some(new)?
        })?;
        if least(&after) > least(before) {
            team.check_failover((old.replicas, least(&after)), defaults, current.brokers)?;
        }
    }
    Ok(more)
}

/// What turns the settings of `old` into `new`.
fn edits(old: Option<&Team>, new: &BTreeMap<String, String>) -> ConfigEdits {
    let before = |key: &String| old?.settings.get(key);
    let removed = old.iter().flat_map(|it| it.settings.keys());
    let removed = removed
        .filter(|it| !new.contains_key(*it))
        .map(|it| (it.clone(), None));
    let set = new
        .iter()
        .filter(|(key, value)| before(key) != Some(*value));
    set.map(|(key, value)| (key.clone(), Some(value.clone())))
        .chain(removed)
        .collect()
}

/// A name without a type is that of a user, unless it looks like a list, or like what YAML leaves of `[CN=ann,O=x]`.
fn principal(text: &str) -> Result<String, &'static str> {
    match text {
        _ if text.contains(';') => Err("a list has one user in each item, without a ;"),
        _ if text.contains(':') => Ok(text.to_owned()),
        _ if text.contains(',') && !text.contains('=') => {
            Err("write several users as [ann, bob], and a name with a comma as \"User:NAME\"")
        }
        _ if !text.contains(',')
            && matches!(
                text.split_once('='),
                Some(("OU" | "O" | "L" | "ST" | "C" | "DC", _))
            ) =>
        {
            Err(
                "put the name of a certificate in quotes, or write User: before one with a single part",
            )
        }
        _ => Ok(format!("User:{text}")),
    }
}

/// A range or a value, with the units that its key takes.
fn bound(key: &str, text: &str) -> String {
    let value = |text: &str| number(key, &for_brokers(key, text.trim().to_owned()));
    match text.split_once(Team::RANGE) {
        Some((least, most)) => [value(least), value(most)].join(Team::RANGE),
        None => value(text),
    }
}

/// Bytes may end in K, M, G or T, or in the same as Gi or GiB.
fn number(key: &str, text: &str) -> String {
    let short = ["iB", "i"].iter().find_map(|it| text.strip_suffix(it));
    let short = short.filter(|it| it.ends_with(char::is_alphabetic));
    let bytes = parse_rate(short.unwrap_or(text))
        .ok()
        .filter(|_| key.ends_with("bytes"));
    bytes.map_or_else(|| text.to_owned(), |it| it.to_string())
}
