//! Reads the cluster that is moved to, and asks it whether it would restore each topic.

use chronik_client::{ClientError, ClientResult, is_transient};
use chronik_mirror::check::{Target, Topic, Trial, settings_to_try};
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch};
use chronik_protocol::own::restore::{BeginRestore, Origin};

use super::{is_denial, seen};
use crate::transfer::cluster::Cluster;

pub(super) fn read(cluster: &mut Cluster, brokers: usize, moved: &[Topic]) -> ClientResult<Target> {
    let topics = cluster.topics()?.into_iter().filter(|it| !it.internal);
    let trials = moved
        .iter()
        .map(|it| Ok((it.name.clone(), trial(cluster, it, brokers)?)));
    Ok(Target {
        brokers,
        trials: trials.collect::<ClientResult<_>>()?,
        topics: topics.map(|it| it.name.to_string()).into_btree(),
        free_bytes: seen(cluster.free_bytes()),
        broker: seen(cluster.broker_settings()),
        groups: seen(cluster.groups()),
        users: seen(cluster.users()),
    })
}

/// Fails if the cluster does not answer.
fn trial(cluster: &mut Cluster, topic: &Topic, brokers: usize) -> ClientResult<Trial> {
    let question = BeginRestore {
        topic: topic.name.clone(),
        origin: Origin::default(),
        newest_epoch: LeaderEpoch(0),
        partitions: topic.partitions.len().try_into().unwrap_or(i32::MAX),
        replication_factor: topic.replicas.min(brokers).try_into().unwrap_or(1),
        configs: topic.settings.iter().flat_map(settings_to_try).collect(),
        validate_only: true,
    };
    let trial = cluster.describe(&topic.name).and_then(|found| match found {
        Some(_) => Ok(Trial::Exists),
        None => cluster.begin(&question).map(|_| Trial::Accepted),
    });
    match trial {
        Err(error) if is_denial(&error) => Ok(Trial::Denied),
        Err(ClientError::Refused {
            why,
            code: Some(code),
            ..
        }) if !is_transient(code) => {
            let is_of_setting = code == ErrorCode::InvalidConfig.code();
            Ok(if is_of_setting {
                Trial::BadSetting(why)
            } else {
                Trial::Refused(why)
            })
        }
        trial => trial,
    }
}
