//! Histories of a cluster. Broker 0 leads first. It gives every answer, unless the line says `via=1`. With `tunnel=N` the
//! answer is forwarded, and broker N has answered in a tunnel.

use super::text;
use crate::actor::BrokerId;
use crate::checker::{Checker, Rule};

const BEGINNING: &str = "topic a 1; topic z 1 lazy; leads a-0; leads z-0; leads g-0 groups";
const ELECTION: &str = "leads a-0 broker=1 epoch=1";

#[track_caller]
fn check(lines: &[&str], breaks: Option<Rule>) {
    let history = format!("{BEGINNING};{}", lines.join(";")).replace(';', "\n");
    let mut checker = Checker::new().of_replicated();
    let verdict = text::parse(&history)
        .iter()
        .zip(history.lines())
        .try_for_each(|(entry, line)| {
            let broker = BrokerId(line.contains("via=1").into());
            for behind in (0..2).filter(|it| line.contains(&format!("tunnel={it}"))) {
                checker.answers_in_tunnel(entry.at, BrokerId(behind), entry.actor.unwrap());
            }
            checker.answers(entry.at, broker, entry.actor.unwrap());
            checker.take(entry)
        });
    assert_eq!(verdict.err().map(|it| it.rule), breaks);
}

#[test]
fn an_epoch_has_one_leader() {
    check(&[ELECTION], None);
    check(&["leads a-0 broker=1"], Some(Rule::Leaders));
    check(&["resigns a-0; leads a-0"], Some(Rule::Leaders));
}

#[test]
fn a_record_with_acks_1_may_vanish_with_its_leader_until_it_is_shown() {
    let acked = "p1 sends #1 a-0 acks=1: x; p1 acked #1 0; p2 sends #1 a-0: y";
    let replaced = "c1 reads a-0 0 via=1: 0=y";
    check(&[acked, ELECTION, replaced], None);
    let handover = "handed-over a-0 epoch=1";
    check(
        &[acked, handover, ELECTION, replaced],
        Some(Rule::Inconsistent),
    );
    let failure = "leads a-0 broker=1 epoch=2";
    check(&[acked, handover, ELECTION, failure, replaced], None);
    check(&[acked, "c1 reads a-0 0: 0=y"], Some(Rule::Inconsistent));
    check(
        &[acked, ". end a-0 1", ELECTION, replaced],
        Some(Rule::Inconsistent),
    );
    check(
        &[&acked.replace("acks=1", ""), ELECTION, replaced],
        Some(Rule::Inconsistent),
    );
}

#[test]
fn only_a_leader_that_began_anew_may_refuse_a_repeated_batch() {
    let sent = "p1 sends #1 a-0 seq=7/0/5: x";
    let (lost, refused) = ("p1 unknown #1", "p1 refused #1; p1 unordered #1");
    let broken = Some(Rule::Protocol);
    check(&["anew a-0", sent, lost, sent, refused], None);
    check(&["anew a-0", sent, refused], broken);
    check(&["anew a-0 broker=1", sent, lost, sent, refused], broken);
    check(&["anew z-0", sent, lost, sent, refused], broken);
}

#[test]
fn only_a_leader_that_began_anew_behind_a_batch_may_store_it_again() {
    let sent = "p1 sends #1 a-0 seq=7/0/0: x y";
    let stored = format!("{sent}; p1 unknown #1; c1 reads a-0 0: 0=x 1=y");
    let again = format!("{sent}; p1 acked #1 2");
    let (behind, broken) = ("anew a-0 broker=1 start=2", Some(Rule::Duplicate));
    let elected = "leads a-0 broker=1 epoch=1 end=2";
    check(&[&stored, behind, elected, &again], None);
    check(&[&stored, elected, &again], broken);
    check(&[&stored, behind, &again], broken);
    check(&[&stored, elected, behind, &again], broken);
    let within = "anew a-0 broker=1 start=1";
    check(&[&stored, within, elected, &again], broken);
    let third = "c2 reads a-0 4 via=1: 4=x";
    check(&[&stored, behind, elected, &again, third], broken);
    // The second copy is of broker 0, which has had the first.
    let returned = "leads a-0 epoch=2 end=2";
    check(&[&stored, behind, elected, returned, &again], broken);
    let elected_later = "leads a-0 broker=1 epoch=1 end=4";
    check(&[&stored, behind, elected_later, &again], broken);
}

#[test]
fn the_loss_of_one_broker_excuses_nothing() {
    let acked = "p1 sends #1 z-0: x; p1 acked #1 0";
    check(
        &[acked, "power; wiped; . end z-0 0"],
        Some(Rule::EndWentBack),
    );
    check(&[acked, "shortened z-0; . end z-0 0"], None);
}

#[test]
fn a_shortened_partition_excuses_no_other() {
    let acked = "topic y 1 lazy; p1 sends #1 z-0: x; p1 acked #1 0; shortened y-0";
    check(&[acked, ". end z-0 0"], Some(Rule::EndWentBack));
    let replaced = "p2 sends #1 z-0: y; c1 reads z-0 0: 0=y";
    check(&[acked, replaced], Some(Rule::Inconsistent));
}

#[test]
fn a_deposed_leader_answers_for_the_time_of_its_deposal() {
    let grown = [". end a-0 1", ELECTION, ". end a-0 2 via=1"].join(";");
    check(&[&grown, ". end a-0 1"], None);
    check(&[&grown, ". end a-0 0"], Some(Rule::EndWentBack));
    check(&[&grown, ". end a-0 1 via=1"], Some(Rule::EndWentBack));
    check(
        &[&grown, "resigns a-0; . end a-0 1"],
        Some(Rule::EndWentBack),
    );
}

#[test]
fn only_a_deposed_coordinator_may_miss_a_commit() {
    let committed =
        "leads g-0 broker=1 epoch=1 groups; m1 commits #1: a-0=5; m1 committed #1 via=1";
    check(&[committed, "m2 offsets: a-0=-1"], None);
    check(
        &[committed, "m2 offsets via=1: a-0=-1"],
        Some(Rule::CommitLost),
    );
}

#[test]
fn a_forwarded_answer_is_that_of_the_brokers_in_its_tunnels() {
    let grown = [". end a-0 1", ELECTION, ". end a-0 2 via=1"].join(";");
    let (stale, broken) = (". end a-0 1 via=1 tunnel=0", Some(Rule::EndWentBack));
    check(&[&grown, stale], None);
    check(&[&grown, ". end a-0 0 via=1 tunnel=0"], broken);
    check(&[&grown, stale, ". end a-0 1 via=1"], broken);
    let acked = "p1 sends #1 a-0 acks=1: x; p1 acked #1 0 via=1 tunnel=0; p2 sends #1 a-0: y";
    let shown = [acked, ". end a-0 1", ELECTION, "c1 reads a-0 0 via=1: 0=y"];
    check(&shown, Some(Rule::Inconsistent));
}

#[test]
fn only_an_offset_beyond_the_known_end_is_out_of_range() {
    let acked = "p1 sends #1 a-0: x; p1 acked #1 0";
    check(&[acked, "c1 misses a-0 2 via=1"], None);
    check(&[acked, "c1 misses a-0 1 via=1"], Some(Rule::Reset));
}
