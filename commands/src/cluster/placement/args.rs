//! The command line of the commands that move replicas.

use chronik_client::parse_node;
use chronik_model::NodeId;
use clap::{Args, Subcommand};

/// What to do with the replicas of nodes.
#[derive(Debug, Clone, Subcommand)]
pub enum PlacementCommand {
    /// Wait for new nodes to join, and give them their share of replicas and leaders.
    Add {
        #[command(flatten)]
        nodes: Nodes,
        #[command(flatten)]
        pace: Pace,
    },
    /// Drain nodes, and take them out of the cluster.
    Remove {
        #[command(flatten)]
        nodes: Nodes,
        #[command(flatten)]
        costs: Costs,
        #[command(flatten)]
        pace: Pace,
    },
    /// Move the replicas of a node to a new one, and take the old one out of the cluster.
    Replace {
        /// The node that goes. It may be down.
        #[arg(value_parser = parse_node)]
        old: NodeId,
        /// The node that takes its replicas.
        #[arg(value_parser = parse_node)]
        new: NodeId,
        #[command(flatten)]
        costs: Costs,
        #[command(flatten)]
        pace: Pace,
    },
    /// Cordon nodes, and move their replicas to the others.
    Drain {
        #[command(flatten)]
        nodes: Nodes,
        /// Keep the replicas, and let other nodes lead. Nothing is copied.
        #[arg(long, conflicts_with_all = ["accept_fewer_replicas", "accept_data_loss", "throttle"])]
        leaders_only: bool,
        #[command(flatten)]
        costs: Costs,
        #[command(flatten)]
        pace: Pace,
    },
    /// Give nodes no new replicas.
    Cordon {
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Let nodes take new replicas again.
    Uncordon {
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Spread replicas and leaders evenly over racks and nodes.
    Balance {
        #[command(flatten)]
        pace: Pace,
    },
}

/// The nodes that a command is about.
#[derive(Debug, Clone, Args)]
pub struct Nodes {
    /// Node ids.
    #[arg(required = true, value_name = "NODE", value_parser = parse_node)]
    pub(super) ids: Vec<NodeId>,
}

/// What the operator accepts to be rid of a node.
#[derive(Debug, Clone, Copy, Args)]
pub struct Costs {
    /// Lower the replication factor where too few nodes are left.
    #[arg(long)]
    pub(super) accept_fewer_replicas: bool,
    /// Give up the records that only the named nodes have, if they are down.
    #[arg(long)]
    pub(super) accept_data_loss: bool,
}

/// How the moves are made.
#[derive(Debug, Clone, Copy, Args)]
pub struct Pace {
    /// Bytes per second that a node sends or receives for the moves (500K, 50M, 1G); without it there is no limit.
    #[arg(long, value_name = "RATE", value_parser = chronik_client::parse_rate)]
    pub(super) throttle: Option<u64>,
    /// Print the moves, and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
}
