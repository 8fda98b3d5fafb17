//! From a topology and the cluster's topics to tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::IntoBTree;
use chronik_model::streams::{CopartitionGroup, InternalTopic, Status, Subtopology, Topology};

use crate::task::Task;
use crate::topology::{chosen, read_topics, repartition_sizes};

/// Of one topology. A few bytes of a request can ask for any number.
pub const MAX_TASKS: i32 = 50_000;

/// Topics that a status names.
const NAMED_TOPICS: usize = 3;

/// What keeps a topology from having tasks.
type Trouble = (Status, String);

/// The tasks of one subtopology.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// As many as its widest source has partitions.
    pub tasks: i32,
    /// It has a changelog.
    pub has_state: bool,
}

/// A topology on the topics of one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout {
    /// By the id of the subtopology. It is empty as long as there is trouble.
    pub parts: BTreeMap<Arc<str>, Part>,
    /// Why there are no tasks.
    pub trouble: Option<Trouble>,
    /// The internal topics that have to be created, each with its number of partitions.
    pub missing: Vec<InternalTopic>,
}

impl Layout {
    /// `partitions_of` knows the topics that exist.
    #[must_use]
    pub fn new(topology: &Topology, partitions_of: &dyn Fn(&str) -> Option<i32>) -> Self {
        let mut plan = Plan {
            partitions_of,
            sizes: repartition_sizes(topology, partitions_of),
        };
        plan.layout(topology).unwrap_or_else(|trouble| Self {
            trouble: Some(trouble),
            ..Self::default()
        })
    }

    /// Whether there is such a task.
    #[must_use]
    pub fn has(&self, task: &Task) -> bool {
        let part = self.parts.get(&task.subtopology);
        part.is_some_and(|part| (0..part.tasks).contains(&task.partition))
    }
}

struct Plan<'a> {
    partitions_of: &'a dyn Fn(&str) -> Option<i32>,
    /// The partitions that internal topics shall have.
    sizes: BTreeMap<&'a str, i32>,
}

impl<'a> Plan<'a> {
    fn layout(&mut self, topology: &'a Topology) -> Result<Layout, Trouble> {
        let all = &topology.subtopologies;
        let sources = all
            .iter()
            .flat_map(|part| &part.sources)
            .map(String::as_str);
        let absent: BTreeSet<&str> =
            (sources.filter(|it| (self.partitions_of)(it).is_none())).into_btree();
        if !absent.is_empty() {
            let text = format!("Source topics {} are missing.", some_of(absent.into_iter()));
            return Err((Status::MISSING_SOURCE_TOPICS, text));
        }
        let mut layout = Layout::default();
        for part in all {
            for group in &part.copartition_groups {
                self.copartition(part, group)?;
            }
            let tasks = read_topics(part).map(|it| self.size(it)).max().unwrap_or(0);
            (self.sizes).extend(part.changelogs.iter().map(|it| (it.name.as_str(), tasks)));
            let has_state = !part.changelogs.is_empty();
            (layout.parts).insert(part.id.as_str().into(), Part { tasks, has_state });
        }
        let tasks: i64 = layout.parts.values().map(|it| i64::from(it.tasks)).sum();
        if tasks > MAX_TASKS.into() {
            let text = format!("The topology has {tasks} tasks, and {MAX_TASKS} are the most.");
            return Err((Status::INCORRECTLY_PARTITIONED_TOPICS, text));
        }
        layout.missing = self.missing(all)?;
        if !layout.missing.is_empty() {
            let names = some_of(layout.missing.iter().map(|topic| topic.name.as_str()));
            let text = format!("Internal topics are missing: {names}");
            layout.trouble = Some((Status::MISSING_INTERNAL_TOPICS, text));
            layout.parts.clear();
        }
        Ok(layout)
    }

    /// The partitions that a topic has, or will have.
    fn size(&self, topic: &str) -> i32 {
        let planned = || self.sizes.get(topic).copied();
        (self.partitions_of)(topic).or_else(planned).unwrap_or(0)
    }

    /// Repartition topics without a fixed size take that of the others in their group, or the largest among themselves.
    fn copartition(
        &mut self,
        part: &'a Subtopology,
        group: &'a CopartitionGroup,
    ) -> Result<(), Trouble> {
        let internal = || chosen(&group.repartition_sources, &part.repartition_sources).flatten();
        let fixed = internal().filter(|it| it.partitions > 0).map(|it| &it.name);
        let given = chosen(&group.sources, &part.sources).flatten().chain(fixed);
        let given: BTreeMap<i32, &String> = given.map(|it| (self.size(it), it)).into_btree();
        if let (Some((least, narrow)), Some((most, wide))) =
            (given.first_key_value(), given.last_key_value())
            && least != most
        {
            let text = format!(
                "Topics {narrow} and {wide} are joined, but have {least} and {most} partitions."
            );
            return Err((Status::INCORRECTLY_PARTITIONED_TOPICS, text));
        }
        let widest = || internal().map(|topic| self.size(&topic.name)).max();
        let size = given.into_keys().next().or_else(widest).unwrap_or(0);
        let flexible = internal().filter(|topic| topic.partitions == 0);
        self.sizes
            .extend(flexible.map(|it| (it.name.as_str(), size)));
        Ok(())
    }

    /// In the order of their names.
    fn missing(&self, all: &[Subtopology]) -> Result<Vec<InternalTopic>, Trouble> {
        let internal =
            (all.iter()).flat_map(|it| it.repartition_sources.iter().chain(&it.changelogs));
        let mut missing = BTreeMap::new();
        for topic in internal {
            let name = topic.name.as_str();
            let partitions = self.sizes.get(name).copied().unwrap_or(0);
            match (self.partitions_of)(name) {
                Some(found) if found == partitions => {}
                Some(found) => {
                    let text = format!(
                        "Internal topic {name} has {found} partitions, and the topology needs {partitions}."
                    );
                    return Err((Status::INCORRECTLY_PARTITIONED_TOPICS, text));
                }
                None => {
                    missing.insert(
                        name,
                        InternalTopic {
                            partitions,
                            ..topic.clone()
                        },
                    );
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

/// The first names, and how many follow.
fn some_of<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let first: Vec<&str> = names.by_ref().take(NAMED_TOPICS).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
