//! What the files say, and Chronik's own format for it. Its keys are the options of `topic`, `user`, `acl` and `quota`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use chronik_admin::acls::{Acl, CLUSTER_NAME, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCE_TYPES};
use chronik_admin::quotas::{self, Entity};
use chronik_admin::users::{self, ITERATIONS, MECHANISMS};
use chronik_admin::words::Word;
use chronik_client::{ClientError, ClientResult};
use chronik_model::TopicName;

use super::mistakes::Mistakes;
use super::settings::for_brokers;
use super::teams::{self, WantedTeam};
use super::yaml::{Location, Node};
use super::{Kind, strimzi};
use crate::args::parse_non_empty;

/// The content of all files.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// The sections that they have, even empty ones. The cluster is asked about no others.
    pub(super) kinds: BTreeSet<Kind>,
    pub(super) topics: BTreeMap<TopicName, WantedTopic>,
    pub(super) users: BTreeMap<String, WantedUser>,
    pub(super) acls: BTreeMap<Acl, Location>,
    pub(super) quotas: BTreeMap<Entity, WantedQuota>,
    pub(super) groups: BTreeMap<String, WantedGroup>,
    pub(super) teams: BTreeMap<String, WantedTeam>,
    /// Topics and users whose resources Strimzi is told to leave alone.
    pub(super) unmanaged: BTreeSet<(Kind, String)>,
    pub(super) notes: Vec<String>,
}

/// A count that is left out is the broker's default for a new topic, and stays as it is for another.
#[derive(Debug)]
pub(super) struct WantedTopic {
    pub(super) at: Location,
    pub(super) partitions: Option<(i32, Location)>,
    pub(super) replicas: Option<(i16, Location)>,
    pub(super) config: WantedSettings,
}

/// The value and the line of each key.
pub(super) type WantedSettings = BTreeMap<String, (String, Location)>;

/// The group need not exist.
#[derive(Debug)]
pub(super) struct WantedGroup {
    pub(super) at: Location,
    pub(super) config: WantedSettings,
}

#[derive(Debug)]
pub(super) struct WantedUser {
    pub(super) at: Location,
    /// Each perhaps with its iterations. `None` gives a new user both, and leaves those of another.
    pub(super) mechanisms: Option<BTreeMap<Word, Option<u32>>>,
    pub(super) password: PasswordSource,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PasswordSource {
    Variable(String),
    File(PathBuf),
    /// The file of the user's name under `--passwords`.
    Directory,
    /// `NAME/KEY` of a Secret under `--passwords` if that exists, or else as `Directory`.
    Secret(PathBuf),
}

#[derive(Debug)]
pub(super) struct WantedQuota {
    pub(super) at: Location,
    pub(super) values: BTreeMap<String, f64>,
}

impl Wanted {
    /// Reads documents of either format. What has a mistake is left out.
    ///
    /// # Errors
    /// [`ClientError::Usage`] if they list nothing.
    pub(super) fn of(
        documents: &[Node],
        strimzi_cluster: Option<&str>,
        mistakes: &mut Mistakes,
    ) -> ClientResult<Self> {
        let (mut wanted, mut resources) = (Self::default(), Vec::new());
        for document in documents {
            let has = |key| document.get(key).is_ok_and(|it| it.is_given());
            if has("kind") || has("apiVersion") {
                resources.push(document);
            } else {
                let read = wanted.read(document, mistakes);
                mistakes.note(read);
            }
        }
        strimzi::read(&resources, strimzi_cluster, &mut wanted, mistakes);
        if wanted.kinds.is_empty() {
            let why = "the files list no topics, users, acls, quotas, groups or teams. See an example with: export";
            return Err(ClientError::Usage(why.to_owned()));
        }
        Ok(wanted)
    }

    pub(super) fn add_topic(
        &mut self,
        [name, partitions, replicas, config]: [Node; 4],
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        let topic = WantedTopic {
            at: name.at.clone(),
            partitions: counted(&partitions, mistakes),
            replicas: counted(&replicas, mistakes),
            config: settings(&config, mistakes),
        };
        let earlier = self.topics.insert(name.required(TopicName::new)?, topic);
        once("topic", &name.at, earlier.map(|it| it.at))
    }

    pub(super) fn add_user(&mut self, name: String, user: WantedUser) -> ClientResult<()> {
        let at = user.at.clone();
        users::check_name(&name).map_err(|why| at.error(why))?;
        once("user", &at, self.users.insert(name, user).map(|it| it.at))
    }

