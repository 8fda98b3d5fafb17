//! Random operations, with failovers and a clock that jumps, judged from outside.

use std::collections::BTreeSet;

use chronik_model::share_change::RecordAction;

use super::*;
use crate::state::MAX_STRETCHES;

/// What a seeded run has seen from outside.
#[derive(Default)]
struct Outside {
    held: BTreeSet<i64>,
    /// Accepted or cancelled, and not written yet.
    unwritten: BTreeSet<i64>,
    done: BTreeSet<i64>,
    latest_horizon_ms: i64,
    /// How often each was released: by what is written, and since.
    released: BTreeMap<i64, (i16, i16)>,
    has_cancelled: bool,
    /// They were told to run now.
    early: BTreeSet<i64>,
    /// Whether a write has had a parked key, and a chunk.
    has_stored: (bool, bool),
}

#[test]
fn no_job_is_early_lost_or_repeated_in_random_runs() {
    for seed in 0..300 {
        run(seed, Queue::new(Some(0), seed % 2 == 0));
    }
}

#[test]
fn parked_and_spilled_jobs_keep_their_order_and_their_attempts_in_random_runs() {
    let runs = Vec::from_iter((0..400).map(|seed: u64| {
        let mut queue = Queue::new(
            (!seed.is_multiple_of(3)).then_some(0),
            !seed.is_multiple_of(4),
        );
        queue.extend((2 + usize::try_from(seed % 5).unwrap(), 2));
        queue.configure(|it| (it.backoff_ms, it.backoff_max_ms) = (3_000, 6_000));
        run(seed, queue)
    }));
    let count = |has: fn(&(bool, bool)) -> bool| runs.iter().copied().filter(has).count();
    assert!(count(|it| it.0) > 200 && count(|it| it.1) > 50);
}
killed_by!(
    ParkedKeyNotStored,
    parked_and_spilled_jobs_keep_their_order_and_their_attempts_in_random_runs
);
killed_by!(
    SpillNotLoaded,
    parked_and_spilled_jobs_keep_their_order_and_their_attempts_in_random_runs
);

/// Returns whether a write has had a parked key, and a chunk.
fn run(seed: u64, mut queue: Queue) -> (bool, bool) {
    let (mut rng, mut outside) = (Rng::new(seed), Outside::default());
    queue.configure(|it| {
        (it.max_record_locks, it.delivery_count_limit) = (12, i16::MAX);
        it.lock_duration_ms = i32::MAX;
    });
    for _ in 0..300 {
        step(&mut queue, &mut outside, &mut rng);
        queue.story.machine.ranges.check_all();
        assert!(queue.story.machine.supplement().stretches.len() <= MAX_STRETCHES);
    }
    queue.commit();
    outside.done.append(&mut outside.unwritten);
    queue.fail_over();
    queue.pass(MONTH_MS);
    let (mut rest, all) = (queue.drain(), 0..queue.end().0);
    rest.sort_unstable();
    assert_eq!(
        rest,
        Vec::from_iter(all.filter(|it| !outside.done.contains(it))),
        "seed {seed}"
    );
    assert_eq!(
        (queue.stored_start, &queue.supplement),
        (queue.end(), &Supplement::default()),
        "seed {seed}"
    );
    outside.has_stored
}

/// Each record that is not finished is in flight, waits in the log, or is unread.
fn write_and_count(queue: &mut Queue, outside: &mut Outside) {
    queue.write();
    outside.done.append(&mut outside.unwritten);
    for count in outside.released.values_mut() {
        *count = (count.0 + count.1, 0);
    }
    let (backlog, ranges) = (
        &queue.supplement.extension.backlog,
        &queue.story.machine.ranges,
    );
    outside.has_stored.0 |= !backlog.keys.is_empty();
    outside.has_stored.1 |= !backlog.chunks.is_empty();
    let in_log = (backlog.records() + queue.supplement.waiting).cast_signed();
    let done = i64::try_from(outside.done.len()).unwrap();
    assert!(outside.has_cancelled || ranges.unfinished() + in_log + done == ranges.end().0);
}

