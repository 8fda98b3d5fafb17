//! The part of a stop in which a node leads nothing any more, and its clients move to the other nodes.
//!
//! Several libraries do not repeat an admin or group request whose connection ends under it. So the node *lingers*: it
//! answers until its clients are quiet. Then it *dismisses* them: it reads no more, and closes each connection behind its
//! last reply. Without clients neither step waits.

use std::time::Duration;

use chronik_messages::{Clients, FrontendId, FrontendInput, Message, Order};
use chronik_model::Mono;

/// Some clients never stop asking.
const LONGEST_LINGER: Duration = Duration::from_secs(3);
/// Some clients do not read their replies.
const LONGEST_DISMISSAL: Duration = Duration::from_secs(2);

/// See the module.
#[derive(Debug)]
pub(super) struct Farewell {
    /// By frontend.
    clients: Vec<Clients>,
    /// No more requests are read.
    pub(super) dismisses: bool,
    /// When the present step ends at the latest.
    pub(super) until: Mono,
    /// Each step gets a quarter of the stop's time at most: the rest is for the disk.
    share: Duration,
}

impl Farewell {
    /// `deadline` is that of the whole stop.
    pub(super) fn begin(now: Mono, deadline: Mono, frontends: u16, out: &mut Vec<Message>) -> Self {
        let share = deadline.since(now) / 4;
        let farewell = Self {
            clients: vec![Clients::Asking; usize::from(frontends)],
            dismisses: false,
            until: now + LONGEST_LINGER.min(share),
            share,
        };
        farewell.tell_frontends(|| FrontendInput::Linger, out);
        farewell
    }

    pub(super) fn note(&mut self, frontend: FrontendId, clients: Clients) {
        let known = self.clients.get_mut(usize::from(frontend.0));
        *known.expect("only frontends that linger report") = clients;
    }

    /// Takes the next step if it is due. Returns whether the farewell is over.
    pub(super) fn advance(&mut self, now: Mono, out: &mut Vec<Message>) -> bool {
        if !self.dismisses && (self.until <= now || !self.clients.contains(&Clients::Asking)) {
            self.dismisses = true;
            self.until = now + LONGEST_DISMISSAL.min(self.share);
            out.push(Message::Process(Order::Drain));
            self.tell_frontends(|| FrontendInput::Dismiss, out);
        }
        self.until <= now || self.clients.iter().all(|it| *it == Clients::Dismissed)
    }

    fn tell_frontends(&self, input: impl Fn() -> FrontendInput, out: &mut Vec<Message>) {
        let frontends = (0..).map(FrontendId).take(self.clients.len());
        out.extend(frontends.map(|frontend| Message::Frontend(frontend, input())));
    }
}
