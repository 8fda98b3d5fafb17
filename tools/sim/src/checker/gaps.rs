//! How long producers wait after a kill: from the death of a leader's process to the first answer to `acks=all` for one
//! of its partitions. A kill counts if no other fault is near, and an idempotent producer was connected to the broker.

use chronik_model::Mono;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::actor::{ActorId, BrokerId};
use crate::history::{End, Fact, OpId, Place};
use crate::plan::{Fault, FaultKind};

/// So long after the end of a fault, cluster and clients are taken to be over it.
const SETTLE_NS: u64 = 1_500_000_000;

#[derive(Debug)]
struct Kill {
    at: Mono,
    places: Vec<Place>,
    /// Batches that were sent to these partitions since.
    sent: FxHashSet<(ActorId, OpId)>,
}

/// Measures how long producers wait after the kill of a leader.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    pub(super) measured_ms: Vec<u64>,
    /// The broker that each idempotent producer heard from last.
    producers: FxHashMap<ActorId, Option<BrokerId>>,
    calm_from: Mono,
    kill: Option<Kill>,
}

impl Gaps {
    /// A fault hits the leader of these partitions.
    pub(super) fn fault(&mut self, at: Mono, fault: &Fault, places: Vec<Place>) {
        let is_felt = self.producers.values().any(|it| *it == Some(fault.broker));
        let counts = fault.kind == FaultKind::Crash && at >= self.calm_from && is_felt;
        self.calm_from = self.calm_from.max(Mono(at.0 + fault.lasts_ns + SETTLE_NS));
        let sent = FxHashSet::default();
        self.kill = counts.then_some(Kill { at, places, sent });
    }

    pub(super) fn answers(&mut self, broker: BrokerId, actor: ActorId) {
        if let Some(heard) = self.producers.get_mut(&actor) {
            *heard = Some(broker);
        }
    }

    pub(super) fn fact(&mut self, at: Mono, actor: ActorId, fact: &Fact) {
        if let Fact::ProducerId { .. } = fact {
            self.producers.insert(actor, None);
        }
        let Some(kill) = &mut self.kill else { return };
        if let Fact::Sent {
            op,
            place,
            acks: -1,
            ..
        } = fact
            && kill.places.contains(place)
        {
            kill.sent.insert((actor, *op));
        }
        if let Fact::SendEnded {
            op,
            end: End::Done(_),
        } = fact
            && kill.sent.contains(&(actor, *op))
        {
            self.measured_ms.push((at.0 - kill.at.0) / 1_000_000);
            self.kill = None;
        }
    }
}
