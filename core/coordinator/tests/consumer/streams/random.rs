//! Threads of several processes come and go, miss replies, and lose their coordinator.

use std::collections::BTreeSet;

use chronik_coordinator::StreamsResponse;
use chronik_model::rng::Rng;

use super::{Thread, fail_over, ok, send, settle, world};

chronik_model::killed_by!(
    StandbyBesideActive,
    no_task_is_active_twice_or_twice_in_a_process
);

#[test]
fn no_task_is_active_twice_or_twice_in_a_process() {
    for seed in 0..6 {
        let (world, rng) = (&mut world(5, 1), &mut Rng::new(seed));
        let mut threads = vec![Thread::joined(world, "first", "0")];
        for step in 0..200 {
            let index = usize::try_from(rng.below(threads.len() as u64)).unwrap();
            match rng.below(40) {
                0..4 if threads.len() < 6 => {
                    let instance = (rng.below(2) == 0).then(|| step.to_string());
                    let mut new = Thread {
                        instance,
                        ..Thread::new(&step.to_string(), &rng.below(3).to_string())
                    };
                    new.beat(world);
                    threads.push(new);
                }
                4..6 if threads.len() > 1 => drop(ok(world, threads.remove(index).leaves(-1))),
                6..8 if threads[index].instance.is_some() => {
                    ok(world, threads[index].leaves(-2));
                    let next = Thread::new(&step.to_string(), &rng.below(3).to_string());
                    threads[index] = Thread {
                        instance: threads[index].instance.clone(),
                        ..next
                    };
                    threads[index].beat(world);
                }
                8 => fail_over(world),
                lost => match send(world, threads[index].says()) {
                    StreamsResponse::Heartbeat(_, _) if lost > 35 => {}
                    StreamsResponse::Heartbeat(reply, _) => threads[index].hear(&reply),
                    _ => (threads[index].epoch, threads[index].tasks) = Default::default(),
                },
            }
            check(&threads);
        }
        threads
            .iter_mut()
            .for_each(|it| (it.epoch, it.tasks) = Default::default());
        settle(world, &mut threads.iter_mut().collect::<Vec<_>>());
        let processes: BTreeSet<_> = threads.iter().map(|it| &it.process).collect();
        assert_eq!(
            check(&threads),
            (5, 5 * processes.len().min(2)),
            "seed {seed}"
        );
    }
}

/// Returns the number of active tasks, and that of all.
fn check(threads: &[Thread]) -> (usize, usize) {
    let (mut all_active, mut by_process) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        let (active, standby) = thread.runs();
        assert!(
            active.iter().all(|it| all_active.insert(*it)),
            "{threads:?}"
        );
        let mut all = active.into_iter().chain(standby);
        assert!(
            all.all(|it| by_process.insert((&thread.process, it))),
            "{threads:?}"
        );
    }
    (all_active.len(), by_process.len())
}
