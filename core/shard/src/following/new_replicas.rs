//! Followers of new partitions begin a few at a time (rule T11).
//!
//! To open thousands of logs takes tens of milliseconds, and so does the first Fetch for them at their leaders. The records of
//! all other partitions would wait for both. To its leader, a replica that has not begun is only a follower that is late.

use std::collections::BTreeSet;

use chronik_controller::MetadataDelta;
use chronik_messages::ClusterView;
use chronik_model::{Mono, TopicPartition, mutant};

/// So many take about a millisecond.
const AT_A_TIME: usize = 64;
const INTERVAL_MS: i64 = 4;

/// The partitions of a shard that this node is to follow, and has no log for yet.
#[derive(Debug, Default)]
pub(crate) struct NewReplicas {
    waiting: BTreeSet<TopicPartition>,
    pub(super) due: Option<Mono>,
}

impl NewReplicas {
    /// Whether the shard leaves for later what a delta says of a partition. Any later delta that affects it ends the wait.
    pub(crate) fn defers(
        &mut self,
        now: Mono,
        view: &ClusterView,
        delta: &MetadataDelta,
        partition: TopicPartition,
    ) -> bool {
        let created = &delta.partitions_created;
        let is_one_of_many = created.len() > AT_A_TIME && created.contains(&partition);
        let follows = || {
            view.image.partition(partition).is_some_and(|state| {
                state.replicas.contains(&view.node_id)
                    && state.leader.is_some_and(|it| it != view.node_id)
            })
        };
        // A delta with this node's registration may be of partitions whose logs it has from its last run.
        let is_news = view.is_current && !delta.brokers_registered.contains(&view.node_id);
        let defers = is_one_of_many && is_news && follows() && !mutant!(NewReplicasAtOnce);
        if defers {
            self.waiting.insert(partition);
            self.due.get_or_insert_with(|| now.plus_ms(INTERVAL_MS));
        } else {
            self.waiting.remove(&partition);
        }
        defers
    }

    /// Those whose turn it is. Their topic may be gone by now.
    pub(crate) fn take_due(&mut self, now: Mono) -> Vec<TopicPartition> {
        if self.due.is_none_or(|due| now < due) {
            return Vec::new();
        }
        let taken = std::iter::from_fn(|| self.waiting.pop_first())
            .take(AT_A_TIME)
            .collect();
        self.due = (!self.waiting.is_empty()).then(|| now.plus_ms(INTERVAL_MS));
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chronik_messages::ShardInput;
    use chronik_model::Now;
    use chronik_test_cluster::Cluster;

    use super::*;
    use crate::ShardOutputs;
    use crate::testing::{empty_shard, whole_view};

    /// The logs that node 1 has after the creation of 10 partitions that it leads and 150 that it follows, and after each of
    /// three ticks. `meanwhile` may give it another view after the first.
    fn logs(meanwhile: impl FnOnce(&mut Cluster) -> Option<ShardInput>) -> [usize; 4] {
        let (mut cluster, mut shard) = (Cluster::new(&[]), empty_shard());
        let replicas = [vec![&[2, 1][..]; 150], vec![&[1, 2][..]; 10]].concat();
        cluster.create_on("t", &replicas, &[]);
        let delta = MetadataDelta {
            partitions_created: cluster.view.partitions().map(|it| it.1).collect(),
            ..MetadataDelta::default()
        };
        let created = ShardInput::View(Arc::clone(&cluster.view), Arc::new(delta));
        let later = meanwhile(&mut cluster).unwrap_or(ShardInput::Tick);
        let mut now = Now::default();
        [created, ShardInput::Tick, later, ShardInput::Tick].map(|input| {
            shard.step(now, input, &mut ShardOutputs::default());
            now.mono = shard.deadline().unwrap();
            shard.replicas.held().count()
        })
    }

    #[test]
    fn t11_followers_of_many_new_partitions_begin_in_steps() {
        assert_eq!(logs(|_| None), [10, 74, 138, 160]);
        assert_eq!(logs(|it| Some(whole_view(&it.view))), [10, 74, 160, 160]);
        let deleted = logs(|it| {
            let topic_id = it.view.partitions().next()?.1.topic_id;
            it.delete(topic_id);
            Some(whole_view(&it.view))
        });
        assert_eq!(deleted, [10, 74, 0, 0]);
    }

    chronik_model::killed_by!(
        NewReplicasAtOnce,
        t11_followers_of_many_new_partitions_begin_in_steps
    );
}
