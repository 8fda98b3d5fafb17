//! What the cluster has.

use std::collections::{BTreeMap, BTreeSet};

use chronik_admin::acls::{self, Acl, Caller, Selection};
use chronik_admin::quotas::{self, Entity};
use chronik_admin::words::Word;
use chronik_admin::{AT_ONCE, configs, own_topics, teams, users};
use chronik_client::calls::{self, ConfigResource, ConfigValues};
use chronik_client::{BrokerError, Client, ClientResult, OrRefused};
use chronik_model::config::Teams;
use chronik_model::{ErrorCode, TopicName};

use super::Kind;

/// Kinds that were not asked for are empty.
#[derive(Debug, Default)]
pub(super) struct Current {
    /// Without the internal ones.
    pub(super) topics: BTreeMap<TopicName, CurrentTopic>,
    /// The iterations of each mechanism.
    pub(super) users: BTreeMap<String, BTreeMap<Word, u32>>,
    pub(super) acls: BTreeSet<Acl>,
    pub(super) quotas: BTreeMap<Entity, BTreeMap<String, f64>>,
    /// The settings of those that have any of their own.
    pub(super) groups: BTreeMap<String, BTreeMap<String, String>>,
    pub(super) teams: Teams,
    /// What is set for a broker, if topics are to be held to teams.
    pub(super) defaults: BTreeMap<String, String>,
    /// How many are registered, in that case.
    pub(super) brokers: usize,
    pub(super) lacks_authorizer: bool,
    /// The user of SCRAM who runs the command.
    pub(super) own_user: Option<String>,
    pub(super) caller: Caller,
    pub(super) registry_topic: String,
}

#[derive(Debug, Default)]
pub(super) struct CurrentTopic {
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    pub(super) config: ConfigValues,
}

impl Current {
    /// Asks only about these kinds, and for the settings of the topics that `needs_config`, so that few permissions are needed.
    ///
    /// # Errors
    /// Those of [`Client::call`], and the cluster's refusals.
    pub(super) fn read(
        client: &mut Client,
        kinds: &BTreeSet<Kind>,
        needs_config: impl Fn(&TopicName) -> bool,
    ) -> ClientResult<Self> {
        let mut current = Self {
            own_user: client.login().scram_user().map(str::to_owned),
            ..Self::default()
        };
        if kinds.contains(&Kind::Topics) {
            current.read_topics(client, needs_config)?;
        }
        if kinds.contains(&Kind::Users) {
            for it in users::list(client)? {
                current
                    .users
                    .entry(it.user)
                    .or_default()
                    .insert(it.mechanism, it.iterations);
            }
        }
        if kinds.contains(&Kind::Acls) {
            current.caller = Caller::of(client);
            match acls::list(client, &Selection::default()) {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                    current.lacks_authorizer = true
                }
                acls => current.acls.extend(acls?),
            }
        }
        if kinds.contains(&Kind::Quotas) {
            for it in quotas::list(client, &Entity::default())? {
                let values = current.quotas.entry(it.entity).or_default();
                values.extend(it.value.as_f64().map(|value| (it.key, value)));
            }
        }
        if kinds.contains(&Kind::Teams) {
            current.teams = teams::all(client)?;
        }
        Ok(current)
    }

    /// Adds the teams, so that files without them leave their ACLs alone.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub(super) fn read_teams_if_allowed(&mut self, client: &mut Client) -> ClientResult<()> {
        match teams::all(client) {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {}
            all => self.teams = all?,
        }
        Ok(())
    }

    /// Adds what new topics inherit.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(super) fn read_defaults(&mut self, client: &mut Client) -> ClientResult<()> {
        let brokers = client.ask_any(&calls::describe_cluster())?;
        self.brokers = brokers.or_refused("list the brokers")?.len();
        if let Some(node) = client.nodes()?.first() {
            // The values that a cluster chooses by its size pass for defaults.
            let is_chosen =
                |key: &str| matches!(key, "default.replication.factor" | "min.insync.replicas");
            let mut set = configs::of_broker(client, *node)?;
            set.retain(|it| it.is_changed() || is_chosen(it.key.as_str()));
            (self.defaults).extend(set.into_iter().filter_map(|it| Some((it.key, it.value?))));
        }
        Ok(())
    }

    /// Adds the settings of these groups.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(super) fn read_groups(
        &mut self,
        client: &mut Client,
        mut names: Vec<String>,
    ) -> ClientResult<()> {
        names.sort_unstable();
        names.dedup();
        for some in names.chunks(AT_ONCE) {
            let resources = Vec::from_iter(some.iter().cloned().map(ConfigResource::Group));
            let mut answers = client.ask_any(&calls::describe_configs(&resources, &[]))?;
            for name in some {
                let answer = answers.remove(name).unwrap_or(Err(BrokerError::LEFT_OUT));
                let own = answer
                    .or_refused(format_args!("read the settings of group {name}"))?
                    .own;
                self.groups
                    .extend((!own.is_empty()).then(|| (name.clone(), own)));
            }
        }
        Ok(())
    }

    /// Whether the brokers create and configure such a topic themselves.
    pub(super) fn is_internal(&self, name: &TopicName) -> bool {
        name.as_str().starts_with("__") || name.as_str() == self.registry_topic
    }

    fn read_topics(
        &mut self,
        client: &mut Client,
        needs_config: impl Fn(&TopicName) -> bool,
    ) -> ClientResult<()> {
        let mut topics = client.all_topics()?;
        self.registry_topic = own_topics::registry_topic(client);
        topics
            .retain(|it| !it.internal && !self.is_internal(&it.name) && !it.partitions.is_empty());
        for some in topics.chunks(AT_ONCE) {
            let names = some.iter().map(|it| it.name.clone()).filter(&needs_config);
            let call =
                calls::describe_configs(&Vec::from_iter(names.map(ConfigResource::Topic)), &[]);
            let mut answers = client.ask_any(&call)?;
            for topic in some {
                let config = match needs_config(&topic.name) {
                    true => answers
                        .remove(topic.name.as_str())
                        .unwrap_or(Err(BrokerError::LEFT_OUT)),
                    false => Ok(ConfigValues::default()),
                };
                let found = CurrentTopic {
                    partitions: topic.partitions.len(),
                    // A partition has more while it is reassigned.
                    replicas: topic
                        .partitions
                        .iter()
                        .map(|it| it.replicas.len())
                        .min()
                        .unwrap_or(0),
                    config: config
                        .or_refused(format_args!("read the settings of topic {}", topic.name))?,
                };
                self.topics.insert(topic.name.clone(), found);
            }
        }
        Ok(())
    }
}

impl CurrentTopic {
    /// The value that is in effect.
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.config
            .own
            .get(key)
            .or_else(|| self.config.inherited.get(key))
            .map(String::as_str)
    }

    /// The settings of the topic itself, without the throttles that a running reassignment has set.
    pub(super) fn settings(&self) -> impl Iterator<Item = (&String, &String)> {
        self.config
            .own
            .iter()
            .filter(|it| !it.0.ends_with(".replication.throttled.replicas"))
    }
}
