//! Members come, change and go, and the group epoch grows with that.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree, Pattern, mutant};

use super::heartbeat::Admission;
use super::reconcile::{Goal, reconcile};
use super::record::ResolvedRegex;
use super::validate::check_size;
use super::{ConsumerChange, ConsumerGroup, MemberMetadata, MemberState, Refusal, Target};
use crate::group::Step;
use crate::group::epochs::heartbeat::MemberTimer;
use crate::group::epochs::metadata_hash::metadata_hash;
use crate::group::request::TopicAssignment;

/// Topics that are made one after the other are not all matched at once: as many ms pass between two
/// looks at all topics.
const REGEX_REFRESH_MIN_INTERVAL_MS: i64 = 1_000;

impl ConsumerGroup {
    /// Brings what the member says of itself up to date, and the group with it. Returns whether the member
    /// subscribes to something else now.
    ///
    /// # Errors
    /// What it says is too much to be written down. Nothing has changed then.
    pub(super) fn update_member(
        &mut self,
        step: &mut Step<'_>,
        admission: &Admission,
        metadata: MemberMetadata,
    ) -> Result<bool, Refusal> {
        let before = &admission.before.metadata;
        let regex_changed = metadata.regex() != before.regex();
        let subscription_changed = regex_changed || metadata.topic_names != before.topic_names;
        let is_changed = metadata != *before;
        let change = (is_changed || admission.is_new).then(|| {
            ConsumerChange::Member(Arc::clone(&admission.member_id), Some(Box::new(metadata)))
        });
        if let Some(change) = change.as_ref().filter(|_| is_changed) {
            check_size(step, &self.id, change)?;
        }
        if let Some(former) = &admission.replaces {
            self.replace_static_member(step, former, admission);
        }
        self.emit(step, change);
        if regex_changed {
            self.drop_unused_regexes(step);
        }
        let matches_changed = self.refresh_regexes(step);
        let bump = admission.is_new || subscription_changed || matches_changed;
        self.refresh_epoch(step, bump);
        Ok(subscription_changed)
    }

    /// A new member takes over from `former`, whose instance id it has: what that was to own, and
    /// what it did own.
    fn replace_static_member(&mut self, step: &mut Step<'_>, former: &Arc<str>, new: &Admission) {
        let target = self.epochs.targets().get(former).cloned();
        self.emit(step, removal(former));
        let id = || Arc::clone(&new.member_id);
        let changes = [
            ConsumerChange::Member(id(), Some(Box::new(new.before.metadata.clone()))),
            ConsumerChange::TargetMember(id(), Some(target.unwrap_or_default())),
            ConsumerChange::CurrentMember(id(), Some(new.before.current.clone())),
        ];
        self.emit(step, changes);
    }

    /// Removes members at once: they left, or were not heard of. Without its last member of the
    /// consumer protocol, the group becomes a classic one where that is allowed.
    pub(super) fn fence_members(&mut self, step: &mut Step<'_>, leaving: BTreeSet<Arc<str>>) {
        if leaving.is_empty() {
            return;
        }
        let is_member = |id: &Arc<str>| self.members.contains_key(id);
        debug_assert!(leaving.iter().all(is_member), "only members leave");
        let remaining = self.members.len() - leaving.len();
        if remaining > 0
            && self.may_downgrade(step.config, &leaving, remaining)
            && self.downgrade(step, &leaving, true)
        {
            return;
        }
        for member_id in &leaving {
            self.emit(step, removal(member_id));
        }
        assert_eq!(self.members.len(), remaining, "the others stay");
        self.drop_unused_regexes(step);
        self.refresh_epoch(step, true);
    }

    fn drop_unused_regexes(&mut self, step: &mut Step<'_>) {
        let used: BTreeSet<&str> = self.used_regexes();
        let unused: Vec<Arc<str>> = self
            .regexes
            .keys()
            .filter(|regex| !used.contains(&***regex))
            .cloned()
            .collect();
        let removals = unused
            .into_iter()
            .map(|regex| ConsumerChange::Regex(regex, None));
        self.emit(step, removals);
    }

