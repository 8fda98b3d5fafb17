//! Tasks and their timers.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chronik_model::{Mono, Now};

/// The tasks of one machine. Clones share them. It is not `Send`: one thread makes it and runs it.
#[derive(Debug, Clone, Default)]
pub struct Executor(Rc<RefCell<ExecutorState>>);

/// Work that runs beside its owner. Await it for its result. **Dropping it ends the work.**
#[must_use = "a task ends when it is dropped"]
pub struct Task<T> {
    future: Rc<TaskFuture>,
    result: Rc<Cell<Option<T>>>,
}

/// `None` once it has returned.
type TaskFuture = RefCell<Option<Pin<Box<dyn Future<Output = ()>>>>>;

#[derive(Debug, Default)]
struct ExecutorState {
    now: Now,
    /// The earliest time that a task has waited for in the last round of polls.
    wake_at: Option<Mono>,
    /// A task has done something that another may wait for, so all are polled again.
    is_woken: bool,
    tasks: Vec<Weak<TaskFuture>>,
}

impl Executor {
    /// Polls all tasks until each of them waits.
    pub fn run(&self, now: Now) {
        loop {
            let count = self.0.borrow_mut().begin_round(now);
            for index in 0..count {
                // The task may spawn and drop others, so the state is not borrowed while it runs.
                let task = self.0.borrow().tasks[index].upgrade();
                let Some(task) = task else { continue };
                let ended = task.borrow_mut().take_if(|it| poll(it.as_mut()).is_ready());
                self.0.borrow_mut().is_woken |= ended.is_some();
            }
            if !self.0.borrow().is_woken {
                return;
            }
        }
    }

    /// When [`Self::run`] is due even without an input.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        self.0.borrow().wake_at
    }

    /// The time of this run.
    #[must_use]
    pub fn now(&self) -> Now {
        self.0.borrow().now
    }

    /// Begins a task in this run, or else in the next.
    pub fn spawn<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> Task<T> {
        let (result, future) = (Rc::new(Cell::new(None)), Box::pin(future));
        let slot = Rc::clone(&result);
        let future = Box::pin(async move { slot.set(Some(future.await)) });
        let future = Rc::new(TaskFuture::new(Some(future)));
        self.0.borrow_mut().tasks.push(Rc::downgrade(&future));
        self.wake_all();
        Task { future, result }
    }

    /// Has all tasks polled again in this run. Call it after a change of what another task looks at in [`Self::until`].
    pub fn wake_all(&self) {
        self.0.borrow_mut().is_woken = true;
    }

    /// Asks for a run at this time, unless another comes first.
    pub fn wake_at(&self, at: Mono) {
        let wake_at = &mut self.0.borrow_mut().wake_at;
        *wake_at = Some(wake_at.map_or(at, |other| other.min(at)));
    }

    /// Whether this time has come. If not, the tasks are polled again when it does.
    #[must_use]
    pub fn has_come(&self, at: Mono) -> bool {
        let has_come = self.now().mono >= at;
        if !has_come {
            self.wake_at(at);
        }
        has_come
    }

    /// Waits for this long.
    pub async fn sleep(&self, time: Duration) {
        self.sleep_until(self.now().mono + time).await;
    }

    /// Waits until this time.
    pub async fn sleep_until(&self, at: Mono) {
        self.until(|| self.has_come(at).then_some(())).await;
    }

    /// Waits until `look` finds something. It is called in every run, so it must be cheap.
    pub async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        poll_fn(|_| look().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// The result of `future`, or `None` if it takes longer. It is dropped then.
    pub async fn within<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        let (at, mut future) = (self.now().mono + time, pin!(future));
        poll_fn(|context| match future.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(Some(result)),
            Poll::Pending if self.has_come(at) => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        })
        .await
    }
}

/// The result of a future that waits only by blocking its thread, as one on blocking sockets does.
///
/// # Panics
/// The future waits for an [`Executor`].
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    match poll(pin!(future)) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("nothing would wake this future"),
    }
}

impl<T> Task<T> {
    /// Whether it has returned.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.future.try_borrow().is_ok_and(|it| it.is_none())
    }

    /// What it has returned. The result comes once.
    #[must_use]
    pub fn take_result(&self) -> Option<T> {
        self.result.take()
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<T> {
        self.take_result().map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Task")
    }
}

impl ExecutorState {
    /// Returns the number of tasks.
    fn begin_round(&mut self, now: Now) -> usize {
        (self.now, self.wake_at, self.is_woken) = (now, None, false);
        self.tasks.retain(|task| task.strong_count() > 0);
        self.tasks.len()
    }
}

fn poll<T>(future: Pin<&mut (dyn Future<Output = T> + '_)>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_wakes_its_owner_in_the_same_run_and_a_dropped_one_leaves_no_timer() {
        let executor = Executor::default();
        let inner = executor.clone();
        let main = executor.spawn(async move {
            let [early, _late] = [5, 9].map(|at| {
                let own = inner.clone();
                inner.spawn(async move { own.sleep_until(Mono(at)).await })
            });
            early.await;
        });
        for (at, is_done, deadline) in [(0, false, Some(Mono(5))), (5, true, None)] {
            executor.run(Now::new(Mono(at), 0));
            assert_eq!((main.is_done(), executor.deadline()), (is_done, deadline));
        }
    }
}
