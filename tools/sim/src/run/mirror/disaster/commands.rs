//! The product's commands, from the line that an operator types.

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use chronik_cli::{ClientCommand, GlobalArgs, OutputFormat, mirror, remote};
use chronik_client::{LoginArgs, system};
use clap::{Command, Subcommand};

use super::stand::{Stand, TIMEOUT};
use crate::run::mirror::desk::Site;

/// What a command has printed, as an error unless its status is 0.
pub(super) type Printed = Result<String, String>;

/// Runs a line against the cluster of a site. The command is killed after `lifetime`, if there is one.
pub(super) fn run(stand: &Stand, site: Site, line: &str, lifetime: Option<Duration>) -> Printed {
    stand.tell(format!("{site}$ chronik {line}"));
    let globals = GlobalArgs {
        brokers: stand.addresses(site),
        output: OutputFormat::Table,
        timeout: Some(TIMEOUT),
        login: LoginArgs {
            command_config: None,
        },
    };
    let (status, printed) = stand.execute(lifetime, || {
        dispatch(line, &globals).unwrap_or_else(|error| {
            drop(write!(system::err(), "{error}"));
            ExitCode::FAILURE
        })
    });
    let desk = &mut *stand.desk();
    desk.count("commands");
    desk.counters
        .add("commands-killed", status.is_none().into());
    let lines = printed.lines().filter(|it| !it.is_empty());
    for line in lines.chain(status.is_none().then_some("Killed")) {
        desk.tell(format!("    {line}"));
    }
    match status == Some(ExitCode::SUCCESS) {
        true => Ok(printed),
        false => Err(printed),
    }
}

/// The commands that a text names in backticks, each once and in their order.
pub(super) fn named_in(text: &str) -> Vec<&str> {
    let mut lines = Vec::new();
    for quoted in text.split('`').skip(1).step_by(2) {
        let line = quoted.strip_prefix("chronik ").unwrap_or(quoted);
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

/// To build the parser of all commands would take longer than to run most of them.
fn dispatch(line: &str, globals: &GlobalArgs) -> Result<ExitCode, clap::Error> {
    let command = match line.split(' ').next() {
        Some("remote") => return Ok(remote::run(&parse(line)?, globals)),
        Some("mirror") => return Ok(mirror::run(&parse(line)?, globals)),
        Some("topic") => ClientCommand::Topic(parse(line)?),
        Some("config") => ClientCommand::Config(parse(line)?),
        Some("group") => ClientCommand::Group(parse(line)?),
        Some(_) | None => return Err(clap::Error::new(clap::error::ErrorKind::InvalidSubcommand)),
    };
    Ok(chronik_cli::run(
        &command,
        globals,
        &mut system::out(),
        &mut system::err(),
    ))
}

fn parse<S: Subcommand>(line: &str) -> Result<S, clap::Error> {
    let parser = S::augment_subcommands(Command::new("chronik"));
    S::from_arg_matches(&parser.try_get_matches_from(line.split_whitespace())?)
}
