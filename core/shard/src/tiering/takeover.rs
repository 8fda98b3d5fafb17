//! The bucket is part of the log. A node that is elected with a log that does not continue the head begins anew behind it.
//! A log that lacks the marker of a transaction in the bucket gets it, as no coordinator sends it again.
//!
//! Only such a leader waits for the store. Until then it answers as a node that does not lead.

use std::collections::BTreeSet;
use std::sync::Arc;

use chronik_controller::Cause;
use chronik_messages::{Leadership, Message, TierNews};
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::tier::Head;
use chronik_model::{
    IntoBTree, LeaderEpoch, Mono, Now, Offset, ProducerId, TopicPartition, mutant,
};
use chronik_storage::LogSlot;
use chronik_storage::log::{self, PartitionLog};
use chronik_tier::Failure;
use chronik_tier::manifest::Base;
use chronik_tier::outcomes::{Ending, Question};
use chronik_tier::replica::{Takeover, takeover};

use super::log_start::start_of;
use super::{Tiering, outline};
use crate::ShardOutputs;
use crate::features::TierContext;
use crate::replicas::Replicas;

/// The pause after the store has failed to give a base.
const RETRY_MS: i64 = 1_000;

/// A leader epoch that begins with the ending of the head.
#[derive(Debug, Clone, Copy)]
pub(super) struct Taking {
    epoch: LeaderEpoch,
    stage: Stage,
    /// Otherwise the log stays, and only lacks markers.
    begins_anew: bool,
    has_warned: bool,
}

impl Taking {
    /// Whether the store has failed to give the base.
    pub(super) const fn has_failed(self) -> bool {
        self.has_warned && !matches!(self.stage, Stage::Done)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    AskAt(Mono),
    Asked,
    Done,
}

/// Whether an elected node may lead with the log that it has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Readiness {
    Ready,
    /// The bucket is asked for what the log lacks. The replica gets its role with [`CaughtUp`].
    Waiting,
    /// The replica has to give up its present role, and then to [catch up](Tiering::catch_up).
    Behind,
}

/// A replica that has waited for the bucket, and may lead now.
#[derive(Debug)]
pub(crate) struct CaughtUp {
    leadership: Leadership,
    slot: LogSlot,
    head: Head,
    ending: Ending,
}

impl Tiering {
    /// This node is elected in `epoch` with the log in `slot`.
    pub(crate) fn elected(
        &mut self,
        slot: LogSlot,
        epoch: LeaderEpoch,
        cx: &mut TierContext<'_>,
    ) -> Readiness {
        let partition = cx.replicas.held_log(slot).partition;
        let is_new = self.has(partition) && cx.replicas.leader_epoch(slot) != Some(epoch);
        let head = cx.replicas.head(partition).filter(|_| is_new);
        // A log that has failed serves nobody anyway.
        let Some((head, log)) = head.zip(cx.replicas.online(slot).ok()) else {
            return Readiness::Ready;
        };
        let tiered = self.partitions.get_mut(&partition);
        let tiered = tiered.expect("the partition is tiered");
        let taking = tiered.taking.take().filter(|it| it.epoch == epoch);
        if taking.is_some_and(|it| it.stage != Stage::Done) {
            tiered.taking = taking;
            return Readiness::Waiting;
        }
        let found = takeover(&head, &outline(log, log.log_end));
        let begins_anew = taking.is_none() && matches!(found, Takeover::BeginAnew(_));
        // The producers in a root are of no use if the log start has passed it.
        let asks = taking.is_none()
            && head.has_records()
            && (begins_anew || cx.replicas.may_lack_markers(slot, &head));
        match found {
            _ if asks || begins_anew => {
                tiered.taking = asks.then_some(Taking {
                    epoch,
                    stage: Stage::AskAt(cx.now.mono),
                    begins_anew,
                    has_warned: false,
                });
                return Readiness::Behind;
            }
            Takeover::Gap(from) if start_of(&head, log) < log.local_start => {
                cx.out.warnings.push(format!(
                    "{}: the offsets from {from} to {to} are neither in the bucket nor on this disk, so reads of them and uploads fail. Move the leadership to a replica that has them, or delete the records before {to}",
                    log.directory,
                    to = log.local_start,
                ));
            }
            Takeover::BeginAnew(_) | Takeover::Gap(_) | Takeover::Keep => {}
        }
        commit_uploaded(cx.replicas, slot, &head);
        Readiness::Ready
    }

