//! The markers of a coordinator on their way to the partitions, wherever those are led.
//!
//! ```text
//!            sent            written, or given up
//!  --> Due ---------> Sent -----------------------> the coordinator is told, once
//!       ^              | |
//!       |--------------' | refused, or the link is lost
//!       | another leader v
//!       '------------ Resting      for 10 ms to 1 s, or until metadata changes
//! ```
//!
//! Only the answer to the newest try counts. So the leader knows of that try before the transaction is complete, and refuses
//! earlier ones from then on.

use std::collections::BTreeMap;

use chronik_coordinator::{Markers, TxnPartition};
use chronik_messages::{ClusterView, Errand, SentMarker};
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, NodeId, Now, TopicPartition};
use chronik_protocol::calls;
use chronik_protocol::markers::{AddressedMarker, Dispatch};

use super::{Flight, MAX_PER_CALL};
use crate::{Shard, ShardOutputs};

/// The first pause after a failure. It doubles with each further one.
const FIRST_PAUSE_MS: i64 = 10;
const LONGEST_PAUSE_MS: i64 = 1_000;
/// The operator hears of a marker that has failed so often: about 15 s of trying.
const FAILURES_TO_TELL: u32 = 20;
/// Time between two such lines of a shard.
const TELL_EVERY_MS: i64 = 60_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    jobs: BTreeMap<u64, Job>,
    /// To be sent at the end of this step. Some may be cancelled by then.
    due: Vec<Parcel>,
    /// No pause ends before this.
    pub(super) retry_at: Option<Mono>,
    tell_at: Mono,
}

/// The end of one transaction.
#[derive(Debug)]
struct Job {
    marker: Marker,
    /// The partitions that lack the marker.
    left: BTreeMap<TxnPartition, Progress>,
}

/// The marker of a job for one partition.
#[derive(Debug)]
pub(super) struct Parcel {
    job: u64,
    partition: TxnPartition,
}

#[derive(Debug, Default)]
struct Progress {
    state: State,
    failures: u32,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Due,
    Sent {
        flight: i32,
        to: NodeId,
    },
    Resting(Mono),
}

/// Where a partition is led.
#[derive(Debug, Clone, Copy)]
struct Leader {
    node_id: NodeId,
    partition: TopicPartition,
    epoch: LeaderEpoch,
}

impl Deliveries {
    /// Ends the pauses that are over. Returns whether anything is due.
    pub(super) fn wake(&mut self, now: Mono) -> bool {
        if self.retry_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let mut next: Option<Mono> = None;
        let is_due = self.repeat_where(|_, state| match state {
            State::Resting(until) if until > now => {
                next = next.into_iter().chain([until]).min();
                false
            }
            State::Resting(_) => true,
            State::Due | State::Sent { .. } => false,
        });
        // Each look goes through all markers.
        self.retry_at = next.map(|at| at.max(now.plus_ms(FIRST_PAUSE_MS)));
        is_due
    }

