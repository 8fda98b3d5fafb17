//! Terms: the hashes of what a record can be found by.
//!
//! Every byte of an indexed topic passes through here. So ASCII is split 64 bytes at a time, and only runs with other
//! characters go through [`words`].

use chronik_schema::json::RawJson;

use crate::decoding::{Fact, Opened};
use crate::doubt::Obstacles;
use crate::json::{any_leaf, json_of_value};
use crate::words::{folded, numbers_of_time, words};

/// Bits of a term.
pub(super) const TERM_BITS: u32 = 40;
/// The term of a block whose records were not indexed. Such a block is a candidate for every query.
pub(super) const OPAQUE: u64 = 0;

/// So many low bytes as the index says.
const LOW_BYTES: [u128; 16] = {
    let (mut masks, mut count) = ([0; 16], 0);
    while let Some((mask, _)) = masks.split_at_mut(count).1.split_first_mut() {
        *mask = (1 << (8 * count)) - 1;
        count += 1;
    }
    masks
};
/// In each of 16 bytes, the bit that makes an ASCII letter small. Digits have it already.
const SMALL: u128 = u128::MAX / 0xff * 0x20;
/// In each of 16 bytes, the bit that no ASCII character has.
const HIGH: u128 = u128::MAX / 0xff * 0x80;
/// Digits of pi.
const KEYS: [u64; 2] = [0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7345];

/// The terms of a record, some of them several times.
#[inline]
pub(super) fn of_record(opened: &Opened<'_>, each: &mut impl FnMut(u64)) {
    let (key, value) = (opened.key.bytes(), opened.value.bytes());
    Obstacles::ALL
        .met_in(opened, false)
        .terms()
        .for_each(&mut *each);
    for name in [&opened.key, &opened.value]
        .iter()
        .flat_map(|it| it.record_names())
    {
        of_words(name.as_bytes(), each);
    }
    let decoded_key = opened.key.decoded();
    if let Some(json) = decoded_key {
        of_key_leaves(json, each);
    }
    let headers = opened.record.headers.filter_map(|it| it.value);
    for bytes in key
        .filter(|_| decoded_key.is_none())
        .into_iter()
        .chain(headers)
    {
        each(of_whole(bytes));
        of_words(bytes, each);
    }
    let Some(value) = value else {
        return;
    };
    // Without an escape, each word of a JSON leaf is a word of the raw bytes too.
    let parse = || opened.value.decoded().or_else(|| json_of_value(value));
    match value.contains(&b'\\').then(parse).flatten() {
        Some(json) => drop(any_leaf(json, |_path, leaf| {
            of_words(leaf.bytes(), each);
            false
        })),
        None => of_words(value, each),
    }
}

/// Each leaf counts as a key.
fn of_key_leaves(key: RawJson<'_>, mut each: &mut dyn FnMut(u64)) {
    any_leaf(key, |_path, leaf| {
        each(of_whole(leaf.bytes()));
        of_words(leaf.bytes(), &mut each);
        false
    });
}

/// The term of the blocks that were read on a fact, or on another answer to its question.
pub(super) fn of_fact(fact: &Fact) -> u64 {
    of_whole(&fact.question)
}

/// The term of a whole key or header value, in its case.
pub(super) fn of_whole(bytes: &[u8]) -> u64 {
    hash(bytes, bytes.len(), 0).0
}

/// The term of one word, in any case.
pub(super) fn of_word(word: &str) -> u64 {
    let folded: String = folded(word).collect();
    hash(folded.as_bytes(), folded.len(), SMALL).0
}

/// The terms of [`words`], and of their [`numbers_of_time`].
#[inline]
pub(super) fn of_words(text: &[u8], each: &mut impl FnMut(u64)) {
    let (whole, rest) = text.as_chunks::<64>();
    // Its zeros end the last word.
    let mut last = [0; 64];
    last.split_at_mut(rest.len()).0.copy_from_slice(rest);
    let (mut open, mut carry) = (None, 0);
    for (base, chunk) in (0..).step_by(64).zip(whole.iter().chain([&last])) {
        let inside = word_bytes(chunk);
        let before = (inside << 1) | carry;
        let (mut starts, mut ends) = (inside & !before, before & !inside);
        carry = inside >> 63;
        let next = |bits: &mut u64| {
            let place = base + bits.trailing_zeros() as usize;
            *bits &= bits.wrapping_sub(1);
            place
        };
        if let Some(start) = open.take_if(|_| ends != 0) {
            of_run(text.split_at(start).1, next(&mut ends) - start, each);
        }
        while ends != 0 {
            let start = next(&mut starts);
            of_run(text.split_at(start).1, next(&mut ends) - start, each);
        }
        if starts != 0 {
            open = Some(next(&mut starts));
        }
    }
}

