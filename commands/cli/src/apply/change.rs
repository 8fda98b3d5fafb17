//! One step of a plan: how it is shown, validated and made.

use std::collections::BTreeMap;
use std::slice;

use chronik_admin::acls::{self, Acl};
use chronik_admin::configs::{Alteration, ConfigResource};
use chronik_admin::guard::Losses;
use chronik_admin::quotas::{self, Entity};
use chronik_admin::topics::{self, NewTopic};
use chronik_admin::users::{self, Credential};
use chronik_admin::words::Word;
use chronik_client::calls::ConfigEdits;
use chronik_client::{Client, ClientError, ClientResult, described, plain};
use chronik_model::{ErrorCode, TopicName};
use serde::Serialize;

use super::current::Current;
use super::mistakes::Mistakes;
use super::wanted::{Wanted, WantedSettings};
use super::yaml::Location;

/// By user.
pub(super) type Passwords = BTreeMap<String, String>;

/// A key without a value is removed.
#[derive(Debug, Clone)]
pub(super) enum Change {
    CreateTopic(TopicName, NewTopic),
    /// With the new total.
    AddPartitions(TopicName, i32),
    Configure(TopicName, ConfigEdits),
    DeleteTopic(TopicName),
    ConfigureGroup(String, ConfigEdits),
    /// With the iterations of each mechanism.
    SetPassword(String, BTreeMap<Word, u32>),
    DeleteCredential(Credential),
    Limit(Entity, Vec<(String, Option<f64>)>),
    CreateAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
}

described! {
    /// One line of a plan.
    #[derive(Debug, Serialize)]
    pub struct Difference {
        /// create, alter or delete.
        pub action: &'static str,
        /// topic, group, user, acl or quota.
        pub kind: &'static str,
        /// The topic, the group, the user, the principal or the entity.
        pub name: String,
        /// The values, for people.
        pub detail: String,
    }
}

impl Change {
    /// The user whose password it needs.
    pub(super) fn needs_password(&self) -> Option<&str> {
        if let Self::SetPassword(user, _) = self {
            Some(user)
        } else {
            None
        }
    }

