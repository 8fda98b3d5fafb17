//! `export`: the cluster as a file for `apply`, in a fixed order, so that two exports can be compared.

use std::collections::{BTreeMap, BTreeSet};

use chronik_admin::acls::Acl;
use chronik_admin::configs;
use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::IntoBTree;
use clap::Args;
use serde_json::{Map, Value, json};

use super::current::Current;
use super::{Kind, omissions, teams};
use crate::output::{Output, prefixed, tell};

/// Arguments of `export`.
#[derive(Debug, Clone, Args)]
pub struct ExportArgs {
    /// What to export; without it everything. Passwords and internal topics are never exported.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    only: Vec<Kind>,
    /// Export the topics that this user sees, although there may be others.
    #[arg(long)]
    allow_denied: bool,
}

const SOME_TOPICS: &str = "topics may be hidden from you, and apply --delete-unlisted would delete them. You need Describe on all topics and on the cluster. To export those that you see, add --allow-denied";

/// The keys and values of one item of a section, in the order of the file.
type Item = Vec<(String, Value)>;

/// Runs `export`. `apply` reads its JSON too. What the file lacks is said on standard error.
///
/// # Errors
/// Those of [`Current::read`]; [`ClientError::Refused`] if topics may be hidden.
pub(crate) fn export(args: &ExportArgs, client: &mut Client) -> ClientResult<Output> {
    let mut kinds: BTreeSet<_> = Kind::ALL
        .into_iter()
        .filter(|it| args.only.is_empty() || args.only.contains(it))
        .into_btree();
    let mut current = Current::read(client, &kinds, |_| true)?;
    let mut notes = Vec::from_iter(omissions::inherited(&current));
    if kinds.contains(&Kind::Groups) {
        let names = configs::groups_with_settings(client);
        if let Err(error) = names.and_then(|it| current.read_groups(client, it)) {
            notes.extend(omissions::of_groups(error, !args.only.is_empty())?);
            kinds.remove(&Kind::Groups);
        }
    }
    let is_partial = kinds.contains(&Kind::Topics) && omissions::may_lack_topics(client)?;
    if is_partial && !args.allow_denied {
        return Err(ClientError::cannot("export all topics", SOME_TOPICS));
    }
    // An empty section would say that there are none, and allow `apply` to delete them all.
    if is_partial && current.topics.is_empty() {
        kinds.remove(&Kind::Topics);
    }
    // Earlier versions know no such section.
    if args.only.is_empty() && current.teams.is_empty() {
        kinds.remove(&Kind::Teams);
    }
    let (json, mut lines) = file(&current, &kinds);
    if is_partial {
        // Whoever applies the file may never see this run's messages.
        lines.insert(
            0,
            "# Its author may not describe all topics, so this file may lack some.".to_owned(),
        );
    }
    if args.only.is_empty() {
        notes.extend(omissions::subscriptions(client));
    }
    prefixed("note: ", &notes).iter().for_each(|it| tell(it));
    Ok(Output::new(json, lines))
}

/// As JSON, and as lines of YAML.
pub(super) fn file(current: &Current, kinds: &BTreeSet<Kind>) -> (Value, Vec<String>) {
    let (mut sections, mut lines) = (Map::new(), Vec::new());
    for kind in kinds {
        let items = items(current, *kind);
        lines.push(format!(
            "{}:{}",
            kind.name(),
            if items.is_empty() { " []" } else { "" }
        ));
        for (at, (key, value)) in items.iter().flat_map(|it| it.iter().enumerate()) {
            let start = format!("  {} {}:", if at == 0 { '-' } else { ' ' }, scalar(key));
            if let Value::Object(entries) = value {
                lines.push(start);
                lines.extend(
                    entries
                        .iter()
                        .map(|(key, it)| format!("      {}: {}", scalar(key), inline(it))),
                );
            } else {
                lines.push(format!("{start} {}", inline(value)));
            }
        }
        sections.insert(
            kind.name().to_owned(),
            items.into_iter().map(Value::from_iter).collect(),
        );
    }
    (sections.into(), lines)
}

