//! The rules of teams that the metadata decides: their partitions, and the bounds of their topics.
//!
//! They hold for what a request adds or changes. A topic that is older than a bound stays as it is, and can still be changed
//! in other keys, or deleted. What a mirror or a recovery brings exists already, and is not refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::config::{Team, Teams};
use chronik_model::{ErrorCode, Principal, mutant};

use crate::controller::Context;
use crate::image::{ConfigMap, MetadataImage, TopicImage};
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

    /// The topics of a team, by name.
    pub fn topics_of<'a>(&'a self, team: &'a Team) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        use std::ops::Bound::{Included, Unbounded};
        let prefix = team.prefix();
        let from = self
            .topic_ids
            .range::<_, str>((Included(prefix), Unbounded));
        let own = from.take_while(move |(name, _)| name.as_str().starts_with(prefix));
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
        (checked.and_then(|()| team.check_bounds(value_of))).map_err(violation)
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
        let is_changed = topic.configs.get(key) != altered.get(key);
        is_changed.then(|| context.validator.topic_value(altered, key))?
    };
    team.check_bounds(value_of).map_err(violation)
}

/// Refuses teams below their level.
pub(crate) fn check_level(image: &MetadataImage) -> Result<(), RequestError> {
    let allowed = image.level().allows("a team", Teams::FORM.level());
    allowed.map_err(|why| RequestError::new(ErrorCode::InvalidConfig, why))
}

fn violation(why: String) -> RequestError {
    RequestError::new(ErrorCode::PolicyViolation, why)
}
