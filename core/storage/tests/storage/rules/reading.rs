//! Reads by offset and by time (rule J15).

use std::sync::Arc;

use chronik_model::Offset;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec, batches};
use chronik_model::compression::Codec;
use chronik_sim_disk::Crash;
use chronik_storage::log::IndexKind;
use chronik_storage::request::{DiskData, DiskDone, DiskOp, DiskRequest};
use chronik_storage::select::TimestampHit;
use chronik_storage::store::{Completion, OnDisk, ReadOutcome, ReadRequest};

use super::{DURABLE, INDEX_BYTES, LENT_BATCH_BYTES, Story, start};
use crate::shell::Shell;

#[test]
fn j15_an_index_with_any_byte_changed_costs_a_scan_but_no_data() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..12 {
        story.append(id, 2000);
        story.drain();
    }
    story.shell.store.flush_all();
    story.drain();
    let file = story.of(id).file(Offset(0));
    let index = story
        .shell
        .disk
        .content(&file.index_path(IndexKind::Offsets))
        .unwrap()
        .to_vec();
    for byte in 0..=index.len() {
        let mut disk = story.shell.disk.clone();
        let mut damaged = index.clone();
        if let Some(byte) = damaged.get_mut(byte) {
            *byte ^= 0x20;
        }
        disk.plant(&file.index_path(IndexKind::Offsets), &damaged);
        let mut shell = start(disk).unwrap();
        for _ in 0..2 {
            read_through(&mut shell, id, 12);
        }
    }
}

#[test]
fn s1_a_read_is_work_of_the_disk_while_it_is_under_way_and_with_what_it_skips() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    // The large ones push the first two out of memory.
    for bytes in [10, 10].into_iter().chain([2000; 12]) {
        story.append(id, bytes);
        story.drain();
    }
    let shell = &mut story.shell;
    let request = ReadRequest {
        from: Offset(1),
        bound: Offset(2),
        max_bytes: 3000,
        at_least_one: true,
        as_range: false,
        is_urgent: false,
    };
    let read = |shell: &mut Shell| {
        let outcome = shell.store.read(shell.slot_of(id).unwrap(), &request, 4);
        assert!(matches!(outcome, ReadOutcome::OnDisk));
    };
    // The first read waits for the index.
    read(shell);
    shell.work(10).unwrap();
    read(shell);
    let (_, under_way) = shell.store.segment_work();
    shell.work(10).unwrap();
    let Some(Completion::Read { result, .. }) = shell.completions.pop() else {
        panic!("the read is done");
    };
    let found = result.unwrap();
    let batch_bytes = found.bytes.len() as u64;
    assert_eq!(found.skipped_bytes, batch_bytes);
    assert!((2 * batch_bytes..=3000).contains(&under_way), "{under_way}");
    assert_eq!(shell.store.segment_work().1, 0);
}

/// Reads a log from its start to `end`, as a consumer would.
fn read_through(shell: &mut Shell, id: u64, end: i64) {
    let slot = shell.slot_of(id).unwrap();
    let mut from = shell.store.log(slot).unwrap().log_start;
    while from < Offset(end) {
        let request = ReadRequest {
            from,
            bound: Offset(end),
            max_bytes: 3000,
            at_least_one: true,
            as_range: false,
            is_urgent: false,
        };
        let bytes = match shell.store.read(slot, &request, 4) {
            ReadOutcome::Batches { pieces, .. } => pieces.concat(),
            ReadOutcome::OnDisk => {
                shell.work(10).unwrap();
                match shell.completions.pop() {
                    Some(Completion::Read {
                        result, ticket: 4, ..
                    }) => result.unwrap().bytes.to_vec(),
                    other => panic!("{other:?}"),
                }
            }
        };
        let header = BatchHeader::parse(&bytes).unwrap();
        assert_eq!(header.base_offset(), from);
        from = header.next_offset();
    }
}

#[test]
fn reads_go_on_over_segment_boundaries_from_files_and_memory() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..14 {
        story.append(id, 5000);
        story.drain();
    }
    read_through(&mut story.shell, id, 14);
    story.crash(Crash::Power);
    read_through(&mut story.shell, id, 14);
}

