//! Arguments that select topics.

use chronik_mirror::document::{Names, matches};
use clap::Args;

/// Some of the topics.
#[derive(Debug, Clone, Default, Args)]
pub struct Selection {
    /// Only these topics, with * for any characters [default: all].
    #[arg(long = "topic", value_delimiter = ',', value_name = "TOPIC")]
    included: Vec<String>,
    /// Not these topics, with * for any characters.
    #[arg(long = "exclude", value_delimiter = ',', value_name = "TOPIC")]
    excluded: Vec<String>,
}

impl Selection {
    /// Whether the topic is selected.
    pub fn has(&self, name: &str) -> bool {
        let is_among = |patterns: &[String]| patterns.iter().any(|it| matches(it, name));
        (self.included.is_empty() || is_among(&self.included)) && !is_among(&self.excluded)
    }

    /// The patterns, as a mirror stores them.
    pub fn names(&self) -> Names {
        Names {
            included: self.included.clone(),
            excluded: self.excluded.clone(),
        }
    }

    /// Whether neither flag was given.
    pub const fn is_everything(&self) -> bool {
        self.included.is_empty() && self.excluded.is_empty()
    }

    /// The first `--topic` that matches none of these names. It may be mistyped.
    pub fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Option<&str> {
        let mut patterns = self.included.iter().map(String::as_str);
        patterns.find(|pattern| !names.clone().any(|name| matches(pattern, name)))
    }

    /// A note for each `--exclude` that matches none of these names. It is no failure: the topic may come later.
    pub fn idle_exclusions<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Vec<String> {
        let patterns = self.excluded.iter();
        let idle = patterns.filter(|pattern| !names.clone().any(|name| matches(pattern, name)));
        idle.map(|pattern| format!("--exclude {pattern} matches no topic"))
            .collect()
    }
}
