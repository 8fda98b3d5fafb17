//! How much each part of this process logs: `log.level`, and what clients change while it runs.

use std::sync::{Arc, OnceLock};

use chronik_node::{LogLevel, LoggerChange, Loggers};
use chronik_runtime::log;
use chronik_settings::parse_loggers;
use tracing::Metadata;
use tracing::subscriber::Interest;
use tracing_subscriber::Registry;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Filter};
use tracing_subscriber::reload;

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
        log!(INFO, logger, level, "the level of a logger has changed");
    }
}

/// The filter of this process's log, which [`change_levels`] changes from now on.
///
/// # Errors
/// `text` is none that [`parse_loggers`] accepts.
pub(super) fn filter(text: &str) -> Result<reload::Layer<Levels, Registry>, String> {
    let (filter, handle) = reload::Layer::new(Levels::of(parse_loggers(text)?));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_follows_the_loggers() {
        let mut loggers = parse_loggers("warn, hyper=trace").unwrap();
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
}