fn step(queue: &mut Queue, outside: &mut Outside, rng: &mut Rng) {
    let mut draw = |bound: u64| rng.below(bound).cast_signed();
    outside.latest_horizon_ms = outside.latest_horizon_ms.max(queue.wall_ms);
    // At feature version 4, the records of the next seconds do not wait in the log.
    let unit_ms = if queue.sizes.is_some() { 100 } else { 1 };
    match draw(20) {
        0..3 => {
            let jobs = (0..=draw(8)).map(|_| {
                (
                    queue.wall_ms + (draw(9) * draw(9) - 9) * unit_ms,
                    u8::try_from(draw(5) - 1).ok(),
                )
            });
            queue.produce(&Vec::from_iter(jobs));
        }
        3..8 => take_and_check(queue, outside),
        8..12 => {
            let some = Vec::from_iter(outside.held.extract_if(.., |_| draw(2) == 0));
            let odds = if queue.sizes.is_some() { 2 } else { 4 };
            let kind = if draw(odds) == 0 { RELEASE } else { ACCEPT };
            for offset in some.iter().filter(|_| kind == RELEASE) {
                outside.released.entry(*offset).or_default().1 += 1;
            }
            queue.ack(&some, kind);
            outside
                .unwritten
                .extend(some.iter().filter(|_| kind == ACCEPT));
        }
        12..14 => {
            write_and_count(queue, outside);
            if draw(3) > 0 {
                queue.story.confirm();
            }
        }
        14 => queue.rebuild(6),
        15 => {
            let (kind, end) = (
                ScanKind::ALL[usize::try_from(draw(5)).unwrap()],
                queue.end(),
            );
            if let Some(scan) = queue.story.machine.next_scan(kind, queue.wall_ms, end) {
                queue.show(&scan);
            }
        }
        16 => queue.wall_ms += (draw(30) - 8) * unit_ms,
        17 => queue.pass(draw(15) * unit_ms),
        // Until the first cancellation the counts are exact.
        18 if queue.jobs.len() > 100 => {
            outside.has_cancelled = true;
            let first = draw(queue.jobs.len() as u64 + 1);
            let span = Offset(first)..queue.end().min(Offset(first + 3));
            if !span.is_empty() && queue.story.machine.cancel(span.clone()).is_ok() {
                outside.unwritten.extend(span.start.0..span.end.0);
            }
        }
        18 if queue.sizes.is_some() && queue.jobs.len() > 40 => {
            let first = Offset(draw(queue.jobs.len() as u64));
            run_now(queue, outside, first..queue.end().min(first + 9));
        }
        _ => {
            queue.fail_over();
            (outside.held, outside.unwritten) = Default::default();
            outside.released.values_mut().for_each(|it| it.1 = 0);
        }
    }
}

fn run_now(queue: &mut Queue, outside: &mut Outside, span: Span) {
    outside.has_cancelled = true;
    outside.early.extend(span.start.0..span.end.0);
    let machine = &mut queue.story.machine;
    (machine.change(queue.wall_ms, RecordAction::RunNow, &[span], usize::MAX)).unwrap();
}

fn take_and_check(queue: &mut Queue, outside: &mut Outside) {
    let job = |queue: &Queue, offset: i64| queue.jobs[usize::try_from(offset).unwrap()];
    let was_in_flight = queue.story.machine.view(queue.story.now).ranges;
    for offset in queue.take(4) {
        let (timestamp_ms, key) = job(queue, offset);
        let timestamp_ms = if outside.early.contains(&offset) {
            0
        } else {
            timestamp_ms
        };
        let is_old = was_in_flight
            .iter()
            .any(|it| (it.first.0..=it.last.0).contains(&offset));
        let range = queue
            .story
            .machine
            .ranges
            .from(Offset(offset))
            .next()
            .unwrap();
        let released = outside.released.get(&offset).copied().unwrap_or_default();
        assert_eq!(range.attempts, released.0 + released.1 + 1);
        let horizon_ms = match is_old || queue.sizes.is_some() {
            true => outside.latest_horizon_ms,
            false => queue.wall_ms,
        };
        assert!(queue.story.machine.config().delay_ms.is_none() || timestamp_ms <= horizon_ms);
        assert!(!outside.done.contains(&offset) && !outside.unwritten.contains(&offset));
        let is_ordered = key.is_some() && queue.story.machine.config().is_ordered_by_key;
        let is_ahead = |it: i64| job(queue, it).1 == key && job(queue, it).0 <= timestamp_ms;
        let is_open = |it: &i64| !outside.done.contains(it) && !outside.unwritten.contains(it);
        assert!(!is_ordered || !outside.held.iter().any(|it| job(queue, *it).1 == key));
        assert!(!is_ordered || !(0..offset).filter(is_open).any(is_ahead));
        outside.held.insert(offset);
    }
}