    /// Resolves regular expressions that are new, and all of them where topics changed or it was
    /// long ago. Whether any matches other topics now.
    fn refresh_regexes(&mut self, step: &mut Step<'_>) -> bool {
        let version = step.topics.version();
        let interval_ms = step.config.regex_refresh_interval_ms;
        let used = self.used_regexes();
        if used.is_empty() {
            return false;
        }
        let all = self.regexes_seen.is_none_or(|(seen, at)| {
            let now = step.now.mono;
            let is_new = seen != version && now >= at.plus_ms(REGEX_REFRESH_MIN_INTERVAL_MS);
            is_new || now >= at.plus_ms(i64::from(interval_ms))
        });
        let due = used
            .into_iter()
            .filter(|regex| all || !self.regexes.contains_key(*regex));
        let due: Vec<Arc<str>> = due.map(Arc::from).collect();
        if all {
            self.regexes_seen = Some((version, step.now.mono));
        }
        let mut changed = false;
        for regex in due {
            changed |= self.resolve_regex(step, regex);
        }
        changed
    }

    fn resolve_regex(&mut self, step: &mut Step<'_>, regex: Arc<str>) -> bool {
        let mut topics = BTreeSet::new();
        // Only a log of another broker can hold what does not compile here; it matches nothing.
        if let Ok(pattern) = Pattern::new(&regex) {
            // Internal topics are matched like others, as in Kafka.
            step.topics.for_each(&mut |topic| {
                topics.extend(pattern.matches(topic.name).then(|| topic.name.to_owned()));
            });
        }
        let known = self.regexes.get(&regex);
        if known.is_some_and(|known| known.topics == topics) {
            return false;
        }
        let changed = known.is_some() || !topics.is_empty();
        let resolved = ResolvedRegex {
            topics,
            version: step.topics.version(),
            timestamp_ms: step.now.wall_ms,
        };
        let change = ConsumerChange::Regex(regex, Some(resolved));
        self.emit(step, [change]);
        changed
    }

    /// The group epoch grows if `bump` says so, or if subscribed topics changed.
    fn refresh_epoch(&mut self, step: &mut Step<'_>, bump: bool) {
        if !self.epochs.note_topics(step.topics) && !bump {
            return;
        }
        let hash = metadata_hash(self.subscribed_names(), step.topics);
        if let Some(epoch) = self.epochs.next_group_epoch(bump, hash) {
            self.emit(step, [ConsumerChange::Epoch(Some(epoch))]);
        }
        if self.has_partition_metadata {
            self.emit(step, [ConsumerChange::PartitionMetadata(None)]);
        }
    }

    /// The member goes one step towards its target.
    pub(super) fn reconcile_member(
        &mut self,
        step: &mut Step<'_>,
        member_id: &Arc<str>,
        subscription_changed: bool,
        reported: Option<&[TopicAssignment]>,
    ) -> Result<(), Refusal> {
        let member = self.member(member_id);
        let target_epoch = self.epochs.target_epoch();
        if !subscription_changed && member.current.is_reconciled_to(target_epoch) {
            return Ok(());
        }
        let nothing = Target::new();
        let goal = Goal {
            target_epoch,
            target: self.epochs.targets().get(member_id).unwrap_or(&nothing),
            subscribed: &self.subscribed_ids(member, step.topics),
            subscription_changed,
            reported,
        };
        let next = reconcile(&member.current, goal, |topic, partition| {
            self.is_owned(topic, partition)
        });
        let next = next.map_err(|_unknown| {
            Refusal::new(
                ErrorCode::FencedMemberEpoch,
                "The consumer group member is in a unknown state. The member must abandon all its \
                 partitions and rejoin.",
            )
        })?;
        if next == member.current {
            return Ok(());
        }
        let may_hold =
            |(topic, index)| member.current.holds(topic, index) || !self.is_owned(topic, index);
        debug_assert!(
            next.held().all(may_hold) || mutant!(HandedOutBeforeRevoked),
            "a partition would have two owners"
        );
        let key = MemberTimer::Rebalance.key(&self.id, member_id);
        if next.state == MemberState::UnrevokedPartitions && !member.uses_classic_protocol() {
            step.set_timer(key, member.metadata.rebalance_timeout_ms);
        } else {
            step.timers.cancel(&key);
        }
        let change = ConsumerChange::CurrentMember(Arc::clone(member_id), Some(next));
        self.emit(step, [change]);
        Ok(())
    }

    /// Regular expressions that members subscribe by.
    fn used_regexes(&self) -> BTreeSet<&str> {
        let members = self.members.values();
        members
            .filter_map(|member| member.metadata.regex())
            .into_btree()
    }
}

/// What removes a member, in the order that replaying asks for.
fn removal(member_id: &Arc<str>) -> [ConsumerChange; 3] {
    let id = || Arc::clone(member_id);
    [
        ConsumerChange::CurrentMember(id(), None),
        ConsumerChange::TargetMember(id(), None),
        ConsumerChange::Member(id(), None),
    ]
}