    /// Ends all pauses, and the waits for nodes that lead no more. Returns whether anything is due.
    pub(super) fn redirect(&mut self, view: &ClusterView) -> bool {
        self.retry_at = None;
        self.repeat_where(|partition, state| match state {
            State::Sent { to, .. } => !leader(view, partition).is_ok_and(|it| it.node_id == to),
            State::Resting(_) => true,
            State::Due => false,
        })
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    fn repeat_where(&mut self, mut is_due: impl FnMut(&TxnPartition, State) -> bool) -> bool {
        for (&job, Job { left, .. }) in &mut self.jobs {
            let chosen = left.iter_mut().filter(|(it, now)| is_due(it, now.state));
            for (partition, progress) in chosen {
                progress.state = State::Due;
                let partition = partition.clone();
                self.due.push(Parcel { job, partition });
            }
        }
        !self.due.is_empty()
    }

    /// `None` if the job is cancelled, or the partition has its marker.
    fn find(&mut self, parcel: &Parcel) -> Option<(Marker, &mut Progress)> {
        let job = self.jobs.get_mut(&parcel.job)?;
        Some((job.marker, job.left.get_mut(&parcel.partition)?))
    }

    /// Notes that a marker leaves with a flight, and returns it as it is sent.
    fn depart(&mut self, parcel: &Parcel, leader: Leader, flight: (u64, i32)) -> SentMarker {
        let (marker, progress) = self.find(parcel).expect("it was found in this step");
        progress.state = State::Sent {
            flight: flight.1,
            to: leader.node_id,
        };
        let dispatch = Some(Dispatch {
            leader_epoch: leader.epoch,
            number: flight.0,
        });
        SentMarker { marker, dispatch }
    }

    /// Lets a marker rest. Returns a line for the operator if it has failed for long.
    fn pause(&mut self, now: Mono, parcel: &Parcel, error: ErrorCode) -> Option<String> {
        let (marker, progress) = self.find(parcel)?;
        let pause_ms = LONGEST_PAUSE_MS.min(FIRST_PAUSE_MS << progress.failures.min(16));
        let until = now.plus_ms(pause_ms);
        progress.state = State::Resting(until);
        progress.failures = progress.failures.saturating_add(1);
        let is_stubborn = progress.failures >= FAILURES_TO_TELL;
        self.retry_at = self.retry_at.into_iter().chain([until]).min();
        if !is_stubborn || now < self.tell_at {
            return None;
        }
        self.tell_at = now.plus_ms(TELL_EVERY_MS);
        let TxnPartition { topic, index } = &parcel.partition;
        Some(format!(
            "the transaction of producer {} can not end yet, as {topic}-{} takes no marker ({}): check that the \
             partition has a leader and enough replicas, and that nodes have ClusterAction",
            marker.producer_id.0,
            index.0,
            error.name()
        ))
    }
}

impl Shard {
    /// Has the markers of a transaction written. They leave at the end of this step. `marker_done` follows once for each
    /// partition, unless the job is cancelled or the node stops.
    pub(crate) fn deliver_markers(
        &mut self,
        job: u64,
        LeaderEpoch(coordinator_epoch): LeaderEpoch,
        markers: Markers,
    ) {
        if self.txn.is_stopping || markers.partitions.is_empty() {
            return;
        }
        let marker = Marker {
            producer_id: markers.producer.id,
            producer_epoch: markers.producer.epoch,
            kind: match markers.commit {
                true => ControlKind::Commit,
                false => ControlKind::Abort,
            },
            coordinator_epoch,
            transaction_version: markers.transaction_version,
        };
        let partitions = markers.partitions.into_iter();
        let left: BTreeMap<_, _> = partitions.map(|it| (it, Progress::default())).collect();
        let deliveries = &mut self.txn.deliveries;
        let parcels = left.keys().cloned();
        deliveries
            .due
            .extend(parcels.map(|partition| Parcel { job, partition }));
        let known = deliveries.jobs.insert(job, Job { marker, left });
        assert!(known.is_none(), "job {job} is given twice");
        self.txn.is_busy = true;
    }

    /// Nothing of a job is repeated or reported any more.
    pub(crate) fn cancel_markers(&mut self, job: u64) {
        self.txn.deliveries.jobs.remove(&job);
    }

    /// Sends the markers that are due. Returns whether there were any.
    pub(super) fn send_due_markers(&mut self, now: Now, out: &mut ShardOutputs) -> bool {
        if self.txn.deliveries.due.is_empty() {
            return false;
        }
        let view = self.view.clone().expect("coordinators come with a view");
        let mut by_node: BTreeMap<NodeId, Vec<(Parcel, Leader)>> = BTreeMap::new();
        let mut unled = Vec::new();
        for parcel in std::mem::take(&mut self.txn.deliveries.due) {
            if self.txn.deliveries.find(&parcel).is_none() {
                continue;
            }
            match leader(&view, &parcel.partition) {
                Ok(it) if it.node_id == view.node_id => self.send_own_marker(parcel, it, out),
                Ok(it) => by_node.entry(it.node_id).or_default().push((parcel, it)),
                Err(error) => unled.push((parcel, error)),
            }
        }
        for (to, mut parcels) in by_node {
            while !parcels.is_empty() {
                let later = parcels.split_off(parcels.len().min(MAX_PER_CALL));
                self.call_with_markers(to, std::mem::replace(&mut parcels, later), out);
            }
        }
        // The coordinator hears of these last, as it may cancel jobs.
        for (parcel, error) in unled {
            if error == ErrorCode::UnknownTopicOrPartition {
                self.end_delivery(now, &parcel, error, out);
            } else {
                let line = self.txn.deliveries.pause(now.mono, &parcel, error);
                out.warnings.extend(line);
            }
        }
        true
    }