fn items(current: &Current, kind: Kind) -> Vec<Item> {
    match kind {
        Kind::Topics => Vec::from_iter(current.topics.iter().map(|(name, topic)| {
            let config =
                Some(topic.settings().into_btree::<BTreeMap<_, _>>()).filter(|it| !it.is_empty());
            item(&[
                ("name", json!(name.as_str())),
                ("partitions", json!(topic.partitions)),
                ("replicas", json!(topic.replicas)),
                ("config", json!(config)),
            ])
        })),
        Kind::Users => Vec::from_iter(
            current
                .users
                .iter()
                .map(|(name, it)| item(&[("name", json!(name)), ("mechanisms", json!(it))])),
        ),
        Kind::Groups => Vec::from_iter(
            (current.groups.iter())
                .map(|(name, it)| item(&[("name", json!(name)), ("config", json!(it))])),
        ),
        Kind::Teams => Vec::from_iter(current.teams.iter().map(|it| item(&teams::fields(it)))),
        Kind::Acls => acl_items(current),
        Kind::Quotas => Vec::from_iter(current.quotas.iter().map(|(entity, values)| {
            let parts = entity
                .canonical()
                .0
                .into_iter()
                .rev()
                .map(|(kind, name)| match name {
                    Some(name) => (kind, json!(name)),
                    None => (format!("{kind}-default"), json!(true)),
                });
            // A whole number gets no decimal point.
            parts
                .chain(
                    values
                        .iter()
                        .map(|(key, it)| (key.clone(), it.to_string().parse().unwrap_or_default())),
                )
                .collect()
        })),
    }
}

/// Without those that the exported teams stand for.
fn acl_items(current: &Current) -> Vec<Item> {
    let of_teams = current.teams.iter().flat_map(chronik_admin::teams::acls);
    let mut grouped = BTreeMap::<_, Vec<_>>::new();
    for acl in current.acls.difference(&of_teams.into_btree()) {
        grouped
            .entry(Acl {
                operation: "",
                ..acl.clone()
            })
            .or_default()
            .push(acl.operation);
    }
    Vec::from_iter(grouped.into_iter().map(|(acl, operations)| {
        let name = if acl.resource_type == "cluster" {
            json!(true)
        } else {
            json!(acl.name)
        };
        item(&[
            (acl.permission, json!(acl.principal)),
            (acl.resource_type, name),
            (
                "pattern",
                json!(Some(acl.pattern).filter(|it| *it != "literal")),
            ),
            ("operations", json!(operations)),
            ("host", json!(Some(acl.host).filter(|it| it != "*"))),
        ])
    }))
}

fn item(fields: &[(&str, Value)]) -> Item {
    fields
        .iter()
        .filter(|it| !it.1.is_null())
        .map(|(key, it)| ((*key).to_owned(), it.clone()))
        .collect()
}

fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(inline)).join(", ")),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// In quotes, unless every reader of YAML gives the same text back. Helm turns long numbers into floats, and `no` into false.
fn scalar(text: &str) -> String {
    let is_number = text.len() < 16 && text.parse::<i64>().is_ok_and(|it| it.to_string() == text);
    let is_word = text.starts_with(|it: char| it.is_ascii_alphabetic())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-._:=".contains(it))
        && !text.ends_with(':')
        && !["null", "true", "false", "yes", "no", "y", "n", "on", "off"]
            .contains(&&*text.to_ascii_lowercase());
    if is_number || is_word {
        return text.to_owned();
    }
    let escaped = text.chars().map(|it| match it {
        '"' | '\\' => format!("\\{it}"),
        '\0'..' '
        | '\u{7f}'..='\u{a0}'
        | '\u{2028}'
        | '\u{2029}'
        | '\u{feff}'
        | '\u{fffe}'
        | '\u{ffff}' => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    });
    format!("\"{}\"", String::from_iter(escaped))
}
