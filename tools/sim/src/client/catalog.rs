//! What one client knows of its topics: which exist, under which id, with which partitions and leaders.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{ErrorCode, Mono, TopicId};
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::metadata_response::MetadataResponseTopic;
use chronik_protocol::messages::{MetadataRequest, MetadataResponse, TopicName, topic_id};

use super::requests::topic_name;
use super::topics::Topics;
use crate::actor::BrokerId;
use crate::history::{Fact, Place};

/// A partition, with the name and the id of its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: &'static str,
    pub(crate) id: TopicId,
    pub(crate) index: i32,
}

impl Partition {
    /// For requests that need no id.
    pub(crate) const fn named(topic: &'static str, index: i32) -> Self {
        let id = TopicId::ZERO;
        Self { topic, id, index }
    }

    pub(crate) const fn name(self) -> TopicName {
        topic_name(self.topic)
    }

    pub(crate) const fn place(self) -> Place {
        let (topic, partition) = (self.id, self.index);
        Place { topic, partition }
    }
}

/// The metadata of one client.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// Whether it ignores a leader of an epoch before the one that it knows, as Kafka's newer clients do.
    pub(super) checks_epochs: bool,
    /// A lasting topic is gone, or has another id: the only broker has lost its disk, and gives out producer ids again.
    pub(super) is_wiped: bool,
    is_cluster: bool,
    /// The topics that it asks for.
    names: Vec<&'static str>,
    /// Those of them that it tells the history of.
    plans: Topics,
    /// Id and number of partitions.
    known: BTreeMap<&'static str, (TopicId, i32)>,
    /// Leader epoch and leader, in a cluster.
    leaders: BTreeMap<Place, (i32, Option<BrokerId>)>,
    told: BTreeSet<TopicId>,
    /// When the last answer was asked for.
    asked: Mono,
}

impl Catalog {
    pub(super) fn new(plans: Topics, is_cluster: bool) -> Self {
        Self {
            checks_epochs: true,
            is_cluster,
            names: plans.which(|_| true),
            plans,
            ..Self::default()
        }
    }

    /// Asks for these topics in place of those of the workload, and believes every broker that names a leader.
    pub(super) fn subscribe(&mut self, names: impl IntoIterator<Item = &'static str>) {
        self.names = BTreeSet::from_iter(names).into_iter().collect();
        (self.plans, self.checks_epochs) = (Topics::default(), false);
    }

    /// The partitions of those of these topics that exist, sorted.
    pub(super) fn partitions(&self, topics: &[&str]) -> Vec<Partition> {
        self.all().filter(|it| topics.contains(&it.topic)).collect()
    }

    pub(super) fn led_by(&self, broker: BrokerId) -> Vec<Partition> {
        let is_led = |it: &Partition| self.leader(*it) == Some(broker);
        self.all().filter(is_led).collect()
    }

    pub(super) fn by_name(&self, topic: &str, index: i32) -> Option<Partition> {
        let (&topic, &(id, count)) = self.known.get_key_value(topic)?;
        (index < count).then_some(Partition { topic, id, index })
    }

    pub(super) fn by_id(&self, place: Place) -> Option<Partition> {
        self.all().find(|it| it.place() == place)
    }

    /// Whether the name of its topic still has that id.
    pub(super) fn is_current(&self, partition: Partition) -> bool {
        self.known.get(partition.topic).map(|it| it.0) == Some(partition.id)
    }

    /// Whether all of its topics exist.
    pub(super) fn is_complete(&self) -> bool {
        self.known.len() == self.names.len()
    }

    /// Whether it knows a topic by whose loss it would notice a wipe.
    pub(super) fn knows_lasting(&self) -> bool {
        self.known.keys().any(|it| self.plans.lasts(it))
    }

    pub(super) fn leader(&self, partition: Partition) -> Option<BrokerId> {
        match self.is_cluster {
            true => self.leaders.get(&partition.place())?.1,
            false => Some(BrokerId(0)),
        }
    }

    /// The epoch of that leader, or -1. A former leader refuses it, so the reader does not stay with a follower.
    pub(super) fn leader_epoch(&self, partition: Partition) -> i32 {
        self.leaders.get(&partition.place()).map_or(-1, |it| it.0)
    }

    pub(super) fn forget_leader(&mut self, topic: &str, index: i32) {
        if let Some(it) = self.by_name(topic, index) {
            self.leaders.entry(it.place()).and_modify(|it| it.1 = None);
        }
    }

    /// A topic does not exist.
    pub(super) fn forget(&mut self, topic: &str) {
        self.is_wiped |= self.known.remove(topic).is_some() && self.plans.lasts(topic);
    }

    pub(super) fn request(&self) -> MetadataRequest {
        let named = |it| MetadataRequestTopic::default().with_name(Some(topic_name(it)));
        MetadataRequest::default()
            .with_topics(Some(self.names.iter().copied().map(named).collect()))
            .with_allow_auto_topic_creation(false)
    }

    /// Takes the answer to a request of that time. Returns what is new in it.
    pub(super) fn learn(&mut self, asked: Mono, reply: &MetadataResponse) -> Vec<Fact> {
        // An answer that was overtaken may be from before a wipe.
        if asked < self.asked && !self.is_cluster {
            return Vec::new();
        }
        self.asked = asked;
        let topics = reply.topics.iter();
        topics.filter_map(|it| self.learn_topic(it)).collect()
    }

    fn learn_topic(&mut self, told: &MetadataResponseTopic) -> Option<Fact> {
        let name = told.name.as_ref()?.as_str();
        let name = *self.names.iter().find(|it| **it == name)?;
        let (topic, lasts) = (topic_id(told.topic_id), self.plans.lasts(name));
        for it in told.partitions.iter().filter(|_| self.is_cluster) {
            let partition = it.partition_index;
            let known = self.leaders.entry(Place { topic, partition });
            let known = known.or_insert((-1, None));
            if known.0 <= it.leader_epoch || !self.checks_epochs {
                *known = (it.leader_epoch, BrokerId::of_node(it.leader_id.0));
            }
        }
        let partitions = i32::try_from(told.partitions.len()).unwrap_or(i32::MAX);
        let before = self.known.get(name).copied();
        // A broker of a cluster may not have heard of a lasting topic yet, or of its newest partitions.
        if self.is_cluster && lasts && before.is_some_and(|it| partitions < it.1) {
            return None;
        }
        if told.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            self.forget(name);
        }
        if told.error_code != 0 || partitions == 0 || topic == TopicId::ZERO {
            return None;
        }
        self.known.insert(name, (topic, partitions));
        self.is_wiped |= lasts && before.is_some_and(|it| it.0 != topic);
        let plan = self.plans.get(name)?;
        if before.is_some_and(|it| it.0 == topic && it.1 < partitions) {
            return Some(Fact::Grown { topic, partitions });
        }
        self.told.insert(topic).then(|| Fact::Created {
            name: name.to_owned(),
            topic,
            partitions,
            safety: plan.safety,
            cleanup: plan.cleanup,
        })
    }

    fn all(&self) -> impl Iterator<Item = Partition> {
        self.known.iter().flat_map(|(&topic, &(id, count))| {
            (0..count).map(move |index| Partition { topic, id, index })
        })
    }
}
