//! Requests wait for the next controller while there is none, or while the present one stops.
//!
//! Several libraries hand NOT_CONTROLLER to the application. Those that ask again may find their own change, and report
//! TOPIC_ALREADY_EXISTS. So a controller that stops gets no new request, and answers those it has before it hands over. A
//! request is only ever delayed, never sent a second time.

use std::collections::VecDeque;

use chronik_controller::{Cause, ControllerRequest};
use chronik_messages::{Asker, Message, PeerTicket};
use chronik_model::{Mono, Now};

use super::Quorum;

/// Longer than an election after Raft's own timeout.
const HOLD_MS: i64 = 3_000;
/// Further requests do not wait. A connection has one at a time.
const MAX_HELD: usize = 1_000;

/// Requests that no controller has seen, oldest first, each with the end of its wait.
#[derive(Debug, Default)]
pub(super) struct Held(VecDeque<(Mono, Asker, ControllerRequest)>);

impl Held {
    pub(super) fn askers(&self) -> impl Iterator<Item = Asker> {
        self.0.iter().map(|(_, asker, _)| *asker)
    }
}

impl Quorum {
    /// Asks the controller, now or when there is one that stays.
    pub(super) fn relay(
        &mut self,
        now: Now,
        asker: Asker,
        request: ControllerRequest,
        out: &mut Vec<Message>,
    ) {
        if self.expects_controller() && self.held.0.len() < MAX_HELD {
            let until = now.mono.plus_ms(HOLD_MS);
            self.held.0.push_back((until, asker, request));
        } else {
            self.ask(now, asker, request, out);
        }
    }

    /// Takes the request of a node that takes this one for the controller. Only a node that stops passes it on, and that
    /// to the leader of a later term, so no request goes round in a circle.
    pub(super) fn relay_for_node(
        &mut self,
        now: Now,
        ticket: PeerTicket,
        request: ControllerRequest,
        out: &mut Vec<Message>,
    ) {
        let leaving = self.member.as_ref().and_then(|it| it.session.leaving());
        if leaving == Some(Cause::Shutdown) {
            self.relay(now, Asker::Node(ticket), request, out);
        } else {
            self.ask_here(now, Asker::Node(ticket), request);
        }
    }

    /// Sends the requests whose wait is over. Raft's ticks bring this about in time.
    pub(super) fn release_held(&mut self, now: Now, out: &mut Vec<Message>) {
        while let Some((until, ..)) = self.held.0.front()
            && (*until <= now.mono || !self.expects_controller())
            && let Some((_, asker, request)) = self.held.0.pop_front()
        {
            self.ask(now, asker, request, out);
        }
    }

    /// Whether another node waits for an answer from this one.
    pub(super) fn owes_nodes(&self) -> bool {
        let mut askers = self.asked.values().copied().chain(self.held.askers());
        askers.any(|asker| matches!(asker, Asker::Node(_)))
    }

    /// Whether a new controller is about to take over.
    fn expects_controller(&self) -> bool {
        let image = self.controller.image();
        let hands_over = |leader| {
            let fenced = image.broker(leader).and_then(|broker| broker.fenced);
            fenced == Some(Cause::Shutdown) && image.live_brokers().next().is_some()
        };
        self.member.is_some()
            && !self.controller.lacks_majority()
            && self.leader().is_none_or(hands_over)
    }
}
