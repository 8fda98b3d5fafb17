//! Deadlines of parked fetches, and the earliest one of the Produce requests of each connection.

use std::collections::BTreeSet;

use chronik_model::Mono;

use crate::messages::Ticket;

/// Deadlines in order. Those of requests that were answered are taken out: a client may ask for one weeks ahead.
#[derive(Debug, Default)]
pub(super) struct Timers {
    armed: BTreeSet<(Mono, Ticket)>,
}

impl Timers {
    pub(super) fn arm(&mut self, at: Mono, ticket: Ticket) {
        let is_new = self.armed.insert((at, ticket));
        assert!(is_new, "{ticket:?} has two timers");
    }

    pub(super) fn disarm(&mut self, at: Mono, ticket: Ticket) {
        self.armed.remove(&(at, ticket));
    }

    pub(super) fn next(&self) -> Option<Mono> {
        self.armed.first().map(|(at, _)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Mono) -> Option<Ticket> {
        let is_due = self.next().is_some_and(|at| at <= now);
        let due = if is_due { self.armed.pop_first() } else { None };
        due.map(|(_, ticket)| ticket)
    }
}