    pub(super) fn markers_answered(
        &mut self,
        now: Now,
        number: i32,
        results: impl Iterator<Item = (Parcel, ErrorCode)>,
        out: &mut ShardOutputs,
    ) {
        for (parcel, result) in results {
            let state = self.txn.deliveries.find(&parcel).map(|(_, it)| it.state);
            if !matches!(state, Some(State::Sent { flight, .. }) if flight == number) {
                continue;
            }
            // A leader that does not know the topic may lack the newest metadata. This node's own says what is deleted.
            let is_final = matches!(
                result,
                ErrorCode::None
                    | ErrorCode::InvalidProducerEpoch
                    | ErrorCode::TransactionCoordinatorFenced
            );
            if is_final {
                self.end_delivery(now, &parcel, result, out);
            } else {
                let line = self.txn.deliveries.pause(now.mono, &parcel, result);
                out.warnings.extend(line);
            }
        }
    }

    fn send_own_marker(&mut self, parcel: Parcel, leader: Leader, out: &mut ShardOutputs) {
        let flight = self.txn.next_flight();
        let sent = self.txn.deliveries.depart(&parcel, leader, flight);
        let errand = |asker| Errand::Marker(asker, leader.partition, sent);
        let flight = (flight.1, Flight::Markers(vec![parcel]));
        self.send_errand(flight, leader.partition, errand, out);
    }

    fn call_with_markers(
        &mut self,
        to: NodeId,
        parcels: Vec<(Parcel, Leader)>,
        out: &mut ShardOutputs,
    ) {
        let flight = self.txn.next_flight();
        let markers = parcels.iter().map(|(parcel, leader)| {
            let sent = self.txn.deliveries.depart(parcel, *leader, flight);
            AddressedMarker {
                marker: sent.marker,
                dispatch: sent.dispatch,
                topics: vec![(&*parcel.partition.topic, vec![parcel.partition.index.0])],
            }
        });
        let frame = calls::markers_frame(flight.1, &markers.collect::<Vec<_>>());
        let parcels = parcels.into_iter().map(|(parcel, _)| parcel).collect();
        self.call((flight.1, Flight::Markers(parcels)), to, frame, out);
    }

    fn end_delivery(
        &mut self,
        now: Now,
        Parcel { job, partition }: &Parcel,
        result: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        let jobs = &mut self.txn.deliveries.jobs;
        let Some(Job { left, .. }) = jobs.get_mut(job) else {
            return;
        };
        assert!(left.remove(partition).is_some(), "a delivery ends once");
        if left.is_empty() {
            jobs.remove(job);
        }
        self.marker_done(now, *job, partition, result, out);
    }
}

/// UNKNOWN_TOPIC_OR_PARTITION says that the partition is deleted: a coordinator's metadata is at least as new as that with
/// which the partition has joined.
fn leader(view: &ClusterView, wanted: &TxnPartition) -> Result<Leader, ErrorCode> {
    if !view.is_current {
        return Err(ErrorCode::LeaderNotAvailable);
    }
    let topic = view.image.topic_by_name(&wanted.topic);
    let found = topic.and_then(|topic| Some((topic.id, topic.partition(wanted.index)?)));
    let (topic_id, state) = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(Leader {
        node_id: state.leader.ok_or(ErrorCode::LeaderNotAvailable)?,
        partition: TopicPartition {
            topic_id,
            partition: wanted.index,
        },
        epoch: state.leader_epoch,
    })
}
