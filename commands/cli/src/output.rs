//! What a command returns. Only [`Output::write`] chooses between text and JSON.
//!
//! Any text may come from a client. So each line is escaped here, where it is printed.

use std::fmt::Display;
use std::io::{self, Write};

use chronik_admin::Outcomes;
use chronik_client::{ClientError, ClientResult, plain, plain_json, system};
use chronik_model::ErrorCode;
use serde::Serialize;
use serde_json::{Value, json};

use crate::args::OutputFormat;
use crate::table::Table;

/// The last line of a dry run.
pub(crate) const UNCHANGED: &str = "\nNothing was changed.";

/// The result of a command, for programs and for people.
#[derive(Debug)]
#[must_use]
pub struct Output<E = ClientError> {
    json: Option<Value>,
    lines: Vec<String>,
    failure: Option<E>,
}

impl<E: From<io::Error>> Output<E> {
    /// The JSON of `result`, and lines that say the same.
    pub fn new(result: impl Serialize, lines: Vec<String>) -> Self {
        Self {
            json: Some(json!(result)),
            lines,
            failure: None,
        }
    }

    /// Results without a failure as one array, or as texts with an empty line between them.
    pub(crate) fn list(parts: Vec<Self>) -> Self {
        let (results, texts): (Vec<_>, Vec<_>) =
            parts.into_iter().map(|it| (it.json, it.lines)).unzip();
        Self::new(results, texts.join(&String::new()))
    }

    /// Of a command that has written its records as they came.
    pub const fn streamed() -> Self {
        Self {
            json: None,
            lines: Vec::new(),
            failure: None,
        }
    }

    /// With more lines for people.
    pub(crate) fn noting(mut self, lines: Vec<String>) -> Self {
        self.lines.extend(lines);
        self
    }

    /// With a last line for people, if `condition` holds.
    pub(crate) fn note_if(mut self, condition: bool, note: &str) -> Self {
        self.lines.extend(condition.then(|| note.to_owned()));
        self
    }

    /// A plan, with a last line that says whether it was carried out.
    pub(crate) fn ended(self, dry_run: bool) -> Self {
        self.note_if(true, if dry_run { UNCHANGED } else { "\nDone." })
    }

    /// The text, which is then not written again.
    pub(crate) fn take_lines(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    /// The command ends with this failure, once its result is written.
    pub fn failing(self, failure: Option<E>) -> Self {
        Self { failure, ..self }
    }

    /// Writes the result in the wanted form.
    ///
    /// # Errors
    /// The command's own failure, or else that of `out`: a closed pipe must not turn a "no" into a success.
    pub fn write(self, format: OutputFormat, out: &mut dyn Write) -> Result<(), E> {
        let written = match format {
            OutputFormat::Table => self.lines.iter().try_for_each(|it| write_line(out, it)),
            OutputFormat::Json => self
                .json
                .map_or(Ok(()), |it| write_json(out, format_args!("{it:#}"))),
        };
        self.failure.map_or_else(|| Ok(written?), Err)
    }

    /// The same to standard output.
    pub fn print(self, format: OutputFormat) -> Result<(), E> {
        self.write(format, &mut system::out())
    }
}

impl<T, E: From<io::Error>> From<Table<'_, T>> for Output<E> {
    fn from(table: Table<'_, T>) -> Self {
        Self::new(table.to_json(), table.lines())
    }
}

/// Writes JSON and a line feed. Its encoder leaves DEL and the C1 controls in strings.
pub(crate) fn write_json(out: &mut dyn Write, json: impl Display) -> io::Result<()> {
    (json.to_string().lines()).try_for_each(|it| writeln!(out, "{}", plain_json(it)))
}

/// The result of a row, if the command may be a dry run.
pub(crate) const fn unless_dry(dry_run: bool, done: &str) -> &str {
    if dry_run { "dry run" } else { done }
}

/// The things in the column `what` that are `done`. It fails with the first failure, naming how many there were. A
/// refusal with the code of `excuse` is no failure, and has the result beside that code.
pub(crate) fn of_outcomes(
    what: &'static str,
    done: &str,
    outcomes: Outcomes,
    excuse: Option<(ErrorCode, &str)>,
) -> ClientResult<Output> {
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    for (name, outcome) in outcomes {
        match (outcome, excuse) {
            (Ok(()), _) => rows.push((name, done)),
            (Err(error), Some((code, result))) if error.code() == Some(code) => {
                rows.push((name, result))
            }
            (Err(error), _) => failures.push(error),
        }
    }
    let table = Table::new(&rows)
        .column(what, |(name, _)| name)
        .column("result", |(_, result)| result);
    partly_done(table, first_of(failures))
}

/// The first failure, which says how many others there are.
pub(crate) fn first_of(failures: impl IntoIterator<Item = ClientError>) -> Option<ClientError> {
    let mut failures = failures.into_iter();
    let first = failures.next()?;
    Some(match failures.count() {
        0 => first,
        more => ClientError::Several {
            first: Box::new(first),
            more,
        },
    })
}

/// The table of what was done, and then the failure. If nothing was done, the failure stands alone.
pub(crate) fn partly_done<T>(
    done: Table<'_, T>,
    failure: Option<ClientError>,
) -> ClientResult<Output> {
    match failure {
        Some(error) if done.is_empty() => Err(error),
        failure => Ok(Output::from(done).failing(failure)),
    }
}

/// A line for each text from outside, which is made safe to show.
pub(crate) fn prefixed(prefix: &str, texts: &[String]) -> Vec<String> {
    texts
        .iter()
        .map(|it| format!("{prefix}{}", plain(it)))
        .collect()
}

/// One line without control characters but tabs. Line breaks at its start stay, as empty lines before it.
pub(crate) fn write_line(out: &mut dyn Write, line: &str) -> io::Result<()> {
    let (breaks, text) = line.split_at(line.len() - line.trim_start_matches('\n').len());
    let parts = Vec::from_iter(text.split('\t').map(plain));
    writeln!(out, "{breaks}{}", parts.join("\t"))
}

/// One line on standard error. Nobody may be reading it; that changes nothing.
pub fn tell(line: &dyn Display) {
    drop(write_line(&mut system::err(), &line.to_string()));
}

/// One line on standard error. The command goes on, also if nobody reads it.
pub(crate) fn warn(text: &str) {
    tell(&format_args!("warning: {text}"));
}
