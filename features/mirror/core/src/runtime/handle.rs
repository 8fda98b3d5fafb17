//! What a task can do beside calls: know the time and the metadata, wait, begin other tasks, and log.

use std::cell::{RefCell, RefMut};
use std::fmt;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use chronik_executor::Executor;
use chronik_messages::ClusterView;
use chronik_model::NodeId;

use super::{Cluster, MachineState, Output, Severity};
use crate::document::Source;
use crate::progress::NodeSummary;

/// A task's way to its machine, and to that machine's [`Executor`]. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    executor: Executor,
    state: Rc<RefCell<MachineState>>,
}

impl Handle {
    pub(super) fn new(state: MachineState) -> Self {
        Self {
            executor: Executor::default(),
            state: Rc::new(RefCell::new(state)),
        }
    }

    pub(super) fn state(&self) -> RefMut<'_, MachineState> {
        self.state.borrow_mut()
    }

    /// This node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.state.borrow().view.node_id
    }

    /// The newest metadata that this node has of its own cluster.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.state.borrow().view)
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
        self.state().rng.next_u64()
    }

    /// Logs a step. Begin with the mirror's name.
    pub fn info(&self, text: String) {
        self.state().out.push(Output::Log(Severity::Info, text));
    }

    /// Logs something that needs a look.
    pub fn warn(&self, text: String) {
        self.state().out.push(Output::Log(Severity::Warning, text));
    }

    /// Hands the host the summary of a mirror.
    pub(crate) fn publish(&self, mirror: &str, summary: NodeSummary) {
        self.state().summaries.insert(mirror.to_owned(), summary);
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
}

impl Deref for Handle {
    type Target = Executor;

    fn deref(&self) -> &Executor {
        &self.executor
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Handle")
    }
}
