//! Quotas.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::ErrorCode;
use chronik_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use chronik_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::digest;
use crate::runtime::{Cluster, Failure, Target};
use crate::steward::{Done, State, Steward, text};

/// An entity as names by type, where `None` is the default; and a key.
type Quota = (BTreeMap<String, Option<String>>, String);

pub(super) async fn follow(steward: &Steward) -> Done<Vec<String>> {
    let wanted = match read(&steward.source).await {
        Ok(quotas) => quotas,
        Err(Failure::Unsupported(_)) => return Ok(Vec::new()),
        Err(Failure::Refused(ErrorCode::ClusterAuthorizationFailed, _)) => {
            let note =
                "quotas are not copied: the source's user lacks DescribeConfigs on the cluster";
            return Ok(vec![note.to_owned()]);
        }
        Err(failure) => return Err(failure.into()),
    };
    let present = read(&steward.here).await?;
    let claim = |state: &mut State| {
        let new = wanted.keys().filter(|it| !present.contains_key(it));
        state.quotas.extend(new.map(digest));
        Ok(Vec::new())
    };
    steward.change(claim).await?;
    let (stored, mut notes) = (steward.stored(), Vec::new());
    let mut kept: BTreeSet<_> = wanted.keys().map(digest).collect();
    let all: BTreeSet<_> = wanted.keys().chain(present.keys()).collect();
    for quota in all
        .into_iter()
        .filter(|it| wanted.get(it) != present.get(it))
    {
        let value = wanted.get(quota).copied();
        if !stored.document.steward.quotas.contains(&digest(quota)) {
            notes.extend(
                value.map(|_| format!("{} is not copied: this cluster has its own", title(quota))),
            );
        } else if let Err(failure) = alter(&steward.here, quota, value).await {
            kept.insert(digest(quota));
            notes.push(failure.into());
        }
    }
    let release = |state: &mut State| {
        state.quotas.retain(|it| kept.contains(it));
        Ok(Vec::new())
    };
    steward.change(release).await?;
    Ok(notes)
}

async fn read(cluster: &Cluster) -> Result<BTreeMap<Quota, f64>, Failure> {
    let answer = cluster
        .call(&Target::Any, &DescribeClientQuotasRequest::default())
        .await?;
    Failure::check(answer.error_code, "read the quotas")?;
    let mut all = BTreeMap::new();
    for entry in answer.entries.iter().flatten() {
        let parts = entry.entity.iter().map(|it| {
            let name = it.entity_name.as_ref().map(ToString::to_string);
            (it.entity_type.to_string(), name)
        });
        let entity: BTreeMap<_, _> = parts.collect();
        let values = entry.values.iter();
        all.extend(values.map(|it| ((entity.clone(), it.key.to_string()), it.value)));
    }
    Ok(all)
}

/// Without a value, removes the quota.
async fn alter(cluster: &Cluster, quota: &Quota, value: Option<f64>) -> Result<(), Failure> {
    let parts = quota.0.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.as_deref().map(text))
    });
    let operation = OpData::default()
        .with_key(text(&quota.1))
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default()
        .with_entity(parts.collect())
        .with_ops(vec![operation]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let answers = cluster.call(&Target::Any, &request).await?.entries;
    let code = answers.first().map_or(-1, |it| it.error_code);
    Failure::check(code, format_args!("copy {}", title(quota)))
}

fn title((entity, key): &Quota) -> String {
    let parts = entity.iter().rev();
    let parts =
        parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    format!("the quota {key} of {}", parts.collect::<Vec<_>>().join(","))
}
