//! The options of `consume`.

use chronik_admin::groups::ResetTo;
use chronik_client::{Isolation, parse_partition, parse_topic};
use chronik_model::{PartitionIndex, TopicName};
use chronik_registry_client::Decode;
use clap::{Args, ValueEnum};

use crate::args::{RecordFormat, parse_non_empty};
use crate::schema::RegistryArgs;

/// Arguments of `consume`.
#[derive(Debug, Clone, Args)]
pub struct ConsumeArgs {
    /// Topic to read.
    #[arg(value_parser = parse_topic)]
    pub topic: TopicName,
    /// Start at the oldest record; the same as `--offset earliest`.
    #[arg(short = 'b', long, conflicts_with = "offset")]
    pub from_beginning: bool,
    /// Partition to read, repeatable; without it all of them.
    #[arg(short, long, value_parser = parse_partition)]
    pub partition: Vec<PartitionIndex>,
    /// Read as a member of this consumer group: partitions are shared with its other members, and
    /// reading goes on where the group left off.
    #[arg(short, long, conflicts_with = "partition", value_parser = parse_non_empty)]
    pub group: Option<String>,
    /// The group is a share group: each record goes to one member, and is acknowledged once it is printed.
    #[arg(long, requires = "group", conflicts_with_all = ["exit_at_end", "until", "isolation_level"])]
    pub share: bool,
    /// How a share group is told of the records that were printed.
    #[arg(
        long,
        value_enum,
        default_value_t,
        requires = "share",
        value_name = "HOW"
    )]
    pub acknowledge: Acknowledge,
    /// Where to start in each partition: an offset, `earliest`, `latest`, -5 for the last five, or a time (-30m, -7d,
    /// 2026-03-01T12:30:00 in UTC, @MILLISECONDS). A group starts there only where it has committed nothing.
    #[arg(long, default_value = "latest", allow_hyphen_values = true)]
    pub offset: ResetTo,
    /// End before this offset or time, or where the partitions end now. Without --offset, start at the oldest record.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    pub until: Option<ResetTo>,
    /// End after this many records.
    #[arg(short = 'n', long, alias = "max-messages", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// End where the partitions end at the start of this command, instead of waiting for more.
    #[arg(short, long)]
    pub exit_at_end: bool,
    /// Which records of transactions are printed.
    #[arg(long, value_enum, default_value = "read_committed")]
    pub isolation_level: Isolation,
    /// How a record is printed; `-o json` implies `json`.
    #[arg(short, long, value_enum, default_value_t)]
    pub format: RecordFormat,
    /// Print keys and values that name a schema as JSON [default: auto; with `-f value`, false].
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "WHEN")]
    pub decode: Option<Decode>,
    /// Where the schemas are.
    #[command(flatten)]
    pub registry: RegistryArgs,
}

/// What a member of a share group says of a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Acknowledge {
    /// It is done.
    #[default]
    Accept,
    /// It is to be delivered again. That uses up one of its attempts.
    Release,
    /// It can not be processed, and becomes a dead letter if the group has them.
    Reject,
}

impl ConsumeArgs {
    /// Whether reading ends by itself, and does not wait for more.
    pub(super) const fn has_end(&self) -> bool {
        self.exit_at_end || self.until.is_some()
    }

    /// Where reading starts.
    #[must_use]
    pub const fn start(&self) -> ResetTo {
        if self.from_beginning || (self.until.is_some() && matches!(self.offset, ResetTo::Latest)) {
            ResetTo::Earliest
        } else {
            self.offset
        }
    }
}
