//! Pieces of work within one job that wait side by side.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

/// The work goes on only while the job awaits a method of its crew. So a job ends each crew with [`Crew::finish`].
pub(crate) struct Crew<T> {
    /// Both are numbered in the order in which the work was added.
    running: BTreeMap<usize, Pin<Box<dyn Future<Output = T>>>>,
    done: BTreeMap<usize, T>,
}

impl<T> Crew<T> {
    pub(crate) const fn new() -> Self {
        Self {
            running: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, work: impl Future<Output = T> + 'static) {
        self.running.insert(self.count(), Box::pin(work));
    }

    /// All that were added.
    pub(crate) fn count(&self) -> usize {
        self.running.len() + self.done.len()
    }

    /// The results so far.
    pub(crate) fn done(&self) -> impl Iterator<Item = &T> {
        self.done.values()
    }

    /// Does other work meanwhile.
    pub(crate) async fn beside<U>(&mut self, work: impl Future<Output = U>) -> U {
        let mut work = pin!(work);
        poll_fn(|cx| {
            self.poll(cx);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Waits until fewer than so many run.
    pub(crate) async fn fall_below(&mut self, count: usize) {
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
    pub(crate) async fn finish(mut self) -> Vec<T> {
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
