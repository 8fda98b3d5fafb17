//! The keys of the server's log: its form, and the levels of its loggers.

use std::collections::BTreeMap;
use std::str::FromStr;

use chronik_model::IntoBTree;
use chronik_node::{LogLevel, Loggers, ROOT_LOGGER};

use crate::parsed;
use crate::settings::Settings;

/// How the server logs at its start.
#[derive(Debug, Clone)]
pub struct LogConfig {
    /// `log.level`, as [`parse_level`] accepts it.
    pub level: String,
    /// `log.format`.
    pub format: LogFormat,
}

impl LogConfig {
    pub(crate) fn of(settings: &Settings) -> Self {
        Self {
            level: settings.text_or_default("log.level").to_owned(),
            format: parsed(settings, "log.format").unwrap_or_default(),
        }
    }
}

/// Form of logs, `log.format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// Text if somebody is watching, else JSON.
    #[default]
    Auto,
    /// Lines for people.
    Text,
    /// One JSON object per line.
    Json,
}

impl LogFormat {
    /// Whether lines are for people, given whether stderr is a terminal.
    pub const fn is_text(self, terminal: bool) -> bool {
        match self {
            Self::Auto => terminal,
            Self::Text => true,
            Self::Json => false,
        }
    }
}

impl FromStr for LogFormat {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err("log.format is auto, text or json"),
        }
    }
}

/// Accepts a level, or `target=level` pairs separated by commas with at most one bare level.
///
/// # Errors
/// Something else, in words for the operator.
pub fn parse_level(text: &str) -> Result<String, String> {
    parse_loggers(text).map(|_| text.to_owned())
}

/// All loggers with the levels that this text gives them.
///
/// # Errors
/// As for [`parse_level`].
pub fn parse_loggers(text: &str) -> Result<Loggers, String> {
    let known = LOGGERS.iter().map(|logger| ((*logger).to_owned(), None));
    let mut own: BTreeMap<String, Option<LogLevel>> = known.into_btree();
    // Where only some loggers are named, the others are silent.
    let mut root = LogLevel::Off;
    for item in text.split(',') {
        match item.split_once('=') {
            Some((ROOT_LOGGER, level)) => root = level_in(level)?,
            Some((target, level)) => {
                own.insert(target.trim().to_owned(), Some(level_in(level)?));
            }
            None => root = level_in(item)?,
        }
    }
    Ok(Loggers::new(root, own))
}

fn level_in(text: &str) -> Result<LogLevel, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "off" => Ok(LogLevel::Off),
        "error" => Ok(LogLevel::Error),
        "warn" => Ok(LogLevel::Warn),
        "info" => Ok(LogLevel::Info),
        "debug" => Ok(LogLevel::Debug),
        "trace" => Ok(LogLevel::Trace),
        _ => Err(format!(
            "{text:?} is none of off, error, warn, info, debug and trace"
        )),
    }
}

/// The parts of this program that log, and the program as a whole.
pub const LOGGERS: &[&str] = &[
    "chronik_server",
    "chronik_server::audit",
    "chronik_server::banner",
    "chronik_server::disk",
    "chronik_server::event_loop",
    "chronik_server::freeze",
    "chronik_server::http",
    "chronik_server::hub",
    "chronik_server::inbox",
    "chronik_server::journal",
    "chronik_server::links",
    "chronik_server::logging",
    "chronik_server::logins",
    "chronik_server::mirror",
    "chronik_server::registry",
    "chronik_server::rest",
    "chronik_server::search",
    "chronik_server::server",
    "chronik_server::staging",
    "chronik_server::table",
    "chronik_server::tls",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_follows_the_terminal_unless_told() {
        let check = |text: &str, on_terminal: bool, elsewhere: bool| {
            let format: LogFormat = text.parse().unwrap();
            assert_eq!(
                (format.is_text(true), format.is_text(false)),
                (on_terminal, elsewhere)
            );
        };
        check("auto", true, false);
        check("text", true, true);
        check("json", false, false);
        assert!("xml".parse::<LogFormat>().is_err());
    }

    #[test]
    fn levels_are_checked() {
        let check = |text: &str, valid: bool| {
            assert_eq!(parse_level(text).is_ok(), valid, "{text:?}");
        };
        check("info", true);
        check("WARN", true);
        check("off", true);
        check("info,chronik_node=debug", true);
        check("chronik_node=trace, chronik_storage=warn", true);
        check("", false);
        check("loud", false);
        check("3", false);
        check("info,loud", false);
        check("chronik_node=", false);
        check("chronik_node=loud", false);
    }
}
