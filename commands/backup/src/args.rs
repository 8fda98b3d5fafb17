//! The command line of `backup`.

use std::path::PathBuf;
use std::time::Duration;

use chronik_cli::transfer::selection::Selection;
use chronik_client::{
    KeyValue, parse_ago_ms, parse_duration, parse_rate, parse_setting, parse_topic, parse_when,
};
use chronik_model::TopicName;
use chronik_model::gap::OFFSET_GAP;
use clap::{Args, Subcommand};

/// Copy a cluster to a directory or object storage, and bring it back with its offsets.
#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Write a snapshot of topics, settings and group offsets. Only what is new is copied.
    Create(CreateArgs),
    /// Show the snapshots, their sizes, and what each leaves out.
    List {
        /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
        place: String,
    },
    /// Read everything back and check it. The status is 3 if a file is damaged or missing.
    Verify {
        /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
        place: String,
    },
    /// Bring the topics of a snapshot back. A second run continues the first.
    Restore(RestoreArgs),
    /// Restore into a throwaway broker and compare every batch. The status is 3 if they differ.
    Drill(DrillArgs),
    /// Remove old snapshots, and the files that no snapshot needs. The newest snapshot stays, and the newest copy of each topic that later runs left out.
    Prune(PruneArgs),
}

impl BackupCommand {
    pub(crate) fn place(&self) -> &str {
        match self {
            Self::Create(CreateArgs { place, .. })
            | Self::List { place }
            | Self::Verify { place }
            | Self::Restore(RestoreArgs { place, .. })
            | Self::Drill(DrillArgs { place, .. })
            | Self::Prune(PruneArgs { place, .. }) => place,
        }
    }
}

/// Arguments of `backup create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(crate) place: String,
    #[command(flatten)]
    pub(crate) topics: Selection,
    /// Write a snapshot this often (10m, 1h), until the process is ended.
    #[arg(long, value_parser = parse_duration, value_name = "DURATION")]
    pub(crate) every: Option<Duration>,
    /// Most bytes per second to read from the cluster (500K, 50M).
    #[arg(long, value_parser = parse_rate, value_name = "BYTES")]
    pub(crate) rate: Option<u64>,
    /// Write the snapshot although a partition or group can not be read, or a transaction may be in it in part. It names what it lacks.
    #[arg(long)]
    pub(crate) allow_missing: bool,
    /// Write the snapshot although this user lacks permissions for some of the cluster. It names what it lacks.
    #[arg(long)]
    pub(crate) allow_denied: bool,
    /// Copy everything anew, and rely on no stored file.
    #[arg(long)]
    pub(crate) full: bool,
}

/// Arguments of `backup restore`.
#[derive(Debug, Clone, Args)]
pub struct RestoreArgs {
    /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(crate) place: String,
    #[command(flatten)]
    pub(crate) which: Which,
    #[command(flatten)]
    pub(crate) options: RestoreOptions,
}

/// What is restored, and how.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct RestoreOptions {
    #[command(flatten)]
    pub(crate) topics: Selection,
    /// Another name for the one topic that is selected.
    #[arg(long = "as", value_parser = parse_topic, value_name = "TOPIC")]
    pub(crate) rename: Option<TopicName>,
    /// Groups whose offsets and settings are restored, with * for any characters, or `none` [default: all; with --as none].
    #[arg(long, value_delimiter = ',', value_name = "GROUP")]
    pub(crate) groups: Vec<String>,
    /// Whether ACLs, quotas and teams are restored [default: all, if all topics come back to a cluster without others].
    #[arg(long, value_enum, value_name = "WHICH")]
    pub(crate) rules: Option<Rules>,
    /// Leave so many offsets of each partition unused, so that an offset of a lost record names no new one [default: 1000000000, and 10000 for each second since the snapshot; with --as 0].
    #[arg(long, value_name = "OFFSETS", value_parser = clap::value_parser!(i32).range(0..=1 << 30))]
    pub(crate) skip: Option<i32>,
    /// Replicas of each partition [default: as many as it had, and at least default.replication.factor].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..), value_name = "N")]
    pub(crate) replicas: Option<i16>,
    /// A setting for every restored topic, in place of its own.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub(crate) set: Vec<KeyValue>,
    /// A setting of the topics that is not restored.
    #[arg(long, value_name = "KEY")]
    pub(crate) unset: Vec<String>,
    /// Most bytes per second to write to the cluster (500K, 50M).
    #[arg(long, value_parser = parse_rate, value_name = "BYTES")]
    pub(crate) rate: Option<u64>,
    /// The cluster's own defaults stay as they are.
    #[arg(skip)]
    pub(crate) keeps_defaults: bool,
}

impl RestoreOptions {
    /// The gap grows with the snapshot's age, so that it also spans what was written to an earlier restore. Nobody has
    /// offsets of a topic with a new name.
    pub(crate) fn skipped_offsets(&self, age_ms: i64) -> i64 {
        const OFFSETS_PER_MS: i64 = 10;
        let grown = age_ms
            .max(0)
            .saturating_mul(OFFSETS_PER_MS)
            .saturating_add(OFFSET_GAP.into());
        let default = if self.rename.is_some() { 0 } else { grown };
        self.skip.map_or(default, i64::from)
    }
}

/// The values of `--rules`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Rules {
    /// Add them to those of the cluster.
    All,
    /// Leave them out.
    None,
}

/// Arguments of `backup drill`.
#[derive(Debug, Clone, Args)]
pub struct DrillArgs {
    /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(crate) place: String,
    #[command(flatten)]
    pub(crate) which: Which,
    #[command(flatten)]
    pub(crate) topics: Selection,
    /// A setting of the topics that is not restored.
    #[arg(long, value_name = "KEY")]
    pub(crate) unset: Vec<String>,
    /// Where the broker keeps its data meanwhile. It needs room for the snapshot [default: $TMPDIR].
    #[arg(long, value_name = "DIR")]
    pub(crate) work_dir: Option<PathBuf>,
}

/// Arguments of `backup prune`.
#[derive(Debug, Clone, Args)]
pub struct PruneArgs {
    /// A directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(crate) place: String,
    /// Snapshots of this age or younger stay (12h, 30d, 4w).
    #[arg(long = "keep", value_parser = parse_ago_ms, value_name = "DURATION")]
    pub(crate) keep_since_ms: i64,
    /// Only say what would be removed.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// One snapshot of a backup; the newest unless it is said.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Which {
    /// The newest snapshot up to this time (2026-12-24T09:50Z, or 2h for so long ago).
    #[arg(long = "at", allow_hyphen_values = true, value_parser = parse_last_ms, value_name = "TIME")]
    pub(crate) at_ms: Option<i64>,
    /// The snapshot with this number.
    #[arg(long = "snapshot", conflicts_with = "at_ms", value_name = "NUMBER")]
    pub(crate) number: Option<u64>,
}

/// A date includes the snapshots of its whole day.
fn parse_last_ms(text: &str) -> Result<i64, String> {
    parse_when(text).map(|it| *it.end())
}