/// The terms of the first `length` bytes, which hold no ASCII separator.
#[inline(always)]
fn of_run(text: &[u8], length: usize, each: &mut impl FnMut(u64)) {
    let run = text.split_at(length).0;
    match hash(text, length, SMALL) {
        (term, true) => with_numbers(term, run, each),
        (_, false) => of_other_script(run, each),
    }
}

#[cold]
fn of_other_script(run: &[u8], mut each: &mut dyn FnMut(u64)) {
    words(run).for_each(|word| with_numbers(of_word(word), word.as_bytes(), &mut each));
}

#[inline(always)]
fn with_numbers(term: u64, word: &[u8], each: &mut impl FnMut(u64)) {
    each(term);
    if let [Some(ending), beginning] = numbers_of_time(word) {
        // Digits have no case.
        each(of_whole(ending));
        beginning.map(of_whole).into_iter().for_each(each);
    }
}

/// A bit for each byte that is an ASCII letter, a digit, or no ASCII.
#[inline(always)]
fn word_bytes(chunk: &[u8; 64]) -> u64 {
    // The compiler makes a few vector instructions of this.
    let flags = chunk.map(|it| {
        u8::from(it.wrapping_sub(b'0') < 10)
            | u8::from((it | 0x20).wrapping_sub(b'a') < 26)
            | (it >> 7)
    });
    // The product has the lowest bit of each of eight bytes in its highest byte.
    let gather =
        |eight: &[u8; 8]| u64::from_le_bytes(*eight).wrapping_mul(0x0102_0408_1020_4080) >> 56;
    flags
        .as_chunks()
        .0
        .iter()
        .rev()
        .fold(0, |bits, eight| (bits << 8) | gather(eight))
}

/// The term of the first `length` bytes with the bits of `set`, and whether they are ASCII.
#[inline(always)]
fn hash(mut text: &[u8], mut length: usize, set: u128) -> (u64, bool) {
    let (mut state, mut seen) = (KEYS[0] ^ length as u64, 0);
    loop {
        let mask = LOW_BYTES.get(length).copied();
        let piece = (sixteen(text) | set) & mask.unwrap_or(u128::MAX);
        let (low, high) = halves(piece);
        state = mix(low ^ KEYS[1], high ^ state);
        seen |= piece;
        if mask.is_some() {
            return (state >> (64 - TERM_BITS), seen & HIGH == 0);
        }
        (text, length) = (text.split_at(16).1, length - 16);
    }
}

/// The first 16 bytes, with zeros for those that are missing.
#[inline(always)]
fn sixteen(text: &[u8]) -> u128 {
    u128::from_le_bytes(text.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; 16];
        padded.split_at_mut(text.len()).0.copy_from_slice(text);
        padded
    }))
}

#[inline(always)]
fn mix(left: u64, right: u64) -> u64 {
    let (low, high) = halves(u128::from(left) * u128::from(right));
    low ^ high
}

#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
const fn halves(number: u128) -> (u64, u64) {
    (number as u64, (number >> 64) as u64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn terms(text: &[u8]) -> Vec<u64> {
        let mut terms = Vec::new();
        of_words(text, &mut |term| terms.push(term));
        terms
    }

    /// Stored slices hold these numbers. Another hash needs another format version.
    #[test]
    fn the_terms_are_those_of_the_format() {
        let found = [of_word("Failed"), of_whole(b"a-key-of-more-than-16-bytes")];
        assert_eq!(found, [457_462_571_487, 879_516_736_138]);
    }

    proptest! {
        #[test]
        fn the_quick_split_has_the_words_of_the_matcher(
            text in "([/09:@AZ\\[`az{ \u{e9}\u{c9}\u{3c2}\u{4eac}\u{2014}\u{301}\u{e01}]|24T10|[a-zA-Z]{10,70}){0,40}",
            bytes in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            for text in [text.as_bytes(), &bytes] {
                let numbers = |word| numbers_of_time(word).into_iter().flatten().flat_map(str::from_utf8);
                let all = words(text).flat_map(|it| [it].into_iter().chain(numbers(it.as_bytes())));
                prop_assert_eq!(terms(text), all.map(of_word).collect::<Vec<_>>());
            }
        }
    }
}
