//! Deadlines of parked fetches, the earliest one of the Produce requests of each connection, and those of rule L7.

use std::collections::BTreeSet;

use chronik_messages::{ConnectionId, Ticket};
use chronik_model::{Mono, Now};

use super::leader_hints::MEMBER_TIMER;
use super::{Connection, Frontend, FrontendOutput, Slot};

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

impl Frontend {
    pub(super) fn tick(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        while let Some(id) = self.lookups.probes.pop_due(now) {
            self.lower_barrier(now, id, out);
        }
        self.review_suspects(now, out);
        while let Some((ticket, late)) = self.forwarding.pop_due(now) {
            if late.is_empty() {
                self.lend(now, out, |cx, _, forwarding| forwarding.finish(cx, ticket));
            }
            for node_id in late {
                self.lend(now, out, |cx, _, forwarding| {
                    forwarding.give_up(cx, ticket, node_id)
                });
            }
        }
        self.check_intake(now, out);
        self.racks.tick(now.mono, out);
        self.logins.tick(now, &mut self.connections, out);
        self.throttles.tick(now, &mut self.connections, out);
        while let Some(ticket) = self.timers.pop_due(now.mono) {
            if ticket.request == MEMBER_TIMER {
                // This timer may outlive its connection.
                if let Some(Connection { hints, .. }) = self.connections.get(ticket.connection) {
                    hints.review_member(now, &mut self.timers, ticket, out);
                }
            } else if matches!(self.connections.slot(ticket), Some(Slot::Fetch(_))) {
                self.fetch_expired(now, ticket, out);
            } else if matches!(self.connections.slot(ticket), Some(Slot::Share)) {
                self.lend(now, out, |cx, shares, _| shares.expired(cx, ticket));
            } else {
                self.time_produces(now, ticket.connection, out);
            }
        }
    }

    /// Makes sure that the connection's timer runs out by `deadline`. One timer serves all its Produce requests.
    pub(crate) fn watch_produce(&mut self, ticket: Ticket, deadline: Mono) {
        let connection = self.connections.get(ticket.connection);
        let timer = &mut connection
            .expect("a request in flight has a connection")
            .produce_timer;
        if timer.is_some_and(|(at, _)| at <= deadline) {
            return;
        }
        if let Some((at, request)) = timer.replace((deadline, ticket.request)) {
            self.timers.disarm(at, Ticket { request, ..ticket });
        }
        self.timers.arm(deadline, ticket);
    }

    /// Answers the Produce requests that have timed out, and times the next one.
    fn time_produces(&mut self, now: Now, id: ConnectionId, out: &mut Vec<FrontendOutput>) {
        let connection = self.connections.get(id);
        let connection = connection.expect("timers end with their connection");
        let timer = connection.produce_timer.take();
        assert!(
            timer.is_some_and(|(at, _)| at <= now.mono),
            "a timer outlived its request"
        );
        let produces: Vec<_> = connection.produces().collect();
        for (request, deadline) in produces {
            let ticket = self.connections.ticket(id, request);
            if deadline <= now.mono {
                self.produce_expired(now, ticket, out);
            } else {
                self.watch_produce(ticket, deadline);
            }
        }
    }
}
