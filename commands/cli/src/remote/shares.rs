//! The share groups in a bucket, and their way back into a cluster.

use std::collections::BTreeMap;

use chronik_mirror::share_state::ShareState;
use chronik_model::{IntoBTree, LeaderEpoch, Offset, TopicId, TopicPartition};
use chronik_tier::catalog::{ShareStates, StoredShare};
use chronik_tier::inspect;

use super::bucket::Bucket;
use super::groups::{ByPartition, objects};
use super::partition_of;
use super::plan::Plan;
use crate::error::CommandError::{self, Usage};
use crate::transfer::cluster::Cluster;
use crate::transfer::state::SharePartition;

/// By group, where it stands in each partition of the topics that it has read.
#[derive(Debug)]
pub(super) struct Shares(BTreeMap<String, ByPartition<ShareState>>);

/// The states of one group by topic and partition.
type Stored = BTreeMap<TopicId, BTreeMap<TopicPartition, StoredShare>>;

impl Shares {
    /// Reads the states in the topics of a plan. Objects that can not be read are added to `faults`.
    pub(super) fn read(
        bucket: &Bucket,
        plan: &Plan,
        faults: &mut Vec<String>,
    ) -> Result<Self, CommandError> {
        let mut all: Vec<ShareStates> = objects(bucket, faults)?;
        // The latest counts. A state is in two objects after a recovery into another number of coordinators.
        all.sort_unstable_by_key(|it| it.written_ms);
        let mut groups = BTreeMap::<String, Stored>::new();
        for it in all.into_iter().flat_map(|it| it.states.0) {
            let topics = groups.entry(it.group.clone()).or_default();
            topics
                .entry(it.partition.topic_id)
                .or_default()
                .insert(it.partition, it);
        }
        let mut shares = BTreeMap::new();
        for (group, stored) in groups {
            shares.insert(group, states_of(bucket, plan, &stored)?);
        }
        shares.retain(|_, states| !states.is_empty());
        Ok(Self(shares))
    }

    /// Refuses what would let a group skip jobs, or run them early.
    pub(super) fn check(&self, cluster: &mut Cluster, plan: &Plan) -> Result<(), CommandError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let present = cluster.all_groups()?;
        for (group, states) in &self.0 {
            cluster.check_share_forms(group, states.values().filter_map(ShareState::form))?;
            let mut new = plan.topics.iter().filter(|(_, exists)| !exists);
            let is_needed = new.any(|(topic, _)| states.contains_key(&(topic.name.clone(), 0)));
            match present.get(group).filter(|_| is_needed) {
                Some(it) if !it.is_share => {
                    return Err(Usage(format!(
                        "group {group} exists and is no share group. Delete it first"
                    )));
                }
                Some(it) if it.has_members => {
                    return Err(Usage(format!(
                        "share group {group} has members, who would skip its jobs. Stop them first"
                    )));
                }
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Sets the states that the cluster's groups lack, cut to `ends`. Returns how many groups got some. The leader of a log
    /// that was replaced cuts a state of the cluster's own.
    pub(super) fn restore(
        &self,
        cluster: &mut Cluster,
        ends: &ByPartition<i64>,
    ) -> Result<usize, CommandError> {
        if self.0.is_empty() {
            return Ok(0);
        }
        let (mut restored, present) = (0, cluster.all_groups()?);
        for (group, states) in &self.0 {
            let own = match present.get(group) {
                Some(it) if it.is_share => cluster.share_starts(group)?,
                Some(_) => continue,
                None => BTreeMap::new(),
            };
            let started = own.into_values().filter(|it| it.start >= 0);
            let own: ByPartition<i64> = started
                .map(|it| ((it.topic, it.partition), it.start))
                .into_btree();
            let lacking = states.iter().filter(|it| !own.contains_key(it.0));
            let wanted = Vec::from_iter(lacking.filter_map(|(key, state)| {
                let (mut position, mut state) =
                    (SharePartition::at(key.0.clone(), key.1, 0), state.clone());
                state.cut(Offset(*ends.get(key)?));
                position.set_state(&state);
                Some(position)
            }));
            cluster.set_share_state(group, &wanted)?;
            restored += usize::from(!wanted.is_empty());
        }
        Ok(restored)
    }
}

/// In a partition without a state the group begins at offset 0: its coordinator may not have written it yet.
fn states_of(
    bucket: &Bucket,
    plan: &Plan,
    stored: &Stored,
) -> Result<ByPartition<ShareState>, CommandError> {
    let mut states = ByPartition::new();
    let topics = plan
        .topics
        .iter()
        .map(|it| &it.0)
        .chain(plan.attached.iter().map(|it| &it.0));
    for (topic, known) in topics.filter_map(|it| Some((it, stored.get(&it.id)?))) {
        for (index, (_, head)) in (0..).zip(&topic.partitions) {
            let partition = partition_of(topic.id, index);
            let found = known.get(&partition);
            let state =
                found.and_then(|it| ShareState::decode(it.start.max(Offset::ZERO), &it.progress));
            let mut state = state.unwrap_or_default();
            // The log may have lost records since the state was written, and no member has fetched to notice that.
            let written = found.map_or(LeaderEpoch::NONE, |it| it.written_epoch);
            if let Some(head) =
                head.filter(|it| it.has_records() && (0..it.last_epoch.0).contains(&written.0))
            {
                let epochs = match bucket.run(|patience| inspect::base(partition, head, patience)) {
                    Ok(base) => base.epochs.0,
                    Err(failure) => bucket.fault(&failure).map(|_| Vec::new())?,
                };
                state.cut(
                    epochs
                        .iter()
                        .find(|it| it.0 > written)
                        .map_or(Offset::ZERO, |it| it.1),
                );
            }
            states.insert((topic.name.clone(), index), state);
        }
    }
    Ok(states)
}
