//! The settings of a topic that is written to a table.

use super::PartitionTerm;
use super::topic_config::Topic;

/// How a topic becomes a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicTable {
    /// `chronik.table.enable`.
    pub is_enabled: bool,
    /// `chronik.table.format`.
    pub format: TableFormat,
    /// `chronik.table.lag.ms`.
    pub lag_ms: u64,
    /// `chronik.table.mode=upsert`.
    pub is_upsert: bool,
    /// `chronik.table.partition.spec`; `None` leaves the spec to the table.
    pub partition_spec: Option<Vec<PartitionTerm>>,
}

/// How a table reads values that name no schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableFormat {
    /// As bytes.
    Binary,
    /// As UTF-8.
    Text,
    /// By the latest JSON Schema of the topic's subject.
    Json,
}

impl TopicTable {
    /// The key of [`Self::is_upsert`].
    pub const MODE: &str = "chronik.table.mode";
    /// The key of [`Self::is_enabled`].
    pub const ENABLE: &str = "chronik.table.enable";

    pub(super) fn of(topic: &Topic<'_>) -> Self {
        Self {
            is_enabled: topic.is_on(Self::ENABLE),
            format: TableFormat::of(&topic.text("chronik.table.format")),
            lag_ms: topic.number("chronik.table.lag.ms"),
            is_upsert: topic.text(Self::MODE) == "upsert",
            partition_spec: PartitionTerm::parse_all(&topic.text("chronik.table.partition.spec"))
                .unwrap_or_default(),
        }
    }
}

impl TableFormat {
    /// The format with this name, or else the default.
    #[must_use]
    pub fn of(name: &str) -> Self {
        match name {
            "text" => Self::Text,
            "json" => Self::Json,
            _ => Self::Binary,
        }
    }
}
