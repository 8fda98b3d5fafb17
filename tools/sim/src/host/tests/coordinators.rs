//! What groups see when their partitions get another leader, or take no records.

use chronik_model::ErrorCode;
use chronik_protocol::messages::{JoinGroupResponse, OffsetFetchResponse};

use super::groups::asking::{
    Member, NONE, commit_error, fetch, fetched, find, send_commit, send_fetch, send_list,
    settle_group,
};
use super::groups::options;
use super::harness::{Sim, seeds};

const NOT_COORDINATOR: i16 = ErrorCode::NotCoordinator.code();
const REBALANCING: i16 = ErrorCode::RebalanceInProgress.code();
const UNKNOWN_MEMBER: i16 = ErrorCode::UnknownMemberId.code();

#[test]
fn a_new_leader_epoch_has_coordinators_loaded_anew() {
    for seed in seeds(20) {
        let mut sim = Sim::with(seed, options());
        let (one, other) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(one, "t", 1, &[]);
        find(&mut sim, one);
        let mut members = [Member::new(&mut sim, 0, "g0")];
        settle_group(&mut sim, &mut members);
        let mut newcomer = Member::new(&mut sim, 1, "g1");
        let join = newcomer.begin_join(&mut sim);
        sim.settle();
        assert!(!sim.answered(join), "the first rebalance waits for others");
        // It is on its way to disk when the epoch begins.
        sim.journal_held = seed % 2 == 0;
        let commit = send_commit(&mut sim, one, "g6", topic, 7);
        sim.settle();
        sim.journal_held = false;
        sim.begin_epochs("another");
        sim.settle();
        // What was in memory only is gone, and what was written is not.
        let refused: JoinGroupResponse = sim.wait(join);
        assert_eq!(refused.error_code, NOT_COORDINATOR, "seed {seed}");
        let error = commit_error(&mut sim, commit);
        assert!(
            error == NONE || (seed % 2 == 0 && error == NOT_COORDINATOR),
            "seed {seed}: {error}"
        );
        assert_eq!(fetch(&mut sim, other, "g6"), Ok(Some(7)), "seed {seed}");
        assert_eq!(members[0].heartbeat(&mut sim), NONE, "seed {seed}");
        sim.settle();
        sim.check_all_answered();
        assert_eq!(sim.warnings, Vec::<String>::new());
    }
}

#[test]
fn who_waits_hears_that_another_broker_leads() {
    for seed in seeds(20) {
        let mut sim = Sim::with(seed, options());
        let (one, other) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(one, "t", 1, &[]);
        find(&mut sim, one);
        let call = send_commit(&mut sim, one, "g0", topic, 7);
        assert_eq!(commit_error(&mut sim, call), NONE);
        let mut newcomer = Member::new(&mut sim, 1, "g1");
        let join = newcomer.begin_join(&mut sim);
        sim.settle();
        sim.journal_held = true;
        let commit = send_commit(&mut sim, other, "g0", topic, 8);
        sim.settle();
        sim.depose();
        let refused: JoinGroupResponse = sim.wait(join);
        assert_eq!(refused.error_code, NOT_COORDINATOR, "seed {seed}");
        assert_eq!(commit_error(&mut sim, commit), NOT_COORDINATOR);
        assert_eq!(fetch(&mut sim, one, "g0"), Err(NOT_COORDINATOR));
        sim.journal_held = false;
        sim.begin_epochs("another");
        sim.settle();
        assert_eq!(fetch(&mut sim, one, "g0"), Ok(Some(8)), "seed {seed}");
        sim.check_all_answered();
        assert_eq!(sim.warnings, Vec::<String>::new());
    }
}

#[test]
fn a_reply_waits_for_the_records_of_its_own_group() {
    for seed in seeds(20) {
        let mut sim = Sim::with(seed, options());
        let (one, other, third) = (sim.connect(0), sim.connect(1), sim.connect(0));
        let topic = sim.create(one, "t", 1, &[]);
        find(&mut sim, one);
        // Their hashes differ by the number of partitions.
        for group_id in ["g0", "g6"] {
            let call = send_commit(&mut sim, one, group_id, topic, 1);
            assert_eq!(commit_error(&mut sim, call), NONE);
        }
        sim.journal_held = true;
        let commit = send_commit(&mut sim, one, "g0", topic, 2);
        sim.settle();
        assert_eq!(fetch(&mut sim, other, "g6"), Ok(Some(1)), "seed {seed}");
        let fetching = send_fetch(&mut sim, other, "g0");
        let listing = send_list(&mut sim, third);
        sim.settle();
        for call in [commit, fetching, listing] {
            assert!(!sim.answered(call), "seed {seed}: {call:?}");
        }
        sim.journal_held = false;
        assert_eq!(commit_error(&mut sim, commit), NONE);
        let response: OffsetFetchResponse = sim.wait(fetching);
        assert_eq!(fetched(&response), Ok(Some(2)), "seed {seed}");
        sim.settle();
        sim.check_all_answered();
    }
}

#[test]
fn timers_wait_until_records_are_taken() {
    for seed in seeds(10) {
        let mut sim = Sim::with(seed, options());
        let one = sim.connect(0);
        find(&mut sim, one);
        let mut members = [
            Member::new(&mut sim, 0, "g0"),
            Member::new(&mut sim, 1, "g0"),
        ];
        settle_group(&mut sim, &mut members);
        sim.set_full(true);
        // Longer than any session.
        sim.run_for(100_000);
        assert_eq!(members[0].heartbeat(&mut sim), NONE, "seed {seed}");
        sim.set_full(false);
        sim.run_for(200);
        assert_eq!(members[0].heartbeat(&mut sim), REBALANCING, "seed {seed}");
        assert_eq!(members[1].heartbeat(&mut sim), UNKNOWN_MEMBER);
        sim.settle();
        sim.check_all_answered();
        assert_eq!(sim.warnings, Vec::<String>::new());
    }
}
