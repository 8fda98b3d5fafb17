//! Broker 0 has committed entry 5 in term 1. Broker 2 wins term 2.

use chronik_model::Mono;
use chronik_node::Ballot::{self, PreVoteAsked, PreVoteGranted, PreVoteRefused};

use crate::actor::BrokerId;
use crate::checker::quorum::{EntryId, QuorumChecker};
use crate::checker::{Rule, Violation};
use crate::world::{Loss, QuorumStep};

const FORMER: BrokerId = BrokerId(0);
const WINNER: BrokerId = BrokerId(2);
const ENTRY: EntryId = EntryId { term: 1, index: 5 };

const KEPT: Result<bool, Rule> = Ok(false);
const EXCUSED: Result<bool, Rule> = Ok(true);
const BROKEN: Result<bool, Rule> = Err(Rule::Metadata);

fn step(broker: BrokerId, term: u64, at_ms: i64) -> QuorumStep {
    QuorumStep {
        broker,
        term,
        leader: None,
        last_entry: ENTRY.index,
        heard: None,
        asked: None,
        now: Mono(0).plus_ms(at_ms),
    }
}

/// The winner's log ends at `last_index`. It has these pre-votes by the millisecond, and asks for votes at `at_ms`.
fn judge(
    loss: Loss,
    last_index: u64,
    pre_votes: &[(i64, Ballot)],
    at_ms: i64,
) -> Result<bool, Rule> {
    let verdicts = [false, true].map(|is_applied_late| {
        let mut checker = QuorumChecker::default();
        checker.stepped(&step(FORMER, 1, 0))?;
        checker.stepped(&step(WINNER, 1, 0))?;
        if !is_applied_late {
            checker.applied(Mono(0), FORMER, ENTRY)?;
        }
        checker.lost(FORMER, loss);
        for (at_ms, ballot) in pre_votes {
            let mut step = step(WINNER, 1, *at_ms);
            match *ballot == PreVoteAsked {
                true => step.asked = Some(*ballot),
                false => step.heard = Some(*ballot),
            }
            checker.stepped(&step)?;
        }
        let mut step = step(WINNER, 2, at_ms);
        step.asked = Some(Ballot::VoteAsked {
            last_term: 1,
            last_index,
        });
        checker.stepped(&step)?;
        (step.asked, step.leader) = (None, Some(WINNER));
        checker.stepped(&step)?;
        checker.applied(step.now, FORMER, ENTRY)?;
        Ok(checker.excused.is_some())
    });
    let [early, late] = verdicts.map(|it| it.map_err(|broken: Violation| broken.rule));
    assert_eq!(early, late);
    early
}

#[test]
fn only_a_rollback_excuses_a_winner_without_a_committed_entry() {
    let granted = [(0, PreVoteAsked), (1, PreVoteGranted)];
    assert_eq!(judge(Loss::Cache, 5, &granted, 1), KEPT);
    assert_eq!(judge(Loss::Disk, 5, &granted, 150), KEPT);
    assert_eq!(judge(Loss::Disk, 4, &granted, 150), EXCUSED);
    assert_eq!(judge(Loss::Cache, 4, &granted, 150), BROKEN);
    assert_eq!(judge(Loss::Directory, 4, &granted, 150), BROKEN);
}

#[test]
fn the_winner_must_have_given_the_better_log_its_time() {
    let check = |pre_votes: &[(i64, Ballot)], at_ms, expected| {
        let verdict = judge(Loss::Disk, 4, pre_votes, at_ms);
        assert_eq!(verdict, expected, "{pre_votes:?} {at_ms}");
    };
    check(&[(0, PreVoteAsked), (900, PreVoteGranted)], 950, BROKEN);
    for [first, second] in [
        [PreVoteGranted, PreVoteRefused],
        [PreVoteRefused, PreVoteGranted],
    ] {
        check(&[(1, first), (2, second)], 4_000, BROKEN);
        check(&[(1, first), (2, second)], 5_000, EXCUSED);
    }
    let falls_silent = [
        (1, PreVoteRefused),
        (900, PreVoteAsked),
        (901, PreVoteGranted),
    ];
    check(&falls_silent, 1_050, EXCUSED);
}
