//! What happens to a log beside appends: ends taken back, deletions, modes, starts (rules J3, J5, J6, J8, J10, J12, J16).

use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec};
use chronik_model::{LeaderEpoch, Mono, Now, Offset};
use chronik_sim_disk::{Action, Crash, Failure, Fault};
use chronik_storage::disk::{Disk, DiskErrorKind};
use chronik_storage::log::LogConfig;
use chronik_storage::request::DiskOp;
use chronik_storage::store::LogAppend;

use super::{DURABLE, LAZY, Story};
use crate::model::{batch, config, read_all};

#[test]
fn j3_a_truncated_suffix_does_not_come_back() {
    for (before, after) in [(false, false), (true, false), (true, true)] {
        let mut story = Story::new();
        let id = story.log(DURABLE);
        for _ in 0..6 {
            story.append(id, 3000);
        }
        story.commit();
        if before {
            story.shell.store.flush_all();
            story.drain();
        }
        story.model.truncate(&mut story.shell, id, 3, false);
        assert_eq!(story.append(id, 100), 3);
        story.commit();
        if after {
            story.drain();
        }
        story.crash(Crash::Power);
        assert_eq!(story.of(id).log_end, Offset(4));
    }
}

#[test]
fn j3_late_completions_of_what_was_truncated_count_for_nothing() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..4 {
        story.append(id, 3000);
    }
    story.commit();
    // The write-back of all four is requested but not carried out.
    story.model.truncate(&mut story.shell, id, 1, false);
    story.append(id, 200);
    story.shell.work(100).unwrap();
    assert!(story.of(id).written_end() <= Offset(1));
    story.drain();
    story.crash(Crash::Power);
}

#[test]
fn j5_an_epoch_without_records_is_remembered() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 300);
    let slot = story.shell.slot_of(id).unwrap();
    story.shell.store.begin_epoch(slot, LeaderEpoch(9), Some(1));
    story.commit();
    story.crash(Crash::Power);
    assert_eq!(story.of(id).epochs.latest(), Some(LeaderEpoch(9)));
}

#[test]
fn j6_deleted_logs_stay_away_and_their_ids_are_not_used_again() {
    let mut story = Story::new();
    let first = story.log(DURABLE);
    story.append(first, 9000);
    story.drain();
    let directory = story.of(first).directory.clone();
    story.model.delete(&mut story.shell, first);
    let early: Vec<_> = story.shell.store.take_requests();
    assert!(
        early.is_empty(),
        "files go only when the journal says so: {early:?}"
    );
    story.drain();
    assert!(story.shell.disk.list(&directory).unwrap().is_empty());
    story.crash(Crash::Power);
    assert!(story.shell.slot_of(first).is_none());
    assert!(story.log(DURABLE) > first);
}

#[test]
fn j8_a_change_of_mode_is_journaled_before_anything_above_is_acknowledged() {
    let mut story = Story::new();
    let id = story.log(LAZY);
    story.drain();
    story.append(id, 300);
    story.shell.store.end_turn();
    story.shell.work(100).unwrap();
    let slot = story.shell.slot_of(id).unwrap();
    story.shell.store.configure(slot, config(12 << 10, DURABLE));
    story.append(id, 300);
    story.commit();
    // The second batch is in the journal, but what lies before it may still be lost.
    assert_eq!(story.of(id).stable_end(), Offset(1));
    story.drain();
    assert_eq!(story.of(id).stable_end(), Offset(2));
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(2));
}

#[test]
fn j10_files_go_oldest_first_once_the_log_start_is_durable() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..12 {
        story.append(id, 5000);
        story.drain();
    }
    let slot = story.shell.slot_of(id).unwrap();
    story.model.delete_records(&mut story.shell, id, 9);
    assert!(story.shell.store.take_requests().is_empty());
    story.shell.commit().unwrap();
    story.shell.deliver();
    assert!(story.shell.tokens.len() == 1, "{:?}", story.shell.tokens);
    let removed = story.shell.store.take_requests();
    let bases: Vec<_> = removed
        .iter()
        .map(|request| {
            let DiskOp::RemoveSegment { file } = &request.op else {
                panic!("{request:?}");
            };
            file.segment.base_offset
        })
        .collect();
    assert!(bases.len() > 2 && bases.is_sorted(), "{bases:?}");
    story.model.note(&mut story.shell);
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_start, Offset(9));
    assert!(story.shell.slot_of(id).is_some_and(|found| found == slot));
}

/// A log whose only record is about to go: an empty file will keep its end.
fn emptied() -> Story {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 5000);
    story.drain();
    story.shell.store.flush_all();
    story.drain();
    retain_late(&mut story, id);
    story
}

