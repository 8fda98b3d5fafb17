//! `chronik-server`: a Kafka-compatible event log, and its command line.

mod args;
mod banner;
mod dev;
mod ephemeral;
#[cfg(test)]
mod key_tests;
#[cfg(test)]
mod manual;
mod services;
mod spelling;
#[cfg(target_env = "gnu")]
mod static_libc;

use std::io::Write;
use std::process::ExitCode;

use chronik_broker::Program;

use args::Invocation;

const PROGRAM: Program = Program {
    commit: args::COMMIT,
    ports: services::ports,
    read_password: |from| chronik_cli::password_in(from),
    announce: banner::announce,
};

fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    static_libc::load_no_modules();
    match args::parse() {
        Invocation::Serve(flags) => {
            abort_on_panic();
            if flags.ephemeral {
                return ephemeral::run(flags, &PROGRAM);
            }
            chronik_broker::run(&flags, &PROGRAM)
        }
        Invocation::Sweep(directory) => ephemeral::scratch::sweep(&directory),
        Invocation::TryParquet(columns) => chronik_table_service::try_parquet(&columns),
        Invocation::Ready => check_readiness(),
        Invocation::Recover(flags, is_accepted) => chronik_broker::recover(&flags, is_accepted),
        Invocation::Dev(flags) => dev::run(&flags),
        Invocation::DevNode(flags) => {
            dev::end_with_parent(flags.ephemeral);
            abort_on_panic();
            chronik_broker::run(&flags, &PROGRAM)
        }
        Invocation::Client(command, globals) => chronik_cli::run(
            &command,
            &globals,
            &mut std::io::stdout(),
            &mut std::io::stderr(),
        ),
        Invocation::Doctor(args, globals) => {
            chronik_cli::doctor::run(&args, &globals, chronik_backup::newest)
        }
        Invocation::Backup(command, globals) => {
            chronik_backup::run(&command, &globals, dev::throwaway::start)
        }
        Invocation::Mirror(command, globals) => chronik_cli::mirror::run(&command, &globals),
        Invocation::Remote(command, globals) => chronik_cli::remote::run(&command, &globals),
        Invocation::Tables(command, globals) => chronik_table_commands::run(&command, &globals),
        Invocation::Completions(shell) => print(&args::completions(shell)),
        Invocation::Version => print(format!("chronik-server {}\n", args::VERSION_LINE).as_bytes()),
    }
}

fn check_readiness() -> ExitCode {
    let (is_ready, text) = chronik_http::container_readiness().unwrap_or_else(|error| {
        (
            false,
            format!("no server answers in this container: {error}\n"),
        )
    });
    let printed = print(text.as_bytes());
    if is_ready { printed } else { ExitCode::FAILURE }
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
