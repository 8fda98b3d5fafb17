//! Batches of partitions, from their leaders.

use std::time::Duration;

use bytes::Bytes;
use chronik_model::batch::Aborted;
use chronik_model::{ErrorCode, Offset, PartitionIndex, ProducerId, TopicName};
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::{BrokerId, FetchRequest};

use crate::args::Isolation;
use crate::client::{Client, Target, wire_name};
use crate::error::ClientResult;

/// How partitions are read. It asks once: how long to wait for another leader is its caller's choice.
#[derive(Debug, Clone, Copy)]
pub struct Reader {
    /// Whether it stops at an open transaction, and is told of aborted ones.
    pub isolation: Isolation,
    /// Of one partition in one answer. A first batch that is larger comes whole.
    pub max_bytes: i32,
    /// How long the leader waits for a record to arrive.
    pub wait: Duration,
}

/// What a leader has answered for one partition.
#[derive(Debug)]
pub enum Fetched {
    /// There may be none, and the last may be cut off.
    Batches {
        /// As they are stored.
        bytes: Bytes,
        /// The transactions among them that were aborted.
        aborted: Vec<Aborted>,
        /// Where the first open transaction begins; without one, the high watermark.
        stable_end: Offset,
    },
    /// The partition does not have the offset.
    OutOfRange,
    /// Any other error code.
    Refused(i16),
}

impl Reader {
    /// Reads one partition from an offset. `None` if the leader leaves it out, as it does for a client above its quota.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn read(
        self,
        client: &mut Client,
        leader: Target,
        topic: &TopicName,
        from: (PartitionIndex, Offset),
    ) -> ClientResult<Option<Fetched>> {
        let mut all = self.read_all(client, leader, topic, &[from])?;
        Ok(all.pop().map(|(_, fetched)| fetched))
    }

    /// Reads partitions of one leader, each from its offset. A refusal of the whole request is that of the first.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn read_all(
        self,
        client: &mut Client,
        leader: Target,
        topic: &TopicName,
        from: &[(PartitionIndex, Offset)],
    ) -> ClientResult<Vec<(PartitionIndex, Fetched)>> {
        let partitions = from.iter().map(|(index, offset)| {
            FetchPartition::default()
                .with_partition(index.0)
                .with_fetch_offset(offset.0)
                .with_partition_max_bytes(self.max_bytes)
        });
        let topic = FetchTopic::default()
            .with_topic(wire_name(topic))
            .with_partitions(partitions.collect());
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(i32::try_from(self.wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(FETCH_MAX_BYTES)
            .with_isolation_level(self.isolation.code())
            .with_session_epoch(NO_SESSION)
            .with_topics(vec![topic]);
        let answer = client.call(leader, &request)?;
        if let Some((first, _)) = from.first()
            && answer.error_code != ErrorCode::None.code()
        {
            return Ok(vec![(*first, Fetched::Refused(answer.error_code))]);
        }
        let answered = answer.responses.into_iter().flat_map(|it| it.partitions);
        Ok(answered
            .map(|it| (PartitionIndex(it.partition_index), fetched(it)))
            .collect())
    }
}

fn fetched(data: PartitionData) -> Fetched {
    match ErrorCode::from_code(data.error_code) {
        Some(ErrorCode::None) => Fetched::Batches {
            aborted: aborted_in(&data),
            stable_end: Offset(data.last_stable_offset),
            bytes: data.records.unwrap_or_default(),
        },
        Some(ErrorCode::OffsetOutOfRange) => Fetched::OutOfRange,
        Some(_) | None => Fetched::Refused(data.error_code),
    }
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

/// Fetch without a session (KIP-227): every request names its partitions.
const NO_SESSION: i32 = -1;

const FETCH_MAX_BYTES: i32 = 16 << 20;