#[test]
fn j9_a_failed_sync_of_the_file_that_keeps_an_end_takes_the_directory_offline() {
    let failed = Failure::Nothing(DiskErrorKind::Failed);
    let mut story = emptied();
    let fault = Fault::on_segment(Action::Sync, failed);
    story.shell.disk.faults().once.push(fault);
    story.shell.drain().unwrap_err();
    let hits = &story.shell.disk.faults().hits;
    let path = hits.first().map(|(_, path)| path.as_str());
    assert!(path.is_some_and(|path| path.ends_with("/00000000000000000001.log")));
    assert!(story.shell.store.offline().is_some());
}

#[test]
fn j9_without_space_for_that_file_the_directory_stays() {
    let mut story = emptied();
    story.shell.disk.faults().writes = Some(DiskErrorKind::Full);
    story.drain();
    assert!(matches!(
        story.shell.failed.as_slice(),
        [DiskOp::Write { .. }, DiskOp::Sync { .. }]
    ));
    assert_eq!(story.shell.store.offline(), None);
}

#[test]
fn j9_that_file_is_created_when_there_is_space_again() {
    let mut story = emptied();
    story.shell.disk.faults().writes = Some(DiskErrorKind::Full);
    story.drain();
    story.shell.disk.faults().writes = None;
    story.shell.store.retry_writes();
    let requests = story.shell.store.take_requests();
    let operations = Vec::from_iter(requests.iter().map(|it| &it.op));
    let [DiskOp::Write { file, .. }, DiskOp::Sync { .. }] = operations[..] else {
        panic!("{operations:?}");
    };
    assert_eq!(file.segment.base_offset, Offset(1));
}

#[test]
fn j9_a_start_creates_that_file_if_it_is_missing() {
    let mut story = emptied();
    story.shell.disk.faults().writes = Some(DiskErrorKind::Full);
    story.drain();
    story.shell.disk.faults().writes = None;
    story.shell.stop().unwrap();
    story.model.note(&mut story.shell);
    story.crash(Crash::Kill);
    story.crash(Crash::Power);
    let slot = story.shell.store.slots().next().unwrap();
    let directory = story.shell.store.log(slot).unwrap().directory.clone();
    let files = story.shell.disk.list(&directory).unwrap();
    let names = Vec::from_iter(files.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["00000000000000000001.log"]);
}

/// Applies retention at a time when every record is old.
fn retain_late(story: &mut Story, id: u64) {
    let slot = story.shell.slot_of(id).unwrap();
    let config = LogConfig {
        retention_ms: Some(1000),
        retention_bytes: None,
        ..story.of(id).config.clone()
    };
    story.shell.store.configure(slot, config);
    let now = Now::new(Mono(0), i64::MAX);
    story.shell.store.retain(slot, now, Offset(i64::MAX));
}

#[test]
fn retention_goes_on_while_old_records_keep_coming() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..12 {
        story.append(id, 5000);
        story.drain();
    }
    story.append(id, 100);
    story.commit();
    assert!(story.of(id).written_end() < story.of(id).log_end);

    retain_late(&mut story, id);

    let log = story.of(id);
    assert_eq!(log.log_start, log.segments.back().unwrap().base_offset);
    assert!(log.log_start > Offset(0));
}

#[test]
fn with_no_bytes_to_keep_all_records_go() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 500);
    story.drain();
    let slot = story.shell.slot_of(id).unwrap();
    let now = Now::new(Mono(0), 2_000);
    for (retention_bytes, log_start) in [(1, 0), (0, 1)] {
        let config = LogConfig {
            retention_bytes: Some(retention_bytes),
            ..story.of(id).config.clone()
        };
        story.shell.store.configure(slot, config);
        // What is not in its segment yet is written first.
        for _ in 0..2 {
            story.shell.store.retain(slot, now, Offset(i64::MAX));
            story.drain();
        }
        assert_eq!(story.of(id).log_start, Offset(log_start));
    }
}

#[test]
fn what_was_deleted_up_to_the_end_gives_its_space_back_once_it_is_old() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 9000);
    story.drain();
    story.model.delete_records(&mut story.shell, id, 1);
    story.drain();
    let path = story.of(id).file(Offset(0)).log_path();
    assert!(story.shell.disk.content(&path).is_some());

    retain_late(&mut story, id);
    story.drain();

    assert_eq!(story.shell.disk.content(&path), None);
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end, Offset(1));
}

#[test]
fn checkpoints_follow_what_is_written_without_the_journal() {
    let mut story = Story::new();
    let id = story.log(LAZY);
    story.drain();
    let ring_bytes = 4 * story.shell.ring.max_frame_bytes();
    for _ in 0..ring_bytes / 4000 {
        story.append(id, 4000);
        story.drain();
    }
    assert!(story.shell.counts.0["checkpoints"] > 1);
    story.crash(Crash::Kill);
}

