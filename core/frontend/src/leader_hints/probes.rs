//! Metadata and FindCoordinator requests wait until the other brokers have answered a ping.
//!
//! A client often learns of a broker's death some milliseconds before this node does, and asks at once. A dead process
//! answers no ping, so the request is still here when that broker becomes a suspect (`suspects.rs`).

use std::collections::VecDeque;

use chronik_messages::ConnectionId;
use chronik_model::{Mono, Now};

/// Longest wait: a broker may be slow or silent. The connections of a killed process end well within this time.
const PROBE_MS: i64 = 50;

/// Connections whose backlog begins with such a request, each with the time at which it came, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Probes(VecDeque<(Mono, ConnectionId)>);

impl Probes {
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.0.front().map(|(at, _)| at.plus_ms(PROBE_MS))
    }

    pub(super) fn hold(&mut self, now: Now, id: ConnectionId) {
        self.0.push_back((now.mono, id));
    }

    /// The pings up to this time are answered. Returns the connections that have waited for them.
    pub(crate) fn take_answered(&mut self, until: Mono) -> Vec<ConnectionId> {
        let count = self.0.partition_point(|(at, _)| *at <= until);
        self.0.drain(..count).map(|(_, id)| id).collect()
    }

    /// A connection that has waited long enough.
    pub(crate) fn pop_due(&mut self, now: Now) -> Option<ConnectionId> {
        let is_due = self.deadline()? <= now.mono;
        self.0.pop_front_if(|_| is_due).map(|(_, id)| id)
    }
}
