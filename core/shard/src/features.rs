//! Where the shard meets tiered storage and mirrors.
//!
//! Each feature owns its state, and borrows what it needs for one call. None calls the shard: where a role has to change or a
//! high watermark has moved, it says so, and the methods here act on that.

use std::sync::Arc;

use chronik_controller::TopicImage;
use chronik_messages::{Asker, Message, PartitionAnswer, TierInput, TierNews};
use chronik_model::{ErrorCode, LeaderEpoch, Now, TopicPartition};
use chronik_protocol::own::mirror::Append;
use chronik_storage::LogSlot;

use crate::calls::Calls;
use crate::leading::Leading;
use crate::maintenance::Maintenance;
use crate::operations::Lookups;
use crate::reads::Reads;
use crate::replicas::Replicas;
use crate::tiering::{Readiness, TierAction, Tiering};
use crate::{Shard, ShardConfig, ShardOutputs, mirror};

/// All that tiered storage may touch beside its own state. A mirror's append borrows the same, as its topic may be tiered.
pub(crate) struct TierContext<'a> {
    pub(crate) now: Now,
    pub(crate) config: &'a ShardConfig,
    pub(crate) replicas: &'a mut Replicas,
    pub(crate) reads: &'a mut Reads,
    pub(crate) lookups: &'a mut Lookups,
    pub(crate) maintenance: &'a mut Maintenance,
    pub(crate) calls: &'a mut Calls,
    pub(crate) out: &'a mut ShardOutputs,
    leading: &'a mut Leading,
}

impl Shard {
    /// Lends tiered storage what it needs. Out of line, so that a caller which does not get here pays nothing for the context.
    #[inline(never)]
    pub(crate) fn with_tiering<T>(
        &mut self,
        now: Now,
        out: &mut ShardOutputs,
        call: impl FnOnce(&mut Tiering, &mut TierContext<'_>) -> T,
    ) -> T {
        let mut cx = TierContext {
            now,
            config: &self.config,
            replicas: &mut self.replicas,
            reads: &mut self.reads,
            lookups: &mut self.lookups,
            maintenance: &mut self.maintenance,
            calls: &mut self.calls,
            out,
            leading: &mut self.leading,
        };
        call(&mut self.tiering, &mut cx)
    }

    /// Takes an input of the remote machine.
    #[inline(never)]
    pub(crate) fn step_tiering(&mut self, now: Now, input: TierInput, out: &mut ShardOutputs) {
        match self.with_tiering(now, out, |it, cx| it.step(input, cx)) {
            Some(TierAction::Lead(caught_up)) => {
                let view = Arc::clone(self.replicas.view());
                self.take_role(now, &view, caught_up.partition(), out);
                caught_up.write_lost_markers(now, &mut self.replicas, out);
                // The lease may be over.
                self.review_lease(now, true, out);
            }
            Some(TierAction::SendGroups(leadership, after)) => {
                let after = after.as_deref();
                let page = self
                    .coordinators
                    .groups_page(&self.replicas, leadership, after);
                let news = TierNews::Groups(leadership, page);
                out.messages.push(Message::Tier(news));
            }
            None => {}
        }
    }

    /// Whether this node may lead a partition in `epoch` with the log in `slot`. If not, it gets its role again when it may.
    pub(crate) fn takes_over(
        &mut self,
        now: Now,
        slot: LogSlot,
        epoch: LeaderEpoch,
        out: &mut ShardOutputs,
    ) -> bool {
        match self.with_tiering(now, out, |it, cx| it.elected(slot, epoch, cx)) {
            Readiness::Ready => true,
            Readiness::Waiting => false,
            Readiness::Behind => {
                self.end_role(slot, out);
                self.with_tiering(now, out, |it, cx| it.catch_up(slot, cx))
            }
        }
    }

    /// Carries out the cuts that a replica has missed, before it leads, follows or tells its end.
    pub(crate) fn cut_as_ordered(
        &mut self,
        topic: &TopicImage,
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        let missed = mirror::missed_cuts(&self.replicas, topic, slot, out);
        if let Some(end) = missed.end {
            self.end_role(slot, out);
            self.replicas.store.truncate(slot, end, None);
        }
        if let Some(epoch) = missed.done_in {
            self.replicas.store.note_cut(slot, epoch);
        }
    }

    /// Takes what a mirror's copier has for a partition. With `None` the answer comes later.
    pub(crate) fn append_mirrored(
        &mut self,
        now: Now,
        asker: Asker,
        slot: LogSlot,
        append: &Append,
        out: &mut ShardOutputs,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        if self.with_tiering(now, out, |it, cx| mirror::append(it, slot, append, cx))? {
            self.show(slot, out);
        }
        mirror::answer_copier(&mut self.replicas, asker, slot, append)
    }

    /// A replica neither leads nor follows while a feature changes its log.
    fn end_role(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let partition = self.replicas.held_log(slot).partition;
        self.resign(partition, ErrorCode::NotLeaderOrFollower, out);
        self.following.unfollow(partition);
    }
}

impl TierContext<'_> {
    /// The leader has news for the followers of a partition.
    pub(crate) fn wake_followers(&mut self, partition: TopicPartition) {
        self.leading.note_news(partition);
        self.reads.wake_followers(partition, self.out);
    }
}
