//! The epochs, producers and outcomes at the end of a head, for a new leader whose log lacks them.

use std::collections::BTreeMap;

use chronik_messages::{Leadership, TierInput};
use chronik_model::{Mono, TopicPartition};
use chronik_storage::log::Base;
use chronik_tier::outcomes::{Ending, Question, ending};
use chronik_tier::{Failure, Input, Job};

use super::context::{Context, Owner};

/// Roots that are read at once. After a recovery all partitions want theirs.
const MAX_RUNNING: usize = 32;

type Search = Job<Result<Ending, Failure>>;

#[derive(Debug, Default)]
pub(super) struct Bases {
    /// The last wish of each partition.
    wanted: BTreeMap<TopicPartition, (Leadership, Question)>,
    running: BTreeMap<TopicPartition, (Leadership, Search)>,
}

impl Bases {
    pub(super) fn find(&mut self, leadership: Leadership, question: Question) {
        self.running.remove(&leadership.partition);
        self.wanted
            .insert(leadership.partition, (leadership, question));
    }

    pub(super) fn go_on(&mut self, cx: &mut Context<'_>) {
        while self.running.len() < MAX_RUNNING
            && let Some((partition, (leadership, question))) = self.wanted.pop_first()
        {
            let job = ending(
                partition,
                question,
                Base::unmarked,
                cx.shared.config.retry_policy,
            );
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
