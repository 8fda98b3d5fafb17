//! Where a log begins, for its clients and on this disk.

use bytes::{BufMut, BytesMut};
use chronik_model::Offset;

use super::EpochHistory;
use crate::checkpoint::MAX_OFFSET;
use crate::codec::{Reader, Truncated};

/// The two starts of a log, and what no local batch tells of the offsets between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Starts {
    /// The log start.
    pub log: Offset,
    /// The local start; at least the log start.
    pub local: Offset,
    /// The leader epochs of the offsets between them, as far as they are known.
    pub epochs: EpochHistory,
}

impl Starts {
    /// Of a log that has all its records on this disk.
    pub(crate) fn at(start: Offset) -> Self {
        Self::new(start, start, &EpochHistory::default())
    }

    /// Takes from `all` the epochs between the two starts.
    pub(crate) fn new(log: Offset, local: Offset, all: &EpochHistory) -> Self {
        assert!(log <= local, "the log start is below the local start");
        let mut epochs = all.clone();
        epochs.truncate_start(log);
        epochs.truncate_end(local);
        Self { log, local, epochs }
    }

    /// Whether another tier has records that this disk lacks.
    pub(crate) fn is_evicted(&self) -> bool {
        self.log < self.local
    }

    /// Takes in what an operation of the journal says. It may be older than these starts.
    pub(crate) fn follow(&mut self, told: &Self) {
        if told.local >= self.local {
            self.clone_from(told);
        } else {
            self.log = self.log.max(told.log);
        }
    }

    /// Forgets the oldest epochs, until the others fit `room` bytes.
    pub(crate) fn fit(&mut self, room: usize) {
        let pairs = self.epochs.pairs();
        let excess = pairs.len().saturating_sub(room / EpochHistory::PAIR_BYTES);
        self.epochs = EpochHistory::from_pairs(pairs.skip(excess));
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_i64_le(self.log.0);
        out.put_i64_le(self.local.0);
        self.epochs.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        let (log, local) = (Offset(reader.i64()?), Offset(reader.i64()?));
        let epochs = EpochHistory::decode(reader)?;
        let is_possible = [Offset::ZERO, log, local, MAX_OFFSET].is_sorted();
        let starts = is_possible.then(|| Self::new(log, local, &epochs));
        starts.ok_or(Truncated)
    }
}

#[cfg(test)]
mod tests {
    use chronik_model::LeaderEpoch;

    use super::*;

    fn starts(log: i64, local: i64) -> Starts {
        let pairs = [(1, 0), (2, 10), (3, 20)];
        let pairs = pairs.map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start)));
        Starts::new(Offset(log), Offset(local), &EpochHistory::from_pairs(pairs))
    }

    #[test]
    fn only_the_epochs_between_the_starts_are_kept() {
        let check = |mut starts: Starts, room, expected: &[(i32, i64)]| {
            starts.fit(room);
            let found: Vec<_> = starts.epochs.pairs().map(|it| (it.0.0, it.1.0)).collect();
            assert_eq!(found, expected);
        };
        check(starts(5, 20), 99, &[(1, 5), (2, 10)]);
        check(starts(10, 21), 99, &[(2, 10), (3, 20)]);
        check(starts(15, 15), 99, &[]);
        check(starts(0, 30), 35, &[(2, 10), (3, 20)]);
    }

    #[test]
    fn an_older_operation_moves_the_log_start_only() {
        let check = |told: Starts, expected: (i64, i64)| {
            let mut known = starts(5, 20);
            known.follow(&told);
            assert_eq!((known.log.0, known.local.0), expected);
        };
        check(starts(0, 10), (5, 20));
        check(starts(12, 12), (12, 20));
        check(starts(5, 30), (5, 30));
        check(starts(25, 25), (25, 25));
    }
}
