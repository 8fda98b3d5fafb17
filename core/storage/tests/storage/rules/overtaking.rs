//! Writes that overtake a sync, or that a truncation overtakes.

use chronik_sim_disk::Crash;
use chronik_storage::request::{DiskDone, DiskOp, DiskRequest};

use super::{DURABLE, LAZY, Story};

/// Carries out all operations but syncs, and returns those.
fn work_without_syncs(story: &mut Story) -> Vec<DiskRequest> {
    let mut syncs = Vec::new();
    loop {
        let requests = story.shell.store.take_requests();
        if requests.is_empty() {
            return syncs;
        }
        for request in requests {
            if matches!(request.op, DiskOp::Sync { .. }) {
                syncs.push(request);
            } else {
                carry_out(story, request);
            }
        }
    }
}

fn carry_out(story: &mut Story, request: DiskRequest) {
    let result = story.shell.disk.carry_out(&request.op);
    let done = DiskDone {
        token: request.token,
        result,
    };
    story.shell.store.disk_done(done);
}

/// One sync at a time is under way however much is written meanwhile, and what it left out is synced after it.
#[track_caller]
fn check(flush_messages: u64, unsynced_at_most: i64) {
    let mut story = Story::new();
    let id = story.log(flush_messages);
    let mut syncs = Vec::new();
    for round in 0..60 {
        story.append(id, 300 + round * 37);
        story.commit();
        syncs.extend(work_without_syncs(&mut story));
        assert!(syncs.len() <= 1, "{syncs:?}");
    }
    let log = story.of(id);
    assert!(log.segments.len() > 2 && log.written_end() == log.log_end);
    carry_out(&mut story, syncs.pop().expect("a sync is wanted"));
    story.drain();
    let log = story.of(id);
    let mut closed = log.segments.iter().rev().skip(1);
    assert!(closed.all(|segment| segment.synced_bytes == segment.bytes));
    assert!(log.log_end.since(log.synced_end()) <= unsynced_at_most);
}

#[test]
fn a_log_with_flush_messages_has_one_sync_under_way() {
    check(2, 1);
}

#[test]
fn a_segment_that_closes_during_a_sync_is_synced_after_it() {
    check(LAZY, i64::MAX);
}

#[test]
fn a_write_from_before_a_truncation_does_not_count_although_the_log_start_has_passed_its_segment() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    story.append(id, 100);
    story.drain();
    // After a start, only the file says where its batches end.
    story.crash(Crash::Kill);
    let end = story.append(id, 9000);
    story.commit();
    let writes = story.shell.store.take_requests();
    assert!(matches!(writes[0].op, DiskOp::Write { .. }), "{writes:?}");

    story.model.truncate(&mut story.shell, id, end, false);
    story.model.delete_records(&mut story.shell, id, end);
    story.append(id, 200);
    story.commit();
    for write in writes {
        carry_out(&mut story, write);
    }
    assert_eq!(story.of(id).written_end().0, end);
    story.append(id, 300);
    story.drain();
    story.crash(Crash::Power);
    assert_eq!(story.of(id).log_end.0, end + 2);
}

#[test]
fn a_truncation_does_not_empty_a_file_for_a_later_one_that_is_not_durable() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    while story.of(id).segments.len() < 2 {
        story.append(id, 1000);
        story.drain();
    }
    story.append(id, 1000);
    story.shell.stop().unwrap();
    story.crash(Crash::Kill);
    let base = story.of(id).segments[1].base_offset.0;

    story.model.truncate(&mut story.shell, id, base + 1, false);
    story.shell.commit().unwrap();
    story.model.truncate(&mut story.shell, id, base, false);
    story.shell.deliver();
    assert!(work_without_syncs(&mut story).is_empty());
    story.crash(Crash::Kill);
    let log = story.of(id);
    assert_eq!(log.log_end.0, base + 1);
    assert!(log.segments[1].bytes > 1000);
}
