//! Reads the cluster that is left. Wherever a backup has a question, the same one is asked.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use chronik_client::{ClientResult, EARLIEST, LATEST, LogMark};
use chronik_mirror::check::{
    Group, OpenTransaction, Partition, Rules, Seen, Source, Topic, Unseen,
};
use chronik_mirror::coordinator::INHERITED_KEYS;
use chronik_model::{IntoBTree, TopicId, TopicName};

use super::{seen, source_failure};
use crate::error::CommandError;
use crate::transfer::cluster::{Cluster, Owner};
use crate::transfer::selection::Selection;
use crate::transfer::work::{Work, both};

/// An offset, or why it is not known.
type Mark = Result<i64, String>;
/// The start of a partition, and whether a transaction is open in it; or why that is not known.
type Extent = Result<(i64, bool), String>;
/// The bytes of each partition.
type Sizes = Seen<BTreeMap<(String, i32), u64>>;

pub(super) fn read(
    cluster: &mut Cluster,
    selection: &Selection,
    is_by_backup: bool,
) -> Result<Source, CommandError> {
    let others = cluster.others().map_err(source_failure)?;
    let of_brokers = || {
        let cluster = &mut others();
        let defaults = seen(cluster.settings(Owner::AllBrokers)).map(|it| it.0);
        (seen(cluster.broker_settings()), defaults, rules(cluster))
    };
    let of_users = || {
        let cluster = &mut others();
        let ids = seen(cluster.try_transactional_ids());
        let hides_ids = cluster.hides_transactional_ids().unwrap_or(false);
        (ids, hides_ids, seen(cluster.users()), cluster.tokens())
    };
    let of_topics = || -> Result<_, CommandError> {
        // Asked first, so that a topic that is created meanwhile is not taken for a hidden one.
        let sizes = seen(cluster.sizes());
        let (listed, hidden) = select(cluster, (selection, is_by_backup), &sizes)?;
        let (groups, topics) = both(
            || groups(&mut others(), &listed),
            || topics(cluster, &others, &listed, is_by_backup),
        )?;
        Ok((sizes, hidden, groups, topics?))
    };
    let (beside, of_topics) = both(|| both(of_brokers, of_users), of_topics)?;
    let (sizes, hidden_topics, groups, topics) = of_topics?;
    let ((broker, defaults, rules), of_users) = beside?;
    let (transactional_ids, hides_transactional_ids, users, tokens) = of_users;
    Ok(Source {
        groups,
        topics,
        hidden_topics,
        sizes,
        broker,
        defaults,
        users,
        rules,
        transactional_ids,
        hides_transactional_ids,
        tokens,
    })
}

/// The topics that move, and the names of those that would if the client might describe them.
fn select(
    cluster: &mut Cluster,
    (selection, is_by_backup): (&Selection, bool),
    sizes: &Sizes,
) -> Result<(Vec<chronik_client::Topic>, BTreeSet<String>), CommandError> {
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
    Ok((listed, hidden_topics))
}

fn topics(
    cluster: &mut Cluster,
    others: &(impl Fn() -> Cluster + Sync),
    listed: &[chronik_client::Topic],
    is_by_backup: bool,
) -> Result<Vec<Topic>, CommandError> {
    let jobs: Vec<_> = listed.iter().zip(extents(cluster, listed)).collect();
    cluster.note_topics(listed);
    let check = || {
        let work = Work::new(("checked", "topics"), None);
        work.run(&jobs, others, |cluster, (listed, extents)| {
            cluster.connect_all();
            let mut topic = topic(cluster, listed, extents);
            if !is_by_backup {
                try_mirror(cluster, &listed.name, &mut topic);
            }
            Ok(topic)
        })
    };
    let (mut open, topics) = both(|| open_transactions(cluster, &jobs), check)?;
    let mut topics = topics?;
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            if let Some(open) = open.remove(&(topic.name.clone(), partition.index)) {
                partition.transactions = seen(open);
            }
        }
    }
    Ok(topics)
}

/// Of the partitions that may have some. If they can not be read for all topics, each topic gets its own answer.
fn open_transactions(
    cluster: &mut Cluster,
    topics: &[(&chronik_client::Topic, Vec<Extent>)],
) -> BTreeMap<(String, i32), ClientResult<Vec<OpenTransaction>>> {
    let (mut names, mut found) = (Vec::new(), BTreeMap::new());
    for (topic, extents) in topics {
        let all = topic.partitions.iter().zip(extents);
        let open = all.filter(|it| matches!(it.1, Ok((_, true))));
        names.extend(open.map(|it| (topic.name.clone(), it.0.index)));
    }
    let mut together = cluster.open_transactions(&names);
    for alike in names.chunk_by(|a, b| a.0 == b.0) {
        let is_repeated = together.is_err() && alike.len() < names.len();
        let mut alone = is_repeated.then(|| cluster.open_transactions(alike));
        let told = alone.as_mut().unwrap_or(&mut together);
        for (topic, index) in alike {
            let key = (topic.to_string(), index.0);
            let own = told.as_mut().map(|it| it.remove(&key).unwrap_or_default());
            found.insert(key, own.map_err(|it| it.clone()));
        }
    }
    found
}

