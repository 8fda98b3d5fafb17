//! What one actor knows of the run's topics: which exist, under which id, with how many partitions.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::TopicId;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::metadata_response::MetadataResponseTopic;
use chronik_protocol::messages::{
    MetadataRequest, MetadataResponse, StrBytes, TopicName, topic_id,
};

use super::topics::{Role, Topics};
use crate::actor::{ActorOutputs, BrokerId};
use crate::history::{Fact, Place};

/// A topic that exists, as far as the actor knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Known {
    /// Its id.
    pub id: TopicId,
    /// Its partitions.
    pub partitions: i32,
}

/// A partition, and which topic of the run it is one of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Spot {
    /// Index of the topic among [`Topics`].
    pub plan: usize,
    /// The partition.
    pub place: Place,
}

/// The topics that one actor knows, with their ids and partitions.
#[derive(Debug)]
pub struct Catalog {
    topics: Topics,
    known: Vec<Option<Known>>,
    /// The broker that is asked; `None` where it leads everything.
    home: Option<BrokerId>,
    /// The newest leader epoch of each partition that a broker has named, and its leader.
    leaders: BTreeMap<Place, (i32, Option<BrokerId>)>,
    told: BTreeSet<TopicId>,
    /// The topics that last are gone, or others have their names.
    wiped: bool,
}

impl Catalog {
    /// Knows the conventions, and of no topic that it exists.
    #[must_use]
    pub fn new(topics: Topics, home: Option<BrokerId>) -> Self {
        let known = topics.all().iter().map(|_| None).collect();
        let told = BTreeSet::new();
        Self {
            topics,
            known,
            home,
            leaders: BTreeMap::new(),
            told,
            wiped: false,
        }
    }

    /// The conventions.
    #[must_use]
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// What is known of one topic.
    #[must_use]
    pub fn known(&self, plan: usize) -> Option<Known> {
        self.known.get(plan).copied().flatten()
    }

    /// The name of a topic, as requests have it.
    #[must_use]
    pub fn name(&self, plan: usize) -> TopicName {
        let name = self.topics.get(plan).map(|it| it.name.clone());
        TopicName(StrBytes::from_string(name.unwrap_or_default()))
    }

    /// The partitions of one topic that can be written and read where this actor is connected.
    pub fn led_spots(&self, plan: usize) -> impl Iterator<Item = Spot> {
        self.spots(plan).filter(|spot| self.is_led(spot))
    }

    /// The partitions of one topic.
    pub fn spots(&self, plan: usize) -> impl Iterator<Item = Spot> + use<> {
        let known = self.known(plan);
        let partitions = 0..known.map_or(0, |it| it.partitions);
        let topic = known.map_or(TopicId::ZERO, |it| it.id);
        partitions.map(move |partition| Spot {
            plan,
            place: Place { topic, partition },
        })
    }