    /// Goes on after [`Readiness::Behind`]. Returns whether the replica may lead at once, as it needs nothing from the bucket.
    pub(crate) fn catch_up(&mut self, slot: LogSlot, cx: &mut TierContext<'_>) -> bool {
        let partition = cx.replicas.held_log(slot).partition;
        let tiered = self.partitions.get(&partition);
        if tiered.is_some_and(|it| it.taking.is_some()) {
            self.ask_for_base(partition, cx);
            return false;
        }
        let head = cx.replicas.head(partition).expect("the log is behind it");
        begin_behind(cx.replicas, slot, &head, &Base::default(), cx.out);
        commit_uploaded(cx.replicas, slot, &head);
        true
    }

    /// Asks the remote machine for the base that a new leader waits for, if it is time.
    pub(super) fn ask_for_base(&mut self, partition: TopicPartition, cx: &mut TierContext<'_>) {
        let has_bucket = cx.replicas.has_bucket();
        let Some((taking, head)) = self.taking(cx.replicas, partition) else {
            return;
        };
        match taking.stage {
            Stage::AskAt(_) if !has_bucket => {
                taking.stage = Stage::Asked;
                self.warn(cx.now.mono, &super::no_bucket(), cx.out);
            }
            Stage::AskAt(at) if at <= cx.now.mono => {
                taking.stage = Stage::Asked;
                let (epoch, begins_anew) = (taking.epoch, taking.begins_anew);
                let kept = cx.replicas.slot_of(partition).filter(|_| !begins_anew);
                let question = Question {
                    head,
                    unmarked: kept.map(|slot| cx.replicas.unmarked(slot, &head)),
                };
                let news = TierNews::FindBase(Leadership { partition, epoch }, Box::new(question));
                cx.out.messages.push(Message::Tier(news));
            }
            Stage::AskAt(at) => self.arm(at),
            Stage::Asked | Stage::Done => {}
        }
    }

    /// The remote machine has read the root of the head. Nobody else commits in this epoch, so the head is still the same.
    pub(super) fn base_found(
        &mut self,
        leadership: Leadership,
        ending: Result<Ending, Failure>,
        cx: &mut TierContext<'_>,
    ) -> Option<CaughtUp> {
        let Leadership { partition, epoch } = leadership;
        let is_stopping = cx.maintenance.is_stopping();
        let slot = cx.replicas.slot_of(partition).filter(|_| !is_stopping);
        let log = slot.and_then(|slot| Some((slot, cx.replicas.online(slot).ok()?)));
        let log = log.map(|(slot, log)| (slot, Arc::clone(&log.directory)));
        let taking = self
            .taking(cx.replicas, partition)
            .filter(|(it, _)| it.epoch == epoch);
        let ((taking, head), (slot, directory)) = taking.zip(log)?;
        match ending {
            Ok(ending) => {
                taking.stage = Stage::Done;
                if taking.begins_anew {
                    begin_behind(cx.replicas, slot, &head, &base_of(&ending), cx.out);
                }
                Some(CaughtUp {
                    leadership,
                    slot,
                    head,
                    ending,
                })
            }
            Err(failure) => {
                let at = cx.now.mono.plus_ms(RETRY_MS);
                taking.stage = Stage::AskAt(at);
                if !std::mem::replace(&mut taking.has_warned, true) {
                    cx.out.warnings.push(format!(
                        "{directory} lacks records that the bucket has, and is not served until the bucket answers: {failure}"
                    ));
                }
                self.arm(at);
                None
            }
        }
    }

    /// The takeover that is under way, with its head. One whose epoch is over ends here.
    fn taking(
        &mut self,
        replicas: &Replicas,
        partition: TopicPartition,
    ) -> Option<(&mut Taking, Head)> {
        let taking = &mut self.partitions.get_mut(&partition)?.taking;
        let view = replicas.view();
        let state = view.image.partition(partition)?;
        taking.take_if(|it| (state.leader, state.leader_epoch) != (Some(view.node_id), it.epoch));
        taking.as_mut().zip(replicas.head(partition))
    }
}

impl CaughtUp {
    pub(crate) const fn partition(&self) -> TopicPartition {
        self.leadership.partition
    }

    /// The markers are the first batches of the leader epoch. If this node dies before they are copied, the next leader lacks them too.
    pub(crate) fn write_lost_markers(
        &self,
        now: Now,
        replicas: &mut Replicas,
        out: &mut ShardOutputs,
    ) {
        let (slot, epoch) = (self.slot, self.leadership.epoch);
        if replicas.leader_epoch(slot) != Some(epoch) {
            return;
        }
        let log = replicas.held_log(slot);
        let known = replicas
            .unmarked(slot, &self.head)
            .into_iter()
            .map(|it| it.0);
        let found = self.ending.outcomes.values().map(|it| it.0);
        let found = found.filter(|it| replicas.writes_markers(slot) && log.lacks_marker_of(it));
        let lacking: BTreeSet<ProducerId> =
            known.chain(found.map(|it| it.producer_id())).into_btree();
        let markers = lacking
            .into_iter()
            .filter_map(|it| marker_of(log, it, &self.ending));
        let markers = Vec::from_iter(markers);
        if markers.is_empty() {
            return;
        }
        out.notes.push(format!(
            "{}: the markers of {} transactions in the bucket are lost, and are written again",
            log.directory,
            markers.len()
        ));
        let store = &mut replicas.store;
        store.end_run();
        for marker in markers {
            let appended = store.append_marker(slot, &marker, epoch, now.latest_ms());
            appended.expect("the marker has the epochs that the log knows");
        }
        store.end_run();
        store.end_turn();
    }
}

