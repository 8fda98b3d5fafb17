//! The rules of transactions in a log, one story each.

use chronik_model::batch::BatchHeader;
use chronik_model::batch::ControlKind::{Abort, Commit};
use chronik_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_sim_disk::Crash;
use chronik_storage::log::producers::Expiring;
use chronik_storage::log::transactions::{InTransaction, MAX_ABORTS_PER_SEGMENT};

use super::{World, request};

fn keys(world: &mut World, from: i64) -> Vec<String> {
    let keys = world.consume(from).into_iter().map(|(_, key)| key);
    keys.filter(|key| key != "filler").collect()
}

fn markers(world: &mut World) -> Vec<i64> {
    let markers = world.stored().into_iter().filter(|it| it.marker.is_some());
    markers.map(|it| it.base).collect()
}

#[test]
fn a_marker_that_is_synced_in_bulk_ends_its_transaction_only_with_its_commit() {
    // A follower may hear of a high watermark behind the marker before its own commit.
    for is_follower in [false, true] {
        let mut world = World::new(1, false, 1);
        let first = world.write(1, "a");
        world.shell.drain().unwrap();
        world.put(None, &["large"], 4 << 10);
        let marker = world.end(1, Commit, 2);
        world.shell.store.end_turn();
        world.shell.store.flush_all();
        world.shell.commit().unwrap();
        world.shell.work(20).unwrap();
        assert!(world.log().synced_end().0 > marker);
        if is_follower {
            let store = &mut world.shell.store;
            store.set_high_watermark(world.slot, Offset(marker + 1));
        }
        // The next transactional batch makes the log forget what has ended for good.
        world.write(2, "b");
        let (log, end) = (world.log(), world.log().stable_end());
        assert!((first + 1..=marker).contains(&end.0));
        assert_eq!(log.last_stable_offset(end), Offset(first));
    }
}

#[test]
fn a_transaction_is_stable_once_its_marker_is_below_the_high_watermark() {
    let mut world = World::new(1, false, 1);
    let check = |world: &World, epoch| {
        let log = world.log();
        log.check_transaction(ProducerId(1), ProducerEpoch(epoch))
    };
    world.shell.store.set_high_watermark(world.slot, Offset(0));
    world.put(None, &["plain"], 1);
    assert_eq!(check(&world, 0), Ok(InTransaction::First));
    let first = world.write(1, "a");
    assert_eq!(check(&world, 0), Ok(InTransaction::Open));
    assert_eq!(check(&world, 1), Ok(InTransaction::First));
    let marker = world.end(1, Commit, 2);
    assert!(check(&world, 0).is_err());
    world.shell.drain().unwrap();
    let stable = |high_watermark| world.log().last_stable_offset(Offset(high_watermark)).0;
    assert_eq!([0, marker, marker + 1].map(stable), [0, first, marker + 1]);
    world.truncate(marker);
    assert_eq!(check(&world, 0), Ok(InTransaction::Open));
}

#[test]
fn an_open_transaction_outlives_its_records_and_the_expiry_of_its_producer() {
    let mut world = World::new(1, false, 1000);
    world.write(1, "open");
    world.write(2, "ended");
    world.end(2, Commit, 1);
    world.roll();
    let start = world.log().log_end;
    world.shell.store.delete_records(world.slot, start, None);
    world.shell.drain().unwrap();
    world.crash(Crash::Power);
    world
        .shell
        .store
        .expire_producers(world.slot, 0, (Expiring::All, i64::MAX));
    let producers = world.log().describe_producers().into_iter();
    let producers = producers.map(|it| (it.producer_id.0, it.transaction_start));
    assert_eq!(producers.collect::<Vec<_>>(), [(1, Some(Offset(0)))]);
    world.put(None, &["later"], 1);
    assert_eq!(world.last_stable_offset(), start.0);
    world.end(1, Abort, 1);
    world.shell.drain().unwrap();
    assert_eq!(keys(&mut world, start.0), ["later"]);
}

/// An aborted transaction over two closed segments, a committed one behind it, and a new start.
fn with_lists(compacts: bool) -> World {
    let mut world = World::new(1, compacts, 1);
    world.write(1, "aborted");
    world.roll();
    world.write(1, "aborted too");
    world.roll();
    world.end(1, Abort, 1);
    world.write(1, "committed");
    world.end(1, Commit, 1);
    world.roll();
    world.shell.stop().unwrap();
    world.crash(Crash::Power);
    assert_eq!(world.list_files().len(), 3);
    world
}

#[test]
fn a_lost_list_is_made_again_once() {
    let mut world = with_lists(false);
    let path = world.list_files().remove(0);
    world.shell.disk.unplant(&path);
    assert_eq!(keys(&mut world, 0), ["committed"]);
    let warnings = world.shell.store.take_transaction_warnings();
    assert!(matches!(&warnings[..], [one] if one.starts_with(&path)));
    world.crash(Crash::Power);
    assert_eq!(keys(&mut world, 0), ["committed"]);
    assert!(world.shell.store.take_transaction_warnings().is_empty());
    let end = world.log().log_end;
    world.shell.store.delete_records(world.slot, end, None);
    world.shell.drain().unwrap();
    assert!(world.list_files().is_empty());
}

