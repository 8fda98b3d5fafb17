//! The command line, parsed into checked values.

use std::path::PathBuf;
use std::time::Duration;

use chronik_admin::configs::ConfigResource;
use chronik_admin::groups::{ResetTo, TopicSelection};
use chronik_admin::topics::NewTopic;
use chronik_client::{
    Acks, BrokerAddress, CompressionArg, KeyValue, LoginArgs, parse_age_ms, parse_duration,
    parse_node, parse_offset, parse_partition, parse_setting, parse_time_ms, parse_timestamp_ms,
    parse_topic,
};
use chronik_model::{NodeId, Offset, PartitionIndex, TopicName};
use clap::{Args, Subcommand, ValueEnum};

use crate::acl::AclCommand;
use crate::apply::{ApplyArgs, ExportArgs};
use crate::cluster::{ClusterCommand, Reassigning};
use crate::config::{ChangeArgs, RevertArgs};
use crate::consume::ConsumeArgs;
use crate::dump_log::DumpLogArgs;
use crate::lists::{GroupListArgs, TopicListArgs};
use crate::produce::{InputArgs, parse_delay_ms};
use crate::queue::{JobArgs, QueueCommand};
use crate::quota::QuotaCommand;
use crate::relay::RelayArgs;
use crate::schema::{EncodeArgs, SchemaArgs};
use crate::search::SearchArgs;
use crate::team::TeamCommand;
use crate::terminal::Confirmation;
use crate::token::TokenCommand;
use crate::transaction::TransactionCommand;
use crate::user::UserCommand;

/// Options of every client command.
#[derive(Debug, Clone, Args)]
pub struct GlobalArgs {
    /// Brokers to start from, tried in order; without a port, 9092.
    #[arg(
        short = 'X',
        long,
        global = true,
        visible_alias = "bootstrap-server",
        aliases = ["bootstrap-servers", "broker-list"],
        env = "CHRONIK_BROKERS",
        default_value = "localhost:9092",
        value_delimiter = ',',
        value_name = "HOST:PORT"
    )]
    pub brokers: Vec<BrokerAddress>,
    /// How results are printed.
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub output: OutputFormat,
    /// How long to wait for the cluster (500ms, 10s, 2m) [default: 10s]; when given, `consume` also
    /// ends after this long without a record, and `search` and `cluster wait-turn` after this long.
    #[arg(long, global = true, value_parser = parse_duration, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// TLS and authentication.
    #[command(flatten)]
    pub login: LoginArgs,
}

impl GlobalArgs {
    /// How long a command waits for the cluster when `--timeout` is not given.
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

    /// How long one request may take, from connecting to the last byte of the answer.
    #[must_use]
    pub fn request_timeout(&self) -> Duration {
        self.timeout.unwrap_or(Self::DEFAULT_TIMEOUT)
    }
}

/// How results are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum OutputFormat {
    /// Aligned columns for people.
    #[default]
    Table,
    /// JSON for programs.
    Json,
}

/// The client commands, to be flattened into the binary's own subcommands.
#[derive(Debug, Clone, Subcommand)]
pub enum ClientCommand {
    /// Create, list, describe, alter and delete topics, and delete their oldest records.
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Write records: one per argument, or one per line of standard input.
    Produce(ProduceArgs),
    /// Read records and print them.
    Consume(ConsumeArgs),
    /// Find records by words, fields, keys and times, newest first.
    Search(SearchArgs),
    /// Register, list, check, compare and copy the schemas of records.
    Schema(SchemaArgs),
    /// List, describe, move and delete consumer groups, share groups and streams groups.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Create a queue for jobs. The `group` commands look after it.
    #[command(subcommand)]
    Queue(QueueCommand),
    /// List transactions and producers, and end those that hang.
    #[command(subcommand, alias = "txn")]
    Transaction(TransactionCommand),
    /// Read and change the configuration of topics and brokers.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create, import, list and delete the users of SCRAM, and set their passwords.
    #[command(subcommand)]
    User(UserCommand),
    /// Create, list, renew and expire delegation tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Create, list and delete ACLs: who may do what.
    #[command(subcommand)]
    Acl(AclCommand),
    /// Set, list and delete the quotas of users, client ids and addresses.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// See what teams use of their limits. `apply` creates and changes them.
    #[command(subcommand)]
    Team(TeamCommand),
    /// Make teams, topics, their settings, those of groups, users, ACLs and quotas equal to YAML files.
    Apply(ApplyArgs),
    /// Print teams, topics, their settings, those of groups, users, ACLs and quotas as a file for `apply`.
    Export(ExportArgs),
    /// Look after the nodes of a cluster.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Print the batches of segment files, without a broker; exit with 3 if one is damaged.
    DumpLog(DumpLogArgs),
}

