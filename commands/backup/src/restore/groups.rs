//! Share groups and the settings of groups at a restore. Both are in place before the topics open.

use std::collections::BTreeMap;

use chronik_cli::CommandError::{self, Usage};
use chronik_cli::transfer::cluster::{Cluster, Listed, Owner};
use chronik_cli::transfer::state::SharePartition;
use chronik_client::ClientResult;
use chronik_model::IntoBTree;

use super::plan::Plan;
use crate::snapshot::ShareGroup;

const DELAY_KEY: &str = "chronik.share.delay.ms";
const CHOOSE: &str = "choose with --groups NAMES or --groups none";

/// Finds what speaks against restoring the share groups of a plan, or against another group in the place of one.
pub(super) fn check(
    plan: &Plan<'_>,
    existing: &BTreeMap<String, Listed>,
    cluster: &mut Cluster,
) -> Result<(), CommandError> {
    let mut others = plan.groups.iter().map(|it| &it.name);
    if let Some(name) = others.find(|name| existing.get(*name).is_some_and(|it| it.is_share)) {
        return Err(Usage(format!(
            "group {name} exists and is a share group. Delete it first, or {CHOOSE}"
        )));
    }
    let groups = &plan.share_groups;
    // A cluster that does not have share groups yet refuses this question.
    if let Some(group) = groups.first()
        && let Err(error) = cluster.share_starts(&group.name)
    {
        return Err(Usage(format!("{error}. Repair that, or {CHOOSE}")));
    }
    for group in groups {
        let (name, found) = (&group.name, existing.get(&group.name));
        if found.is_some_and(|it| !it.is_share) {
            return Err(Usage(format!(
                "group {name} exists and is no share group. Delete it first, or {CHOOSE}"
            )));
        }
        if found.is_some_and(|it| it.has_members) && !is_in_place(group, cluster)? {
            return Err(Usage(format!(
                "group {name} has members. Stop its consumers first, or {CHOOSE}"
            )));
        }
    }
    Ok(())
}

/// Sets the state of a share group that has its settings. Members may have joined since an earlier run did so. Returns notes.
pub(super) fn restore(
    group: &ShareGroup,
    cluster: &mut Cluster,
) -> Result<Vec<String>, CommandError> {
    let name = &group.name;
    match cluster.set_share_state(name, &group.partitions) {
        Err(_) if is_in_place(group, cluster)? => return Ok(Vec::new()),
        result => result?,
    }
    let (mut waiting, mut has_cancelled, mut notes) = (0_u64, false, Vec::new());
    for state in group.partitions.iter().map(SharePartition::state) {
        waiting = waiting.saturating_add(state.supplement.waiting);
        has_cancelled |= !state.supplement.cancelled.is_empty();
    }
    if (waiting > 0 || has_cancelled) && !cluster.takes_share_progress()? {
        notes.push(format!(
            "share group {name} gets its waiting and cancelled records at once, and the finished ones behind a waiting one again, as this cluster is below feature version 3. To avoid that, finish its upgrade, delete the topics and restore again"
        ));
    } else if waiting > 0
        && let Ok((own, _)) = cluster.settings(Owner::Group(name))
        && own.get(DELAY_KEY).is_none_or(|it| it == "-1")
    {
        notes.push(format!(
            "share group {name} has no delay here, so it gets its waiting records at once. Before you start its members, run: config set --group {} {DELAY_KEY}=MILLISECONDS",
            chronik_client::quoted(name)
        ));
    }
    Ok(notes)
}

/// Gives groups the settings that they had. A value of the cluster's own stays. Returns notes.
pub(super) fn restore_settings(plan: &Plan<'_>, cluster: &mut Cluster) -> Vec<String> {
    let mut notes = Vec::new();
    for (name, settings) in &plan.group_settings {
        let mut wanted = (*settings).clone();
        let owner = Owner::Group(name);
        let set = cluster.settings(owner).and_then(|(present, _)| {
            for (key, own) in present {
                notes.extend(wanted.remove(&key).filter(|old| *old != own).map(|old| {
                    format!("{key}={old} of group {name} is not restored: this cluster has {own}")
                }));
            }
            match wanted.is_empty() {
                true => Ok(()),
                false => cluster.set(owner, &wanted),
            }
        });
        // The others need not be lost with a value that this cluster does not allow.
        for (key, value) in wanted.into_iter().filter(|_| set.is_err()) {
            let alone = cluster.set(owner, &[(key.clone(), value.clone())].into_btree());
            let note = |why| format!("{key}={value} of group {name} is not restored: {why}");
            notes.extend(alone.err().map(note));
        }
    }
    notes
}

/// Whether the cluster has all start offsets of the group.
fn is_in_place(group: &ShareGroup, cluster: &mut Cluster) -> ClientResult<bool> {
    let start_of = |it: &SharePartition| (it.topic.clone(), it.partition, it.start);
    let mut present: Vec<_> = (cluster.share_starts(&group.name)?.values())
        .map(start_of)
        .collect();
    present.sort_unstable();
    let mut wanted = group.partitions.iter();
    Ok(wanted.all(|it| present.binary_search(&start_of(it)).is_ok()))
}
