//! Logs that have other replicas (rules J17 to J20).

use chronik_model::batch::BatchHeader;
use chronik_model::{LeaderEpoch, Offset};
use chronik_sim_disk::Crash;
use chronik_storage::Disk;
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use chronik_storage::meta_properties::META_PROPERTIES_PATH;
use chronik_storage::request::{DiskOp, WriteWay};
use chronik_storage::store::{Completion, ReadOutcome, ReadRequest};

use super::{DURABLE, JOURNALED_BATCH_BYTES, LAZY, Story, start};
use crate::model::{batch, config};
use crate::shell::new_directory;

impl Story {
    /// Copies a batch of two records.
    fn copy(&mut self, id: u64, gap: i64, epoch: i32, bytes: usize) {
        let bytes = batch(&mut self.rng, 2, bytes, None);
        self.model.copy(&mut self.shell, id, (gap, epoch), bytes);
    }

    fn ask(&mut self, id: u64, from: i64, max_bytes: usize) -> ReadOutcome {
        let request = ReadRequest {
            from: Offset(from),
            bound: self.of(id).replicable_end(),
            max_bytes,
            at_least_one: true,
            as_range: false,
            is_urgent: false,
        };
        let slot = self.shell.slot_of(id).unwrap();
        self.shell.store.read(slot, &request, 0)
    }

    /// First and next offset of what a read gave.
    fn answer(&mut self, outcome: ReadOutcome) -> (i64, i64) {
        let (bytes, next) = match outcome {
            ReadOutcome::Batches {
                pieces,
                next_offset,
                ..
            } => (pieces.concat(), next_offset),
            ReadOutcome::OnDisk => {
                self.drain();
                let Some(Completion::Read {
                    result: Ok(found), ..
                }) = self.shell.completions.pop()
                else {
                    panic!("the read has failed")
                };
                (found.bytes.to_vec(), found.next_offset)
            }
        };
        (BatchHeader::parse(&bytes).unwrap().base_offset().0, next.0)
    }

    fn epochs(&self, id: u64) -> Vec<(i32, i64)> {
        self.of(id)
            .epochs
            .pairs()
            .map(|(epoch, start)| (epoch.0, start.0))
            .collect()
    }
}

#[test]
fn j17_gaps_survive_a_start_with_and_without_checkpoints() {
    for (mode, bytes) in [
        (DURABLE, 3000),
        (DURABLE, JOURNALED_BATCH_BYTES),
        (LAZY, 3000),
    ] {
        let mut story = Story::new();
        let id = story.log(mode);
        for gap in [5, 0, 0, 0, 1, 1 << 33, 0, 7].repeat(5) {
            story.copy(id, gap, 3, bytes);
            story.drain();
        }
        story.shell.flush_timed();
        story.drain();
        let mut disk = story.shell.disk.after(Crash::Power, &mut story.rng);
        for path in CHECKPOINT_PATHS {
            disk.remove(path).unwrap();
        }
        story.check_damaged(disk, "no checkpoints");
        let end = story.of(id).log_end;
        story.crash(Crash::Power);
        assert_eq!(story.of(id).log_end, end);
    }
}

#[test]
fn j17_a_read_from_a_gap_before_an_index_entry_gives_the_next_batch() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..30 {
        story.copy(id, 8, 3, 5000);
        story.drain();
    }
    for from in [35, 15, 10, 0] {
        let asked = story.ask(id, from, 6000);
        assert!(matches!(asked, ReadOutcome::OnDisk));
        assert_eq!(story.answer(asked).0, from / 10 * 10 + 8);
    }
}

#[test]
fn j17_copies_replace_an_own_epoch_without_records() {
    for mode in [DURABLE, LAZY] {
        let mut story = Story::new();
        let id = story.log(mode);
        let slot = story.shell.slot_of(id).unwrap();
        story.copy(id, 0, 1, 100);
        story.shell.store.begin_epoch(slot, LeaderEpoch(5), None);
        story.copy(id, 3, 2, 100);
        story.drain();
        assert_eq!(story.epochs(id), [(1, 0), (2, 2)]);
        story.crash(Crash::Kill);
        assert_eq!(story.epochs(id), [(1, 0), (2, 2)]);
    }
}

