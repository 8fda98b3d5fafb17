//! The commands `table` and `sql`. All but `table status` and `table flush` work with any Kafka.

mod args;
mod changes;
mod export;
mod manage;
mod sql;
mod status;

use std::io::{self, Write};
use std::process::ExitCode;

use chronik_cli::{GlobalArgs, Prompt};
use chronik_client::{Client, ClientResult};

use args::TableCommand;
pub use args::TablesCommand;

/// Runs a command, and returns the status with which the process ends.
pub fn run(command: &TablesCommand, globals: &GlobalArgs) -> ExitCode {
    chronik_cli::run_with(&mut io::stdout(), &mut io::stderr(), &|out| {
        execute(command, globals, out)
    })
}

fn execute(command: &TablesCommand, globals: &GlobalArgs, out: &mut dyn Write) -> ClientResult<()> {
    let client = &mut Client::for_brokers(globals.brokers.clone(), globals.request_timeout())
        .with_login(globals.login.load()?);
    let command = match command {
        TablesCommand::Sql(args) => return sql::run(args, client, globals),
        TablesCommand::Table(command) => command,
    };
    let prompt = Prompt::new(globals.output, out);
    let output = match command {
        TableCommand::Status { topic } => status::run(topic.as_ref(), client),
        TableCommand::Export {
            topic,
            to,
            selection,
        } => export::run(topic, to, selection, client, globals),
        TableCommand::Run(args) => manage::run(args, client, globals),
        TableCommand::Flush { topic } => status::flush(topic, client),
        TableCommand::Adopt(args) => manage::adopt(args, client, prompt),
        TableCommand::Continue(args) => manage::resume(args, client, prompt),
        TableCommand::Accept(args) => changes::accept(args, client, prompt),
        TableCommand::Upgrade(args) => changes::upgrade(args, client, prompt),
        TableCommand::Drop(args) => manage::remove(args, client, prompt),
    };
    output?.write(globals.output, out)
}
