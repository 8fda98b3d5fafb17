//! `team list`.

use chronik_client::{Client, ClientResult};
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
    let list = chronik_admin::teams::list(client)?;
    let mut table = Table::new(&list.teams).fields(&["name", "prefix"]);
    for limit in TeamLimit::ALL {
        table = table.column(limit.name(), |it| it.words(limit));
    }
    let note = "\nA node does not answer, so teams may have more.";
    Ok(Output::new(&list.teams, table.fields(&["users"]).lines()).note_if(list.is_partial, note))
}
