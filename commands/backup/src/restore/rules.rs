//! ACLs, quotas and teams at a restore. They come after the records, so that they do not hinder it, and before the topics open.

use std::collections::BTreeMap;

use chronik_cli::CommandError;
use chronik_cli::report::count;
use chronik_cli::transfer::cluster::{Cluster, Owner};
use chronik_cli::transfer::state::{Quota, Settings};
use chronik_client::ClientError;
use chronik_mirror::coordinator::{applies_to, left_out};
use chronik_model::{ErrorCode, IntoBTree};

use super::plan::{Plan, Planned};
use crate::args::Rules;

/// ACLs of one request, far below what an entry of the metadata log takes.
const ACLS_AT_ONCE: usize = 1_000;

/// Refuses a restore that would open a topic without the ACLs that it had, unless `--rules none` asks for that. A cluster
/// without an authorizer is open as a whole, as its operator has chosen.
pub(super) fn check(plan: &Plan<'_>, cluster: &mut Cluster) -> Result<(), CommandError> {
    let of_topic = |topic: &Planned<'_>| {
        let all = plan.snapshot.acls.iter();
        Vec::from_iter(all.filter(|it| applies_to(it, &topic.source.name)))
    };
    let is_protected = plan.topics.iter().any(|it| !of_topic(it).is_empty());
    // Another name has the ACLs of that name.
    let is_chosen = plan.options.rules.is_some() || plan.options.rename.is_some();
    let are_wanted = plan.options.topics.is_everything() && plan.was_alone();
    if !is_protected || is_chosen || are_wanted || !cluster.has_authorizer()? {
        return Ok(());
    }
    let present = cluster.acls()?.unwrap_or_default();
    let lacks = |it: &&Planned<'_>| {
        of_topic(it)
            .into_iter()
            .any(|acl| present.binary_search(acl).is_err())
    };
    plan.topics.iter().find(lacks).map_or(Ok(()), |topic| {
        Err(CommandError::Usage(format!(
            "topic {} had ACLs that this cluster lacks. Add all of the snapshot with --rules all, which may concern other topics, or do without them with --rules none",
            topic.name
        )))
    })
}

/// Unasked, rules come back only where they can touch no other topic.
fn are_wanted(plan: &Plan<'_>, cluster: &mut Cluster) -> Result<bool, CommandError> {
    let options = plan.options;
    let is_whole = options.topics.is_everything() && options.rename.is_none();
    match options.rules {
        Some(rules) => Ok(rules == Rules::All),
        None => Ok(is_whole && plan.is_alone(cluster)?),
    }
}

/// Adds the rules of the snapshot to those of the cluster. Returns notes.
pub(super) fn restore(plan: &Plan<'_>, cluster: &mut Cluster) -> Result<Vec<String>, CommandError> {
    let (snapshot, options) = (plan.snapshot, plan.options);
    if options.rules == Some(Rules::None) {
        return Ok(Vec::new());
    }
    let mut notes = snapshot.rules_missing.clone();
    if snapshot.teams.is_empty() && snapshot.acls.is_empty() && snapshot.quotas.is_empty() {
        return Ok(notes);
    }
    let are_wanted = are_wanted(plan, cluster)?;
    notes.extend(restore_teams(plan, are_wanted, cluster)?);
    if snapshot.acls.is_empty() && snapshot.quotas.is_empty() {
        return Ok(notes);
    }
    let acls = count(snapshot.acls.len(), "ACL");
    if !are_wanted {
        notes.push(format!(
            "{acls} and {} are not restored, because they may concern other topics. `--rules all` restores them",
            count(snapshot.quotas.iter().map(|it| it.values.len()).sum::<usize>(), "quota")
        ));
        return Ok(notes);
    }
    notes.extend(restore_quotas(&snapshot.quotas, cluster)?);
    // Those that deny come first. One that the cluster may refuse has a request of its own.
    let together = (snapshot.acls).chunk_by(|a, b| left_out(a).or_else(|| left_out(b)).is_none());
    for some in together.flat_map(|it| it.chunks(ACLS_AT_ONCE)) {
        match cluster.create_acls(some) {
            Ok(true) => {}
            Ok(false) => {
                notes.push(format!(
                    "{acls} not restored: this cluster has no authorizer, so everybody may use the topics"
                ));
                break;
            }
            Err(ClientError::Refused { code, .. })
                if code == Some(ErrorCode::InvalidRequest.code())
                    && let Some(note) = some.first().and_then(left_out) =>
            {
                notes.push(note);
            }
            Err(other) => return Err(other.into()),
        }
    }
    Ok(notes)
}

/// A team of the cluster's own stays. One that it refuses is a note: no record is at stake.
fn restore_teams(
    plan: &Plan<'_>,
    are_wanted: bool,
    cluster: &mut Cluster,
) -> Result<Vec<String>, CommandError> {
    let teams = &plan.snapshot.teams;
    if teams.is_empty() {
        return Ok(Vec::new());
    }
    let all = count(teams.len(), "team");
    if !are_wanted {
        return Ok(vec![format!("{all} not restored: `--rules all` does that")]);
    }
    let present = match cluster.teams() {
        Err(error @ ClientError::Refused { .. }) => {
            return Ok(vec![format!("{all} not restored: {error}")]);
        }
        present => present?,
    };
    let restore = |(name, settings): (&String, &Settings)| match present.get(name) {
        Some(own) => (own.settings != *settings)
            .then(|| format!("team {name} is not restored: this cluster has its own")),
        None => (cluster.set(Owner::Team(name), settings).err()).map(|it| it.to_string()),
    };
    Ok(teams.iter().filter_map(restore).collect())
}

/// A value of the cluster's own stays. A quota that it refuses is a note: no record is at stake.
fn restore_quotas(quotas: &[Quota], cluster: &mut Cluster) -> Result<Vec<String>, CommandError> {
    if quotas.is_empty() {
        return Ok(Vec::new());
    }
    let Ok(present) = cluster.quotas()? else {
        let note = "the quotas are not restored: this user lacks DescribeConfigs on the cluster";
        return Ok(vec![note.to_owned()]);
    };
    let present: BTreeMap<_, _> = present
        .iter()
        .map(|it| (&it.entity, &it.values))
        .into_btree();
    let mut notes = Vec::new();
    for quota in quotas {
        let mut wanted = quota.clone();
        for (key, own) in present.get(&quota.entity).copied().into_iter().flatten() {
            let old = wanted.values.remove(key);
            notes.extend(old.filter(|old| old != own).map(|old| {
                let whose = quota.title();
                format!("{key}={old} of {whose} is not restored: this cluster has {own}")
            }));
        }
        if !wanted.values.is_empty() {
            notes.extend(cluster.set_quota(&wanted).err().map(|it| it.to_string()));
        }
    }
    Ok(notes)
}