    /// Adds `acl` with each of these operations in place of its own.
    pub(super) fn add_acls(
        &mut self,
        at: &Location,
        acl: &Acl,
        operations: &Node,
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        if operations.items().is_empty() {
            return Err(operations
                .at
                .error("an ACL needs operations, such as [read, describe]"));
        }
        let read = |item: &Node| mistakes.note(item.required(|it| OPERATIONS.find(it)));
        for operation in operations.items().iter().filter_map(read) {
            self.acls.insert(
                Acl {
                    operation,
                    ..acl.clone()
                },
                at.clone(),
            );
        }
        Ok(())
    }

    /// `values` are by Kafka's keys.
    pub(super) fn add_quota(
        &mut self,
        at: &Location,
        entity: Entity,
        values: &[(&str, &Node)],
        mistakes: &mut Mistakes,
    ) -> ClientResult<()> {
        let mut quota = WantedQuota {
            at: at.clone(),
            values: BTreeMap::new(),
        };
        for (key, node) in values {
            let value = node.in_digits().required(|it| quotas::parse_value(key, it));
            (quota.values).extend(mistakes.note(value).map(|it| ((*key).to_owned(), it)));
        }
        once(
            "quota",
            at,
            self.quotas
                .insert(entity.canonical(), quota)
                .map(|it| it.at),
        )
    }

    fn read(&mut self, document: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        for (kind, section) in Kind::ALL
            .into_iter()
            .zip(document.fields(Kind::ALL.map(Kind::name), mistakes)?)
        {
            self.kinds.extend(section.is_given().then_some(kind));
            for item in section.items() {
                let read = match kind {
                    Kind::Topics => (item
                        .fields(["name", "partitions", "replicas", "config"], mistakes))
                    .and_then(|it| self.add_topic(it, mistakes)),
                    Kind::Users => self.read_user(item, mistakes),
                    Kind::Acls => self.read_acls(item, mistakes),
                    Kind::Quotas => self.read_quota(item, mistakes),
                    Kind::Groups => self.read_group(item, mistakes),
                    Kind::Teams => self.read_team(item, mistakes),
                };
                mistakes.note(read);
            }
        }
        Ok(())
    }

    fn read_team(&mut self, item: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        let new = teams::read(item, mistakes)?;
        let at = new.at.clone();
        let earlier = self.teams.insert(new.team.name.clone(), new);
        once("team", &at, earlier.map(|it| it.at))
    }

    fn read_group(&mut self, item: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        let [name, config] = item.fields(["name", "config"], mistakes)?;
        let (at, config) = (name.at.clone(), settings(&config, mistakes));
        let earlier =
            (self.groups).insert(name.required(parse_non_empty)?, WantedGroup { at, config });
        once("group", &name.at, earlier.map(|it| it.at))
    }

    fn read_user(&mut self, item: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        let [name, listed, variable, file] = item.fields(
            ["name", "mechanisms", "password-env", "password-file"],
            mistakes,
        )?;
        let password = match (
            variable.optional(parse_non_empty)?,
            file.optional(parse_non_empty)?,
        ) {
            (None, None) => PasswordSource::Directory,
            (Some(variable), None) => PasswordSource::Variable(variable),
            (None, Some(path)) => {
                PasswordSource::File(Path::new(&*file.at.file).with_file_name(path))
            }
            (Some(_), Some(_)) => {
                return Err(file
                    .at
                    .error("give password-env or password-file, not both"));
            }
        };
        let mut mechanisms = BTreeMap::new();
        for item in listed.items() {
            let Ok(entries) = item.entries() else {
                mechanisms.insert(item.required(|it| MECHANISMS.find(it))?, None);
                continue;
            };
            for entry in entries {
                let mechanism = MECHANISMS
                    .find(&entry.key)
                    .map_err(|why| entry.at.error(why))?;
                mechanisms.insert(mechanism, entry.in_digits().optional(iterations)?);
            }
        }
        let (at, mechanisms) = (name.at.clone(), listed.is_given().then_some(mechanisms));
        self.add_user(
            name.required(parse_non_empty)?,
            WantedUser {
                at,
                mechanisms,
                password,
            },
        )
    }