/// What to do with topics.
#[derive(Debug, Clone, Subcommand)]
pub enum TopicCommand {
    /// Create topics.
    Create(TopicCreateArgs),
    /// List the topics of the cluster, with the bytes of one replica on disk.
    List(TopicListArgs),
    /// Show partitions, replicas and changed configuration of topics.
    Describe {
        /// Topics to show.
        #[arg(required = true, value_name = "TOPIC", value_parser = parse_topic)]
        topics: Vec<TopicName>,
    },
    /// Delete topics and their records.
    Delete(TopicDeleteArgs),
    /// Add partitions to topics, or change their replication factor.
    Alter(TopicAlterArgs),
    /// Delete the oldest records of partitions, up to an offset or a time.
    #[command(alias = "trim-prefix")]
    DeleteRecords(DeleteRecordsArgs),
}

/// Arguments of `topic alter`.
#[derive(Debug, Clone, Args)]
#[command(group = clap::ArgGroup::new("what").required(true))]
pub struct TopicAlterArgs {
    /// Topics to change.
    #[arg(required = true, value_name = "TOPIC", value_parser = parse_topic)]
    pub topics: Vec<TopicName>,
    /// The new total of partitions, which can never be lowered. New records of a key may go to another partition.
    #[arg(short, long, group = "what", value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// The new replication factor. The command waits until the new replicas are in sync.
    #[arg(short, long, alias = "replication-factor", group = "what", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub replicas: Option<u16>,
    /// Also add partitions to an internal topic. The cluster then no longer finds what it keeps there.
    #[arg(long)]
    pub internal: bool,
    /// Also add partitions where keys must not move: to a compacted topic, or while a group with order by key has unfinished jobs.
    #[arg(long, short)]
    pub yes: bool,
    /// How to go about it.
    #[command(flatten)]
    pub manner: Reassigning,
}

