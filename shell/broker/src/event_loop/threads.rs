//! Which thread serves which event loop.
//!
//! A standalone server has a thread for each loop. In a cluster, a round of replication passes through several loops, and
//! waking their threads would double its cost. So the first loop's thread serves all of them while the node has little
//! to do, and gives each to its own thread when it has much.

use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use chronik_disk::pool::InlineWrite;
use chronik_model::Now;
use chronik_node::{ShardInput, ThreadChoice};
use chronik_runtime::freeze::Role;
use chronik_runtime::log;
use chronik_storage::journal::scheduler::LoopTurn;
use chronik_storage::request::DiskDone;
use mio::unix::SourceFd;
use mio::{Events, Interest, Token};
use rustix::time::{ClockId, clock_gettime};

use super::{EventLoop, FIRST_NESTED_LOOP, standby};
use crate::hub::{Hub, LoopMessage, OwnWrites};

/// Sockets of one loop that one turn hears of.
const EVENTS_PER_TURN: usize = 1024;

/// What a thread does until its loop has ended.
pub(crate) type LoopThread = Box<dyn FnOnce() + Send>;

/// The loops that one thread serves. It sleeps in the poll of the first one, which tells of the others' polls too.
pub(super) struct Loops {
    all: Vec<EventLoop>,
    pub(super) hub: Arc<Hub>,
    events: Events,
    /// Set for the first thread of a cluster's node with several loops.
    others: Option<OtherThreads>,
}

/// The ways to the threads of the other loops, and back.
struct OtherThreads {
    /// From the second loop on.
    give: Vec<Sender<EventLoop>>,
    returned: Receiver<EventLoop>,
    /// Loops that were asked to return, and have not.
    awaited: usize,
    choice: ThreadChoice,
}

/// The work of a thread for each of these loops.
pub(crate) fn threads(mut loops: Vec<EventLoop>) -> Vec<LoopThread> {
    if loops.iter().all(|it| it.fetcher.is_none()) {
        let run =
            |it: EventLoop| watched(&it.watch_name(), move || drop(standby::run(Loops::new(it))));
        return loops.into_iter().map(run).collect();
    }
    let names = Vec::from_iter(loops.iter().map(EventLoop::watch_name));
    let mut first = Loops::new(loops.remove(0));
    let (give_back, returned) = channel();
    let (mut give, mut threads) = (Vec::new(), Vec::new());
    for (other, name) in loops.into_iter().zip(&names[1..]) {
        let (sender, given) = channel();
        let (give_back, first_loop) = (give_back.clone(), first.all[0].handle());
        threads.push(watched(name, move || {
            // The first thread drops its ends of both channels when the server stops.
            while let Ok(own) = given.recv()
                && let Some(own) = standby::run(Loops::new(own)).into_recalled()
                && give_back.send(own).is_ok()
            {
                first_loop.send([LoopMessage::Commit]);
            }
        }));
        give.push(sender);
        first.add(other);
    }
    first.others = (!give.is_empty()).then(|| OtherThreads {
        give,
        returned,
        awaited: 0,
        choice: ThreadChoice::new(first.hub.clock.mono(), cpu_time()),
    });
    threads.insert(0, watched(&names[0], move || drop(standby::run(first))));
    threads
}

/// Has the freeze detector watch a loop under the id of the thread that does `work`.
fn watched(name: &WatchName, work: impl FnOnce() + Send + 'static) -> LoopThread {
    let (name, beat) = name.clone();
    Box::new(move || {
        let _watched = beat.watch_as(name, Role::Vital);
        work();
    })
}

type WatchName = (String, chronik_runtime::freeze::Beat);

impl EventLoop {
    fn watch_name(&self) -> WatchName {
        (
            format!("loop-{}", self.config.index),
            self.handle.beat.clone(),
        )
    }
}

impl Loops {
    fn new(own: EventLoop) -> Self {
        Self {
            hub: Arc::clone(&own.hub),
            all: vec![own],
            events: Events::with_capacity(EVENTS_PER_TURN),
            others: None,
        }
    }

    /// The index of the first loop.
    pub(super) fn index(&self) -> usize {
        self.all[0].config.index
    }

    /// Whether this thread has no more to serve: all loops are told to stop at once, or the first thread asks for its loop.
    pub(super) fn is_stopped(&self) -> bool {
        self.all.iter().any(|it| it.stopped || it.is_recalled)
    }

    fn into_recalled(mut self) -> Option<EventLoop> {
        let mut own = self.all.pop().filter(|it| !it.stopped)?;
        own.is_recalled = false;
        Some(own)
    }

