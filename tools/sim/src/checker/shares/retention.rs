//! Retention takes no job of a group with a delay before it has been due for the whole `retention.ms`.

use chronik_model::Mono;

use super::locks::Queue;
use super::{Scene, Shares};
use crate::checker::Rule;
use crate::history::Place;

impl Shares {
    /// The world's word on the log start of a partition without `retention.ms`, before [`Self::sees`] gets it.
    pub(in crate::checker) fn keeps_for_ever(&mut self, place: Place, start: i64) {
        let before = self.context.sights.get(&place).map_or(start, |it| it.start);
        if start <= before || !self.outcome.is_trimmed_by_retention_only(place) {
            return;
        }
        let mut queues = self.queues.iter().filter(|(key, _)| key.1 == place);
        let lost = queues.find_map(|(&(group, _), queue)| {
            let scene = self.context.scene(group, place)?;
            let since = queue.held_since(&scene)?;
            let offset = (before..start).find(|it| self.is_needed(queue, &scene, since, *it))?;
            let name = self.name(group, place);
            Some(format!(
                "{name}: retention has taken {offset}, which is not finished"
            ))
        });
        if self.outcome.broken.is_none() {
            self.outcome.broken = lost.map(|it| (Rule::Unfinished, it));
        }
    }

    /// Whether the record came when the group was reading, and nothing can have ended it.
    fn is_needed(&self, queue: &Queue, scene: &Scene<'_>, since: Mono, offset: i64) -> bool {
        let record = queue.records.get(&offset);
        let is_kept = !scene.group.has_dead_letters && self.outcome.keeps_given_up == Some(true);
        let may_be_exhausted = record.is_some() || !queue.lost.is_empty();
        scene.sight.committed(offset).is_some_and(|at| since < at)
            && record.is_none_or(|it| it.finishes.is_empty())
            && (is_kept || !may_be_exhausted)
            && !queue.may_be_cancelled(offset)
    }
}

impl Queue {
    /// The time of its first delivery, if the group has had a delay and the same offsets ever since.
    fn held_since(&self, scene: &Scene<'_>) -> Option<Mono> {
        let firsts = self.records.values().filter_map(|it| it.deliveries.first());
        let since = firsts.map(|it| it.at).min()?;
        let has_delay = (scene.sight.timeline).has_kept_delay(scene.group.number, since);
        (has_delay && scene.is_durable && scene.changes.is_empty()).then_some(since)
    }
}
