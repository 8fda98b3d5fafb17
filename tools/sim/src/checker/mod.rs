//! Judges what happened: a history of facts goes in as it grows, and the first broken promise comes
//! out.
//!
//! | File | What is judged |
//! | --- | --- |
//! | `records` | each send, fetch, end and deletion, as it becomes known |
//! | `copies` | whether a record may stand where it is seen |
//! | `scan` | the whole of a partition, when all is over |
//! | `groups` | who owns which partition |
//! | `commits` | which committed offsets may be read |
//! | `transactions` | how transactions end, and what is visible of them |
//! | `access` | who gets in, what they may do, and how much of it |
//! | `restore` | a restored partition, against its backup |
//! | `shares` | what share groups deliver, to whom and how often |
//! | `streams` | which thread of a streams group runs which task |
//! | `replay` | a replica's open transactions, against those of its batches |
//! | `replica` | a replica's own numbers, after each step |
//! | `cluster` | what holds between brokers, after each step |
//! | `partition` | what the replicas of one partition have of its committed records |
//! | `quorum` | whether the leader of the quorum has every committed entry |
//! | `leaders` | who leads a partition in which epoch |
//! | `resignations` | whether a leader that is out of touch stops writing |
//! | `elections` | changes of leaders and ISRs, which are also counted |
//!
//! Two things decide what is binding. *When it was asked*: an answer has to know of everything that
//! was known before its question was sent. *What may be gone*: `excuse` lists every reason, and nothing else may ever take
//! anything.

mod access;
mod backfill;
mod calm;
mod cluster;
mod commits;
mod copies;
mod demotions;
mod elections;
mod excuse;
mod gaps;
mod groups;
mod handovers;
mod judge;
mod leaders;
mod log;
mod log_starts;
mod own_moves;
mod partition;
mod quorum;
mod records;
mod replay;
mod replica;
mod resignations;
mod restore;
mod rule;
mod scan;
mod sends;
mod shares;
mod stairs;
mod streams;
#[cfg(test)]
mod tests;
mod transactions;

pub(crate) use backfill::Backfilled;
pub(crate) use calm::{Calm, Forgetful};
pub(crate) use demotions::COUNTERS as DEMOTION_COUNTERS;
pub use excuse::{Excuse, Excuses};
pub use judge::Judge;
pub(crate) use log_starts::LogStarts;
pub(crate) use replay::Replay;
pub use replica::{ReplicaChecker, ReplicaState};
pub use rule::{Rule, Violation};

use std::collections::BTreeSet;

use access::Access;
use chronik_model::Mono;
use commits::Commits;
use groups::{Given, Owners};
use records::{Fetched, Records, Topic};
use restore::Restore;
use scan::Scan;
use sends::Attempt;
use shares::Shares;
use streams::Threads;
use transactions::{Answerer, Transactions};

use crate::actor::{ActorId, BrokerId};
use crate::history::{Entry, Event, Fact, Happening, Place, TxnFact};

/// The longest session of a member.
const SESSION_MS: i64 = 6_000;
/// Members end their sessions at least so much earlier than coordinators do.
const SESSION_MARGIN_MS: i64 = 50;

/// Takes the facts of a history, and finds the first broken promise.
#[derive(Debug, Default)]
pub struct Checker {
    records: Records,
    owners: Owners,
    commits: Commits,
    transactions: Transactions,
    access: Access,
    restore: Restore,
    shares: Shares,
    threads: Threads,
    /// The partitions of a cluster that hold groups.
    of_groups: BTreeSet<Place>,
    /// Partitions whose next leader lacks committed records. Until it leads, a deposed leader may still show them.
    shortened: BTreeSet<Place>,
}

impl Checker {
    /// A checker of an empty history.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The same for partitions with several replicas.
    #[must_use]
    pub const fn of_replicated(mut self) -> Self {
        self.records.has_followers = true;
        self
    }

    /// Takes the next entry of the history; entries come by their time.
    ///
    /// # Errors
    /// It breaks a promise.
    pub fn take(&mut self, entry: &Entry) -> Result<(), Violation> {
        self.records.now = entry.at;
        match &entry.what {
            _ if !self.shares.is_on() => {}
            Event::Fact(fact) => self.shares.overhear(fact),
            Event::World(what) => {
                let is_alone = !self.records.has_followers;
                self.shares.happened(entry.at, what, is_alone);
            }
        }
        match &entry.what {
            Event::Fact(fact) => self.fact(entry, fact),
            Event::World(happening) => self.happened(entry.at, happening),
        }
    }

