//! Loggers of this broker and how much each of them tells (KIP-412). The shell writes the log; frontends know the levels
//! to answer from, and say what is to change.

use std::collections::BTreeMap;

/// The logger that all others follow.
pub const ROOT_LOGGER: &str = "root";
/// The audit log. It follows no other logger, and is at [`LogLevel::Info`] unless it is named.
pub const AUDIT_LOGGER: &str = "chronik_server::audit";

/// How much a logger tells, in Kafka's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Nothing. It can be given at start only.
    Off,
    /// What ends the process, which is said without a logger here.
    Fatal,
    /// What went wrong.
    Error,
    /// What may go wrong.
    Warn,
    /// What an operator wants to know.
    Info,
    /// What helps to find a fault.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// Levels that can be set while the broker runs.
    pub const SETTABLE: [Self; 6] = [
        Self::Debug,
        Self::Error,
        Self::Fatal,
        Self::Info,
        Self::Trace,
        Self::Warn,
    ];

    /// The name on the wire.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::Fatal => "FATAL",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        }
    }
}

/// A new level for one logger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggerChange {
    /// Name of the logger.
    pub logger: String,
    /// Its level from now on; `None` to follow the others again.
    pub level: Option<LogLevel>,
}

/// All loggers. One without a level of its own follows the nearest whose name its own begins with, and in the end
/// [`ROOT_LOGGER`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loggers {
    root: LogLevel,
    own: BTreeMap<String, Option<LogLevel>>,
}

impl Default for Loggers {
    /// The root alone.
    fn default() -> Self {
        Self::new(LogLevel::Info, BTreeMap::new())
    }
}

impl Loggers {
    /// The root and these others.
    #[must_use]
    pub const fn new(root: LogLevel, own: BTreeMap<String, Option<LogLevel>>) -> Self {
        Self { root, own }
    }

    /// Whether there is a logger of this name.
    #[must_use]
    pub fn contains(&self, logger: &str) -> bool {
        logger == ROOT_LOGGER || self.own.contains_key(logger)
    }

    /// Takes a change of a logger that there is; others are passed over, and the root always has a level.
    pub fn change(&mut self, change: &LoggerChange) {
        if change.logger == ROOT_LOGGER {
            self.root = change.level.unwrap_or(self.root);
        } else if let Some(own) = self.own.get_mut(&change.logger) {
            *own = change.level;
        }
    }

    /// The level of the root.
    #[must_use]
    pub const fn root(&self) -> LogLevel {
        self.root
    }

    /// Loggers that have a level of their own, but for the root.
    pub fn own(&self) -> impl DoubleEndedIterator<Item = (&str, LogLevel)> {
        let own = self.own.iter();
        own.filter_map(|(logger, level)| {
            let fixed = (logger == AUDIT_LOGGER).then_some(LogLevel::Info);
            Some((logger.as_str(), level.or(fixed)?))
        })
    }

    /// The level of [`AUDIT_LOGGER`].
    #[must_use]
    pub fn audit(&self) -> LogLevel {
        let own = self.own.get(AUDIT_LOGGER).copied().flatten();
        own.unwrap_or(LogLevel::Info)
    }

    /// Every logger with the level that holds for it.
    pub fn levels(&self) -> impl Iterator<Item = (&str, LogLevel)> {
        let root = std::iter::once((ROOT_LOGGER, self.root));
        root.chain(
            self.own
                .keys()
                .map(|logger| (logger.as_str(), self.level_of(logger))),
        )
    }

    fn level_of(&self, logger: &str) -> LogLevel {
        // Among those that a name begins with, the longest is the last in order.
        let mut nearest = self
            .own()
            .rev()
            .filter(|(other, _level)| logger.starts_with(other));
        nearest.next().map_or(self.root, |(_other, level)| level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loggers_follow_the_nearest_that_has_a_level() {
        let names = [
            "server",
            "server::journal",
            "server::journal::ring",
            "store",
        ];
        let own = names.map(|name| (name.to_owned(), None));
        let mut loggers = Loggers::new(LogLevel::Info, own.into());
        let mut check = |logger: &str, level: Option<LogLevel>, expected: &str| {
            loggers.change(&LoggerChange {
                logger: logger.to_owned(),
                level,
            });
            let levels = loggers.levels().map(|(_logger, level)| level.name());
            assert_eq!(levels.collect::<Vec<_>>().join(" "), expected, "{logger}");
        };
        check("server", Some(LogLevel::Warn), "INFO WARN WARN WARN INFO");
        check(
            "server::journal",
            Some(LogLevel::Trace),
            "INFO WARN TRACE TRACE INFO",
        );
        check(
            "root",
            Some(LogLevel::Error),
            "ERROR WARN TRACE TRACE ERROR",
        );
        check("server", None, "ERROR ERROR TRACE TRACE ERROR");
        check("root", None, "ERROR ERROR TRACE TRACE ERROR");
        check(
            "absent",
            Some(LogLevel::Off),
            "ERROR ERROR TRACE TRACE ERROR",
        );
    }
}
