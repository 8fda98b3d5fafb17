//! Schemas as people read them, and the difference between two versions.

use std::fmt::{self, Write};

use chronik_client::{ClientError, ClientResult, described, plain, plain_json};
use chronik_schema::json::Json;
use chronik_schema::{Direction, Finding, Policy};
use serde::Serialize;
use serde_json::Value;

use super::{Definition, Session, Setting, Version, escaped};

/// Unchanged lines that are shown on each side of a change.
const CONTEXT_LINES: usize = 3;
/// With more added and removed lines, all between the first and the last change counts as changed.
const MAX_EDITS: usize = 1_000;
/// JSON stays as it is stored if indenting takes it beyond this. Deep nesting makes it a hundred times as long.
const MAX_INDENTED_BYTES: usize = 4 << 20;

described! {
    /// What has changed from one version to another.
    #[derive(Debug, Serialize)]
    pub struct Difference {
        /// Changes that count as compatible, and yet give old values another meaning.
        pub warnings: Vec<String>,
        /// One version.
        pub old: i32,
        /// The other.
        pub new: i32,
        /// Each behind -, + or a space. Three dots stand for lines that are far from any change.
        pub lines: Vec<String>,
        /// Why the new version can not read records of the old.
        pub backward: Vec<String>,
        /// Why the old version can not read records of the new.
        pub forward: Vec<String>,
    }
}

struct Indented(String);

impl Write for Indented {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.push_str(text);
        let fits = self.0.len() <= MAX_INDENTED_BYTES;
        fits.then_some(()).ok_or(fmt::Error)
    }
}

impl Definition {
    /// The text for people, without control characters but tabs. JSON is indented.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let Ok(json) = Json::parse(&self.schema) else {
            let harmless = |line: &str| line.split('\t').map(plain).collect::<Vec<_>>().join("\t");
            return self.schema.lines().map(harmless).collect();
        };
        let mut text = Indented(String::new());
        if write!(text, "{json:#}").is_err() {
            text.0 = json.to_string();
        }
        text.0.lines().map(|it| plain_json(it).into()).collect()
    }
}

impl Session<'_> {
    /// Without `new` it is the latest version, and without `old` the one before the new.
    ///
    /// # Errors
    /// The registry does not answer or refuses, or there is no such version.
    pub fn difference(
        &mut self,
        subject: &str,
        old: Option<i32>,
        new: Option<i32>,
    ) -> ClientResult<Difference> {
        let new = self.version(subject, new)?;
        let old = old.map_or_else(|| self.number_before(&new), Ok)?;
        let old = self.version(subject, Some(old))?;
        let path = Setting::Compatibility.path(subject) + "?defaultToGlobal=true";
        let config: Option<Value> = self
            .get(&path, &format!("read the config of {subject}"))?
            .found()?;
        let policy = config.and_then(|it| Policy::from_name(it["compatibilityPolicy"].as_str()?));
        let (earlier, later) = (self.schema(&old)?, self.schema(&new)?);
        let texts = |findings: Vec<Finding>| findings.iter().map(ToString::to_string).collect();
        let refusals = |it| texts(later.refusals(&earlier, it, policy.unwrap_or_default()));
        Ok(Difference {
            old: old.version,
            new: new.version,
            lines: near_changes(&compare(&lines_of(&old), &lines_of(&new))),
            backward: refusals(Direction::Backward),
            forward: refusals(Direction::Forward),
            warnings: texts(later.warnings(&earlier)),
        })
    }

    fn number_before(&mut self, new: &Version) -> ClientResult<i32> {
        let path = format!("/subjects/{}/versions", escaped(&new.subject));
        let numbers: Vec<i32> = self
            .get(&path, &format!("list the versions of {}", new.subject))?
            .json()?;
        numbers.into_iter().filter(|it| *it < new.version).max().ok_or_else(|| {
            let (subject, number) = (plain(&new.subject), new.version);
            ClientError::Usage(format!("{subject} has no version before {number}. To compare a file with it, use schema check"))
        })
    }
}

fn lines_of(version: &Version) -> Vec<String> {
    let references = version.definition.references().iter();
    let references = references.map(|it| {
        format!(
            "reference {}={}:{}",
            plain(&it.name),
            plain(&it.subject),
            it.version
        )
    });
    references.chain(version.definition.lines()).collect()
}

/// Each line behind `-`, `+` or a space.
fn compare(old: &[String], new: &[String]) -> Vec<String> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let ends = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = ends.take_while(|(a, b)| a == b).count();
    let (from, to) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let middle = fewest_edits(from, to)
        .unwrap_or_else(|| [vec!['-'; from.len()], vec!['+'; to.len()]].concat());
    let (mut old, mut new) = (old.iter(), new.iter());
    let signs = [vec![' '; head], middle, vec![' '; tail]].concat();
    let line = |sign: char| {
        let removed = if sign == '+' { None } else { old.next() };
        let added = if sign == '-' { None } else { new.next() };
        Some(format!("{sign}{}", removed.or(added)?))
    };
    signs.into_iter().filter_map(line).collect()
}

