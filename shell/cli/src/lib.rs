//! Client commands of `chronik-server`, against any Kafka-compatible cluster. They take arguments, call `chronik-client`,
//! and print. No state outlives a command.

mod args;
mod cluster;
mod config;
mod consume;
mod doctor;
mod embedded;
mod group;
mod output;
mod partitioner;
mod produce;
mod record_format;
mod run;
mod search;
mod time;
mod topic;

pub use args::{
    ClientCommand, ConfigCommand, ConfigResource, GlobalArgs, GroupCommand, GroupResetArgs,
    OutputFormat, ProduceArgs, RecordFormat, ResetTo, ResourceArgs, StartOffset, TopicCommand,
    TopicCreateArgs, TopicDeleteArgs, TopicSelection,
};
pub use cluster::ClusterCommand;
pub use config::{ChangeArgs, RevertArgs};
pub use consume::ConsumeArgs;
pub use embedded::run_for_json;
pub use output::Table;
pub use run::{commands, run};
pub use search::SearchArgs;
