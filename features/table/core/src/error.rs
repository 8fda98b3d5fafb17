//! Why a writer does not go on, and what leads out.

use std::fmt::Display;

use crate::Doubt;

/// The result of anything that touches a table.
pub type TableResult<T> = Result<T, TableError>;

/// Why a writer does not go on. After any of these it may begin again from the table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The table is no longer the one that the work in hand was made for.
    #[error("{0}")]
    Outdated(&'static str),
    /// The bucket, the directory or the disk for spooling has failed.
    #[error("{0}")]
    Storage(String),
    /// The outside catalog has failed.
    #[error("{0}")]
    Catalog(String),
    /// The topic can not be read.
    #[error("{0}")]
    Cluster(String),
    /// The schema registry has failed.
    #[error("{0}")]
    Registry(String),
    /// The format is JSON, and nothing says what the columns are.
    #[error("the topic's subject has no JSON Schema")]
    NoJsonSchema,
    /// The topic's own cluster may be writing the table.
    #[error("the topic is still being mirrored or restored")]
    Copying,
    /// A setting is wrong or missing.
    #[error("{0}")]
    Settings(String),
    /// A file of the table is damaged, or uses what this writer does not know.
    #[error("{0}")]
    Unusable(String),
    /// Something else has the table's name.
    #[error("its name is taken by {0}")]
    NameTaken(String),
    /// The table has the records of the cluster with this id.
    #[error("it was written from the cluster {0}")]
    OtherCluster(String),
    /// The topic has another id than the one that the table was written from.
    #[error("it was written from an earlier topic of that name")]
    OtherTopic,
    /// The log of this partition has lost records that the table has.
    #[error("it has records that partition {0} has lost")]
    Truncated(i32),
    /// The table was created in this other mode.
    #[error("it was created in the mode {0}")]
    OtherMode(&'static str),
    /// See [`Progress::is_stale`](crate::Progress::is_stale).
    #[error(
        "the topic has dropped records that it had not read, so rows may be outdated or deleted"
    )]
    Stale,
    /// The next record would make it wrong.
    #[error("{0}")]
    Doubt(Doubt),
    /// The cluster has written the table at this location, and the catalog has none.
    #[error("the cluster has written it at {0}, and the catalog has no such table now")]
    Lost(String),
    /// The cluster has written the table at this location, and the catalog has one with another UUID.
    #[error("the cluster has written it at {0}, and the catalog has another table in its place")]
    OtherTable(String),
    /// Its metadata and manifests name files at this other location.
    #[error("it was copied or moved from {0}")]
    Moved(String),
    /// Its current snapshot lacks records below its offsets.
    #[error("another engine has rolled it back to an earlier snapshot")]
    RolledBack,
    /// No consumer could read this batch.
    #[error(
        "the batch before offset {next_offset} of partition {partition} can not be read: {why}"
    )]
    BadBatch {
        /// Its partition.
        partition: i32,
        /// The offset behind it.
        next_offset: i64,
        /// What is wrong with it.
        why: String,
    },
}

impl TableError {
    /// The file at `location` is not what it should be.
    pub fn unusable(location: &str, why: impl Display) -> Self {
        Self::Unusable(format!("{location} can not be used: {why}"))
    }

    /// Whether only an operator can end it.
    #[must_use]
    pub const fn needs_operator(&self) -> bool {
        !matches!(
            self,
            Self::Outdated(_)
                | Self::Storage(_)
                | Self::Catalog(_)
                | Self::Cluster(_)
                | Self::Registry(_)
                | Self::Copying
        )
    }

    /// What to do, as a sentence.
    #[must_use]
    pub fn advice(&self, topic: &str) -> String {
        let rebuild =
            format!("delete the table and have it written anew with `chronik table drop {topic}`");
        let resume = format!("`chronik table continue {topic} --from");
        match self {
            Self::Outdated(_) => "If that goes on, end the table's other writer.".to_owned(),
            Self::Storage(_) => "Check the space, the keys and the server. The writer tries again by itself.".to_owned(),
            Self::Catalog(_) => "Check the catalog and chronik.table.catalog.*. The writer tries again by itself.".to_owned(),
            Self::Cluster(_) | Self::Registry(_) => "Look for the cause with `chronik doctor`. The writer tries again by itself.".to_owned(),
            Self::NoJsonSchema => format!("Register one with `chronik schema create {topic}-value FILE`, or choose the format text."),
            Self::Copying => "The writer begins after `chronik mirror promote`, or when the restore ends. For a table of the copy, use `chronik table run`.".to_owned(),
            Self::Settings(_) => format!("Correct that and restart, or run `chronik config set --topic {topic} chronik.table.enable=false`."),
            Self::Unusable(_) => format!("Undo that, or {rebuild}."),
            Self::NameTaken(_) => "Choose another chronik.table.namespace, or drop that table: one of a topic with `chronik table drop`.".to_owned(),
            Self::OtherCluster(_) => format!("If this cluster replaces that one, take the table over with {resume} table`. Otherwise choose another chronik.table.namespace."),
            Self::OtherTopic => format!("Add the new records with {resume} start`, or with `--from table` if the topic was restored. Or {rebuild}."),
            Self::Truncated(_) => format!("Keep their rows and go on with {resume} table`, or {rebuild}."),
            Self::OtherMode(mode) => format!("Return to the mode {mode}, or {rebuild}."),
            Self::Stale => format!("Keep these rows and go on with {resume} table`, or {rebuild}."),
            Self::Doubt(doubt) => {
                let (change, result) = doubt.cause.advice();
                format!("{change} To go on, run `chronik table accept {topic}`: then {result}.")
            }
            Self::Lost(_) => format!("Check chronik.table.url, and that all nodes share it. Register the table's last metadata file in a new catalog. If the table is gone, have it written anew from what the topic still has with `chronik table drop {topic}`."),
            Self::OtherTable(_) => format!("Check chronik.table.url, and that all nodes share it. Or go on with the table that is there, with `chronik table adopt {topic}`."),
            Self::Moved(_) => format!("Go on with it here, with `chronik table adopt {topic}`, or {rebuild}."),
            Self::RolledBack => format!("Read the records since that snapshot again with {resume} snapshot`, or leave them out with `--from table`."),
            Self::BadBatch { partition, next_offset, .. } => format!("Set chronik.table.enable=false, delete the records up to there with `chronik topic delete-records {topic}:{partition} --before {next_offset}`, and enable it again. That needs delete in cleanup.policy."),
        }
    }
}
