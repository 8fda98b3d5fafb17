//! What a task can do beside calls: know the time and the metadata, wait, begin other tasks, and log.

use std::cell::{Cell, RefCell, RefMut};
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use chronik_messages::ClusterView;
use chronik_model::{Mono, NodeId, Now};

use super::{Board, Cluster, Output, Severity};
use crate::document::Source;
use crate::progress::NodeSummary;

/// A task's way to its machine. Cheap to clone.
#[derive(Clone)]
pub struct Handle(Rc<RefCell<Board>>);

/// Work that runs beside its owner. Await it for its result. **Dropping it ends the work**, and closes its lines.
#[must_use = "a task ends when it is dropped"]
pub struct Task<T>(Rc<Work<T>>);

struct Work<T> {
    handle: Handle,
    future: RefCell<Option<Pin<Box<dyn Future<Output = T>>>>>,
    result: Cell<Option<T>>,
    is_done: Cell<bool>,
}

/// A task of any type.
pub(super) trait Polled {
    fn poll(&self);
}

impl Handle {
    pub(super) const fn new(board: Rc<RefCell<Board>>) -> Self {
        Self(board)
    }

    pub(super) fn board(&self) -> RefMut<'_, Board> {
        self.0.borrow_mut()
    }

    /// The time of this step.
    #[must_use]
    pub fn now(&self) -> Now {
        self.0.borrow().now
    }

    /// This node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.borrow().view.node_id
    }

    /// The newest metadata that this node has of its own cluster.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.0.borrow().view)
    }

    /// A client of this cluster. Clones share their connections, so make one for each long task.
    #[must_use]
    pub fn here(&self) -> Cluster {
        Cluster::new(self, None)
    }

    /// The same for a source.
    #[must_use]
    pub fn source(&self, source: &Source) -> Cluster {
        Cluster::new(self, Some(source.clone()))
    }

    /// A number from the machine's seed.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.board().rng.next_u64()
    }

    /// Logs a step. Begin with the mirror's name.
    pub fn info(&self, text: String) {
        self.board().out.push(Output::Log(Severity::Info, text));
    }

    /// Logs something that needs a look.
    pub fn warn(&self, text: String) {
        self.board().out.push(Output::Log(Severity::Warning, text));
    }

    /// Hands the host the summary of a mirror.
    pub(crate) fn publish(&self, mirror: &str, summary: NodeSummary) {
        self.board().summaries.insert(mirror.to_owned(), summary);
    }

    /// Begins a task in this step.
    pub fn spawn<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> Task<T> {
        let work = Rc::new(Work {
            handle: self.clone(),
            future: RefCell::new(Some(Box::pin(future))),
            result: Cell::new(None),
            is_done: Cell::new(false),
        });
        let polled = Rc::downgrade(&work);
        self.board().tasks.push(polled);
        self.stir();
        Task(work)
    }

    /// Has all tasks polled again in this step. Call it after a change of what another task looks at in [`Self::until`].
    pub fn stir(&self) {
        self.board().is_stirred = true;
    }

    /// Waits for this long.
    pub async fn sleep(&self, time: Duration) {
        self.sleep_until(self.now().mono + time).await;
    }

    /// Waits until this time.
    pub async fn sleep_until(&self, at: Mono) {
        self.until(|| self.has_come(at).then_some(())).await;
    }

    /// Whether this time has come. If not, the tasks are polled again when it does.
    #[must_use]
    pub fn has_come(&self, at: Mono) -> bool {
        let mut board = self.board();
        if board.now.mono < at {
            board.wake_at = Some(board.wake_at.map_or(at, |other| other.min(at)));
        }
        board.now.mono >= at
    }

    /// Waits until `look` finds something. It is called in every step, so it must be cheap.
    pub async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        poll_fn(|_| look().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Waits for other metadata than `known`.
    pub async fn next_view(&self, known: &Arc<ClusterView>) -> Arc<ClusterView> {
        let other = || Some(self.view()).filter(|view| !Arc::ptr_eq(view, known));
        self.until(other).await
    }

    /// Waits until `look` finds something in the metadata. It is called once for each view.
    pub async fn until_view<T>(&self, mut look: impl FnMut(&ClusterView) -> Option<T>) -> T {
        let mut view = self.view();
        loop {
            if let Some(found) = look(&view) {
                return found;
            }
            view = self.next_view(&view).await;
        }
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

/// Runs futures side by side, and returns their results in order. Unlike tasks they may borrow.
pub async fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut all: Vec<_> = futures.into_iter().map(|it| (Box::pin(it), None)).collect();
    poll_fn(|context| {
        for (future, result) in all.iter_mut().filter(|(_, result)| result.is_none()) {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                *result = Some(value);
            }
        }
        match all.iter().all(|(_, result)| result.is_some()) {
            true => Poll::Ready(all.drain(..).filter_map(|(_, result)| result).collect()),
            false => Poll::Pending,
        }
    })
    .await
}

impl<T> Task<T> {
    /// Whether it has returned.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.0.is_done.get()
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<T> {
        self.0.result.take().map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> Polled for Work<T> {
    fn poll(&self) {
        let mut future = self.future.borrow_mut();
        let context = &mut Context::from_waker(Waker::noop());
        if let Some(Poll::Ready(result)) = future.as_mut().map(|it| it.as_mut().poll(context)) {
            *future = None;
            self.result.set(Some(result));
            self.is_done.set(true);
            self.handle.stir();
        }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handle")
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Task")
    }
}