fn is_internal(name: &str) -> bool {
    name == "__cluster_metadata" || TopicName::new(name).is_ok_and(|it| it.is_internal())
}

fn extents(cluster: &mut Cluster, topics: &[chronik_client::Topic]) -> Vec<Vec<Extent>> {
    // In this order only an open transaction puts the stable end before the high watermark.
    let marks @ [start, end, stable_end] = [
        LogMark::committed(EARLIEST),
        LogMark::uncommitted(LATEST),
        LogMark::committed(LATEST),
    ];
    if let Some(all) = cluster.all_marks(topics, marks) {
        let extent = |[start, end, stable_end]: [i64; 3]| Ok((start, stable_end < end));
        let of_topic = |told: Vec<_>| told.into_iter().map(extent).collect();
        return all.into_iter().map(of_topic).collect();
    }
    let starts = cluster.offsets(topics, start, true);
    let ends = cluster.offsets(topics, end, false);
    let stable_ends = cluster.offsets(topics, stable_end, false);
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

/// It has no open transactions yet.
fn topic(cluster: &mut Cluster, topic: &chronik_client::Topic, extents: &[Extent]) -> Topic {
    cluster.note_topics(slice::from_ref(topic));
    let settings = seen(cluster.settings(Owner::Topic(&topic.name))).map(|(own, mut all)| {
        all.retain(|key, _| INHERITED_KEYS.contains(&key.as_str()));
        all.extend(own);
        all
    });
    let starts = topic.partitions.iter().zip(extents);
    let starts = starts.filter_map(|(it, extent)| Some((it.index.0, extent.as_ref().ok()?.0)));
    let mut samples = cluster.samples(&topic.name, &Vec::from_iter(starts));
    let partitions = topic.partitions.iter().zip(extents).map(|(it, extent)| {
        let mut sample = || seen(samples.remove(&it.index.0).expect("it has a start"));
        let (sample, transactions) = match extent {
            Ok(_) => (sample(), Ok(Vec::new())),
            Err(why) => (
                Err(Unseen::Failed(why.clone())),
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

fn groups(cluster: &mut Cluster, topics: &[chronik_client::Topic]) -> Seen<Vec<Group>> {
    cluster.connect_all();
    // Only this list fails if a coordinator is missing.
    let listed = seen(cluster.all_groups())?;
    let mut known = cluster.committed_at_once(&listed);
    let moved: BTreeSet<_> = topics.iter().map(|it| it.name.as_str()).into_btree();
    let (mut groups, mut places, mut shares) = (Vec::new(), Vec::new(), Vec::new());
    for (name, listed) in listed {
        // A share group has no offsets of that kind.
        let offsets =
            (known.offsets.remove(&name)).or_else(|| known.starts.get(&name).map(|_| Vec::new()));
        let offsets = offsets.map_or_else(|| seen(cluster.committed(&name)), Ok);
        let mut state = Ok(());
        if listed.is_share {
            let starts = known.starts.remove(&name);
            let mut starts = starts
                .map_or_else(|| cluster.share_starts(&name), Ok)
                .unwrap_or_else(|why| {
                    state = Err(Unseen::Failed(why.to_string()));
                    BTreeMap::new()
                });
            starts.retain(|_, it| moved.contains(it.topic.as_str()));
            if !starts.is_empty() {
                places.push(groups.len());
                shares.push((name.clone(), starts));
            }
        }
        groups.push(Group {
            settings: Ok(()),
            state,
            has_offsets: offsets.map(|all| all.iter().any(|it| moved.contains(it.topic.as_str()))),
            name,
            kind: listed.kind,
        });
    }
    // The share groups that know some of these topics.
    let readings = cluster.read_share_states(&shares);
    let owners = Vec::from_iter(shares.iter().map(|it| Owner::Group(&it.0)));
    let settings = cluster.settings_of_each(&owners);
    for ((at, reading), settings) in places.into_iter().zip(readings).zip(settings) {
        groups[at].settings = seen(settings).map(drop);
        groups[at].state = reading.outcome().map_err(|why| match why {
            Cluster::LACKS_CLUSTER_ACTION => Unseen::Denied,
            _ => Unseen::Failed(why.to_owned()),
        });
    }
    Ok(groups)
}

fn rules(cluster: &mut Cluster) -> Seen<Rules> {
    Ok(Rules {
        acls: seen(cluster.acls())?.or(Err(Unseen::Denied))?.len(),
        quotas: seen(cluster.quotas())?.or(Err(Unseen::Denied))?.len(),
    })
}
