//! The arguments. Their comments are the help.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use chronik_cli::{Confirmation, RegistryArgs};
use chronik_client::{parse_duration, parse_topic, parse_when};
use chronik_model::TopicName;
use chronik_model::config::TableFormat;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum};

/// The commands about tables.
#[derive(Debug, Clone, Subcommand)]
pub enum TablesCommand {
    /// Topics as Apache Iceberg tables, and as Parquet files.
    #[command(subcommand)]
    Table(TableCommand),
    /// Answer a query about topics, with the duckdb on the PATH.
    Sql(SqlArgs),
}

/// What `chronik table` does.
#[derive(Debug, Clone, Subcommand)]
pub enum TableCommand {
    /// Show how far the tables are that the nodes write. Ends with status 3 if one is stopped.
    Status {
        /// Only the table of this topic, with its location and offsets.
        #[arg(value_parser = parse_topic)]
        topic: Option<TopicName>,
    },
    /// Write the committed records of a topic to Parquet files, once.
    Export {
        /// The topic.
        #[arg(value_parser = parse_topic)]
        topic: TopicName,
        /// A directory or s3://BUCKET/PREFIX that has no export yet.
        to: String,
        #[command(flatten)]
        selection: Selection,
    },
    /// Write the table of a topic in this process, in place of a node.
    Run(RunArgs),
    /// Have a node commit the table of a topic now, and wait for up to --timeout until it has all records so far.
    Flush {
        /// The topic.
        #[arg(value_parser = parse_topic)]
        topic: TopicName,
    },
    /// Let a stopped table keep its rows, and go on with the topic as it is now.
    Continue(ContinueArgs),
    /// Let the cluster go on with a table that was copied or moved to its place.
    Adopt(AdoptArgs),
    /// Let a table go on that has stopped before a record which would make it wrong, and end the warning of renamed columns.
    Accept(ChangeArgs),
    /// Give the columns that 0.3.0 has made the names and types that a new table would have.
    Upgrade(ChangeArgs),
    /// Delete a table with its files, or let the cluster forget one that is lost. A writer that runs begins a new one.
    Drop(DropArgs),
}

/// The arguments of `table continue`.
#[derive(Debug, Clone, Args)]
pub struct ContinueArgs {
    #[command(flatten)]
    pub table: TableArgs,
    /// Where the topic is read next.
    #[arg(long, value_enum)]
    pub from: Resume,
    /// If a copy of the topic lacks records of the table: a time after its last copied record, and before its first new one.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_when)]
    pub diverged_at: Option<RangeInclusive<i64>>,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// The arguments of `table adopt`.
#[derive(Debug, Clone, Args)]
pub struct AdoptArgs {
    #[command(flatten)]
    pub table: TableArgs,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// The arguments of `table accept` and `table upgrade`.
#[derive(Debug, Clone, Args)]
pub struct ChangeArgs {
    #[command(flatten)]
    pub table: TableArgs,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// The arguments of `table drop`.
#[derive(Debug, Clone, Args)]
pub struct DropArgs {
    #[command(flatten)]
    pub table: TableArgs,
    /// The id of the cluster that has written the table, if that is not the one at --brokers.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub of_cluster: Option<String>,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// The arguments of `sql`.
#[derive(Debug, Clone, Args)]
pub struct SqlArgs {
    /// A query in DuckDB's SQL, with topics as its tables. Write a name like "shop.orders" in double quotes.
    #[arg(allow_hyphen_values = true)]
    pub query: String,
    #[command(flatten)]
    pub selection: Selection,
}

/// The arguments of `table run`.
#[derive(Debug, Clone, Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub table: TableArgs,
    /// Keep a row for each key, and not for each record [default: as the topic's chronik.table.mode says].
    #[arg(long)]
    pub upsert: bool,
    /// The time between two commits.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_duration)]
    pub lag: Duration,
    /// End when the table has all that the topic has now, or when the writer is in trouble for --timeout.
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub values: ValueArgs,
}

/// Which table is meant, and where it is.
#[derive(Debug, Clone, Args)]
pub struct TableArgs {
    /// The topic whose table is meant.
    #[arg(value_parser = parse_topic)]
    pub topic: TopicName,
    /// Where the tables are [default: chronik.table.url of --table-config, or else of the cluster].
    #[arg(long)]
    pub url: Option<String>,
    /// A properties file with the settings chronik.table.* of a node, such as those of an outside catalog.
    #[arg(long, value_name = "FILE")]
    pub table_config: Option<PathBuf>,
}

/// The records that an export or a query reads.
#[derive(Debug, Clone, Args)]
pub struct Selection {
    /// Only records from this time on: 2h, 7d, 2026-03-01, 2026-03-01T12:30+02:00.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_when)]
    pub since: Option<RangeInclusive<i64>>,
    /// Only records up to this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_when)]
    pub until: Option<RangeInclusive<i64>>,
    /// Only records that this query of `search` finds, such as status:failed.
    #[arg(long = "where", value_name = "SEARCH")]
    pub search: Option<String>,
    /// Go on at records that would stop a table, such as one whose field needs a second column.
    #[arg(long)]
    pub accept: bool,
    #[command(flatten)]
    pub values: ValueArgs,
}

/// How values become columns.
#[derive(Debug, Clone, Args)]
pub struct ValueArgs {
    /// How values that name no schema are read [default: the topic's chronik.table.format, or else binary].
    #[arg(long, value_parser = PossibleValuesParser::new(["binary", "text", "json"]).map(|it| TableFormat::of(&it)))]
    pub format: Option<TableFormat>,
    #[command(flatten)]
    pub registry: RegistryArgs,
}

/// Where a stopped table goes on.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Resume {
    /// At the table's offsets, or where a log has lost records. For a topic that was mirrored, restored, recovered or truncated, and to accept a gap.
    Table,
    /// At the log start. For a topic that was created again, with other records.
    Start,
    /// At the offsets of the current snapshot. For a table that another engine has rolled back.
    Snapshot,
}
