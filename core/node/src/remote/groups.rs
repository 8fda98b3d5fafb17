//! The committed offsets and share-partitions that this node coordinates go to the bucket, one coordinator at a time, if they changed.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_messages::{GroupsPage, Leadership, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TierInput};
use chronik_model::{Form, Mono};
use chronik_tier::catalog::{GroupOffsets, ShareStates};
use chronik_tier::format::Many;
use chronik_tier::groups::{Fingerprint, write};
use chronik_tier::{Failure, Input, Job};

use super::context::{Context, Owner};

/// The time between two looks at a coordinator, unless `chronik.remote.upload.ms` is shorter.
const LONGEST_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct Groups {
    coordinators: BTreeMap<Leadership, Coordinator>,
    work: Option<(Leadership, Work)>,
    failure: Option<String>,
}

#[derive(Debug)]
struct Coordinator {
    /// It is looked at in every task interval. A share group that a recovery does not know of would skip its jobs.
    has_shares: bool,
    due: Mono,
    written: Option<Fingerprint>,
}

#[derive(Debug)]
enum Work {
    /// The shard gives the groups page by page, so that no step of it is long. It began at this time, in ms since 1970.
    Collecting(GroupsPage, i64),
    Writing(Job<Result<Fingerprint, Failure>>),
}

impl Groups {
    /// Finds the partitions of `__consumer_offsets` and `__share_group_state` that this node leads.
    pub(super) fn look(&mut self, cx: &mut Context<'_>) {
        let (view, mut known) = (cx.view, std::mem::take(&mut self.coordinators));
        for (name, has_shares) in [(OFFSETS_TOPIC, false), (SHARE_STATE_TOPIC, true)] {
            let is_allowed =
                !has_shares || view.image.level() >= Form::Field("share states").level();
            let topic = view.image.topic_by_name(name);
            let Some(topic) =
                topic.filter(|_| cx.shared.is_admitted && view.is_current && is_allowed)
            else {
                continue;
            };
            let partitions = topic.identities().zip(topic.partitions.iter());
            for (partition, state) in partitions.filter(|it| it.1.leader == Some(view.node_id)) {
                let epoch = state.leader_epoch;
                let leadership = Leadership { partition, epoch };
                let coordinator = known.remove(&leadership).unwrap_or_else(|| Coordinator {
                    has_shares,
                    due: cx.spread(cx.interval()),
                    written: None,
                });
                self.coordinators.insert(leadership, coordinator);
            }
        }
        self.failure.take_if(|_| self.coordinators.is_empty());
    }

    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        if !cx.shared.is_admitted {
            self.coordinators.clear();
            if self.work.take().is_some() {
                cx.disown(Owner::Groups);
            }
        }
        if self.work.is_some() {
            return;
        }
        let first = self.coordinators.iter_mut().min_by_key(|it| it.1.due);
        let Some((leadership, coordinator)) = first.filter(|it| it.1.due <= cx.now.mono) else {
            return;
        };
        let upload = Duration::from_millis(cx.view.broker.remote.upload_ms.unsigned_abs());
        coordinator.due = cx.spread(match coordinator.has_shares {
            true => cx.interval(),
            false => upload.min(LONGEST_INTERVAL).max(cx.interval()),
        });
        self.work = Some((
            *leadership,
            Work::Collecting(GroupsPage::default(), cx.now.wall_ms),
        ));
        cx.tell_shard_of(leadership.partition, TierInput::Groups(*leadership, None));
    }

    pub(super) fn collected(
        &mut self,
        leadership: Leadership,
        page: Option<GroupsPage>,
        cx: &mut Context<'_>,
    ) {
        let is_its = |it: &mut (Leadership, Work)| {
            it.0 == leadership && matches!(it.1, Work::Collecting(..))
        };
        let Some((_, Work::Collecting(mut all, written_ms))) = self.work.take_if(is_its) else {
            return;
        };
        let Some(coordinator) = self.coordinators.get_mut(&leadership) else {
            return;
        };
        let Some(GroupsPage {
            groups,
            shares,
            after,
        }) = page
        else {
            // It is still loading.
            return coordinator.due = cx.spread(cx.interval());
        };
        all.groups.extend(groups);
        all.shares.extend(shares);
        if after.is_some() {
            self.work = Some((leadership, Work::Collecting(all, written_ms)));
            return cx.tell_shard_of(leadership.partition, TierInput::Groups(leadership, after));
        }
        let writer = (leadership.partition.partition, leadership.epoch);
        let retry_policy = cx.shared.config.retry_policy;
        let (groups, states, written) = (Many(all.groups), Many(all.shares), coordinator.written);
        let job = match coordinator.has_shares {
            true => write(
                writer,
                ShareStates { written_ms, states },
                written,
                retry_policy,
            ),
            false => write(
                writer,
                GroupOffsets { written_ms, groups },
                written,
                retry_policy,
            ),
        };
        self.work = Some((leadership, Work::Writing(job)));
        self.step(Input::Time, cx);
    }

    pub(super) fn step(&mut self, input: Input, cx: &mut Context<'_>) {
        let Some((leadership, Work::Writing(job))) = &mut self.work else {
            return;
        };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Groups);
        let Some(result) = result else { return };
        let failure = result.as_ref().err();
        self.failure = failure.map(|it| format!("offsets of groups are not uploaded: {it}"));
        if let Some(line) = &self.failure {
            cx.warn(line);
        }
        if let Some(coordinator) = self.coordinators.get_mut(leadership) {
            // A write that has failed may have damaged the object.
            coordinator.written = result.ok();
            if coordinator.written.is_none() {
                coordinator.due = cx.spread(cx.interval());
            }
        }
        self.work = None;
        cx.disown(Owner::Groups);
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        match &self.work {
            Some((_, Work::Collecting(..))) => None,
            Some((_, Work::Writing(job))) => job.deadline(),
            None => self.coordinators.values().map(|it| it.due).min(),
        }
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }
}
