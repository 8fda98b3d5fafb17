//! One producer as a few dozen bytes. They exist in memory only, so they have no version and are trusted.
//!
//! Each number is a zigzag varint. Offsets and times are differences to the one before, and may wrap.

use chronik_model::{Offset, ProducerEpoch};

use super::entry::{RememberedBatch, Unsequenced};
use super::forgotten::Forgotten;
use super::marker_try::MarkerTry;
use super::producer::{Activity, Producer};

/// What is known of a packed producer without unpacking it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Packed<'a> {
    pub(super) id: i64,
    /// Of its newest entry.
    pub(super) last_offset: Offset,
    pub(super) is_in_transaction: bool,
    /// See [`Producer::has_ended`].
    pub(super) has_ended: bool,
    /// All its bytes.
    pub(super) bytes: &'a [u8],
    body: &'a [u8],
}

/// The number to which the next one is a difference.
struct Previous(i64);

impl<'a> Packed<'a> {
    /// The producers that were packed one behind the other.
    pub(super) fn all_in(mut rest: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let whole = Some(rest).filter(|it| !it.is_empty())?;
            let (id, last_offset) = (take(&mut rest), Offset(take(&mut rest)));
            let (both, is_in_transaction): (usize, _) = take_with_flag(&mut rest);
            let body = rest.split_off(..both / 2)?;
            Some(Self {
                id,
                last_offset,
                is_in_transaction,
                has_ended: both % 2 == 1,
                bytes: whole.get(..whole.len() - rest.len())?,
                body,
            })
        })
    }

    pub(super) fn unpack(&self) -> Producer {
        let (rest, mut producer) = (&mut &*self.body, Producer::default());
        let (mut offset, mut time) = (Previous(self.last_offset.0), Previous(0));
        let mut sequence = Previous(0);
        producer.activity = match take(rest) {
            0 => Activity::Unknown,
            1 => Activity::Recent,
            _ => Activity::Until(time.take(rest)),
        };
        producer.forgotten = Forgotten(narrow(take(rest)));
        let (batches, has_try): (usize, _) = take_with_flag(rest);
        if has_try {
            producer.marker_try = MarkerTry {
                leader_epoch: narrow(take(rest)),
                coordinator_epoch: narrow(take(rest)),
                number: take(rest).cast_unsigned(),
            };
        }
        for _ in 0..batches {
            let (epoch, is_transactional) = take_with_flag(rest);
            producer.batches.push_back(RememberedBatch {
                epoch: ProducerEpoch(epoch),
                is_transactional,
                first_sequence: narrow(sequence.take(rest)),
                last_sequence: narrow(sequence.take(rest)),
                base_offset: Offset(offset.take(rest)),
                last_offset: Offset(offset.take(rest)),
                timestamp_ms: time.take(rest),
            });
        }
        while !rest.is_empty() {
            let (epoch, is_marker) = take_with_flag(rest);
            producer.unsequenced.push(Unsequenced {
                epoch: ProducerEpoch(epoch),
                is_marker,
                coordinator_epoch: narrow(take(rest)),
                last_offset: Offset(offset.take(rest)),
                timestamp_ms: time.take(rest),
            });
        }
        producer
    }
}

/// The bytes of a producer that has an entry.
pub(super) fn pack(id: i64, producer: &Producer) -> Vec<u8> {
    const USUAL_BYTES: usize = 128;
    let newest = producer.newest().expect("each producer has an entry");
    let (mut offset, mut time) = (Previous(newest.last_offset().0), Previous(0));
    let (mut sequence, mut bytes) = (Previous(0), Vec::with_capacity(USUAL_BYTES));
    let out = &mut bytes;
    match producer.activity {
        Activity::Unknown => put(out, 0),
        Activity::Recent => put(out, 1),
        Activity::Until(until_ms) => {
            put(out, 2);
            time.put(out, until_ms);
        }
    }
    put(out, producer.forgotten.0.into());
    let has_try = producer.marker_try != MarkerTry::default();
    put_with_flag(out, narrow(producer.batches.len()), has_try);
    if has_try {
        put(out, producer.marker_try.leader_epoch.into());
        put(out, producer.marker_try.coordinator_epoch.into());
        put(out, producer.marker_try.number.cast_signed());
    }
    for batch in &producer.batches {
        put_with_flag(out, batch.epoch.0.into(), batch.is_transactional);
        sequence.put(out, batch.first_sequence.into());
        sequence.put(out, batch.last_sequence.into());
        offset.put(out, batch.base_offset.0);
        offset.put(out, batch.last_offset.0);
        time.put(out, batch.timestamp_ms);
    }
    for entry in &producer.unsequenced {
        put_with_flag(out, entry.epoch.0.into(), entry.is_marker);
        put(out, entry.coordinator_epoch.into());
        offset.put(out, entry.last_offset.0);
        time.put(out, entry.timestamp_ms);
    }
    // The head has the length of the body, so it is written last and moved to the front.
    let length = out.len();
    put(out, id);
    put(out, newest.last_offset().0);
    let both = 2 * length + usize::from(producer.has_ended());
    put_with_flag(out, narrow(both), newest.is_in_transaction());
    bytes.rotate_left(length);
    bytes
}

impl Previous {
    fn put(&mut self, out: &mut Vec<u8>, number: i64) {
        put(out, number.wrapping_sub(self.0));
        self.0 = number;
    }

    fn take(&mut self, rest: &mut &[u8]) -> i64 {
        self.0 = self.0.wrapping_add(take(rest));
        self.0
    }
}

fn put(out: &mut Vec<u8>, number: i64) {
    let mut left = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while left >= 0x80 {
        out.push((left & 0x7F) as u8 | 0x80);
        left >>= 7;
    }
    out.push((left & 0x7F) as u8);
}

fn take(rest: &mut &[u8]) -> i64 {
    let (mut zigzag, mut shift) = (0, 0);
    while let [byte, behind @ ..] = *rest {
        zigzag |= u64::from(*byte & 0x7F) << shift;
        (*rest, shift) = (behind, shift + 7);
        if *byte < 0x80 {
            break;
        }
    }
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
}

fn put_with_flag(out: &mut Vec<u8>, number: i64, flag: bool) {
    put(out, number << 1 | i64::from(flag));
}

fn take_with_flag<T: TryFrom<i64>>(rest: &mut &[u8]) -> (T, bool) {
    let both = take(rest);
    (narrow(both >> 1), both & 1 == 1)
}

fn narrow<T>(number: impl TryInto<T>) -> T {
    let narrowed = number.try_into();
    narrowed.unwrap_or_else(|_| unreachable!("a packed number fits its type"))
}
