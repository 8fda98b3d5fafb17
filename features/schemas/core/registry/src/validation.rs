//! Schema validation: whether the records of a produced batch name schemas of the right subject, and fit them.
//!
//! [`Memory`] has what the registry has said of ids, and says what to ask it next. [`Batch::examine`] judges with that, and
//! never waits. An id passes on what was heard a moment ago. It is refused only on an answer that is newer than the batch.
//! A costly schema can take minutes for one batch, so the caller may pause between two records.

mod memory;
mod side;
#[cfg(test)]
mod tests;

use chronik_model::batch::{BatchError, BatchView, RecordView, RefusedRecords, each_record};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::config::SchemaValidation;

pub use memory::{Found, Lookup, Memory, Recalled, Round, Wanted};
use side::Side;

/// The largest compressed record that is put together for a check. A codec may hold as much.
const MOST_RECORD_BYTES: usize = 32 << 20;
/// The caller is asked whether to go on after so many bytes of keys and values.
const BYTES_BETWEEN_PAUSES: usize = 4 << 10;
/// What each record adds to them: also a tiny one has a budget of steps.
const RECORD_BYTES: usize = 256;

/// A sound batch for a topic with validation.
#[derive(Debug, Clone, Copy)]
pub struct Batch<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// What it asks for. `audit` is examined as `payload` is.
    pub rules: SchemaValidation,
    /// Its `max.message.bytes`.
    pub max_message_bytes: usize,
    /// With ACLs, its producer may not be allowed to read every schema that it names.
    pub has_acls: bool,
    /// The batch.
    pub bytes: &'a [u8],
}

/// What a round has found.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All records are good. With their framings, of keys and of values, or the first of them.
    Passed([Vec<Box<[u8]>>; 2]),
    /// Some are bad.
    Refused(BatchError),
    /// The registry has to say more about these.
    Waits(Vec<Wanted>),
    /// It does not answer.
    Unchecked,
    /// The caller has said so. The round goes on with the same [`Progress`].
    Paused,
}

/// How far a round has come in a batch. Any outcome but [`Outcome::Paused`] leaves it ready for another batch.
#[derive(Debug, Default)]
pub struct Progress(Option<Begun>);

#[derive(Debug)]
struct Begun {
    /// The index of the first record that is not checked yet.
    next: i32,
    sides: [Option<Side>; 2],
    refused: RefusedRecords,
}

impl Batch<'_> {
    /// `recall` is [`Memory::recall`], and is called once for each id.
    /// `goes_on` is called before the first record that is left, and then now and again.
    pub fn examine(
        &self,
        round: Round,
        recall: &mut dyn FnMut(&Wanted) -> Option<Recalled>,
        (progress, goes_on): (&mut Progress, &mut dyn FnMut() -> bool),
        scratch: &mut Decompressor,
    ) -> Outcome {
        let mut begun = progress.0.take().unwrap_or_else(|| Begun {
            next: 0,
            sides: [Side::of_keys(self), Side::of_values(self)],
            refused: RefusedRecords::of_schemas(),
        });
        let limits = DecompressLimits::of_topic(self.max_message_bytes);
        let (mut bytes, mut is_paused) = (BYTES_BETWEEN_PAUSES, false);
        let walked = BatchView::parse(self.bytes).and_then(|batch| {
            each_record(&batch, scratch, (limits, MOST_RECORD_BYTES), |index, it| {
                if index < begun.next {
                    return true;
                }
                if bytes >= BYTES_BETWEEN_PAUSES {
                    (bytes, is_paused) = (0, !goes_on());
                }
                if !is_paused {
                    bytes += RECORD_BYTES + it.key.map_or(0, <[u8]>::len);
                    bytes += it.value.map_or(0, <[u8]>::len);
                    begun.check(index, it, recall);
                }
                !is_paused
            })
        });
        if is_paused {
            progress.0 = Some(begun);
            return Outcome::Paused;
        }
        let Begun { sides, refused, .. } = begun;
        let [keys, values] = sides.map(|it| it.map(Side::end).unwrap_or_default());
        let open = [keys.open, values.open].concat();
        // Bytes that only look like framing name any number of ids. One turn of questions is enough to refuse them.
        let is_last = open.is_empty() || round.has_waited || round.gives_up;
        match walked {
            Err(error) => Outcome::Refused(error),
            Ok(()) if refused.count() > 0 && is_last => {
                Outcome::Refused(BatchError::Refused(Box::new(refused)))
            }
            Ok(()) if open.is_empty() => Outcome::Passed([keys.framings, values.framings]),
            Ok(()) if round.gives_up => Outcome::Unchecked,
            Ok(()) => Outcome::Waits(open),
        }
    }
}

impl Begun {
    fn check(
        &mut self,
        index: i32,
        record: &RecordView<'_>,
        recall: &mut dyn FnMut(&Wanted) -> Option<Recalled>,
    ) {
        self.next = index + 1;
        for side in self.sides.iter_mut().flatten() {
            if let Err(fault) = side.check(record, recall) {
                return self.refused.add_schema(index, &|| side.explain(&fault));
            }
        }
    }
}
