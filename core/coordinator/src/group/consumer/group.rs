//! The state of a consumer group, and how records change it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{IntoBTree, Mono, TopicId};
use rustc_hash::FxHashMap;

use super::member::{CurrentAssignment, Member};
use super::record::{ConsumerChange, ResolvedRegex};
use crate::group::epochs::heartbeat::LEAVE_EPOCH;
use crate::group::epochs::{Epochs, Target};
use crate::group::{Step, Timers, most_voted};
use crate::topics::Topics;

/// A group of the consumer protocol.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    pub(super) id: Arc<str>,
    pub(super) epochs: Epochs<Target>,
    /// A record of a broker before Kafka 4.1 is there, and to be removed.
    pub(super) has_partition_metadata: bool,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// Member ids by group instance id.
    pub(super) static_members: BTreeMap<String, Arc<str>>,
    pub(super) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    /// The version of the topics that all regular expressions were matched against, and when. It is not stored.
    pub(super) regexes_seen: Option<(i64, Mono)>,
    /// How many members and regular expressions subscribe to a topic.
    pub(super) subscriptions: BTreeMap<String, usize>,
    /// Who owns a partition, or still has to give it back.
    pub(super) owners: FxHashMap<(TopicId, i32), Arc<str>>,
}

impl ConsumerGroup {
    /// A group of which no record was seen yet.
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    /// Emits records of this group, and takes them in.
    pub(super) fn emit(
        &mut self,
        step: &mut Step<'_>,
        changes: impl IntoIterator<Item = ConsumerChange>,
    ) {
        for change in changes {
            step.out.emit(&self.id, change.encode(&self.id));
            self.apply(change, step.now.wall_ms, step.timers);
        }
    }

    /// Takes in what a record says that was written at that time, in ms. The tombstone of the group itself is the caller's
    /// to act upon.
    pub(crate) fn apply(&mut self, change: ConsumerChange, written_ms: i64, timers: &mut Timers) {
        match change {
            ConsumerChange::Epoch(value) => self.epochs.set_group_epoch(value, written_ms),
            ConsumerChange::PartitionMetadata(value) => {
                self.has_partition_metadata = value.is_some();
            }
            ConsumerChange::Member(id, Some(metadata)) => {
                let mut member = self.take_member(&id).unwrap_or_default();
                member.metadata = *metadata;
                self.put_member(id, member);
            }
            ConsumerChange::Member(id, None) => {
                self.cancel_timers_of(&id, timers);
                self.take_member(&id);
            }
            ConsumerChange::TargetEpoch(value) => self.epochs.set_target_epoch(value),
            ConsumerChange::TargetMember(id, value) => self.epochs.set_target(id, value),
            ConsumerChange::CurrentMember(id, Some(current)) => {
                let mut member = self.take_member(&id).unwrap_or_default();
                member.current = current;
                self.put_member(id, member);
            }
            ConsumerChange::CurrentMember(id, None) => self.give_up_all(id),
            ConsumerChange::Regex(regex, value) => self.set_regex(regex, value),
        }
    }

    /// The first of the records that remove a member: it owns nothing any more.
    fn give_up_all(&mut self, id: Arc<str>) {
        if let Some(mut member) = self.take_member(&id) {
            member.current = CurrentAssignment {
                epoch: LEAVE_EPOCH,
                previous_epoch: LEAVE_EPOCH,
                ..CurrentAssignment::default()
            };
            self.put_member(id, member);
        }
    }

    fn take_member(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        for name in &member.metadata.topic_names {
            discount(&mut self.subscriptions, name);
        }
        if let Some(instance_id) = &member.metadata.instance_id
            && self
                .static_members
                .get(instance_id)
                .is_some_and(|holder| **holder == *id)
        {
            self.static_members.remove(instance_id);
        }
        for partition in member.current.held() {
            if self
                .owners
                .get(&partition)
                .is_some_and(|owner| **owner == *id)
            {
                self.owners.remove(&partition);
            }
        }
        Some(member)
    }

