//! What holds between brokers: one controller in each term, and the same metadata at the same offset. Changes of
//! metadata and of logs are handed on to the checkers of elections and partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::{LogId, Mono, NodeId};
use chronik_node::{Cause, ClusterView, PartitionImage};
use chronik_storage::log::{Mode, PartitionLog};
use rustc_hash::FxHashMap;

use super::demotions;
use super::elections::Elections;
use super::excuse::{Excuse, Excuses};
use super::handovers::Handovers;
use super::own_moves::OwnMoves;
use super::partition::{Batch, Members, Partition, Replica};
use super::quorum::{EntryId, QuorumChecker};
use super::resignations::Resignations;
use super::rule::{Rule, Violation};
use crate::actor::BrokerId;
use crate::history::{Happening, Place};
use crate::world::{Loss, QuorumStep, ShardStep};

/// The topic whose leaders coordinate groups.
const GROUPS_TOPIC: &str = "__consumer_offsets";

/// The logs of a process as they were last seen.
type Logs = FxHashMap<LogId, (Place, Replica)>;

/// Checks that each term has one controller, and each offset one image of the metadata.
#[derive(Debug, Default)]
pub(super) struct ClusterChecker {
    /// For the history, which takes them after each call.
    pub(super) happenings: Vec<Happening>,
    pub(super) elections: Elections,
    pub(super) excuses: Excuses,
    pub(super) handovers: Handovers,
    pub(super) quorum: QuorumChecker,
    pub(super) resignations: Resignations,
    /// Of the clusters that this one may mirror.
    pub(super) source_starts: super::LogStarts,
    /// Those of the newest metadata.
    partitions: BTreeMap<Place, Partition>,
    /// Brokers whose process is registered. Of others, the controller may not know that they have died.
    registered: BTreeMap<BrokerId, Logs>,
    /// By offset of the metadata log.
    views: BTreeMap<i64, Arc<ClusterView>>,
    controllers: BTreeMap<u64, BrokerId>,
    own_moves: OwnMoves,
}

impl ClusterChecker {
    /// A broker decides for all in this term.
    pub(super) fn decides(
        &mut self,
        at: Mono,
        broker: BrokerId,
        term: u64,
    ) -> Result<(), Violation> {
        let known = *self.controllers.entry(term).or_insert_with(|| {
            self.elections.count("controller-elections", true);
            broker
        });
        if known == broker {
            return Ok(());
        }
        let what = format!("brokers {} and {} decide in term {term}", known.0, broker.0);
        Err(Violation::new(Rule::Controllers, at, what))
    }

    /// A broker's quorum has taken a step.
    pub(super) fn quorum_stepped(&mut self, step: &QuorumStep) -> Result<(), Violation> {
        self.in_quorum(|quorum| quorum.stepped(step))
    }

    /// A broker hands metadata to its shards.
    pub(super) fn published(
        &mut self,
        at: Mono,
        broker: BrokerId,
        view: &Arc<ClusterView>,
    ) -> Result<(), Violation> {
        if view.is_current {
            self.registered.entry(broker).or_default();
        }
        let offset = view.image.offset().0;
        let entry = EntryId {
            term: view.image.term(),
            index: offset.unsigned_abs(),
        };
        self.in_quorum(|quorum| quorum.applied(at, broker, entry))?;
        let newest = self.views.values().next_back().cloned();
        let known = self.views.entry(offset).or_insert_with(|| Arc::clone(view));
        if known.image != view.image {
            let what = format!(
                "broker {} knows other metadata at offset {offset} than node {} does",
                broker.0, known.node_id.0
            );
            return Err(Violation::new(Rule::Metadata, at, what));
        }
        match newest {
            Some(old) if old.image.offset().0 < offset => self.advance(at, &old, view),
            Some(_) | None => Ok(()),
        }
    }

    /// A broker has lost its process, and maybe more.
    pub(super) fn lost(&mut self, broker: BrokerId, loss: Loss) {
        self.quorum.lost(broker, loss);
        self.handovers.process_ended(broker);
        let newest = self.views.values().next_back();
        let has_demotions = newest.is_some_and(|it| it.image.has_demotions());
        self.elections
            .count("demoted-while-one-dies", has_demotions);
        let logs = self.registered.remove(&broker).unwrap_or_default();
        for (place, replica) in logs.into_values() {
            self.happenings.extend(resignation((place, replica)));
            let compacted = self.partitions.get(&place).filter(|_| replica.is_compacted);
            let forgets = |it: &Partition| Happening::Forgets(place, broker, it.committed_end());
            self.happenings.extend(compacted.map(forgets));
        }
        for partition in self.partitions.values_mut() {
            partition.lost(broker, loss);
        }
    }

