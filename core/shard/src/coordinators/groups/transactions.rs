//! Markers on `__consumer_offsets`: the group coordinator takes each one in the step that appends it.

use chronik_model::batch::ControlKind;
use chronik_model::{ProducerId, mutant};
use chronik_storage::LogSlot;

use crate::coordinators::written::Written;
use crate::coordinators::{Coordinating, State};

impl Coordinating<'_> {
    /// A marker was appended to a log just now. If a group coordinator lives there, the offsets of the transaction become
    /// valid or are dropped, and replies about their groups wait until the marker is below the high watermark.
    pub(crate) fn see_marker(self, slot: LogSlot, producer_id: ProducerId, kind: ControlKind) {
        let Some(hosted) = self.all.groups.hosted.get_mut(&slot) else {
            return;
        };
        let log_end = self.cx.replicas.held_log(slot).log_end;
        match &mut hosted.state {
            State::Ready if kind == ControlKind::Commit && mutant!(MarkerAnsweredBeforeOffsets) => {
            }
            State::Ready => {
                let groups = hosted.machine.end_transaction(producer_id, kind);
                hosted.written.add(groups, log_end);
            }
            // The load has not seen all offsets of the transaction yet, so it goes on to the marker.
            State::Loading { end, .. } => {
                *end = log_end;
                hosted.written = Written::new(log_end);
            }
            // The next load reads the whole log.
            State::Failed => {}
        }
    }
}
