//! The steps that give a cluster what a recovery has planned. Each fits into one entry of the metadata log.

use std::collections::BTreeSet;

use chronik_client::ClientError;
use chronik_controller::{ConfigTarget, MetadataRecord, decode_batch};
use chronik_model::tier::{CatalogPartitions, CatalogTopic, Recovery};
use chronik_model::{ErrorCode, PartitionIndex, TopicPartition};
use chronik_tier::catalog::Catalog;

use super::plan::{DELETED, Plan};
use super::{attach, partition_of};
use crate::error::CommandError;
use crate::transfer::cluster::Cluster;

/// Settings, ACLs and quotas of one step.
const RECORDS_AT_ONCE: usize = 500;
/// Partitions of one step.
const PARTITIONS_AT_ONCE: usize = 1000;

/// The settings of the cluster, its ACLs and its quotas.
pub(super) fn send_records(cluster: &mut Cluster, catalog: &Catalog) -> Result<(), CommandError> {
    send_entries(
        cluster,
        catalog,
        |it| !is_team(it),
        "recover settings, ACLs and quotas",
    )
}

/// They come after the groups, of which a team may have more than its limit.
pub(super) fn send_teams(cluster: &mut Cluster, catalog: &Catalog) -> Result<(), CommandError> {
    send_entries(cluster, catalog, is_team, "recover the teams")
}

fn send_entries(
    cluster: &mut Cluster,
    catalog: &Catalog,
    is_chosen: fn(&[u8]) -> bool,
    what: &str,
) -> Result<(), CommandError> {
    let chosen = catalog.contents.records.0.iter().filter(|it| is_chosen(it));
    for records in Vec::from_iter(chosen.cloned()).chunks(RECORDS_AT_ONCE) {
        cluster.recover(Recovery::Records(records.to_vec()), what)?;
    }
    Ok(())
}

fn is_team(entry: &[u8]) -> bool {
    let records = decode_batch(entry).unwrap_or_default();
    matches!(records.first(), Some(MetadataRecord::ConfigSet(it)) if matches!(it.target, ConfigTarget::Team(_)))
}

/// A topic that turns out to be deleted in the cluster leaves the plan.
pub(super) fn send_topics(cluster: &mut Cluster, plan: &mut Plan) -> Result<(), CommandError> {
    let what = |topic: &CatalogTopic| format!("recover topic {}", topic.name);
    for (topic, _) in &plan.internal {
        cluster.recover(Recovery::Topic(topic.clone()), &what(topic))?;
    }
    for (topic, exists) in std::mem::take(&mut plan.topics) {
        let mut steps = steps(&topic, &plan.cut).into_iter();
        match steps.try_for_each(|step| cluster.recover(step, &what(&topic))) {
            Ok(()) => plan.topics.push((topic, exists)),
            Err(error) if has_code(&error, ErrorCode::DuplicateResource) => {
                plan.passed_over.push((topic.name, DELETED));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A topic whose bucket the nodes do not list leaves the plan. The result has a line for each.
pub(super) fn attach_again(
    cluster: &mut Cluster,
    plan: &mut Plan,
) -> Result<Vec<String>, CommandError> {
    let mut notes = Vec::new();
    for (topic, source) in std::mem::take(&mut plan.attached) {
        let replicas = topic.replication_factor;
        let request = attach::request(&topic.name, source.clone(), &topic, replicas);
        match cluster.attach(request) {
            Ok(()) => plan.attached.push((topic, source)),
            Err(error) if has_code(&error, ErrorCode::PolicyViolation) => notes.push(format!(
                "{error}. Then run: remote attach {} --topic {} --as {}",
                source.url, source.name, topic.name
            )),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(notes)
}

fn has_code(error: &ClientError, wanted: ErrorCode) -> bool {
    matches!(error, ClientError::Refused { code: Some(code), .. } if *code == wanted.code())
}

/// A log that is `cut` gets its head in the step that cuts it, so a run that is broken off leaves none with a wrong one.
fn steps(topic: &CatalogTopic, cut: &BTreeSet<TopicPartition>) -> Vec<Recovery> {
    let is_cut = |index: &i32| cut.contains(&partition_of(topic.id, *index));
    let first = (0..).zip(&topic.partitions).take(PARTITIONS_AT_ONCE);
    let first = first.map(|(index, (epoch, head))| (*epoch, head.filter(|_| !is_cut(&index))));
    let mut steps = vec![Recovery::Topic(CatalogTopic {
        partitions: first.collect(),
        ..topic.clone()
    })];
    let firsts = (0..).step_by(PARTITIONS_AT_ONCE);
    for (first, partitions) in firsts.zip(topic.partitions.chunks(PARTITIONS_AT_ONCE)) {
        let replaced = (first..).take(partitions.len()).filter(is_cut);
        let replaced = Vec::from_iter(replaced.map(PartitionIndex));
        if first > 0 || !replaced.is_empty() {
            steps.push(Recovery::Partitions(CatalogPartitions {
                topic_id: topic.id,
                first: PartitionIndex(first),
                partitions: partitions.to_vec(),
                replaced,
            }));
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use chronik_model::tier::Head;
    use chronik_model::{LeaderEpoch, Offset, TopicId};

    use super::*;

    #[test]
    fn a_step_has_few_partitions_and_a_head_comes_with_its_cut() {
        let head = Head::first(Offset(1), LeaderEpoch(0), 0);
        let topic = CatalogTopic {
            name: "t".to_owned(),
            id: TopicId([1; 16]),
            replication_factor: 1,
            configs: Vec::new(),
            partitions: vec![(LeaderEpoch(0), Some(head)); 2_001],
        };
        let check = |cut: &[i32], expected: &[(i32, usize, usize)]| {
            let cut = cut.iter().map(|it| partition_of(topic.id, *it)).collect();
            let found = steps(&topic, &cut).into_iter().map(|step| {
                let (first, all, replaced) = match step {
                    Recovery::Topic(it) => (0, it.partitions, 0),
                    Recovery::Partitions(it) => (it.first.0, it.partitions, it.replaced.len()),
                    Recovery::Begin
                    | Recovery::Records(_)
                    | Recovery::Gaps(_)
                    | Recovery::Finish { .. } => panic!(),
                };
                (first, all.iter().filter_map(|it| it.1).count(), replaced)
            });
            assert_eq!(Vec::from_iter(found), expected);
        };
        check(&[], &[(0, 1000, 0), (1000, 1000, 0), (2000, 1, 0)]);
        let both = [(0, 999, 0), (0, 1000, 1), (1000, 1000, 0), (2000, 1, 1)];
        check(&[7, 2000], &both);
    }
}
