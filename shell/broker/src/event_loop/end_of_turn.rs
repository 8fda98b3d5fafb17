//! What a loop does once the requests of a turn are in: the commit, the counters, and the writes to connections.

use std::collections::VecDeque;

use chronik_metrics::{AcksLabel, LoopCounters};
use chronik_model::Now;
use chronik_node::{Observation, ShardInput};
use chronik_storage::journal::scheduler::LoopTurn;

use super::EventLoop;
use super::connection::Flushed;
use crate::hub::OwnWrites;
use crate::links::fetcher::Fetcher;

impl EventLoop {
    /// The requests of the turn are all in: the shards get them, and begin their urgent writes. Describes the turn if they
    /// want a commit.
    pub(super) fn end_requests(&mut self, now: Now, mut writes: OwnWrites<'_>) -> Option<LoopTurn> {
        let mut wants_commit = false;
        self.hand_over(now);
        self.serve_tunnels(now);
        for index in 0..self.touched.len() {
            if self.touched.get_mut(index).is_some_and(std::mem::take) {
                if self.hub.wants_end_turn(index) {
                    self.step_shard(now, index, ShardInput::EndTurn, writes.as_deref_mut());
                }
                wants_commit |= self.hub.wants_commit(index);
            }
        }
        if self.asked > 0 && self.hub.links().is_some() {
            // The pushes of these steps leave in this turn.
            self.take_messages(now);
        }
        for observation in self.frontend.take_observations() {
            observe(&self.counters, observation);
        }
        let turn = LoopTurn {
            event_loop: self.config.index,
            requests: std::mem::take(&mut self.asked),
            has_unread: !self.unread.is_empty() || self.fetcher.iter().any(Fetcher::has_unread),
        };
        wants_commit.then_some(turn)
    }

    /// Sends all output, each connection's with as few writes as it takes.
    pub(super) fn send_output(&mut self, now: Now) {
        // Reports go first: all producers of another leader's round wait for each.
        if let Some(fetcher) = &mut self.fetcher {
            fetcher.send();
        }
        self.flush_dirty(now);
    }

    pub(super) fn step_shard(
        &mut self,
        now: Now,
        shard: usize,
        input: ShardInput,
        writes: OwnWrites<'_>,
    ) {
        let (mut replies, mut inputs) = (std::mem::take(&mut self.replies), VecDeque::new());
        (self.hub).step_shard_writing(now, shard, input, (&mut replies, writes));
        self.sort_out(replies, &mut inputs);
        for input in inputs {
            self.step(now, input);
        }
    }

    pub(super) fn flush_dirty(&mut self, now: Now) {
        let mut dirty = std::mem::take(&mut self.dirty);
        for index in dirty.drain(..) {
            self.timed_flush(now, index);
        }
        // What closing a connection made dirty.
        dirty.append(&mut self.dirty);
        self.dirty = dirty;
    }

    pub(super) fn flush(&mut self, now: Now, index: u32) {
        let place = self
            .connections
            .get_mut(index as usize)
            .and_then(Option::as_mut);
        let Some(connection) = place else { return };
        let id = connection.id;
        let before = connection.output_bytes();
        if !connection.blocked {
            connection.last_sent = now.mono;
        }
        let flushed = connection.flush();
        connection.account_small(&self.hub.memory);
        let sent = before - connection.output_bytes();
        let hungry = std::mem::take(&mut connection.starved_by_output);
        let closing = connection.closing;
        if sent > 0 {
            connection.last_active = now.mono;
            connection.traffic.sent(sent);
        }
        if Some(connection.listener) == self.config.broker_listener {
            self.counters.replicated(sent as u64);
        }
        self.counters.sent(sent as u64);
        match flushed {
            Flushed::All if closing => self.close(now, id),
            Flushed::All if hungry => self.unread.push_back(id),
            Flushed::All => {}
            Flushed::Blocked => {
                if let Some(connection) = self.connection(id) {
                    connection.starved_by_output = hungry;
                }
            }
            Flushed::Failed => self.close(now, id),
        }
    }
}

fn observe(counters: &LoopCounters, observation: Observation) {
    match observation {
        Observation::Produced {
            acks,
            records,
            bytes,
            took,
        } => {
            counters.produced(records, bytes);
            counters.produce_done(acks_label(acks), took);
        }
        Observation::ProduceFailed { bytes } => counters.produce_failed(bytes),
        Observation::Fetched { bytes, failed } => {
            counters.fetched(bytes);
            if failed {
                counters.fetch_failed();
            }
        }
        Observation::ProduceForwarded { took } => counters.produce_forwarded(took),
        Observation::ForwardingFailed => counters.forwarding_failed(),
        Observation::Malformed => counters.error(),
    }
}

const fn acks_label(acks: i16) -> AcksLabel {
    match acks {
        0 => AcksLabel::None,
        1 => AcksLabel::Leader,
        _ => AcksLabel::All,
    }
}