/// Arguments of `topic delete-records`.
#[derive(Debug, Clone, Args)]
pub struct DeleteRecordsArgs {
    /// Topics, or some of their partitions (orders:0,2).
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    pub topics: Vec<TopicSelection>,
    /// The first record that stays: an offset, a time (2026-03-01T12:30:00 in UTC, -7d), -5 to keep five, or `latest` to delete all.
    #[arg(long, alias = "offset", allow_hyphen_values = true)]
    pub before: ResetTo,
    /// Also delete records of an internal topic, if the broker allows it.
    #[arg(long)]
    pub internal: bool,
    /// Whether to do it.
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// Arguments of `topic create`.
#[derive(Debug, Clone, Args)]
pub struct TopicCreateArgs {
    /// Topics to create.
    #[arg(required = true, value_name = "TOPIC", value_parser = parse_topic)]
    pub topics: Vec<TopicName>,
    /// What they are like.
    #[command(flatten)]
    pub new: NewTopic,
    /// Succeed when a topic is there already.
    #[arg(long)]
    pub if_not_exists: bool,
}

/// Arguments of `topic delete`.
#[derive(Debug, Clone, Args)]
pub struct TopicDeleteArgs {
    /// Topics to delete.
    #[arg(required = true, value_name = "TOPIC", value_parser = parse_topic)]
    pub topics: Vec<TopicName>,
    /// Succeed when a topic is not there.
    #[arg(long)]
    pub if_exists: bool,
    /// Change nothing: count the records, and those that groups have not read.
    #[arg(long)]
    pub dry_run: bool,
    /// Also delete internal topics, whose names begin with two underscores. Groups or transactions are lost with them.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `produce`.
#[derive(Debug, Clone, Args)]
pub struct ProduceArgs {
    /// Topic to write to.
    #[arg(value_parser = parse_topic)]
    pub topic: TopicName,
    /// Values to write; without any, the lines of standard input.
    #[arg(value_name = "VALUE")]
    pub values: Vec<String>,
    /// What a line is.
    #[command(flatten)]
    pub input: InputArgs,
    /// Split each value into key and value at the first occurrence of this text. Blank lines are skipped.
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = parse_non_empty)]
    pub key_separator: Option<String>,
    /// Key of every record.
    #[arg(short, long, conflicts_with = "key_separator")]
    pub key: Option<String>,
    /// Write an empty value as null, which deletes its key from a compacted topic: -Z -k tea ''.
    #[arg(short = 'Z', long)]
    pub tombstone: bool,
    /// Partition to write to; without it the key's hash decides, and keyless records take turns.
    #[arg(short, long, value_parser = parse_partition)]
    pub partition: Option<PartitionIndex>,
    /// Header of every record, repeatable.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    pub headers: Vec<KeyValue>,
    /// Give each record a timestamp this far ahead, like 10m. Only share groups with chronik.share.delay.ms wait for it.
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = parse_delay_ms)]
    pub delay: Option<i64>,
    /// Which replicas must have a batch before it counts as written.
    #[arg(long, value_enum, default_value_t)]
    pub acks: Acks,
    /// Compression of the batches.
    #[arg(short = 'z', long, value_enum, default_value_t)]
    pub compression: CompressionArg,
    /// Print where each batch was written.
    #[arg(short, long)]
    pub verbose: bool,
    /// The schemas of keys and values.
    #[command(flatten)]
    pub encode: EncodeArgs,
}

/// How a consumed record is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum RecordFormat {
    /// `topic [partition] offset N  timestamp  key -> value`.
    #[default]
    Simple,
    /// The same, and then each header as `name=value`.
    Headers,
    /// The bytes of the value and a line feed.
    Value,
    /// One JSON object per line.
    Json,
}

