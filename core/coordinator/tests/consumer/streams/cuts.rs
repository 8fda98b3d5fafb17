//! A step that is larger than a batch is written as several, and a crash can keep any first part of it.

use super::{Thread, ok, send, settle, world};
use crate::harness::World;

const TASKS: i32 = 6;
/// Any record fits, and no step that changes the members.
const BATCH_BYTES: usize = 256;
/// Within the session, and within the time to give up tasks. Two of them end a session.
const PAUSE_MS: i64 = 25_000;

#[derive(Debug, Clone, Copy)]
enum Change {
    Join,
    Leave,
    Expiry,
    /// A static member returns, in this process.
    Return(&'static str),
}

#[test]
fn all_tasks_run_again_after_a_crash_behind_any_record_of_a_step() {
    use Change::{Expiry, Join, Leave, Return};
    for change in [Join, Leave, Expiry, Return("p"), Return("q")] {
        for repeats in [false, true] {
            let mut kept = 0;
            while recovers(change, kept, repeats) {
                kept += 1;
            }
            assert!(kept > 4, "{change:?} has written too little");
        }
    }
}

/// Returns whether the step has `kept` records. With `repeats`, a member that has got no reply joins again.
fn recovers(change: Change, kept: usize, repeats: bool) -> bool {
    let world = &mut world(TASKS, 1);
    world.config.max_batch_bytes = BATCH_BYTES;
    world.restart();
    let of_instance = |id, process| Thread {
        instance: Some("one".to_owned()),
        ..Thread::new(id, process)
    };
    let mut first = of_instance("a", "p");
    let mut threads = vec![Thread::new("b", "q"), Thread::new("c", "r")];
    let mut all: Vec<_> = threads.iter_mut().chain([&mut first]).collect();
    settle(world, &mut all);
    let joiner = match change {
        Change::Join => {
            threads.push(first.clone());
            Some(Thread::new("d", "s"))
        }
        Change::Leave => None,
        Change::Expiry => {
            pause(world, &mut threads);
            Some(of_instance("a", "p"))
        }
        Change::Return(process) => {
            ok(world, first.leaves(-2));
            Some(of_instance("next", process))
        }
    };
    let end = world.log.len() + kept;
    match (change, &joiner) {
        (Change::Expiry, _) => world.advance(PAUSE_MS),
        (_, Some(joiner)) => drop(send(world, joiner.says())),
        (_, None) => drop(send(world, first.leaves(-1))),
    }
    if end > world.log.len() {
        return false;
    }
    world.crash(end);
    threads.extend(joiner.filter(|_| repeats));
    for _ in 0..3 {
        pause(world, &mut threads);
    }
    settle(world, &mut threads.iter_mut().collect::<Vec<_>>());
    let case = format!("{change:?}, {kept} records, {repeats}: {threads:?}");
    let (active, standby): (Vec<_>, Vec<_>) = threads.iter().map(Thread::runs).unzip();
    assert!(active.iter().all(|it| !it.is_empty()), "{case}");
    for mut tasks in [active.concat(), standby.concat()] {
        tasks.sort_unstable();
        assert_eq!(tasks, Vec::from_iter(0..TASKS), "{case}");
    }
    true
}

fn pause(world: &mut World, threads: &mut [Thread]) {
    world.advance(PAUSE_MS);
    for thread in threads {
        thread.beat(world);
    }
}
