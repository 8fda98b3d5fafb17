//! The group epoch, the target for it, and the steps of a member towards that target.

use std::sync::Arc;

use chronik_model::streams::Topology;
use chronik_streams::{Candidate, Layout, Tasks, assign, used_topics};

use super::StreamsGroup;
use super::record::{Basis, StreamsChange};
use crate::group::Step;
use crate::group::epochs::metadata_hash::metadata_hash;
use crate::topics::Topics;

/// Why a target that is due is not computed yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delay {
    /// The setting that asks for it.
    pub(super) setting: &'static str,
    /// At least 1.
    pub(super) left_ms: i32,
}

/// A topology on the topics of this moment.
pub(super) fn layout_of(topology: &Topology, topics: &dyn Topics) -> Layout {
    Layout::new(topology, &|name| Some(topics.by_name(name)?.partitions))
}

impl StreamsGroup {
    /// Computes the layout anew if the topology or one of its topics has changed.
    pub(super) fn refresh_layout(&mut self, topics: &dyn Topics) {
        let may_differ = self.epochs.note_topics(topics) || self.layout_hash.is_none();
        let Some(topology) = self.topology.as_ref().filter(|_| may_differ) else {
            return;
        };
        let hash = metadata_hash(used_topics(topology).into_iter(), topics);
        if self.layout_hash.replace(hash) != Some(hash) {
            (self.layout, self.endpoints) = (layout_of(topology, topics), None);
        }
    }

    /// The group epoch grows if `bump` says so, or if the topics or the settings have changed.
    pub(super) fn refresh_epoch(&mut self, step: &mut Step<'_>, bump: bool) {
        self.refresh_layout(step.topics);
        let ready = self
            .topology
            .as_ref()
            .filter(|_| self.layout.trouble.is_none());
        let basis = Basis {
            ready_topology: ready.map(|topology| topology.epoch),
            standbys: step.config.streams(&self.id).standby_replicas,
        };
        let hash = self.layout_hash.unwrap_or_default();
        let next = self
            .epochs
            .next_group_epoch(bump || basis != self.basis, hash);
        self.emit(
            step,
            next.map(|epoch| StreamsChange::Epoch(Some((epoch, basis)))),
        );
    }

    /// Computes the target anew if one is due. What has not changed for a member is not written.
    pub(super) fn maybe_assign(&mut self, step: &mut Step<'_>) -> Option<Delay> {
        let now = step.now;
        if let Some(until) = self.gathers_until.filter(|until| now.mono < *until) {
            let left_ms = until.since(now.mono).as_micros().div_ceil(1_000).max(1);
            let left_ms = i32::try_from(left_ms).unwrap_or(i32::MAX);
            return Some(Delay {
                setting: "streams.initial.rebalance.delay.ms",
                left_ms,
            });
        }
        let interval_ms = step.config.streams(&self.id).times.assignment_interval_ms;
        let Some(epoch) = self.epochs.next_target_epoch(now.wall_ms, interval_ms) else {
            let passed_ms = now.wall_ms.saturating_sub(self.epochs.assigned_ms());
            let left_ms = interval_ms.saturating_sub(i32::try_from(passed_ms).unwrap_or(0));
            let delay = Delay {
                setting: "streams.assignment.interval.ms",
                left_ms,
            };
            return self.epochs.is_assigning().then_some(delay);
        };
        let (before, none) = (self.epochs.targets(), Tasks::new());
        let candidates = self.members.iter().map(|(id, member)| Candidate {
            process_id: &member.metadata.process_id,
            previous: before.get(id).unwrap_or(&none),
            offsets: &member.offsets,
        });
        let standbys = usize::try_from(self.basis.standbys).unwrap_or(0);
        let targets = assign(&self.layout, &candidates.collect::<Vec<_>>(), standbys);
        let changed =
            (self.members.keys().zip(targets)).filter(|(id, it)| before.get(*id) != Some(it));
        let changes =
            changed.map(|(id, target)| StreamsChange::Target(Arc::clone(id), Some(target)));
        let changes: Vec<_> = changes
            .chain([StreamsChange::TargetEpoch(Some(epoch))])
            .collect();
        self.emit(step, changes);
        None
    }

    /// The member goes one step towards its target. Returns whether its assigned tasks have changed.
    pub(super) fn reconcile(
        &mut self,
        step: &mut Step<'_>,
        member_id: &Arc<str>,
        reported: Option<&Tasks>,
    ) -> bool {
        let (member, none) = (&self.members[member_id], Tasks::new());
        let target = self.epochs.targets().get(member_id).unwrap_or(&none);
        let next = member
            .current
            .next((self.target_epoch(), target), reported, |task, role| {
                self.is_free((member_id, &member.metadata.process_id), task, role)
            });
        let Some(next) = next else {
            return false;
        };
        let has_changed = next.assigned != member.current.assigned;
        self.emit(
            step,
            [StreamsChange::Current(Arc::clone(member_id), Some(next))],
        );
        self.restart_revocation(step, member_id);
        has_changed
    }
}
