//! Three replicas of one partition. Broker 0 leads it first, in epoch 1.

use chronik_model::Mono;

use crate::actor::BrokerId;
use crate::checker::Rule;
use crate::checker::cluster::ClusterChecker;
use crate::checker::partition::{Batch, Members, Partition, Replica};
use crate::world::Loss;

const A: BrokerId = BrokerId(0);
const B: BrokerId = BrokerId(1);
const C: BrokerId = BrokerId(2);

const fn log(stable_end: i64, leads: Option<(i32, i64)>) -> Replica {
    Replica {
        log_start: 0,
        stable_end,
        log_end: 20,
        generation: 0,
        leads,
        is_lazy: false,
        is_compacted: false,
    }
}

fn members(epoch: i32, isr: &[BrokerId], elr: &[BrokerId]) -> Members {
    Members {
        leader: isr.first().copied(),
        epoch,
        isr: isr.to_vec(),
        elr: elr.to_vec(),
    }
}

/// A and B have 20 committed records. C has 10 of them, and is not in sync.
fn committed(is_lazy: bool) -> Partition {
    let mut partition = Partition::default();
    partition.members = members(1, &[A, B], &[]);
    for (broker, replica) in [
        (C, log(10, None)),
        (B, log(20, None)),
        (A, log(20, Some((1, 20)))),
    ] {
        partition
            .look(broker, Replica { is_lazy, ..replica }, vec![(1, 0)])
            .unwrap();
    }
    partition
}

#[test]
fn a_high_watermark_covers_what_the_isr_has_synced() {
    for (synced, epoch, end, holds) in [
        (20, 1, 20, true),
        (10, 1, 10, true),
        (10, 1, 20, false),
        (20, 0, 20, false),
    ] {
        let mut partition = Partition::default();
        partition.members = members(1, &[A, B], &[]);
        partition
            .look(B, log(synced, None), vec![(epoch, 0)])
            .unwrap();
        let verdict = partition.look(A, log(20, Some((1, end))), vec![(1, 0)]);
        assert_eq!(
            verdict.is_ok(),
            holds,
            "{synced} {epoch} {end}: {verdict:?}"
        );
    }
}

#[test]
fn the_offset_at_which_a_restore_begins_commits_nothing() {
    let begins = |log_start, end| Replica {
        log_start,
        ..log(30, Some((1, end)))
    };
    for (end, holds) in [(7, true), (8, false)] {
        let mut partition = Partition::default();
        partition.members = members(1, &[A, B], &[]);
        partition.look(B, log(0, None), Vec::new()).unwrap();
        let verdict = partition.look(A, begins(7, end), vec![(1, 7)]);
        assert_eq!(verdict.is_ok(), holds, "{end}");
    }
    let verdict = committed(false).look(A, begins(25, 25), vec![(1, 25)]);
    assert!(verdict.is_err());
}

#[test]
fn a_replica_that_lacks_committed_records_is_not_eligible() {
    for (next, holds) in [
        (members(2, &[B], &[A]), true),
        (members(2, &[C], &[]), false),
        (members(1, &[A, B, C], &[]), false),
        (members(1, &[A], &[C]), false),
    ] {
        let mut partition = committed(false);
        partition.members = next.clone();
        assert_eq!(partition.check_members().is_ok(), holds, "{next:?}");
    }
}

#[test]
fn a_rolled_back_disk_may_stay_in_the_elr_and_a_new_one_may_not() {
    for (loss, holds) in [
        (Loss::Cache, false),
        (Loss::Disk, true),
        (Loss::Directory, false),
    ] {
        let mut partition = committed(false);
        partition.lost(B, loss);
        partition.members = members(1, &[A], &[B]);
        let verdict = partition.look(B, log(0, None), Vec::new());
        assert_eq!(verdict.is_ok(), holds, "{loss:?}");
    }
}

#[test]
fn only_unsynced_records_go_and_only_with_two_replicas() {
    for (is_lazy, of_a, of_b, holds) in [
        (true, Some(Loss::Process), Loss::Cache, true),
        (true, Some(Loss::Process), Loss::Process, false),
        (true, None, Loss::Cache, false),
        (false, Some(Loss::Cache), Loss::Disk, false),
    ] {
        let mut partition = committed(is_lazy);
        of_a.into_iter().for_each(|loss| partition.lost(A, loss));
        partition.lost(B, of_b);
        partition.members = members(2, &[B], &[]);
        let verdict = partition.look(B, log(10, Some((2, 0))), vec![(1, 0)]);
        assert_eq!(verdict.is_ok(), holds, "{is_lazy} {of_a:?} {of_b:?}");
        assert_eq!(partition.is_shortened, holds);
    }
}

#[test]
fn a_high_watermark_goes_back_with_a_new_epoch_only() {
    for (epoch, holds) in [(1, false), (2, true)] {
        let verdict = committed(false).look(A, log(20, Some((epoch, 10))), vec![(1, 0)]);
        assert_eq!(verdict.is_ok(), holds, "{verdict:?}");
    }
}

#[test]
fn only_a_replica_that_has_skipped_to_the_start_of_its_source_may_lack_older_records() {
    for (lacking, source_start, holds) in [(A, 25, true), (A, 24, false), (B, 25, false)] {
        let mut partition = committed(false);
        (partition.is_mirrored, partition.source_start) = (true, source_start);
        let skipped = Replica {
            log_start: 25,
            log_end: 25,
            ..log(25, Some((1, 25)))
        };
        partition.look(A, skipped, Vec::new()).unwrap();
        partition.members = members(2, &[B, A], &[]);
        let verdict = partition.look(lacking, log(0, None), Vec::new());
        assert_eq!(verdict.is_ok(), holds, "{verdict:?}");
    }
}

#[test]
fn an_epoch_and_an_offset_name_one_batch() {
    let mut partition = Partition::default();
    for (epoch, checksum, holds) in [(1, 7, true), (1, 7, true), (2, 8, true), (1, 8, false)] {
        let verdict = partition.holds(Batch {
            base: 0,
            next: 10,
            epoch,
            checksum,
        });
        assert_eq!(verdict.is_ok(), holds, "{verdict:?}");
    }
}

#[test]
fn a_term_has_one_controller() {
    let mut checker = ClusterChecker::default();
    checker.decides(Mono(1), A, 3).unwrap();
    checker.decides(Mono(2), A, 3).unwrap();
    checker.decides(Mono(3), B, 4).unwrap();
    let verdict = checker.decides(Mono(4), B, 3);
    assert_eq!(verdict.unwrap_err().rule, Rule::Controllers);
}