    /// What it destroys, for people. Nothing if it is harmless.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub(super) fn losses(&self, client: &mut Client) -> ClientResult<Vec<String>> {
        let losses = match self {
            Self::Configure(name, edits) => alteration(name, edits).losses(client)?,
            Self::ConfigureGroup(name, edits) => of_group(name, edits).losses(client)?,
            Self::AddPartitions(name, total) => {
                Losses::of_partitions(client, slice::from_ref(name), *total)?
            }
            Self::DeleteTopic(name) => Losses::because(format!("topic {name} is deleted")),
            Self::CreateTopic(..)
            | Self::SetPassword(..)
            | Self::DeleteCredential(_)
            | Self::Limit(..)
            | Self::CreateAcls(_)
            | Self::DeleteAcls(_) => Losses::default(),
        };
        Ok(match losses.is_empty() {
            true => Vec::new(),
            false => losses.lines(),
        })
    }

    /// The promises that it takes away. A dry run shows those of a topic that exists among its effects.
    pub(super) fn warnings(&self, client: &mut Client, is_dry_run: bool) -> Vec<String> {
        if let Self::CreateTopic(name, new) = self {
            new.warnings(client, name)
        } else if let (Self::Configure(name, edits), false) = (self, is_dry_run) {
            alteration(name, edits).warnings(client)
        } else if let Self::ConfigureGroup(name, edits) = self {
            of_group(name, edits).warnings(client)
        } else {
            Vec::new()
        }
    }

    /// Asks the cluster whether it would take the change, and adds what it refuses to `mistakes`. Kafka can not ask that about
    /// users, ACLs and deletions.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub(super) fn validate(
        &self,
        client: &mut Client,
        wanted: &Wanted,
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        let mut rest = self.clone();
        // A broker names one mistake of a topic, so it is asked again without that.
        while let Err(error) = rest.send(client, None) {
            if error.code().is_none() || error.is_retriable() {
                return Err(error);
            }
            if let Self::CreateTopic(name, _) = self
                && error.code() == Some(ErrorCode::TopicAlreadyExists)
                && topics::is_any_hidden(client, slice::from_ref(name))?
            {
                mistakes.add(&wanted.topics[name].at.error(format_args!(
                    "topic {name} exists, but you may not describe it. You need Describe and DescribeConfigs on it first"
                )));
                break;
            }
            let blamed = rest.take_blamed(wanted, &error);
            let Some(at) = blamed.or_else(|| self.location(wanted)) else {
                return Err(error);
            };
            mistakes.add(&at.error(error.advising("")));
            if blamed.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Removes the value that a refusal is about, and returns its line. Brokers name a wrong setting only in their message.
    fn take_blamed<'a>(&mut self, wanted: &'a Wanted, error: &ClientError) -> Option<&'a Location> {
        let message = error.to_string();
        let named = |all: &'a WantedSettings| all.iter().filter(|it| message.contains(it.0));
        let take = |all: &'a WantedSettings, edits: &mut ConfigEdits| {
            let sent = named(all).filter(|(key, _)| edits.iter().any(|it| it.0 == **key));
            let (key, (_, at)) = sent.max_by_key(|it| it.0.len())?;
            edits.retain(|it| it.0 != *key);
            Some(at)
        };
        if let Self::CreateTopic(name, new) = self {
            let topic = &wanted.topics[&*name];
            if error.code() == Some(ErrorCode::InvalidPartitions) {
                return new
                    .partitions
                    .take()
                    .and(topic.partitions.as_ref())
                    .map(|it| &it.1);
            }
            if error.code() == Some(ErrorCode::InvalidReplicationFactor) {
                return new
                    .replicas
                    .take()
                    .and(topic.replicas.as_ref())
                    .map(|it| &it.1);
            }
            let sent =
                named(&topic.config).filter(|(key, _)| new.config.iter().any(|it| it.key == **key));
            let (key, (_, at)) = sent.max_by_key(|it| it.0.len())?;
            new.config.retain(|it| it.key != *key);
            Some(at)
        } else if let Self::Configure(name, edits) = self {
            take(&wanted.topics[&*name].config, edits)
        } else if let Self::ConfigureGroup(name, edits) = self {
            take(&wanted.groups.get(&*name)?.config, edits)
        } else {
            None
        }
    }

    fn location<'a>(&self, wanted: &'a Wanted) -> Option<&'a Location> {
        if let Self::CreateTopic(name, _) | Self::Configure(name, _) = self {
            Some(&wanted.topics[name].at)
        } else if let Self::AddPartitions(name, _) = self {
            wanted.topics[name].partitions.as_ref().map(|it| &it.1)
        } else if let Self::ConfigureGroup(name, _) = self {
            wanted.groups.get(name).map(|it| &it.at)
        } else if let Self::Limit(entity, _) = self {
            wanted.quotas.get(&entity.canonical()).map(|it| &it.at)
        } else {
            None
        }
    }

    /// Makes the change.
    ///
    /// # Errors
    /// Those of [`Client::call`], and the cluster's refusal.
    pub(super) fn make(&self, client: &mut Client, passwords: &Passwords) -> ClientResult<()> {
        self.send(client, Some(passwords))
    }

    /// Without passwords it only validates.
    fn send(&self, client: &mut Client, passwords: Option<&Passwords>) -> ClientResult<()> {
        let validate_only = passwords.is_none();
        match (self, passwords) {
            (Self::CreateTopic(name, new), _) => {
                topics::create_one(client, name, new, validate_only).map_err(|it| it.advising(""))
            }
            (Self::AddPartitions(name, total), _) => {
                topics::add_partitions(client, slice::from_ref(name), *total, validate_only)?
                    .into_iter()
                    .try_for_each(|it| it.1)
            }
            (Self::Configure(name, edits), _) => {
                alteration(name, edits).send(client, validate_only)
            }
            (Self::ConfigureGroup(name, edits), _) => {
                of_group(name, edits).send(client, validate_only)
            }
            (Self::Limit(entity, edits), _) => {
                let edits = Vec::from_iter(edits.iter().map(|(key, value)| (key.as_str(), *value)));
                quotas::alter(client, entity, &edits, validate_only)
            }
            (_, None) => Ok(()),
            (Self::DeleteTopic(name), _) => topics::delete(client, slice::from_ref(name))?
                .into_iter()
                .try_for_each(|it| it.1),
            (Self::SetPassword(user, mechanisms), Some(passwords)) => {
                let what = format!("set the password of user {}", plain(user));
                mechanisms.iter().try_for_each(|(&mechanism, &iterations)| {
                    let new = Credential {
                        user: user.clone(),
                        mechanism,
                        iterations,
                    };
                    users::upsert(client, &what, &new, &passwords[user.as_str()])
                })
            }
            (Self::DeleteCredential(old), _) => {
                users::remove(client, &format!("delete user {}", plain(&old.user)), old)
            }
            (Self::CreateAcls(new), _) => acls::add(client, new),
            (Self::DeleteAcls(old), _) => acls::delete(client, old),
        }
    }

    /// Its lines. `current` is the cluster before the plan.
    pub(super) fn differences(&self, current: &Current) -> Vec<Difference> {
        let line = |action, kind, name: &dyn ToString, detail| Difference {
            action,
            kind,
            name: name.to_string(),
            detail,
        };
        match self {
            Self::CreateTopic(name, new) => {
                vec![line("create", "topic", name, new_topic_detail(new))]
            }
            Self::AddPartitions(name, total) => vec![line(
                "alter",
                "topic",
                name,
                format!("partitions: {} -> {total}", current.topics[name].partitions),
            )],
            Self::Configure(name, edits) => Vec::from_iter(edits.iter().map(|(key, new)| {
                let old = current.topics[name].value(key);
                line("alter", "topic", name, edited(key, old, new.as_deref()))
            })),
            Self::ConfigureGroup(name, edits) => Vec::from_iter(edits.iter().map(|(key, new)| {
                let old = current.groups.get(name).and_then(|it| it.get(key));
                line(
                    "alter",
                    "group",
                    name,
                    edited(key, old.map(String::as_str), new.as_deref()),
                )
            })),
            Self::DeleteTopic(name) => {
                vec![line("delete", "topic", name, "with all its records".into())]
            }
            Self::SetPassword(user, mechanisms) => {
                let action = if current.users.contains_key(user) {
                    "alter"
                } else {
                    "create"
                };
                let names = Vec::from_iter(mechanisms.keys().copied()).join(", ");
                vec![line(action, "user", user, format!("password for {names}"))]
            }
            Self::DeleteCredential(old) => vec![line(
                "delete",
                "user",
                &old.user,
                format!("password for {}", old.mechanism),
            )],
            Self::Limit(entity, edits) => Vec::from_iter(edits.iter().map(|(key, new)| {
                let (action, detail) =
                    match (current.quotas.get(entity).and_then(|it| it.get(key)), new) {
                        (Some(old), Some(new)) => ("alter", format!("{key}: {old} -> {new}")),
                        (None, Some(new)) => ("create", format!("{key}={new}")),
                        (_, None) => ("delete", key.clone()),
                    };
                line(action, "quota", entity, detail)
            })),
            Self::CreateAcls(new) => new.iter().map(|it| acl_line("create", it)).collect(),
            Self::DeleteAcls(old) => old.iter().map(|it| acl_line("delete", it)).collect(),
        }
    }
}

