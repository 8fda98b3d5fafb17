//! The pairs of a term and a block that a builder collects, and their order.
//!
//! They lie in bins by the highest bits of their terms. A bin is small enough for a radix sort within the processor's
//! cache, and the sort needs only one bin of memory more.

use super::terms::TERM_BITS;

/// An entry has a term in its high bits, and a block in these.
pub(super) const BLOCK_BITS: u32 = 64 - TERM_BITS;

const BIN_BITS: u32 = 5;
const BINS: usize = 1 << BIN_BITS;
/// Bits of each of the two passes of the sort.
const DIGIT_BITS: u32 = 10;
/// Entries that are remembered, so that a block's frequent words take one each.
const RECENT: usize = 1 << 14;

/// How many entries each bin has, or would have if it had room.
pub(super) type Counts = [usize; BINS];

/// The pairs of term and block of the slice that is being built.
#[derive(Debug)]
pub(super) struct Entries {
    /// All bins, and one more for the sort. The last place of a bin takes the entries that find no room.
    places: Box<[u64]>,
    bin_places: usize,
    counts: Counts,
    recent: Box<[u64; RECENT]>,
}

impl Entries {
    /// With room for about so many.
    pub(super) fn new(capacity: usize) -> Self {
        let bin_places = (capacity / (BINS + 1)).max(2);
        let recent = vec![u64::MAX; RECENT].into_boxed_slice().try_into();
        Self {
            places: vec![0; (BINS + 1) * bin_places].into(),
            bin_places,
            counts: [0; BINS],
            recent: recent.expect("it has that length"),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        8 * (self.places.len() + RECENT)
    }

    pub(super) const fn counts(&self) -> Counts {
        self.counts
    }

    /// Whether no entry was lost, and one more would not be.
    pub(super) fn has_room(&self) -> bool {
        self.counts.iter().all(|count| count + 1 < self.bin_places)
    }

    /// Takes back all that was added since these counts.
    pub(super) fn go_back(&mut self, counts: Counts) {
        self.counts = counts;
        self.recent.fill(u64::MAX);
    }

    /// Adds an entry, unless it is among the recent ones. Blocks do not fall.
    #[inline(always)]
    #[expect(clippy::indexing_slicing, reason = "each index is cut to its array")]
    pub(super) fn add(&mut self, term: u64, block: u64) {
        let entry = (term << BLOCK_BITS) | block;
        let bin = digit(entry, 64 - BIN_BITS, BIN_BITS);
        let count = self.counts[bin];
        self.places[bin * self.bin_places + count.min(self.bin_places - 1)] = entry;
        let seen = &mut self.recent[digit(entry, BLOCK_BITS, RECENT.ilog2())];
        // Whether it is new can not be predicted, so nothing branches on that.
        self.counts[bin] = count + usize::from(std::mem::replace(seen, entry) != entry);
    }

    /// The entries in rising order, bin by bin. An entry may be there several times.
    pub(super) fn sorted(&mut self) -> impl Iterator<Item = &[u64]> {
        let (bins, scratch) = self.places.split_at_mut(BINS * self.bin_places);
        let bins = bins.chunks_mut(self.bin_places).zip(self.counts);
        bins.map(|(bin, count)| {
            let bin = bin.split_at_mut(count).0;
            sort(bin, scratch.split_at_mut(count).0);
            &*bin
        })
    }
}

/// The passes keep the order of blocks, and tell nearly all terms apart.
fn sort(bin: &mut [u64], scratch: &mut [u64]) {
    const LOW: u32 = 64 - BIN_BITS - 2 * DIGIT_BITS;
    if bin.len() < 1 << (DIGIT_BITS - 2) {
        return bin.sort_unstable();
    }
    spread(bin, scratch, LOW);
    spread(scratch, bin, LOW + DIGIT_BITS);
    let mut from = 0;
    while let Some(at) = bin
        .split_at(from)
        .1
        .windows(2)
        .position(|it| it.first() > it.last())
    {
        let high = bin.get(from + at).expect("it was just seen") >> LOW;
        let start = bin.partition_point(|it| it >> LOW < high);
        from = bin.partition_point(|it| it >> LOW <= high);
        bin.split_at_mut(from)
            .0
            .split_at_mut(start)
            .1
            .sort_unstable();
    }
}

/// One stable pass, by the digit at this bit.
#[expect(clippy::indexing_slicing, reason = "the places add up to the length")]
fn spread(from: &[u64], to: &mut [u64], shift: u32) {
    let mut places = [0; 1 << DIGIT_BITS];
    from.iter()
        .for_each(|entry| places[digit(*entry, shift, DIGIT_BITS)] += 1);
    places
        .iter_mut()
        .fold(0, |sum, place| sum + std::mem::replace(place, sum));
    for entry in from {
        let place = &mut places[digit(*entry, shift, DIGIT_BITS)];
        to[*place] = *entry;
        *place += 1;
    }
}

/// So many bits of an entry, from this one up.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "few bits are kept")]
const fn digit(entry: u64, shift: u32, bits: u32) -> usize {
    (entry >> shift) as usize & ((1 << bits) - 1)
}

#[cfg(test)]
mod tests {
    use chronik_model::rng::Rng;

    use super::*;

    #[test]
    fn entries_are_sorted_also_where_terms_differ_in_low_bits_only() {
        let (mut entries, mut expected) = (Entries::new(1 << 18), Vec::new());
        let mut rng = Rng::new(1);
        for count in 0..20_000 {
            let term =
                (rng.below(3_000).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> BLOCK_BITS) ^ rng.below(3);
            entries.add(term, count / 500);
            expected.push((term << BLOCK_BITS) | (count / 500));
        }
        assert!(entries.has_room());
        let mut sorted: Vec<u64> = entries.sorted().flatten().copied().collect();
        sorted.dedup();
        expected.sort_unstable();
        expected.dedup();
        assert_eq!(sorted, expected);
    }
}
