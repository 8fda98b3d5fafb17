//! Commits in bulk: the segment has the bytes, and the journal says so.

use chronik_model::{LogId, Offset};
use chronik_sim_disk::Crash;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::journal::JournalLoad;
use chronik_storage::log::LogConfig;
use chronik_storage::request::{DiskDone, DiskOp, Priority};
use chronik_storage::store::StoreLimits;

use super::{BULK_BYTES, DURABLE, JOURNALED_BATCH_BYTES, LAZY, Shell, Story, new_directory, start};

/// A log with one batch on its way to the journal, and a threshold so low that the next ones go past it.
fn in_bulk() -> (Story, u64) {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 5000);
    story
        .shell
        .store
        .set_journal_load(JournalLoad::with_threshold(5000));
    story.append(id, 3000);
    story.append(id, 3000);
    story
        .shell
        .store
        .set_journal_load(JournalLoad::with_threshold(BULK_BYTES));
    assert!(story.of(id).bulk.is_some());
    (story, id)
}

#[test]
fn what_is_committed_in_bulk_is_synced_first_and_acknowledged_by_the_journal() {
    let (mut story, id) = in_bulk();
    let mut acknowledged = 0;
    for _ in 0..20 {
        story.shell.work(1).unwrap();
        assert_eq!(story.of(id).stable_end().0, acknowledged);
        story.commit();
        let log = story.of(id);
        acknowledged = log.stable_end().0;
        // The journal has the first batch itself.
        assert!(acknowledged <= log.synced_end().0.max(1));
    }
    assert_eq!(acknowledged, 3);
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(3));
}

#[test]
fn the_journal_has_none_of_what_is_committed_in_bulk() {
    let (mut story, id) = in_bulk();
    story.commit();
    for _ in 0..20 {
        story.append(id, 8000);
    }
    let waiting = story.shell.store.open_bytes();
    story.drain();
    assert_eq!((waiting, story.of(id).stable_end()), (0, Offset(23)));
}

#[test]
fn j28_a_commit_in_bulk_hurries_what_a_trim_has_asked_of_its_log() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 100);
    story.commit();
    story.shell.store.start_trim(u64::MAX);
    assert_eq!(story.shell.store.oldest_awaited(), None);
    story.append(id, JOURNALED_BATCH_BYTES + 1);
    story.shell.store.end_turn();
    assert_eq!(story.shell.store.take_hurried(), [LogId(id)]);
    assert!(story.shell.store.oldest_awaited().is_some());
}

chronik_model::killed_by!(
    BulkWaitsInBackground,
    j28_a_commit_in_bulk_hurries_what_a_trim_has_asked_of_its_log
);

#[test]
fn a_write_that_the_deletion_of_its_log_has_overtaken_is_no_fault_of_the_disk() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, JOURNALED_BATCH_BYTES + 1);
    story.shell.store.end_turn();
    let write = story.shell.store.take_requests().swap_remove(0);
    assert!(matches!(write.op, DiskOp::Write { .. }));
    let slot = story.shell.slot_of(id).unwrap();
    story.shell.store.delete(slot);
    let done = DiskDone {
        token: write.token,
        result: Err(DiskError::new("t-0", DiskErrorKind::NotFound, "gone")),
    };
    assert!(story.shell.store.disk_done(done).is_none());
    assert_eq!(story.shell.store.offline(), None);
}

#[test]
fn the_journal_has_all_of_the_metadata_log() {
    let mut story = Story::new();
    story.metadata_log();
    for _ in 0..3 {
        story.append(0, usize::try_from(BULK_BYTES).unwrap());
    }
    // A vote behind them in the journal vouches for them, whatever became of the segment.
    story.commit();
    assert_eq!(story.of(0).stable_end(), Offset(3));
    story.crash(Crash::Power);
    assert_eq!(story.of(0).log_end, Offset(3));
}