    fn put_member(&mut self, id: Arc<str>, member: Member) {
        for name in &member.metadata.topic_names {
            *self.subscriptions.entry(name.clone()).or_default() += 1;
        }
        if let Some(instance_id) = &member.metadata.instance_id {
            self.static_members
                .insert(instance_id.clone(), Arc::clone(&id));
        }
        for partition in member.current.held() {
            self.owners.insert(partition, Arc::clone(&id));
        }
        let before = self.members.insert(id, member);
        assert!(before.is_none(), "a member would be counted twice");
    }

    fn set_regex(&mut self, regex: Arc<str>, value: Option<ResolvedRegex>) {
        for name in value.iter().flat_map(|resolved| &resolved.topics) {
            *self.subscriptions.entry(name.clone()).or_default() += 1;
        }
        let before = match value {
            Some(resolved) => self.regexes.insert(regex, resolved),
            None => self.regexes.remove(&regex),
        };
        for name in before.iter().flat_map(|resolved| &resolved.topics) {
            discount(&mut self.subscriptions, name);
        }
    }

    /// A member that the caller has found or added in this step.
    pub(super) fn member(&self, member_id: &str) -> &Member {
        self.members.get(member_id).expect("it was found or added")
    }

    /// Names of all topics that members subscribe to, whether they exist or not.
    pub(super) fn subscribed_names(&self) -> impl Iterator<Item = &str> {
        self.subscriptions.keys().map(String::as_str)
    }

    /// Whether any member owns that partition or has yet to give it back.
    pub(super) fn is_owned(&self, topic: TopicId, partition: i32) -> bool {
        self.owners.contains_key(&(topic, partition))
    }

    /// Topics that exist and that a member of this metadata subscribes to. A regular expression that
    /// is not resolved matches none.
    pub(super) fn subscribed_ids(&self, member: &Member, topics: &dyn Topics) -> BTreeSet<TopicId> {
        let regex = member
            .metadata
            .regex()
            .and_then(|regex| self.regexes.get(regex));
        let names = member.metadata.topic_names.iter();
        names
            .chain(regex.into_iter().flat_map(|resolved| &resolved.topics))
            .filter_map(|name| topics.by_name(name).map(|topic| topic.id))
            .into_btree()
    }

    /// The assignor that most members vote for, the first by name where votes are equal.
    pub(super) fn preferred_assignor(&self) -> Option<&str> {
        let members = self.members.values();
        most_voted(members.filter_map(|member| member.metadata.assignor.as_deref()))
    }

    /// Whether a member that waits for partitions still has to.
    pub(super) fn waits_for_others(&self, member_id: &str) -> bool {
        let assigned = self
            .members
            .get(member_id)
            .map(|member| &member.current.assigned);
        let has = |topic: &TopicId, partition: &i32| {
            assigned
                .and_then(|assigned| assigned.get(topic))
                .is_some_and(|partitions| partitions.contains_key(partition))
        };
        let target = self.epochs.targets().get(member_id);
        target.into_iter().flatten().any(|(topic, partitions)| {
            let mut partitions = partitions.iter();
            partitions.any(|p| !has(topic, p) && self.is_owned(*topic, *p))
        })
    }

    /// What removes all of the group but its offsets, in the order that Kafka writes it.
    pub(super) fn removals(&self) -> Vec<ConsumerChange> {
        let ids = || self.members.keys().cloned();
        let targets = self
            .epochs
            .targets()
            .keys()
            .filter(|id| !self.members.contains_key(*id));
        let mut changes = Vec::new();
        changes.extend(ids().map(|id| ConsumerChange::CurrentMember(id, None)));
        changes.extend(
            ids()
                .chain(targets.cloned())
                .map(|id| ConsumerChange::TargetMember(id, None)),
        );
        changes.push(ConsumerChange::TargetEpoch(None));
        changes.extend(ids().map(|id| ConsumerChange::Member(id, None)));
        let regexes = self.regexes.keys().cloned();
        changes.extend(regexes.map(|regex| ConsumerChange::Regex(regex, None)));
        changes.push(ConsumerChange::PartitionMetadata(None));
        changes.push(ConsumerChange::Epoch(None));
        changes
    }
}

fn discount(counts: &mut BTreeMap<String, usize>, name: &str) {
    let count = counts.get_mut(name).expect("it was counted");
    *count -= 1;
    if *count == 0 {
        counts.remove(name);
    }
}
