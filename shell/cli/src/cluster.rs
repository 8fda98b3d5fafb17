//! `cluster`: the nodes of a cluster, and what lives on them.

mod placement;

use std::io::Write;

use clap::Subcommand;

use crate::args::OutputFormat;
use crate::client::Client;
use crate::error::CliError;

/// What to do with a cluster.
#[derive(Debug, Clone, Subcommand)]
pub enum ClusterCommand {
    /// Moves replicas and leaders between nodes.
    #[command(flatten)]
    Placement(placement::PlacementCommand),
}

pub(crate) fn run(
    command: &ClusterCommand,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    match command {
        ClusterCommand::Placement(command) => placement::run(command, client, format, out),
    }
}
