//! Futures that wait side by side within one task. Unlike tasks they may borrow.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

/// Runs futures side by side, and returns their results in order.
pub async fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut all = JoinSet::default();
    futures.into_iter().for_each(|it| all.add(it));
    all.finish().await
}

/// The work goes on only while the task awaits a method of the set. So end each set with [`Self::finish`].
pub struct JoinSet<'a, T> {
    /// Both are numbered in the order in which the work was added.
    running: BTreeMap<usize, Pin<Box<dyn Future<Output = T> + 'a>>>,
    done: BTreeMap<usize, T>,
}

impl<'a, T> JoinSet<'a, T> {
    /// Adds work, which begins when the set is next awaited.
    pub fn add(&mut self, work: impl Future<Output = T> + 'a) {
        self.running.insert(self.count(), Box::pin(work));
    }

    /// All that were added.
    pub fn count(&self) -> usize {
        self.running.len() + self.done.len()
    }

    /// The results so far.
    pub fn done(&self) -> impl Iterator<Item = &T> {
        self.done.values()
    }

    /// Does other work meanwhile.
    pub async fn beside<U>(&mut self, work: impl Future<Output = U>) -> U {
        let mut work = pin!(work);
        poll_fn(|cx| {
            self.poll(cx);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Waits until fewer than so many run.
    pub async fn fall_below(&mut self, count: usize) {
        poll_fn(|cx| {
            self.poll(cx);
            match self.running.len() < count {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
    }

    /// All results, in the order of their work.
    pub async fn finish(mut self) -> Vec<T> {
        self.fall_below(1).await;
        self.done.into_values().collect()
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        self.running.retain(|number, work| {
            let Poll::Ready(result) = work.as_mut().poll(cx) else {
                return true;
            };
            self.done.insert(*number, result);
            false
        });
    }
}

impl<T> Default for JoinSet<'_, T> {
    fn default() -> Self {
        Self {
            running: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }
}

impl<T> fmt::Debug for JoinSet<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSet")
    }
}
