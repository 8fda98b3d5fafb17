//! The clients of share groups. Each follows a script (`super::script`). The groups read topics of the other clients.
//!
//! | File | What it has |
//! | --- | --- |
//! | `member` | membership in a group, and the leaders of its partitions |
//! | `session` | ShareFetch and ShareAcknowledge |
//! | `worker`, `admin`, `auditor` | the scripts |

mod admin;
mod auditor;
mod member;
mod session;
mod worker;

use std::collections::BTreeMap;

use chronik_model::Mono;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::{self, MetadataRequest, MetadataResponse, StrBytes, TopicName};

use super::desk::Terms;
use super::dice::Dice;
use super::script::{Call, Client, Scripted, Target};
use crate::actor::{Actor, BrokerId};
use crate::history::{Fact, Part, Place, ShareFact, ShareGroup, TxnTopic};

/// A group with what its members agree on.
#[derive(Debug, Clone)]
pub struct Queue {
    /// The group.
    pub group: ShareGroup,
    /// The topics that it reads.
    pub topics: Vec<String>,
    /// From when to when its members are away.
    pub breaks: Vec<(Mono, Mono)>,
}

impl Queue {
    /// The end of the break that this time is in.
    fn break_until(&self, now: Mono) -> Option<Mono> {
        let mut breaks = self.breaks.iter();
        breaks.find_map(|(from, until)| (*from..*until).contains(&now).then_some(*until))
    }
}

/// A member that does with its records all that members do.
#[must_use]
pub fn worker(terms: &Terms, queue: Queue, dice: Dice) -> Box<dyn Actor> {
    let is_forwarded = terms.listener.forwards();
    let script = async move |mut client| worker::run(&mut client, &queue, is_forwarded).await;
    Box::new(Scripted::new("share member", terms, dice, script))
}

/// Sets the groups up, describes them, and resets and deletes the first. `is_timed` goes to [`ShareFact::Group`].
#[must_use]
pub fn admin(terms: &Terms, queues: Vec<Queue>, is_timed: bool, dice: Dice) -> Box<dyn Actor> {
    let script = async move |mut client| admin::run(&mut client, &queues, is_timed).await;
    Box::new(Scripted::new("share administrator", terms, dice, script))
}

/// Accepts all that is left when all is over, and reads the dead letters.
#[must_use]
pub fn auditor(terms: &Terms, queues: Vec<Queue>, dice: Dice) -> Box<dyn Actor> {
    let script = async move |mut client| auditor::run(&mut client, &queues).await;
    Box::new(Scripted::new("share auditor", terms, dice, script))
}

/// A partition as Metadata tells of it.
#[derive(Debug, Clone)]
struct Located {
    name: String,
    leader: Option<BrokerId>,
    part: Option<Part>,
}

/// The partitions of those topics that exist.
type Map = BTreeMap<Place, Located>;

impl Client {
    fn share(&self, fact: ShareFact) {
        self.note(Fact::Share(fact));
    }

    /// Asks any broker for these topics.
    async fn map(&mut self, topics: &[String]) -> Option<Map> {
        let named = |it: &String| MetadataRequestTopic::default().with_name(Some(name(it)));
        let call = Call {
            target: Target::Broker(self.any_broker()),
            api: (ApiKey::Metadata, 12),
            request: &MetadataRequest::default()
                .with_topics(Some(topics.iter().map(named).collect()))
                .with_allow_auto_topic_creation(false),
            refusals: &[],
        };
        let response = self.ask(&call, |_: &MetadataResponse| 0).await.ok()?;
        let mut map = Map::new();
        for told in response.topics.iter().filter(|it| it.error_code == 0) {
            let name = told.name.as_ref()?.to_string();
            let of_transactions = TxnTopic::ALL.into_iter().find(|it| it.name() == name);
            for partition in &told.partitions {
                let place = Place {
                    topic: messages::topic_id(told.topic_id),
                    partition: partition.partition_index,
                };
                let located = Located {
                    name: name.clone(),
                    leader: BrokerId::of_node(partition.leader_id.0),
                    part: of_transactions.map(|it| it.part(place.partition)),
                };
                map.insert(place, located);
            }
        }
        Some(map)
    }

    /// Whether the groups have their settings; `None` if no broker has answered.
    async fn is_set_up(&mut self) -> Option<bool> {
        let map = self.map(&[DEAD_LETTERS.to_owned()]).await?;
        Some(!map.is_empty())
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// The topic for the dead letters of all groups. It is made after their settings, so members wait for it. The topic with the
/// state of share groups is younger still, and a leader that knows that one has the settings.
const DEAD_LETTERS: &str = "dlq.all";
const DEAD_LETTER_PARTITIONS: i32 = 2;
