//! What a restore did and saw. A run restores one topic with one partition, and again if the only disk is replaced.

use chronik_model::Mono;

use super::{Place, Value};

/// One thing that a restore did or saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreFact {
    /// The topic exists, and is closed.
    Begins {
        /// Its partition.
        place: Place,
        /// The log start that it is to have.
        start: i64,
        /// Offset and value of every record of the backup, also before that start.
        records: Vec<(i64, Value)>,
    },
    /// A leader has answered an Append.
    Reached {
        /// When it was sent.
        asked: Mono,
        /// The end of the log.
        end: i64,
    },
    /// A leader has answered a consumer's Fetch before anybody asked to open the topic.
    Probed {
        /// Whether it had no error.
        is_served: bool,
    },
    /// All batches and the log start were acknowledged, and the topic is about to be opened.
    Opens,
    /// The open topic was read from its start to its end.
    ReadBack(ReadBack),
    /// Long after the faults, the topic can not be filled or read.
    GivesUp,
}

/// What a consumer found in a restored partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadBack {
    /// The partition.
    pub place: Place,
    /// The log start.
    pub start: i64,
    /// The end.
    pub end: i64,
    /// Offset and value of every record that could be read.
    pub records: Vec<(i64, Value)>,
    /// Whether all faults were over.
    pub is_last: bool,
}
