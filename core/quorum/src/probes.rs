//! A frontend asks whether the other brokers still run (`core/frontend/src/leader_hints/probes.rs`). It hears only a yes.

use std::collections::VecDeque;

use chronik_messages::{FrontendId, FrontendInput, Message, PeersInput};
use chronik_model::{Mono, NodeId, Now};

use super::Quorum;

/// Nobody waits for a broker that has answered no ping for this long: it has not died just now.
const SILENT_MS: i64 = 1_000;

/// When each question came, from whom, and that frontend's name for it; oldest first.
#[derive(Debug, Default)]
pub(super) struct Probes(VecDeque<(Mono, FrontendId, Mono)>);

impl Quorum {
    pub(super) fn probe(&mut self, now: Now, from: FrontendId, name: Mono, out: &mut Vec<Message>) {
        self.member().probes.0.push_back((now.mono, from, name));
        out.push(Message::Peers(PeersInput::PingAll));
    }

    /// What follows from any input in a cluster.
    pub(super) fn answer_probes(&mut self, now: Now, out: &mut Vec<Message>) {
        let Some((member, view)) = self.member.as_mut().zip(self.published.as_ref()) else {
            return;
        };
        let is_answered = |(at, ..): &mut (Mono, FrontendId, Mono)| {
            let is_awaited = |node_id: NodeId| {
                let pinged = member.lease.pinged(node_id);
                pinged.is_some_and(|it| it < *at && now.mono < it.plus_ms(SILENT_MS))
            };
            !view.image.live_brokers().any(|it| is_awaited(it.node_id))
        };
        while let Some((_, from, name)) = member.probes.0.pop_front_if(is_answered) {
            out.push(Message::Frontend(from, FrontendInput::Probed(name)));
        }
    }
}
