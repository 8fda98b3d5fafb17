//! One step of a plan: how it is shown, and which line of a file its refusal is about.

use std::collections::BTreeMap;
use std::slice;

use chronik_admin::acls::Acl;
use chronik_admin::configs::{Alteration, ConfigResource};
use chronik_admin::quotas::Entity;
use chronik_admin::topics::{self, NewTopic};
use chronik_admin::users::Credential;
use chronik_admin::words::Word;
use chronik_client::calls::{ConfigEdits, QuotaEdits};
use chronik_client::{Client, ClientError, ClientResult, described};
use chronik_model::config::Team;
use chronik_model::{ErrorCode, TopicName};
use chronik_status::config::Draft;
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
    Limit(Entity, QuotaEdits),
    CreateAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
    /// A new team, or its limits and bounds.
    ConfigureTeam(String, ConfigEdits),
    /// Its prefix and users, or the removal of all its keys.
    FinishTeam(String, ConfigEdits),
}

described! {
    /// One line of a plan.
    #[derive(Debug, Serialize)]
    pub struct Difference {
        /// create, alter or delete.
        pub action: &'static str,
        /// topic, group, user, acl, quota or team.
        pub kind: &'static str,
        /// The topic, the group, the user, the principal, the entity or the team.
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

    /// Changes are made in the order of their stages. Those of one stage share requests, which may name nothing twice.
    pub(super) fn stage(&self) -> (u8, &'static str) {
        match self {
            Self::ConfigureTeam(..) => (0, ""),
            Self::CreateTopic(..) => (1, ""),
            Self::AddPartitions(..) => (2, ""),
            Self::Configure(..) => (3, ""),
            Self::DeleteTopic(_) => (4, ""),
            Self::ConfigureGroup(..) => (5, ""),
            Self::SetPassword(..) => (6, ""),
            Self::DeleteCredential(old) => (7, old.mechanism),
            // Quotas may throttle this command, and ACLs may lock it out, so they come last.
            Self::Limit(_, edits) if edits.iter().any(|it| it.1.is_some()) => (8, ""),
            Self::Limit(..) => (9, ""),
            Self::CreateAcls(_) => (10, ""),
            Self::DeleteAcls(_) => (11, ""),
            Self::FinishTeam(..) => (12, ""),
        }
    }

    /// The topic that it creates, enlarges or configures.
    pub(super) const fn topic(&self) -> Option<&TopicName> {
        if let Self::CreateTopic(name, _)
        | Self::AddPartitions(name, _)
        | Self::Configure(name, _) = self
        {
            Some(name)
        } else {
            None
        }
    }

    /// How many it may add, as far as the files tell.
    pub(super) fn partitions(&self) -> u32 {
        if let Self::CreateTopic(_, new) = self {
            new.partitions.unwrap_or(1).unsigned_abs()
        } else if let Self::AddPartitions(_, total) = self {
            total.unsigned_abs()
        } else {
            0
        }
    }

    /// What brokers are asked, to learn the promises that it takes away. A dry run shows those of a topic that exists among its
    /// effects.
    pub(super) fn draft(&self, is_dry_run: bool) -> Option<Draft> {
        if let Self::CreateTopic(name, new) = self {
            Some(new.draft(name))
        } else if let (Self::Configure(name, edits), false) = (self, is_dry_run) {
            alteration(name, edits).draft()
        } else if let Self::ConfigureGroup(name, edits) = self {
            of_group(name, edits).draft()
        } else {
            None
        }
    }

    /// Adds its refusal to `mistakes`. Returns the rest of it, if only one value is to blame.
    ///
    /// # Errors
    /// `error`, if it is about no line of the files.
    pub(super) fn explain(
        mut self,
        client: &mut Client,
        error: ClientError,
        wanted: &Wanted,
        mistakes: &mut Mistakes,
    ) -> ClientResult<Option<Self>> {
        if error.code().is_none() || error.is_retriable() {
            return Err(error);
        }
        if let Self::CreateTopic(name, _) = &self
            && error.code() == Some(ErrorCode::TopicAlreadyExists)
            && topics::is_any_hidden(client, slice::from_ref(name))?
        {
            mistakes.add(&wanted.topics[name].at.error(format_args!(
                "topic {name} exists, but you may not describe it. You need Describe and DescribeConfigs on it first"
            )));
            return Ok(None);
        }
        let blamed = self.take_blamed(wanted, &error);
        let Some(at) = blamed.or_else(|| self.location(wanted)) else {
            return Err(error);
        };
        mistakes.add(&at.error(error.advising("")));
        Ok(blamed.map(|_| self))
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
        } else if let Self::ConfigureTeam(name, _) | Self::FinishTeam(name, _) = self {
            wanted.teams.get(name).map(|it| &it.at)
        } else {
            None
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
            Self::ConfigureTeam(name, edits) | Self::FinishTeam(name, edits) => {
                team_lines(name, current.teams.get(name), edits)
            }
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

pub(super) fn of_group(name: &str, edits: &ConfigEdits) -> Alteration {
    Alteration {
        resource: ConfigResource::Group(name.to_owned()),
        values: edits.clone(),
        reverts: None,
    }
}

pub(super) fn of_team(name: &str, edits: &ConfigEdits) -> Alteration {
    Alteration {
        resource: ConfigResource::Team(name.to_owned()),
        values: edits.clone(),
        reverts: None,
    }
}

fn team_lines(name: &str, old: Option<&Team>, edits: &ConfigEdits) -> Vec<Difference> {
    let line = |action, detail| Difference {
        action,
        kind: "team",
        name: name.to_owned(),
        detail,
    };
    let Some(old) = old else {
        let values = edits
            .iter()
            .filter_map(|(key, it)| Some(format!("{key}={}", it.as_ref()?)));
        return vec![line("create", Vec::from_iter(values).join(" "))];
    };
    if edits.contains(&(Team::PREFIX.to_owned(), None)) {
        return vec![line("delete", "its topics and groups stay".to_owned())];
    }
    let altered = |(key, new): &(String, Option<String>)| {
        let [old, new] =
            [old.settings.get(key), new.as_ref()].map(|it| it.map_or("none", String::as_str));
        line("alter", edited(key, Some(old), Some(new)))
    };
    edits.iter().map(altered).collect()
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
