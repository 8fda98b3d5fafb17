//! The epochs and producers of a head, for a new leader whose log does not continue it.

use std::collections::BTreeMap;

use chronik_messages::{Leadership, TierInput};
use chronik_model::tier::Head;
use chronik_model::{Mono, TopicPartition};
use chronik_tier::manifest::Base;
use chronik_tier::{Failure, Input, Job, inspect};

use super::context::{Context, Owner};

/// Roots that are read at once. After a recovery all partitions want theirs.
const MAX_RUNNING: usize = 32;

type Search = Job<Result<Base, Failure>>;

#[derive(Debug, Default)]
pub(super) struct Bases {
    /// The last wish of each partition.
    wanted: BTreeMap<TopicPartition, (Leadership, Head)>,
    running: BTreeMap<TopicPartition, (Leadership, Search)>,
}

impl Bases {
    pub(super) fn find(&mut self, leadership: Leadership, head: Head) {
        self.running.remove(&leadership.partition);
        self.wanted.insert(leadership.partition, (leadership, head));
    }

    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        while self.running.len() < MAX_RUNNING
            && let Some((partition, (leadership, head))) = self.wanted.pop_first()
        {
            let job = inspect::base(partition, head, cx.shared.config.patience);
            self.running.insert(partition, (leadership, job));
            self.step(partition, Input::Time, cx);
        }
    }

    pub(super) fn step(&mut self, partition: TopicPartition, input: Input, cx: &mut Context<'_>) {
        let Some((leadership, job)) = self.running.get_mut(&partition) else {
            return;
        };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Base(partition));
        if let Some(base) = result {
            cx.tell_shard_of(partition, TierInput::Base(*leadership, base));
            cx.disown(Owner::Base(partition));
            self.running.remove(&partition);
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        for partition in Vec::from_iter(self.running.keys().copied()) {
            self.step(partition, Input::Time, cx);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.running.values().filter_map(|it| it.1.deadline()).min()
    }
}
