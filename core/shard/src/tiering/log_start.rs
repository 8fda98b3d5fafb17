//! The log start of a tiered partition is in its head. DeleteRecords asks the controller, and is answered by the view.

use chronik_controller::{ControllerRequest, TierRequest};
use chronik_messages::{Asker, Message, PartitionAnswer, QuorumInput};
use chronik_model::tier::{Commit, Head, HeadChange};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;

use super::Tiering;
use crate::ShardOutputs;
use crate::features::TierContext;
use crate::replicas::Replicas;

/// A request to the controller is repeated after this time. It or its answer may be lost.
const REPEAT_MS: i64 = 1_000;
/// A DeleteRecords waits so long for the controller.
const TIMEOUT_MS: i64 = 30_000;

/// A log start that a leader wants in the head.
#[derive(Debug, Default)]
pub(super) struct StartWish {
    deletions: Vec<Deletion>,
    /// The log start of a mirror's source. It holds for one leader epoch, as a cut or a promotion begins another.
    copied: Option<(LeaderEpoch, Offset)>,
    /// What the controller was last asked for, and when that is repeated.
    asked: Option<(Offset, Mono)>,
}

#[derive(Debug, Clone, Copy)]
struct Deletion {
    asker: Asker,
    start: Offset,
    deadline: Mono,
}

impl StartWish {
    pub(super) const fn is_open(&self) -> bool {
        self.asked.is_some() || !self.deletions.is_empty()
    }

    pub(super) fn refuse(self, error: ErrorCode, out: &mut ShardOutputs) {
        for deletion in self.deletions {
            out.answer(deletion.asker, PartitionAnswer::Failed(error));
        }
    }
}

/// Where a log starts under `head`. Nothing is evicted before the first upload, so what the disk lacks until then was deleted:
/// by a former leader, before the topic was tiered, or at the start of a restore.
pub(super) fn start_of(head: &Head, log: &PartitionLog) -> Offset {
    match head.root {
        Some(_) => head.start,
        None => head.start.max(log.local_start),
    }
}

impl Tiering {
    /// A disk that was set back may lack the records that it has reported, and its topic has left the bucket meanwhile. If it led,
    /// its followers would delete theirs. So it counts as damaged. A replica that has seen the topic leave was abandoned.
    pub(super) fn find_stale(
        &self,
        replicas: &mut Replicas,
        partition: TopicPartition,
        slot: LogSlot,
    ) {
        let log = replicas.online(slot).ok();
        if log.is_none_or(|log| log.log_start >= log.local_start) {
            return;
        }
        let has_seen = (self.partitions.get(&partition)).is_some_and(|it| it.is_current);
        let has_objects = (replicas.head(partition)).is_some_and(|it| it.root.is_some());
        let view = replicas.view();
        let state = view.image.partition(partition).filter(|_| view.is_current);
        if state.is_some_and(|it| it.leader != Some(view.node_id)) && !has_seen && !has_objects {
            replicas.note_stale(partition);
        }
    }

    /// Takes a DeleteRecords for a tiered partition that this node leads. `start` is not beyond the high watermark.
    pub(crate) fn delete_records(
        &mut self,
        asker: Asker,
        partition: TopicPartition,
        start: Offset,
        cx: &mut TierContext<'_>,
    ) {
        let tiered = self.partitions.get_mut(&partition);
        let wish = &mut tiered.expect("the partition is tiered").start;
        wish.deletions.push(Deletion {
            asker,
            start,
            deadline: cx.now.mono.plus_ms(TIMEOUT_MS),
        });
        self.pursue_log_start(partition, cx);
    }

    /// Has the head of a tiered partition that this node leads follow the log start of its mirror's source.
    pub(crate) fn follow_source_start(
        &mut self,
        slot: LogSlot,
        start: Offset,
        cx: &mut TierContext<'_>,
    ) {
        let partition = cx.replicas.led(slot).partition;
        let tiered = self.partitions.get_mut(&partition);
        let tiered = tiered.expect("the partition is tiered");
        tiered.start.copied = tiered
            .start
            .copied
            .max(tiered.led_in.map(|epoch| (epoch, start)));
        self.pursue_log_start(partition, cx);
        apply_log_start(slot, cx);
    }