/// What to do with groups.
#[derive(Debug, Clone, Subcommand)]
pub enum GroupCommand {
    /// List the groups of the cluster, with their lag in records.
    List(GroupListArgs),
    /// Show state, members, committed offsets and lag of groups.
    Describe {
        /// Groups to show.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        /// Of a share group, also list who holds which records, which are due next, and the keys that block most.
        #[arg(long)]
        records: bool,
    },
    /// Move the committed offsets of a group without members; without --execute, show what would be.
    ResetOffsets(GroupResetArgs),
    /// Keep a share group from getting some records; without --execute, show what would be.
    Cancel(JobArgs),
    /// Make records of a share group due that wait for their time or in a back-off; without --execute, show what would be.
    RunNow(JobArgs),
    /// Copy the records that a share group has given up, or has dead letters of, back to their topics; without --execute, count them.
    Redrive(RedriveArgs),
    /// Copy each record to another topic when it is due in a share group, so that any consumer gets delayed records.
    Relay(RelayArgs),
    /// Delete groups without members, with their offsets.
    Delete {
        /// Groups to delete.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        /// Change nothing: check that they are there, and have no members.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete the offsets of a group in topics that it no longer reads.
    #[command(alias = "offset-delete")]
    DeleteOffsets(DeleteOffsetsArgs),
}

/// Arguments of `group delete-offsets`.
#[derive(Debug, Clone, Args)]
pub struct DeleteOffsetsArgs {
    /// The group.
    pub group: String,
    /// A topic, all of it or some partitions (orders:0,2), repeatable.
    #[arg(long = "topic", required = true, value_name = "TOPIC[:PARTITIONS]")]
    pub topics: Vec<TopicSelection>,
    /// Whether to do it.
    #[command(flatten)]
    pub confirmation: Confirmation,
}

/// Arguments of `group redrive`.
#[derive(Debug, Clone, Args)]
pub struct RedriveArgs {
    /// The share group.
    #[arg(value_parser = parse_non_empty)]
    pub group: String,
    /// Topic for the copies. Every group that reads it gets them [default: the topic of each record].
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    pub to: Option<TopicName>,
    /// Only the records of this topic.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    pub topic: Option<TopicName>,
    /// Only the dead letter at this place of the topic with the dead letters.
    #[arg(long, value_name = "PARTITION:OFFSET", value_parser = chronik_admin::groups::Redrive::parse_dead_letter)]
    pub dead_letter: Option<(PartitionIndex, Offset)>,
    /// Topic with the dead letters [default: the one that the group's settings name].
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    pub from: Option<TopicName>,
    /// Also take the dead letters that an earlier redrive has taken.
    #[arg(short = 'b', long)]
    pub from_beginning: bool,
    /// Only the records with this key.
    #[arg(short, long)]
    pub key: Option<String>,
    /// Only the records that were given up since this time, like 2h or 2026-03-01T12:30.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time_ms)]
    pub since: Option<i64>,
    /// Also copy the MIXED offsets, although the group has finished or cancelled some of them.
    #[arg(long)]
    pub with_finished: bool,
    /// Do it.
    #[arg(long)]
    pub execute: bool,
}

/// Arguments of `group reset-offsets`.
#[derive(Debug, Clone, Args)]
#[command(group = clap::ArgGroup::new("where").required(true))]
#[command(group = clap::ArgGroup::new("what").required(true))]
pub struct GroupResetArgs {
    /// The group.
    pub group: String,
    /// Topic to move in, all of it or some partitions (orders:0,2), repeatable.
    #[arg(long = "topic", group = "what", value_name = "TOPIC[:PARTITIONS]")]
    pub topics: Vec<TopicSelection>,
    /// Every partition that the group has committed.
    #[arg(long, group = "what")]
    pub all_topics: bool,
    /// To the oldest record.
    #[arg(long, group = "where")]
    pub to_earliest: bool,
    /// To the end.
    #[arg(long, group = "where")]
    pub to_latest: bool,
    /// To this offset, or the nearest that the partition has.
    #[arg(long, group = "where", value_name = "OFFSET", value_parser = parse_offset)]
    pub to_offset: Option<Offset>,
    /// Forwards, or backwards with a minus.
    #[arg(
        long,
        group = "where",
        value_name = "RECORDS",
        allow_negative_numbers = true
    )]
    pub shift_by: Option<i64>,
    /// To the first record at or after this time, in milliseconds since 1970.
    #[arg(long, group = "where", value_name = "MILLISECONDS", value_parser = parse_timestamp_ms)]
    pub to_timestamp: Option<i64>,
    /// To the first record at or after this time, like 2026-03-01 or 2026-03-01T12:30, in UTC or with a zone (+02:00).
    #[arg(long, group = "where", value_name = "TIME", allow_hyphen_values = true, value_parser = parse_time_ms)]
    pub to_datetime: Option<i64>,
    /// To the first record that is no older than this, like 30m, 7d or PT12H.
    #[arg(
        long,
        group = "where",
        value_name = "DURATION",
        allow_hyphen_values = true,
        value_parser = parse_age_ms
    )]
    pub by_duration: Option<i64>,
    /// To all offsets of this other group. That also saves them under a new name.
    #[arg(long, groups = ["what", "where"], value_name = "GROUP")]
    pub to_group: Option<String>,
    /// To the offsets in a file, whose lines are TOPIC,PARTITION,OFFSET.
    #[arg(long, alias = "to-file", groups = ["what", "where"], value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// Change nothing, as without --execute.
    #[arg(long, conflicts_with = "execute")]
    pub dry_run: bool,
    /// If the group is not there, create it as a share group.
    #[arg(long)]
    pub share: bool,
    /// Do it.
    #[arg(long)]
    pub execute: bool,
}

