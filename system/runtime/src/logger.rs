//! The names of loggers. Users name them in `log.level`, so they do not change when a module moves to another crate.

#[doc(hidden)]
pub use tracing;

/// Logs at a level such as `WARN`, with the arguments of `tracing::event!`, under the [`Logger`] of the calling module.
#[macro_export]
macro_rules! log {
    ($level:ident, $($arguments:tt)+) => {{
        use $crate::logger::{Logger, tracing};
        const LOGGER: &str = { const OWN: &Logger = &Logger::of(module_path!()); OWN.name() };
        tracing::event!(target: LOGGER, tracing::Level::$level, $($arguments)+)
    }};
}

const ROOT: &[u8] = b"chronik_server";
const MAX_NAME_BYTES: usize = 64;

/// The logger of a module: `chronik_server`, the first word of its crate, and its path in that crate.
#[derive(Debug)]
pub struct Logger {
    bytes: [u8; MAX_NAME_BYTES],
    length: usize,
}

impl Logger {
    /// For a `module_path!()`. The crates `broker`, `ports`, `runtime` and `server` add no word of their own.
    pub const fn of(module: &str) -> Self {
        let rest = module.as_bytes().split_at("chronik_".len()).1;
        let word = split_before(rest, b'_').0;
        let (word, path) = (split_before(word, b':').0, split_before(rest, b':').1);
        let empty = Self {
            bytes: [0; MAX_NAME_BYTES],
            length: 0,
        };
        match word {
            b"broker" | b"ports" | b"runtime" | b"server" => empty.and(ROOT).and(path),
            _ => empty.and(ROOT).and(b"::").and(word).and(path),
        }
    }

    /// The name in `log.level`, which is the target of its lines.
    pub const fn name(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.length).0) {
            Ok(name) => name,
            Err(_) => panic!("the names of modules are ASCII"),
        }
    }

    const fn and(mut self, part: &[u8]) -> Self {
        let free = self.bytes.split_at_mut(self.length).1;
        free.split_at_mut(part.len()).0.copy_from_slice(part);
        self.length += part.len();
        self
    }
}

const fn split_before(text: &[u8], mark: u8) -> (&[u8], &[u8]) {
    let mut at = 0;
    while at < text.len() && text[at] != mark {
        at += 1;
    }
    text.split_at(at)
}

#[test]
fn a_logger_has_the_same_name_in_any_crate() {
    for (module, logger) in [
        ("chronik_server", ""),
        ("chronik_broker::event_loop::accept", "::event_loop::accept"),
        ("chronik_ports::tls", "::tls"),
        ("chronik_disk::pre_writer", "::disk::pre_writer"),
        ("chronik_search_service", "::search"),
        ("chronik_search_service::index", "::search::index"),
    ] {
        assert_eq!(Logger::of(module).name(), format!("chronik_server{logger}"));
    }
}