    /// Whether every topic of the run is known to exist.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.known.iter().all(Option::is_some)
    }

    /// Whether a topic is known whose absence would tell that the brokers have lost everything.
    #[must_use]
    pub fn knows_lasting(&self) -> bool {
        let lasting = self.topics.which(|plan| plan.role == Role::Lasting);
        lasting.iter().any(|plan| self.known(*plan).is_some())
    }

    /// Another broker is asked from now on.
    pub const fn turn_to(&mut self, broker: BrokerId) {
        self.home = Some(broker);
    }

    /// The broker that is asked; `None` outside of a cluster.
    #[must_use]
    pub const fn home(&self) -> Option<BrokerId> {
        self.home
    }

    /// The leader of a partition; `None` if it has none, and outside of a cluster.
    #[must_use]
    pub fn leader(&self, spot: &Spot) -> Option<BrokerId> {
        self.leaders.get(&spot.place)?.1
    }

    /// The epoch of that leader, or -1. A former leader refuses it, so the reader does not stay with a follower.
    #[must_use]
    pub fn leader_epoch(&self, spot: &Spot) -> i32 {
        self.leaders
            .get(&spot.place)
            .map_or(-1, |(epoch, _)| *epoch)
    }

    /// Whether that partition can be written and read where this actor is connected.
    #[must_use]
    pub fn is_led(&self, spot: &Spot) -> bool {
        self.leader(spot) == self.home
    }

    /// Whether that partition is still one of the topic of that name.
    #[must_use]
    pub fn is_current(&self, spot: &Spot) -> bool {
        self.known(spot.plan)
            .is_some_and(|it| it.id == spot.place.topic)
    }

    /// Which topic has that id.
    #[must_use]
    pub fn plan_of(&self, id: TopicId) -> Option<usize> {
        let is = |known: &Option<Known>| known.is_some_and(|known| known.id == id);
        self.known.iter().position(is)
    }

    /// The question for all of the run's topics; `version` must have topic ids.
    #[must_use]
    pub fn question(&self) -> MetadataRequest {
        let names = (0..self.topics.all().len())
            .map(|plan| MetadataRequestTopic::default().with_name(Some(self.name(plan))));
        MetadataRequest::default()
            .with_topics(Some(names.collect()))
            .with_allow_auto_topic_creation(false)
    }

    /// Takes the answer, and tells what is new in it.
    pub fn learn(&mut self, response: &MetadataResponse, out: &mut ActorOutputs) {
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name);
            let Some(plan) = self.topics.index_of(name) else {
                continue;
            };
            if self.home.is_some() {
                self.learn_leaders(topic);
            }
            let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            if self.is_stale(plan, partitions) {
                continue;
            }
            match topic.error_code {
                0 => self.note(plan, topic_id(topic.topic_id), partitions, out),
                UNKNOWN_TOPIC_OR_PARTITION => self.forget(plan),
                _ => {}
            }
        }
    }

    /// Kafka's clients, too, ignore a leader of an epoch before the one that they know.
    fn learn_leaders(&mut self, topic: &MetadataResponseTopic) {
        for partition in &topic.partitions {
            let place = Place {
                topic: topic_id(topic.topic_id),
                partition: partition.partition_index,
            };
            let told = (
                partition.leader_epoch,
                BrokerId::of_node(partition.leader_id.0),
            );
            let known = self.leaders.entry(place).or_insert(told);
            if known.0 <= told.0 {
                *known = told;
            }
        }
    }

    /// A broker of a cluster may not have heard of a lasting topic yet, or of its newest partitions.
    fn is_stale(&self, plan: usize, partitions: i32) -> bool {
        let lasts = self.topics.get(plan).map(|it| it.role) == Some(Role::Lasting);
        let has_fewer = self
            .known(plan)
            .is_some_and(|it| partitions < it.partitions);
        self.home.is_some() && lasts && has_fewer
    }

    /// A topic exists.
    pub fn note(&mut self, plan: usize, id: TopicId, partitions: i32, out: &mut ActorOutputs) {
        let (Some(place), Some(convention)) = (self.known.get_mut(plan), self.topics.get(plan))
        else {
            return;
        };
        if partitions == 0 || id == TopicId::ZERO {
            return;
        }
        let before = place.replace(Known { id, partitions });
        let is_other = before.is_some_and(|before| before.id != id);
        self.wiped |= is_other && convention.role == Role::Lasting;
        let has_grown = before.is_some_and(|it| it.id == id && it.partitions < partitions);
        if has_grown {
            let topic = id;
            out.facts.push(Fact::Grown { topic, partitions });
        }
        if self.told.insert(id) {
            out.facts.push(Fact::Created {
                name: convention.name.clone(),
                topic: id,
                partitions,
                safety: convention.safety,
                cleanup: convention.cleanup,
            });
        }
    }

    /// A topic does not exist.
    pub fn forget(&mut self, plan: usize) {
        let lasts = self.topics.get(plan).map(|it| it.role) == Some(Role::Lasting);
        let known = self.known.get_mut(plan).and_then(Option::take);
        self.wiped |= known.is_some() && lasts;
    }

    /// Whether the brokers have lost everything since this was last asked: what they gave out before,
    /// producer ids among it, they may give to others now.
    pub fn take_wiped(&mut self) -> bool {
        std::mem::take(&mut self.wiped)
    }

    /// Partitions of existing topics that may be named where ids can not be used.
    #[must_use]
    pub fn usable(&self, by_id: bool) -> Vec<usize> {
        let usable = |plan: &super::topics::TopicPlan| by_id || plan.role == Role::Lasting;
        self.topics.which(usable)
    }
}

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
