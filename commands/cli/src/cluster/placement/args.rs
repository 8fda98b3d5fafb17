//! The command line of the commands that move replicas.

use chronik_admin::groups::TopicSelection;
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
    /// Spread replicas over racks, and even out the bytes and the traffic of the nodes.
    Balance {
        #[command(flatten)]
        pace: Pace,
    },
    /// List partitions with their replicas, the size of each, and moves under way.
    Partitions(PartitionsArgs),
    /// Move partitions to the nodes that you name, or cancel their moves.
    Reassign(ReassignArgs),
    /// Let the preferred replicas lead, or with --accept-data-loss make an unclean election.
    Elect(ElectArgs),
}

/// Arguments of `cluster partitions`. A partition is listed if it fits all of them.
#[derive(Debug, Clone, Args)]
pub struct PartitionsArgs {
    /// Topics, or some of their partitions (orders:0,2) [default: all].
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    pub(super) topics: Vec<TopicSelection>,
    /// Only those with a replica on this node.
    #[arg(long, value_parser = parse_node)]
    pub(super) node: Option<NodeId>,
    /// Only those with a replica that is out of sync, and is not being added.
    #[arg(long, alias = "under-replicated-partitions")]
    pub(super) under_replicated: bool,
    /// Only those without a leader.
    #[arg(long, alias = "unavailable-partitions")]
    pub(super) unavailable: bool,
    /// Only those that are being reassigned.
    #[arg(long)]
    pub(super) moving: bool,
}

/// Arguments of `cluster reassign`.
#[derive(Debug, Clone, Args)]
#[command(group = clap::ArgGroup::new("what").required(true))]
pub struct ReassignArgs {
    /// Topics, or some of their partitions (orders:0,2) [default with --cancel: all].
    #[arg(value_name = "TOPIC[:PARTITIONS]", required_unless_present = "cancel")]
    pub(super) topics: Vec<TopicSelection>,
    /// The new replicas, the preferred leader first, such as 3,1,2.
    #[arg(long, group = "what", value_name = "NODES", value_delimiter = ',', value_parser = parse_node)]
    pub(super) to: Vec<NodeId>,
    /// Return partitions that are being moved to their earlier replicas.
    #[arg(long, group = "what")]
    pub(super) cancel: bool,
    #[command(flatten)]
    pub(super) manner: Reassigning,
}

/// Arguments of `cluster elect`.
#[derive(Debug, Clone, Args)]
pub struct ElectArgs {
    /// Topics, or some of their partitions (orders:0,2) [default: all].
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    pub(super) topics: Vec<TopicSelection>,
    /// Where a partition has no leader, let a replica lead that is not in sync. The records that it lacks are lost.
    #[arg(long, requires = "topics")]
    pub(super) accept_data_loss: bool,
    /// List the partitions, and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// How chosen partitions get other replicas.
#[derive(Debug, Clone, Copy, Args)]
pub struct Reassigning {
    /// Allow a lower replication factor, even below min.insync.replicas.
    #[arg(long)]
    pub(super) accept_fewer_replicas: bool,
    #[command(flatten)]
    pub(crate) pace: Pace,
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
    /// Print the plan, and change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
}
