//! Views that shards have been told, until all have acted on them.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_controller::MetadataDelta;
use chronik_messages::{ClusterView, Message, ShardId, ShardInput};

/// See the module.
#[derive(Debug)]
pub(super) struct Publications {
    /// The oldest first.
    views: VecDeque<Arc<ClusterView>>,
    /// By shard: how many of `views` it has acted on.
    taken: Vec<usize>,
}

impl Publications {
    pub(super) fn new(shard_count: u16) -> Self {
        Self {
            views: VecDeque::new(),
            taken: vec![0; usize::from(shard_count)],
        }
    }

    pub(super) fn newest(&self) -> Option<&Arc<ClusterView>> {
        self.views.back()
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> {
        (0..).map(ShardId).take(self.taken.len())
    }

    pub(super) fn begin(
        &mut self,
        view: &Arc<ClusterView>,
        delta: &Arc<MetadataDelta>,
        out: &mut Vec<Message>,
    ) {
        self.views.push_back(Arc::clone(view));
        for shard in self.shards() {
            let input = ShardInput::View(Arc::clone(view), Arc::clone(delta));
            out.push(Message::Shard(shard, input));
        }
    }

    /// A shard has acted on one more view. Returns those that all shards have acted on now.
    pub(super) fn taken(&mut self, shard: ShardId) -> Vec<Arc<ClusterView>> {
        let taken = self.taken.get_mut(usize::from(shard.0));
        let taken = taken.expect("only shards that there are take views");
        *taken += 1;
        assert!(*taken <= self.views.len(), "{shard:?} took an unknown view");
        let done = self.taken.iter().min().copied().unwrap_or(0);
        for taken in &mut self.taken {
            *taken -= done;
        }
        self.views.drain(..done).collect()
    }
}
