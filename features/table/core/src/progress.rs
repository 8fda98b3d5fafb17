//! How much of which topic a table has. It is the writer's only state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::iceberg::Metadata;
use crate::{TableError, TableResult};

/// Of the properties that Chronik keeps in a table.
const TABLE_FORMAT_VERSION: u32 = 1;
/// The newest gaps that are listed.
const MAX_GAPS: usize = 100;

/// The table property `chronik.offsets`. The summary of a snapshot would not do, as other engines expire snapshots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Of this format.
    pub version: u32,
    /// Whose offsets these are.
    pub origin: Origin,
    /// Whether the table has a row for each key, and not for each record.
    pub upsert: bool,
    /// A partition that is not here begins at offset 0.
    pub partitions: BTreeMap<i32, Position>,
    /// When the topic last had nothing beyond these offsets, in ms since 1970. At first it is when the table was created.
    pub complete_at_ms: i64,
    /// Records that became rows with an error.
    pub rejected_records: u64,
    /// Offsets in all gaps.
    pub missed_offsets: u64,
    /// The newest comes last.
    pub gaps: Vec<Gap>,
}

/// One topic among all that ever had its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// Of its cluster.
    pub cluster_id: String,
    /// Its name.
    pub topic: String,
    /// As Kafka prints it.
    pub topic_id: String,
}

/// Where a partition is read next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The first offset that the table lacks.
    pub offset: i64,
    /// The leader epoch of the batch before it, if that was read. It shows whether the log was truncated since.
    pub epoch: Option<i32>,
    /// The checksum of that batch. It shows whether a copy of the topic has it, as epochs of two clusters prove nothing.
    pub crc: Option<u32>,
}

/// Offsets that were deleted before they were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Their partition.
    pub partition: i32,
    /// The first of them.
    pub start: i64,
    /// The offset behind them.
    pub end: i64,
    /// When the writer found that, in ms since 1970.
    pub found_ms: i64,
}

impl Progress {
    pub(crate) const PROPERTY: &str = "chronik.offsets";

    /// Of a new table, which begins at these positions.
    #[must_use]
    pub const fn new(
        origin: Origin,
        upsert: bool,
        partitions: BTreeMap<i32, Position>,
        now_ms: i64,
    ) -> Self {
        Self {
            version: TABLE_FORMAT_VERSION,
            origin,
            upsert,
            partitions,
            complete_at_ms: now_ms,
            rejected_records: 0,
            missed_offsets: 0,
            gaps: Vec::new(),
        }
    }

    /// That of a table.
    ///
    /// # Errors
    /// The table is not one of a topic, or a later version wrote it.
    pub fn of(metadata: &Metadata) -> TableResult<Self> {
        let progress: Option<Self> = metadata.property(Self::PROPERTY)?;
        match progress {
            Some(it) if it.version == TABLE_FORMAT_VERSION => Ok(it),
            Some(_) => Err(TableError::unusable(
                metadata.location(),
                "a later version of Chronik wrote it",
            )),
            None => Err(TableError::NameTaken(
                "a table that Chronik did not create".to_owned(),
            )),
        }
    }

    /// Whether a writer of this topic may go on from here.
    ///
    /// # Errors
    /// The offsets mean nothing in that topic, or the rows were written in another mode.
    pub fn admit(&self, origin: &Origin, upsert: bool) -> TableResult<()> {
        self.check_name(&origin.topic)?;
        if self.origin.cluster_id != origin.cluster_id {
            Err(TableError::OtherCluster(self.origin.cluster_id.clone()))
        } else if self.origin.topic_id != origin.topic_id {
            Err(TableError::OtherTopic)
        } else if self.upsert != upsert {
            Err(TableError::OtherMode(if self.upsert {
                "upsert"
            } else {
                "append"
            }))
        } else {
            Ok(())
        }
    }

    /// Two topics can ask for the same [`table_name`](crate::table_name).
    ///
    /// # Errors
    /// The table is that of the other.
    pub fn check_name(&self, topic: &str) -> TableResult<()> {
        match self.origin.topic.as_str() {
            own if own == topic => Ok(()),
            own => Err(TableError::NameTaken(format!(
                "the table of the topic {own}"
            ))),
        }
    }

    /// Where this partition is read next.
    #[must_use]
    pub fn position(&self, partition: i32) -> Position {
        self.partitions.get(&partition).copied().unwrap_or_default()
    }

    /// Goes on at a log start that has overtaken the writer, and records the gap.
    pub fn skip_to(&mut self, partition: i32, log_start: i64, now_ms: i64) {
        let start = self.position(partition).offset;
        assert!(start < log_start);
        self.partitions.insert(partition, Position::at(log_start));
        self.missed_offsets = self
            .missed_offsets
            .saturating_add(log_start.abs_diff(start));
        self.gaps.push(Gap {
            partition,
            start,
            end: log_start,
            found_ms: now_ms,
        });
        self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
    }
}

impl Position {
    /// With nothing known of what comes before it.
    #[must_use]
    pub const fn at(offset: i64) -> Self {
        Self {
            offset,
            epoch: None,
            crc: None,
        }
    }
}
