//! `chronik-sim`: runs a cluster under virtual time, finds what breaks it, and repeats it.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool talks there"
)]

mod cli;
mod heap;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: heap::Counting = heap::Counting;

fn main() -> ExitCode {
    if cfg!(panic = "abort") {
        eprintln!(
            "warning: this build ends at the first panic and does not report it; build without --release"
        );
    }
    cli::run()
}
