//! Reads the cluster that is left. Wherever a backup has a question, the same one is asked.

use std::collections::BTreeSet;

use chronik_client::{EARLIEST, LATEST, LogMark};
use chronik_mirror::check::{Group, Partition, Rules, Sample, Seen, Source, Topic, Unseen};
use chronik_mirror::coordinator::INHERITED_KEYS;
use chronik_model::{IntoBTree, TopicId, TopicName};

use super::{seen, source_failure};
use crate::error::CommandError;
use crate::transfer::cluster::{Cluster, Owner};
use crate::transfer::selection::Selection;
use crate::transfer::work::Work;

/// An offset, or why it is not known.
type Mark = Result<i64, String>;
/// The start of a partition, and whether a transaction is open in it; or why that is not known.
type Extent = Result<(i64, bool), String>;

pub(super) fn read(
    cluster: &mut Cluster,
    selection: &Selection,
    is_by_backup: bool,
) -> Result<Source, CommandError> {
    // Asked first, so that a topic that is created meanwhile is not taken for a hidden one.
    let sizes = seen(cluster.sizes());
    let mut listed = cluster.topics().map_err(source_failure)?;
    let names: BTreeSet<_> = listed.iter().map(|it| it.name.to_string()).into_btree();
    let with_logs = sizes.iter().flatten().map(|((name, _), _)| name);
    let chosen = selection.names();
    let moves = |name: &str| {
        if is_by_backup {
            chosen.has(name)
        } else {
            chosen.has_topic(name)
        }
    };
    let hidden = with_logs.filter(|it| !names.contains(*it) && !is_internal(it) && moves(it));
    let hidden_topics: BTreeSet<_> = hidden.cloned().into_btree();
    listed.retain(|it| !it.internal && !it.name.is_internal());
    let all = listed.iter().map(|it| it.name.as_str());
    if let Some(pattern) = selection.unmatched(all.chain(hidden_topics.iter().map(String::as_str)))
    {
        return Err(CommandError::Usage(format!(
            "the source has no topic {pattern} that its user may describe. See what is there with: topic list"
        )));
    }
    listed.retain(|it| moves(it.name.as_str()));
    let extents = extents(cluster, &listed);
    let jobs: Vec<_> = listed.iter().zip(extents).collect();
    let others = cluster.others().map_err(source_failure)?;
    let topics = Work::new(("checked", "topics"), None).run(
        &jobs,
        others,
        |cluster, (listed, extents)| {
            let mut topic = topic(cluster, listed, extents.clone());
            if !is_by_backup {
                try_mirror(cluster, &listed.name, &mut topic);
            }
            Ok(topic)
        },
    )?;
    Ok(Source {
        groups: groups(cluster, &topics),
        topics,
        hidden_topics,
        sizes,
        broker: seen(cluster.broker_settings()),
        defaults: seen(cluster.settings(Owner::AllBrokers)).map(|it| it.0),
        users: seen(cluster.users()),
        rules: rules(cluster),
        transactional_ids: seen(cluster.try_transactional_ids()),
        hides_transactional_ids: cluster.hides_transactional_ids().unwrap_or(false),
        tokens: cluster.tokens(),
    })
}

fn is_internal(name: &str) -> bool {
    name == "__cluster_metadata" || TopicName::new(name).is_ok_and(|it| it.is_internal())
}

fn extents(cluster: &mut Cluster, topics: &[chronik_client::Topic]) -> Vec<Vec<Extent>> {
    let starts = cluster.offsets(topics, LogMark::committed(EARLIEST), true);
    // In this order only an open transaction puts the stable end before the high watermark.
    let ends = cluster.offsets(topics, LogMark::uncommitted(LATEST), false);
    let stable_ends = cluster.offsets(topics, LogMark::committed(LATEST), false);
    let is_open = |marks: (Mark, Mark)| !matches!(marks, (Ok(end), Ok(stable)) if end <= stable);
    let of_topic = |((starts, ends), stable_ends): ((Vec<Mark>, Vec<_>), Vec<_>)| {
        let open = ends.into_iter().zip(stable_ends).map(is_open);
        let extents = starts.into_iter().zip(open);
        extents
            .map(|(start, is_open)| start.map(|it| (it, is_open)))
            .collect()
    };
    starts
        .into_iter()
        .zip(ends)
        .zip(stable_ends)
        .map(of_topic)
        .collect()
}

