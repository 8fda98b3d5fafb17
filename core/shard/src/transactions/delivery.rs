//! The markers of a coordinator on their way to the partitions, wherever those are led.
//!
//! A marker is repeated until it is written or given up. Then the coordinator is told, once.
//!
//! Only the answer to the newest try counts. So the leader knows of that try before the transaction is complete, and refuses
//! earlier ones from then on.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_coordinator::{Markers, TxnPartition};
use chronik_messages::{Asker, CallKind, ClusterView, SentMarker, ShardCall};
use chronik_model::batch::{ControlKind, Marker};
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch, Mono, Now};
use chronik_protocol::calls;
use chronik_protocol::markers::{AddressedMarker, Dispatch};

use crate::calls::{Call, CallAnswer, Flight, Leader, Tries, Try};
use crate::{Shard, ShardOutputs};

/// The operator hears of a marker that has failed so often: about 15 s of trying.
const FAILURES_TO_TELL: u32 = 20;
/// Time between two such lines of a shard.
const TELL_EVERY_MS: i64 = 60_000;

/// The markers that the coordinators of one shard have to get written.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    jobs: BTreeMap<u64, Job>,
    pub(super) tries: Tries<(u64, TxnPartition)>,
    tell_at: Mono,
    is_stopped: bool,
}

/// The end of one transaction.
#[derive(Debug)]
struct Job {
    marker: Marker,
    /// The partitions that lack the marker.
    left: BTreeSet<TxnPartition>,
}

/// One try of the marker of a job, for one partition.
pub(crate) type Parcel = Try<(u64, TxnPartition)>;

struct MarkerCall(Parcel, Marker);

impl Call for MarkerCall {
    const KIND: CallKind = CallKind::Markers;

    fn shard_call(self, leader: Leader, asker: Asker, serial: u64) -> (ShardCall, Flight) {
        let (marker, dispatch) = (self.1, Some(dispatch(&leader, serial)));
        let shard_call =
            ShardCall::Marker(asker, leader.partition, SentMarker { marker, dispatch });
        (shard_call, Flight::Markers(vec![self.0]))
    }

    fn frame(markers: Vec<(Leader, Self)>, number: i32, serial: u64) -> (Bytes, Flight) {
        let addressed = markers.iter().map(|(leader, Self(parcel, marker))| {
            let TxnPartition { topic, index } = &parcel.key.1;
            AddressedMarker {
                marker: *marker,
                dispatch: Some(dispatch(leader, serial)),
                topics: vec![(&**topic, vec![index.0])],
            }
        });
        let frame = calls::markers_frame(number, &addressed.collect::<Vec<_>>());
        let parcels = markers.into_iter().map(|(_, Self(parcel, _))| parcel);
        (frame, Flight::Markers(parcels.collect()))
    }
}

