//! The lease of node 1, with a session of 3 s.

use super::*;

const OWN: NodeId = NodeId(1);
const TERM: u64 = 4;

fn at(ms: i64) -> Mono {
    Mono(0).plus_ms(ms)
}

/// Its first heartbeat has left at 0.
fn lease() -> Lease {
    let mut lease = Lease::default();
    lease.heartbeat_left(at(0), false);
    lease
}

/// A node answers a ping that left at this time, behind a heartbeat. Node 2 is the controller.
fn pong(lease: &mut Lease, node: i32, ms: i64) {
    let pong = Pong {
        node_id: NodeId(node),
        ping: at(ms),
        heartbeat: Some(at(ms)),
    };
    lease.pong(pong, Some(NodeId(2)));
}

fn end(lease: &Lease, voters: &[i32]) -> Mono {
    let voters: Vec<_> = voters.iter().copied().map(NodeId).collect();
    lease
        .end(OWN, &voters, Duration::from_millis(2_700))
        .unwrap()
}

/// Whether the controller is to be asked, and what the shards are told.
fn look(lease: &mut Lease, ms: i64, applied: i64) -> (bool, Option<Mono>) {
    let until = end(lease, &[1, 2, 3]);
    let asks = lease.look(at(ms), until, TERM, Offset(applied));
    (asks, lease.grant())
}

#[test]
fn a_lease_takes_the_controller_and_enough_voters_to_leave_no_majority() {
    let check = |voters: &[i32], answered: &[i32], expected: Mono| {
        let mut lease = lease();
        for node in answered {
            pong(&mut lease, *node, 1_000);
        }
        assert_eq!(end(&lease, voters), expected, "{voters:?} {answered:?}");
    };
    check(&[1, 2, 3], &[], at(2_700));
    check(&[1, 2, 3], &[2], at(3_700));
    check(&[1, 2, 3], &[3], at(2_700));
    check(&[1, 2, 3, 4, 5], &[2], at(2_700));
    check(&[1, 2, 3, 4, 5], &[2, 5], at(3_700));
    check(&[2, 3, 4], &[2], at(2_700));
    check(&[2, 3, 4], &[2, 4], at(3_700));
    check(&[2], &[2], at(3_700));
    // Nothing is decided without this node.
    check(&[1], &[], Mono::MAX);
    check(&[1, 2], &[], Mono::MAX);
}

#[test]
fn the_controller_does_not_renew_its_own_lease() {
    let mut lease = lease();
    lease.heartbeat_left(at(2_000), true);
    assert_eq!(end(&lease, &[1, 2, 3]), at(2_700));
    pong(&mut lease, 3, 2_100);
    assert_eq!(end(&lease, &[1, 2, 3]), at(4_700));
}

#[test]
fn after_a_lapse_the_lease_waits_for_all_that_the_controller_has_decided() {
    let mut lease = lease();
    assert_eq!(look(&mut lease, 0, 7), (false, Some(at(2_700))));
    // The answer has waited through a pause.
    pong(&mut lease, 2, 500);
    assert_eq!(look(&mut lease, 9_000, 7), (false, None));
    pong(&mut lease, 2, 9_000);
    assert_eq!(look(&mut lease, 9_001, 7), (true, None));
    let (number, term) = (11, TERM);
    lease.state = State::Asked { number, term };
    let done = ControllerReply::Partitions(vec![Ok(())]);
    lease.answered(10, &done, Offset(7));
    assert_eq!(look(&mut lease, 9_002, 7), (false, None));
    lease.answered(11, &done, Offset(9));
    assert_eq!(look(&mut lease, 9_003, 8), (false, None));
    assert_eq!(look(&mut lease, 9_004, 9), (false, Some(at(11_700))));
}

chronik_model::killed_by!(
    LapseNotChecked,
    after_a_lapse_the_lease_waits_for_all_that_the_controller_has_decided
);

#[test]
fn a_refusal_a_new_controller_and_a_second_lapse_each_take_a_new_question() {
    let asked = |term| {
        let mut lease = lease();
        lease.state = State::Asked { number: 11, term };
        lease
    };
    let mut refused = asked(TERM);
    refused.answered(11, &ControllerReply::Overloaded, Offset(7));
    assert_eq!(look(&mut refused, 1, 7), (true, None));
    assert_eq!(look(&mut asked(TERM - 1), 1, 7), (true, None));
    let mut paused = asked(TERM);
    assert_eq!(look(&mut paused, 1, 7), (false, None));
    paused.answered(11, &ControllerReply::Partitions(Vec::new()), Offset(7));
    pong(&mut paused, 2, 9_000);
    assert_eq!(look(&mut paused, 9_001, 7), (true, None));
}
