//! What follows from a topology alone.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::streams::{CopartitionGroup, Subtopology, Topology};

/// With [`MAX_ID_BYTES`] and [`crate::MAX_TASKS`] this keeps the tasks of one member within a record of 1 MiB.
const MAX_SUBTOPOLOGIES: usize = 2_000;
/// Of a subtopology's id. Kafka Streams uses numbers.
const MAX_ID_BYTES: usize = 64;

/// Checks that a topology can have tasks, whatever topics there are.
///
/// # Errors
/// The first fault, for people.
pub fn check_topology(topology: &Topology) -> Result<(), String> {
    if topology.epoch < 0 {
        return Err("The epoch of the topology is negative.".to_owned());
    }
    if topology.subtopologies.len() > MAX_SUBTOPOLOGIES {
        return Err(format!(
            "A topology has at most {MAX_SUBTOPOLOGIES} subtopologies."
        ));
    }
    let (mut ids, mut read) = (BTreeSet::new(), BTreeSet::new());
    for part in &topology.subtopologies {
        check_subtopology(part)?;
        if !ids.insert(&part.id) {
            return Err(format!("Two subtopologies have the id {}.", part.id));
        }
        if let Some(topic) = read_topics(part).find(|topic| !read.insert(*topic)) {
            return Err(format!("Topic {topic} is a source twice."));
        }
    }
    let sizes = repartition_sizes(topology, &|_| Some(1));
    let mut sources = (topology.subtopologies.iter()).flat_map(|it| &it.repartition_sources);
    match sources.find(|topic| !sizes.contains_key(topic.name.as_str())) {
        Some(topic) => Err(format!(
            "Repartition topic {} has no number of partitions, and no records of a source topic reach it.",
            topic.name
        )),
        None => Ok(()),
    }
}

/// The topics that the tasks of a subtopology consume.
pub fn read_topics(part: &Subtopology) -> impl Iterator<Item = &str> {
    let internal = part.repartition_sources.iter().map(|topic| &topic.name);
    part.sources.iter().chain(internal).map(String::as_str)
}

/// All topics that a topology names.
#[must_use]
pub fn used_topics(topology: &Topology) -> BTreeSet<&str> {
    let mut topics = BTreeSet::new();
    for part in &topology.subtopologies {
        topics.extend(read_topics(part));
        topics.extend(part.repartition_sinks.iter().map(String::as_str));
        topics.extend(part.changelogs.iter().map(|topic| topic.name.as_str()));
    }
    topics
}

/// The partitions of each repartition topic: its fixed number, or that of the widest source of the subtopologies that write it.
pub(crate) fn repartition_sizes<'a>(
    topology: &'a Topology,
    partitions_of: &dyn Fn(&str) -> Option<i32>,
) -> BTreeMap<&'a str, i32> {
    let mut sizes = BTreeMap::new();
    let mut readers = BTreeMap::new();
    // Subtopologies with the size of one of their sources. The widest is taken first, so each is decided once.
    let mut reached = BTreeSet::new();
    for (index, part) in topology.subtopologies.iter().enumerate() {
        let known = part.sources.iter().filter_map(|topic| partitions_of(topic));
        reached.extend(known.map(|size| (size, index)));
        for topic in &part.repartition_sources {
            readers.insert(topic.name.as_str(), index);
            if topic.partitions > 0 {
                sizes.insert(topic.name.as_str(), topic.partitions);
                reached.insert((topic.partitions, index));
            }
        }
    }
    let mut decided = BTreeSet::new();
    while let Some((size, index)) = reached.pop_last() {
        if !decided.insert(index) {
            continue;
        }
        for sink in &topology.subtopologies[index].repartition_sinks {
            if let Some(reader) = readers.get(sink.as_str())
                && !sizes.contains_key(sink.as_str())
            {
                sizes.insert(sink.as_str(), size);
                reached.insert((size, *reader));
            }
        }
    }
    sizes
}

/// The elements that a list of indexes names. An index without an element gives `None`.
pub(crate) fn chosen<'a, T>(
    indexes: &'a [i16],
    elements: &'a [T],
) -> impl Iterator<Item = Option<&'a T>> {
    (indexes.iter()).map(|index| elements.get(usize::try_from(*index).ok()?))
}

fn check_subtopology(part: &Subtopology) -> Result<(), String> {
    if part.id.len() > MAX_ID_BYTES {
        return Err(format!(
            "The id of a subtopology has at most {MAX_ID_BYTES} bytes."
        ));
    }
    let is_whole = |group: &CopartitionGroup| {
        chosen(&group.sources, &part.sources).all(|it| it.is_some())
            && chosen(&group.repartition_sources, &part.repartition_sources).all(|it| it.is_some())
    };
    let fault = if read_topics(part).next().is_none() {
        "has no source"
    } else if part.changelogs.iter().any(|topic| topic.partitions != 0) {
        "sets the partitions of a changelog, which has one for each task"
    } else if part.repartition_sources.iter().any(|it| it.partitions < 0) {
        "has a repartition topic with a negative number of partitions"
    } else if !part.copartition_groups.iter().all(is_whole) {
        "has a copartition group with a topic that it does not read"
    } else {
        return Ok(());
    };
    Err(format!("Subtopology {} {fault}.", part.id))
}
