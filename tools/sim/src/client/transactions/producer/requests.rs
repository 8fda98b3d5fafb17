//! The requests of a producer.

use chronik_model::batch::{BatchBuilder, BatchSpec, ProducerState};
use chronik_model::compression::Codec;
use chronik_model::{ProducerEpoch, ProducerId};
use chronik_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use chronik_protocol::messages::{
    self, AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProduceRequest, StrBytes, TransactionalId, TxnOffsetCommitRequest,
};

use super::Producer;
use crate::client::dice::{Dice, MS};
use crate::client::offsets::{Credentials, group_name};
use crate::client::script::{Api, Client, topic_name};
use crate::client::values::write_value;
use crate::clock::WALL_START_MS;
use crate::history::{Bookmark, Part, TxnTopic, Written};

impl Producer {
    pub(super) fn init_request(&self) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(self.timeout_ms)
            .with_producer_id(messages::ProducerId(self.id.0))
            .with_producer_epoch(self.id.1)
    }

    pub(super) fn add_request(&self, part: Part) -> AddPartitionsToTxnRequest {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(part.topic))
            .with_partitions(vec![part.index]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(messages::ProducerId(self.id.0))
            .with_v3_and_below_producer_epoch(self.id.1)
            .with_v3_and_below_topics(vec![topic])
    }

    pub(super) fn add_offsets_request(&self, bookmark: Bookmark) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(messages::ProducerId(self.id.0))
            .with_producer_epoch(self.id.1)
            .with_group_id(GroupId(group_name(bookmark.group)))
    }

    /// The metadata of the offset names the transaction.
    pub(super) fn offsets_request(
        &self,
        bookmark: Bookmark,
        who: &Credentials,
        offset: i64,
    ) -> TxnOffsetCommitRequest {
        let metadata = format!("{}.{}", self.txn.actor.0, self.txn.number);
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(bookmark.index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(StrBytes::from_string(metadata)));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(TxnTopic::Input))
            .with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(GroupId(group_name(bookmark.group)))
            .with_producer_id(messages::ProducerId(self.id.0))
            .with_producer_epoch(self.id.1)
            .with_generation_id(who.epoch)
            .with_member_id(StrBytes::from_string(who.member.clone()))
            .with_topics(vec![topic])
    }

    pub(super) fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(messages::ProducerId(self.id.0))
            .with_producer_epoch(self.id.1)
            .with_committed(commit)
    }

    /// The next batch for a partition, as a request.
    pub(super) fn batch(
        &mut self,
        client: &mut Client,
        part: Part,
        (_, version): Api,
    ) -> (ProduceRequest, Vec<Written>) {
        let count = client.dice.small(1, 3);
        let sequence = self.sequences.entry(part).or_default();
        let mut builder = BatchBuilder::new(BatchSpec {
            producer: Some(ProducerState {
                id: ProducerId(self.id.0),
                epoch: ProducerEpoch(self.id.1),
                base_sequence: *sequence,
            }),
            transactional: true,
            codec: client.dice.pick(&[Codec::None, Codec::None, Codec::Lz4]),
            ..BatchSpec::default()
        });
        *sequence += count;
        let wall_ms = WALL_START_MS + i64::try_from(client.now().0 / MS).unwrap_or(0);
        let records: Vec<_> = (0..count)
            .map(|_| self.record(&mut builder, (part, wall_ms), &mut client.dice))
            .collect();
        let mut data = PartitionProduceData::default();
        data.index = part.index;
        data.records = Some(builder.finish().expect("a small batch").into());
        let mut topic = TopicProduceData::default();
        topic.partition_data = vec![data];
        if version >= FIRST_BY_ID {
            topic.topic_id = messages::uuid(client.topic_id(part.topic));
        } else {
            topic.name = topic_name(part.topic);
        }
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(client.dice.pick(&[200, 30_000]))
            .with_topic_data(vec![topic]);
        (request, records)
    }

    fn record(
        &mut self,
        builder: &mut BatchBuilder,
        (part, wall_ms): (Part, i64),
        dice: &mut Dice,
    ) -> Written {
        let value = self.txn.value(self.records);
        self.records += 1;
        let is_shared = part.topic == TxnTopic::Compacted && dice.chance(80);
        let shared_key = is_shared.then(|| dice.pick(b"abc"));
        let (mut key, mut bytes) = (Vec::new(), Vec::new());
        match shared_key {
            Some(shared) => key.push(shared),
            None => write_value(value, 0, &mut key),
        }
        write_value(value, dice.pick(&[16, 16, 200]), &mut bytes);
        builder
            .append(wall_ms, Some(&key), Some(&bytes), &[])
            .expect("a small record");
        Written { value, shared_key }
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(StrBytes::from_string(self.name.clone()))
    }
}

/// First version of Produce that names topics by id.
const FIRST_BY_ID: i16 = 13;