    /// The history is over.
    ///
    /// # Errors
    /// What was promised has not been seen.
    pub fn finish(&self) -> Result<(), Violation> {
        self.records.finish()?;
        self.restore.finish()?;
        self.shares.finish()?;
        self.transactions.finish()
    }

    /// How often each excuse was used.
    #[must_use]
    pub fn excuses(&self) -> Excuses {
        let all = self.records.excuses.clone();
        all.add(&self.owners.excuses);
        all.add(&self.transactions.excuses);
        all.add(&self.access.excuses);
        all.add(&self.restore.excuses);
        all.add(self.shares.excuses());
        all
    }

    /// The world's word that a partition is on disk up to `end`, so that no power cut takes that.
    pub fn synced(&mut self, place: Place, end: i64) {
        self.records.synced(place, end);
    }

    /// Bytes of a broker of a cluster reach an actor. The facts that follow come from them.
    pub fn answers(&mut self, at: Mono, broker: BrokerId, actor: ActorId) {
        self.records.leaders.source = Some(broker);
        self.records.leaders.hearer = Some(actor);
        let leaders = &self.records.leaders;
        let spans = self
            .of_groups
            .iter()
            .flat_map(|place| leaders.deposed(*place, Mono::MAX));
        let spans = spans.map(|(from, until)| (from, until.min(at)));
        for (_, until) in spans.filter(|(from, until)| from.plus_ms(SESSION_MARGIN_MS) < *until) {
            let misled = self.owners.misled.entry(actor).or_default();
            *misled = until.plus_ms(SESSION_MS).max(*misled);
        }
    }

    /// The answer of a broker reaches the broker that forwards for an actor.
    pub fn answers_in_tunnel(&mut self, at: Mono, broker: BrokerId, actor: ActorId) {
        self.answers(at, broker, actor);
        self.records.leaders.answers_in_tunnel(at, broker, actor);
    }

    fn happened(&mut self, at: Mono, happening: &Happening) -> Result<(), Violation> {
        self.restore
            .happened(happening, !self.records.has_followers);
        match happening {
            Happening::Leads {
                place,
                broker,
                epoch,
                end,
                coordinates,
            } => {
                self.of_groups.extend(coordinates.then_some(*place));
                let leaders = &mut self.records.leaders;
                leaders.leads(at, *place, *broker, *epoch, *end)?;
                self.records.elected(*place, *epoch);
                if self.shortened.remove(place) {
                    self.records.shortened(*place);
                }
            }
            Happening::HandedOver(place, epoch) => self.records.handed_over(*place, *epoch),
            Happening::Resigns(place, epoch) => self.records.leaders.resigns(at, *place, *epoch),
            Happening::BeganAnew(place, broker, start) => {
                self.records.leaders.began_anew(*place, *broker, *start);
            }
            Happening::Shortened(place) => {
                self.shortened.insert(*place);
                self.records.shortened(*place);
            }
            Happening::Forgets(place, broker, end) => {
                self.records.leaders.forgets(*place, *broker, *end);
            }
            // What one broker of a cluster loses is no excuse: the others have it.
            Happening::Died { .. }
            | Happening::Forgotten
            | Happening::Wiped
            | Happening::Damaged(..)
            | Happening::Offline(..)
                if self.records.has_followers => {}
            Happening::Died { power } => {
                self.records.died();
                if *power {
                    self.records.power_cut();
                }
            }
            Happening::Forgotten => self.records.power_cut(),
            Happening::Rebuilt => self.records.rebuilt(),
            Happening::Damaged(place, offsets) => {
                self.records.log(*place).damaged.push(offsets.clone());
            }
            Happening::Offline(place, end) => {
                let log = self.records.log(*place);
                log.is_offline |= log.first_damaged().is_some_and(|first| first <= *end);
            }
            Happening::Wiped => {
                self.records.wiped();
                self.owners.wiped();
                self.threads.wiped();
                self.commits.wiped(at);
            }
            Happening::Serves { .. } => self.records.started(),
            Happening::Fault(_)
            | Happening::MetadataLost(_)
            | Happening::EndForgotten(_)
            | Happening::Healed => {}
        }
        Ok(())
    }

