//! Delay, order by key and cancellation, on real batches and with what the writes leave stored.

mod backlog;
mod random;

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::rng::Rng;

use super::*;
use crate::state::{decode_progress, encode_progress};
use crate::window::Window;

const MONTH_MS: i64 = 30 * 86_400_000;

/// A timestamp and a key.
type Job = (i64, Option<u8>);

struct Queue {
    story: Story,
    wall_ms: i64,
    jobs: Vec<Job>,
    /// By their ends.
    batches: BTreeMap<Offset, Bytes>,
    reads: usize,
    stored_start: Offset,
    stored: BTreeMap<i64, StoredRange>,
    supplement: Supplement,
    /// At feature version 4: the records at which a key is parked, and those of a chunk.
    sizes: Option<(usize, u16)>,
}

impl Queue {
    fn new(delay_ms: Option<i64>, is_ordered_by_key: bool) -> Self {
        Self {
            story: Story::new(|it| {
                (it.delay_ms, it.is_ordered_by_key) = (delay_ms, is_ordered_by_key)
            }),
            wall_ms: 1_000,
            jobs: Vec::new(),
            batches: BTreeMap::new(),
            reads: 0,
            stored_start: Offset::ZERO,
            stored: BTreeMap::new(),
            supplement: Supplement::default(),
            sizes: None,
        }
    }

    fn extend(&mut self, sizes: (usize, u16)) {
        (self.sizes, self.story.machine.sizes) = (Some(sizes), sizes);
        self.story.machine.allow_extension(true);
    }

    fn configure(&mut self, change: impl FnOnce(&mut ShareConfig)) {
        let mut config = self.story.machine.config().clone();
        change(&mut config);
        self.story.machine.configure(config);
    }

    fn now(&self) -> Now {
        let (mono, wall_ms) = (self.story.now, self.wall_ms);
        Now::new(mono, wall_ms)
    }

    fn end(&self) -> Offset {
        Offset(self.jobs.len().try_into().unwrap())
    }

    fn pass(&mut self, ms: i64) {
        self.wall_ms += ms;
        self.story.pass(ms);
    }