    /// The partitions that a broker leads in the newest metadata.
    pub(super) fn led_by(&self, broker: BrokerId) -> Vec<Place> {
        let led = self
            .partitions
            .iter()
            .filter(|(_, it)| it.members.leader == Some(broker));
        led.map(|(place, _)| *place).collect()
    }

    /// Looks at the logs that a step has changed.
    pub(super) fn stepped(&mut self, step: &ShardStep<'_>) -> Result<(), Violation> {
        let resigns = (self.resignations).stepped(step, self.elections.has_seen_fault)?;
        self.elections.count("resignations", resigns);
        if self.resignations.is_hanging(step.now, step.broker) {
            let is_replaced = self.led_by(step.broker).is_empty();
            self.resignations.hanging_stepped(step, is_replaced)?;
        }
        let Some(seen) = self.registered.get_mut(&step.broker) else {
            return Ok(());
        };
        let (shard, mut changed) = (step.machine, Vec::new());
        for slot in shard.store().slots() {
            let Some(log) = shard.store().log(slot) else {
                continue;
            };
            let now = log.failed.is_none().then(|| {
                let leads = shard.leader_epoch(slot).zip(shard.high_watermark(slot));
                replica(log, leads.map(|(epoch, end)| (epoch.0, end.0)))
            });
            let before = seen.get(&log.log_id).map(|(_, replica)| *replica);
            if before != now {
                match now {
                    Some(now) => seen.insert(log.log_id, (log.partition.into(), now)),
                    None => seen.remove(&log.log_id),
                };
                changed.push((log, before, now));
            }
        }
        changed.into_iter().try_for_each(|(log, before, now)| {
            let (who, place) = ((step.now, step.broker), log.partition.into());
            if self.partitions.get(&place).is_none_or(|it| !it.was_unclean) {
                self.resignations.changed(who, place, (before, now))?;
            }
            let verdict = self.changed(step.broker, log, before, now);
            verdict.map_err(|what| broken(step.now, log.partition.into(), &what))
        })
    }

    /// Lets the checker of the quorum do something, and tells the history if it has excused a loss.
    fn in_quorum(
        &mut self,
        act: impl FnOnce(&mut QuorumChecker) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        if self.quorum.excused.is_some() {
            return Ok(());
        }
        act(&mut self.quorum)?;
        if let Some(winner) = self.quorum.excused {
            self.excuses.grant(Excuse::SilentVoter, true);
            self.happenings.push(Happening::MetadataLost(winner));
        }
        Ok(())
    }

    /// A log has changed; `now` is `None` if it has failed.
    fn changed(
        &mut self,
        broker: BrokerId,
        log: &PartitionLog,
        before: Option<Replica>,
        now: Option<Replica>,
    ) -> Result<(), String> {
        let place = Place::from(log.partition);
        let epoch = |replica: Option<Replica>| Some(replica?.leads?.0);
        if epoch(before) != epoch(now) {
            let coordinates = log.directory.contains(GROUPS_TOPIC);
            let leads = |epoch| Happening::Leads {
                place,
                broker,
                epoch,
                end: now.map_or(0, |it| it.log_end),
                coordinates,
            };
            self.happenings
                .extend(before.and_then(|it| resignation((place, it))));
            self.happenings.extend(epoch(now).map(leads));
        }
        let Some(partition) = self.partitions.get_mut(&place) else {
            return Ok(());
        };
        let Some(now) = now else {
            partition.lost(broker, Loss::Disk);
            return Ok(());
        };
        if before.is_some_and(|it| it.log_end < now.log_start) {
            self.happenings
                .push(Happening::BeganAnew(place, broker, now.log_start));
        }
        self.elections.count(
            "truncations",
            before.is_some_and(|it| it.log_end > now.log_end),
        );
        // A follower may get a batch of which compaction has taken records.
        if log.config.compact.is_none() {
            let from = before.map_or(0, |it| it.stable_end);
            in_memory(log, from).try_for_each(|batch| partition.holds(batch))?;
        }
        let epochs = log.epochs.pairs().map(|(epoch, start)| (epoch.0, start.0));
        partition.source_start = self.source_starts.of_others(log);
        partition.look(broker, now, epochs.collect())?;
        self.take_excuses(place);
        Ok(())
    }

    /// Only a recovery moves the end of a head while the cluster is stopped.
    fn note_recovery(&mut self, old: &ClusterView, new: &ClusterView) {
        if !(old.image.catalogs().is_stopped && new.image.catalogs().is_stopped) {
            return;
        }
        for (id, heads) in new.image.all_heads() {
            let end = heads.committed.end();
            if old
                .image
                .heads(id)
                .is_none_or(|it| it.committed.end() != end)
            {
                self.partitions.entry(id.into()).or_default().recovered_end = end.0;
            }
        }
    }

