//! `chronik-server`: a Kafka-compatible event log, and its command line.

mod args;
mod audit;
mod banner;
mod connection_limits;
mod console;
mod dev;
mod event_loop;
mod http;
mod hub;
mod inbox;
mod inside;
mod journal;
#[cfg(test)]
mod key_tests;
mod links;
mod logging;
mod logins;
#[cfg(test)]
mod manual;
mod memory;
mod quotas;
mod search;
mod server;
mod signals;
mod status;

use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;

use args::Invocation;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match args::parse() {
        Invocation::Serve(flags) => {
            abort_on_panic();
            server::run(&flags)
        }
        Invocation::Recover(flags, is_accepted) => server::recover::run(&flags, is_accepted),
        Invocation::Dev(flags) => dev::run(&flags),
        Invocation::DevNode(flags) => {
            dev::end_with_parent();
            abort_on_panic();
            server::run(&flags)
        }
        Invocation::Client(command, globals) => chronik_cli::run(
            &command,
            &globals,
            &mut std::io::stdout(),
            &mut std::io::stderr(),
        ),
        Invocation::Backup(command, globals) => {
            chronik_backup::run(&command, &globals, dev::throwaway::start)
        }
        Invocation::Completions(shell) => print(&args::completions(shell)),
        Invocation::Version => print(format!("chronik-server {}\n", args::VERSION_LINE).as_bytes()),
    }
}

fn print(text: &[u8]) -> ExitCode {
    match std::io::stdout().write_all(text) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// A machine that failed an assertion must not go on: what is on disk is safe, and the next start
/// recovers from it.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

/// One problem per line on stderr. Nobody may be reading it; that changes nothing.
fn complain(problem: &dyn Display) {
    drop(writeln!(std::io::stderr(), "{problem}"));
}
