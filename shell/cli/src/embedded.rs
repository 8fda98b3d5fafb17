//! Commands for a caller in the same process. The console runs those that a person would type.

use std::io;

use chronik_client::{CliError, Client};
use clap::{Command, FromArgMatches, Subcommand};
use serde_json::Value;

use crate::args::{ClientCommand, OutputFormat};
use crate::{config, group, produce, topic};

/// Runs a `topic`, `group`, `config` or `produce` command, and returns the one value that `--output json` prints.
///
/// # Errors
/// Those of the command, and [`CliError::Usage`] for words that are no such command.
pub fn run_for_json(words: &[String], client: &mut Client) -> Result<Value, CliError> {
    let parser = ClientCommand::augment_subcommands(Command::new("chronik")).no_binary_name(true);
    let matches = parser.try_get_matches_from(words);
    let command = matches.and_then(|it| ClientCommand::from_arg_matches(&it));
    let command = command.map_err(|error| {
        let text = error.to_string();
        let first = text.split("\n\n").next().unwrap_or_default();
        CliError::Usage(first.trim_start_matches("error: ").to_owned())
    })?;
    let (format, mut out) = (OutputFormat::Json, Vec::new());
    match &command {
        ClientCommand::Topic(command) => topic::run(command, client, format, &mut out),
        ClientCommand::Config(command) => config::run(command, client, format, &mut out),
        ClientCommand::Group(command) => group::run(command, client, format, &mut out),
        ClientCommand::Produce(args) => produce::run(args, client, io::empty(), format, &mut out),
        ClientCommand::Consume(_)
        | ClientCommand::User(_)
        | ClientCommand::Acl(_)
        | ClientCommand::Quota(_)
        | ClientCommand::Search(_)
        | ClientCommand::Cluster(_)
        | ClientCommand::Doctor => Err(CliError::Usage("this command needs a terminal".to_owned())),
    }?;
    serde_json::from_slice(&out).map_err(|error| CliError::Output(error.into()))
}
