//! Client commands of `chronik-server`: topics, configuration, producing, consuming and searching, against any
//! Kafka-compatible cluster. Blocking sockets with deadlines; no state outlives a command.
//!
//! The [`Client`] under the commands also serves `chronik-bench`, before and after its measurements, the search port, the console, and `backup`.

mod api;
mod args;
mod client;
mod cluster;
mod config;
mod connection;
mod consume;
mod doctor;
mod embedded;
mod error;
mod group;
mod java;
mod login;
mod member;
mod offsets;
mod output;
mod partitioner;
mod produce;
mod record_format;
mod retry;
mod run;
mod search;
mod stream;
mod time;
mod topic;
pub mod waiting;

pub use api::{Api, Versions};
pub use args::{
    Acks, BrokerAddress, ClientCommand, CompressionArg, ConfigCommand, ConfigResource, GlobalArgs,
    GroupCommand, GroupResetArgs, KeyValue, OutputFormat, ProduceArgs, RecordFormat, ResetTo,
    ResourceArgs, StartOffset, TopicCommand, TopicCreateArgs, TopicDeleteArgs, TopicSelection,
    parse_duration, parse_rate, parse_topic,
};
pub use chronik_search::Aborted;
pub use client::{Client, IfMissing, Partition, Target, Topic, wire_name};
pub use cluster::ClusterCommand;
pub use config::{ChangeArgs, RevertArgs};
pub use connection::{Connection, Opened};
pub use consume::{ConsumeArgs, Isolation, aborted_in, fetch_request};
pub use embedded::run_for_json;
pub use error::{CliError, is_transient, is_unknown_topic};
pub use group::{call_coordinator, wire_group};
pub use java::{JavaOptions, NoProperty, Property, read_properties};
pub use login::{Login, LoginArgs, SaslExchange, SaslStep, TLS_SCRATCH_BYTES, Tls};
pub use offsets::{
    EARLIEST, LATEST, list_offset, list_offset_as, list_offsets_request, offsets_at_once,
};
pub use output::{Table, plain};
pub use record_format::record_json;
pub use retry::Retry;
pub use run::{commands, run};
pub use search::{ClusterLogs, Route, SearchArgs};
pub use time::now_ms;