#[test]
fn j18_a_truncated_log_ends_with_a_batch() {
    // Batches 0..2, then in another segment 5..7, 10..12 and 12..14.
    for (end, exact, committed_on_disk) in [
        (20, 14, 14),
        (12, 12, 12),
        (11, 7, 2),
        (8, 7, 2),
        (7, 7, 2),
        (4, 2, 2),
        (0, 0, 0),
    ] {
        for (high_watermark, has_checkpoint, restarts, expected) in [
            (14, false, 0, exact),
            (14, true, 2, committed_on_disk),
            (7, true, 2, exact),
            (7, false, 1, exact),
            (7, false, 2, exact),
        ] {
            let mut story = Story::new();
            let id = story.log(DURABLE);
            for gap in [0, 3, 3, 0] {
                story.copy(id, gap, 3, 100);
            }
            story.drain();
            let slot = story.shell.slot_of(id).unwrap();
            story
                .shell
                .store
                .set_high_watermark(slot, Offset(high_watermark));
            if has_checkpoint {
                story.shell.checkpoint_now().unwrap();
            }
            for _ in 0..restarts {
                story.crash(Crash::Power);
            }
            // The second one removes nothing, while the first one is under way.
            for _ in 0..2 {
                story.model.truncate(&mut story.shell, id, end, false);
            }
            assert_eq!(
                story.of(id).log_end.0,
                expected,
                "{end} {high_watermark} {restarts}"
            );
            story.copy(id, 1, 4, 100);
            story.drain();
            story.crash(Crash::Power);
        }
    }
}

#[test]
fn j18_a_read_under_way_gives_no_truncated_records() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    for _ in 0..3 {
        story.copy(id, 0, 3, 100);
    }
    story.drain();
    story.crash(Crash::Power);
    let asked = story.ask(id, 0, 10_000);
    story.model.truncate(&mut story.shell, id, 2, false);
    assert_eq!(story.answer(asked), (0, 2));
}

/// The journal takes the truncation after a trim only, and the trim needs the log's records in its files.
#[test]
fn a_log_is_truncated_while_the_journal_is_full_wherever_a_crash_comes() {
    for (is_written, end) in [(false, 4), (false, 12), (true, 4), (true, 12)] {
        for crash_after in 1.. {
            let mut story = Story::new();
            let (id, filler) = (story.log(DURABLE), story.log(DURABLE));
            for _ in 0..8 {
                story.copy(id, 0, 3, 1_500);
                story.commit();
            }
            while story.of(filler).committed_end() == story.of(filler).log_end {
                story.copy(filler, 0, 3, 100);
                story.commit();
                story.shell.work(u64::from(is_written) * 100).unwrap();
            }
            story.model.truncate(&mut story.shell, id, end, false);
            story.copy(id, 0, 4, 100);
            let disk = &mut story.shell.disk;
            disk.faults().crash_at = Some(disk.operations() + crash_after);
            let done = story.shell.drain();
            story.crash(Crash::Power);
            if done.is_ok() {
                assert_eq!(story.of(id).log_end.0, end + 2);
                break;
            }
        }
    }
}

#[test]
fn j19_producers_and_epochs_survive_a_truncation_to_the_high_watermark() {
    for (has_checkpoint, restarts) in [(true, 0), (true, 2), (false, 2)] {
        let mut story = Story::new();
        let id = story.log(DURABLE);
        let slot = story.shell.slot_of(id).unwrap();
        story.shell.store.set_high_watermark(slot, Offset(7));
        story.model.logs.get_mut(&id).unwrap().high_watermark = Some(7);
        for sequence in 0..20 {
            let bytes = batch(&mut story.rng, 1, 10, Some((1, sequence)));
            story
                .model
                .copy(&mut story.shell, id, (0, 1 + sequence / 10), bytes);
            story.commit();
        }
        if has_checkpoint {
            story.shell.checkpoint_now().unwrap();
        }
        for _ in 0..restarts {
            story.crash(Crash::Power);
        }
        assert_eq!(
            story.of(id).high_watermark().0,
            if has_checkpoint { 7 } else { 0 }
        );
        story.model.truncate(&mut story.shell, id, 7, false);
        for _ in 0..10 {
            story.copy(id, 0, 1, 10);
        }
        story.commit();
        story.crash(Crash::Power);
        assert_eq!(story.epochs(id), [(1, 0)]);
    }
}

#[test]
fn j19_a_truncation_lowers_the_high_watermark_for_good() {
    let mut story = Story::new();
    let id = story.log(DURABLE);
    let slot = story.shell.slot_of(id).unwrap();
    for _ in 0..3 {
        story.copy(id, 0, 3, 10);
    }
    story.shell.store.set_high_watermark(slot, Offset(6));
    assert_eq!(story.of(id).high_watermark().0, 0);
    story.commit();
    assert_eq!(story.of(id).high_watermark().0, 6);
    story.shell.checkpoint_now().unwrap();
    story.model.truncate(&mut story.shell, id, 2, false);
    story.copy(id, 0, 4, 10);
    story.commit();
    assert_eq!(story.of(id).high_watermark().0, 2);
    story.crash(Crash::Power);
    assert_eq!(story.of(id).high_watermark().0, 2);
}

