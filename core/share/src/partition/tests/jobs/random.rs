//! Random operations, with failovers and a clock that jumps, judged from outside.

use std::collections::BTreeSet;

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
}

#[test]
fn no_job_is_early_lost_or_repeated_in_random_runs() {
    for seed in 0..300 {
        let (mut rng, is_ordered) = (Rng::new(seed), seed % 2 == 0);
        let (mut queue, mut outside) = (Queue::new(Some(0), is_ordered), Outside::default());
        queue.configure(|it| (it.max_record_locks, it.delivery_count_limit) = (12, i16::MAX));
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
    }
}

fn step(queue: &mut Queue, outside: &mut Outside, rng: &mut Rng) {
    let mut draw = |bound: u64| rng.below(bound).cast_signed();
    outside.latest_horizon_ms = outside.latest_horizon_ms.max(queue.wall_ms);
    match draw(20) {
        0..3 => {
            let jobs = (0..=draw(8)).map(|_| {
                (
                    queue.wall_ms + draw(9) * draw(9) - 9,
                    u8::try_from(draw(5) - 1).ok(),
                )
            });
            queue.produce(&Vec::from_iter(jobs));
        }
        3..8 => take_and_check(queue, outside),
        8..12 => {
            let some = Vec::from_iter(outside.held.extract_if(.., |_| draw(2) == 0));
            let kind = if draw(4) == 0 { RELEASE } else { ACCEPT };
            queue.ack(&some, kind);
            outside
                .unwritten
                .extend(some.iter().filter(|_| kind == ACCEPT));
        }
        12..14 => {
            queue.write();
            outside.done.append(&mut outside.unwritten);
            if draw(3) > 0 {
                queue.story.confirm();
            }
        }
        14 => queue.rebuild(6),
        15 => {
            let (kind, end) = (
                ScanKind::ALL[usize::try_from(draw(3)).unwrap()],
                queue.end(),
            );
            if let Some(scan) = queue.story.machine.next_scan(kind, queue.wall_ms, end) {
                queue.show(&scan);
            }
        }
        16..18 => queue.wall_ms += draw(30) - 8,
        18 => {
            let first = draw(queue.jobs.len() as u64 + 1);
            let span = Offset(first)..queue.end().min(Offset(first + 3));
            if !span.is_empty() && queue.story.machine.cancel(span.clone()).is_ok() {
                outside.unwritten.extend(span.start.0..span.end.0);
            }
        }
        _ => {
            queue.fail_over();
            (outside.held, outside.unwritten) = Default::default();
        }
    }
}

fn take_and_check(queue: &mut Queue, outside: &mut Outside) {
    let job = |queue: &Queue, offset: i64| queue.jobs[usize::try_from(offset).unwrap()];
    let was_in_flight = queue.story.machine.view(queue.story.now).ranges;
    for offset in queue.take(4) {
        let (timestamp_ms, key) = job(queue, offset);
        let is_old = was_in_flight
            .iter()
            .any(|it| (it.first.0..=it.last.0).contains(&offset));
        assert!(
            timestamp_ms
                <= if is_old {
                    outside.latest_horizon_ms
                } else {
                    queue.wall_ms
                }
        );
        assert!(!outside.done.contains(&offset) && !outside.unwritten.contains(&offset));
        let is_ordered = key.is_some() && queue.story.machine.config().is_ordered_by_key;
        let is_ahead = |it: i64| job(queue, it).1 == key && job(queue, it).0 <= timestamp_ms;
        let is_open = |it: &i64| !outside.done.contains(it) && !outside.unwritten.contains(it);
        assert!(!is_ordered || !outside.held.iter().any(|it| job(queue, *it).1 == key));
        assert!(!is_ordered || !(0..offset).filter(is_open).any(is_ahead));
        outside.held.insert(offset);
    }
}
