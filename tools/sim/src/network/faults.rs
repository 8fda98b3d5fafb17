//! What goes wrong with connections.

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_protocol::ApiKey;

use super::{Caller, Network, Piece, Port, Times, Way, Wire, WireId, index};
use crate::actor::BrokerId;
use crate::plan::Fault;
use crate::sickness::delay_ns;

impl Network {
    /// Resets some connections of a broker: any part of what is under way arrives, then the end on
    /// both sides. Returns how many.
    pub(crate) fn reset(&mut self, times: &mut Times<'_>, broker: BrokerId, rng: &mut Rng) -> u64 {
        let hit = self.choose(broker, rng);
        for id in &hit {
            self.cut_short(*id, rng);
            self.put(times, *id, Way::Up, Piece::End);
            self.put(times, *id, Way::Down, Piece::End);
        }
        hit.len() as u64
    }

    /// The caller's side of some connections is gone, and the broker is never told. Returns how many.
    pub(crate) fn halve(&mut self, times: &mut Times<'_>, broker: BrokerId, rng: &mut Rng) -> u64 {
        let hit = self.choose(broker, rng);
        for id in &hit {
            self.cut_short(*id, rng);
            self.put(times, *id, Way::Down, Piece::End);
            if let Some(wire) = self.wires.get_mut(index(*id)) {
                self.by_caller.remove(&wire.caller);
            }
        }
        hit.len() as u64
    }

    /// Bytes stand still until a time: on their way to the broker, from it, or both.
    pub(crate) fn clog(&mut self, broker: BrokerId, until: Mono, rng: &mut Rng) {
        let ways = 1 + rng.below(3);
        if let Some([up, down]) = self.clogged.get_mut(usize::from(broker.0)) {
            if ways & 1 > 0 {
                *up = until.max(*up);
            }
            if ways & 2 > 0 {
                *down = until.max(*down);
            }
        }
    }

    /// Whether the bytes that a broker sends stand still.
    pub(crate) fn is_clogged_down(&self, broker: BrokerId, now: Mono) -> bool {
        let ways = self.clogged.get(usize::from(broker.0));
        ways.is_some_and(|[_, down]| now < *down)
    }

    /// Bytes stand still until a time between a broker and one or all others, in one direction or both. Returns
    /// whether it is all.
    pub(crate) fn cut(&mut self, broker: BrokerId, until: Mono, rng: &mut Rng) -> bool {
        let one = rng.below(u64::from(self.brokers().max(2)) - 1);
        let is_alone = rng.below(2) == 0;
        let ways = rng.below(4);
        let others = (0..self.brokers()).map(BrokerId).filter(|it| *it != broker);
        for (_, other) in (0..)
            .zip(others)
            .filter(|(index, _)| is_alone || *index == one)
        {
            let pairs = [(0, (broker, other)), (1, (other, broker))];
            for (_, pair) in pairs.into_iter().filter(|(spared, _)| *spared != ways) {
                self.cut_one_way(pair, until);
            }
        }
        is_alone
    }

    /// Bytes from the first broker to the second stand still until a time.
    pub(crate) fn cut_one_way(&mut self, pair: (BrokerId, BrokerId), until: Mono) {
        let cut = self.cuts.entry(pair).or_default();
        *cut = until.max(*cut);
    }

    /// No byte reaches or leaves a broker until a time.
    pub(crate) fn silence(&mut self, broker: BrokerId, until: Mono) {
        if let Some(ways) = self.clogged.get_mut(usize::from(broker.0)) {
            *ways = ways.map(|it| it.max(until));
        }
    }

    /// Bytes take longer until a time between the fault's broker and all others. With bit 4 of its chance that holds for the
    /// next broker only. Bits 2 and 3 may spare one direction.
    pub(crate) fn slow_down(&mut self, fault: &Fault, until: Mono) {
        let (broker, brokers) = (fault.broker, self.brokers());
        let (spared, is_one) = (fault.seed >> 2 & 3, fault.seed & 1 << 4 > 0);
        for distance in 1..if is_one { 2 } else { brokers } {
            let other = BrokerId((broker.0 + distance) % brokers);
            let ways = [(0, (broker, other)), (1, (other, broker))];
            for (_, pair) in ways.into_iter().filter(|(way, _)| *way != spared) {
                self.slow_links.insert(pair, (until, delay_ns(fault)));
            }
        }
    }

