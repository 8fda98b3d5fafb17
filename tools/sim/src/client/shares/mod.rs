//! The clients of share groups. The groups read topics of the other clients.
//!
//! | File | What it has |
//! | --- | --- |
//! | `member` | membership in a group, and the leaders of its partitions |
//! | `session` | ShareFetch and ShareAcknowledge |
//! | `worker`, `admin`, `auditor` | the scripts |

pub(crate) mod admin;
pub(crate) mod auditor;
mod member;
mod session;
pub(crate) mod worker;

use chronik_model::Mono;

use super::catalog::Partition;
use super::script::{Call, Client};
use crate::history::{Fact, Part, ShareFact, ShareGroup, TxnTopic};

/// A group with what its members agree on.
#[derive(Debug, Clone)]
pub(crate) struct Queue {
    /// The group.
    pub(crate) group: ShareGroup,
    /// The topics that it reads.
    pub(crate) topics: Vec<&'static str>,
    /// From when to when its members are away.
    pub(crate) breaks: Vec<(Mono, Mono)>,
}

impl Queue {
    /// The end of the break that this time is in.
    fn break_until(&self, now: Mono) -> Option<Mono> {
        let mut breaks = self.breaks.iter();
        breaks.find_map(|(from, until)| (*from..*until).contains(&now).then_some(*until))
    }
}

impl Client {
    fn share(&self, fact: ShareFact) {
        self.note(Fact::Share(fact));
    }

    fn subscribe_to(&self, queues: &[Queue]) {
        let topics = queues.iter().flat_map(|it| it.topics.clone());
        self.catalog().subscribe(topics.chain([DEAD_LETTERS]));
    }

    /// Asks any broker for the partitions of these topics.
    async fn partitions(&mut self, topics: &[&str]) -> Option<Vec<Partition>> {
        self.count_operation();
        self.refresh().await?;
        Some(self.catalog().partitions(topics))
    }

    /// Whether the groups have their settings; `None` if no broker has answered.
    async fn is_set_up(&mut self) -> Option<bool> {
        Some(!self.partitions(&[DEAD_LETTERS]).await?.is_empty())
    }

    async fn offset_at(&mut self, of: Partition, timestamp: i64) -> Option<i64> {
        let call = Call::leader(of.topic, of.index);
        self.list_offset(call, of, timestamp, false).await.ok()
    }
}

/// The same partition, if transactions write to it.
fn transactional(partition: Partition) -> Option<Part> {
    let mut topics = TxnTopic::ALL.into_iter();
    let topic = topics.find(|it| it.name() == partition.topic)?;
    Some(topic.part(partition.index))
}

/// The topic for the dead letters of all groups. It is made after their settings, so members wait for it. The topic with the
/// state of share groups is younger still, and a leader that knows that one has the settings.
const DEAD_LETTERS: &str = "dlq.all";
const DEAD_LETTER_PARTITIONS: i32 = 2;
