//! The partition that a run restores.

use bytes::Bytes;
use chronik_model::batch::BatchMut;
use chronik_model::{LeaderEpoch, Offset};

use crate::actor::ActorId;
use crate::client::dice::Dice;
use crate::client::values::BatchStyle;
use crate::clock::WALL_START_MS;
use crate::history::Value;

/// Batches with offsets and leader epochs of their own, and with gaps as compaction leaves them.
#[derive(Debug)]
pub(super) struct Backup {
    /// No batch lies before this offset.
    pub(super) begin: i64,
    /// The log start, which may lie within a batch.
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) newest_epoch: i32,
    pub(super) records: Vec<(i64, Value)>,
    /// Each with the offset behind it.
    batches: Vec<(i64, Vec<u8>)>,
}

impl Backup {
    /// Draws so many batches, and at least one.
    pub(super) fn draw(actor: ActorId, count: u64, dice: &mut Dice) -> Self {
        let (style, begin) = (BatchStyle::draw(dice, true), dice.pick(&[0, 0, 7, 1 << 33]));
        let (mut end, mut epoch) = (begin, dice.pick(&[0, 3]));
        let (mut records, mut batches) = (Vec::new(), Vec::new());
        for _ in 0..count.max(1) {
            if dice.chance(20) {
                end += i64::from(dice.small(1, 50));
            }
            epoch += i32::from(dice.chance(15));
            let first = records.len() as u64;
            let numbers = first..first + dice.between(1, style.records);
            let values: Vec<Value> = numbers.map(|number| Value { actor, number }).collect();
            let (batch, _) = style.write(&values, (WALL_START_MS, None), false, dice);
            let mut batch = Vec::from(batch);
            let mut patched = BatchMut::new(&mut batch).expect("it was just written");
            patched.assign(Offset(end), LeaderEpoch(epoch));
            for value in values {
                records.push((end, value));
                end += 1;
            }
            batches.push((end, batch));
        }
        let (within, _) = dice.pick(&records[..=records.len() / 2]);
        Self {
            begin,
            start: dice.pick(&[begin, within]),
            end,
            newest_epoch: epoch,
            records,
            batches,
        }
    }

    /// Up to so many of the batches that a log lacks which ends at `end`.
    pub(super) fn behind(&self, end: i64, count: usize) -> Bytes {
        let lacking = self.batches.iter().filter(|(next, _)| *next > end);
        let bytes = lacking.take(count).flat_map(|(_, batch)| batch);
        bytes.copied().collect()
    }
}