    /// Answers the DeleteRecords that the head has reached, and asks the controller for the others. Before the first head
    /// they wait for it.
    pub(super) fn pursue_log_start(&mut self, partition: TopicPartition, cx: &mut TierContext<'_>) {
        let tiered = self.partitions.get_mut(&partition);
        let Some(((tiered, epoch), slot)) = tiered
            .and_then(|it| it.led_in.map(|epoch| (it, epoch)))
            .zip(cx.replicas.led_slot(partition))
        else {
            return;
        };
        let (wish, head) = (&mut tiered.start, cx.replicas.head(partition));
        let own = head.map(|head| start_of(&head, cx.replicas.held_log(slot)));
        let reached = head.map(|head| head.start);
        wish.deletions.retain(|it| {
            let answer = match reached.filter(|start| Some(*start) == own && *start >= it.start) {
                Some(start) => PartitionAnswer::LogStart(start),
                None if mutant!(TieredDeletionAnsweredEarly) => PartitionAnswer::LogStart(it.start),
                None if it.deadline <= cx.now.mono => {
                    PartitionAnswer::Failed(ErrorCode::RequestTimedOut)
                }
                None => return true,
            };
            cx.out.answer(it.asker, answer);
            false
        });
        let copied = wish.copied.filter(|it| it.0 == epoch).map(|it| it.1);
        let wanted = wish
            .deletions
            .iter()
            .map(|it| it.start)
            .chain(own)
            .max()
            .max(copied);
        let wanted = wanted.filter(|wanted| reached.is_some_and(|start| start < *wanted));
        wish.asked
            .take_if(|(asked, again_at)| Some(*asked) != wanted || *again_at <= cx.now.mono);
        if let Some(start) = wanted.filter(|_| wish.asked.is_none()) {
            wish.asked = Some((start, cx.now.mono.plus_ms(REPEAT_MS)));
            let commit = Box::new(Commit {
                leader: cx.replicas.view().node_id,
                epoch,
                change: HeadChange::Start(start),
            });
            cx.out.messages.push(Message::Quorum(QuorumInput::Request {
                asker: Asker::Nobody,
                request: ControllerRequest::Tier(TierRequest::Commit { partition, commit }),
            }));
        }
        let deadlines = wish.deletions.iter().map(|it| it.deadline);
        if let Some(at) = deadlines.chain(wish.asked.map(|(_, at)| at)).min() {
            self.arm(at);
        }
    }
}

/// Gives a log the start of its head, as far as it has records. After a recovery that lowers it.
pub(super) fn apply_log_start(slot: LogSlot, cx: &mut TierContext<'_>) {
    let Ok(log) = cx.replicas.online(slot) else {
        return;
    };
    let partition = log.partition;
    let Some(head) = cx.replicas.head(partition) else {
        return;
    };
    let start = start_of(&head, log).min(cx.replicas.settled_end(slot).max(log.local_start));
    let is_kept = start < log.log_start && mutant!(RecoveredStartKept);
    if start != log.log_start && !is_kept && !cx.maintenance.is_stopping() {
        cx.replicas.store.set_log_start(slot, start);
        cx.maintenance.remove_emptied(cx.replicas, slot);
        wake_followers_if_led(slot, cx);
    }
}

/// Tiering is switched off: the log starts where this disk does. A stale one waits whether it has to lead.
pub(super) fn give_up_bucket(slot: LogSlot, cx: &mut TierContext<'_>) {
    let (log, view) = (cx.replicas.online(slot).ok(), cx.replicas.view());
    let waits = |log: &PartitionLog| {
        let leader = view.image.partition(log.partition).and_then(|it| it.leader);
        cx.replicas.is_stale(log.partition) && leader != Some(view.node_id)
    };
    let log = log.filter(|log| view.is_current && !waits(log));
    if let Some(log) = log.filter(|log| log.log_start < log.local_start) {
        let (partition, start) = (log.partition, log.local_start);
        cx.replicas.forget_stale(partition);
        cx.replicas.store.set_log_start(slot, start);
        wake_followers_if_led(slot, cx);
    }
}

fn wake_followers_if_led(slot: LogSlot, cx: &mut TierContext<'_>) {
    if let Some(led) = cx.replicas.partition_of(slot) {
        cx.wake_followers(led.partition);
    }
}
