//! `cluster`: the nodes of a cluster, and what lives on them.

mod placement;
mod status;
mod traffic;
mod upgrade;
mod wait_turn;

use std::time::Duration;

use chronik_admin::features;
use chronik_client::{Client, ClientResult, KeyValue, parse_duration};
use clap::{Args, Subcommand};

use crate::args::GlobalArgs;
use crate::output::{Output, UNCHANGED};
use crate::table::Table;

pub(crate) use placement::{Reassigning, set_replication_factor};

/// What to do with a cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum ClusterCommand {
    /// Show nodes, quorum, running work and elections, or say whether a node may be stopped.
    Status(status::StatusArgs),
    /// Wait until a node may stop, and take the restart lock, which one node has at a time. Exit with 0 then, else with 3.
    WaitTurn(wait_turn::WaitTurnArgs),
    /// Show how far an upgrade has come, or finish it.
    Upgrade(upgrade::UpgradeArgs),
    /// List the feature versions, or set one of Kafka's.
    Features(FeaturesArgs),
    /// Show the bytes that each topic has moved between racks, what staging has saved, and why it has sent any directly.
    Traffic {
        /// Wait for this time, and count only its bytes [default: all since each node's start].
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        over: Option<Duration>,
    },
    /// Moves replicas and leaders between nodes.
    #[command(flatten)]
    Placement(placement::PlacementCommand),
}

/// Arguments of `cluster features`.
#[derive(Debug, Clone, Args)]
pub struct FeaturesArgs {
    /// A new version, such as transaction.version=2.
    #[arg(value_name = "FEATURE=VERSION")]
    new: Option<KeyValue>,
    /// Allow a lower version.
    #[arg(long, requires = "new")]
    downgrade: bool,
    /// Check the new version, and change nothing.
    #[arg(long, requires = "new")]
    dry_run: bool,
}

pub(crate) fn run(
    command: &ClusterCommand,
    client: &mut Client,
    globals: &GlobalArgs,
) -> ClientResult<Output> {
    match command {
        ClusterCommand::Placement(command) => placement::run(command, client, globals),
        ClusterCommand::Upgrade(args) => upgrade::run(*args, client),
        ClusterCommand::Features(args) => {
            let shown = match &args.new {
                Some(new) => vec![features::set(client, new, args.downgrade, args.dry_run)?],
                None => features::list(client)?,
            };
            Ok(Output::from(Table::of(&shown)).note_if(args.dry_run, UNCHANGED))
        }
        ClusterCommand::Traffic { over } => traffic::run(client, *over),
        ClusterCommand::WaitTurn(args) => wait_turn::run(*args, globals, client.login()),
        ClusterCommand::Status(args) => status::run(args, globals, client.login()),
    }
}
