//! What nodes report of their disks and partitions, and how much of a disk a move may take.

use crate::codec::own::{self, LongList};
use crate::{LeaderEpoch, NodeId, TopicPartition, fields};

/// The data disk of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disk {
    /// Its size.
    pub total_bytes: u64,
    /// What can still be written before a producer is refused. It is negative after that.
    pub room_bytes: i64,
}

impl Disk {
    /// A disk whose filesystem tells no size.
    pub const UNLIMITED: Self = Self {
        total_bytes: 0,
        room_bytes: i64::MAX,
    };

    /// What copies leave to producers: a fiftieth of the disk, from 16 MiB to 1 GiB.
    #[must_use]
    pub fn margin_bytes(self) -> i64 {
        (self.total_bytes / 50)
            .clamp(16 << 20, 1 << 30)
            .cast_signed()
    }

    /// Whether the copies that run have to pause (rule P6).
    #[must_use]
    pub fn pauses_copies(self) -> bool {
        self.room_bytes < self.margin_bytes()
    }

    /// What copies that begin now may take (rule P5). They leave the margin twice, so that they do not pause at their end.
    #[must_use]
    pub fn free_bytes(self) -> i64 {
        self.room_bytes.saturating_sub(2 * self.margin_bytes())
    }

    /// The most that partitions can have on it.
    #[must_use]
    pub const fn used_bytes(self) -> u64 {
        self.total_bytes.saturating_sub_signed(self.room_bytes)
    }
}

/// What a node tells the controller about once a second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadReport {
    /// The node.
    pub node_id: NodeId,
    /// Its disk.
    pub disk: Disk,
    /// The partitions that it leads.
    pub partitions: Vec<PartitionSample>,
}

/// A partition, as its leader has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSample {
    /// The partition.
    pub partition: TopicPartition,
    /// The counters of two epochs can not be compared.
    pub leader_epoch: LeaderEpoch,
    /// Of its segments on the disk, without those that only a bucket has.
    pub bytes: u64,
    /// Counts the bytes that were appended.
    pub bytes_in: u64,
    /// Counts the bytes that consumers got.
    pub bytes_out: u64,
}

/// What clients write to a partition and read from it, in bytes per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rates {
    /// Of producers.
    pub written: u64,
    /// Of consumers.
    pub read: u64,
}

/// The rates of the partitions that have any, as the controller knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllRates(pub Vec<(TopicPartition, Rates)>);

fields! { own:
    struct Disk { total_bytes, room_bytes }
    struct LoadReport { node_id, disk, partitions with LongList }
    struct PartitionSample { partition, leader_epoch, bytes, bytes_in, bytes_out }
    struct Rates { written, read }
    struct AllRates { 0 with LongList }
}
