//! What all threads of the server share: locks, the clock, signals, the freeze detector, and the names under which they log.
//! The server also shares [`java`] and [`waiting`] with the commands.

pub mod clock;
pub mod freeze;
pub mod java;
pub mod logger;
pub mod repeats;
pub mod signals;
pub mod sync;
pub mod waiting;

use std::fmt::Display;
use std::io::Write;
use std::thread::{Builder, JoinHandle};

/// Starts a thread with a name.
///
/// # Errors
/// The system has no thread to give, in words for the operator.
pub fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, String> {
    let thread = Builder::new().name(name.to_owned()).spawn(run);
    thread.map_err(|error| format!("no thread for {name}: {error}"))
}

/// Writes a problem to stderr, without the log. Nobody may be reading it; that changes nothing.
pub fn complain(problem: &dyn Display) {
    drop(writeln!(std::io::stderr(), "{problem}"));
}
