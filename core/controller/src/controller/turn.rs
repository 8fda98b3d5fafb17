//! The active controller ends the turn to stop. Every node keeps the time of it, so a successor needs no wall clock.

use super::{Controller, offset_of};
use crate::controller_io::ControllerOutput;
use crate::members::steering::Health;
use crate::record::MetadataRecord;
use crate::turn::{Holder, advance};

impl Controller {
    /// After each tick, and when a node has gone.
    pub(super) fn watch_turn(&mut self, out: &mut Vec<ControllerOutput>) {
        let Some(turn) = self.image.turn().copied() else {
            return;
        };
        self.turn_seen.take_if(|(offset, _)| *offset != turn.offset);
        let (_, since) = *self.turn_seen.get_or_insert((turn.offset, self.now));
        let age = self.now.since(since);
        // A change of the turn that is on its way comes first.
        let pending = self.active.as_ref().map(|it| &it.pending);
        let Some(image) = pending.filter(|it| it.turn() == Some(&turn)) else {
            return;
        };
        let member = image.members().and_then(|it| it.get(turn.node_id));
        let health = member.map(|it| self.health(it));
        let holder = Holder {
            age,
            is_away: self.gone.contains_key(&turn.node_id) || health == Some(Health::Away),
            follows: health == Some(Health::Ready),
        };
        let next_offset = offset_of(self.consensus.last_index()).next();
        if let Some(next) = advance(image, holder, next_offset) {
            self.propose_all(&[MetadataRecord::Turn(next)], out);
        }
    }
}
