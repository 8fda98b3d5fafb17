//! Moves of partitions, in clusters with more brokers than replicas. The replication factor stays, as the faults of a run
//! are drawn for it.

use chronik_model::Mono;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_protocol::messages::{
    self, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, THROTTLE_TAG,
};

use super::{About, Admin, check};
use crate::actor::ActorOutputs;
use crate::client::connection::Reply;

/// Replicas of each partition in such a cluster.
pub(super) const REPLICAS: u16 = 3;
/// INVALID_REPLICA_ASSIGNMENT for a broker that has not registered yet or a cancellation that would lose records, and
/// NO_REASSIGNMENT_IN_PROGRESS.
const REFUSALS: [i16; 2] = [39, 85];

impl Admin {
    /// Sends one partition to other brokers, or cancels its move. A move may be under way already.
    pub(super) fn reassign(&mut self, now: Mono, out: &mut ActorOutputs) {
        let Some(plan) = self.draw(|_| true) else {
            return;
        };
        let partitions = self
            .desk
            .catalog
            .known(plan)
            .map_or(1, |it| it.partitions.max(1));
        let dice = &mut self.desk.dice;
        let mut nodes: Vec<i32> = (1..=i32::from(self.brokers)).collect();
        let target =
            (0..REPLICAS).map(|_| messages::BrokerId(nodes.swap_remove(dice.index(nodes.len()))));
        let target: Vec<_> = target.collect();
        let partition = ReassignablePartition::default()
            .with_partition_index(dice.small(0, partitions - 1))
            .with_replicas(dice.chance(80).then_some(target));
        let throttle: u64 = dice.pick(&[100_000, 1_000_000, u64::MAX]);
        let topic = ReassignableTopic::default()
            .with_name(self.desk.catalog.name(plan))
            .with_partitions(vec![partition]);
        let mut request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        request
            .unknown_tagged_fields
            .insert(THROTTLE_TAG, throttle.to_be_bytes().to_vec().into());
        let api = self.desk.versions.of(ApiKey::AlterPartitionReassignments);
        self.desk.send(now, api, &request, About::Move, out);
    }

    pub(super) fn take_moved(&mut self, reply: &Reply<About>, out: &mut ActorOutputs) {
        if let Some(response) = self
            .desk
            .read::<AlterPartitionReassignmentsResponse>(reply, out)
        {
            let partitions = response.responses.iter().flat_map(|it| &it.partitions);
            let codes = partitions
                .map(|it| it.error_code)
                .chain([response.error_code]);
            check(
                "AlterPartitionReassignments",
                codes.filter(|it| !REFUSALS.contains(it)),
                out,
            );
        }
    }
}