impl Deliveries {
    /// Has the markers of a transaction written. They leave at the end of this step. `marker_done` follows once for each
    /// partition, unless the job is cancelled or the node stops.
    pub(crate) fn deliver(
        &mut self,
        job: u64,
        LeaderEpoch(coordinator_epoch): LeaderEpoch,
        markers: Markers,
    ) {
        if self.is_stopped || markers.partitions.is_empty() {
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
        let left: BTreeSet<_> = markers.partitions.into_iter().into_btree();
        for partition in &left {
            self.tries.begin((job, partition.clone()));
        }
        let known = self.jobs.insert(job, Job { marker, left });
        assert!(known.is_none(), "job {job} is given twice");
    }

    /// Nothing of a job is repeated or reported any more.
    pub(crate) fn cancel(&mut self, job: u64) {
        for partition in self.jobs.remove(&job).into_iter().flat_map(|it| it.left) {
            self.tries.end(&(job, partition));
        }
    }

    /// Cancels all jobs, and takes no more.
    pub(crate) fn stop(&mut self) {
        *self = Self::default();
        self.is_stopped = true;
    }

    pub(crate) const fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    pub(super) fn redirect(&mut self, view: &ClusterView) {
        let leader = |(_, partition): &(u64, _)| Some(leader(view, partition).ok()?.node_id);
        self.tries.redirect(leader);
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    fn job(&mut self, parcel: &Parcel) -> &mut Job {
        let job = self.jobs.get_mut(&parcel.key.0);
        job.expect("a try that counts has its job")
    }

    fn end(&mut self, parcel: &Parcel) {
        self.tries.end(&parcel.key);
        let Job { left, .. } = self.job(parcel);
        assert!(left.remove(&parcel.key.1), "a delivery ends once");
        if left.is_empty() {
            self.jobs.remove(&parcel.key.0);
        }
    }

    /// Lets a marker rest. Returns a line for the operator if it has failed for long.
    fn pause(&mut self, now: Mono, parcel: &Parcel, error: ErrorCode) -> Option<String> {
        if self.tries.pause(now, parcel) < FAILURES_TO_TELL || now < self.tell_at {
            return None;
        }
        self.tell_at = now.plus_ms(TELL_EVERY_MS);
        let (marker, TxnPartition { topic, index }) = (self.job(parcel).marker, &parcel.key.1);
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
    /// Sends the markers that are due. Returns whether there were any.
    pub(super) fn send_due_markers(&mut self, now: Now, out: &mut ShardOutputs) -> bool {
        let deliveries = &mut self.txn.deliveries;
        if !deliveries.tries.are_due() {
            return false;
        }
        let view = self.replicas.view();
        let (mut markers, mut unled) = (Vec::new(), Vec::new());
        for parcel in deliveries.tries.take_due() {
            match leader(view, &parcel.key.1) {
                Ok(leader) => {
                    deliveries.tries.note_sent(&parcel, leader.node_id);
                    let marker = deliveries.job(&parcel).marker;
                    markers.push((leader, MarkerCall(parcel, marker)));
                }
                Err(error) => unled.push((parcel, error)),
            }
        }
        self.calls.send(view.node_id, markers, out);
        // The coordinator hears of these last, as it may cancel jobs.
        for (parcel, error) in unled {
            let is_final = error == ErrorCode::UnknownTopicOrPartition;
            self.end_try(now, &parcel, error, is_final, out);
        }
        true
    }

    pub(super) fn markers_answered(
        &mut self,
        now: Now,
        results: impl Iterator<Item = (Parcel, ErrorCode)>,
        out: &mut ShardOutputs,
    ) {
        for (parcel, result) in results {
            // A leader that does not know the topic may lack the newest metadata. This node's own says what is deleted.
            let is_final = matches!(
                result,
                ErrorCode::None
                    | ErrorCode::InvalidProducerEpoch
                    | ErrorCode::TransactionCoordinatorFenced
            );
            self.end_try(now, &parcel, result, is_final, out);
        }
    }

    fn end_try(
        &mut self,
        now: Now,
        parcel: &Parcel,
        result: ErrorCode,
        is_final: bool,
        out: &mut ShardOutputs,
    ) {
        let deliveries = &mut self.txn.deliveries;
        if !deliveries.tries.counts(parcel) {
            return;
        }
        if !is_final {
            return out
                .warnings
                .extend(deliveries.pause(now.mono, parcel, result));
        }
        deliveries.end(parcel);
        let (job, partition) = &parcel.key;
        self.coordinate(out)
            .marker_done(now, *job, partition, result);
    }
}

const fn dispatch(leader: &Leader, number: u64) -> Dispatch {
    Dispatch {
        leader_epoch: leader.epoch,
        number,
    }
}

/// One code for each of `count` markers.
pub(super) fn results(answer: CallAnswer<'_>, count: usize) -> Vec<ErrorCode> {
    match answer {
        CallAnswer::ShardCall(answer) => vec![answer.marker_result(); count],
        CallAnswer::Frame(frame) => calls::marker_results(frame, count),
    }
}

/// UNKNOWN_TOPIC_OR_PARTITION says that the partition is deleted: a coordinator's metadata is at least as new as that with
/// which the partition has joined.
fn leader(view: &ClusterView, wanted: &TxnPartition) -> Result<Leader, ErrorCode> {
    if !view.is_current {
        return Err(ErrorCode::LeaderNotAvailable);
    }
    let topic = view.image.topic_by_name(&wanted.topic);
    Leader::of(
        topic.ok_or(ErrorCode::UnknownTopicOrPartition)?,
        wanted.index,
    )
}
