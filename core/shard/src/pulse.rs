//! Notices a journal that has work and does not move, or the same of batches that bypass it.
//! A disk that hangs gives no error, and heartbeats need no disk: the broker would keep its partitions and acknowledge nothing.

use std::time::Duration;

use chronik_model::{Mono, mutant};
use chronik_storage::request::DiskToken;

const INTERVAL: Duration = Duration::from_secs(1);
/// The journal is stuck after so many looks without a commit. A pause of the whole process is one look.
const STUCK_LOOKS: u32 = 10;

/// Counts the seconds in which the journal has work and commits nothing.
#[derive(Debug, Default)]
pub(super) struct Pulse {
    /// Frames that the journal has taken and not committed.
    pub(super) under_way: usize,
    idle_looks: u32,
    /// The oldest write or sync of a segment that an acknowledgement waited for at the last look, and at how many before.
    awaited: Option<(DiskToken, u32)>,
    is_stuck: bool,
    /// When to look next; `None` for a broker that is alone.
    pub(super) due: Option<Mono>,
}

impl Pulse {
    pub(super) fn start(&mut self, now: Mono) {
        self.due.get_or_insert(now + INTERVAL);
    }

    pub(super) const fn sealed(&mut self, frames: usize) {
        self.under_way += frames;
    }

    pub(super) fn committed(&mut self) {
        assert!(self.under_way > 0, "only a sealed frame is committed");
        self.under_way -= 1;
        self.idle_looks = 0;
    }

    /// Whether the disk is stuck, if that has changed.
    pub(super) fn look(
        &mut self,
        now: Mono,
        has_open_frame: bool,
        awaited: Option<DiskToken>,
    ) -> Option<bool> {
        self.due.take_if(|due| *due <= now)?;
        self.start(now);
        let has_work = has_open_frame || self.under_way > 0;
        self.idle_looks = if has_work {
            self.idle_looks.saturating_add(1)
        } else {
            0
        };
        let same = self.awaited.filter(|(token, _)| Some(*token) == awaited);
        let awaited_looks = same.map_or(1, |(_, looks)| looks.saturating_add(1));
        self.awaited = awaited.map(|token| (token, awaited_looks));
        let is_stuck = self.idle_looks >= STUCK_LOOKS
            || (awaited_looks >= STUCK_LOOKS && !mutant!(BulkNotTimed));
        (std::mem::replace(&mut self.is_stuck, is_stuck) != is_stuck).then_some(is_stuck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_journal_is_stuck_from_ten_seconds_without_a_commit_until_the_next() {
        let mut pulse = Pulse::default();
        pulse.start(Mono(0));
        let changes = (1..60).filter_map(|second| {
            match second {
                21 => pulse.sealed(1),
                40 => pulse.committed(),
                _ => {}
            }
            Some((
                second,
                pulse.look(Mono(0).plus_ms(second * 1_000), false, None)?,
            ))
        });
        assert_eq!(changes.collect::<Vec<_>>(), [(30, true), (40, false)]);
    }

    #[test]
    fn so_is_a_sync_that_an_acknowledgement_waits_for() {
        let mut pulse = Pulse::default();
        pulse.start(Mono(0));
        let changes = (1..60).filter_map(|second: i64| {
            let token = if (21..40).contains(&second) {
                21
            } else {
                second
            };
            let awaited = Some(DiskToken(token.unsigned_abs()));
            Some((
                second,
                pulse.look(Mono(0).plus_ms(second * 1_000), false, awaited)?,
            ))
        });
        assert_eq!(changes.collect::<Vec<_>>(), [(30, true), (40, false)]);
    }

    chronik_model::killed_by!(BulkNotTimed, so_is_a_sync_that_an_acknowledgement_waits_for);
}
