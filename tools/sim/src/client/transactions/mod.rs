//! Transactional clients.
//!
//! | File | What it has |
//! | --- | --- |
//! | `producer` | a transactional producer of either protocol |
//! | `fetch` | reading records and offsets as `read_committed` consumers do |
//! | `writer`, `transformer`, `reader`, `operator`, `auditor` | the scripts |

mod auditor;
mod fetch;
mod operator;
mod producer;
mod reader;
mod transformer;
mod writer;

use self::producer::{Producer, Protocol};
use super::catalog::Partition;
use super::dice::Dice;
use super::script::{Call, Client, Terms};
use crate::actor::Actor;
use crate::history::{Bookmark, Deed, Fact, Part, TxnFact, TxnTopic};
use crate::run::Setup;

/// What a transactional client does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Makes the topics, fences producers, deletes records, and waits until no transaction is open.
    Operator,
    /// Writes transactions.
    Writer {
        /// Counts the writers of a run.
        number: u16,
        /// The number in its transactional id. Two writers with the same fence each other.
        name: u16,
        /// Whether nobody else uses that id.
        is_alone: bool,
        /// Whether it speaks protocol 2.
        is_new: bool,
    },
    /// Consumes, transforms and produces.
    Transformer {
        /// Whether its group has the consumer protocol, and not the classic one.
        in_new_group: bool,
    },
    /// Reads with `read_committed` from anywhere.
    Reader,
    /// Reads everything when all is over.
    Auditor,
}

impl Role {
    /// Draws the clients of a run, without the auditor.
    pub(crate) fn draw(dice: &mut Dice) -> Vec<Self> {
        let mut roles = vec![Self::Operator, Self::Reader];
        let mut number = 0;
        for name in 0..dice.pick(&[1, 2, 2]) {
            let (instances, is_new) = (dice.pick(&[1, 1, 2]), dice.chance(60));
            for _ in 0..instances {
                roles.push(Self::Writer {
                    number,
                    name,
                    is_alone: instances == 1 && name != FENCED_NAME,
                    is_new,
                });
                number += 1;
            }
        }
        let in_new_group = dice.chance(50);
        let transformers = 0..dice.pick(&[0, 1, 2, 2]);
        roles.extend(transformers.map(|_| Self::Transformer { in_new_group }));
        roles
    }

    /// Its share of the operations.
    pub(crate) const fn weight(self) -> u64 {
        match self {
            Self::Operator | Self::Auditor => 1,
            Self::Reader => 6,
            Self::Writer { .. } | Self::Transformer { .. } => 10,
        }
    }

    /// The actor that plays it.
    pub(crate) fn play(self, terms: Terms, setup: &Setup) -> Box<dyn Actor> {
        let (actor, segment_bytes) = (terms.id.0, setup.segment_bytes);
        let tiering = setup.tier_configs().to_vec();
        let script = async move |client: &mut Client| match self {
            Self::Operator => operator::run(client, segment_bytes, &tiering).await,
            Self::Writer {
                number,
                name,
                is_alone,
                is_new,
            } => {
                let protocol = if is_new { Protocol::Two } else { Protocol::One };
                let producer = Producer::new(writer_name(name), protocol, is_alone, client);
                writer::run(client, producer, tally_of(number)).await;
            }
            Self::Transformer { in_new_group } => {
                let protocol = client.dice.pick(&[Protocol::One, Protocol::Two]);
                let name = format!("transformer-{actor}");
                let producer = Producer::new(name, protocol, true, client);
                transformer::run(client, producer, in_new_group).await;
            }
            Self::Reader => reader::run(client).await,
            Self::Auditor => auditor::run(client).await,
        };
        terms.play(self, async move |client| {
            let topics = TxnTopic::ALL.map(TxnTopic::name);
            client.catalog().subscribe(topics);
            script(client).await;
        })
    }
}

impl Client {
    /// Waits until every topic has been made.
    async fn await_topics(&mut self) {
        while self.may_begin() && !self.catalog().is_complete() {
            self.pause(50, 200).await;
            self.refresh().await;
        }
    }

    /// It has its topic's id once its leader was found.
    fn partition(&self, part: Part) -> Partition {
        let known = self.catalog().by_name(part.topic.name(), part.index);
        known.unwrap_or_else(|| Partition::named(part.topic.name(), part.index))
    }

    fn tell(&self, fact: TxnFact) {
        self.note(Fact::Transactional(fact));
    }

    fn did(&self, deed: Deed) {
        self.tell(TxnFact::Did(deed));
    }
}

const fn leader_of(part: Part) -> Call {
    Call::leader(part.topic.name(), part.index)
}

fn writer_name(name: u16) -> String {
    format!("writer-{name}")
}

/// The offset that a writer commits: the number of its transaction. Two writers share a group.
fn tally_of(writer: u16) -> Bookmark {
    Bookmark {
        group: TRANSFORMERS_GROUP + 1 + writer / 2,
        index: i32::from(writer % 2),
    }
}

/// The operator fences the writers with this name now and then.
const FENCED_NAME: u16 = 1;
/// Other clients' groups have smaller numbers.
const TRANSFORMERS_GROUP: u16 = 2_000;
/// The group of the transformers, and those of up to four writers.
const GROUPS: [u16; 3] = [
    TRANSFORMERS_GROUP,
    TRANSFORMERS_GROUP + 1,
    TRANSFORMERS_GROUP + 2,
];