    /// The metadata has gone further than any broker knew.
    fn advance(&mut self, at: Mono, old: &ClusterView, new: &ClusterView) -> Result<(), Violation> {
        demotions::advance(at, (&old.image, &new.image), &mut self.elections)?;
        (self.own_moves).advance(at, (&old.image, &new.image), &mut self.elections)?;
        self.partitions
            .retain(|place, _| new.image.topic(place.topic).is_some());
        self.note_recovery(old, new);
        let is_live = |node| new.image.broker(node).is_some_and(|it| it.is_live());
        for (topic, id) in new.partitions() {
            let (place, before) = (Place::from(id), old.image.partition(id));
            let Some(state) = new.image.partition(id).filter(|it| before != Some(*it)) else {
                continue;
            };
            if before.is_some_and(|before| !self.elections.changed(before, state, is_live)) {
                let what = format!("{place} went from {before:?} to {state:?}");
                return Err(Violation::new(Rule::NeedlessElection, at, what));
            }
            if self.handovers.changed(at, id, (&old.image, &new.image)) {
                self.elections.count("handovers", true);
                (self.happenings).push(Happening::HandedOver(place, state.leader_epoch.0));
            }
            let joins = |node: &&NodeId| before.is_some_and(|it| !it.isr.contains(node));
            if let Some(node) = state.isr.iter().filter(joins).find(|node| !is_live(**node)) {
                return Err(broken(
                    at,
                    place,
                    &format!("node {} is fenced and joins the ISR", node.0),
                ));
            }
            let partition = self.partitions.entry(place).or_default();
            partition.members = members(state);
            partition.is_mirrored = topic.is_mirrored();
            if let Some(cut) = before.and_then(|it| topic.cut_after(id.partition, it.leader_epoch))
            {
                partition.cut(cut.leader_epoch.0, cut.end.0);
            }
            if state.cause == Cause::Unclean
                && before.is_some_and(|it| it.leader_epoch != state.leader_epoch)
                && topic.configs.contains_key("unclean.leader.election.enable")
            {
                partition.was_unclean = true;
                partition.shorten(state.leader_epoch.0);
            }
            partition
                .check_members()
                .map_err(|what| broken(at, place, &what))?;
            self.take_excuses(place);
        }
        Ok(())
    }

    /// Counts what a partition has excused, and tells the history if that was a loss of records.
    fn take_excuses(&mut self, place: Place) {
        let Some(partition) = self.partitions.get_mut(&place) else {
            return;
        };
        self.excuses.add(&std::mem::take(&mut partition.excuses));
        if std::mem::take(&mut partition.is_shortened) {
            self.elections.count("unsynced-records-lost", true);
            self.happenings.push(Happening::Shortened(place));
        }
    }
}

fn broken(at: Mono, place: Place, what: &str) -> Violation {
    Violation::new(Rule::Replicas, at, format!("{place}: {what}"))
}

fn resignation((place, replica): (Place, Replica)) -> Option<Happening> {
    replica
        .leads
        .map(|(epoch, _)| Happening::Resigns(place, epoch))
}

fn members(state: &PartitionImage) -> Members {
    let broker = |node: &NodeId| BrokerId::of_node(node.0);
    Members {
        leader: state.leader.as_ref().and_then(broker),
        epoch: state.leader_epoch.0,
        isr: state.isr.iter().filter_map(broker).collect(),
        elr: state.elr.iter().filter_map(broker).collect(),
    }
}

fn replica(log: &PartitionLog, leads: Option<(i32, i64)>) -> Replica {
    Replica {
        log_start: log.log_start.0,
        stable_end: log.stable_end().0,
        log_end: log.log_end.0,
        generation: log.generation,
        leads,
        is_lazy: log.config.mode() == Mode::Lazy,
        is_compacted: log.config.compact.is_some(),
    }
}

/// The batches that a log has in memory, from about this offset on.
fn in_memory(log: &PartitionLog, from: i64) -> impl Iterator<Item = Batch> {
    let newest = log.in_memory().rev();
    let runs = newest.take_while(move |run| run.last_offset.0 >= from);
    runs.flat_map(|run| run.batches()).map(|(_, batch)| {
        let header = batch.header();
        Batch {
            base: header.base_offset().0,
            next: header.next_offset().0,
            epoch: header.leader_epoch().0,
            checksum: header.crc(),
        }
    })
}
