//! Counts the batches of each connection for [flow control](chronik_memory::Flow), and pauses one whose window is full.

use std::sync::Arc;
use std::time::Duration;

use chronik_memory::{Flow, InFlight};
use chronik_messages::{ConnectionId, ShardId, ShardRequest, Ticket};
use chronik_model::Mono;

use super::slot::{Part, PartResult, ProduceSlot};
use crate::connection::Connection;
use crate::{Frontend, FrontendOutput};

/// What a batch counts beside its bytes: a small one may take a whole segment.
const BATCH_BYTES: u64 = 256;
/// After this time a paused connection hands in one more request. So its client hears what is wrong with a disk, and the
/// node hears that the client is gone.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// What a connection has produced.
#[derive(Debug, Default)]
pub(crate) struct Inflow {
    /// Since its batches were last counted.
    uncounted_bytes: u64,
    /// How often they were.
    counts: usize,
    flow: Option<Flow>,
    paused_at: Option<Mono>,
}

impl Inflow {
    pub(crate) const fn is_paused(&self) -> bool {
        self.paused_at.is_some()
    }
}

impl Frontend {
    /// Counts the batches of a request that were handed on. One partition stands for all that the connection has sent since
    /// the last count, and those of a request take turns at that.
    #[inline]
    pub(super) fn count_handed_on(
        &mut self,
        ticket: Ticket,
        slot: &ProduceSlot,
        out: &mut Vec<FrontendOutput>,
    ) {
        let bytes = slot.arrival.bytes + u64::from(slot.waiting) * BATCH_BYTES;
        let Some((in_flight, counts)) =
            self.count(slot.arrival.at, ticket.connection, bytes, false)
        else {
            return;
        };
        let parts = slot.parts.as_slice().iter();
        let mut waiting = parts.filter(|part| matches!(part.result, PartResult::Waiting));
        let chosen = waiting.nth(counts % slot.waiting as usize);
        let partition = chosen.and_then(Part::partition);
        let partition = partition.expect("a batch that was handed on has a partition");
        let shard = ShardId::of(partition, self.env.config.shard_count);
        let request = ShardRequest::InFlight(partition, in_flight);
        out.push(FrontendOutput::Shard(shard, request));
    }

    /// Counts a Produce request that was forwarded.
    pub(crate) fn count_forwarded(&mut self, now: Mono, ticket: Ticket, request_bytes: usize) {
        if let Some((in_flight, _)) = self.count(now, ticket.connection, request_bytes as u64, true)
        {
            self.forwarding.keep_in_flight(ticket, in_flight);
        }
    }

    /// Once a connection has sent enough, returns those bytes, and how often that has happened.
    #[inline]
    fn count(
        &mut self,
        now: Mono,
        id: ConnectionId,
        bytes: u64,
        is_forwarded: bool,
    ) -> Option<(InFlight, usize)> {
        let inflow = &mut self.connections.of_request(id).inflow;
        inflow.uncounted_bytes += bytes;
        let is_enough = inflow.uncounted_bytes >= self.env.config.memory.counted_bytes();
        is_enough.then(|| self.take_uncounted(now, id, is_forwarded))
    }

    #[inline(never)]
    fn take_uncounted(
        &mut self,
        now: Mono,
        id: ConnectionId,
        is_forwarded: bool,
    ) -> (InFlight, usize) {
        let (connection, env) = (self.connections.of_request(id), &self.env);
        let inflow = &mut connection.inflow;
        let new = || Flow::new(Arc::clone(&env.config.memory), env.waiter());
        let flow = inflow.flow.get_or_insert_with(new);
        let in_flight = flow.take(
            now,
            std::mem::take(&mut inflow.uncounted_bytes),
            is_forwarded,
        );
        if !flow.has_room(now) && inflow.paused_at.replace(now).is_none() {
            connection.socket_wait.hold(now);
            self.intake.pause(now, id);
        }
        inflow.counts = inflow.counts.wrapping_add(1);
        (in_flight, inflow.counts)
    }

    /// Ends the pause of a connection if it may go on. Returns whether it is still paused.
    pub(crate) fn stays_paused(&mut self, now: Mono, id: ConnectionId) -> bool {
        let Some(Connection { inflow, .. }) = self.connections.get(id) else {
            return false;
        };
        let flow = inflow.flow.as_mut().expect("a full window was the cause");
        let may_go_on = |at: &mut Mono| flow.has_room(now) || now.since(*at) >= LONGEST_PAUSE;
        inflow.paused_at.take_if(may_go_on).is_none()
    }
}