    fn produce(&mut self, jobs: &[Job]) {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: self.end(),
            ..BatchSpec::default()
        });
        for (timestamp_ms, key) in jobs {
            builder
                .append(
                    *timestamp_ms,
                    key.as_ref().map(std::slice::from_ref),
                    None,
                    &[],
                )
                .unwrap();
        }
        self.jobs.extend(jobs);
        self.batches
            .insert(self.end(), builder.finish().unwrap().into());
    }

    fn show(&mut self, scan: &Scan) {
        self.reads += 1;
        let (_, batch) = self
            .batches
            .range(scan.span().start.next()..)
            .next()
            .unwrap();
        let window = Window::new(
            self.story.now,
            (0, false),
            scan.span().start,
            vec![batch.clone()],
            [],
        );
        window.unwrap().show(&mut self.story.machine, scan);
    }

    /// At most so many batches.
    fn rebuild(&mut self, batches: usize) {
        let end = self.end();
        for _ in 0..batches {
            let Some(scan) = self.story.machine.next_scan(ScanKind::Rebuild, 0, end) else {
                return;
            };
            self.show(&scan);
        }
    }

    fn scan(&mut self) {
        let end = self.end();
        for kind in (ScanKind::ALL.into_iter().skip(1)).chain([ScanKind::Due, ScanKind::Sweep]) {
            while let Some(scan) = self.story.machine.next_scan(kind, self.wall_ms, end) {
                self.show(&scan);
            }
        }
    }

    fn take(&mut self, most: u32) -> Vec<i64> {
        self.scan();
        let (end, machine) = (self.end(), &mut self.story.machine);
        let mut loan = machine.begin_loan(most, true);
        while let Some(offset) = machine.next_wanted(&loan).filter(|it| *it < end) {
            machine.offer(offset..offset.next(), &mut loan);
        }
        let lent = machine.lend(self.story.now, &"a".into(), loan);
        lent.iter().flat_map(|it| it.first.0..=it.last.0).collect()
    }

    fn ack(&mut self, offsets: &[i64], kind: i8) {
        let batches = Vec::from_iter(offsets.iter().map(|it| (*it, *it, kind)));
        self.story.ack("a", &batches).unwrap();
    }

    fn write(&mut self) {
        let write = self
            .story
            .machine
            .write(self.now(), StateEpoch(0), LeaderEpoch(0));
        let chunks = std::mem::take(&mut self.supplement.extension.backlog.chunks);
        (self.stored_start, self.supplement) = (write.start_offset, write.supplement);
        self.supplement.extension.backlog.fill_in(chunks);
        let bytes = encode_progress(&[], &self.supplement);
        assert_eq!(
            decode_progress(&bytes).unwrap().1.extension,
            self.supplement.extension
        );
        for range in write.ranges {
            for offset in range.first.0..range.end.0 {
                let (first, end) = (Offset(offset), Offset(offset + 1));
                self.stored.insert(
                    offset,
                    StoredRange {
                        first,
                        end,
                        ..range
                    },
                );
            }
        }
    }

    fn commit(&mut self) {
        self.write();
        self.story.confirm();
    }

    /// What is not written is lost.
    fn fail_over(&mut self) {
        let ranges = Vec::from_iter(self.stored.range(self.stored_start.0..).map(|it| *it.1));
        let config = self.story.machine.config().clone();
        self.story.machine = SharePartition::load(
            self.now(),
            config,
            self.stored_start,
            &ranges,
            &self.supplement,
        );
        if let Some(sizes) = self.sizes {
            self.extend(sizes);
        }
    }

    /// Accepts all that can be had.
    fn drain(&mut self) -> Vec<i64> {
        self.rebuild(usize::MAX);
        let mut all = Vec::new();
        while let taken @ [_, ..] = &self.take(500)[..] {
            self.ack(taken, ACCEPT);
            self.commit();
            all.extend(taken);
        }
        self.commit();
        all
    }
}

#[test]
fn jobs_come_at_their_times_and_wait_through_a_failover() {
    let mut queue = Queue::new(Some(100), false);
    queue.produce(&[
        (1_500, None),
        (900, None),
        (1_200, None),
        (-1, None),
        (901, None),
    ]);
    assert_eq!(queue.drain(), [1, 3]);
    assert_eq!(
        queue.story.machine.due_at(queue.now()),
        Some(queue.story.now.plus_ms(1))
    );
    assert_eq!(
        (queue.supplement.waiting, queue.supplement.earliest_ms),
        (3, 901)
    );
    queue.fail_over();
    queue.pass(300);
    assert_eq!(queue.drain(), [2, 4]);
    queue.configure(|it| it.delay_ms = None);
    assert_eq!(queue.drain(), [0]);
    assert_eq!(
        (queue.stored_start, queue.supplement.is_empty()),
        (Offset(5), true)
    );
}
killed_by!(
    StartPassesWaiting,
    jobs_come_at_their_times_and_wait_through_a_failover
);

#[test]
fn jobs_of_one_millisecond_outlive_a_failover_halfway() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[(2_000, None); 5_000]);
    queue.drain();
    queue.pass(1_000);
    queue.scan();
    queue.commit();
    assert_eq!(queue.supplement.waiting, 3_000);
    queue.fail_over();
    assert_eq!(queue.drain(), Vec::from_iter(0..5_000));
}
killed_by!(
    CursorWithoutOffset,
    jobs_of_one_millisecond_outlive_a_failover_halfway
);
killed_by!(
    AdmissionNotStored,
    jobs_of_one_millisecond_outlive_a_failover_halfway
);

