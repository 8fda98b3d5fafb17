//! Kafka's numbered choices, as people and JSON name them.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, TypedValueParser};

/// One of the names of some [`Words`], or `unknown` for a number of a newer broker.
pub type Word = &'static str;

/// The names of numbers that follow each other.
#[derive(Debug, Clone, Copy)]
pub struct Words {
    /// The number of the first name.
    pub first: i8,
    /// In the order of their numbers.
    pub names: &'static [Word],
}

impl Words {
    /// The name that is meant, whatever its capitals, dashes and underscores: `DescribeConfigs` is `describe-configs`.
    ///
    /// # Errors
    /// The names that there are.
    pub fn find(self, text: &str) -> Result<Word, String> {
        let bare = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
        let found = self.names.iter().copied().find(|it| bare(it) == bare(text));
        found.ok_or_else(|| format!("expected one of: {}", self.names.join(", ")))
    }

    pub(super) fn name(self, code: i8) -> Word {
        let place = usize::try_from(code.saturating_sub(self.first)).ok();
        let name = place.and_then(|it| self.names.get(it).copied());
        name.unwrap_or("unknown")
    }

    /// Kafka's `UNKNOWN`, which brokers refuse, for any other name.
    pub(super) fn code(self, name: &str) -> i8 {
        let mut all = self.names.iter().zip(self.first..);
        all.find(|it| *it.0 == name).map_or(0, |it| it.1)
    }
}

impl TypedValueParser for Words {
    type Value = Word;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Word, clap::Error> {
        let words = *self;
        (move |text: &str| words.find(text)).parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.names.iter().copied().map(PossibleValue::new)))
    }
}
