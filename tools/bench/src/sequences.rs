//! Which records of one sender were seen.

use std::collections::{BTreeMap, BTreeSet};

/// A set of sequence numbers from 0 on. Only a block of numbers with a gap takes a bit for each, so a set that fills
/// up roughly in order stays small.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    /// So many blocks from the first on are full.
    leading: u64,
    /// Full blocks behind a gap.
    full: BTreeSet<u64>,
    partial: BTreeMap<u64, Box<[u64; BLOCK_WORDS]>>,
}

impl Sequences {
    /// Adds a number; `false` if it was there already.
    pub(crate) fn insert(&mut self, sequence: u64) -> bool {
        if self.contains(sequence) {
            return false;
        }
        let (block, word, bit) = place(sequence);
        let empty = || Box::new([0; BLOCK_WORDS]);
        let words = self.partial.entry(block).or_insert_with(empty);
        words[word] |= bit;
        if words[word] == u64::MAX && words.iter().all(|word| *word == u64::MAX) {
            self.partial.remove(&block);
            self.full.insert(block);
            while self.full.remove(&self.leading) {
                self.leading += 1;
            }
        }
        true
    }

    /// Whether the number is there.
    pub(crate) fn contains(&self, sequence: u64) -> bool {
        let (block, word, bit) = place(sequence);
        match self.partial.get(&block) {
            Some(words) => words[word] & bit != 0,
            None => block < self.leading || self.full.contains(&block),
        }
    }

    /// The numbers below `end` that are not there, in order.
    pub(crate) fn missing(&self, end: u64) -> impl Iterator<Item = u64> {
        let blocks = self.leading..end.div_ceil(BLOCK);
        blocks
            .filter(|block| !self.full.contains(block))
            .flat_map(move |block| block * BLOCK..end.min((block + 1) * BLOCK))
            .filter(|sequence| !self.contains(*sequence))
    }
}

/// A number's block, its word there, and its bit in that.
const fn place(sequence: u64) -> (u64, usize, u64) {
    let word = (sequence % BLOCK / 64) as usize;
    (sequence / BLOCK, word, 1 << (sequence % 64))
}

const BLOCK_WORDS: usize = 64;
const BLOCK: u64 = 64 * BLOCK_WORDS as u64;

#[cfg(test)]
mod tests {
    use super::{BLOCK, Sequences};

    #[test]
    fn only_blocks_with_a_gap_take_room() {
        let (end, gap) = (5 * BLOCK + 10, BLOCK + 7);
        let mut seen = Sequences::default();
        for sequence in (0..end).map(|it| it ^ 1).filter(|it| *it != gap) {
            assert!(seen.insert(sequence));
        }
        assert_eq!((seen.partial.len(), seen.full.len()), (2, 3));
        assert_eq!(seen.missing(end + 1).collect::<Vec<_>>(), [gap, end]);
        for again in [0, gap + 1, 3 * BLOCK, end - 1] {
            assert!(!seen.insert(again));
        }
        assert!(seen.insert(gap));
        assert_eq!((seen.partial.len(), seen.full.len()), (1, 0));
        assert_eq!(seen.missing(end).next(), None);
        assert!(seen.insert(u64::MAX) && seen.contains(u64::MAX));
    }
}
