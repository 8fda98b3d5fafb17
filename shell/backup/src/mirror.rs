//! `chronik-server mirror check`: reads two clusters, and prints what [`chronik_mirror::check`] makes of them.

mod source;
mod target;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use chronik_cli::{GlobalArgs, OutputFormat};
use chronik_client::{BrokerAddress, ClientError, ClientResult, LoginArgs, now_ms, plain};
use chronik_mirror::check::{Finding, Level, Seen, Survey, Unseen, examine};
use chronik_model::ErrorCode;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::args::Selection;
use crate::cluster::Cluster;
use crate::error::BackupError::{self, Usage};

/// Prepare a move from another Kafka cluster to this one.
#[derive(Debug, Clone, Subcommand)]
pub enum MirrorCommand {
    /// Read both clusters, change nothing, and say what will not work in a move. The status is 3 if there is a problem.
    Check(CheckArgs),
}

/// Arguments of `mirror check`.
#[derive(Debug, Clone, Args)]
pub struct CheckArgs {
    /// Brokers of the source, the cluster that you leave. --brokers names the one that you move to.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    from: Vec<BrokerAddress>,
    /// Kafka's client properties for the source. Those of --command-config are never sent there.
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    #[command(flatten)]
    topics: Selection,
    /// The same as --output json.
    #[arg(long)]
    json: bool,
}

/// Runs a command. The status is 0 if there are warnings at most, 1 if a cluster can not be reached, 2 if the arguments do
/// not fit the clusters, and 3 if there is a problem.
pub fn run(command: &MirrorCommand, globals: &GlobalArgs) -> ExitCode {
    let MirrorCommand::Check(args) = command;
    crate::exit_status(check(args, globals))
}

fn check(args: &CheckArgs, globals: &GlobalArgs) -> Result<(), BackupError> {
    let findings = examine(&survey(args, globals)?);
    let mut out = io::stdout().lock();
    let written = if args.json || globals.output == OutputFormat::Json {
        writeln!(out, "{:#}", json!(findings))
    } else {
        findings.iter().try_for_each(|it| write(it, &mut out))
    };
    match findings
        .iter()
        .filter(|it| it.level == Level::Problem)
        .count()
    {
        0 => Ok(written?),
        problems => Err(BackupError::Faulty(format!("problems found: {problems}"))),
    }
}

fn survey(args: &CheckArgs, globals: &GlobalArgs) -> Result<Survey, BackupError> {
    let login = LoginArgs {
        command_config: args.from_config.clone(),
    };
    let login = login.load().map_err(|it| Usage(about_source(&it)))?;
    let mut there = Cluster::new(args.from.clone(), login, globals.request_timeout());
    let mut here = crate::cluster(globals)?;
    let (source_id, _) = there.introduce().map_err(source_failure)?;
    let (target_id, brokers) = here.introduce()?;
    if source_id == target_id {
        return Err(Usage(format!(
            "--from and --brokers both lead to cluster {source_id}. Give --brokers the cluster that you move to"
        )));
    }
    // Only Chronik can refuse this request.
    if matches!(here.can_restore(), Ok(false)) {
        let why = "--brokers must be a cluster of Chronik that can restore: check that it is not the source, or upgrade it";
        return Err(Usage(why.to_owned()));
    }
    let source = source::read(&mut there, &args.topics)?;
    Ok(Survey {
        target: target::read(&mut here, brokers, &source.topics)?,
        source,
        now_ms: now_ms(),
        is_whole: args.topics.is_everything(),
    })
}

fn write(finding: &Finding, out: &mut dyn Write) -> io::Result<()> {
    let level = match finding.level {
        Level::Ok => "ok",
        Level::Warning => "WARNING",
        Level::Problem => "PROBLEM",
    };
    writeln!(
        out,
        "{level:<9}{:<14}{}",
        finding.check,
        plain(&finding.message)
    )?;
    let advice = finding.advice.as_deref();
    advice.map_or(Ok(()), |it| writeln!(out, "{:>23}{}", "-> ", plain(it)))
}

/// A failure of one question ends no check.
fn seen<T>(answer: ClientResult<T>) -> Seen<T> {
    answer.map_err(|error| match is_denial(&error) {
        true => Unseen::Denied,
        false => Unseen::Failed(error.to_string()),
    })
}

fn is_denial(error: &ClientError) -> bool {
    const DENIALS: [ErrorCode; 3] = [
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::GroupAuthorizationFailed,
        ErrorCode::TopicAuthorizationFailed,
    ];
    error.code().is_some_and(|it| DENIALS.contains(&it))
}

fn source_failure(error: ClientError) -> BackupError {
    BackupError::Failed(format!("the source (--from): {}", about_source(&error)))
}

/// The client's advice names the option that holds a login.
fn about_source(error: &ClientError) -> String {
    error
        .to_string()
        .replace("--command-config", "--from-config")
}
