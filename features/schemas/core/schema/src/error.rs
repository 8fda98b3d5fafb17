//! What can be wrong with a schema, and with a payload.

use std::fmt;

/// The most characters of somebody's text that an error repeats.
const MAX_QUOTED_CHARS: usize = 60;

/// A schema can not be used. The text is one line for the schema's author.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SchemaError(pub String);

/// A payload does not fit its schema, or a budget. It reads `customer.tags[2]: reason`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct PayloadError(Box<Fault>);

/// Boxed, so that the result of each step of a walk fits in a register.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Fault {
    path: String,
    reason: String,
    over_budget: bool,
}

impl PayloadError {
    /// An error at the value in hand. Each caller on the way up adds its part of the path.
    #[cold]
    pub fn new(reason: impl Into<String>) -> Self {
        Self(Box::new(Fault {
            path: String::new(),
            reason: reason.into(),
            over_budget: false,
        }))
    }

    /// The payload may be right, but it needs more than a [`Budget`](crate::Budget) gives, or than validation can check.
    #[cold]
    pub fn over_budget(reason: impl Into<String>) -> Self {
        let mut error = Self::new(reason);
        error.0.over_budget = true;
        error
    }

    /// The same error, seen from the record or map that holds the value under `name`.
    #[cold]
    #[must_use]
    pub fn in_field(self, name: &str) -> Self {
        self.under(&shortened(name))
    }

    /// The same error, seen from the array that holds the value at `index`.
    #[cold]
    #[must_use]
    pub fn in_item(self, index: usize) -> Self {
        self.under(&format!("[{index}]"))
    }

    /// Where the value is, as in `customer.tags[2]`. Empty for the payload as a whole.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// Whether a limit ended the work, and no fault of the payload.
    #[must_use]
    pub fn is_over_budget(&self) -> bool {
        self.0.over_budget
    }

    fn under(mut self, step: &str) -> Self {
        let path = &mut self.0.path;
        if !path.is_empty() && !path.starts_with('[') {
            path.insert(0, '.');
        }
        path.insert_str(0, step);
        self
    }
}

impl fmt::Display for PayloadError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            "" => out.write_str(&self.0.reason),
            path => write!(out, "{path}: {}", self.0.reason),
        }
    }
}

/// Somebody's text as an error may repeat it: short, and on one line.
pub(crate) fn shortened(text: &str) -> String {
    let mut chars = text
        .chars()
        .map(|it| if it.is_control() { ' ' } else { it });
    let mut short: String = chars.by_ref().take(MAX_QUOTED_CHARS).collect();
    if chars.next().is_some() {
        short.push_str("...");
    }
    short
}