/// Reads a log from its start to `end` and takes ranges where they are offered. Says how many batches
/// came in ranges, and how many had to be read from files.
fn read_ranges(shell: &mut Shell, id: u64, end: i64, max_bytes: usize) -> [usize; 2] {
    let slot = shell.slot_of(id).unwrap();
    let mut from = shell.store.log(slot).unwrap().log_start;
    let mut counts = [0, 0];
    while from < Offset(end) {
        let request = ReadRequest {
            from,
            bound: Offset(end),
            max_bytes,
            at_least_one: true,
            as_range: true,
            is_urgent: false,
        };
        let (bytes, next) = match shell.store.read(slot, &request, 4) {
            ReadOutcome::Batches { pieces, .. } => (pieces.concat(), None),
            ReadOutcome::OnDisk => {
                let (bytes, next) = answer_with_ranges(shell);
                let was_read = usize::from(next.is_none());
                counts[was_read] += batches(&bytes).count();
                (bytes, next)
            }
        };
        let mut due = from;
        for batch in batches(&bytes) {
            let header = *batch.unwrap().header();
            assert_eq!(header.base_offset(), due);
            due = header.next_offset();
        }
        assert!(due > from && due <= Offset(end));
        assert!(next.is_none_or(|next| next == due));
        assert!(next.is_none() || bytes.len() <= max_bytes);
        from = due;
    }
    counts
}

/// Carries out what the store asks for, until a read is answered. Where a file may be pinned it is, and what is in the
/// range then comes with the offset behind it.
fn answer_with_ranges(shell: &mut Shell) -> (Vec<u8>, Option<Offset>) {
    loop {
        let requests = shell.store.take_requests();
        assert!(!requests.is_empty(), "a read is never answered");
        if let Some(found) = answers_to(shell, requests) {
            return found;
        }
    }
}

fn answers_to(shell: &mut Shell, requests: Vec<DiskRequest>) -> Option<(Vec<u8>, Option<Offset>)> {
    let mut found = None;
    for request in requests {
        let result = if matches!(request.op, DiskOp::Read { may_pin: true, .. }) {
            Ok(DiskData::Pinned(Arc::new(())))
        } else {
            shell.disk.carry_out(&request.op)
        };
        let token = request.token;
        match shell.store.disk_done(DiskDone { token, result }) {
            Some(Completion::Read { result, .. }) => {
                found = Some((result.unwrap().bytes.to_vec(), None));
            }
            Some(Completion::Range {
                range, next_offset, ..
            }) => {
                let DiskOp::Read { file, .. } = &request.op else {
                    panic!("a range of {request:?}");
                };
                let start = usize::try_from(range.position).unwrap();
                let content = shell.disk.content(&file.log_path()).unwrap();
                let bytes = content[start..start + range.length].to_vec();
                found = Some((bytes, Some(next_offset)));
            }
            Some(other) => panic!("{other:?}"),
            None => {}
        }
    }
    found
}

#[test]
fn n3_ranges_are_offered_of_what_was_checked_since_the_start_only() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..14 {
        story.append(id, 5000);
        story.drain();
    }
    story.shell.store.flush_all();
    story.drain();
    let [in_ranges, read] = read_ranges(&mut story.shell, id, 14, 12_000);
    assert!(in_ranges > 0, "{read} were read");
    story.crash(Crash::Power);
    story.shell.store.flush_all();
    story.drain();
    let first = read_ranges(&mut story.shell, id, 14, 12_000);
    assert_eq!(first[0], 0);
    let again = read_ranges(&mut story.shell, id, 14, 12_000);
    assert!(again[0] > 0, "{again:?}");
    assert_eq!(read_ranges(&mut story.shell, id, 14, 12_000), again);
}

#[test]
fn a_timestamp_is_found_in_files_and_in_memory() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..14 {
        story.append(id, 5000);
        story.drain();
    }
    let slot = story.shell.slot_of(id).unwrap();
    let mut find = |timestamp| {
        let found = story
            .shell
            .store
            .find_timestamp(slot, timestamp, Offset(14), 9);
        found.unwrap_or_else(|_| {
            story.shell.work(20).unwrap();
            match story.shell.completions.pop() {
                Some(Completion::Timestamp { result, ticket: 9 }) => result.unwrap(),
                other => panic!("{other:?}"),
            }
        })
    };
    assert_eq!(find(1000).map(|hit| hit.offset), Some(Offset(0)));
    assert_eq!(find(1001), None);
}

