//! Offsets of partitions, from their leaders.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use chronik_client_core::calls::{self, ByPartition, PartitionName, ReadLimit};
use chronik_client_core::{Call, Target};
use chronik_model::{Offset, PartitionIndex, TopicName};

use crate::args::Isolation;
use crate::client::Client;
use crate::error::{ClientError, ClientResult};
use crate::leaders::Unanswered;

/// A place in a log, which its leader turns into an offset.
#[derive(Debug, Clone, Copy)]
pub struct LogMark {
    /// A time in ms, or [`calls::LATEST`] or [`calls::EARLIEST`].
    pub timestamp: i64,
    /// Under `read_committed`, the log ends at its last stable offset.
    pub isolation: Isolation,
}

/// The offsets of some partitions, for a command that goes through them one by one. The first question about a time is asked
/// for all of them.
#[derive(Debug)]
pub struct KnownOffsets {
    partitions: Vec<PartitionName>,
    isolation: Isolation,
    by_time: BTreeMap<i64, BTreeMap<PartitionName, Offset>>,
}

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

    /// The call for partitions of one leader. It names the epochs that the client knows, so a leader that still has a deleted
    /// topic of that name refuses it.
    fn call(
        self,
        client: &Client,
        partitions: &[PartitionName],
    ) -> impl Call<Answer = ByPartition<Offset>> + use<> {
        let limit = match self.isolation {
            Isolation::ReadCommitted => ReadLimit::LastStable,
            Isolation::ReadUncommitted => ReadLimit::HighWatermark,
        };
        let with_epoch = |it: &PartitionName| (it.clone(), client.known_epoch(&it.0, it.1));
        let asked = Vec::from_iter(partitions.iter().map(with_epoch));
        calls::list_offsets(&asked, self.timestamp, limit)
    }
}

impl KnownOffsets {
    /// Asks nothing yet.
    #[must_use]
    pub const fn new(partitions: Vec<PartitionName>, isolation: Isolation) -> Self {
        Self {
            partitions,
            isolation,
            by_time: BTreeMap::new(),
        }
    }

    /// The same as [`list_offset_as`], for one of its partitions.
    ///
    /// # Errors
    /// Those of [`list_offsets`].
    pub fn get(
        &mut self,
        client: &mut Client,
        (topic, index): (&TopicName, PartitionIndex),
        timestamp: i64,
    ) -> ClientResult<Offset> {
        let mark = LogMark {
            timestamp,
            isolation: self.isolation,
        };
        let known = match self.by_time.entry(timestamp) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(list_offsets(client, &self.partitions, mark)?),
        };
        let offset = known.get(&(topic.clone(), index));
        Ok(*offset.expect("it is one of its partitions"))
    }
}

/// The offset of a mark in each partition; -1 where no record is that young. It waits for leaders that move.
///
/// # Errors
/// Those of [`Client::leader`] and [`Client::call`].
pub fn list_offsets(
    client: &mut Client,
    partitions: &[PartitionName],
    mark: LogMark,
) -> ClientResult<BTreeMap<PartitionName, Offset>> {
    // Asking twice does no harm.
    let may_pass = |error: &ClientError| error.is_transient() || error.is_nobody();
    client.ask_leaders(
        partitions,
        "find the offsets of",
        may_pass,
        |client, names| mark.call(client, names),
    )
}

/// The offsets of the marks in each partition, from the target that comes with it, in one round trip and without a second attempt.
/// A target looks the marks up in their order.
pub fn offsets_at_once(
    client: &mut Client,
    partitions: &[(PartitionName, Target)],
    marks: &[LogMark],
) -> Vec<Result<Vec<Offset>, Unanswered>> {
    client.call_leaders(partitions, |client, names| {
        Vec::from_iter(marks.iter().map(|mark| mark.call(client, names)))
    })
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
    let found = list_offsets(client, &[(topic.clone(), index)], mark)?.pop_first();
    Ok(found.expect("each partition has an offset").1)
}
