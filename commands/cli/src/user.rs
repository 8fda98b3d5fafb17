//! `user create|set-password|import|list|traffic|delete`.

mod import;

use std::path::PathBuf;
use std::time::Duration;

use chronik_admin::traffic;
use chronik_admin::users::{self, Salting};
use chronik_client::{Client, ClientResult, parse_duration};
use chronik_model::ErrorCode;
use clap::{Args, Subcommand};

use crate::args::parse_non_empty;
use crate::output::{Output, of_outcomes, unless_dry, warn};
use crate::table::Table;
use crate::terminal;

/// What to do with the users of SCRAM.
#[derive(Debug, Clone, Subcommand)]
pub enum UserCommand {
    /// Create a user. It has no permissions until `acl create` gives it some.
    Create {
        /// Who, and with which password.
        #[command(flatten)]
        args: PasswordArgs,
        /// Succeed when the user is there already, and leave its password as it is.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Give a user a new password, for the next time it authenticates.
    SetPassword(PasswordArgs),
    /// Bring users from Apache Kafka, with their passwords, out of its metadata.
    Import(import::ImportArgs),
    /// List the users and their mechanisms.
    List,
    /// Show the connections and bytes of each user, however it authenticates, the busiest first.
    Traffic {
        /// Measure the rates over this time.
        #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
        over: Duration,
        /// Show the sum of each team's users instead.
        #[arg(long)]
        by_team: bool,
    },
    /// Delete users and their delegation tokens. Their ACLs, quotas and open connections stay.
    Delete {
        /// Users to delete.
        #[arg(required = true, value_name = "USER")]
        users: Vec<String>,
        /// Succeed when a user is not there.
        #[arg(long)]
        if_exists: bool,
        /// Change nothing: check that they are there.
        #[arg(long)]
        dry_run: bool,
    },
}

/// A user and its new password.
#[derive(Debug, Clone, Args)]
pub struct PasswordArgs {
    /// The name that it authenticates with, such as ann.
    #[arg(value_parser = parse_non_empty)]
    user: String,
    /// File whose first line is the password [default: standard input; a terminal is asked].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    salting: Salting,
}

/// Runs a `user` command.
pub(crate) fn run(command: &UserCommand, client: &mut Client) -> ClientResult<Output> {
    let (done, outcomes, excuse) = match command {
        UserCommand::Create {
            args,
            if_not_exists,
        } => {
            let password = terminal::password(args.password_file.as_deref())?;
            let outcome = users::create(client, &args.user, &password, &args.salting);
            let excuse = if_not_exists.then_some((ErrorCode::DuplicateResource, "exists already"));
            ("created", vec![(args.user.clone(), outcome)], excuse)
        }
        UserCommand::SetPassword(args) => {
            let password = terminal::password(args.password_file.as_deref())?;
            let outcome = users::set_password(client, &args.user, &password, &args.salting);
            ("password set", vec![(args.user.clone(), outcome)], None)
        }
        UserCommand::Import(args) => return import::run(args, client),
        UserCommand::List => return Ok(Table::of(&users::list(client)?).into()),
        UserCommand::Traffic { over, by_team } => return show_traffic(client, *over, *by_team),
        UserCommand::Delete {
            users,
            if_exists,
            dry_run,
        } => {
            let outcomes = users
                .iter()
                .map(|it| (it.clone(), users::delete_or_check(client, it, *dry_run)));
            let excuse = if_exists.then_some((ErrorCode::ResourceNotFound, "was not there"));
            (unless_dry(*dry_run, "deleted"), outcomes.collect(), excuse)
        }
    };
    of_outcomes("user", done, outcomes, excuse)
}

fn show_traffic(client: &mut Client, span: Duration, by_team: bool) -> ClientResult<Output> {
    let (users, silent) = traffic::measure(client, span)?;
    warn_of_silent(&silent);
    let rows = if by_team {
        traffic::by_team(&users)
    } else {
        users
    };
    Ok(Table::of(&rows).into())
}

pub(crate) fn warn_of_silent(nodes: &[i32]) {
    for node in nodes {
        warn(&format!(
            "node {node} does not answer, so its figures are missing"
        ));
    }
}
