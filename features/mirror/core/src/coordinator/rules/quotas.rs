//! Quotas.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls;
use chronik_model::{ErrorCode, IntoBTree};

use super::digest;
use crate::coordinator::{Attempt, MirrorCoordinator, State};
use crate::runtime::{Cluster, Failure, Target};

/// An entity as names by type, where `None` is the default; and a key.
type Quota = (BTreeMap<String, Option<String>>, String);

pub(super) async fn follow(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    let wanted = match read(&mirror.source).await {
        Ok(quotas) => quotas,
        Err(Failure::Unsupported(_)) => return Ok(Vec::new()),
        Err(Failure::Refused(ErrorCode::ClusterAuthorizationFailed, _)) => {
            let note =
                "quotas are not copied: the source's user lacks DescribeConfigs on the cluster";
            return Ok(vec![note.to_owned()]);
        }
        Err(failure) => return Err(failure.into()),
    };
    let present = read(&mirror.here).await?;
    let claim = |state: &mut State| {
        let new = wanted.keys().filter(|it| !present.contains_key(it));
        state.quotas.extend(new.map(digest));
        Ok(Vec::new())
    };
    mirror.change(claim).await?;
    let (stored, mut notes) = (mirror.stored(), Vec::new());
    let mut kept: BTreeSet<_> = wanted.keys().map(digest).into_btree();
    let all: BTreeSet<_> = wanted.keys().chain(present.keys()).into_btree();
    for quota in all
        .into_iter()
        .filter(|it| wanted.get(it) != present.get(it))
    {
        let value = wanted.get(quota).copied();
        if !stored.document.state.quotas.contains(&digest(quota)) {
            notes.extend(
                value.map(|_| format!("{} is not copied: this cluster has its own", title(quota))),
            );
        } else if let Err(failure) = alter(&mirror.here, quota, value).await {
            kept.insert(digest(quota));
            notes.push(failure.into());
        }
    }
    let release = |state: &mut State| {
        state.quotas.retain(|it| kept.contains(it));
        Ok(Vec::new())
    };
    mirror.change(release).await?;
    Ok(notes)
}

async fn read(cluster: &Cluster) -> Result<BTreeMap<Quota, f64>, Failure> {
    let call = calls::describe_quotas();
    let answer = cluster.call(&Target::Any, &call).await?;
    let mut all = BTreeMap::new();
    for (entity, values) in answer.map_err(|it| Failure::refused(it.code, "read the quotas"))? {
        all.extend((values.into_iter()).map(|(key, value)| ((entity.clone(), key), value)));
    }
    Ok(all)
}

/// Without a value, removes the quota.
async fn alter(cluster: &Cluster, quota: &Quota, value: Option<f64>) -> Result<(), Failure> {
    let call = calls::alter_quotas(&[&(quota.0.clone(), vec![(quota.1.clone(), value)])]);
    let answer: Result<(), _> = cluster
        .call(&Target::Any, &call)
        .await?
        .into_iter()
        .collect();
    answer.map_err(|it| Failure::refused(it.code, format_args!("copy {}", title(quota))))
}

fn title((entity, key): &Quota) -> String {
    let parts = entity.iter().rev();
    let parts =
        parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    format!("the quota {key} of {}", parts.collect::<Vec<_>>().join(","))
}