#[test]
fn a_log_without_much_to_commit_journals_again() {
    let (mut story, id) = in_bulk();
    story.drain();
    assert_eq!(story.of(id).bulk, None);
    story.append(id, 100);
    assert!(story.shell.store.open_bytes() > 100);
    story.drain();
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(4));
}

/// A log in bulk that then gets a small batch before each step of the disk and of the journal.
fn under_a_steady_producer(steps: usize) -> (Story, u64) {
    let (mut story, id) = in_bulk();
    for step in 0..steps {
        story.append(id, 20);
        if step % 2 == 0 {
            story.commit();
        } else {
            story.shell.work(1).unwrap();
        }
    }
    (story, id)
}

#[test]
fn j29_a_log_journals_again_although_its_producer_never_pauses() {
    let (story, id) = under_a_steady_producer(21);
    assert_eq!(story.of(id).bulk, None);
    assert_eq!(story.of(id).stable_end(), Offset(24));
}

chronik_model::killed_by!(
    BulkNeverEnds,
    j29_a_log_journals_again_although_its_producer_never_pauses
);

#[test]
fn j29_no_crash_on_the_way_back_to_the_journal_loses_what_was_acknowledged() {
    for steps in 1..21 {
        for crash in [Crash::Kill, Crash::Power] {
            let (mut story, id) = under_a_steady_producer(steps);
            let acknowledged = story.of(id).stable_end();
            story.crash(crash);
            assert!(story.of(id).log_end >= acknowledged, "after {steps} steps");
        }
    }
}

#[test]
fn j29_the_journal_gets_nothing_of_a_large_batch_or_of_a_large_fetch() {
    let mut story = Story::new();
    let (produced, copied) = (story.log(DURABLE), story.log(DURABLE));
    story
        .shell
        .store
        .set_journal_load(JournalLoad::with_threshold(5000));
    story.append(produced, 5000);
    let slot = story.shell.slot_of(copied).unwrap();
    story.shell.store.expect_appends(slot, 5000);
    story.append(copied, 2000);
    assert!(story.shell.store.open_bytes() < 2000);
}

#[test]
fn damage_to_what_was_committed_in_bulk_is_told_and_not_cut_off() {
    let (mut story, id) = in_bulk();
    story.drain();
    let path = story.of(id).file(Offset(0)).log_path();
    let mut disk = story.shell.disk.after(Crash::Kill, &mut story.rng);
    let mut content = disk.content(&path).unwrap().to_vec();
    *content.last_mut().unwrap() ^= 1;
    disk.plant(&path, &content);
    let shell = start(disk).unwrap();
    let log = shell.store.log(shell.slot_of(id).unwrap()).unwrap();
    let failure = log.failed.as_deref().unwrap_or_default();
    assert!(failure.contains("had been made durable"), "{failure}");
}

#[test]
fn checkpoints_follow_what_is_committed_in_bulk() {
    let (mut story, id) = in_bulk();
    let ring_bytes = 4 * story.shell.ring.max_frame_bytes();
    for _ in 0..ring_bytes / 1000 {
        story.append(id, 1000);
    }
    story.drain();
    assert_eq!(
        story.shell.ring.usage().0,
        1,
        "the ring has next to nothing"
    );
    assert!(story.shell.counts.0["checkpoints"] > 0);
}

#[test]
fn a_batch_that_the_journal_can_not_take_goes_past_it() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    let large = 20 * usize::try_from(story.shell.ring.max_frame_bytes()).unwrap();
    for size in [100, large, 100] {
        story.append(id, size);
        assert!(story.shell.store.open_bytes() < large);
    }
    story.drain();
    assert_eq!(story.of(id).stable_end(), Offset(3));
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(3));
}

#[test]
fn a_large_batch_is_taken_while_the_log_begins_to_journal() {
    let mut story = Story::new();
    let id = story.log(LAZY);
    story.append(id, 100);
    let slot = story.shell.slot_of(id).unwrap();
    let config = LogConfig {
        flush_messages: DURABLE,
        ..story.of(id).config.clone()
    };
    story.shell.store.configure(slot, config);
    assert!(story.of(id).switch.is_some());
    story.append(id, 2 * JOURNALED_BATCH_BYTES);
    story.append(id, 100);
    story.drain();
    assert_eq!(story.of(id).stable_end(), Offset(3));
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(3));
}

