//! Words: runs of letters and digits with their marks, in any case and any normal form of Unicode. In scripts that are
//! written without spaces, each letter is a word of its own.
//!
//! The index holds these words. Any change of them needs another `SEARCH_INDEX_FORMAT_VERSION`.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

const DOT_ABOVE: char = '\u{307}';

/// The words of some bytes, as they are written. Bytes that are no UTF-8 separate words.
pub(crate) fn words(bytes: &[u8]) -> impl Iterator<Item = &str> + Clone {
    split(bytes, |it| is_han_or_kana(it) || is_southeast_asian(it))
}

/// As [`words`], but Thai and its neighbours stay together: one of their letters means nothing alone.
pub(crate) fn runs(text: &str) -> impl Iterator<Item = &str> {
    split(text.as_bytes(), is_han_or_kana)
}

/// What all spellings of a word have in common: small letters in NFKC. The four i of Turkish are one letter.
pub(crate) fn folded(word: &str) -> impl Iterator<Item = char> {
    let is_plain = word.chars().all(is_plain);
    let (plain, other) = (is_plain.then_some(word), (!is_plain).then_some(word));
    let small = plain.into_iter().flat_map(str::chars);
    (small.flat_map(char::to_lowercase)).chain(other.into_iter().flat_map(normalized))
}

/// Whether the text has these [`folded`] words in a row. With `is_prefix` the last one may be the beginning of a word.
pub(crate) fn has_phrase(text: &[u8], phrase: &[String], is_prefix: bool) -> bool {
    let agrees = |(place, wanted): (usize, &String), word: &str| {
        let (is_first, is_last) = (place == 0, place + 1 == phrase.len());
        let fits = |word: &str| is_spelling(word, wanted, is_prefix && is_last);
        let [ending, beginning] = numbers_of_time(word.as_bytes());
        let fits_number =
            |it: Option<&[u8]>| it.is_some_and(|it| str::from_utf8(it).is_ok_and(fits));
        fits(word) || (is_last && fits_number(ending)) || (is_first && fits_number(beginning))
    };
    let mut wanted = phrase.iter().enumerate();
    let Some(first) = wanted.next() else {
        return false;
    };
    let mut words = words(text);
    while words.any(|word| agrees(first, word)) {
        let mut next = words.clone();
        let mut others = wanted.clone();
        if others.all(|it| next.next().is_some_and(|word| agrees(it, word))) {
            return true;
        }
    }
    false
}

/// The letters of `2026-12-24T10:00:07Z` join its numbers to words. Of such a word: the number with which a phrase may
/// end (24, 07), and that with which one may begin (10).
#[inline(always)]
pub(crate) fn numbers_of_time(word: &[u8]) -> [Option<&[u8]>; 2] {
    let is_number = |digits: &[u8]| digits.iter().all(u8::is_ascii_digit);
    match word {
        [_, _, b'T', hour @ ..] if hour.len() == 2 && is_number(hour) => {
            let day = word.get(..2).filter(|it| is_number(it));
            [day, day.and(Some(hour))]
        }
        [seconds @ .., b'Z'] if seconds.len() >= 2 && is_number(seconds) => [Some(seconds), None],
        _ => [None, None],
    }
}

/// Whether the [`folded`] words of some bytes may have a run of ASCII that the bytes have not.
pub(crate) fn may_hide_ascii(bytes: &[u8]) -> bool {
    // Without an early end the compiler makes vector instructions of this.
    let is_ascii = bytes.iter().fold(0, |all, it| all | it).is_ascii();
    !is_ascii && (bytes.utf8_chunks()).any(|it| it.valid().chars().any(hides_ascii))
}

fn split(
    bytes: &[u8],
    stands_alone: impl Fn(char) -> bool + Copy,
) -> impl Iterator<Item = &str> + Clone {
    bytes.utf8_chunks().flat_map(move |chunk| {
        let mut rest = chunk.valid();
        std::iter::from_fn(move || take_word(&mut rest, stands_alone))
    })
}

fn take_word<'a>(rest: &mut &'a str, stands_alone: impl Fn(char) -> bool) -> Option<&'a str> {
    let text = rest.trim_start_matches(|it: char| !it.is_alphanumeric());
    let mut characters = text.char_indices();
    let is_run = !stands_alone(characters.next()?.1);
    let goes_on = |it: char| match it.is_ascii() {
        true => is_run && it.is_ascii_alphanumeric(),
        false => (is_run && !stands_alone(it) && it.is_alphanumeric()) || is_mark(it),
    };
    let end = characters.find(|(_, it)| !goes_on(*it));
    let (word, after) = text.split_at(end.map_or(text.len(), |it| it.0));
    *rest = after;
    Some(word)
}

fn is_spelling(word: &str, wanted: &str, may_go_on: bool) -> bool {
    if word.is_ascii() {
        let compared = word.get(..wanted.len()).filter(|_| may_go_on);
        return compared.unwrap_or(word).eq_ignore_ascii_case(wanted);
    }
    let mut word = folded(word);
    wanted.chars().all(|it| word.next() == Some(it)) && (may_go_on || word.next().is_none())
}