#[test]
fn a_read_that_a_compaction_overtakes_gets_no_aborted_record() {
    for steps in 0..30 {
        let mut world = with_lists(true);
        for _ in 0..steps {
            world.compact_a_step(1 << 20);
            world.shell.work(1).unwrap();
        }
        world.compact_a_step(1 << 20);
        let asked = world.ask(&request(0, world.last_stable_offset(), 1 << 20), true);
        let fetched = asked.unwrap_or_else(|| world.answer());
        let records = fetched.committed();
        assert!(records.iter().all(|(_, key)| !key.starts_with("aborted")));
        assert!(!fetched.batches.is_empty());
    }
}

#[test]
fn a_read_that_a_truncation_overtakes_gets_no_undecided_record() {
    for operations in 0..2 {
        let mut world = with_lists(false);
        let marker = markers(&mut world)[0];
        let asked = world.ask(&request(0, world.last_stable_offset(), 1 << 20), true);
        assert!(asked.is_none());
        world.shell.work(operations).unwrap();
        world.truncate(marker);
        assert_eq!(world.answer().batches, []);
        assert_eq!(world.last_stable_offset(), 0);
        world.end(1, Commit, 1);
        world.roll();
        assert_eq!(keys(&mut world, 0), ["aborted", "aborted too"]);
    }
}

#[test]
fn a_marker_goes_only_after_its_batches_and_its_own_time() {
    let mut world = World::new(1, true, 1);
    world.write(1, "stays");
    world.roll();
    let needed = world.end(1, Commit, 1);
    world.write(1, "stays");
    let of_aborted = world.end(1, Abort, 1);
    world.write(1, "replaced");
    let of_replaced = world.end(1, Commit, 1);
    world.write(1, "replaced");
    let last = world.end(1, Commit, 1);
    world.roll();
    world.compact();
    let all = [needed, of_aborted, of_replaced, last];
    assert_eq!(markers(&mut world), all);
    assert_eq!(keys(&mut world, 0), ["stays", "replaced"]);
    world.put(None, &["filler"], 1_000);
    world.roll();
    world.compact();
    assert_eq!(markers(&mut world), [needed, last]);
    assert_eq!(keys(&mut world, 0), ["stays", "replaced"]);
}

#[test]
fn a_copied_marker_outlives_the_batches_of_the_follower_whatever_its_horizon() {
    let mut leader = World::new(1, true, 1);
    leader.write(1, "aborted");
    leader.roll();
    let mut follower = leader.copy();
    let marker = leader.end(1, Abort, 1);
    leader.write(1, "committed");
    let last = leader.end(1, Commit, 1);
    leader.roll();
    leader.compact();
    let store = &mut follower.shell.store;
    for batch in leader.stored().iter().filter(|it| it.base >= marker) {
        let header = BatchHeader::parse(&batch.bytes).unwrap();
        assert_eq!(header.delete_horizon_ms().is_some(), batch.base == marker);
        store.append_copy(follower.slot, &header, &batch.bytes);
        store.end_run();
    }
    store.clear_high_watermark(follower.slot);
    follower.wall_ms = leader.wall_ms + 1_000;
    follower.roll();
    follower.compact();
    assert!(follower.stored().iter().all(|it| it.base != 0));
    assert_eq!(markers(&mut follower), [marker, last]);
}

#[test]
fn compacted_records_are_hidden_if_an_abort_takes_the_place_of_their_commit() {
    let mut world = World::new(1, true, 1);
    world.write(1, "a");
    world.roll();
    let marker = world.end(1, Commit, 1);
    world.shell.drain().unwrap();
    world.compact();
    assert!(world.log().segments[0].id().is_compacted());
    world.truncate(marker);
    world.shell.drain().unwrap();
    world.end(1, Abort, 1);
    world.roll();
    assert!(keys(&mut world, 0).is_empty());
}

#[test]
fn a_segment_is_closed_before_its_aborted_transactions_are_too_many() {
    let mut world = World::new(1, false, 1000);
    world.config.segment_bytes = 1 << 30;
    world
        .shell
        .store
        .configure(world.slot, world.config.clone());
    for count in 1..=MAX_ABORTS_PER_SEGMENT {
        world.put(Some(world.next_of(1)), &["a"], 0);
        world.end(1, Abort, 1);
        if count.is_multiple_of(1_024) {
            world.shell.drain().unwrap();
        }
    }
    assert_eq!(world.log().segments.len(), 2);
    assert_eq!(world.list_files().len(), 1);
}

#[test]
fn compaction_stops_at_an_open_transaction() {
    let mut world = World::new(1, true, 1);
    let committed = world.put(None, &["a"], 100);
    world.roll();
    world.write(1, "a");
    world.roll();
    world.compact();
    world.end(1, Abort, 1);
    world.roll();
    world.compact();
    assert_eq!(world.consume(0)[0], (committed, "a".to_owned()));
    assert_eq!(keys(&mut world, 0), ["a"]);
}

#[test]
fn restored_batches_open_no_transaction_even_after_the_loss_of_the_checkpoints() {
    let mut world = World::new(1, false, 1);
    world.shell.store.note_restored(world.slot, LeaderEpoch(1));
    world.write(1, "restored without its marker");
    assert_eq!(world.log().open_transactions().count(), 0);
    world.leader_epoch = LeaderEpoch(2);
    world.write(1, "aborted");
    world.end(1, Abort, 1);
    world.roll();
    world.shell.stop().unwrap();
    world.lose_checkpoints();
    world.crash(Crash::Power);
    world.shell.store.note_restored(world.slot, LeaderEpoch(1));
    world.shell.drain().unwrap();
    assert_eq!(keys(&mut world, 0), ["restored without its marker"]);
}
