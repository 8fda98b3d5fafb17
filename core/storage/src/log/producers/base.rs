//! The producers of a base. `docs/internals/formats/base.md` draws the bytes.

use std::cmp::Reverse;

use bytes::{BufMut, Bytes, BytesMut};
use chronik_model::{Offset, ProducerId};

use super::ProducerTable;
use super::omitted::{OMITTED, Omitted};
use super::producer::Producer;
use crate::codec::{Reader, Truncated};
use crate::log::BaseError;

/// Version of the producers in a base.
pub const BASE_FORMAT_VERSION: u16 = 1;
/// Version of the checkpoint whose layout of producers a base uses.
const PRODUCERS_LAYOUT: u16 = 4;

impl ProducerTable {
    /// The table of a log that ends at `end`, with the `most` producers that wrote last, and the bounds of the others.
    pub(crate) fn below(&self, end: Offset, most: usize) -> Self {
        let is_below = |offset: &Offset| (Offset::ZERO..end).contains(offset);
        let last_of = |producer: &Producer| {
            let offsets = producer.entries().map(|entry| entry.last_offset());
            offsets.filter(is_below).max()
        };
        let active = self.active.iter().map(|(id, it)| (last_of(it), *id));
        let idle = self.idle.iter(|block| block.first_offset < end).map(|it| {
            let last = Some(it.last_offset).filter(is_below);
            (last.or_else(|| last_of(&it.unpack())), it.id)
        });
        let mut newest: Vec<_> = active
            .chain(idle)
            .filter_map(|(last, id)| Some((last?, ProducerId(id))))
            .filter(|(_, id)| *id != OMITTED)
            .collect();
        let mut omitted = self.omitted();
        if most < newest.len() {
            newest.select_nth_unstable_by_key(most, |it| Reverse(*it));
            let bounds = |(_, id): (Offset, ProducerId)| Omitted::of(id, &*self.get(id)?);
            let others = newest.drain(most..).filter_map(bounds);
            omitted = others.chain(omitted).reduce(Omitted::and);
        }
        let mut table = Self::default();
        if let Some(omitted) = omitted {
            table.set_omitted(omitted, end);
        }
        newest.sort_unstable_by_key(|(_, id)| *id);
        for (_, id) in newest {
            let (known, mut producer) = (self.get(id).expect("it was listed"), Producer::default());
            for entry in known.entries().filter(|it| is_below(&it.last_offset())) {
                producer.insert(entry);
                producer.forget_old(end);
            }
            table.idle.insert(id.0, &producer);
        }
        table
    }

    /// The producers whose newest entry is a batch of a transaction, by id, each with the last offset of that batch.
    pub(crate) fn in_transaction(&self) -> Vec<(ProducerId, Offset)> {
        let idle = self.idle.iter(|_| true).filter(|it| it.is_in_transaction);
        let open = self.active_and(idle).filter(|it| it.1.is_in_transaction());
        let lasts = open.filter_map(|(id, it)| Some((id, it.newest()?.last_offset())));
        lasts.collect()
    }

    /// The bytes for a base.
    pub(crate) fn to_base(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u16_le(BASE_FORMAT_VERSION);
        self.encode(&mut out);
        out.freeze()
    }

    /// Reads them back. Entries may be out of order until [`ProducerTable::below`] has seen them.
    pub(crate) fn from_base(bytes: &[u8]) -> Result<Self, BaseError> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let damaged = |Truncated| BaseError::Damaged;
        let mut reader = Reader::new(bytes);
        let version = reader.u16().map_err(damaged)?;
        if version != BASE_FORMAT_VERSION {
            return Err(BaseError::Version(version));
        }
        let table = Self::decode(&mut reader, PRODUCERS_LAYOUT).map_err(damaged)?;
        reader.is_empty().then_some(table).ok_or(BaseError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Sequenced;
    use super::super::tests::batch;
    use super::*;

    /// Producer `offset % producers` has written one record at each offset below `end`. None of them is final.
    fn table(producers: i32, end: i32) -> ProducerTable {
        let mut table = ProducerTable::default();
        for offset in 0..end {
            let sequenced = Sequenced {
                producer_id: ProducerId((offset % producers).into()),
                ..batch(0, offset / producers, offset / producers)
            };
            let offset = Offset(offset.into());
            table.record(&sequenced, (offset, offset), Offset::ZERO);
        }
        table
    }

    #[test]
    fn a_base_has_the_last_five_batches_below_its_end_of_the_newest_producers() {
        let check = |end, most, expected: &[i64]| {
            let entries = table(3, 40).below(Offset(end), most);
            let entries = entries.entries_in(Offset::ZERO..Offset(99));
            let entries = entries.iter().filter(|it| it.0 != OMITTED);
            let found: Vec<i64> = entries.map(|it| it.1.last_offset().0).collect();
            assert_eq!(found, expected, "{end} {most}");
        };
        check(0, 9, &[]);
        check(4, 9, &[0, 3, 1, 2]);
        check(4, 2, &[0, 3, 2]);
        check(30, 1, &[17, 20, 23, 26, 29]);
        check(30, 0, &[]);
    }

    #[test]
    fn producers_come_back_whole_or_not_at_all() {
        let bytes = table(3, 7).to_base();
        assert_eq!(ProducerTable::from_base(&bytes), Ok(table(3, 7)));
        assert_eq!(ProducerTable::from_base(&[]), Ok(ProducerTable::default()));
        for length in 1..bytes.len() {
            let cut = ProducerTable::from_base(&bytes[..length]);
            assert_eq!(cut, Err(BaseError::Damaged), "{length}");
        }
        let longer = [&bytes[..], &[0]].concat();
        assert_eq!(ProducerTable::from_base(&longer), Err(BaseError::Damaged));
        let later = ProducerTable::from_base(&[2, 0]);
        assert_eq!(later, Err(BaseError::Version(2)));
    }
}
