//! Tells a delayed copy of a marker under transaction protocol 1.
//!
//! A coordinator repeats a marker if it has no answer. The first copy may still arrive, even after the producer has begun
//! its next transaction. That one has the same epoch, and the copy would end it. A try is for one leader epoch only, so no
//! other replica and no checkpoint needs to know of it.

use chronik_model::ProducerId;

use super::ProducerTable;

/// One try of a coordinator to have a marker written. No try is older than the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MarkerTry {
    /// Of the leader that it was sent to.
    pub leader_epoch: i32,
    /// Of the coordinator that has sent it.
    pub coordinator_epoch: i32,
    /// Larger for each later try of that coordinator.
    pub number: u64,
}

impl ProducerTable {
    /// Whether the marker of a later try was appended for this producer.
    #[must_use]
    pub fn has_later_try(&self, producer_id: ProducerId, found: MarkerTry) -> bool {
        let epochs = |it: MarkerTry| (it.leader_epoch, it.coordinator_epoch);
        let newest = self.get(producer_id).map(|it| it.marker_try);
        newest.is_some_and(|it| epochs(it) == epochs(found) && it.number > found.number)
    }

    /// Notes the try of the marker that was just appended, which has made its producer active.
    pub(crate) fn note_marker_try(&mut self, producer_id: ProducerId, newest: MarkerTry) {
        if let Some(producer) = self.active.get_mut(&producer_id.0) {
            producer.marker_try = newest;
        }
    }
}
