//! CreateTopics: names, configs and layout of new topics.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, IntoBTree, NodeId, TopicId, TopicName};

use crate::controller::{Context, Outcome};
use crate::image::{ConfigMap, MIN_INSYNC_REPLICAS, collision_key};
use crate::moves::growth::Factors;
use crate::placement::{check_assignment, open_brokers, partition_records, place};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord};
use crate::replica_room::ReplicaRoom;
use crate::request::{ControllerReply, CreateTopics, CreatedTopic, NewTopic, RequestError};
use crate::teams::{TeamRoom, check_failover};

/// Partitions of one topic, at most.
pub const MAX_PARTITIONS_PER_TOPIC: i32 = 100_000;
/// Partitions that one request may create, at most; their records are one entry of the log.
pub const MAX_PARTITIONS_PER_REQUEST: i32 = 100_000;

/// Creates what can be created; each topic succeeds or fails on its own.
pub(crate) fn create_topics(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &CreateTopics,
    room: ReplicaRoom,
) -> Outcome {
    let mut batch = Batch::new(context, rng, request.validate_only);
    (batch.room, batch.teams) = (room, Some(TeamRoom::default()));
    let mut results = Vec::with_capacity(request.topics.len());
    for (topic, is_repeated) in once_each(&request.topics, |topic| &topic.name) {
        let result = if is_repeated {
            let message = format!("topic {} is named more than once", topic.name);
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        } else {
            batch.create(topic)
        };
        results.push((topic.name.clone(), result));
    }
    assert!(
        !request.validate_only || batch.records.is_empty(),
        "a dry run writes"
    );
    Outcome {
        records: batch.records,
        reply: ControllerReply::CreateTopics(results),
    }
}

/// The id and the records of one new topic.
pub(crate) fn create_topic(
    context: &Context<'_>,
    rng: &mut Rng,
    topic: &NewTopic,
) -> Result<(TopicId, Vec<MetadataRecord>), RequestError> {
    let mut batch = Batch::new(context, rng, false);
    let created = batch.create(topic)?;
    Ok((created.topic_id, batch.records))
}

/// The first of `items` with each key, and whether another has that key too.
pub(crate) fn once_each<'a, T, K: Ord + 'a>(
    items: &'a [T],
    key: fn(&T) -> &K,
) -> impl Iterator<Item = (&'a T, bool)> {
    let (duplicates, mut seen) = (repeated(items.iter().map(key)), BTreeSet::new());
    let firsts = items.iter().filter(move |item| seen.insert(key(item)));
    firsts.map(move |item| (item, duplicates.contains(key(item))))
}

/// The items that occur more than once.
pub(crate) fn repeated<T: Ord + Copy>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| !seen.insert(*item)).into_btree()
}

struct Batch<'a> {
    context: &'a Context<'a>,
    rng: &'a mut Rng,
    /// Names of this request, as in the image.
    collisions: BTreeMap<String, TopicName>,
    room: ReplicaRoom,
    /// `None` for the topic of a mirror or a recovery.
    teams: Option<TeamRoom>,
    partitions: i32,
    validate_only: bool,
    records: Vec<MetadataRecord>,
}

impl<'a> Batch<'a> {
    const fn new(context: &'a Context<'a>, rng: &'a mut Rng, validate_only: bool) -> Self {
        Self {
            context,
            rng,
            collisions: BTreeMap::new(),
            room: ReplicaRoom::UNLIMITED,
            teams: None,
            partitions: 0,
            validate_only,
            records: Vec::new(),
        }
    }

    fn create(&mut self, topic: &NewTopic) -> Result<CreatedTopic, RequestError> {
        let name = self.check_name(&topic.name)?;
        let configs = check_configs(self.context, topic)?;
        crate::tiers::switch::check_new(&name, &configs)?;
        let may_be_short = self.may_be_short(&name, topic);
        let assignments = self.layout(topic, may_be_short)?;
        let partitions = i32::try_from(assignments.len()).unwrap_or(i32::MAX);
        assert!(partitions > 0, "a topic has a partition");
        let replicas = assignments.first().map_or(0, Vec::len);
        let factor = Factors::new(self.context.settings).of(&name);
        let is_short = may_be_short && replicas < factor;
        if !name.is_internal() {
            let factor = if is_short { factor } else { replicas };
            self.take_room(&name, &assignments, factor, &configs)?;
        }
        self.partitions = self.partitions.saturating_add(partitions);
        assert!(
            self.partitions <= MAX_PARTITIONS_PER_REQUEST,
            "the limit was checked"
        );
        if let Some(key) = collision_key(name.as_str()) {
            self.collisions.insert(key, name.clone());
        }
        let topic_id = self.new_topic_id();
        let created = CreatedTopic {
            topic_id,
            partitions,
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        };
        if self.validate_only {
            return Ok(created);
        }
        self.records
            .push(MetadataRecord::TopicCreated { topic_id, name });
        self.records.extend(partition_records(
            self.context.image,
            topic_id,
            0,
            assignments,
            is_short,
            self.wanted_isr(topic),
        ));
        self.records
            .extend(config_records(ConfigTarget::Topic(topic_id), configs));
        Ok(created)
    }

