//! Who makes the next commit, and when (rules J24 and J25).
//!
//! The journal has a thread. For a few records, to wake it and to be woken by it takes as long as the write, so the event
//! loop that has read them commits itself:
//!
//! ```text
//! loop     Wanted -> Order::Commit ------------------------- commits - Done
//! thread   Wanted or news -> Order::WakeThread - begin ----- commits - Done
//! ```
//!
//! Invariants:
//! - One thread commits at a time. It waits for nothing but its write, and never for room in the ring.
//! - No [`Input::Wanted`] is forgotten: a commit begins after it, as soon as the last [`Outlook`] allows.
//! - Only the journal's thread gets [`News`], and no loop commits while it has some.

use chronik_model::{Mono, mutant};

use super::ring::JournalStart;
use crate::disk::DiskError;

/// Requests of a turn that its loop may commit itself. Behind more of them others are likely to follow at once, which
/// are better read while the journal's thread writes.
const FEW_REQUESTS: usize = 16;
/// The same in a cluster, where that thread costs more: it has to wake a loop for the pushes.
const FEW_REPLICATED_REQUESTS: usize = 64;

/// The state machine. Its steps are short, so any thread may wait for them.
#[derive(Debug, Default)]
pub struct Scheduler {
    is_in_cluster: bool,
    committer: Option<Committer>,
    /// Who has to make the next commit.
    next: Option<Committer>,
    outlook: Outlook,
    news: Option<News>,
    end: Option<End>,
}

/// What the scheduler is told.
#[derive(Debug)]
pub enum Input {
    /// A shard has frames. An event loop that could write them itself describes its turn.
    Wanted(Option<LoopTurn>),
    /// Whoever commits has finished.
    Done(Outlook),
    /// An overlapping write has returned.
    Written(Written),
    /// A checkpoint is durable: files before this point are free.
    Trimmed(JournalStart),
    /// The journal's thread has something else to do.
    Wake,
    /// No trim comes any more.
    End(End),
}

/// What the host does after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The loop that has asked commits now. [`Input::Done`] follows.
    Commit,
    /// The journal's thread calls [`Scheduler::begin`] at the new [`Scheduler::deadline`].
    WakeThread,
    /// This loop asks again, if a shard still has frames.
    WakeLoop(usize),
}

/// The turn of an event loop that has left frames in a shard.
#[derive(Debug, Clone, Copy, Default)]
pub struct LoopTurn {
    /// The index of the loop.
    pub event_loop: usize,
    /// Requests that shards have got.
    pub requests: usize,
    /// A socket has more than the turn has taken.
    pub has_unread: bool,
}

/// What [`Commits`](super::Commits) allows next.
#[derive(Debug, Clone, Copy)]
pub struct Outlook {
    /// From when a commit can begin; `None` until a write has returned, or the ring is trimmed.
    pub from: Option<Mono>,
    /// It is likely to be small and quick.
    pub is_light: bool,
    /// Frames wait for which nobody is going to ask.
    pub is_wanted: bool,
}

/// What has happened since the journal's thread last began.
#[derive(Debug, Default)]
pub struct News {
    /// The overlapping writes that have returned.
    pub written: Vec<Written>,
    /// Files before this point are free.
    pub trim: Option<JournalStart>,
    /// Once it is set, it is in all news.
    pub end: Option<End>,
}

/// The number of a commit, and how its write has ended.
pub type Written = (u64, Result<(), DiskError>);

/// Why no trim comes any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The directory has failed.
    Offline,
    /// The server stops. The journal ends once nothing waits.
    Stop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Committer {
    Thread,
    Loop(usize),
}

impl Scheduler {
    /// The journal's thread makes the first commit.
    #[must_use]
    pub fn new(is_in_cluster: bool) -> Self {
        Self {
            is_in_cluster,
            ..Self::default()
        }
    }

    /// Takes one input.
    pub fn step(&mut self, input: Input) -> Option<Order> {
        let known = self.deadline();
        let mut order = None;
        match input {
            Input::Wanted(turn) => order = self.wanted(turn),
            Input::Done(outlook) => order = self.done(outlook),
            Input::Written(written) => self.news().written.push(written),
            Input::Trimmed(start) => self.news().trim = Some(start),
            Input::Wake => _ = self.news(),
            Input::End(end) => {
                self.end = self.end.max(Some(end));
                self.news();
            }
        }
        let is_called = self.deadline().is_some_and(|it| Some(it) != known);
        assert!(!is_called || order.is_none(), "two threads are called");
        order.or_else(|| is_called.then_some(Order::WakeThread))
    }

    /// From when the journal's thread has work.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        match (self.committer, &self.news, self.next) {
            (None, Some(_), _) => Some(Mono(0)),
            (None, None, Some(Committer::Thread)) => self.outlook.from,
            _ => None,
        }
    }

    /// Lets the journal's thread take its news and commit, if that is due. [`Input::Done`] follows.
    pub fn begin(&mut self, now: Mono) -> Option<News> {
        self.deadline().filter(|due| *due <= now)?;
        (self.committer, self.next) = (Some(Committer::Thread), None);
        Some(News {
            end: self.end,
            ..self.news.take().unwrap_or_default()
        })
    }

    /// Whether a loop waits to make the next commit. The frames then stay open, so that more batches join them.
    #[must_use]
    pub const fn has_waiting_loop(&self) -> bool {
        matches!(self.next, Some(Committer::Loop(_)))
    }

    /// Whether anything is left to do after the commit that is being made.
    #[must_use]
    pub const fn has_work(&self) -> bool {
        self.next.is_some() || self.news.is_some()
    }

    /// Whether nobody commits, and nobody is going to.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        self.committer.is_none() && !self.has_work()
    }

    fn wanted(&mut self, turn: Option<LoopTurn>) -> Option<Order> {
        let few = match self.is_in_cluster {
            true => FEW_REPLICATED_REQUESTS,
            false => FEW_REQUESTS,
        };
        let small = turn.filter(|it| it.requests <= few && !it.has_unread && self.allows_loops());
        match (
            small.map(|it| Committer::Loop(it.event_loop)),
            self.committer,
        ) {
            (Some(asker), None) => {
                self.committer = Some(asker);
                return Some(Order::Commit);
            }
            // If the thread made the next commit, it would make all of them for as long as the load lasts.
            (Some(asker), Some(_)) if self.is_in_cluster => self.next = Some(asker),
            _ => self.next = Some(Committer::Thread),
        }
        None
    }

    fn done(&mut self, outlook: Outlook) -> Option<Order> {
        let is_loop = self.committer != Some(Committer::Thread);
        if mutant!(LentJournalWaitsForTrim) && is_loop && outlook.from.is_none() {
            return None;
        }
        assert!(self.committer.take().is_some(), "nobody has committed");
        self.outlook = outlook;
        if outlook.is_wanted || (self.next.is_some() && !self.allows_loops()) {
            self.next = Some(Committer::Thread);
        }
        let Some(Committer::Loop(index)) = self.next else {
            return None;
        };
        self.next = None;
        Some(Order::WakeLoop(index))
    }

    fn allows_loops(&self) -> bool {
        let is_thread_due = self.next == Some(Committer::Thread) || self.news.is_some();
        self.outlook.is_light && !is_thread_due && self.end.is_none()
    }

    fn news(&mut self) -> &mut News {
        self.news.get_or_insert_default()
    }
}

impl Default for Outlook {
    fn default() -> Self {
        Self {
            from: Some(Mono(0)),
            is_light: false,
            is_wanted: false,
        }
    }
}

#[cfg(test)]
mod tests;
