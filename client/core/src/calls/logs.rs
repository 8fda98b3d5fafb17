//! What the leader of partitions answers: records, offsets, and the ends of leader epochs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::batch::Aborted;
use chronik_model::codec::field::Field;
use chronik_model::gap::{GAPS_TAG, Gap};
use chronik_model::{IntoBTree, LeaderEpoch, Offset, ProducerId, TopicId};
pub use chronik_protocol::fetch::IsolationLevel;
use chronik_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use chronik_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
pub use chronik_protocol::messages::produce_response::PartitionProduceResponse;
use chronik_protocol::messages::{
    self, BrokerId, DeleteRecordsRequest, FetchRequest, FetchResponse, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::{ByPartition, PartitionName, by_partition, by_topic, unless, wire_name};
use crate::TypedCall;

/// As a time of [`list_offsets`]: the end of the log.
pub const LATEST: i64 = -1;
/// As a time of [`list_offsets`]: the log start offset.
pub const EARLIEST: i64 = -2;
/// As `acks` of [`produce`]: the whole ISR.
pub const ACKS_ALL: i16 = -1;

/// What holds for all partitions of a Fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchOptions {
    /// Whether it stops at an open transaction, and is told of aborted ones.
    pub isolation: IsolationLevel,
    /// Of records, to wait for.
    pub min_bytes: i32,
    /// Of records. A first batch that is larger comes whole.
    pub max_bytes: i32,
    /// How long the leader waits for `min_bytes`.
    pub wait: Duration,
}

/// What a Fetch asks of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchPosition {
    /// The partition.
    pub key: PartitionName,
    /// The id of its topic; zero to ask by name.
    pub id: TopicId,
    /// The leader epoch that the leader must have, or [`LeaderEpoch::NONE`].
    pub epoch: LeaderEpoch,
    /// The first batch holds it, or comes next.
    pub offset: Offset,
    /// Of its records.
    pub max_bytes: i32,
}

/// The answer to a Fetch.
#[derive(Debug)]
pub struct FetchAnswer {
    /// Of the whole request; 0 for none.
    pub error_code: i16,
    /// A quota holds the next request for this long.
    pub throttle_ms: i32,
    /// 0 without a session.
    pub session_id: i32,
    /// A client above its quota gets none.
    pub partitions: ByPartition<FetchedRecords>,
}

/// One partition of a [`FetchAnswer`].
#[derive(Debug, Clone, Default)]
pub struct FetchedRecords {
    /// The log start; -1 from old brokers.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// Where the first open transaction begins; without one, the high watermark.
    pub last_stable: Offset,
    /// Batches as they are stored. The last may be cut off.
    pub records: Bytes,
    /// See [`aborted_in`].
    pub aborted: Vec<Aborted>,
}

/// One partition of the answer to [`describe_offsets`].
#[derive(Debug, Clone)]
pub struct ListedOffset {
    /// -1 where no record is as late.
    pub offset: Offset,
    /// Of its record, if it was sought by time; otherwise -1.
    pub timestamp_ms: i64,
    /// Those that a loss has left in the partition. Only Chronik tells of any.
    pub gaps: Vec<Gap>,
}

/// Where a log ends for [`list_offsets`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadLimit {
    /// As for a `read_committed` consumer.
    LastStable,
    /// As for a `read_uncommitted` consumer.
    HighWatermark,
    /// Kafka tells the end of the leader's log. Others may tell the high watermark.
    LogEnd,
}

impl FetchOptions {
    /// A `read_uncommitted` Fetch that waits for nothing.
    #[must_use]
    pub const fn up_to(max_bytes: i32) -> Self {
        Self {
            isolation: IsolationLevel::ReadUncommitted,
            min_bytes: 1,
            max_bytes,
            wait: Duration::ZERO,
        }
    }
}

impl FetchPosition {
    /// By name, and in any leader epoch.
    #[must_use]
    pub const fn new(key: PartitionName, offset: Offset, max_bytes: i32) -> Self {
        Self {
            key,
            id: TopicId::ZERO,
            epoch: LeaderEpoch::NONE,
            offset,
            max_bytes,
        }
    }
}

/// A Fetch without a session. The leader fills its answer in the order of the positions.
pub fn fetch(
    options: FetchOptions,
    positions: &[FetchPosition],
) -> TypedCall<FetchRequest, FetchAnswer> {
    fetch_naming(options, positions, &Vec::from_iter(positions))
}

