//! `chronik-sim`: runs a cluster under virtual time, finds what breaks it, and repeats it.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks there"
)]

mod cli;

use std::process::ExitCode;

/// A run allocates for every message.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