#[test]
fn new_jobs_do_not_wait_for_a_rebuild_and_stretches_join_after_it() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[(MONTH_MS, None)]);
    for offset in 1..=20 {
        queue.drain();
        assert_eq!(queue.supplement.stretches.len(), 1);
        queue.fail_over();
        queue.pass(10);
        queue.produce(&[(queue.wall_ms, None)]);
        assert_eq!(queue.take(10), [offset]);
        queue.ack(&[offset], ACCEPT);
    }
    queue.pass(MONTH_MS);
    assert_eq!(queue.drain(), [0]);
}

#[test]
fn no_job_comes_early_or_twice_when_the_clock_goes_back() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[(MONTH_MS, None), (950, None)]);
    assert_eq!(queue.drain(), [1]);
    queue.wall_ms = 500;
    queue.produce(&[(900, None)]);
    assert_eq!(queue.drain(), []);
    queue.fail_over();
    queue.pass(400);
    assert_eq!(queue.drain(), [2]);
    queue.pass(100);
    assert_eq!(
        (queue.drain(), queue.supplement.stretches.len()),
        (vec![], 1)
    );
}
killed_by!(
    CursorAheadAdmits,
    no_job_comes_early_or_twice_when_the_clock_goes_back
);
killed_by!(
    UnequalCursorsJoin,
    no_job_comes_early_or_twice_when_the_clock_goes_back
);

#[test]
fn little_memory_is_enough_for_many_jobs_in_any_order() {
    let (mut queue, mut rng) = (Queue::new(Some(0), false), Rng::new(1));
    queue.story.machine.allow_bytes(0);
    for _ in 0..200 {
        queue.produce(&[(); 100].map(|()| (2_000 + rng.below(100).cast_signed(), None)));
    }
    queue.drain();
    assert!(queue.story.machine.memory_bytes() < 10_000);
    queue.pass(1_001);
    let is_due = |it: &i64| queue.jobs[usize::try_from(*it).unwrap()].0 <= 2_001;
    let (expected, mut found) = (Vec::from_iter((0..20_000).filter(is_due)), queue.drain());
    found.sort_unstable();
    assert_eq!(found, expected);
    queue.pass(100);
    queue.reads = 0;
    assert_eq!(queue.drain().len(), 20_000 - found.len());
    assert!(
        queue.reads < 2 * 200,
        "a backlog takes one pass, not {} reads",
        queue.reads
    );
}

#[test]
fn waiting_jobs_that_the_log_loses_are_counted() {
    let mut queue = Queue::new(Some(0), false);
    for _ in 0..4 {
        queue.produce(&[(2_000, None); 10]);
    }
    queue.drain();
    queue.batches.remove(&Offset(30));
    queue.story.machine.follow_log_start(Offset(5));
    queue.pass(1_000);
    assert_eq!(queue.drain(), Vec::from_iter((5..20).chain(30..40)));
    assert_eq!(queue.supplement.losses.expired, 15);
}

#[test]
fn jobs_come_after_many_leaders_that_have_not_finished_their_rebuild() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[(1_001, None)]);
    queue.drain();
    for _ in 0..30 {
        queue.fail_over();
        queue.pass(10);
        queue.produce(&[(queue.wall_ms, None)]);
        queue.scan();
        queue.commit();
    }
    assert_eq!(queue.drain().len(), 31);
}

#[test]
fn a_cancel_is_counted_while_no_member_makes_room() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[(2_000, None); 3_000]);
    queue.scan();
    queue.pass(1_000);
    queue.scan();
    queue
        .story
        .machine
        .cancel(Offset(2_500)..Offset(3_000))
        .unwrap();
    queue.scan();
    queue.commit();
    assert_eq!(queue.supplement.waiting, 500);
    assert_eq!(queue.drain(), Vec::from_iter(0..2_500));
}

#[test]
fn cancelled_jobs_do_not_hide_expired_ones() {
    let mut queue = Queue::new(Some(0), false);
    for _ in 0..3 {
        queue.produce(&[(2_000, None); 5]);
    }
    queue.story.machine.cancel(Offset(0)..Offset(2)).unwrap();
    queue.drain();
    queue.story.machine.cancel(Offset(10)..Offset(15)).unwrap();
    queue.drain();
    queue.batches.remove(&Offset(10));
    queue.fail_over();
    queue.drain();
    assert_eq!(
        (queue.supplement.waiting, queue.supplement.losses.expired),
        (3, 5)
    );
}

