//! `cluster`: the nodes of a cluster, and what lives on them.

mod placement;
mod status;
mod turn;
mod upgrade;

use chronik_client::{Client, ClientResult};
use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::output::Output;

/// What to do with a cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum ClusterCommand {
    /// Show nodes, quorum, running work and elections, or say whether a node may be stopped.
    Status(status::StatusArgs),
    /// Wait until a node may stop, and take the restart lock, which one node has at a time. Exit with 0 then, else with 3.
    WaitTurn(turn::TurnArgs),
    /// Show how far an upgrade has come, or finish it.
    Upgrade(upgrade::UpgradeArgs),
    /// Moves replicas and leaders between nodes.
    #[command(flatten)]
    Placement(placement::PlacementCommand),
}

pub(crate) fn run(
    command: &ClusterCommand,
    client: &mut Client,
    globals: &GlobalArgs,
) -> ClientResult<Output> {
    match command {
        ClusterCommand::Placement(command) => placement::run(command, client, globals),
        ClusterCommand::Upgrade(args) => upgrade::run(*args, client),
        ClusterCommand::WaitTurn(args) => turn::run(*args, globals, client.login()),
        ClusterCommand::Status(args) => status::run(args, globals, client.login()),
    }
}