/// A batch of one record.
fn batch_at(timestamp_ms: i64, value: &[u8], codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchSpec {
        codec,
        ..BatchSpec::default()
    });
    builder
        .append(timestamp_ms, None, Some(value), &[])
        .unwrap();
    builder.finish().unwrap().to_vec()
}

/// Looks for a time, and returns the offset with the bytes of segments where the search began.
fn find_time(story: &mut Story, id: u64, timestamp_ms: i64) -> (Option<Offset>, Vec<u64>) {
    let slot = story.shell.slot_of(id).unwrap();
    let bound = story.of(id).log_end;
    let found = story
        .shell
        .store
        .find_timestamp(slot, timestamp_ms, bound, 9);
    wait_for_record(story, found)
}

/// Looks for the record with the largest timestamp.
fn find_newest(story: &mut Story, id: u64) -> Option<i64> {
    let slot = story.shell.slot_of(id).unwrap();
    let (newest, bound) = (story.of(id).newest(), story.of(id).log_end);
    let found = story.shell.store.find_newest(slot, newest, bound, 9);
    wait_for_record(story, found).0.map(|offset| offset.0)
}

/// Carries out what a search by time asks of the disk.
fn wait_for_record(
    story: &mut Story,
    found: Result<Option<TimestampHit>, OnDisk>,
) -> (Option<Offset>, Vec<u64>) {
    let (mut begun, mut found) = (Vec::new(), found.ok());
    while found.is_none() {
        for DiskRequest { token, op, .. } in story.shell.store.take_requests() {
            if let DiskOp::FindTimestamp { query, .. } = &op {
                begun.push(query.start.position);
            }
            let result = story.shell.disk.carry_out(&op);
            match story.shell.store.disk_done(DiskDone { token, result }) {
                Some(Completion::Timestamp { result, ticket: 9 }) => found = Some(result.unwrap()),
                None => {}
                Some(other) => panic!("{other:?}"),
            }
        }
    }
    (found.unwrap().map(|hit| hit.offset), begun)
}

#[test]
fn a_time_in_a_closed_segment_is_found_by_its_index() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for time in 0..20 {
        let batch = batch_at(time, &[7; 2000], Codec::None);
        story.model.append(&mut story.shell, id, &batch).unwrap();
        story.drain();
    }
    story.crash(Crash::Power);
    let of_segment = story.of(id).segments[1].base_offset;
    assert!(story.of(id).segments.len() > 2);
    let late = of_segment.0 + 4;

    let (found, begun) = find_time(&mut story, id, late);

    assert_eq!(found, Some(Offset(late)));
    assert!(begun.len() == 1 && begun[0] > 4000, "{begun:?}");
}

#[test]
fn a_time_in_a_batch_too_large_to_unpack_is_its_beginning() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for (time, codec) in [(1, Codec::None), (2, Codec::Zstd), (3, Codec::None)] {
        let megabytes = if codec == Codec::None { 0 } else { 40 };
        let batch = batch_at(time, &vec![7; megabytes << 20], codec);
        story.model.append(&mut story.shell, id, &batch).unwrap();
        story.commit();
    }
    for _ in 0..2 {
        assert_eq!(find_time(&mut story, id, 2).0, Some(Offset(1)));
        story.crash(Crash::Power);
    }
}

#[test]
fn indexes_of_closed_segments_take_no_more_memory_than_they_may() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..60 {
        story.append(id, 5000);
        story.drain();
    }
    story.crash(Crash::Power);
    let slot = story.shell.slot_of(id).unwrap();
    // Backwards: who reads on needs no index.
    for offset in (0..60).rev() {
        let request = ReadRequest {
            from: Offset(offset),
            bound: Offset(60),
            max_bytes: 1,
            at_least_one: true,
            as_range: false,
            is_urgent: false,
        };
        story.shell.store.read(slot, &request, 4);
        story.shell.work(10).unwrap();
        let read = story.shell.completions.pop();
        let Some(Completion::Read { result, .. }) = read else {
            panic!("{read:?}");
        };
        assert_eq!(result.unwrap().base_offset, Offset(offset));
    }
    let closed = story.of(id).segments.iter().rev().skip(1);
    let bytes: usize = closed.map(|segment| segment.index.size_bytes()).sum();
    assert!(bytes > 0 && bytes <= INDEX_BYTES, "{bytes}");
}

