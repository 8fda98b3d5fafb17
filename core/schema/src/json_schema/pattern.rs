//! Regular expressions of ECMAScript, run in linear time.
//!
//! That rules out lookaround and backreferences. A schema may have them, as Confluent takes it, but they decide nothing.

use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};

/// The most memory of one compiled pattern, and again of its cache.
const MAX_BYTES: usize = 2 << 20;
/// The same for all patterns of a schema together.
const MAX_BYTES_OF_ALL: usize = 64 << 20;
/// A longer pattern is not compiled.
const MAX_SOURCE_BYTES: usize = 16 << 10;
/// So many states that look at one byte are one step of a budget.
const STATES_PER_STEP: u64 = 64;

#[derive(Debug)]
pub(super) struct Pattern {
    source: String,
    /// With its count of states, roughly. It is compiled at its first use.
    compiled: OnceLock<Option<(Regex, u64)>>,
}

impl Pattern {
    pub(super) fn new(source: &str) -> Self {
        Self {
            source: source.to_owned(),
            compiled: OnceLock::new(),
        }
    }

    pub(super) fn source(&self) -> &str {
        &self.source
    }

    /// The expression, and the steps that it may take for `text`. `None` if it can not be run. The schema has `count` patterns.
    pub(super) fn prepare(&self, text: &str, count: usize) -> Option<(&Regex, u64)> {
        let compile = || {
            let (source, states) =
                translate(Some(&self.source).filter(|it| it.len() <= MAX_SOURCE_BYTES)?);
            let most = MAX_BYTES.min(MAX_BYTES_OF_ALL / count.max(1));
            let regex = RegexBuilder::new(&source)
                .size_limit(most)
                .dfa_size_limit(most)
                .build();
            Some((regex.ok()?, states))
        };
        let (regex, states) = self.compiled.get_or_init(compile).as_ref()?;
        Some((
            regex,
            1 + states.saturating_mul(text.len() as u64) / STATES_PER_STEP,
        ))
    }
}

/// The same expression for the crate `regex`, and its length with all counted repetitions written out.
fn translate(source: &str) -> (String, u64) {
    let (mut out, mut chars, mut in_class) = (String::new(), source.chars(), false);
    // The states of the open groups, of the innermost, and of the last atom.
    let (mut outer, mut states, mut last) = (Vec::new(), 0_u64, 0_u64);
    while let Some(char) = chars.next() {
        let mut atom = u64::from(!in_class);
        match char {
            '\\' => translate_escape(&mut chars, in_class, &mut out),
            '[' | '&' | '~' if in_class => out.extend(['\\', char]),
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
    (out, states)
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
        's' => out.push_str("[\\s\\uFEFF]"),
        'S' => out.push_str("[^\\s\\uFEFF]"),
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
