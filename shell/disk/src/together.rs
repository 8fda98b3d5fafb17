//! Many syncs at once. A filesystem makes those that wait at the same time durable with one flush of the disk.

use std::sync::Mutex;
use std::thread;

use chronik_runtime::sync::lock;

/// Threads that wait for the disk at once.
const MAX_THREADS: usize = 32;
/// A further thread is started for this many items.
const ITEMS_PER_THREAD: usize = 4;

/// Does `work` for every item, in no order. Returns the failures.
pub(super) fn for_each<T: Sync, E: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<(), E> + Sync,
) -> Vec<E> {
    let (left, failures) = (Mutex::new(items.iter()), Mutex::new(Vec::new()));
    let next = || lock(&left).next();
    let run = || {
        while let Some(item) = next() {
            if let Err(error) = work(item) {
                lock(&failures).push(error);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 1..(items.len() / ITEMS_PER_THREAD).min(MAX_THREADS) {
            // The others do the work of a thread that can not be started.
            drop(
                thread::Builder::new()
                    .name("sync".to_owned())
                    .spawn_scoped(scope, run),
            );
        }
        run();
    });
    std::mem::take(&mut lock(&failures))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_item_is_done_once_and_no_failure_is_lost() {
        for count in [0, 1, 9, 1_000] {
            let items: Vec<usize> = (0..count).collect();
            let mut failures = super::for_each(&items, |item| Err(*item));
            failures.sort_unstable();
            assert_eq!(failures, items);
        }
    }
}
