//! An actor that runs an `async` function. The function waits on a [`Board`], and every input of the world polls it.

mod client;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use chronik_executor::{Executor, Task};
use chronik_model::{Mono, Now};

pub(super) use self::client::{
    ATTEMPTS, Api, Call, Client, Failure, Target, first_error, topic_name,
};
use crate::actor::{Actor, ActorInput, ActorOutputs, BrokerId};
use crate::client::connection::{Connection, Event, Habits, Reply};
use crate::client::desk::Terms;
use crate::client::dice::{Dice, MS};
use crate::history::Fact;

/// Joins a request with its reply; `None` where nobody waits for the reply.
type Ticket = Option<u64>;

/// What a script shares with its actor.
#[derive(Debug)]
struct Board {
    now: Mono,
    is_winding_down: bool,
    /// Two for each broker. The second carries requests that nobody waits for. A lost one stays closed.
    lines: Vec<Connection<Ticket>>,
    /// Lines that have been asked to open and have not been lost since.
    is_wanted: Vec<bool>,
    /// By ticket; `None` for a request that nobody will answer.
    replies: BTreeMap<u64, Option<Reply<()>>>,
    out: ActorOutputs,
    /// Requests without those that only look for a broker.
    operations: u64,
    /// The last thing that went wrong.
    trouble: String,
}

/// An actor that polls an `async` function with every input.
pub(super) struct Scripted {
    /// What it is, for whoever asks why a run does not end.
    role: String,
    board: Rc<RefCell<Board>>,
    dice: Dice,
    executor: Executor,
    script: Task<()>,
}

impl Scripted {
    pub(super) fn new(
        role: impl fmt::Debug,
        terms: &Terms,
        mut dice: Dice,
        script: impl AsyncFnOnce(Client) + 'static,
    ) -> Self {
        let timeout = dice.pick(&[300, 700, 700, 1_500]) * MS;
        let of = 2 * u32::from(terms.brokers);
        let line = |index: u32| {
            let broker = BrokerId(u16::try_from(index / 2).unwrap_or(0));
            let mut line = Connection::new(Habits {
                index,
                of,
                broker,
                listener: terms.listener,
                timeout,
            });
            line.turn_to(broker);
            line
        };
        let board = Rc::new(RefCell::new(Board {
            now: Mono(0),
            is_winding_down: false,
            lines: (0..of).map(line).collect(),
            is_wanted: (0..of).map(|_| false).collect(),
            replies: BTreeMap::new(),
            out: ActorOutputs::default(),
            operations: 0,
            trouble: String::new(),
        }));
        let executor = Executor::default();
        let client = Client::new(
            executor.clone(),
            Rc::clone(&board),
            terms,
            timeout,
            dice.clone(),
        );
        Self {
            role: format!("{role:?}"),
            board,
            dice,
            script: executor.spawn(async move { script(client).await }),
            executor,
        }
    }
}

impl Board {
    fn take(&mut self, input: &ActorInput, dice: &mut Dice) {
        self.is_winding_down |= matches!(input, ActorInput::WindDown);
        for index in 0..self.lines.len() {
            for event in self.lines[index].step((self.now, dice), input, &mut self.out) {
                self.hear(index, event);
            }
        }
    }

    fn hear(&mut self, line: usize, event: Event<Ticket>) {
        match event {
            Event::Opened => {}
            Event::Broken(what) => self.out.facts.push(Fact::Protocol(what)),
            Event::Reply(reply) => {
                if let Some(ticket) = reply.about {
                    self.replies.insert(ticket, Some(reply.map(drop)));
                }
            }
            Event::Lost(tickets) => {
                self.lines[line].close(&mut self.out);
                self.is_wanted[line] = false;
                let lost = tickets.into_iter().flatten();
                self.replies.extend(lost.map(|ticket| (ticket, None)));
            }
        }
    }
}

impl Actor for Scripted {
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs) {
        if self.is_done() {
            return;
        }
        self.board.borrow_mut().now = now;
        self.board.borrow_mut().take(&input, &mut self.dice);
        self.executor.run(Now {
            mono: now,
            wall_ms: 0,
        });
        let board = &mut *self.board.borrow_mut();
        if self.is_done() {
            for line in &mut board.lines {
                line.close(&mut board.out);
            }
        }
        out.links.append(&mut board.out.links);
        out.facts.append(&mut board.out.facts);
    }

    fn deadline(&self) -> Option<Mono> {
        let board = self.board.borrow();
        let lines = board.lines.iter().filter_map(Connection::deadline);
        lines.chain(self.executor.deadline()).min()
    }

    fn is_done(&self) -> bool {
        self.script.is_done()
    }

    fn state(&self) -> String {
        let trouble = &self.board.borrow().trouble;
        format!("{}, last trouble: {trouble}", self.role)
    }

    fn operations(&self) -> u64 {
        self.board.borrow().operations
    }
}

impl fmt::Debug for Scripted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.state())
    }
}
