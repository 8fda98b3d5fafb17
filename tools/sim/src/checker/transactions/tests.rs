//! Each rule of transactions with a history that breaks it, and a neighbour that does not.

use chronik_model::{Mono, TopicId};

use super::{Answerer, Transactions};
use crate::actor::ActorId;
use crate::checker::Rule;
use crate::history::{Bookmark, CommittedRead, Part, Place, TxnFact, TxnId, TxnTopic, Written};

const A: Part = TxnTopic::Input.part(0);
const B: Part = TxnTopic::Compacted.part(0);
const BOOKMARK: Bookmark = Bookmark { group: 1, index: 0 };

const fn txn(number: u32) -> TxnId {
    let actor = ActorId(1);
    TxnId { actor, number }
}

fn keyed(number: u32, part: Part, base: i64, shared_key: Option<u8>) -> TxnFact {
    let value = txn(number).value(0);
    let records = vec![Written { value, shared_key }];
    TxnFact::Wrote {
        part,
        base,
        records,
    }
}

fn wrote(number: u32, part: Part, base: i64) -> TxnFact {
    keyed(number, part, base, None)
}

const fn commits(number: u32) -> TxnFact {
    TxnFact::Commits(txn(number))
}

const fn ended(number: u32, committed: bool) -> TxnFact {
    let txn = txn(number);
    TxnFact::Ended { txn, committed }
}

/// A read of the offsets 0 to 9, with the offset and the transaction of each record.
fn read(part: Part, visible: &[(i64, u32)], skipped: &[(i64, u32)]) -> TxnFact {
    let record = |(offset, number): &(i64, u32)| (*offset, txn(*number).value(0));
    TxnFact::Read(CommittedRead {
        part,
        place: Place {
            topic: TopicId::ZERO,
            partition: 0,
        },
        markers: Vec::new(),
        log_start: 0,
        position: 0,
        next: 10,
        visible: visible.iter().map(record).collect(),
        skipped: skipped.iter().map(record).collect(),
        stable: 10,
        high_watermark: 12,
    })
}

/// A read without records from a log that starts at `log_start`. It has the marker of transaction 1.
fn marked(part: Part, marker: i64, log_start: i64) -> TxnFact {
    let TxnFact::Read(empty) = read(part, &[], &[]) else {
        unreachable!()
    };
    TxnFact::Read(CommittedRead {
        markers: vec![(marker, txn(1))],
        log_start,
        ..empty
    })
}

const fn applies(number: u32, from: i64, to: i64) -> TxnFact {
    TxnFact::Advances {
        txn: txn(number),
        bookmark: BOOKMARK,
        from: Some(from),
        to,
    }
}

fn offset(found: Option<(i64, u32)>, is_stable: bool) -> TxnFact {
    TxnFact::OffsetRead {
        bookmark: BOOKMARK,
        asked: Mono(100),
        is_stable,
        found: found.map(|(offset, number)| (offset, txn(number))),
    }
}

fn scanned(part: Part, visible: &[i64]) -> TxnFact {
    TxnFact::Scanned {
        part,
        end: 20,
        visible: visible.to_vec(),
    }
}

/// Each ending follows the same beginning, and breaks its rule or none.
#[track_caller]
fn check(beginning: &[TxnFact], endings: &[(&[TxnFact], Option<Rule>)]) {
    check_with(Answerer::default(), beginning, endings);
}

/// The same where this broker gives the answers of the beginning, and one without any excuse those of the endings.
#[track_caller]
fn check_with(first: Answerer, beginning: &[TxnFact], endings: &[(&[TxnFact], Option<Rule>)]) {
    for (ending, expected) in endings {
        let mut checker = Transactions::default();
        let early = beginning.iter().map(|fact| (fact, first));
        let late = ending.iter().map(|fact| (fact, Answerer::default()));
        let verdict = (1..)
            .zip(early.chain(late))
            .try_for_each(|(at, (fact, answerer))| checker.take(Mono(at), fact, answerer));
        let verdict = verdict.and_then(|()| checker.finish());
        let broken = verdict.as_ref().err().map(|violation| violation.rule);
        assert_eq!(broken, *expected, "{ending:?}: {verdict:?}");
    }
}

