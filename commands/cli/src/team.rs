//! `team list`.

use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::config::TeamLimit;
use clap::Subcommand;

use crate::output::Output;
use crate::table::Table;

/// What to do with teams.
#[derive(Debug, Clone, Subcommand)]
pub enum TeamCommand {
    /// List the teams, each with what it uses of its limits. Connections are those to the node that has the most.
    List,
}

/// Runs a `team` command.
pub(crate) fn run(command: &TeamCommand, client: &mut Client) -> ClientResult<Output> {
    let TeamCommand::List = command;
    let none = || ClientError::cannot("list the teams", "only Chronik has them");
    let status = client.status()?.ok_or_else(none)?;
    let mut table = Table::new(&status.teams).fields(&["name", "prefix"]);
    for limit in TeamLimit::ALL {
        table = table.column(limit.name(), |it| it.words(limit));
    }
    let is_partial = !status.teams.is_empty() && status.nodes.iter().any(|it| it.report.is_none());
    let note = "\nA node does not answer, so teams may have more.";
    Ok(Output::new(&status.teams, table.fields(&["users"]).lines()).note_if(is_partial, note))
}
