//! `chronik-server backup`: copies a cluster to a directory or a bucket, and brings it back with its offsets.
//!
//! A backup is a set of snapshots. Each names the data files that it needs, and shares them with the others. Creating
//! one takes Kafka's own requests only, so any Kafka can be the source. `docs/internals/formats/backup.md` has the format.
//!
//! **Invariant**: a snapshot is written after every file that it names, and no stored byte is used
//! before its hash is checked. A restore keeps no state: the leaders say where their logs end.

mod args;
mod backup;
mod create;
mod data_file;
mod digest;
mod drill;
mod elsewhere;
mod inspect;
mod newest;
mod prune;
mod restore;
mod snapshot;
mod transactional_ids;

use std::process::ExitCode;

use chronik_cli::transfer::connect;
use chronik_cli::{CommandError, CommandResult, GlobalArgs, Output, finish, tell};
use chronik_client::system;

use args::CreateArgs;
use backup::Backup;
use elsewhere::Elsewhere;

pub use args::BackupCommand;
pub use drill::{StartThrowaway, Throwaway};
pub use newest::newest;

/// Runs a command. Results go to standard output; progress and one line about a failure go to standard error.
///
/// The status is 0 when all went well, 1 when the command failed, 2 when its arguments do not fit the backup or the
/// cluster, and 3 when `verify` or `drill` has found the backup faulty.
pub fn run(command: &BackupCommand, globals: &GlobalArgs, throwaway: StartThrowaway) -> ExitCode {
    finish(execute(command, globals, throwaway), globals.output)
}

fn execute(
    command: &BackupCommand,
    globals: &GlobalArgs,
    throwaway: StartThrowaway,
) -> CommandResult {
    let backup = Backup::at(command.place(), globals.request_timeout())?;
    let report = match command {
        BackupCommand::Create(args) if args.every.is_some() => {
            return create_in_turns(args, &backup, globals);
        }
        BackupCommand::Create(args) => create::run(args, &backup, &mut connect(globals)?)?,
        BackupCommand::List { .. } => return inspect::list(&backup),
        BackupCommand::Verify { .. } => inspect::verify(&backup)?,
        BackupCommand::Restore(args) => {
            let snapshot = backup.choose(args.which)?;
            let (options, topics) = (&args.options, &args.options.topics);
            let elsewhere = Elsewhere::find(&backup, &snapshot, topics)?;
            let cluster = &mut connect(globals)?;
            let mut report = restore::run(options, &backup, &snapshot, &elsewhere, cluster)?;
            elsewhere.report(&snapshot, topics, &mut report);
            report
        }
        BackupCommand::Drill(args) => {
            drill::run(args, &backup, globals.request_timeout(), throwaway)?
        }
        BackupCommand::Prune(args) => prune::run(args, &backup)?,
    };
    Ok(report.into())
}

/// Goes on until the process is ended. After a run that fails, the next one tries again, unless it would need other keys.
fn create_in_turns(args: &CreateArgs, backup: &Backup, globals: &GlobalArgs) -> CommandResult {
    loop {
        let next = system::now() + args.every.unwrap_or_default();
        // The properties are read anew, so that passwords and certificates can be renewed.
        match create::run(args, backup, &mut connect(globals)?) {
            Ok(report) => Output::from(report).print(globals.output)?,
            Err(error @ CommandError::Usage(_)) => return Err(error),
            Err(error) if backup.refuses_keys() => return Err(error),
            Err(error) => tell(&error),
        }
        system::sleep(next.saturating_duration_since(system::now()));
    }
}
