//! Partitions that this node leads: the start and the end of a leader epoch, and the ISR in between.

use std::collections::BTreeSet;
use std::time::Duration;

use chronik_controller::{
    Cause, PartitionEpoch, PartitionImage, PartitionNews, PartitionReport, TopicImage,
};
use chronik_messages::{ClusterView, ShardReply};
use chronik_model::{
    BrokerEpoch, ErrorCode, LeaderEpoch, Mono, NodeId, Now, TopicPartition, mutant,
};
use chronik_replication::{Member, Membership, Position, Replica};
use chronik_storage::LogSlot;

use super::coordinators::has_coordinators;
use super::partition::Partition;
use super::{Shard, ShardOutputs};

/// How often a leader looks for followers that lag.
const LAG_CHECK: Duration = Duration::from_millis(500);

/// What a shard keeps of all the partitions that it leads.
#[derive(Debug, Default)]
pub(super) struct Leading {
    /// How many of them have other replicas.
    replicated: usize,
    /// Those whose followers may lack something. The others have no lag to check.
    pub(super) restless: BTreeSet<TopicPartition>,
    /// When their ISRs are looked at next.
    pub(super) check_at: Option<Mono>,
}

impl Shard {
    /// Whether other nodes fetch from this shard.
    #[must_use]
    pub const fn has_followers(&self) -> bool {
        self.leading.replicated > 0
    }

    /// This node leads the partition whose log is in `slot`, from now on or still.
    pub(super) fn lead(
        &mut self,
        now: Now,
        view: &ClusterView,
        (topic, state): (&TopicImage, &PartitionImage),
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        assert!(
            view.is_current,
            "a broker leads nothing before its registration"
        );
        let membership = membership(view, topic, state);
        if self.leader_epoch(slot) == Some(state.leader_epoch) {
            return self.update_isr(now, slot, &membership, out);
        }
        assert!(
            self.leader_epoch(slot) < Some(state.leader_epoch),
            "leader epochs only rise"
        );
        let is_next = self
            .leader_epoch(slot)
            .is_some_and(|own| own.0 + 1 == state.leader_epoch.0);
        // A coordinator lives for one epoch.
        if is_next && state.cause == Cause::Moved && !has_coordinators(topic.name.as_str()) {
            return self.lead_on(now, slot, state.leader_epoch, &membership, out);
        }
        let partition = self.held_log(slot).partition;
        self.resign(partition, ErrorCode::NotLeaderOrFollower, out);
        self.following.unfollow(partition);
        let log = self.held_log(slot);
        let is_alone = membership.followers.is_empty() || mutant!(NewLeaderCommitsItsLog);
        let committed = if is_alone {
            log.stable_end()
        } else {
            log.high_watermark()
        };
        let mut replica = Replica::leading(
            now.mono,
            state.leader_epoch,
            &membership,
            committed,
            log.log_end,
        );
        replica.advance(log.stable_end());
        self.begin_epoch(now, slot, &replica);
        self.host(slot, Partition::new(partition, replica));
        self.lead_coordinators((topic.name.as_str(), slot), view, out);
    }

    /// A move has begun the next epoch. Nobody else has led meanwhile, so requests wait on. Only the
    /// positions of the followers are forgotten.
    fn lead_on(
        &mut self,
        now: Now,
        slot: LogSlot,
        epoch: LeaderEpoch,
        membership: &Membership,
        out: &mut ShardOutputs,
    ) {
        let (log, committed) = (self.held_log(slot), self.led(slot).replica.high_watermark());
        let mut replica = Replica::leading(now.mono, epoch, membership, committed, log.log_end);
        let moved = replica.advance(log.stable_end());
        self.begin_epoch(now, slot, &replica);
        let former = std::mem::replace(&mut self.led_mut(slot).replica, replica);
        self.leading.replicated -= usize::from(former.has_followers());
        if moved {
            self.show(slot, out);
        }
        self.update_isr(now, slot, membership, out);
    }

    fn begin_epoch(&mut self, now: Now, slot: LogSlot, replica: &Replica) {
        if replica.has_followers() {
            self.leading.replicated += 1;
            self.leading.restless.insert(self.held_log(slot).partition);
            self.leading.check_at.get_or_insert(now.mono + LAG_CHECK);
            self.store
                .set_high_watermark(slot, replica.high_watermark());
        } else {
            self.store.clear_high_watermark(slot);
        }
    }