/// A Fetch for `all` whose request has only the `named` ones, as in a session.
pub(crate) fn fetch_naming(
    options: FetchOptions,
    all: &[FetchPosition],
    named: &[&FetchPosition],
) -> TypedCall<FetchRequest, FetchAnswer> {
    let partition = |it: &&FetchPosition| {
        FetchPartition::default()
            .with_partition(it.key.1.0)
            .with_current_leader_epoch(it.epoch.0)
            .with_fetch_offset(it.offset.0)
            .with_partition_max_bytes(it.max_bytes)
    };
    let topics = named.chunk_by(|a, b| a.key.0 == b.key.0).map(|same| {
        FetchTopic::default()
            .with_topic(wire_name(&same[0].key.0))
            .with_topic_id(messages::uuid(same[0].id))
            .with_partitions(same.iter().map(partition).collect())
    });
    let request = FetchRequest::default()
        .with_isolation_level((options.isolation == IsolationLevel::ReadCommitted).into())
        .with_min_bytes(options.min_bytes)
        .with_max_bytes(options.max_bytes)
        .with_max_wait_ms(options.wait.as_millis().try_into().unwrap_or(i32::MAX))
        .with_topics(topics.collect());
    // With topic ids, a topic that was deleted and created again can not be taken for the old one.
    let has_ids = !all.is_empty() && all.iter().all(|it| it.id != TopicId::ZERO);
    let topics = all.chunk_by(|a, b| a.id == b.id).filter(|_| has_ids);
    let names: BTreeMap<_, _> = topics
        .map(|it| (it[0].id, it[0].key.0.clone()))
        .into_btree();
    let mut call = TypedCall::new(request, move |response: FetchResponse| {
        let topics = response.responses.into_iter().map(|it| {
            let by_id = names.get(&messages::topic_id(it.topic_id));
            (by_id.map_or(it.topic, wire_name), it.partitions)
        });
        FetchAnswer {
            error_code: response.error_code,
            throttle_ms: response.throttle_time_ms,
            session_id: response.session_id,
            partitions: by_partition(topics, fetched),
        }
    });
    if has_ids {
        call.versions.max = NEWEST_FETCH_BY_ID;
    }
    call
}

/// The aborted transactions among the batches of a partition. Only a `read_committed` Fetch is told of any.
#[must_use]
pub fn aborted_in(data: &PartitionData) -> Vec<Aborted> {
    let listed = data.aborted_transactions.iter().flatten();
    let aborted = listed.map(|it| Aborted {
        producer_id: ProducerId(it.producer_id.0),
        first_offset: Offset(it.first_offset),
    });
    aborted.collect()
}

/// Appends one batch to each partition. `acks` is Kafka's setting, and the leader waits up to `timeout_ms` for them.
pub fn produce(
    batches: &[(PartitionName, Bytes)],
    acks: i16,
    timeout_ms: i32,
) -> TypedCall<ProduceRequest, BTreeMap<PartitionName, PartitionProduceResponse>> {
    let partitions = batches.iter().map(|((topic, index), batch)| {
        let partition = PartitionProduceData::default().with_index(index.0);
        (topic.as_str(), partition.with_records(Some(batch.clone())))
    });
    let topics = by_topic(partitions, |name, all| {
        TopicProduceData::default()
            .with_name(name)
            .with_partition_data(all)
    });
    let request = ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(topics);
    TypedCall::new(request, |response| {
        let topics = response.responses.into_iter();
        let topics = topics.map(|it| (it.name, it.partition_responses));
        by_partition(topics, |it| (it.index, it))
    })
}

/// The offsets for a time in ms, [`EARLIEST`] or [`LATEST`]; -1 where no record is as late. Each partition comes with the epoch
/// that its leader must have, or [`LeaderEpoch::NONE`].
pub fn list_offsets(
    partitions: &[(PartitionName, LeaderEpoch)],
    timestamp: i64,
    limit: ReadLimit,
) -> TypedCall<ListOffsetsRequest, ByPartition<Offset>> {
    offsets_call(partitions, timestamp, limit, |it| Offset(it.offset))
}

/// [`list_offsets`] with all that the leader tells.
pub fn describe_offsets(
    partitions: &[(PartitionName, LeaderEpoch)],
    timestamp: i64,
    limit: ReadLimit,
) -> TypedCall<ListOffsetsRequest, ByPartition<ListedOffset>> {
    offsets_call(partitions, timestamp, limit, |it| {
        let tagged = it.unknown_tagged_fields.get(&GAPS_TAG);
        ListedOffset {
            offset: Offset(it.offset),
            timestamp_ms: it.timestamp,
            gaps: (tagged.and_then(|it| <Vec<Gap> as Field>::decode(it).ok())).unwrap_or_default(),
        }
    })
}