    #[expect(
        clippy::too_many_lines,
        reason = "one arm for each fact, none of them long"
    )]
    fn fact(&mut self, entry: &Entry, fact: &Fact) -> Result<(), Violation> {
        let at = entry.at;
        let actor = entry.actor.unwrap_or(ActorId(u16::MAX));
        match fact {
            Fact::Created {
                name,
                topic,
                partitions,
                safety,
                cleanup,
            } => {
                let told = Topic::new(name, *partitions, *safety, *cleanup);
                self.records.created(*topic, told);
            }
            Fact::Grown { topic, partitions } => self.records.grown(*topic, *partitions),
            Fact::Deleting(topic) | Fact::Deleted(topic) => self.records.going(*topic),
            Fact::DeletingRecords { place, before } => {
                self.records.deleting_records(*place, *before);
            }
            Fact::DeletedRecords {
                place,
                asked,
                log_start,
            } => self.records.deleted_records(*place, *asked, *log_start)?,
            Fact::ProducerId { id, asked } => self.records.producer(*id, *asked)?,
            Fact::Sent {
                op,
                place,
                values,
                keys,
                acks,
                sequence,
            } => self.records.sent(&Attempt {
                actor,
                op: *op,
                place: *place,
                values,
                keys,
                acks: *acks,
                sequence: *sequence,
            })?,
            Fact::SendEnded { op, end } => self.records.send_ended(actor, *op, *end)?,
            Fact::OutOfOrder(op) => self.records.out_of_order(actor, *op)?,
            Fact::Read {
                reader,
                place,
                asked,
                position,
                records,
                high_watermark,
                log_start,
            } => self.records.fetched(&Fetched {
                actor,
                reader: *reader,
                place: *place,
                asked: self.records.binding(*place, *asked),
                position: *position,
                records,
                high_watermark: *high_watermark,
                log_start: *log_start,
            })?,
            Fact::Owns {
                group,
                member,
                epoch,
                places,
            } => self.owners.owns(&Given {
                at,
                actor,
                group: *group,
                member,
                epoch: *epoch,
                places,
            })?,
            Fact::GivesUp {
                group,
                member,
                places,
            } => self.owners.gives_up(*group, member, places.as_deref()),
            Fact::Committing {
                op, group, offsets, ..
            } => self.commits.begin(at, (actor, *op), *group, offsets),
            Fact::CommitEnded { op, end } => self.commits.end(at, (actor, *op), *end),
            Fact::CommitsRead {
                group,
                asked,
                offsets,
            } => self.commits_read(at, *asked, *group, offsets)?,
            Fact::OutOfRange {
                place,
                asked,
                position,
            } => self.records.out_of_range(*place, *asked, *position)?,
            Fact::EndRead { place, asked, end } => self.records.end_read(*place, *asked, *end)?,
            Fact::Scanned {
                place,
                log_start,
                high_watermark,
                records,
            } => self.records.scanned(&Scan {
                place: *place,
                log_start: *log_start,
                high_watermark: *high_watermark,
                records,
            })?,
            Fact::Transactional(fact) => {
                let answerer = self.answerer(fact);
                self.transactions.take(at, fact, answerer)?;
            }
            Fact::Access(fact) => {
                let tunnelled = |since| self.records.leaders.tunnelled(since).collect();
                self.access.take((at, actor), fact, tunnelled)?;
            }
            Fact::Restore(fact) => {
                let binding = |place, asked| self.records.binding(place, asked);
                self.restore.take(at, fact, binding)?;
            }
            Fact::Share(fact) => self.share_fact(at, actor, fact)?,
            Fact::Streams(now) => self.threads.runs((at, actor), now, &mut self.owners)?,
            Fact::Protocol(what) => {
                return Err(Violation::new(Rule::Protocol, at, what.clone()));
            }
        }
        Ok(())
    }

    fn commits_read(
        &mut self,
        at: Mono,
        asked: Mono,
        group: u16,
        offsets: &[(Place, i64)],
    ) -> Result<(), Violation> {
        let asked = self.binding_of_groups(asked);
        for (place, offset) in offsets {
            if !self.records.is_going(*place) {
                self.commits.read(at, asked, (group, *place), *offset)?;
            }
        }
        Ok(())
    }

    /// What may excuse the broker that a transactional client has this fact from.
    fn answerer(&self, fact: &TxnFact) -> Answerer {
        let mut answerer = Answerer::default();
        if let TxnFact::Read(read) = fact {
            answerer.forgotten = self.records.leaders.forgotten(read.place);
            let uploaded = self.records.ever_uploaded.get(&read.place);
            answerer.uploaded = uploaded.copied().unwrap_or(0);
        }
        answerer
    }

    /// The time that binds the answer of a group coordinator, which may have been deposed.
    fn binding_of_groups(&self, asked: Mono) -> Mono {
        let binding = |place: &Place| self.records.binding(*place, asked);
        self.of_groups.iter().map(binding).fold(asked, Mono::min)
    }
}
