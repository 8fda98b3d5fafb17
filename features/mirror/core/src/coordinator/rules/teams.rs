//! Teams. Their ACLs follow like any others.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls::{self, ConfigResource};
use chronik_model::{ErrorCode, IntoBTree};

use super::digest;
use crate::coordinator::{Attempt, MirrorCoordinator, State};
use crate::runtime::{Cluster, Failure, Target};

type Settings = BTreeMap<String, String>;

pub(super) async fn follow(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    let wanted = match read(&mirror.source).await {
        Ok(teams) => teams,
        // Only Chronik has teams. The note about quotas names the permission.
        Err(
            Failure::Unsupported(_)
            | Failure::Refused(
                ErrorCode::UnsupportedVersion | ErrorCode::ClusterAuthorizationFailed,
                _,
            ),
        ) => return Ok(Vec::new()),
        Err(failure) => return Err(failure.into()),
    };
    if wanted.is_empty() && mirror.stored().document.state.teams.is_empty() {
        return Ok(Vec::new());
    }
    let present = read(&mirror.here).await?;
    let claim = |state: &mut State| {
        let new = wanted.keys().filter(|it| !present.contains_key(*it));
        state.teams.extend(new.map(digest));
        Ok(Vec::new())
    };
    mirror.change(claim).await?;
    let (stored, mut notes, none) = (mirror.stored(), Vec::new(), Settings::new());
    let mut kept: BTreeSet<_> = wanted.keys().map(digest).into_btree();
    // Those that go come first, as a new one may have their prefix.
    let gone = present.keys().filter(|it| !wanted.contains_key(*it));
    for name in gone.chain(wanted.keys()) {
        let [old, new] = [&present, &wanted].map(|it| it.get(name).unwrap_or(&none));
        if old == new {
            continue;
        }
        if !stored.document.state.teams.contains(&digest(name)) {
            let note = || format!("team {name} is not copied: this cluster has its own");
            notes.extend((!new.is_empty()).then(note));
        } else if let Err(failure) = alter(&mirror.here, name, old, new).await {
            kept.insert(digest(name));
            notes.push(failure.into());
        }
    }
    let release = |state: &mut State| {
        state.teams.retain(|it| kept.contains(it));
        Ok(Vec::new())
    };
    mirror.change(release).await?;
    Ok(notes)
}

async fn read(cluster: &Cluster) -> Result<BTreeMap<String, Settings>, Failure> {
    let what = "read the teams";
    let call = calls::list_config_resources(ConfigResource::Team);
    let names = cluster.call(&Target::Any, &call).await?;
    let names = names.map_err(|it| Failure::refused(it.code, what))?;
    let mut all = BTreeMap::new();
    if !names.is_empty() {
        let resources = Vec::from_iter(names.into_iter().map(ConfigResource::Team));
        let call = calls::describe_configs(&resources, &[]);
        for (name, answer) in cluster.call(&Target::Any, &call).await? {
            all.insert(
                name,
                answer.map_err(|it| Failure::refused(it.code, what))?.own,
            );
        }
    }
    Ok(all)
}

async fn alter(
    cluster: &Cluster,
    name: &str,
    old: &Settings,
    new: &Settings,
) -> Result<(), Failure> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).into_btree();
    let edits = keys
        .into_iter()
        .map(|it| (it.clone(), new.get(it).cloned()));
    let call = calls::alter_configs(
        &[(ConfigResource::Team(name.to_owned()), edits.collect())],
        false,
    );
    let mut answers = cluster.call(&Target::Any, &call).await?.into_values();
    answers.try_for_each(|it| {
        it.map_err(|it| Failure::refused(it.code, format_args!("copy team {name}")))
    })
}
