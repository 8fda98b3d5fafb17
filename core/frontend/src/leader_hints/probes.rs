//! Metadata and FindCoordinator requests wait until the other brokers have answered a ping.
//!
//! A client often learns of a broker's death some milliseconds before this node does, and asks at once. A dead process
//! answers no ping, so the request is still here when that broker becomes a suspect (`suspects.rs`).

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_messages::{ConnectionId, QuorumInput};
use chronik_model::{Mono, Now, mutant};

use crate::{Frontend, FrontendOutput};

/// Longest wait: a broker may be slow or silent. The connections of a killed process end well within this time.
const PROBE_MS: i64 = 50;

/// Connections whose backlog begins with such a request, each with the time at which it came, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Probes(VecDeque<(Mono, ConnectionId)>);

impl Probes {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.0.front().map(|(at, _)| at.plus_ms(PROBE_MS))
    }
}

impl Frontend {
    /// Keeps such a request for later, unless it has waited already. Returns whether it did.
    pub(crate) fn probe_first(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let is_alone = self.env.view.voters.len() == 1 && self.env.view.listed_brokers() <= Some(1);
        let connection = self.connections.of_request(id);
        if std::mem::take(&mut connection.has_waited) || is_alone || mutant!(DeadLeaderNamed) {
            return false;
        }
        connection.hold(frame);
        self.probes.0.push_back((now.mono, id));
        let probe = QuorumInput::Probe(self.env.config.id, now.mono);
        out.push(FrontendOutput::Quorum(probe));
        true
    }

    /// Goes on with the requests that came up to this time.
    pub(crate) fn probed(&mut self, now: Now, until: Mono, out: &mut Vec<FrontendOutput>) {
        // Those behind them may begin to wait in this step.
        let count = self.probes.0.partition_point(|(at, _)| *at <= until);
        for (_, id) in self.probes.0.drain(..count).collect::<Vec<_>>() {
            self.lower_barrier(now, id, out);
        }
    }

    pub(crate) fn expire_probes(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        while self.probes.deadline().is_some_and(|due| due <= now.mono)
            && let Some((_, id)) = self.probes.0.pop_front()
        {
            self.lower_barrier(now, id, out);
        }
    }
}
