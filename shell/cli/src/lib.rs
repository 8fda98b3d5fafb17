//! Client commands of `chronik-server`, against any Kafka-compatible cluster. They take arguments, call `chronik-client`,
//! and print. No state outlives a command.

mod acl;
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
mod quota;
mod record_format;
mod run;
mod search;
mod terminal;
mod time;
mod topic;
mod user;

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
pub use run::run;
pub use search::SearchArgs;
pub use terminal::password_in;
