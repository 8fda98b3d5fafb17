//! What every coordinator is to its host: the state machine of one partition of an internal topic.

use std::sync::Arc;

use chronik_model::batch::ControlKind;
use chronik_model::usage::{StateKind, StateUsage};
use chronik_model::{Mono, Now, ProducerId};

use crate::outcome::{Outcome, Record, Waiter};
use crate::topics::Topics;

/// A state machine whose records are kept in one partition. It does no IO: the host loads it from
/// the partition, appends what it emits, and holds its replies until that is safe.
///
/// Of what a host appends it must take all or none: a coordinator goes on from what it emitted, so
/// that after a refusal only a new one can, loaded from what is there.
pub trait Coordinator {
    /// Settings that it obeys.
    type Config;
    /// What it is asked.
    type Request;
    /// What it answers.
    type Response;

    /// New settings hold for what comes.
    fn configure(&mut self, config: Self::Config);

    /// Takes in one record of the partition, in order, with the time in ms that it bears there. A record that can not be
    /// read says why; it changes nothing, and the ones behind it still count.
    ///
    /// # Errors
    /// The record is of no known kind, or damaged.
    fn replay(&mut self, record: &Record, written_ms: i64) -> Result<(), String>;

    /// The same for a record of a transactional batch.
    ///
    /// # Errors
    /// The record is damaged, or of a kind that no transaction writes.
    fn replay_pending(&mut self, _producer_id: ProducerId, _record: &Record) -> Result<(), String> {
        Err("it belongs to a transaction".to_owned())
    }

    /// Takes in a marker of the partition, in the order of the records.
    fn replay_marker(&mut self, _producer_id: ProducerId, _kind: ControlKind) {}

    /// All records were replayed. Who is in them has a whole session from now on to be heard of.
    fn loaded(&mut self, now: Now, topics: &dyn Topics);

    /// Topics of these names were deleted, or others have got more partitions. What follows is done by the next tick,
    /// which is wanted at once then.
    fn topics_deleted(&mut self, now: Now, names: Vec<String>);

    /// Takes one request. Its reply comes with this or a later outcome, once. `out` is empty: its
    /// records become one batch.
    fn handle(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        waiter: Waiter,
        request: Self::Request,
        out: &mut Outcome<Self::Response>,
    );

    /// Does what is due. What would make too large a batch is left for the next call, which is wanted
    /// at once then.
    fn tick(&mut self, now: Now, topics: &dyn Topics, out: &mut Outcome<Self::Response>);

    /// When [`Coordinator::tick`] is wanted.
    fn deadline(&self) -> Option<Mono>;

    /// Sets the time, in ms since the Unix epoch, by which state expires where it is earlier than the wall clock of a
    /// step: one that has leapt ahead may be wrong.
    fn expire_by(&mut self, wall_ms: i64);

    /// Counts what it keeps in memory.
    fn add_usage(&self, usage: &mut StateUsage);

    /// Whether a client's request would add state of this kind. The host refuses it while the kind is at its limit.
    /// What a mirror brings is never refused, like what is loaded.
    fn adds(&self, _request: &Self::Request, _kind: StateKind) -> bool {
        false
    }

    /// About how many bytes a request adds of which [`Coordinator::adds`] holds, rather too many. 0 for any other.
    fn added_bytes(&self, _request: &Self::Request) -> usize {
        0
    }

    /// Whom a request is about: its reply tells of the records of that subject, or of all that there
    /// are; see [`Outcome::subjects`].
    fn subject(request: &Self::Request) -> Option<Arc<str>>;

    /// What a request may append.
    fn appends(request: &Self::Request) -> Appends;

    /// For a read whose answer must not be out of date: a record that changes nothing. If the partition has followers, the
    /// host appends it, and answers when it is committed. A leader that has a successor commits nothing (rule L8).
    fn barrier(_request: &Self::Request) -> Option<Record> {
        None
    }
}

/// How much a request may append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Appends {
    /// It only reads.
    Nothing,
    /// Mostly nothing, and what there is fits into the space that is kept in reserve. Refusing it
    /// would cost somebody the place that he has.
    Little,
    /// It is there to write.
    Records,
}