    fn read_acls(&mut self, item: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        item.check_keys(
            &[
                PERMISSIONS.names,
                RESOURCE_TYPES.names,
                &["pattern", "operations", "host"],
            ]
            .concat(),
            mistakes,
        )?;
        let pattern = mistakes.note(item.get("pattern")?.optional(|it| PATTERNS.find(it)));
        let (permission, principal) = one_of(item, PERMISSIONS.names)?;
        let (resource_type, name) = one_of(item, RESOURCE_TYPES.names)?;
        let acl = Acl {
            principal: principal.text()?.to_owned(),
            resource_type,
            name: match resource_type {
                "cluster" => name.required(is_true).map(|()| CLUSTER_NAME)?.to_owned(),
                _ => name.text()?.to_owned(),
            },
            pattern: pattern.flatten().unwrap_or("literal"),
            permission,
            operation: "",
            host: host(item)?,
        };
        self.add_acls(&item.at, &acl, &item.get("operations")?, mistakes)
    }

    /// The brokers check the entity and the keys.
    fn read_quota(&mut self, item: &Node, mistakes: &mut Mistakes) -> ClientResult<()> {
        let (mut entity, mut values) = (Entity::default(), Vec::new());
        for entry in item.entries()? {
            let kind = entry.key.strip_suffix("-default").unwrap_or(&entry.key);
            let name = match kind {
                "user" | "client-id" | "ip" if *kind == *entry.key => {
                    Some(entry.required(parse_non_empty)?)
                }
                "user" | "client-id" | "ip" => entry.required(is_true).map(|()| None)?,
                _ => {
                    values.push((&*entry.key, entry));
                    continue;
                }
            };
            if let ("user", Some(name)) = (kind, &name) {
                users::check_name(name).map_err(|why| entry.at.error(why))?;
            }
            if entity.0.insert(kind.to_owned(), name).is_some() {
                return Err(entry
                    .at
                    .error(format_args!("give {kind} or {kind}-default, not both")));
            }
        }
        if entity.0.is_empty() {
            return Err(item.at.error(
                "a quota needs user, client-id or ip, or a default such as `user-default: true`",
            ));
        }
        self.add_quota(&item.at, entity, &values, mistakes)
    }
}

/// That of an ACL. One that a template has left blank must not stand for all.
pub(super) fn host(acl: &Node) -> ClientResult<String> {
    let given = acl.entries()?.iter().find(|it| &*it.key == "host");
    Ok(given.map_or(Ok("*"), Node::text)?.to_owned())
}

fn settings(config: &Node, mistakes: &mut Mistakes) -> WantedSettings {
    let mut all = WantedSettings::new();
    for entry in mistakes.note(config.entries()).unwrap_or_default() {
        let texts = match entry.is_given() {
            true => entry.items().iter().map(Node::text).collect(),
            false => entry.text().map(|it| vec![it]),
        };
        if let Some(texts) = mistakes.note(texts) {
            let value = for_brokers(&entry.key, texts.join(","));
            all.insert(entry.key.to_string(), (value, entry.at.clone()));
        }
    }
    all
}

fn one_of<'a>(acl: &'a Node, keys: &[Word]) -> ClientResult<(Word, &'a Node)> {
    let mut given = acl
        .entries()?
        .iter()
        .filter_map(|node| Some((*keys.iter().find(|it| **it == &*node.key)?, node)));
    match (given.next(), given.next()) {
        (Some(only), None) => Ok(only),
        _ => Err(acl.at.error(format_args!(
            "an ACL needs exactly one of: {}",
            keys.join(", ")
        ))),
    }
}

fn once(what: &str, at: &Location, earlier: Option<Location>) -> ClientResult<()> {
    earlier.map_or(Ok(()), |it| {
        Err(at.error(format_args!("this {what} is also at {it}: list it once")))
    })
}

fn counted<T: TryFrom<u32>>(node: &Node, mistakes: &mut Mistakes) -> Option<(T, Location)> {
    let number = mistakes.note(node.in_digits().optional(count))??;
    Some((number, node.at.clone()))
}

fn count<T: TryFrom<u32>>(text: &str) -> Result<T, &'static str> {
    let number = text.parse::<u32>().ok().filter(|it| *it > 0);
    number
        .and_then(|it| it.try_into().ok())
        .ok_or("expected a count from 1")
}

fn iterations(text: &str) -> Result<u32, String> {
    let (least, most) = ITERATIONS.into_inner();
    text.parse()
        .ok()
        .filter(|it| ITERATIONS.contains(it))
        .ok_or_else(|| format!("expected iterations from {least} to {most}"))
}

fn is_true(text: &str) -> Result<(), &'static str> {
    matches!(&*text.to_lowercase(), "true" | "yes")
        .then_some(())
        .ok_or("write true, or leave it out")
}
