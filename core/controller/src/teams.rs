//! The rules of teams that the metadata decides: their partitions, and the bounds of their topics.
//!
//! They hold for what a request adds or changes. A topic that is older than a bound stays as it is, and can still be changed
//! in other keys, or deleted. What a mirror or a recovery brings exists already, and is not refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::config::{Team, Teams};
use chronik_model::{ErrorCode, Principal, TopicId, TopicName, mutant};

use crate::controller::Context;
use crate::image::{ConfigMap, MIN_INSYNC_REPLICAS, MetadataImage, TopicImage};
use crate::moves::growth::Factors;
use crate::request::{ChangeOrigin, RequestError};

/// The partitions that teams have, with those of a request so far, by the names of the teams that it has touched.
#[derive(Debug, Default)]
pub(crate) struct TeamRoom(BTreeMap<String, u64>);

impl MetadataImage {
    /// All teams.
    #[must_use]
    pub const fn teams(&self) -> &Arc<Teams> {
        &self.teams
    }

    /// The topics of a team.
    pub fn topics_of<'a>(&'a self, team: &'a Team) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        use std::ops::Bound::{Included, Unbounded};
        let own = team.topic_prefixes().into_iter().flat_map(|prefix| {
            let from = (self.topic_ids).range::<_, str>((Included(prefix.as_str()), Unbounded));
            Vec::from_iter(from.take_while(|(name, _)| name.as_str().starts_with(&prefix)))
        });
        own.filter_map(|(_, topic_id)| self.topics.get(topic_id))
    }

    /// How many partitions these have.
    #[must_use]
    pub fn partitions_of(&self, team: &Team) -> u64 {
        let topics = self.topics_of(team);
        topics.map(|it| it.partitions.len() as u64).sum()
    }
}

impl TeamRoom {
    /// Whether the team of a topic, if it has one, may get so many `more` partitions for it. `value_of` is that of
    /// [`Team::check_bounds`].
    pub(crate) fn check(
        &mut self,
        image: &MetadataImage,
        topic: &str,
        more: usize,
        value_of: impl Fn(&str) -> Option<String>,
    ) -> Result<(), RequestError> {
        let Some(team) = image.teams.owner_of(topic) else {
            return Ok(());
        };
        let used = self.0.entry(team.name.clone());
        let used = *used.or_insert_with(|| image.partitions_of(team));
        let checked = team.check_partitions(used, more as u64);
        (checked.and_then(|()| team.check_bounds(topic, value_of))).map_err(violation)
    }

    /// Counts partitions that have passed [`Self::check`] and all other rules.
    pub(crate) fn take(&mut self, image: &MetadataImage, topic: &str, more: usize) {
        let team = image.teams.owner_of(topic);
        if let Some(used) = team.and_then(|it| self.0.get_mut(&it.name))
            && !mutant!(TeamForgetsOwnRequest)
        {
            *used += more as u64;
        }
    }
}

/// Holds the keys that a request changes of a topic to the bounds of its team.
pub(crate) fn check_change(
    context: &Context<'_>,
    origin: &ChangeOrigin,
    topic: &TopicImage,
    altered: &ConfigMap,
) -> Result<(), RequestError> {
    let team = context.image.teams.owner_of(topic.name.as_str());
    let Some(team) = team.filter(|_| origin.user != Some(Principal::MIRROR.to_string())) else {
        return Ok(());
    };
    let value_of = |key: &str| {
        // A value can follow that of another key.
        let [old, new] = [&topic.configs, altered].map(|it| context.validator.topic_value(it, key));
        (old != new || topic.configs.get(key) != altered.get(key)).then_some(new)?
    };
    (team.check_bounds(topic.name.as_str(), value_of)).map_err(violation)?;
    if min_isr(context, altered) <= min_isr(context, &topic.configs) {
        return Ok(());
    }
    let replicas = topic.partitions.first().map_or(0, |it| it.target().len());
    check_failover(context, &topic.name, replicas, altered)
}

/// See [`Team::check_failover`].
pub(crate) fn check_failover(
    context: &Context<'_>,
    topic: &TopicName,
    replicas: usize,
    configs: &ConfigMap,
) -> Result<(), RequestError> {
    let Some(team) = context.image.teams.owner_of(topic.as_str()) else {
        return Ok(());
    };
    let own = (replicas, min_isr(context, configs));
    let factor = Factors::new(context.settings).of(topic);
    let defaults = (factor, min_isr(context, &ConfigMap::new()));
    (team.check_failover(own, defaults, context.image.brokers().count())).map_err(violation)
}

/// Holds a partition that gets another number of replicas to the bounds of its team.
pub(crate) fn check_replicas(
    image: &MetadataImage,
    topic: TopicId,
    replicas: usize,
) -> Result<(), RequestError> {
    let name = image.topic(topic).map_or("", |it| it.name.as_str());
    (image.teams.check_replicas(name, replicas)).map_err(violation)
}

fn min_isr(context: &Context<'_>, configs: &ConfigMap) -> usize {
    let value = context.validator.topic_value(configs, MIN_INSYNC_REPLICAS);
    value.and_then(|it| it.trim().parse().ok()).unwrap_or(1)
}

/// Refuses teams below their level.
pub(crate) fn check_level(image: &MetadataImage) -> Result<(), RequestError> {
    let allowed = image.level().allows("a team", Teams::FORM.level());
    allowed.map_err(|why| RequestError::new(ErrorCode::InvalidConfig, why))
}

fn violation(why: String) -> RequestError {
    RequestError::new(ErrorCode::PolicyViolation, why)
}