#[test]
fn cancelled_jobs_never_come_and_are_forgotten_when_their_time_has_passed() {
    let mut queue = Queue::new(Some(0), false);
    queue.produce(&[
        (MONTH_MS, None),
        (0, None),
        (0, None),
        (2_000, None),
        (2_000, None),
    ]);
    assert_eq!(queue.take(1), [1]);
    queue.produce(&[(0, None), (0, None)]);
    let mut cancel = |first, end| queue.story.machine.cancel(Offset(first)..Offset(end)).err();
    assert_eq!(
        [cancel(1, 3), cancel(2, 4), cancel(6, 7)],
        [Some(ErrorCode::InvalidRecordState), None, None]
    );
    queue.commit();
    queue.fail_over();
    assert_eq!((queue.drain(), queue.supplement.waiting), (vec![1, 5], 2));
    queue.pass(1_000);
    assert_eq!(queue.drain(), [4]);
    assert_eq!(
        (
            queue.supplement.cancelled.len(),
            queue.supplement.losses.expired
        ),
        (0, 0)
    );
}
killed_by!(
    CancelNotStored,
    cancelled_jobs_never_come_and_are_forgotten_when_their_time_has_passed
);

#[test]
fn the_next_job_of_a_key_goes_when_the_finish_of_the_last_is_durable() {
    let mut queue = Queue::new(None, true);
    queue.produce(&[Some(1), Some(1), Some(2), None, None, Some(1)].map(|key| (0, key)));
    assert_eq!(queue.take(10), [0, 2, 3, 4]);
    let blocking = queue.story.machine.view(queue.story.now).blocking_keys;
    assert_eq!(
        blocking,
        [BlockingKey {
            first: Offset(0),
            behind: 2
        }]
    );
    queue.ack(&[0, 2, 3, 4], ACCEPT);
    assert_eq!(queue.take(10), []);
    queue.commit();
    assert_eq!(queue.take(10), [1]);
}
killed_by!(
    KeyGoesOnBeforeConfirm,
    the_next_job_of_a_key_goes_when_the_finish_of_the_last_is_durable
);

#[test]
fn a_back_off_keeps_its_end_and_its_key_through_a_failover() {
    let mut queue = Queue::new(None, true);
    queue.configure(|it| (it.backoff_ms, it.backoff_max_ms) = (100, 100));
    queue.produce(&[(0, Some(1)), (0, Some(1)), (0, Some(2))]);
    assert_eq!(queue.take(10), [0, 2]);
    queue.ack(&[0], RELEASE);
    queue.ack(&[2], ACCEPT);
    queue.commit();
    queue.pass(70);
    queue.fail_over();
    queue.pass(29);
    assert_eq!(queue.take(10), []);
    queue.pass(25);
    assert_eq!(queue.drain(), [0, 1]);
}
killed_by!(
    BackoffEndNotStored,
    a_back_off_keeps_its_end_and_its_key_through_a_failover
);
killed_by!(
    KeysNotReadAtLoad,
    a_back_off_keeps_its_end_and_its_key_through_a_failover
);

#[test]
fn a_due_job_stays_ahead_of_its_key_while_a_new_leader_looks_for_it() {
    let mut queue = Queue::new(Some(0), true);
    queue.produce(&[(1_001, Some(1))]);
    queue.drain();
    queue.fail_over();
    queue.pass(5);
    queue.produce(&[(1_002, Some(1))]);
    assert_eq!(queue.take(10), []);
    assert_eq!(queue.drain(), [0, 1]);
}
killed_by!(
    NewRecordsPassDueOnes,
    a_due_job_stays_ahead_of_its_key_while_a_new_leader_looks_for_it
);
