//! Words: runs of letters and digits, in any case. Each Han or kana character is a word of its own.

/// The words of some bytes, as they are written. Bytes that are no UTF-8 separate words.
pub(crate) fn words(bytes: &[u8]) -> impl Iterator<Item = &str> + Clone {
    bytes.utf8_chunks().flat_map(|chunk| {
        let mut rest = chunk.valid();
        std::iter::from_fn(move || take_word(&mut rest))
    })
}

/// Whether the text has these words in a row. With `is_prefix` the last one may be the beginning of a word.
pub(crate) fn has_phrase(text: &[u8], phrase: &[String], is_prefix: bool) -> bool {
    let agrees = |(place, wanted): (usize, &String), word: &str| {
        let mut word = word.chars().map(fold);
        let may_go_on = is_prefix && place + 1 == phrase.len();
        wanted.chars().all(|it| word.next() == Some(fold(it)))
            && (may_go_on || word.next().is_none())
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

fn take_word<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let text = rest.trim_start_matches(|it: char| !it.is_alphanumeric());
    let first = text.chars().next()?;
    let length = if stands_alone(first) {
        first.len_utf8()
    } else {
        let end = text.find(|it: char| !it.is_alphanumeric() || stands_alone(it));
        end.unwrap_or(text.len())
    };
    let (word, after) = text.split_at(length);
    *rest = after;
    Some(word)
}

/// Chinese and Japanese are written without spaces.
const fn stands_alone(character: char) -> bool {
    matches!(character,
        '\u{3040}'..='\u{30ff}' | '\u{31f0}'..='\u{31ff}' | '\u{ff66}'..='\u{ff9f}'
        | '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}'
        | '\u{20000}'..='\u{323af}')
}

/// The small letter. No other character becomes an ASCII one, so the matcher can look for ASCII words in raw bytes.
pub(crate) fn fold(character: char) -> char {
    const FINAL_SIGMA: char = '\u{3c2}';
    const SIGMA: char = '\u{3c3}';
    if character.is_ascii() {
        return character.to_ascii_lowercase();
    }
    let mut small = character.to_lowercase();
    match (small.next(), small.next()) {
        (Some(FINAL_SIGMA), None) => SIGMA,
        (Some(one), None) if !one.is_ascii() => one,
        _ => character,
    }
}
