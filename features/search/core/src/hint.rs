//! Hints: where a query string was perhaps meant otherwise than it is read, and how to write that.

/// Most hints of a query.
const MAX_HINTS: usize = 3;
/// A longer part of a query gets none.
const MAX_PART_BYTES: usize = 256;

/// The hints for one query.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hints {
    always: Vec<String>,
    /// About parts that are mostly meant as they are read.
    if_missed: Vec<String>,
}

impl Hints {
    /// `part` was read as a word under the JSON path `name`.
    pub(crate) fn note_field(&mut self, name: &str, part: &str) {
        let hint = || format!("[{name}] was taken for a field. To find the text, write \"{part}\"");
        add(&mut self.if_missed, part, hint);
    }

    /// `part` was read as words in a row.
    pub(crate) fn note_words(&mut self, part: &str) {
        if ["and", "or", "not"].contains(&part.to_lowercase().as_str()) {
            let operator = part.to_uppercase();
            let hint = || {
                format!(
                    "[{part}] was taken for a word. Write {operator} for the operator, or \"{part}\" for the word"
                )
            };
            add(&mut self.always, part, hint);
        } else if let Some(clause) = as_comparison(part) {
            let hint = || format!("[{part}] was taken for words. For a field, write {clause}");
            add(&mut self.if_missed, part, hint);
        }
    }

    /// Those to show. `has_missed` says that the search has no hit, or has met values without fields.
    pub(crate) fn shown(&self, has_missed: bool) -> Vec<String> {
        let further = self.if_missed.iter().filter(|_| has_missed);
        self.always.iter().chain(further).cloned().collect()
    }
}

fn add(hints: &mut Vec<String>, part: &str, hint: impl FnOnce() -> String) {
    if hints.len() < MAX_HINTS && part.len() <= MAX_PART_BYTES {
        hints.extend(Some(hint()).filter(|it| !hints.contains(it)));
    }
}

/// `id==42` or `total>9` in our syntax.
fn as_comparison(part: &str) -> Option<String> {
    let is_sign = |it: char| "=!<>".contains(it);
    let (name, rest) = part.split_at(part.find(is_sign).filter(|at| *at > 0)?);
    let (sign, value) = rest.split_at(rest.find(|it| !is_sign(it))?);
    match sign {
        "=" | "==" | "===" => Some(format!("{name}:{value}")),
        "!=" | "!==" | "<>" => Some(format!("NOT {name}:{value}")),
        "<" | "<=" | ">" | ">=" => Some(format!("{name}:{sign}{value}")),
        _ => None,
    }
}