    /// Sleeps until there is work, and handles what has come. [`Loops::end_requests`] follows.
    pub(super) fn begin_turn(&mut self, mut writes: OwnWrites<'_>) -> Now {
        // Before the loops say that they sleep: the message that tells of a return may be taken by then.
        while let Some(others) = self.others.as_mut().filter(|it| it.awaited > 0)
            && let Ok(returned) = others.returned.try_recv()
        {
            others.awaited -= 1;
            self.add(returned);
        }
        let timeout = self.all.iter_mut().filter_map(EventLoop::rest).min();
        let (first, nested) = self.all.split_first_mut().expect("a thread has a loop");
        first.wait(&mut self.events, timeout);
        let now = self.hub.clock.now();
        for other in &mut *nested {
            let token = Token(FIRST_NESTED_LOOP + other.config.index);
            other.has_events |= self.events.iter().any(|it| it.token() == token);
        }
        first.handle_events(now, &self.events, writes.as_deref_mut());
        for other in nested {
            self.events.clear();
            if other.has_events {
                other.wait(&mut self.events, Some(Duration::ZERO));
                // The first poll tells only of further events, and not of those that are left.
                other.has_events = self.events.iter().count() == EVENTS_PER_TURN;
            }
            other.handle_events(now, &self.events, writes.as_deref_mut());
        }
        now
    }

    /// Gives the shards the requests of the turn. Describes the turn if they want a commit.
    pub(super) fn end_requests(&mut self, now: Now, mut writes: OwnWrites<'_>) -> Option<LoopTurn> {
        let mut turn = LoopTurn {
            event_loop: self.index(),
            ..LoopTurn::default()
        };
        let mut wants_commit = false;
        for one in &mut self.all {
            wants_commit |= one.end_requests(now, &mut turn, writes.as_deref_mut());
        }
        wants_commit.then_some(turn)
    }

    /// Tells the shards of the writes that this thread has made. Those that follow from them are added to `writes`.
    pub(super) fn written(
        &mut self,
        done: &mut Vec<(usize, DiskDone)>,
        writes: &mut Vec<InlineWrite>,
    ) -> Now {
        let now = self.hub.clock.now();
        for (shard, done) in done.drain(..) {
            self.all[0].step_shard(now, shard, ShardInput::Disk(done), Some(writes));
        }
        now
    }

    /// Takes what a commit of this thread has left in the inboxes: pushes before its write, and replies after it.
    pub(super) fn take_messages(&mut self) -> Now {
        let now = self.hub.clock.now();
        for one in &mut self.all {
            one.take_messages(now);
        }
        now
    }

    pub(super) fn send(&mut self, now: Now) {
        for one in &mut self.all {
            one.send_output(now);
        }
    }

    pub(super) fn finish_turn(&mut self, now: Now) {
        for one in &mut self.all {
            one.finish_turn(now);
        }
    }

    /// Counts the time from here on as work of the loops, or not. A write is none.
    pub(super) fn count_as_busy(&self, now: Now, is_busy: bool) {
        for counters in self.all.iter().map(|it| &it.counters) {
            match is_busy {
                true => counters.woke(now.mono),
                false => counters.parking(now.mono),
            }
        }
    }

    /// Gives the other loops to their threads, or asks for them, as the load has changed.
    pub(super) fn review_threads(&mut self, now: Now) {
        let Some(others) = self.others.as_mut().filter(|it| it.awaited == 0) else {
            return;
        };
        let Some(uses_all) = others.choice.review(now.mono, cpu_time) else {
            return;
        };
        log!(
            DEBUG,
            uses_all,
            "the number of threads for event loops changes"
        );
        if !uses_all {
            others.awaited = others.give.len();
            let handles = self.hub.loops().iter().skip(1);
            return handles.for_each(|it| it.send([LoopMessage::Recall]));
        }
        for mut other in self.all.split_off(1) {
            let poll = other.poll.as_raw_fd();
            let forgotten = self.all[0].poll.registry().deregister(&mut SourceFd(&poll));
            forgotten.expect("the poll of a nested loop is registered");
            other.has_events = false;
            let given = others.give[other.config.index - 1].send(other);
            assert!(given.is_ok(), "a thread waits for its loop");
        }
    }

    /// # Panics
    /// The system has no memory to watch one more file.
    fn add(&mut self, mut other: EventLoop) {
        let (poll, token) = (
            other.poll.as_raw_fd(),
            FIRST_NESTED_LOOP + other.config.index,
        );
        let registry = self.all[0].poll.registry();
        let watched = registry.register(&mut SourceFd(&poll), Token(token), Interest::READABLE);
        watched.expect("one poll can watch another");
        other.has_events = true;
        self.all.push(other);
    }
}

/// Of all threads of the process.
fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}