impl GroupResetArgs {
    /// Where the group goes.
    #[must_use]
    pub const fn to(&self) -> ResetTo {
        if self.to_earliest {
            return ResetTo::Earliest;
        }
        if let Some(age_ms) = self.by_duration {
            return ResetTo::Age(age_ms);
        }
        let time_ms = match self.to_datetime {
            None => self.to_timestamp,
            given => given,
        };
        match (self.to_offset, self.shift_by, time_ms) {
            (Some(offset), ..) => ResetTo::Offset(offset),
            (None, Some(by), _) => ResetTo::Shift(by),
            (None, None, Some(time_ms)) => ResetTo::Time(time_ms),
            (None, None, None) => ResetTo::Latest,
        }
    }
}

/// What to do with configuration.
#[derive(Debug, Clone, Subcommand)]
pub enum ConfigCommand {
    /// Show values, where they come from, and when a change takes effect.
    Get {
        /// Whose configuration.
        #[command(flatten)]
        resource: ResourceArgs,
        /// Keys to show; without any, all of them.
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// Leave out keys at their default.
        #[arg(long)]
        changed: bool,
    },
    /// List the groups and the subscriptions to client metrics that have settings.
    List,
    /// Set values; other keys stay as they are.
    Set {
        /// Whose configuration.
        #[command(flatten)]
        resource: ResourceArgs,
        /// Keys with their new values. A duration can have a unit, as in retention.ms=7d.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_setting)]
        entries: Vec<KeyValue>,
        /// How to go about it.
        #[command(flatten)]
        manner: ChangeArgs,
    },
    /// Return keys to their default.
    Delete {
        /// Whose configuration.
        #[command(flatten)]
        resource: ResourceArgs,
        /// Keys to return.
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// How to go about it.
        #[command(flatten)]
        manner: ChangeArgs,
    },
    /// Show the newest changes, oldest first; without an option, those of all topics, brokers and groups.
    #[command(mut_group("ResourceArgs", |group| group.required(false)))]
    History {
        /// Whose changes.
        #[command(flatten)]
        resource: Option<ResourceArgs>,
    },
    /// Take a change back, by a new change. Deleted records do not come back.
    Revert(RevertArgs),
}

/// Whose configuration a `config` command is about; exactly one is given.
#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
pub struct ResourceArgs {
    /// A topic.
    #[arg(long, value_name = "NAME", value_parser = parse_topic)]
    pub topic: Option<TopicName>,
    /// One broker.
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    pub broker: Option<NodeId>,
    /// The log levels of one broker, such as root=DEBUG. They last until it restarts.
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    pub broker_logger: Option<NodeId>,
    /// A consumer, share or streams group, which need not exist yet.
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// A subscription to client metrics. It exists while it has a setting.
    #[arg(long, value_name = "NAME", value_parser = parse_non_empty)]
    pub client_metrics: Option<String>,
    /// The default of all brokers.
    #[arg(long)]
    pub broker_default: bool,
}

impl ResourceArgs {
    /// The resource that was named.
    #[must_use]
    pub fn resource(&self) -> ConfigResource {
        (self.topic.clone().map(ConfigResource::Topic))
            .or_else(|| self.broker.map(ConfigResource::Broker))
            .or_else(|| self.broker_logger.map(ConfigResource::BrokerLogger))
            .or_else(|| self.group.clone().map(ConfigResource::Group))
            .or_else(|| {
                self.client_metrics
                    .clone()
                    .map(ConfigResource::Subscription)
            })
            .unwrap_or(ConfigResource::BrokerDefault)
    }
}

pub(crate) fn parse_non_empty(text: &str) -> Result<String, String> {
    if text.is_empty() {
        Err("it can not be empty".to_owned())
    } else {
        Ok(text.to_owned())
    }
}

#[cfg(test)]
#[path = "args_tests.rs"]
mod tests;