#[test]
fn j6_the_id_of_a_log_that_only_left_files_is_not_used_again() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, JOURNALED_BATCH_BYTES);
    story.shell.store.end_turn();
    story.shell.work(10).unwrap();
    story.crash(Crash::Kill);
    assert_eq!(story.shell.slot_of(id), None);
    assert!(story.log(DURABLE) > id);
}

fn with_limits_of_a_server() -> Story {
    let mut story = Story::new();
    let started = Shell::start(new_directory(), StoreLimits::default());
    (story.shell, _) = started.map_err(|failed| failed.1).unwrap();
    story
}

#[test]
fn j29_a_low_threshold_is_for_large_batches() {
    let mut story = with_limits_of_a_server();
    let id = story.log(DURABLE);
    story
        .shell
        .store
        .set_journal_load(JournalLoad::with_threshold(2_000));
    for _ in 0..10 {
        story.append(id, 500);
    }
    assert_eq!(story.of(id).bulk, None);
    story.append(id, 2_000);
    story.drain();
    assert!(story.of(id).bulk.is_some());
    for _ in 0..10 {
        story.append(id, 500);
    }
    story.drain();
    assert_eq!(story.of(id).bulk, None);
    story.crash(Crash::Power);
}

#[test]
fn j29_a_log_whose_segments_pile_up_waits_for_them() {
    let mut story = with_limits_of_a_server();
    let id = story.log(DURABLE);
    let is_committed = [(); 7].map(|()| {
        story.append(id, 7 << 10);
        story.commit();
        story.of(id).stable_end() == story.of(id).log_end
    });
    assert_eq!(is_committed, [true, true, true, true, true, false, false]);
}

/// Logs of which each has closed a small segment with its second batch. The disk has done nothing yet.
fn with_rolls(count: usize) -> (Story, Vec<u64>) {
    let mut story = with_limits_of_a_server();
    let ids = Vec::from_iter((0..count).map(|_| story.log(DURABLE)));
    for id in &ids {
        let slot = story.shell.slot_of(*id).unwrap();
        let config = LogConfig {
            segment_bytes: 300,
            ..story.of(*id).config.clone()
        };
        story.shell.store.configure(slot, config);
        story.append(*id, 200);
        story.append(*id, 200);
    }
    story.commit();
    (story, ids)
}

#[test]
fn j29_the_journal_takes_few_small_segments_of_all_logs_together() {
    let (mut story, ids) = with_rolls(40);
    let acknowledged = |story: &Story| {
        let all = ids.iter().map(|id| story.of(*id).stable_end());
        all.filter(|end| *end == Offset(2)).count()
    };
    assert_eq!(acknowledged(&story), 32);
    story.drain();
    assert_eq!(acknowledged(&story), 40);
    story.crash(Crash::Power);
}

#[test]
fn j29_small_segments_are_synced_beside_the_queues_of_other_logs() {
    let (mut story, ids) = with_rolls(33);
    let id = *ids.last().unwrap();
    story.drain();
    story
        .shell
        .store
        .set_journal_load(JournalLoad::with_threshold(100));
    for _ in 0..3 {
        story.append(id, 200);
    }
    story.shell.store.end_turn();
    let mut settled = Vec::new();
    while story.of(id).stable_end() < story.of(id).log_end {
        for request in story.shell.store.take_requests() {
            if request.op.log_id() == LogId(id) && !matches!(request.op, DiskOp::Write { .. }) {
                settled.push(request.priority);
            }
            let (token, result) = (request.token, story.shell.disk.carry_out(&request.op));
            story.shell.store.disk_done(DiskDone { token, result });
        }
        story.commit();
    }
    assert_eq!(settled, [Priority::SmallSegments; 6]);
}