    /// Ends this node's leadership of a partition, if it has it. Every request that waits gets `error`.
    pub(super) fn resign(
        &mut self,
        partition: TopicPartition,
        error: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        if let Some(slot) = self.slots.remove(&partition) {
            self.resign_coordinators(slot, out);
            let led = self
                .partitions
                .get_mut(slot.0 as usize)
                .and_then(Option::take);
            let mut led = led.expect("a partition with a slot is led");
            assert_eq!(led.partition, partition, "a slot stays with its partition");
            self.leading.replicated -= usize::from(led.replica.has_followers());
            led.refuse_waiting(error, out);
            self.refuse_waits(partition, error, out);
            self.for_scrapes
                .keep_traffic(partition.topic_id, led.traffic);
            self.wake_followers(partition, out);
            self.leading.restless.remove(&partition);
        }
        // Consumers also wait at followers.
        self.wake_consumers(partition, true, out);
    }

    fn update_isr(
        &mut self,
        now: Now,
        slot: LogSlot,
        membership: &Membership,
        out: &mut ShardOutputs,
    ) {
        let led = self.led_mut(slot);
        assert_eq!(
            led.replica.has_followers(),
            !membership.followers.is_empty(),
            "a leader is alone for a whole epoch, or not at all"
        );
        let (partition, moved) = (led.partition, led.replica.update(now.mono, membership));
        if !led.replica.has_min_isr() {
            assert!(!moved, "the high watermark stands still below min ISR");
            led.parked
                .refuse(ErrorCode::NotEnoughReplicasAfterAppend, out);
        }
        self.review_isr(now, slot, moved, out);
        // The Fetch of a follower that was fenced counts now.
        self.wake_followers(partition, out);
    }

    /// A follower's log agrees with this one, and is on its disk up to `position`.
    pub(super) fn follower_has(
        &mut self,
        now: Now,
        slot: LogSlot,
        follower: (NodeId, BrokerEpoch),
        position: Position,
        out: &mut ShardOutputs,
    ) {
        let log = self.held_log(slot);
        assert!(
            position.end <= log.log_end,
            "a follower that agrees is not ahead"
        );
        let leader_end = log.replicable_end();
        let moved = self
            .led_mut(slot)
            .replica
            .fetched(now.mono, follower, position, leader_end);
        self.review_isr(now, slot, moved, out);
    }

    /// Looks for followers that have stopped fetching.
    pub(super) fn check_lag(&mut self, now: Now, out: &mut ShardOutputs) {
        if self
            .leading
            .check_at
            .take_if(|due| *due <= now.mono)
            .is_some()
            && self.has_followers()
        {
            self.leading.check_at = Some(now.mono + LAG_CHECK);
            for partition in std::mem::take(&mut self.leading.restless) {
                if let Some(&slot) = self.slots.get(&partition) {
                    let moved = self.led_mut(slot).replica.forget_slow_joiners(now.mono);
                    self.review_isr(now, slot, moved, out);
                }
            }
        }
    }

    /// Acts on news of the followers. `moved`: the high watermark has.
    fn review_isr(&mut self, now: Now, slot: LogSlot, moved: bool, out: &mut ShardOutputs) {
        if moved {
            self.show(slot, out);
        }
        let view = self.view.as_ref().expect("a view has named the leader");
        let max_lag = view.broker.cluster.replica_lag_time_max;
        let log = self.held_log(slot);
        let own = Position {
            log_start: log.log_start,
            end: log.replicable_end(),
        };
        self.answer_deletions(now.mono, slot, out);
        let led = self.led_mut(slot);
        if !led.replica.has_min_isr() {
            led.refuse_lookups(ErrorCode::LeaderNotAvailable, out);
        }
        let report = led
            .replica
            .propose(now.mono, own, max_lag)
            .map(|proposal| PartitionReport {
                partition: led.partition,
                partition_epoch: PartitionEpoch(proposal.partition_epoch),
                news: PartitionNews::Isr(proposal.followers.clone()),
            });
        let is_at_rest = led.replica.is_at_rest(own) && led.deletions.is_empty();
        let restless = (!is_at_rest).then_some(led.partition);
        self.leading.restless.extend(restless);
        self.reports.extend(report);
    }

    /// The leader has news for the followers of a partition: their waiting fetches look again.
    pub(super) fn wake_followers(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        if self.has_followers() {
            self.leading.restless.insert(partition);
        }
        let fired = self.follower_watches.fire(partition).into_iter();
        out.replies.extend(
            fired
                .chain(self.feeds.fire(partition))
                .map(ShardReply::FetchReady),
        );
    }
}

fn membership(view: &ClusterView, topic: &TopicImage, state: &PartitionImage) -> Membership {
    let others = state.replicas.iter().filter(|node| **node != view.node_id);
    let member = |node_id: &NodeId| Member {
        node_id: *node_id,
        broker_epoch: view.image.live_epoch(*node_id),
        is_in_sync: state.isr.contains(node_id),
        is_kept_out: view.image.keeps_out(topic, state, *node_id),
    };
    Membership {
        partition_epoch: state.partition_epoch.0,
        min_isr: view.image.min_isr(topic, state),
        followers: others.map(member).collect(),
    }
}