    /// Until a time, bytes stand still on the connections of other brokers to the fault's broker, but for those of the quorum.
    /// With bit 2 of its chance it is that broker's connections to the others, and with bit 4 only those of the next broker.
    pub(crate) fn close_port(&mut self, fault: &Fault, until: Mono) {
        let (broker, brokers) = (fault.broker, self.brokers());
        let (is_outbound, is_one) = (fault.seed & 1 << 2 > 0, fault.seed & 1 << 4 > 0);
        for distance in 1..if is_one { 2 } else { brokers } {
            let other = BrokerId((broker.0 + distance) % brokers);
            let pair = if is_outbound {
                (broker, other)
            } else {
                (other, broker)
            };
            self.closed_ports.insert(pair, until);
        }
    }

    /// Lets one connection between brokers stand still now and then, so that markers and the answers to a partition's
    /// questions overtake each other. Returns whether the caller loses the connection while its marker is on its way.
    pub(super) fn delay_call(&mut self, now: Mono, id: WireId, frame: &[u8]) -> bool {
        const MS: u64 = 1_000_000;
        let wire = self.wires.get_mut(index(id));
        let Some(wire) = wire.filter(|wire| wire.port != Port::Quorum) else {
            return false;
        };
        let is = |key: ApiKey| frame.get(4..6) == Some(&key.code().to_be_bytes()[..]);
        let way = if is(ApiKey::WriteTxnMarkers) {
            Way::Up
        } else if is(ApiKey::AddPartitionsToTxn) {
            Way::Down
        } else {
            return false;
        };
        let (most_ms, is_lost) = match self.rng.below(100) {
            0..=7 => (80, false),
            8..=11 if way == Way::Up => (600, true),
            _ => return false,
        };
        let until = Mono(now.0 + self.rng.below(most_ms * MS));
        wire.pipe(way).wait_for(until);
        is_lost
    }

    /// Bytes move again.
    pub(crate) fn unclog(&mut self, broker: BrokerId) {
        self.cuts.retain(|(from, _), _| *from != broker);
        self.closed_ports.retain(|(from, _), _| *from != broker);
        self.slow_links.retain(|(from, _), _| *from != broker);
        if let Some(ways) = self.clogged.get_mut(usize::from(broker.0)) {
            *ways = [Mono(0); 2];
        }
    }

    /// A broker's process is gone: its machine ends all its connections, and any part of what was
    /// under way from it arrives.
    pub(crate) fn process_died(&mut self, times: &mut Times<'_>, broker: BrokerId, rng: &mut Rng) {
        for id in self.standing(broker) {
            self.cut_short(id, rng);
            self.close_down(times, id);
        }
        for (caller, id) in self.opened_by(broker) {
            self.cut_short(id, rng);
            self.close_up(times, caller);
        }
    }

    /// A broker's machine is gone: nobody says so to the others. They learn of it when they write
    /// and the machine is there again; those whom it had called never do.
    pub(crate) fn machine_died(&mut self, broker: BrokerId, rng: &mut Rng) {
        for (caller, id) in self.opened_by(broker) {
            self.cut_short(id, rng);
            self.by_caller.remove(&caller);
            self.deafen(id);
        }
        for id in self.standing(broker) {
            // TCP repeats a handshake that is lost. Clients give it up by themselves; brokers rely on that repetition.
            let is_opening = |wire: &Wire| wire.caller.broker().is_some() && wire.down.is_opening();
            if !self.wire(id).is_some_and(is_opening) {
                self.cut_short(id, rng);
            }
            if let Some(wire) = self.wires.get_mut(index(id)) {
                wire.socket = None;
            }
        }
    }

    /// Connections that a broker has opened to others.
    fn opened_by(&self, broker: BrokerId) -> Vec<(Caller, WireId)> {
        let opened = self.by_caller.iter();
        opened
            .filter(|(caller, _)| caller.broker() == Some(broker))
            .map(|(caller, id)| (*caller, *id))
            .collect()
    }

    fn standing(&self, broker: BrokerId) -> Vec<WireId> {
        let wires = (0..).zip(&self.wires);
        wires
            .filter(|(_, wire)| wire.broker == broker && wire.socket.is_some())
            .map(|(id, _)| WireId(id))
            .collect()
    }

    /// About half of a broker's connections, and at least one where there is one.
    fn choose(&self, broker: BrokerId, rng: &mut Rng) -> Vec<WireId> {
        let standing = self.standing(broker);
        let sure = usize::try_from(rng.below(standing.len() as u64)).unwrap_or(0);
        let chosen = (0..).zip(standing);
        chosen
            .filter(|(place, _)| *place == sure || rng.below(2) == 0)
            .map(|(_, id)| id)
            .collect()
    }

    fn cut_short(&mut self, id: WireId, rng: &mut Rng) {
        if let Some(wire) = self.wires.get_mut(index(id)) {
            for pipe in [&mut wire.up, &mut wire.down] {
                let kept = rng.below(pipe.len() as u64 + 1);
                pipe.truncate(usize::try_from(kept).unwrap_or(0));
            }
        }
    }
}
