//! Table (API 10017): the state of a topic's table. [`Field`] encodes and decodes requests and answers.

use chronik_model::codec::own;
use chronik_model::table::{TableChange, TableState};
use chronik_model::{ErrorCode, Offset, fields};

pub use chronik_model::codec::field::Field;

/// One step for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRequest {
    /// Its name.
    pub topic: String,
    /// What is to be done.
    pub step: TableStep,
}

/// See [`TableRequest::step`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableStep {
    /// Answers with the state.
    Describe,
    /// Has the controller change the state, and answers with it.
    Change(TableChange),
    /// Asks the leader of a partition where its log ends for good.
    FinalLog {
        /// Its index.
        partition: i32,
        /// The flush with which the leader has to know that the topic is closed.
        number: i64,
    },
}

/// The answer to every step.
pub type TableResponse = Result<TableAnswer, ErrorCode>;

/// What a step has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableAnswer {
    /// The state of the table.
    State(TableState),
    /// The log start and the log end. Records that are not committed yet count too.
    Log(Offset, Offset),
}

fields! { own:
    struct TableRequest { topic, step }
    enum TableStep { 0 => Describe, 1 => Change(change), 2 => FinalLog { partition, number } }
    enum TableAnswer { 0 => State(state), 1 => Log(start, end) }
}
