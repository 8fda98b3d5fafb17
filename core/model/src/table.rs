//! What a cluster keeps of the table of a topic. It only guards the table, whose own offsets say where a writer goes on.

mod settings;

use crate::codec::own;
use crate::{LeaderEpoch, TopicId, fields};

/// The metadata of one topic's table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableState {
    /// The table that the cluster writes. Its writer stops at any other.
    pub table: Option<TableId>,
    /// The hold: by partition, the first offset that the table lacks. A partition that is not listed is needed whole. Empty
    /// without a hold.
    pub offsets: Vec<i64>,
    /// When the hold was last moved or renewed, in ms since 1970.
    pub held_ms: i64,
    /// The number of the last flush that was asked for.
    pub asked: i64,
    /// That of the last one that the writer has answered.
    pub answered: i64,
    /// Why the table lacked records then.
    pub refusal: Option<FlushRefusal>,
    /// Whether the topic takes no records, as a deletion waits for a flush.
    pub is_closed: bool,
    /// Each time that the topic got more partitions in the mode `upsert`, the newest last.
    pub growths: Vec<Growth>,
}

/// Where the logs of a topic ended when it got more partitions, and its keys moved. Only their leaders know the offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Growth {
    /// How many it had.
    pub partitions: i32,
    /// The leader epoch that all of these began then.
    pub epoch: LeaderEpoch,
}

/// One Iceberg table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableId {
    /// It stays when the table moves.
    pub uuid: String,
    /// Its folder.
    pub location: String,
}

/// Why a table does not have all records that a flush asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlushRefusal {
    /// Only an operator can change that.
    pub is_stopped: bool,
    /// With the way out. It may name buckets and catalogs, so it is for those who may describe the cluster.
    pub reason: String,
}

/// A change of a [`TableState`]. Each may be repeated without harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableChange {
    /// Sets [`TableState::table`].
    Remember(Option<TableId>),
    /// Moves or renews the hold. Without offsets it ends it.
    Hold(Vec<i64>),
    /// Holds all records, for what is left of the hold's time.
    HoldAll,
    /// Asks for a flush.
    Flush,
    /// The writer's answer to a flush, and to all before it. The hold has been moved already.
    Answer {
        /// A later topic of the same name has numbers of its own.
        topic_id: TopicId,
        /// [`TableState::asked`], as the writer has seen it.
        number: i64,
        /// `None` if the table has all that the topic had then.
        refusal: Option<FlushRefusal>,
    },
}

fields! { own:
    struct TableState { table, offsets, held_ms, asked, answered, refusal, is_closed, growths }
    struct Growth { partitions, epoch }
    struct TableId { uuid, location }
    struct FlushRefusal { is_stopped, reason }
    enum TableChange {
        0 => Remember(table),
        1 => Hold(offsets),
        2 => HoldAll,
        3 => Flush,
        4 => Answer { topic_id, number, refusal },
    }
}

impl TableState {
    /// Makes a change at the wall time `now_ms`. An answer that is overtaken, or that nobody has asked for, changes nothing.
    pub fn apply(&mut self, change: TableChange, now_ms: i64) {
        match change {
            TableChange::Remember(table) => self.table = table,
            TableChange::Hold(offsets) => {
                self.held_ms = if offsets.is_empty() { 0 } else { now_ms };
                self.offsets = offsets;
            }
            TableChange::HoldAll if self.offsets.is_empty() => {}
            TableChange::HoldAll => self.offsets = vec![0],
            TableChange::Flush => self.asked = self.asked.max(self.answered).saturating_add(1),
            TableChange::Answer {
                number, refusal, ..
            } => {
                if self.answered < number && number <= self.asked {
                    (self.answered, self.refusal) = (number, refusal);
                }
            }
        }
    }

    /// The first offset of a partition that the table lacks.
    #[must_use]
    pub fn offset(&self, partition: i32) -> i64 {
        let index = usize::try_from(partition).ok();
        (index.and_then(|it| self.offsets.get(it).copied())).unwrap_or(0)
    }
}
