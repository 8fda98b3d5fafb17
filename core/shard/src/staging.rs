//! The shard's part in staging: a leader pushes stubs to the followers that have the records, and those join them (rule Z5).
//!
//! Neither waits for the bucket. A follower that lacks records leaves the stream, and its Fetch brings whole batches.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_messages::ClusterView;
use chronik_model::batch::{HEADER_BYTES, batches};
use chronik_model::staging::{DirectCause, RackBytes, Staged};
use chronik_model::{Mono, NodeId, Offset};
use chronik_protocol::fetch::replica::ReplicaRecords;
use chronik_protocol::staging::{Stub, join_stubs};

use super::replicas::Replicas;

/// The newest staged batches of a partition in one leader epoch, each with its base offset, in their order.
#[derive(Debug, Default)]
pub(super) struct References(VecDeque<(Offset, Staged)>);

impl References {
    /// A batch was appended. All replicas in sync have what is below `high_watermark`.
    pub(super) fn add(&mut self, now: Mono, high_watermark: Offset, batch: (Offset, Staged)) {
        let is_over =
            |(base, it): &mut (Offset, Staged)| *base < high_watermark || !it.is_usable(now);
        while self.0.pop_front_if(is_over).is_some() {}
        self.0.push_back(batch);
    }

    /// What a follower is sent for these pieces of the log, each of which has whole batches.
    #[inline]
    pub(super) fn for_follower(
        &self,
        now: Mono,
        node_id: NodeId,
        pieces: Vec<Bytes>,
    ) -> Vec<Bytes> {
        if self.0.back().is_none_or(|(_, it)| !it.is_usable(now)) {
            return pieces;
        }
        let mut sent = Vec::with_capacity(pieces.len());
        for piece in &pieces {
            for batch in batches(piece) {
                let batch = batch.expect("the tail has whole batches");
                let bytes = piece.slice_ref(batch.bytes());
                let staged = self.find(batch.header().base_offset());
                sent.push(match staged.filter(|it| it.is_at(now, node_id)) {
                    Some(staged) => stub(staged, &bytes),
                    None => bytes,
                });
            }
        }
        sent
    }

    fn find(&self, base_offset: Offset) -> Option<&Staged> {
        let place = self.0.binary_search_by_key(&base_offset, |it| it.0).ok()?;
        self.0.get(place).map(|it| &it.1)
    }
}

fn stub(staged: &Staged, batch: &Bytes) -> Bytes {
    let stub = Stub {
        reference: staged.reference,
        holders: Vec::new(),
        batch: batch.slice(..HEADER_BYTES),
    };
    stub.encode()
}

impl Replicas {
    /// Counts the entries of a push, and gives their stubs the records that this node has.
    #[inline]
    pub(super) fn join_pushed(&mut self, leader: NodeId, entries: &mut [ReplicaRecords]) {
        let has_records = self.store.memory().node().staging() > 0;
        let is_far = self.is_in_other_rack(leader);
        for entry in entries.iter_mut().filter(|_| has_records || is_far) {
            let (partition, sent_bytes) = (entry.partition, entry.records.len());
            let loaded = self.store.memory().node().loaded();
            let join = || join_stubs(&entry.records, |it| loaded.take(it, partition));
            if let Some(joined) = has_records.then(join).flatten() {
                entry.records = joined;
            }
            if is_far {
                let saved_bytes = entry.records.len().saturating_sub(sent_bytes);
                self.count_rack_bytes(partition.topic_id, RackBytes::Replicated, sent_bytes as u64);
                self.count_rack_bytes(partition.topic_id, RackBytes::Staged, saved_bytes as u64);
            }
        }
    }

    /// The producers of a topic that the `next` view no longer stages come back from their entry nodes.
    pub(super) fn end_staging(&mut self, now: Mono, next: &ClusterView) {
        let Some(view) = self.try_view().filter(|it| it.stages()).cloned() else {
            return;
        };
        let ended = view.staged.iter().filter(|id| !next.is_staged(**id));
        let topics = ended.filter_map(|id| view.image.topic(*id));
        for partition in topics.flat_map(|it| it.identities()) {
            if let Some(slot) = self.led_slot(partition) {
                self.led_mut(slot).take_over(now);
            }
        }
    }

    /// Counts the answer to a Fetch of this follower.
    pub(super) fn count_fetched(&mut self, leader: NodeId, entries: &[ReplicaRecords]) {
        if !self.is_in_other_rack(leader) {
            return;
        }
        for entry in entries {
            let (topic_id, bytes) = (entry.partition.topic_id, entry.records.len() as u64);
            self.count_rack_bytes(topic_id, RackBytes::Replicated, bytes);
            if self.view().is_staged(topic_id) {
                self.count_rack_bytes(topic_id, RackBytes::Direct(DirectCause::CatchUp), bytes);
            }
        }
    }

    #[inline]
    fn is_in_other_rack(&self, node_id: NodeId) -> bool {
        self.try_view()
            .is_some_and(|it| it.is_in_other_rack(node_id))
    }
}

#[cfg(test)]
mod tests;
