//! `schema diff`.

use chronik_client::registry::{Version, escaped};
use chronik_client::{ClientError, ClientResult, plain};
use chronik_schema::{Direction, Finding, Policy};
use serde_json::{Value, json};

use super::{Run, file, setting_path};
use crate::args::OutputFormat;
use crate::output::write_json;

/// Unchanged lines that are shown on each side of a change.
const CONTEXT_LINES: usize = 3;
/// The most pairs of lines that are compared. Beyond it, all between the first and the last change counts as changed.
const MAX_PAIRS: usize = 1 << 24;

impl Run<'_> {
    pub(super) fn diff(
        &mut self,
        subject: &str,
        old: Option<i32>,
        new: Option<i32>,
    ) -> ClientResult<()> {
        let new = self.session.version(subject, new)?;
        let old = old.map_or_else(|| self.number_before(&new), Ok)?;
        let old = self.session.version(subject, Some(old))?;
        let lines = near_changes(&compare(&lines_of(&old), &lines_of(&new)));
        let path = setting_path("config", subject) + "?defaultToGlobal=true";
        let config: Option<Value> = self
            .session
            .get(&path, &format!("read the config of {subject}"))?
            .found()?;
        let policy = config.and_then(|it| Policy::from_name(it["compatibilityPolicy"].as_str()?));
        let (earlier, later) = (self.session.schema(&old)?, self.session.schema(&new)?);
        let texts =
            |findings: Vec<Finding>| findings.iter().map(ToString::to_string).collect::<Vec<_>>();
        let [backward, forward] = [Direction::Backward, Direction::Forward]
            .map(|it| texts(later.refusals(&earlier, it, policy.unwrap_or_default())));
        let (warnings, old, new) = (texts(later.warnings(&earlier)), old.version, new.version);
        if self.format == OutputFormat::Json {
            let all = json!({"old": old, "new": new, "lines": lines, "backward": backward, "forward": forward, "warnings": warnings});
            return Ok(write_json(&all, self.out)?);
        }
        writeln!(self.out, "--- version {old}\n+++ version {new}")?;
        lines.iter().try_for_each(|it| writeln!(self.out, "{it}"))?;
        writeln!(self.out)?;
        for (name, reader, writer, reasons) in [
            ("backward", new, old, backward),
            ("forward", old, new, forward),
        ] {
            let can = if reasons.is_empty() { "can" } else { "can not" };
            writeln!(
                self.out,
                "{name}: version {reader} {can} read the records of version {writer}"
            )?;
            reasons
                .iter()
                .try_for_each(|it| writeln!(self.out, "  {}", plain(it)))?;
        }
        Ok(warnings
            .iter()
            .try_for_each(|it| writeln!(self.out, "warning: {}", plain(it)))?)
    }

    fn number_before(&mut self, new: &Version) -> ClientResult<i32> {
        let path = format!("/subjects/{}/versions", escaped(&new.subject));
        let numbers: Vec<i32> = self
            .session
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
    references.chain(file::lines(&version.definition)).collect()
}

/// Each line behind `-`, `+` or a space, by a longest common subsequence.
fn compare(old: &[String], new: &[String]) -> Vec<String> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let ends = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = ends.take_while(|(a, b)| a == b).count();
    let (from, to) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    // How many lines `from[i..]` and `to[j..]` have in common.
    let mut common = Vec::new();
    if from.len().saturating_mul(to.len()) <= MAX_PAIRS {
        common = vec![vec![0_u16; to.len() + 1]; from.len() + 1];
        for (i, j) in (0..from.len())
            .rev()
            .flat_map(|i| (0..to.len()).rev().map(move |j| (i, j)))
        {
            common[i][j] = match from[i] == to[j] {
                true => common[i + 1][j + 1] + 1,
                false => common[i + 1][j].max(common[i][j + 1]),
            };
        }
    }
    let shared = |i: usize, j: usize| common.get(i).map_or(0, |row| row[j]);
    let mut lines: Vec<_> = old[..head].iter().map(|it| format!(" {it}")).collect();
    let (mut i, mut j) = (0, 0);
    while i < from.len() || j < to.len() {
        let (sign, line) = match (from.get(i), to.get(j)) {
            (Some(a), Some(b)) if a == b => (' ', a),
            (Some(a), Some(_)) if shared(i + 1, j) >= shared(i, j + 1) => ('-', a),
            (_, Some(b)) => ('+', b),
            (_, None) => ('-', &from[i]),
        };
        (i, j) = (i + usize::from(sign != '+'), j + usize::from(sign != '-'));
        lines.push(format!("{sign}{line}"));
    }
    lines.extend(old[old.len() - tail..].iter().map(|it| format!(" {it}")));
    lines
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
    use super::{compare, near_changes};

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
}
