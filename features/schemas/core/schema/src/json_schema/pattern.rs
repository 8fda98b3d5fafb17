//! Regular expressions of ECMAScript, run in linear time.
//!
//! That rules out lookaround and backreferences. A schema may have them, as Confluent takes it, but they leave a doubt.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::WhichCaptures;

/// The most memory of one automaton.
const MAX_BYTES: usize = 1 << 20;
/// The memory of all patterns of a schema, with the caches of one thread. When it is used up, no more are compiled.
const MAX_BYTES_OF_ALL: usize = 8 << 20;
/// The states that a pattern remembers, for each direction.
const CACHE_BYTES: usize = 8 << 10;
/// A longer pattern is not compiled.
const MAX_SOURCE_BYTES: usize = 8 << 10;
/// The most classes such as `\p{L}` in a pattern. Each is some kilobytes before it is compiled.
const MAX_PROPERTIES: usize = 32;
/// To parse a byte of a pattern costs as much as to compile so many.
const BYTES_PER_SOURCE_BYTE: usize = 32;
/// So many states that look at one byte are one step of a budget.
const STATES_PER_STEP: u64 = 64;

/// The patterns of a schema. Each is compiled at its first use.
#[derive(Debug, Default)]
pub(super) struct Patterns {
    /// Each source, and its expression with the rough count of its states.
    all: Vec<(String, Compiled)>,
    used_bytes: AtomicUsize,
}

type Compiled = OnceLock<Option<(Regex, u64)>>;

impl Patterns {
    /// Gives the place of the new pattern.
    pub(super) fn push(&mut self, source: &str) -> usize {
        self.all.push((source.to_owned(), OnceLock::new()));
        self.all.len() - 1
    }

    pub(super) fn source(&self, place: usize) -> &str {
        self.all.get(place).map_or("", |it| &it.0)
    }

    /// The expression, and the steps that it may take for `text`. `None` if it can not be run.
    pub(super) fn prepare(&self, place: usize, text: &str) -> Option<(&Regex, u64)> {
        let (source, compiled) = self.all.get(place)?;
        let (regex, states) = compiled.get_or_init(|| self.compile(source)).as_ref()?;
        Some((
            regex,
            1 + states.saturating_mul(text.len() as u64) / STATES_PER_STEP,
        ))
    }

    /// An attempt that fails is paid for too, which bounds the time.
    fn compile(&self, source: &str) -> Option<(Regex, u64)> {
        let properties = source.matches("\\p").chain(source.matches("\\P"));
        if source.len() > MAX_SOURCE_BYTES
            || properties.count() > MAX_PROPERTIES
            || self.used_bytes.load(Ordering::Relaxed) > MAX_BYTES_OF_ALL
        {
            return None;
        }
        let (translated, states) = translate(source)?;
        let config = Regex::config()
            .nfa_size_limit(Some(MAX_BYTES))
            .hybrid_cache_capacity(CACHE_BYTES)
            .which_captures(WhichCaptures::Implicit)
            .auto_prefilter(false)
            .backtrack(false)
            .onepass(false);
        let built = Regex::builder().configure(config).build(&translated);
        let bytes = match &built {
            Ok(regex) => 2 * (regex.memory_usage() + CACHE_BYTES),
            Err(error) => error.size_limit().unwrap_or(CACHE_BYTES),
        };
        let bytes = bytes + BYTES_PER_SOURCE_BYTE * translated.len();
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        Some((built.ok()?, states))
    }
}

/// The same expression for the crate `regex`, and its length with all counted repetitions written out.
///
/// `None` if a group has lookaround or flags. ECMAScript has no flags there, and `(?i)` takes long to compile.
fn translate(source: &str) -> Option<(String, u64)> {
    let (mut out, mut chars, mut in_class) = (String::new(), source.chars(), false);
    // The states of the open groups, of the innermost, and of the last atom.
    let (mut outer, mut states, mut last) = (Vec::new(), 0_u64, 0_u64);
    while let Some(char) = chars.next() {
        let mut atom = u64::from(!in_class);
        match char {
            '\\' => translate_escape(&mut chars, in_class, &mut out),
            '[' | '&' | '~' if in_class => out.extend(['\\', char]),
            '-' if in_class && is_plain_dash(&out, chars.as_str()) => out.push_str("\\-"),
            '[' if chars.as_str().starts_with(']') => {
                chars.next();
                out.push_str("[a&&b]");
            }
            '[' if chars.as_str().starts_with("^]") => {
                chars.nth(1);
                out.push_str("(?s:.)");
            }
            '(' if !in_class
                && matches!(chars.as_str().as_bytes(), [b'?', kind, ..] if !b":<".contains(kind)) =>
            {
                return None;
            }
            '[' | ']' => {
                in_class = char == '[';
                out.push(char);
            }
            '(' if !in_class => {
                outer.push(std::mem::take(&mut states));
                out.push(char);
            }
            ')' if !in_class => {
                atom = std::mem::replace(&mut states, outer.pop().unwrap_or(0));
                out.push(char);
            }
            '{' if !in_class => match repetition(chars.as_str()) {
                Some((counts, most)) => {
                    out.extend(["{", counts, "}"]);
                    chars.nth(counts.len());
                    atom = last.saturating_mul(most);
                }
                None => out.push_str("\\{"),
            },
            _ => out.push(char),
        }
        (states, last) = (
            states.saturating_add(atom),
            if in_class { 1 } else { atom.max(1) },
        );
    }
    Some((out, states))
}

/// Whether a `-` in a class is no range: it has a class such as `\d` after it, or another `-` beside it, which `regex` takes
/// as a difference of sets.
fn is_plain_dash(before: &str, after: &str) -> bool {
    let is_class = matches!(after.as_bytes(), [b'\\', letter, ..] if b"dDwWsSpP".contains(letter));
    is_class
        || (before.ends_with('-') && !before.ends_with("\\-"))
        || (after.starts_with('-') && before.ends_with(['[', '^']))
}

/// `2,5` and 5, if `rest` begins with `2,5}`.
fn repetition(rest: &str) -> Option<(&str, u64)> {
    let (counts, after) = rest.split_at(rest.find(|it: char| !it.is_ascii_digit() && it != ',')?);
    let most = counts.split(',').map_while(|it| it.parse().ok()).max()?;
    after.starts_with('}').then_some((counts, most))
}

fn translate_escape(chars: &mut std::str::Chars<'_>, in_class: bool, out: &mut String) {
    match chars.next().unwrap_or('\\') {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str("[\\s\\uFEFF--\\x85]"),
        'S' => out.push_str("[^\\s\\uFEFF--\\x85]"),
        'b' if in_class => out.push_str("\\x08"),
        letter @ ('b' | 'B') => out.push_str(&format!("(?-u:\\{letter})")),
        '0' => out.push_str("\\x00"),
        'c' => out.push_str(&format!(
            "\\x{:02X}",
            chars.next().map_or(0, u32::from) % 32
        )),
        sign @ ('<' | '>') => out.push(sign),
        letter @ ('p' | 'P' | 'u') if chars.as_str().starts_with('{') => {
            out.extend(['\\', letter]);
            out.extend(chars.take_while(|it| *it != '}'));
            out.push('}');
        }
        other => out.extend(['\\', other]),
    }
}