/// The sign of each line, by Myers' algorithm. `None` beyond [`MAX_EDITS`].
fn fewest_edits(old: &[String], new: &[String]) -> Option<Vec<char>> {
    // `rows[edits][removed]` is how far into `old` so many edits lead, of which so many are removals.
    let mut rows: Vec<Vec<usize>> = Vec::new();
    // The last edit on the way there, and where in `old` it ends.
    let last_edit = |before: &[usize], removed: usize| {
        let by_removal = removed.checked_sub(1).map(|it| before[it] + 1);
        match (by_removal, before.get(removed)) {
            (Some(at), other) if other.is_none_or(|it| at > *it) => ('-', at),
            (_, other) => ('+', other.copied().unwrap_or(0)),
        }
    };
    for edits in 0..=MAX_EDITS {
        let mut row = Vec::new();
        for mut removed in 0..=edits {
            let mut at = rows.last().map_or(0, |it| last_edit(it, removed).1);
            let in_new = |at: usize| at + edits - 2 * removed;
            while at < old.len() && old.get(at) == new.get(in_new(at)) {
                at += 1;
            }
            if (at, in_new(at)) != (old.len(), new.len()) {
                row.push(at);
                continue;
            }
            let mut signs = Vec::new();
            for before in rows.iter().rev() {
                let (sign, end) = last_edit(before, removed);
                signs.extend(vec![' '; at - end].into_iter().chain([sign]));
                removed -= usize::from(sign == '-');
                at = before[removed];
            }
            signs.extend(vec![' '; at]);
            signs.reverse();
            return Some(signs);
        }
        rows.push(row);
    }
    None
}

/// With `...` in place of lines that are far from any change.
fn near_changes(lines: &[String]) -> Vec<String> {
    let is_near = |at: usize| {
        let mut around = lines
            .iter()
            .take(at + CONTEXT_LINES + 1)
            .skip(at.saturating_sub(CONTEXT_LINES));
        around.any(|it| !it.starts_with(' '))
    };
    let shown = lines
        .iter()
        .enumerate()
        .map(|(at, line)| if is_near(at) { line.as_str() } else { "..." });
    let mut shown: Vec<_> = shown.map(str::to_owned).collect();
    shown.dedup_by(|a, b| a == b && a == "...");
    shown
}

#[cfg(test)]
mod tests {
    use super::{Definition, MAX_EDITS, compare, near_changes};

    #[test]
    fn only_changes_and_their_neighbours_are_shown() {
        let check = |old: &str, new: &str, expected: &str| {
            let [old, new] = [old, new].map(|it| it.chars().map(String::from).collect::<Vec<_>>());
            assert_eq!(near_changes(&compare(&old, &new)).concat(), expected);
        };
        check("abcdefghijk", "abcdeXghijk", "... c d e-f+X g h i...");
        check("abcd", "bXcdd", "-a b+X c+d d");
        check("aa", "a", " a-a");
        check("", "a", "+a");
        check("abc", "abc", "...");
    }

    #[test]
    fn a_difference_gives_both_texts_and_is_short_also_in_long_ones() {
        let check = |old: &[String], new: &[String]| {
            let lines = compare(old, new);
            for (sign, text) in [('+', old), ('-', new)] {
                let kept = lines.iter().filter(|it| !it.starts_with(sign));
                assert!(kept.map(|it| &it[1..]).eq(text), "{old:?} {new:?}");
            }
            lines.iter().filter(|it| !it.starts_with(' ')).count()
        };
        let bits = |it: u32| {
            format!("{it:b}")
                .chars()
                .skip(1)
                .map(String::from)
                .collect::<Vec<_>>()
        };
        for (old, new) in (0..64 * 64).map(|it| (it / 64, it % 64)) {
            check(&bits(old), &bits(new));
        }
        let numbers = |from: usize| Vec::from_iter((from..from + 9_000).map(|it| it.to_string()));
        assert_eq!(check(&numbers(0), &numbers(1)), 2);
        assert_eq!(check(&numbers(0), &numbers(MAX_EDITS)), 18_000);
    }

    #[test]
    fn printed_json_stays_json_and_does_not_grow_without_end() {
        let lines = |schema: String| {
            Definition {
                schema,
                ..Definition::default()
            }
            .lines()
        };
        assert_eq!(lines("[\"\u{85}\"]".to_owned()).concat(), r#"[  "\u0085"]"#);
        let deep = "[".repeat(60) + &"0,".repeat(50_000) + "0" + &"]".repeat(60);
        assert_eq!(lines(deep.clone()), [deep]);
    }
}