fn offsets_call<T: 'static>(
    partitions: &[(PartitionName, LeaderEpoch)],
    timestamp: i64,
    limit: ReadLimit,
    read: fn(&ListOffsetsPartitionResponse) -> T,
) -> TypedCall<ListOffsetsRequest, ByPartition<T>> {
    let partitions = partitions.iter().map(|((topic, index), epoch)| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(index.0)
            .with_current_leader_epoch(epoch.0);
        (topic.as_str(), partition.with_timestamp(timestamp))
    });
    let topics = by_topic(partitions, |name, all| {
        ListOffsetsTopic::default()
            .with_name(name)
            .with_partitions(all)
    });
    let (replica, isolation) = match limit {
        ReadLimit::LastStable => (CONSUMER, 1),
        ReadLimit::HighWatermark => (CONSUMER, 0),
        ReadLimit::LogEnd => (DEBUGGER, 0),
    };
    let request = ListOffsetsRequest::default()
        .with_replica_id(replica)
        .with_isolation_level(isolation)
        .with_topics(topics);
    TypedCall::new(request, move |response| {
        let topics = response.topics.into_iter();
        by_partition(topics.map(|it| (it.name, it.partitions)), |it| {
            (it.partition_index, unless(it.error_code, read(&it)))
        })
    })
}

/// The highest epoch of each log up to a given one, and where it ends. Both are -1 if the leader can not say. Each partition comes
/// with the epoch that its leader must have, and then the one that is asked about.
pub fn epoch_ends(
    partitions: &[(PartitionName, LeaderEpoch, LeaderEpoch)],
) -> TypedCall<OffsetForLeaderEpochRequest, ByPartition<(LeaderEpoch, Offset)>> {
    let partitions = partitions.iter().map(|((topic, index), current, asked)| {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(index.0)
            .with_current_leader_epoch(current.0);
        (topic.as_str(), partition.with_leader_epoch(asked.0))
    });
    let topics = by_topic(partitions, |name, all| {
        OffsetForLeaderTopic::default()
            .with_topic(name)
            .with_partitions(all)
    });
    let request = OffsetForLeaderEpochRequest::default().with_replica_id(CONSUMER);
    TypedCall::new(request.with_topics(topics), |response| {
        let topics = response.topics.into_iter();
        by_partition(topics.map(|it| (it.topic, it.partitions)), |it| {
            let end = (LeaderEpoch(it.leader_epoch), Offset(it.end_offset));
            (it.partition, unless(it.error_code, end))
        })
    })
}

/// Raises the log start of each partition to its offset. The leader waits up to `timeout_ms` for its followers.
pub fn delete_records(
    starts: &[(PartitionName, Offset)],
    timeout_ms: i32,
) -> TypedCall<DeleteRecordsRequest, ByPartition<()>> {
    let partitions = starts.iter().map(|((topic, index), start)| {
        let partition = DeleteRecordsPartition::default().with_partition_index(index.0);
        (topic.as_str(), partition.with_offset(start.0))
    });
    let topics = by_topic(partitions, |name, all| {
        DeleteRecordsTopic::default()
            .with_name(name)
            .with_partitions(all)
    });
    let request = DeleteRecordsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(timeout_ms);
    TypedCall::new(request, |response| {
        let topics = response.topics.into_iter();
        by_partition(topics.map(|it| (it.name, it.partitions)), |it| {
            (it.partition_index, unless(it.error_code, ()))
        })
    })
}

fn fetched(data: PartitionData) -> (i32, Result<FetchedRecords, i16>) {
    let records = FetchedRecords {
        start: Offset(data.log_start_offset),
        end: Offset(data.high_watermark),
        last_stable: Offset(data.last_stable_offset),
        aborted: aborted_in(&data),
        records: data.records.unwrap_or_default(),
    };
    (data.partition_index, unless(data.error_code, records))
}

/// Kafka's replica ids for clients. The second is told the log end.
const CONSUMER: BrokerId = BrokerId(-1);
const DEBUGGER: BrokerId = BrokerId(-2);
const NEWEST_FETCH_BY_ID: i16 = 16;
