//! The target assignment of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{IntoBTree, TopicId};

use super::assignor::{Assignor, MemberSpec, Spec};
use super::{ConsumerChange, ConsumerGroup};
use crate::group::Step;
use crate::group::config::GroupConfig;
use crate::topics::Topics;

/// Topics by name and by regular expression.
type Subscription<'a> = (&'a BTreeSet<String>, Option<&'a str>);

impl ConsumerGroup {
    /// Computes the target assignment anew if one is due. What did not change for a member is not written.
    pub(super) fn maybe_assign(&mut self, step: &mut Step<'_>) {
        let interval_ms = step.config.times(&self.id).assignment_interval_ms;
        let Some(epoch) = self.epochs.next_target_epoch(step.now.wall_ms, interval_ms) else {
            return;
        };
        let spec = self.spec(step.topics);
        let assignor = Assignor::by_name(self.assignor_name(step.config));
        let targets = assignor.unwrap_or(Assignor::Uniform).assign(&spec);
        let mut changes = Vec::new();
        for (member, target) in spec.members.iter().zip(targets) {
            if member.previous != Some(&target) {
                let member_id = Arc::clone(&member.member_id);
                changes.push(ConsumerChange::TargetMember(member_id, Some(target)));
            }
        }
        changes.push(ConsumerChange::TargetEpoch(Some(epoch)));
        self.emit(step, changes);
        assert!(!self.epochs.is_assigning(), "the target is of this epoch");
    }

    /// Name of the assignor that it uses: the members' choice, or the first that is configured.
    pub(super) fn assignor_name<'a>(&'a self, config: &'a GroupConfig) -> &'a str {
        let default = || config.consumer_assignors.first().map(String::as_str);
        (self.preferred_assignor().or_else(default)).unwrap_or("uniform")
    }

    fn spec(&self, topics: &dyn Topics) -> Spec<'_> {
        // Members with the same subscription share one set of topics.
        let mut sets: BTreeMap<Subscription<'_>, Arc<BTreeSet<TopicId>>> = BTreeMap::new();
        let mut members = Vec::with_capacity(self.members.len());
        for (id, member) in &self.members {
            let key = (&member.metadata.topic_names, member.metadata.regex());
            let set = sets
                .entry(key)
                .or_insert_with(|| Arc::new(self.subscribed_ids(member, topics)));
            members.push(MemberSpec {
                member_id: Arc::clone(id),
                instance_id: member.metadata.instance_id.as_deref(),
                topics: Arc::clone(set),
                previous: self.epochs.targets().get(id),
            });
        }
        let ids: BTreeSet<TopicId> = sets
            .values()
            .flat_map(|set| set.iter().copied())
            .into_btree();
        let topics = ids
            .into_iter()
            .filter_map(|id| Some((id, topics.by_id(id)?.partitions)))
            .into_btree();
        Spec { members, topics }
    }
}
