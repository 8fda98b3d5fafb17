//! How much each part of this process logs: `log.level`, and what clients change while it runs.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use chronik_node::{LogLevel, LoggerChange, Loggers, ROOT_LOGGER};
use tracing::Metadata;
use tracing::subscriber::Interest;
use tracing_subscriber::Registry;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Filter};
use tracing_subscriber::reload;

/// Accepts a level, or `target=level` pairs separated by commas with at most one bare level.
///
/// # Errors
/// Something else, in words for the operator.
pub(crate) fn parse_level(text: &str) -> Result<String, String> {
    parse(text).map(|_| text.to_owned())
}

/// All loggers of this process with the levels that hold now.
pub(crate) fn loggers() -> Arc<Loggers> {
    let loggers = FILTER.get().map(|filter| {
        // It can not be had where the log is gone, and then no level matters.
        filter.with_current(|levels| Arc::new(levels.loggers.clone()))
    });
    loggers.and_then(Result::ok).unwrap_or_default()
}

/// Lets loggers tell more or less from now on, until the process ends.
pub(crate) fn change_levels(changes: &[LoggerChange]) {
    let Some(filter) = FILTER.get() else { return };
    let changed = filter.modify(|levels| {
        let mut loggers = levels.loggers.clone();
        for change in changes {
            loggers.change(change);
        }
        *levels = Levels::of(loggers);
    });
    for LoggerChange { logger, level } in changes.iter().filter(|_| changed.is_ok()) {
        let level = level.map_or("that of the others", LogLevel::name);
        tracing::info!(logger, level, "the level of a logger has changed");
    }
}

/// The filter of this process's log, which [`change_levels`] changes from now on.
///
/// # Errors
/// `text` is none that [`parse_level`] accepts.
pub(super) fn filter(text: &str) -> Result<reload::Layer<Levels, Registry>, String> {
    let (filter, handle) = reload::Layer::new(Levels::of(parse(text)?));
    // The first log is the one that is written.
    drop(FILTER.set(handle));
    Ok(filter)
}

static FILTER: OnceLock<reload::Handle<Levels, Registry>> = OnceLock::new();

/// Levels in both forms: to answer from, and to filter by.
#[derive(Debug)]
pub(super) struct Levels {
    loggers: Loggers,
    targets: Targets,
}

impl Levels {
    fn of(loggers: Loggers) -> Self {
        let own = loggers
            .own()
            .map(|(logger, level)| (logger, filter_of(level)));
        let targets = Targets::new().with_default(filter_of(loggers.root()));
        Self {
            targets: targets.with_targets(own),
            loggers,
        }
    }
}

impl Filter<Registry> for Levels {
    fn enabled(&self, metadata: &Metadata<'_>, context: &Context<'_, Registry>) -> bool {
        Filter::enabled(&self.targets, metadata, context)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        Filter::<Registry>::callsite_enabled(&self.targets, metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Filter::<Registry>::max_level_hint(&self.targets)
    }
}

/// What ends the process is said on stderr without a logger.
const fn filter_of(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off | LogLevel::Fatal => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

fn parse(text: &str) -> Result<Loggers, String> {
    let known = LOGGERS.iter().map(|logger| ((*logger).to_owned(), None));
    let mut own: BTreeMap<String, Option<LogLevel>> = known.collect();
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
const LOGGERS: &[&str] = &[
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
    "chronik_server::search",
    "chronik_server::server",
    "chronik_server::tls",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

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

    #[test]
    fn the_filter_follows_the_loggers() {
        let mut loggers = parse("warn, hyper=trace").unwrap();
        let check = |loggers: &Loggers, target: &str, level: tracing::Level, expected: bool| {
            let targets = Levels::of(loggers.clone()).targets;
            assert_eq!(
                targets.would_enable(target, &level),
                expected,
                "{target} {level}"
            );
        };
        check(&loggers, "hyper::proto", tracing::Level::TRACE, true);
        check(&loggers, "chronik_server::hub", tracing::Level::INFO, false);
        loggers.change(&LoggerChange {
            logger: "chronik_server".to_owned(),
            level: Some(LogLevel::Debug),
        });
        check(&loggers, "chronik_server::hub", tracing::Level::DEBUG, true);
        check(&loggers, "axum", tracing::Level::INFO, false);
    }

    #[test]
    fn every_part_that_logs_is_a_logger() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let mut parts = BTreeSet::from(["chronik_server".to_owned()]);
        let mut directories = vec![source.clone()];
        while let Some(directory) = directories.pop() {
            for entry in std::fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    directories.push(path);
                } else if std::fs::read_to_string(&path)
                    .unwrap()
                    .contains("tracing::")
                {
                    let part = path.strip_prefix(&source).unwrap().iter().next().unwrap();
                    let part = part.to_string_lossy();
                    parts.insert(format!("chronik_server::{}", part.trim_end_matches(".rs")));
                }
            }
        }
        assert!(parts.iter().eq(LOGGERS), "{parts:#?}");
    }
}
