//! Offsets of partitions, from their leaders.

use std::collections::BTreeMap;

use chronik_client_core::calls::{self, ByPartition, Partition, PartitionName, ReadLimit};
use chronik_client_core::{Call, Target};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicName};

use crate::args::Isolation;
use crate::client::Client;
use crate::error::{ClientError, ClientResult};

/// A place in a log, which its leader turns into an offset.
#[derive(Debug, Clone, Copy)]
pub struct LogMark {
    /// A time in ms, or [`calls::LATEST`] or [`calls::EARLIEST`].
    pub timestamp: i64,
    /// Under `read_committed`, the log ends at its last stable offset.
    pub isolation: Isolation,
}

/// The offsets that a leader has told, and the error codes of the other partitions that it has answered for.
pub type ListedOffsets = Vec<(PartitionIndex, Result<Offset, i16>)>;

impl LogMark {
    /// The mark for a reader of committed records.
    #[must_use]
    pub const fn committed(timestamp: i64) -> Self {
        Self {
            timestamp,
            isolation: Isolation::ReadCommitted,
        }
    }

    /// The mark for a reader of all records.
    #[must_use]
    pub const fn uncommitted(timestamp: i64) -> Self {
        Self {
            timestamp,
            isolation: Isolation::ReadUncommitted,
        }
    }

    /// The call for partitions of one leader.
    pub fn call(
        self,
        partitions: impl Iterator<Item = PartitionName>,
    ) -> impl Call<Answer = ByPartition<Offset>> {
        let limit = match self.isolation {
            Isolation::ReadCommitted => ReadLimit::LastStable,
            Isolation::ReadUncommitted => ReadLimit::HighWatermark,
        };
        let asked = Vec::from_iter(partitions.map(|it| (it, LeaderEpoch::NONE)));
        calls::list_offsets(&asked, self.timestamp, limit)
    }

    /// Asks one leader, once.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn ask(
        self,
        client: &mut Client,
        leader: Target,
        topic: &TopicName,
        indexes: &[PartitionIndex],
    ) -> ClientResult<ListedOffsets> {
        let asked = indexes.iter().map(|index| (topic.clone(), *index));
        let told = client.call(leader, &self.call(asked))?.into_iter();
        Ok(told.map(|((_, index), offset)| (index, offset)).collect())
    }
}

/// The offset for a time in ms, or for [`calls::LATEST`] or [`calls::EARLIEST`]; -1 where no record is that young.
///
/// # Errors
/// Those of [`Client::leader`] and [`Client::call`].
pub fn list_offset(
    client: &mut Client,
    topic: &TopicName,
    index: PartitionIndex,
    timestamp: i64,
) -> ClientResult<Offset> {
    list_offset_as(client, topic, index, timestamp, Isolation::ReadUncommitted)
}

/// The same for a reader of this isolation level. Under `read_committed`, [`calls::LATEST`] is the last stable offset.
///
/// # Errors
/// As [`list_offset`].
pub fn list_offset_as(
    client: &mut Client,
    topic: &TopicName,
    index: PartitionIndex,
    timestamp: i64,
    isolation: Isolation,
) -> ClientResult<Offset> {
    let mark = LogMark {
        timestamp,
        isolation,
    };
    let what = &format!("find the offsets of {topic} [{}]", index.0);
    // Asking twice does no harm.
    client.ask_leader(topic, index, ClientError::is_nobody, |client, leader| {
        let told = mark.ask(client, leader, topic, &[index])?.pop();
        let told = told.map_or_else(|| Err(ErrorCode::UnknownServerError.code()), |it| it.1);
        told.map_err(|code| ClientError::refused(what, code, None))
    })
}

/// [`list_offset`] for many partitions, with one request to each leader and no second attempt. A partition without an
/// answer is left out.
pub fn offsets_at_once(
    client: &mut Client,
    topic: &TopicName,
    partitions: &[Partition],
    timestamp: i64,
) -> BTreeMap<PartitionIndex, Offset> {
    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = partition.leader {
            by_leader.entry(leader).or_default().push(partition.index);
        }
    }
    let mut found = BTreeMap::new();
    for (leader, indexes) in by_leader {
        let mark = LogMark::uncommitted(timestamp);
        let told = mark.ask(client, Target::Broker(leader), topic, &indexes);
        let told = told.into_iter().flatten();
        found.extend(told.filter_map(|(index, offset)| Some((index, offset.ok()?))));
    }
    found
}
