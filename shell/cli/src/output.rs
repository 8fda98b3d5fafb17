//! Results as aligned columns or JSON.

use std::io::{self, Write};

use chronik_client::admin::Outcomes;
use chronik_client::{ClientError, ClientResult, plain, system};
use chronik_model::ErrorCode;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::OutputFormat;

/// Rows under column names; written as text for people, as a list of objects for programs.
#[derive(Debug)]
pub struct Table {
    columns: Vec<&'static str>,
    rows: Vec<Vec<Value>>,
}

impl Table {
    /// An empty table. The names are the keys in JSON; in text they are in capitals.
    pub fn new(columns: impl Into<Vec<&'static str>>) -> Self {
        Self {
            columns: columns.into(),
            rows: Vec::new(),
        }
    }

    /// A row for each of these structs, with the fields that the columns name.
    pub(crate) fn of<T: Serialize>(columns: impl Into<Vec<&'static str>>, rows: &[T]) -> Self {
        let columns = columns.into();
        let cells = |row: &T| {
            let fields = json!(row);
            columns.iter().map(|name| fields[*name].clone()).collect()
        };
        let rows = rows.iter().map(cells).collect();
        Self { columns, rows }
    }

    /// Appends a row with one cell per column.
    pub fn push(&mut self, row: Vec<Value>) {
        debug_assert_eq!(row.len(), self.columns.len());
        self.rows.push(row);
    }

    /// Whether there is no row.
    pub(crate) const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The rows as a list of objects.
    pub(crate) fn to_json(&self) -> Value {
        let object = |row: &Vec<Value>| {
            let cells = self.columns.iter().zip(row);
            Value::Object(
                cells
                    .map(|(name, cell)| ((*name).to_owned(), cell.clone()))
                    .collect(),
            )
        };
        Value::Array(self.rows.iter().map(object).collect())
    }

    /// Writes the table in the wanted form.
    pub fn write(&self, format: OutputFormat, out: &mut dyn Write) -> io::Result<()> {
        match format {
            OutputFormat::Table => self.write_text(out),
            OutputFormat::Json => write_json(&self.to_json(), out),
        }
    }

    /// Writes aligned columns, two spaces apart.
    pub(crate) fn write_text(&self, out: &mut dyn Write) -> io::Result<()> {
        let header = self
            .columns
            .iter()
            .map(|name| name.to_uppercase().replace('_', "-"));
        let mut lines = vec![header.collect::<Vec<_>>()];
        lines.extend(
            self.rows
                .iter()
                .map(|row| row.iter().map(cell_text).collect()),
        );
        let mut widths = vec![0; self.columns.len()];
        for line in &lines {
            for (width, cell) in widths.iter_mut().zip(line) {
                *width = cell.chars().count().max(*width);
            }
        }
        for line in &lines {
            let cells = line.iter().zip(&widths);
            let padded: Vec<String> = cells
                .map(|(cell, width)| format!("{cell:<width$}", width = *width))
                .collect();
            writeln!(out, "{}", padded.join("  ").trim_end())?;
        }
        Ok(())
    }
}

/// One JSON value, indented.
pub(crate) fn write_json(value: &Value, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{value:#}")
}

/// One line on standard error. Nobody may be reading it; that changes nothing.
pub fn tell(line: &dyn std::fmt::Display) {
    drop(writeln!(system::err(), "{line}"));
}

/// One line on standard error. The command goes on, also if nobody reads it.
pub(crate) fn warn(text: &str) {
    drop(writeln!(system::err(), "warning: {}", plain(text)));
}

/// An object from names and values.
pub(crate) fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    let fields = fields
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value));
    Value::Object(fields.collect::<Map<_, _>>())
}

fn cell_text(cell: &Value) -> String {
    match cell {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => plain(text).into_owned(),
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => items.iter().map(cell_text).collect::<Vec<_>>().join(","),
        Value::Object(_) => cell.to_string(),
    }
}

/// Prints the things in the column `what` that are `done`, and fails with the first failure, naming how many there were. A
/// refusal with the code of `excuse` is no failure, and has the result beside that code.
pub(crate) fn write_outcomes(
    (what, done): (&'static str, &str),
    outcomes: Outcomes,
    excuse: Option<(ErrorCode, &str)>,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let (mut table, mut failures) = (Table::new([what, "result"]), Vec::new());
    for (name, outcome) in outcomes {
        match (outcome, excuse) {
            (Ok(()), _) => table.push(vec![json!(name), json!(done)]),
            (Err(error), Some((code, result))) if error.code() == Some(code) => {
                table.push(vec![json!(name), json!(result)])
            }
            (Err(error), _) => failures.push(error),
        }
    }
    if failures.is_empty() || !table.is_empty() {
        table.write(format, out)?;
    }
    let more = failures.len().saturating_sub(1);
    match failures.into_iter().next() {
        None => Ok(()),
        Some(first) if more == 0 => Err(first),
        Some(first) => Err(ClientError::Several {
            first: Box::new(first),
            more,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::{Table, plain};
    use crate::args::OutputFormat;
    use serde_json::{Value, json};

    fn sample() -> Table {
        let mut table = Table::new(["name", "in_sync", "leader"]);
        table.push(vec![json!("orders"), json!([1, 2, 3]), json!(1)]);
        table.push(vec![json!("a\u{1b}[2J"), json!([]), Value::Null]);
        table
    }

    fn written(format: OutputFormat) -> String {
        let mut out = Vec::new();
        sample().write(format, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_are_aligned_and_lines_have_no_trailing_blanks() {
        let expected = "NAME        IN-SYNC  LEADER\n\
                        orders      1,2,3    1\n\
                        a\\u{1b}[2J  -        -\n";
        assert_eq!(written(OutputFormat::Table), expected);
    }

    #[test]
    fn json_is_a_list_of_objects() {
        let value: Value = serde_json::from_str(&written(OutputFormat::Json)).unwrap();
        let expected = json!([
            {"name": "orders", "in_sync": [1, 2, 3], "leader": 1},
            {"name": "a\u{1b}[2J", "in_sync": [], "leader": null},
        ]);
        assert_eq!(value, expected);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(plain("tab\there"), "tab\\there");
        assert_eq!(plain("no change"), "no change");
    }
}
