//! From a parsed command to an exit status.

use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use chronik_client::{Client, ClientError, ClientResult};

use crate::args::{ClientCommand, GlobalArgs};
use crate::output::{Output, write_line};
use crate::terminal::Prompt;
use crate::{
    acl, apply, cluster, config, consume, dump_log, group, produce, queue, quota, schema, search,
    team, token, topic, transaction, user,
};

/// Runs a command against the cluster of `globals`: results go to `stdout`, one line about a
/// failure goes to `stderr`. `produce` without values reads the standard input of the process.
///
/// The status is 0 when all went well or the reader of `stdout` went away, 1 when the command
/// failed, 2 when its arguments do not fit the cluster, 3 when it asked a question and the answer is "no".
pub fn run(
    command: &ClientCommand,
    globals: &GlobalArgs,
    stdout: &mut dyn Write,
    stderr: &mut dyn Write,
) -> ExitCode {
    run_with(stdout, stderr, &|out| execute(command, globals, out))
}

/// The same for a command of another crate, which `execute` runs.
pub fn run_with(
    stdout: &mut dyn Write,
    stderr: &mut dyn Write,
    execute: &dyn Fn(&mut dyn Write) -> ClientResult<()>,
) -> ExitCode {
    let mut out = BufWriter::new(stdout);
    let done = execute(&mut out);
    match done.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_broken_pipe() => {
            // Dropping the writer would try the closed pipe once more.
            drop(out.into_parts());
            ExitCode::SUCCESS
        }
        Err(error) => {
            let flushed = out.flush();
            let text = error.to_string();
            // The mistakes in a user's files have a line each.
            let told = match matches!(error, ClientError::Usage(_)) {
                true => text.lines().try_for_each(|it| write_line(stderr, it)),
                false => write_line(stderr, &text),
            };
            drop((flushed, told)); // The status says it all when nobody can be told.
            ExitCode::from(error.exit_status())
        }
    }
}

fn execute(command: &ClientCommand, globals: &GlobalArgs, out: &mut dyn Write) -> ClientResult<()> {
    let mut client = Client::for_brokers(globals.brokers.clone(), globals.request_timeout())
        .with_login(globals.login.load()?);
    let (client, format) = (&mut client, globals.output);
    let streamed = |()| Output::streamed();
    let output = match command {
        ClientCommand::Topic(command) => topic::run(command, client, Prompt::new(format, out)),
        ClientCommand::Transaction(command) => {
            transaction::run(command, client, Prompt::new(format, out))
        }
        ClientCommand::Token(command) => token::run(command, client, Prompt::new(format, out)),
        ClientCommand::Config(command) => config::run(command, client),
        ClientCommand::User(command) => user::run(command, client),
        ClientCommand::Acl(command) => acl::run(command, client, Prompt::new(format, out)),
        ClientCommand::Queue(command) => queue::run(command, client),
        ClientCommand::Quota(command) => quota::run(command, client),
        ClientCommand::Team(command) => team::run(command, client),
        ClientCommand::Apply(args) => apply::run(args, client),
        ClientCommand::Export(args) => apply::export(args, client),
        ClientCommand::Cluster(command) => cluster::run(command, client, globals),
        ClientCommand::DumpLog(args) => dump_log::run(args, format, out).map(streamed),
        ClientCommand::Group(command) => {
            group::run(command, client, globals, Prompt::new(format, out))
        }
        ClientCommand::Produce(args) => {
            produce::run(args, client, io::stdin(), globals, out).map(streamed)
        }
        ClientCommand::Schema(args) => schema::run(args, client, globals, out),
        ClientCommand::Search(args) => search::run(args, client, globals, out).map(streamed),
        ClientCommand::Consume(args) => consume::run(args, client, globals, out).map(streamed),
    };
    output?.write(format, out)
}