fn normalized(word: &str) -> impl Iterator<Item = char> {
    // Without `stream_safe` a run of marks would be held in memory, however long it is.
    let parts = word.chars().stream_safe().nfkd();
    // The way through the capitals joins the small letters that share one, as both sigmas do, and the sharp s with ss.
    let capitals = parts
        .flat_map(char::to_lowercase)
        .flat_map(char::to_uppercase);
    let mut last = ' ';
    let counts = move |it: &char| {
        let is_dot_of_i = std::mem::replace(&mut last, *it) == 'i' && *it == DOT_ABOVE;
        !is_dot_of_i && !is_ornament(*it)
    };
    capitals.flat_map(char::to_lowercase).filter(counts).nfc()
}

/// Frequent letters of which [`normalized`] only makes the small one. It takes many times as long.
const fn is_plain(character: char) -> bool {
    matches!(character,
        '\0'..='\u{7f}' | '\u{c0}'..='\u{de}' | '\u{e0}'..='\u{12f}' | '\u{400}'..='\u{45f}'
        | '\u{5d0}'..='\u{5ea}' | '\u{621}'..='\u{64a}' | '\u{e01}'..='\u{e30}'
        | '\u{3041}'..='\u{3096}' | '\u{30a1}'..='\u{30fc}' | '\u{4e00}'..='\u{9fff}' | '\u{ac00}'..='\u{d7a3}')
}

/// Holds for each character that [`normalized`] drops or makes ASCII of, and for some others.
const fn hides_ascii(character: char) -> bool {
    is_ornament(character)
        || matches!(character,
            '\u{aa}' | '\u{b2}'..='\u{be}' | '\u{df}' | '\u{130}'..='\u{133}' | '\u{13f}' | '\u{140}' | '\u{149}'
            | '\u{17f}' | '\u{1c4}'..='\u{1f3}' | '\u{2b0}'..='\u{2e4}' | DOT_ABOVE | '\u{1d00}'..='\u{1dbf}'
            | '\u{1e9a}'..='\u{1e9e}' | '\u{2070}'..='\u{209f}' | '\u{2100}'..='\u{218f}' | '\u{2460}'..='\u{24ff}'
            | '\u{2c7c}' | '\u{2c7d}' | '\u{3251}'..='\u{32bf}' | '\u{a7f0}'..='\u{a7ff}' | '\u{fb00}'..='\u{fb06}'
            | '\u{ff10}'..='\u{ff19}' | '\u{ff21}'..='\u{ff5a}' | '\u{10780}'..='\u{107bf}'
            | '\u{1cc00}'..='\u{1f1ff}' | '\u{1fbf0}'..='\u{1fbf9}')
}

/// It belongs to the letter before it. The two half-width marks of kana count as letters in Unicode.
fn is_mark(character: char) -> bool {
    is_combining_mark(character) || matches!(character, '\u{ff9e}' | '\u{ff9f}')
}

/// Marks that only say how a character is drawn: variation selectors, and the frame of a key.
const fn is_ornament(character: char) -> bool {
    matches!(character, '\u{20e3}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}')
}

const fn is_han_or_kana(character: char) -> bool {
    matches!(character,
        '\u{3040}'..='\u{30ff}' | '\u{31f0}'..='\u{31ff}' | '\u{ff66}'..='\u{ff9f}'
        | '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}'
        | '\u{20000}'..='\u{3347f}')
}

/// The letters of Thai, Lao, Burmese, Khmer and the Tai scripts, without their digits.
const fn is_southeast_asian(character: char) -> bool {
    matches!(character,
        '\u{e01}'..='\u{e4e}' | '\u{e81}'..='\u{ecf}' | '\u{edc}'..='\u{edf}'
        | '\u{1000}'..='\u{103f}' | '\u{1050}'..='\u{108f}' | '\u{1780}'..='\u{17dd}'
        | '\u{1950}'..='\u{19cf}' | '\u{1a20}'..='\u{1a7f}' | '\u{aa80}'..='\u{aadf}')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new version of Unicode may add characters to these lists.
    #[test]
    fn the_short_cuts_hold_for_every_letter() {
        let in_words = |it: &char| !it.is_ascii() && (it.is_alphanumeric() || is_mark(*it));
        let is_wrong = |it: &char| {
            let word = it.to_string();
            let slow: String = normalized(&word).collect();
            let has_ascii = slow.is_empty() || slow.contains(|it: char| it.is_ascii_alphanumeric());
            (has_ascii && !hides_ascii(*it)) || !folded(&word).eq(slow.chars())
        };
        let wrong: Vec<_> = ('\0'..'\u{20000}')
            .filter(in_words)
            .filter(is_wrong)
            .collect();
        assert_eq!(wrong, []);
    }
}
