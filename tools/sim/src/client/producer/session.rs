//! What every producer keeps: its id, epoch and sequences, and the requests that carry them.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec, ProducerState};
use chronik_model::compression::Codec;
use chronik_model::{ProducerEpoch, ProducerId};
use chronik_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use chronik_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use chronik_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TransactionalId, TxnOffsetCommitRequest,
};

use crate::client::catalog::Partition;
use crate::client::group::Member;
use crate::client::requests;

/// A producer as brokers know it. The default has no id of either kind.
#[derive(Debug, Default)]
pub(crate) struct ProducerSession {
    pub(crate) transactional_id: Option<TransactionalId>,
    /// Producer id and epoch.
    pub(crate) id: Option<(i64, i16)>,
    /// That of the next batch.
    pub(crate) sequences: BTreeMap<Partition, i32>,
}

impl ProducerSession {
    pub(crate) fn transactional(name: &str) -> Self {
        Self {
            transactional_id: Some(TransactionalId(name.to_owned().into())),
            ..Self::default()
        }
    }

    /// Goes on under this id and epoch, with sequences from 0.
    pub(crate) fn begin(&mut self, id: i64, epoch: i16) {
        self.id = Some((id, epoch));
        self.sequences.clear();
    }

    /// Id and epoch as requests have them.
    pub(crate) fn wire_id(&self) -> (i64, i16) {
        self.id.unwrap_or((-1, -1))
    }

    /// Takes the sequences for a batch of so many records. `None` without a producer id.
    pub(crate) fn reserve(&mut self, partition: Partition, records: i32) -> Option<ProducerState> {
        let (id, epoch) = self.id?;
        let next = self.sequences.entry(partition).or_default();
        *next += records;
        Some(ProducerState {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence: *next - records,
        })
    }

    /// Begins such a batch.
    pub(crate) fn batch(
        &mut self,
        partition: Partition,
        records: i32,
        codec: Codec,
    ) -> BatchBuilder {
        BatchBuilder::new(BatchSpec {
            producer: self.reserve(partition, records),
            transactional: self.transactional_id.is_some(),
            codec,
            ..BatchSpec::default()
        })
    }

    /// With a producer id it asks for the next epoch, which needs version 3.
    pub(crate) fn init(&self, timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.wire_id().0.into())
            .with_producer_epoch(self.wire_id().1)
    }

    pub(crate) fn produce(&self, to: Partition, batch: Bytes, timeout_ms: i32) -> ProduceRequest {
        requests::produce(vec![(to, batch)], timeout_ms)
            .with_transactional_id(self.transactional_id.clone())
    }

    pub(crate) fn add_partition(&self, partition: Partition) -> AddPartitionsToTxnRequest {
        let topic = AddPartitionsToTxnTopic::default().with_name(partition.name());
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name())
            .with_v3_and_below_producer_id(self.wire_id().0.into())
            .with_v3_and_below_producer_epoch(self.wire_id().1)
            .with_v3_and_below_topics(vec![topic.with_partitions(vec![partition.index])])
    }

    pub(crate) fn add_offsets(&self, member: &Member) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.name())
            .with_producer_id(self.wire_id().0.into())
            .with_producer_epoch(self.wire_id().1)
            .with_group_id(member.group.clone())
    }

    pub(crate) fn commit_offset(
        &self,
        member: &Member,
        partition: Partition,
        offset: i64,
        metadata: String,
    ) -> TxnOffsetCommitRequest {
        let part = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition.index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(metadata.into()));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(partition.name());
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name())
            .with_group_id(member.group.clone())
            .with_producer_id(self.wire_id().0.into())
            .with_producer_epoch(self.wire_id().1)
            .with_generation_id(member.epoch)
            .with_member_id(member.id.clone())
            .with_topics(vec![topic.with_partitions(vec![part])])
    }

    pub(crate) fn end(&self, commits: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.name())
            .with_producer_id(self.wire_id().0.into())
            .with_producer_epoch(self.wire_id().1)
            .with_committed(commits)
    }

    fn name(&self) -> TransactionalId {
        self.transactional_id.clone().expect("it is transactional")
    }
}