#[test]
fn a_transaction_is_visible_everywhere_or_nowhere() {
    let partial = Some(Rule::PartialTransaction);
    let (here, there) = (read(A, &[(0, 1)], &[]), read(B, &[(3, 1)], &[]));
    check(
        &[wrote(1, A, 0), wrote(1, B, 3), applies(1, 0, 5), commits(1)],
        &[
            (&[here.clone(), there, offset(Some((5, 1)), true)], None),
            (&[read(A, &[], &[(0, 1)]), read(B, &[], &[])], None),
            (&[here.clone(), read(B, &[], &[(3, 1)])], partial),
            (&[here.clone(), read(B, &[], &[])], partial),
            (&[here.clone(), offset(None, true)], partial),
            (&[here, offset(None, false)], None),
            (&[read(A, &[], &[]), offset(Some((5, 1)), true)], partial),
            (&[ended(1, true), read(A, &[], &[])], partial),
            (&[offset(Some((6, 1)), true)], Some(Rule::CommitInvented)),
        ],
    );
}

#[test]
fn nothing_undecided_or_aborted_is_read() {
    let dirty = Some(Rule::DirtyRead);
    let visible = read(A, &[(0, 1)], &[]);
    check(
        &[wrote(1, A, 0), applies(1, 0, 5)],
        &[
            (std::slice::from_ref(&visible), dirty),
            (&[offset(Some((5, 1)), false)], dirty),
            (&[commits(1), visible.clone()], None),
            (&[commits(1), ended(1, false), visible.clone()], dirty),
            (&[read(A, &[], &[(10, 2)])], dirty),
        ],
    );
}

#[test]
fn the_last_stable_offset_waits_for_the_high_watermark_to_pass_a_marker() {
    const CUT: Part = TxnTopic::Cut.part(0);
    let dirty = Some(Rule::DirtyRead);
    for (part, marker, log_start, forgotten, expected) in [
        (A, 11, 0, 0, None),
        (A, 12, 0, 0, dirty),
        (B, 12, 0, 0, dirty),
        (B, 12, 0, 12, dirty),
        (B, 12, 0, 13, None),
        (CUT, 12, 9, 0, dirty),
        (CUT, 12, 10, 0, None),
    ] {
        let answerer = Answerer {
            forgotten,
            ..Answerer::default()
        };
        let shown = [wrote(1, part, 9), marked(part, marker, log_start)];
        check_with(answerer, &shown, &[(&[scanned(part, &[])], expected)]);
    }
}

#[test]
fn a_decision_stays() {
    let changed = Some(Rule::DecisionChanged);
    check(
        &[wrote(1, A, 0), commits(1)],
        &[
            (&[ended(1, true), ended(1, true)], None),
            (&[ended(1, true), ended(1, false)], changed),
            (&[read(A, &[], &[(0, 1)]), ended(1, true)], changed),
        ],
    );
}

#[test]
fn each_input_is_applied_once() {
    let broken = Some(Rule::ExactlyOnce);
    check(
        &[applies(1, 0, 5), commits(1), ended(1, true), commits(2)],
        &[
            (&[applies(2, 5, 9), ended(2, true)], None),
            (&[applies(2, 4, 9), ended(2, true)], broken),
            (&[applies(2, 4, 9), ended(2, false)], None),
            (&[applies(2, 6, 9), ended(2, true)], broken),
        ],
    );
}

#[test]
fn a_record_has_one_offset_and_keeps_it() {
    let twice = read(A, &[(0, 1), (1, 1)], &[]);
    check(
        &[wrote(1, A, 0), commits(1)],
        &[
            (&[wrote(1, A, 0)], None),
            (&[wrote(2, A, 0)], Some(Rule::Inconsistent)),
            (&[twice], Some(Rule::Duplicate)),
            (&[wrote(2, A, 20), scanned(A, &[])], Some(Rule::Lost)),
        ],
    );
}

#[test]
fn only_a_committed_record_replaces_another() {
    let partial = Some(Rule::PartialTransaction);
    let (old, new) = (keyed(1, B, 0, Some(7)), keyed(2, B, 2, Some(7)));
    check(
        &[old, commits(1), ended(1, true), new, commits(2)],
        &[
            (&[read(B, &[(2, 2)], &[]), scanned(B, &[2])], None),
            (&[ended(2, false), scanned(B, &[0])], None),
            (&[ended(2, false), scanned(B, &[])], partial),
        ],
    );
}

#[test]
fn nothing_hangs() {
    let hangs = TxnFact::Hangs("an offset is pending".to_owned());
    check(&[], &[(&[hangs], Some(Rule::Hanging))]);
}
