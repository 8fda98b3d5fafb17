//! Whoever wins an election of the quorum has every committed entry of the metadata log.
//!
//! There is one excuse (rule Q5). A rollback has taken the entry from a voter, and the winner has given the voters that
//! still have it their time: none has refused it within 100 ms, or none has won within 5 s of a refusal.

use std::collections::BTreeMap;

use chronik_model::Mono;
use chronik_node::Ballot;

use super::rule::{Rule, Violation};
use crate::actor::BrokerId;
use crate::world::{Loss, QuorumStep};

/// The least time that two ticks span, by a clock that is fast.
const ANSWER_MS: i64 = 99;
/// The same for fifty ticks.
const YIELD_MS: i64 = 4_890;

/// An entry of the metadata log. The greater one ends the better log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryId {
    pub(super) term: u64,
    pub(super) index: u64,
}

/// Checks that the winner of each election of the quorum has every committed entry.
#[derive(Debug, Default)]
pub(super) struct QuorumChecker {
    /// The winner that lacks an entry and is excused.
    pub(super) excused: Option<BrokerId>,
    voters: BTreeMap<BrokerId, Voter>,
    wins: Vec<Win>,
    committed: Committed,
    /// The index of the last entry that the latest rollback may have taken.
    taken: u64,
}

/// The newest entry that a broker has applied.
#[derive(Debug, Clone, Copy, Default)]
struct Committed {
    entry: EntryId,
    /// It was committed in this term or an earlier one.
    by_term: u64,
    at: Mono,
}

#[derive(Debug, Default)]
struct Voter {
    term: u64,
    last_entry: u64,
    pre_votes: PreVotes,
    /// When its term began for it.
    began: Mono,
    /// Whether the others had had their time by then.
    has_waited: bool,
    /// The end of the log with which it asks for votes in this term.
    offers: Option<EntryId>,
}

/// The answers that a voter has had since it last knew a leader.
#[derive(Debug, Default)]
struct PreVotes {
    /// Whether its latest request was refused.
    is_refused: bool,
    first_refusal: Option<Mono>,
    /// The first grant since a request was refused.
    first_grant: Option<Mono>,
}

#[derive(Debug, Clone, Copy)]
struct Win {
    broker: BrokerId,
    term: u64,
    began: Mono,
    log: EntryId,
    has_waited: bool,
}

impl QuorumChecker {
    /// A broker's quorum has taken a step.
    pub(super) fn stepped(&mut self, step: &QuorumStep) -> Result<(), Violation> {
        let voter = self.voters.entry(step.broker).or_default();
        voter.take(step);
        let leads = step.leader == Some(step.broker);
        let Some(log) = voter.offers.take_if(|_| leads) else {
            return Ok(());
        };
        self.wins.push(Win {
            broker: step.broker,
            term: voter.term,
            began: voter.began,
            log,
            has_waited: voter.has_waited,
        });
        self.check(step.now)
    }

    /// A broker has applied the log up to this entry. A deposed leader may do so after its successor has won.
    pub(super) fn applied(
        &mut self,
        at: Mono,
        broker: BrokerId,
        entry: EntryId,
    ) -> Result<(), Violation> {
        if entry.index <= self.committed.entry.index {
            return Ok(());
        }
        let known = self.voters.get(&broker).map_or(0, |it| it.term);
        let by_term = known.max(entry.term);
        self.committed = Committed { entry, by_term, at };
        self.check(at)
    }

    /// A broker has lost its process, and maybe more.
    pub(super) fn lost(&mut self, broker: BrokerId, loss: Loss) {
        let voter = self.voters.entry(broker).or_default();
        (voter.pre_votes, voter.offers) = (PreVotes::default(), None);
        if loss == Loss::Disk {
            self.taken = voter.last_entry;
        }
    }

    fn check(&mut self, at: Mono) -> Result<(), Violation> {
        let Committed { entry, by_term, .. } = self.committed;
        // The votes of an earlier term may arrive late. A rollback may also take a voter back to such a term.
        let is_later = |win: &Win| win.term > by_term || win.began > self.committed.at;
        let Some(win) = self.wins.iter().find(|it| it.log < entry && is_later(it)) else {
            return Ok(());
        };
        if win.has_waited && entry.index <= self.taken {
            self.excused = Some(win.broker);
            return Ok(());
        }
        let what = format!(
            "broker {} leads the quorum in term {} with a log up to {:?}, but {entry:?} is committed",
            win.broker.0, win.term, win.log
        );
        Err(Violation::new(Rule::Metadata, at, what))
    }
}

impl Voter {
    fn take(&mut self, step: &QuorumStep) {
        self.last_entry = step.last_entry;
        if let Some(ballot) = step.heard {
            self.pre_votes.hear(step.now, ballot);
        }
        if std::mem::replace(&mut self.term, step.term) != step.term {
            self.has_waited = self.pre_votes.are_overdue(step.now);
            (self.began, self.offers) = (step.now, None);
            self.pre_votes.first_grant = None;
        }
        match step.asked {
            Some(Ballot::PreVoteAsked) => self.pre_votes.is_refused = false,
            Some(Ballot::VoteAsked {
                last_term: term,
                last_index: index,
            }) => self.offers = Some(EntryId { term, index }),
            Some(Ballot::PreVoteGranted | Ballot::PreVoteRefused) | None => {}
        }
        if step.leader.is_some() {
            self.pre_votes = PreVotes::default();
        }
    }
}

impl PreVotes {
    fn hear(&mut self, now: Mono, ballot: Ballot) {
        match ballot {
            Ballot::PreVoteRefused => {
                (self.is_refused, self.first_grant) = (true, None);
                self.first_refusal.get_or_insert(now);
            }
            Ballot::PreVoteGranted if !self.is_refused => {
                self.first_grant.get_or_insert(now);
            }
            Ballot::PreVoteGranted | Ballot::PreVoteAsked | Ballot::VoteAsked { .. } => {}
        }
    }

    /// Whether a voter with a better log has had its time to refuse, or to win.
    fn are_overdue(&self, now: Mono) -> bool {
        let is_over = |since: Option<Mono>, ms| since.is_some_and(|it| it.plus_ms(ms) <= now);
        is_over(self.first_grant, ANSWER_MS) || is_over(self.first_refusal, YIELD_MS)
    }
}