fn topic(cluster: &mut Cluster, topic: &chronik_client::Topic, extents: Vec<Extent>) -> Topic {
    let settings = seen(cluster.settings(Owner::Topic(&topic.name))).map(|(own, mut all)| {
        all.retain(|key, _| INHERITED_KEYS.contains(&key.as_str()));
        all.extend(own);
        all
    });
    let starts = topic.partitions.iter().zip(&extents);
    let starts = starts.filter_map(|(it, extent)| Some((it.index.0, extent.as_ref().ok()?.0)));
    let mut samples = cluster.samples(&topic.name, &Vec::from_iter(starts));
    let partitions = topic.partitions.iter().zip(extents).map(|(it, extent)| {
        let named = (&topic.name, it.index.0);
        let mut sample = || seen(samples.remove(&named.1).expect("it has a start"));
        let (sample, transactions): (Seen<Sample>, _) = match extent {
            Ok((_, true)) => (sample(), seen(cluster.open_transactions(named))),
            Ok((_, false)) => (sample(), Ok(Vec::new())),
            Err(why) => (
                Err(Unseen::Failed(why)),
                Err(Unseen::Failed("they can not be read".to_owned())),
            ),
        };
        Partition {
            index: it.index.0,
            sample,
            transactions,
        }
    });
    // A partition has more replicas while it is moved.
    let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min();
    Topic {
        name: topic.name.to_string(),
        has_id: topic.id != TopicId::ZERO,
        fence: Ok(()),
        replicas: replicas.unwrap_or(1),
        settings,
        partitions: partitions.collect(),
    }
}

/// Asks what only a mirror needs.
fn try_mirror(cluster: &mut Cluster, name: &TopicName, topic: &mut Topic) {
    topic.fence = seen(cluster.try_fence(name));
    let last = |it: &Partition| Some((it.index, it.sample.as_ref().ok()?.first?.last_offset().0));
    let lasts = Vec::from_iter(topic.partitions.iter().filter_map(last));
    let mut samples = cluster.samples(name, &lasts);
    for partition in &mut topic.partitions {
        let (Ok(sample), Some(again)) = (&mut partition.sample, samples.remove(&partition.index))
        else {
            continue;
        };
        match seen(again) {
            Ok(again) => sample.compare(&again),
            Err(why) => partition.sample = Err(why),
        }
    }
}

fn groups(cluster: &mut Cluster, topics: &[Topic]) -> Seen<Vec<Group>> {
    // Only this list fails if a coordinator is missing.
    let listed = seen(cluster.all_groups())?;
    let mut known = cluster.committed_at_once(&listed).offsets;
    let moved: BTreeSet<_> = topics.iter().map(|it| &it.name).into_btree();
    let groups = seen(cluster.group_kinds())?
        .into_iter()
        .map(|(name, kind)| {
            let offsets = known
                .remove(&name)
                .map_or_else(|| seen(cluster.committed(&name)), Ok);
            let shared = (kind == "share").then(|| try_share_group(cluster, &name, &moved));
            let (settings, state) = shared.unwrap_or((Ok(()), Ok(())));
            Group {
                settings,
                state,
                has_offsets: offsets.map(|all| all.iter().any(|it| moved.contains(&it.topic))),
                name,
                kind,
            }
        });
    Ok(groups.collect())
}

/// Reads the settings and the state of a share group, unless it knows none of these topics.
fn try_share_group(
    cluster: &mut Cluster,
    group: &str,
    moved: &BTreeSet<&String>,
) -> (Seen<()>, Seen<()>) {
    let mut positions = match cluster.share_starts(group) {
        Ok(positions) => positions,
        Err(why) => return (Ok(()), Err(Unseen::Failed(why.to_string()))),
    };
    positions.retain(|_, it| moved.contains(&it.topic));
    if positions.is_empty() {
        return (Ok(()), Ok(()));
    }
    let outcomes = cluster.add_share_ranges(&mut [(group.to_owned(), positions)]);
    let state = outcomes
        .into_iter()
        .collect::<Result<(), _>>()
        .map_err(|why| match why {
            Cluster::LACKS_CLUSTER_ACTION => Unseen::Denied,
            _ => Unseen::Failed(why.to_owned()),
        });
    (seen(cluster.settings(Owner::Group(group))).map(drop), state)
}

fn rules(cluster: &mut Cluster) -> Seen<Rules> {
    Ok(Rules {
        acls: seen(cluster.acls())?.or(Err(Unseen::Denied))?.len(),
        quotas: seen(cluster.quotas())?.or(Err(Unseen::Denied))?.len(),
    })
}
