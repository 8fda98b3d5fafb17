//! Batches of partitions, from their leaders.

use std::time::Duration;

use bytes::Bytes;
use chronik_client_core::Target;
use chronik_client_core::calls::{self, FetchOptions, FetchPosition, FetchedRecords};
use chronik_model::batch::Aborted;
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};

use crate::args::Isolation;
use crate::client::Client;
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
        let options = FetchOptions {
            isolation: self.isolation.into(),
            wait: self.wait,
            ..FetchOptions::up_to(FETCH_MAX_BYTES)
        };
        let position =
            |&(index, at)| FetchPosition::new((topic.clone(), index), at, self.max_bytes);
        let positions: Vec<_> = from.iter().map(position).collect();
        let mut answer = client.call(leader, &calls::fetch(options, &positions))?;
        if let Some((first, _)) = from.first()
            && answer.error_code != ErrorCode::None.code()
        {
            return Ok(vec![(*first, Fetched::Refused(answer.error_code))]);
        }
        let answered = (positions.iter()).filter_map(|it| answer.partitions.remove_entry(&it.key));
        Ok(answered.map(|(key, it)| (key.1, fetched(it))).collect())
    }
}

fn fetched(answer: Result<FetchedRecords, i16>) -> Fetched {
    match answer {
        Ok(it) => Fetched::Batches {
            bytes: it.records,
            aborted: it.aborted,
            stable_end: it.last_stable,
        },
        Err(code) if code == ErrorCode::OffsetOutOfRange.code() => Fetched::OutOfRange,
        Err(code) => Fetched::Refused(code),
    }
}

const FETCH_MAX_BYTES: i32 = 16 << 20;