#[test]
fn j20_followers_read_a_frame_before_it_is_durable() {
    let mut story = Story::new();
    story.shell.has_followers = true;
    let id = story.log(DURABLE);
    story.append(id, 100);
    assert_eq!(story.of(id).replicable_end().0, 0);
    story.shell.commit().unwrap();
    assert_eq!(
        story.shell.store.take_advanced(),
        [story.shell.slot_of(id).unwrap()]
    );
    assert_eq!(story.of(id).stable_end().0, 0);
    let asked = story.ask(id, 0, 1000);
    assert!(matches!(asked, ReadOutcome::Batches { .. }));
    assert_eq!(story.answer(asked), (0, 1));
}

#[test]
fn j6_a_failed_log_gives_way_to_a_new_one_wherever_a_crash_comes() {
    for crash_after in 1.. {
        let mut story = Story::new();
        let id = story.log(DURABLE);
        story.copy(id, 0, 3, 100);
        story.drain();
        story.crash(Crash::Power);
        let slot = story.shell.slot_of(id).unwrap();
        story.shell.store.truncate(slot, Offset(1), None);
        story.shell.drain().unwrap();
        assert!(
            story
                .of(id)
                .failed
                .as_ref()
                .unwrap()
                .contains("inside a batch")
        );
        let partition = story.of(id).partition;
        let shell = &mut story.shell;
        shell.store.delete(slot);
        let slot = shell
            .store
            .create(partition, "t", config(12 << 10, DURABLE));
        let bytes = batch(&mut story.rng, 3, 100, None);
        shell
            .store
            .append_copy(slot, &BatchHeader::parse(&bytes).unwrap(), &bytes);
        shell.disk.faults().crash_at = Some(shell.disk.operations() + crash_after);
        let done = shell.checkpoint_now().and_then(|()| shell.drain());
        let store = start(shell.disk.after(Crash::Power, &mut story.rng))
            .unwrap()
            .store;
        let logs: Vec<_> = store.slots().filter_map(|slot| store.log(slot)).collect();
        assert_eq!(logs.len(), 1, "crash after {crash_after}");
        assert_eq!(logs[0].failed.is_some(), logs[0].log_id.0 == id);
        if done.is_ok() {
            assert_eq!(logs[0].log_end.0, 3);
            break;
        }
    }
}

#[test]
fn j15_a_start_raises_the_version_of_an_earlier_directory() {
    let text = |version| format!("# note\nchronik.format.version={version}\nnode.id=2\n");
    let mut disk = new_directory();
    disk.plant(META_PROPERTIES_PATH, text(2).as_bytes());
    let shell = start(disk).unwrap();
    assert_eq!(
        shell.disk.content(META_PROPERTIES_PATH),
        Some(text(4).as_bytes())
    );
}

/// A log with the offsets 0..16.
fn with_eight_batches(mode: u64) -> (Story, u64) {
    let mut story = Story::new();
    let id = story.log(mode);
    for _ in 0..8 {
        story.copy(id, 0, 3, 1_500);
        story.commit();
    }
    (story, id)
}

/// Copies to another log until a frame finds no room in the journal.
fn fill_journal(story: &mut Story, is_written: bool) {
    let filler = story.log(DURABLE);
    while story.of(filler).committed_end() == story.of(filler).log_end {
        story.copy(filler, 0, 3, 100);
        story.commit();
        story.shell.work(u64::from(is_written) * 100).unwrap();
    }
}

/// Crashes at each disk operation of what `begin` leaves to do. When all of it is done, its log ends at `end`.
fn crash_anywhere_in_trim(end: i64, begin: impl Fn(bool) -> (Story, u64)) {
    for is_written in [false, true] {
        for crash in [Crash::Power, Crash::Kill] {
            for crash_after in 1.. {
                let (mut story, id) = begin(is_written);
                let shell = &mut story.shell;
                shell.disk.faults().crash_at = Some(shell.disk.operations() + crash_after);
                let done = shell.drain().and_then(|()| {
                    shell.flush_timed();
                    shell.drain()
                });
                let is_trimmed = shell.counts.0.contains_key("trims");
                story.crash(crash);
                if done.is_ok() {
                    assert!(is_trimmed);
                    assert_eq!(story.of(id).log_end.0, end, "{crash:?} {is_written}");
                    break;
                }
            }
        }
    }
}

