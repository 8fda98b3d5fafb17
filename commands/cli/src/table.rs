//! Rows as aligned columns for people, and as a list of objects for programs.

use chronik_client::plain;
use chronik_client::shape::Described;
use serde::Serialize;
use serde_json::{Value, json};

/// A table with a row for each `T`.
#[derive(Debug)]
#[must_use]
pub struct Table<'a, T> {
    rows: &'a [T],
    columns: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    /// The key in JSON. The text has it in capitals.
    name: &'static str,
    cells: Vec<Value>,
}

impl<'a, T: Serialize> Table<'a, T> {
    /// A column for each field.
    pub(crate) fn of(rows: &'a [T]) -> Self
    where
        T: Described,
    {
        Self::new(rows).fields(&Vec::from_iter(T::SHAPE.fields().iter().map(|it| it.name)))
    }

    /// Adds a column for each of these fields of the rows' JSON.
    pub fn fields(mut self, names: &[&'static str]) -> Self {
        let rows: Vec<_> = self.rows.iter().map(|it| json!(it)).collect();
        for name in names {
            let cells = rows.iter().map(|it| it[name].clone()).collect();
            self.columns.push(Column { name, cells });
        }
        self
    }
}

impl<'a, T> Table<'a, T> {
    /// A table without columns.
    pub const fn new(rows: &'a [T]) -> Self {
        Self {
            rows,
            columns: Vec::new(),
        }
    }

    /// Adds a column whose cells are computed.
    pub fn column<V: Serialize>(self, name: &'static str, cell: impl Fn(&'a T) -> V) -> Self {
        // A loop compiles to far less than an iterator, and each column has its own copy.
        let mut cells = Vec::new();
        for row in self.rows {
            cells.push(json!(cell(row)));
        }
        self.cells(name, cells)
    }

    /// Adds a column with these cells, one for each row.
    pub(crate) fn cells(mut self, name: &'static str, cells: Vec<Value>) -> Self {
        assert_eq!(cells.len(), self.rows.len(), "column {name}");
        self.columns.push(Column { name, cells });
        self
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The rows as a list of objects.
    pub(crate) fn to_json(&self) -> Value {
        objects(&self.columns, self.rows.len())
    }

    /// The header and the rows.
    pub fn lines(&self) -> Vec<String> {
        aligned(&self.columns, self.rows.len())
    }

    /// The same behind an empty line, as one part of a longer text. It is left out if there is no row.
    pub(crate) fn paragraph(&self) -> Vec<String> {
        match self.is_empty() {
            true => Vec::new(),
            false => [vec![String::new()], self.lines()].concat(),
        }
    }
}

fn objects(columns: &[Column], rows: usize) -> Value {
    let object = |row: usize| {
        columns
            .iter()
            .map(move |it| (it.name, it.cells[row].clone()))
    };
    (0..rows).map(object).map(Value::from_iter).collect()
}

/// Columns are two spaces apart.
fn aligned(columns: &[Column], rows: usize) -> Vec<String> {
    let mut lines = vec![String::new(); 1 + rows];
    for column in columns {
        let mut texts = vec![column.name.to_uppercase().replace('_', "-")];
        texts.extend(column.cells.iter().map(cell_text));
        let width = texts
            .iter()
            .map(|it| it.chars().count())
            .fold(0, usize::max);
        for (line, text) in lines.iter_mut().zip(texts) {
            *line += &text;
            *line += &" ".repeat(2 + width - text.chars().count());
        }
    }
    lines.iter().map(|it| it.trim_end().to_owned()).collect()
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

#[cfg(test)]
mod tests {
    use super::{Table, plain};
    use crate::args::OutputFormat;
    use crate::output::Output;
    use serde_json::{Value, json};

    fn sample() -> Output {
        let rows = [
            ("orders", vec![1, 2, 3], Some(1)),
            ("a\u{1b}[2J", vec![], None),
        ];
        Table::new(&rows)
            .column("name", |it| it.0)
            .column("in_sync", |it| &it.1)
            .column("leader", |it| it.2)
            .into()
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