fn begin_behind(
    replicas: &mut Replicas,
    slot: LogSlot,
    head: &Head,
    base: &Base,
    out: &mut ShardOutputs,
) {
    let log = replicas.held_log(slot);
    out.warnings.push(format!(
        "{}: its log ends at offset {} and does not continue the bucket, so it begins anew at {}",
        log.directory,
        log.log_end,
        head.end()
    ));
    let in_bucket = head.start..head.end();
    if let Err(error) = replicas.take_base(slot, in_bucket.clone(), base.clone()) {
        let directory = &replicas.held_log(slot).directory;
        out.warnings
            .push(format!("{directory} forgets its producers: {error}"));
        let epochs = base.epochs.clone();
        let base = Base {
            epochs,
            ..Base::default()
        };
        let taken = replicas.take_base(slot, in_bucket, base);
        taken.expect("the offsets of a head are those of a log");
    }
}

impl Replicas {
    /// A mirror gets all markers from its source.
    fn writes_markers(&self, slot: LogSlot) -> bool {
        let topic = self
            .view()
            .image
            .topic(self.held_log(slot).partition.topic_id);
        topic.is_some_and(|it| !it.is_mirrored()) && !mutant!(RecoveryWritesNoMarkers)
    }

    /// The transactions that the bucket has decided, and that a log knows to lack a marker.
    fn unmarked(&self, slot: LogSlot, head: &Head) -> Vec<(ProducerId, Offset)> {
        let mut found = self.held_log(slot).unmarked(head.start..head.all.end);
        found.retain(|_| self.writes_markers(slot));
        found
    }

    /// A log that began at a base need not know every transaction of the bucket. That matters if it was not in sync: after an
    /// unclean election, which its leader may have left unfinished.
    fn may_lack_markers(&self, slot: LogSlot, head: &Head) -> bool {
        let log = self.held_log(slot);
        let is_alone = self
            .view()
            .image
            .partition(log.partition)
            .is_some_and(|it| {
                let had_no_isr =
                    matches!(it.cause, Cause::Unclean | Cause::BestLog | Cause::Eligible);
                had_no_isr && it.replicas.len() > 1 && it.elr.is_empty()
            });
        let may_not_know = is_alone && head.start < log.local_start && self.writes_markers(slot);
        may_not_know || !self.unmarked(slot, head).is_empty()
    }
}

/// All that was uploaded had been committed.
fn commit_uploaded(replicas: &mut Replicas, slot: LogSlot, head: &Head) {
    let log = replicas.held_log(slot);
    let committed = head.end().min(log.stable_end());
    if replicas.leader_epoch(slot).is_none() && committed > log.high_watermark() {
        replicas.store.set_high_watermark(slot, committed);
    }
}

/// A base that has each producer whose marker is lost. Followers get those with their base.
fn base_of(ending: &Ending) -> Base {
    let batches = Vec::from_iter(ending.outcomes.values().map(|it| it.0));
    let Base { epochs, producers } = ending.base.clone();
    let producers = log::Base::with_batches(producers, &batches);
    Base { epochs, producers }
}

/// The marker has the newest epochs that the log knows, so it fences neither the producer nor its coordinator.
fn marker_of(log: &PartitionLog, producer_id: ProducerId, ending: &Ending) -> Option<Marker> {
    let is_on_disk = || {
        log.open_transactions()
            .any(|it| it.producer_id == producer_id)
    };
    let outcome = ending.outcomes.get(&producer_id);
    let kind = match outcome {
        Some((_, kind)) => *kind,
        // Nothing says that the records on this disk were committed.
        None if is_on_disk() || !log.knows_transactions() => ControlKind::Abort,
        // Compaction has passed the transaction, and leaves only committed records.
        None => ControlKind::Commit,
    };
    let in_bucket = outcome.map(|it| it.0.producer_epoch());
    Some(Marker {
        producer_id,
        producer_epoch: log.producers.epoch(producer_id).or(in_bucket)?,
        kind,
        coordinator_epoch: log.producers.coordinator_epoch(producer_id).unwrap_or(0),
        transaction_version: 1,
    })
}