    /// Takes room on the brokers and in the topic's team, or in neither.
    fn take_room(
        &mut self,
        name: &TopicName,
        assignments: &[Vec<NodeId>],
        factor: usize,
        configs: &ConfigMap,
    ) -> Result<(), RequestError> {
        let (context, partitions) = (self.context, assignments.len());
        let value_of = |key: &str| match key {
            "partitions" => Some(partitions.to_string()),
            "replicas" => Some(factor.to_string()),
            _ => context.validator.topic_value(configs, key),
        };
        if let Some(teams) = &mut self.teams {
            teams.check(context.image, name.as_str(), partitions, value_of)?;
            check_failover(context, name, factor, configs)?;
        }
        self.room.take(context, assignments.iter().flatten())?;
        if let Some(teams) = &mut self.teams {
            teams.take(context.image, name.as_str(), partitions);
        }
        Ok(())
    }

    fn check_name(&self, name: &str) -> Result<TopicName, RequestError> {
        let invalid = |message| RequestError::new(ErrorCode::InvalidTopicException, message);
        let topic_name = TopicName::new(name).map_err(|error| invalid(error.to_string()))?;
        if name == TopicName::CLUSTER_METADATA {
            let message = format!("{name} is the name of the metadata log: no topic may have it");
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        if self.context.image.topic_by_name(name).is_some() {
            let message = format!("Topic '{name}' already exists.");
            return Err(RequestError::new(ErrorCode::TopicAlreadyExists, message));
        }
        let in_request = || self.collisions.get(&collision_key(name)?);
        match self.context.image.colliding_topic(name).or_else(in_request) {
            Some(other) => Err(invalid(format!(
                "topic {name} collides with topic {other}: metrics can not tell '.' from '_'"
            ))),
            None => Ok(topic_name),
        }
    }

    /// Whether the topic may begin with fewer replicas than its factor. That is for factors which the cluster chooses. A new
    /// cluster first waits for two brokers, or for `min.insync.replicas` if that is more.
    fn may_be_short(&self, name: &TopicName, topic: &NewTopic) -> bool {
        let Context {
            image, settings, ..
        } = self.context;
        let has_formed = settings.failover.is_some_and(|failover| {
            image.topic_count() > 0
                || image.brokers().count() >= failover.min_insync_replicas.max(2)
        });
        has_formed
            && topic.assignments.is_empty()
            && (topic.replication_factor == -1 || name.is_internal())
    }

    /// The replicas of each partition, as the client chose them or as we do.
    fn layout(
        &mut self,
        topic: &NewTopic,
        may_be_short: bool,
    ) -> Result<Vec<Vec<NodeId>>, RequestError> {
        if !topic.assignments.is_empty() {
            let assignments = self.check_assignments(topic)?;
            self.check_limits(i32::try_from(assignments.len()).unwrap_or(i32::MAX))?;
            return Ok(assignments);
        }
        let settings = self.context.settings;
        let partitions = match topic.partitions {
            -1 => settings.num_partitions,
            partitions => partitions,
        };
        let mut replication_factor = match topic.replication_factor {
            -1 => settings.default_replication_factor,
            replication_factor => replication_factor,
        };
        if replication_factor <= 0 {
            let message = format!("replication factor {replication_factor} is not above zero");
            return Err(RequestError::new(
                ErrorCode::InvalidReplicationFactor,
                message,
            ));
        }
        if partitions <= 0 {
            let message = format!("the number of partitions {partitions} is not above zero");
            return Err(RequestError::new(ErrorCode::InvalidPartitions, message));
        }
        self.check_limits(partitions)?;
        if may_be_short {
            let brokers = open_brokers(self.context.image)
                .count()
                .max(self.least_replicas(topic));
            replication_factor = replication_factor.min(i16::try_from(brokers).unwrap_or(i16::MAX));
        }
        place(self.context, self.rng, partitions, replication_factor)
    }

    /// Cordons do not take a topic below its `min.insync.replicas`. Only a smaller cluster does.
    fn least_replicas(&self, topic: &NewTopic) -> usize {
        let brokers = self.context.image.brokers().count();
        self.wanted_isr(topic).min(brokers).max(1)
    }

    /// The `min.insync.replicas` that the topic will have.
    fn wanted_isr(&self, topic: &NewTopic) -> usize {
        let image = self.context.image;
        let own = topic
            .configs
            .iter()
            .rfind(|(key, _)| key == MIN_INSYNC_REPLICAS);
        let own = own.and_then(|(_, value)| value.as_ref());
        let set = own.or_else(|| image.broker_configs(None)?.get(MIN_INSYNC_REPLICAS));
        set.and_then(|it| it.trim().parse().ok()).unwrap_or(1)
    }

    fn check_limits(&self, partitions: i32) -> Result<(), RequestError> {
        check_partition_limit(partitions)?;
        if self.partitions.saturating_add(partitions) > MAX_PARTITIONS_PER_REQUEST {
            let message = format!("a request can create {MAX_PARTITIONS_PER_REQUEST} partitions");
            return Err(RequestError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    fn check_assignments(&self, topic: &NewTopic) -> Result<Vec<Vec<NodeId>>, RequestError> {
        if topic.partitions != -1 || topic.replication_factor != -1 {
            let message =
                "with assignments, the numbers of partitions and of replicas must both be -1";
            return Err(RequestError::new(ErrorCode::InvalidRequest, message));
        }
        let mut assignments: Vec<_> = topic.assignments.iter().collect();
        assignments.sort_by_key(|(partition, _)| *partition);
        let replication_factor = assignments
            .first()
            .map_or(0, |(_, replicas)| replicas.len());
        for (expected, (partition, replicas)) in (0..).zip(&assignments) {
            if partition.0 != expected {
                let message = format!("assignments are not for partitions 0 to n: no {expected}");
                return Err(RequestError::new(
                    ErrorCode::InvalidReplicaAssignment,
                    message,
                ));
            }
            check_assignment(self.context.image, *partition, replicas, replication_factor)?;
        }
        Ok(assignments
            .into_iter()
            .map(|(_, replicas)| replicas.clone())
            .collect())
    }

    /// A random id. Kafka's tools take one that begins with '-' for an option.
    fn new_topic_id(&mut self) -> TopicId {
        loop {
            let topic_id = TopicId(self.rng.bytes16());
            let taken = topic_id == TopicId::ZERO || self.context.image.topic(topic_id).is_some();
            if !taken && !topic_id.to_string().starts_with('-') {
                return topic_id;
            }
        }
    }
}

pub(crate) fn check_partition_limit(partitions: i32) -> Result<(), RequestError> {
    if partitions > MAX_PARTITIONS_PER_TOPIC {
        let message =
            format!("{partitions} partitions; a topic has {MAX_PARTITIONS_PER_TOPIC} at most");
        return Err(RequestError::new(ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}

pub(crate) fn check_configs(
    context: &Context<'_>,
    topic: &NewTopic,
) -> Result<ConfigMap, RequestError> {
    let invalid = |message| RequestError::new(ErrorCode::InvalidConfig, message);
    let mut configs = ConfigMap::new();
    for (key, value) in &topic.configs {
        let value = value
            .as_ref()
            .ok_or_else(|| invalid(format!("{key} has no value")))?;
        context.image.allows_key(key)?;
        context.validator.topic(key, value).map_err(invalid)?;
        configs.insert(key.clone(), value.clone());
    }
    let together = context.validator.topic_as_a_whole(&configs);
    together.map_err(invalid)?;
    Ok(configs)
}

fn config_records(
    target: ConfigTarget,
    configs: ConfigMap,
) -> impl Iterator<Item = MetadataRecord> {
    configs.into_iter().map(move |(key, value)| {
        MetadataRecord::ConfigSet(ConfigSet {
            target: target.clone(),
            key,
            value: Some(value),
        })
    })
}