pub(super) fn alteration(name: &TopicName, edits: &ConfigEdits) -> Alteration {
    Alteration {
        resource: ConfigResource::Topic(name.clone()),
        values: edits.clone(),
        reverts: None,
    }
}

fn of_group(name: &str, edits: &ConfigEdits) -> Alteration {
    Alteration {
        resource: ConfigResource::Group(name.to_owned()),
        values: edits.clone(),
        reverts: None,
    }
}

fn edited(key: &str, old: Option<&str>, new: Option<&str>) -> String {
    let [old, new] = [old, new].map(|it| it.unwrap_or("default"));
    format!("{key}: {old} -> {new}")
}

fn new_topic_detail(new: &NewTopic) -> String {
    let counts = [
        ("partitions", new.partitions),
        ("replicas", new.replicas.map(i32::from)),
    ];
    let counts = counts
        .into_iter()
        .filter_map(|(key, it)| Some(format!("{key}={}", it?)));
    let values = new
        .config
        .iter()
        .map(|it| format!("{}={}", it.key, it.value));
    Vec::from_iter(counts.chain(values)).join(" ")
}

fn acl_line(action: &'static str, acl: &Acl) -> Difference {
    Difference {
        action,
        kind: "acl",
        name: acl.principal.clone(),
        detail: format!(
            "{} {} on {} {} ({}) from {}",
            acl.permission, acl.operation, acl.resource_type, acl.name, acl.pattern, acl.host
        ),
    }
}
