//! Which log a stored state is about. Unclean elections can bring back a log that parts from it long before the last write.

use chronik_model::codec::wire::{Reader, WireError, Writer};
use chronik_model::{LeaderEpoch, Offset};

/// Most epochs of a lineage.
const MAX_EPOCHS: usize = 4;
const EPOCH_BYTES: usize = 12;

/// The newest leader epochs of the writer's log with their first offsets, newest first. It is stored from feature version 4 on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lineage([Option<(LeaderEpoch, Offset)>; MAX_EPOCHS]);

impl Lineage {
    /// That of a log with these epochs, newest first.
    pub fn of(mut epochs: impl Iterator<Item = (LeaderEpoch, Offset)>) -> Self {
        Self(std::array::from_fn(|_| epochs.next()))
    }

    /// Whether nothing is known of the log.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.epochs().next().is_none()
    }

    /// Up to where another log has the same records. `end_of` says where an epoch ends there, if it has that epoch.
    ///
    /// # Errors
    /// It has none of these epochs, so the logs part at this offset or before.
    pub fn shared_end(
        &self,
        end_of: impl Fn(LeaderEpoch) -> Option<Offset>,
    ) -> Result<Offset, Offset> {
        let mut next = Offset(i64::MAX);
        for (epoch, start) in self.epochs() {
            if let Some(end) = end_of(epoch) {
                return Ok(end.min(next));
            }
            next = start;
        }
        Err(next)
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) {
        out.long_length(self.epochs().count());
        for (epoch, start) in self.epochs() {
            out.i32(epoch.0);
            out.i64(start.0);
        }
    }

    pub(super) fn read(it: &mut Reader<'_>) -> Result<Self, WireError> {
        let (count, mut found) = (it.array_len(EPOCH_BYTES)?, Self::default());
        for place in found.0.iter_mut().take(count) {
            *place = Some((LeaderEpoch(it.i32()?), Offset(it.i64()?.max(0))));
        }
        Ok(found)
    }

    fn epochs(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.0.into_iter().flatten()
    }
}