/// Reads one batch, and returns where in its segment the search for it began.
fn begin_of_read(story: &mut Story, id: u64, offset: i64) -> u64 {
    let slot = story.shell.slot_of(id).unwrap();
    let request = ReadRequest {
        from: Offset(offset),
        bound: story.of(id).log_end,
        max_bytes: 1,
        at_least_one: true,
        as_range: false,
        is_urgent: false,
    };
    let outcome = story.shell.store.read(slot, &request, 4);
    assert!(matches!(outcome, ReadOutcome::OnDisk), "{outcome:?}");
    let mut begin = None;
    for DiskRequest { token, op, .. } in story.shell.store.take_requests() {
        if let DiskOp::Read { selection, .. } = &op {
            begin = Some(selection.start.position);
        }
        let result = story.shell.disk.carry_out(&op);
        let read = story.shell.store.disk_done(DiskDone { token, result });
        assert!(matches!(read, Some(Completion::Read { .. })), "{read:?}");
    }
    begin.unwrap()
}

#[test]
fn a_place_in_the_segment_that_a_restart_found_in_use_is_sought_once() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..4 {
        story.append(id, 2_500);
        story.drain();
    }
    story.crash(Crash::Power);
    story.shell.store.flush_all();
    story.drain();
    assert_eq!(story.of(id).segments.len(), 1);
    assert_eq!(begin_of_read(&mut story, id, 3), 0);
    begin_of_read(&mut story, id, 0);
    assert!(begin_of_read(&mut story, id, 3) > 7_000);
}

/// A wrong clock makes records of the future; who removes them leaves their time with the segment.
#[test]
fn a_time_of_records_that_are_gone_is_sought_once() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for time in [1, 900, 2, 3, 4] {
        let batch = batch_at(time, &[7; 3000], Codec::None);
        story.model.append(&mut story.shell, id, &batch).unwrap();
        story.drain();
    }
    assert!(story.of(id).segments.len() == 2);
    story.model.delete_records(&mut story.shell, id, 2);
    story.drain();
    story.crash(Crash::Power);
    // Committed, and not in the segment yet.
    let batch = batch_at(500, &[7; 100], Codec::None);
    story.model.append(&mut story.shell, id, &batch).unwrap();
    story.commit();
    assert!(story.of(id).written_end() < story.of(id).log_end);

    let (found, begun) = find_time(&mut story, id, 500);

    assert_eq!((found, begun.len()), (Some(Offset(5)), 1));
}

#[test]
fn the_newest_record_is_the_newest_of_those_that_are_left() {
    // The first two and the last are large enough for segments of their own.
    let times = [5_000, 9_000, 8_000, 6_000, 7_000, 7_000, 1_000];
    let check = |written: usize, deleted: i64, expected: Option<i64>| {
        let mut story = Story::new();
        let id = story.log(DURABLE);
        for (number, time) in times.into_iter().enumerate() {
            let value = vec![
                0;
                if number < 2 || number == 6 {
                    9_000
                } else {
                    100
                }
            ];
            let batch = batch_at(time, &value, Codec::None);
            story.model.append(&mut story.shell, id, &batch).unwrap();
            story.commit();
            if number + 1 == written {
                story.drain();
                story.crash(Crash::Power);
            }
        }
        story.model.delete_records(&mut story.shell, id, deleted);
        story.commit();
        let found = find_newest(&mut story, id);
        assert_eq!(found, expected, "{written} in files, {deleted} deleted");
    };
    for written in [0, 3, 4, 7] {
        check(written, 0, Some(1));
        check(written, 1, Some(1));
        check(written, 2, Some(2));
        check(written, 3, Some(4));
        check(written, 5, Some(5));
        check(written, 6, Some(6));
        check(written, 7, None);
    }
}

#[test]
fn large_batches_leave_as_they_lie_in_their_file() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for size in [100, LENT_BATCH_BYTES, 100, LENT_BATCH_BYTES] {
        story.append(id, size);
        story.drain();
    }
    assert_eq!(read_ranges(&mut story.shell, id, 4, 1_000_000), [2, 0]);
    story.crash(Crash::Power);
    // One that nobody has checked since the start is read first, and not kept.
    let [in_ranges, _] = read_ranges(&mut story.shell, id, 4, 1_000_000);
    assert!(in_ranges >= 2);
}