#[test]
fn j10_a_segment_that_lost_its_end_and_then_its_file_is_not_begun_again() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..6 {
        story.append(id, 5000);
        story.drain();
    }
    // The checkpoint of this start knows the segments as they are now.
    story.crash(Crash::Kill);
    story.model.truncate(&mut story.shell, id, 1, false);
    story.append(id, 100);
    story.drain();
    story.model.delete_records(&mut story.shell, id, 1);
    story.drain();
    story.crash(Crash::Power);
    let segments = story.of(id).segments.iter();
    let bases: Vec<_> = segments.map(|segment| segment.base_offset.0).collect();
    assert_eq!(bases, [1]);
}

#[test]
fn j12_append_time_does_not_run_backwards_while_the_clock_is_adjusted() {
    let steps = [(5_000, 5_000), (4_000, 5_000), (6_000, 6_000)];
    check_append_times(&steps, DURABLE);
    check_append_times(&steps, LAZY);
}

#[test]
fn j12_append_time_follows_a_clock_that_is_set_right() {
    check_append_times(
        &[(50_000, 50_000), (10_000, 10_000), (11_000, 11_000)],
        DURABLE,
    );
}

#[test]
fn j12_append_time_is_not_held_back_by_what_a_producer_says() {
    const IN_2100: i64 = 4_102_444_800_000;
    let mut story = Story::new();
    let id = story.log(DURABLE);
    let mut builder = BatchBuilder::new(BatchSpec::default());
    builder.append(IN_2100, None, Some(b"ahead"), &[]).unwrap();
    story
        .model
        .append(&mut story.shell, id, &builder.finish().unwrap());
    assert_eq!(story.of(id).next_append_time_ms(7_000), 7_000);
}

/// Appends batches when the wall clock says one time, and expects them to be stored with the other.
fn check_append_times(steps: &[(i64, i64)], flush_messages: u64) {
    let mut story = Story::new();
    let id = story.log(flush_messages);
    let slot = story.shell.slot_of(id).unwrap();
    let stored: Vec<i64> = steps
        .iter()
        .map(|(wall, expected)| {
            let bytes = batch(&mut story.rng, 1, 6000, None);
            let header = BatchHeader::parse(&bytes).unwrap();
            let append = LogAppend {
                header: &header,
                batch: &bytes,
                leader_epoch: LeaderEpoch(0),
                append_time_ms: Some(*wall),
            };
            story.shell.store.append(slot, &append).unwrap();
            story.shell.store.end_run();
            *expected
        })
        .collect();
    story.shell.drain().unwrap();
    story.shell.store.flush_all();
    story.shell.drain().unwrap();
    let kept = read_all(story.of(id), &story.shell.disk);
    let times: Vec<_> = kept
        .iter()
        .map(|(_, bytes)| BatchHeader::parse(bytes).unwrap().max_timestamp())
        .collect();
    assert_eq!(times, stored);
}

#[test]
fn j16_the_metadata_log_is_a_log_like_any_other() {
    let mut story = Story::new();
    story.metadata_log();
    for _ in 0..5 {
        story.append(0, 4000);
        story.drain();
    }
    story.model.truncate(&mut story.shell, 0, 3, false);
    story.append(0, 100);
    story.commit();
    story.crash(Crash::Power);
    assert_eq!(story.of(0).log_end, Offset(4));
    story.model.truncate(&mut story.shell, 0, 40, true);
    assert_eq!(story.append(0, 100), 40);
    story.commit();
    story.crash(Crash::Power);
    let log = story.of(0);
    assert_eq!((log.log_start, log.log_end), (Offset(40), Offset(41)));
}

#[test]
fn producers_are_known_whose_records_only_a_removed_segment_had() {
    let mut story = Story::new();
    let id = story.log(LAZY);
    for (producer, sequence) in [(7, 0), (7, 1), (8, 0)] {
        let batch = batch(&mut story.rng, 1, 9000, Some((producer, sequence)));
        story.model.append(&mut story.shell, id, &batch).unwrap();
        story.drain();
    }
    story.model.delete_records(&mut story.shell, id, 2);
    story.shell.flush_timed();
    story.drain();
    assert_eq!(story.of(id).segments.len(), 1);
    story.crash(Crash::Power);
    assert_eq!(story.of(id).producers.len(), 2);
}

#[test]
fn a_log_that_is_deleted_while_it_is_written_leaves_nothing_behind() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..4 {
        story.append(id, 3000);
    }
    story.commit();
    story.append(id, 3000);
    story.model.delete(&mut story.shell, id);
    let other = story.log(DURABLE);
    story.append(other, 100);
    story.drain();
    assert_eq!(story.shell.store.unwritten_bytes(), 100 + 70);
    story.shell.store.retain(
        story.shell.slot_of(other).unwrap(),
        Now::new(Mono(0), 0),
        Offset(i64::MAX),
    );
    story.crash(Crash::Power);
}