/// The journal has the first truncation or not; the second one waits for the trim.
#[test]
fn a_log_is_truncated_twice_while_the_journal_is_full_wherever_a_crash_comes() {
    for (first, second) in [(12, 4), (4, 4), (4, 6), (12, 14)] {
        for is_first_journaled in [false, true] {
            crash_anywhere_in_trim(second + 2, |is_written| {
                let (mut story, id) = with_eight_batches(DURABLE);
                if !is_first_journaled {
                    fill_journal(&mut story, is_written);
                }
                story.model.truncate(&mut story.shell, id, first, false);
                story.copy(id, 0, 4, 100);
                story.copy(id, 0, 4, 100);
                if is_first_journaled {
                    story.commit();
                    fill_journal(&mut story, is_written);
                }
                story.model.truncate(&mut story.shell, id, second, false);
                story.copy(id, 0, 5, 100);
                (story, id)
            });
        }
    }
}

#[test]
fn a_log_is_reset_while_the_journal_is_full_wherever_a_crash_comes() {
    for mode in [DURABLE, LAZY] {
        for restart in [0, 4, 100] {
            crash_anywhere_in_trim(restart + 2, |is_written| {
                let (mut story, id) = with_eight_batches(mode);
                fill_journal(&mut story, is_written);
                story.model.truncate(&mut story.shell, id, restart, true);
                story.copy(id, 0, 4, 100);
                (story, id)
            });
        }
    }
}

/// Such a log holds up a trim only while its mode changes.
#[test]
fn a_log_that_does_not_journal_is_truncated_while_the_journal_is_full_wherever_a_crash_comes() {
    for (before, after) in [(LAZY, LAZY), (DURABLE, LAZY), (LAZY, DURABLE)] {
        for end in [4, 12] {
            crash_anywhere_in_trim(end + 2, |is_written| {
                let (mut story, id) = with_eight_batches(before);
                fill_journal(&mut story, is_written);
                story.model.logs.get_mut(&id).unwrap().flush_messages = after;
                story.model.configure(&mut story.shell);
                story.model.truncate(&mut story.shell, id, end, false);
                story.copy(id, 0, 4, 100);
                (story, id)
            });
        }
    }
}

#[test]
fn deleted_batches_that_no_journal_had_do_not_pass_for_those_of_an_earlier_epoch() {
    for flush_messages in [DURABLE, LAZY] {
        let mut story = Story::new();
        let id = story.log(flush_messages);
        story.copy(id, 0, 1, 100);
        story.drain();
        // The checkpoint of this start knows the first epoch.
        story.crash(Crash::Kill);
        story.copy(id, 0, 2, JOURNALED_BATCH_BYTES + 1);
        story.drain();
        story.model.delete_records(&mut story.shell, id, 4);
        story.drain();
        let slot = story.shell.slot_of(id).unwrap();
        story.shell.store.remove_emptied(slot);
        story.drain();
        story.crash(Crash::Power);
        assert_eq!(story.of(id).log_end, Offset(4));
        // With the first epoch, a leader would have this follower truncate what was committed.
        assert_eq!(story.epochs(id), [], "{flush_messages}");
    }
}

#[test]
fn j34_a_log_leaves_the_page_cache_while_it_follows_and_nobody_reads_it() {
    let way_after = |life: fn(&mut Story, u64)| {
        let mut story = Story::new();
        let id = story.log(DURABLE);
        life(&mut story, id);
        story.commit();
        story.shell.store.start_trim(u64::MAX);
        let requests = story.shell.store.take_requests();
        let Some(DiskOp::Write { way, .. }) = requests.first().map(|it| &it.op) else {
            panic!("{requests:?}");
        };
        *way
    };
    let copy = |story: &mut Story, id| story.copy(id, 0, 1, 100);
    assert_eq!(way_after(copy), WriteWay::Uncached);
    let is_read = |story: &mut Story, id| {
        story.copy(id, 0, 1, 100);
        story.commit();
        story.ask(id, 0, 1_000);
        story.copy(id, 0, 1, 100);
    };
    assert_eq!(way_after(is_read), WriteWay::Cached);
    let takes_over = |story: &mut Story, id| {
        story.copy(id, 0, 1, 100);
        story.append(id, 100);
    };
    assert_eq!(way_after(takes_over), WriteWay::Cached);
}
