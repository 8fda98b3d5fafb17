//! Client commands of `chronik-server`, against any Kafka-compatible cluster. They take arguments, call `chronik-client`,
//! and return an [`Output`]. No state outlives a command.

mod acl;
mod apply;
mod args;
mod cluster;
mod config;
mod consume;
pub mod doctor;
mod dump_log;
mod error;
mod group;
mod lists;
pub mod mirror;
mod output;
mod produce;
mod queue;
mod quota;
mod record_format;
mod relay;
pub mod remote;
pub mod report;
mod run;
mod schema;
mod search;
mod segment;
mod stop;
mod table;
mod team;
mod terminal;
mod text;
mod tiers;
mod token;
mod topic;
mod transaction;
pub mod transfer;
mod user;

pub use args::{
    ClientCommand, ConfigCommand, GlobalArgs, GroupCommand, GroupResetArgs, OutputFormat,
    ProduceArgs, RecordFormat, RedriveArgs, ResourceArgs, TopicCommand, TopicCreateArgs,
    TopicDeleteArgs,
};
pub use cluster::ClusterCommand;
pub use config::{ChangeArgs, RevertArgs};
pub use consume::{Acknowledge, ConsumeArgs};
pub use error::{CommandError, CommandResult, finish};
pub use output::{Output, tell};
pub use produce::InputArgs;
pub use queue::{JobArgs, QueueCommand};
pub use relay::RelayArgs;
pub use run::{run, run_with};
pub use schema::{EncodeArgs, RegistryArgs, SchemaArgs};
pub use search::SearchArgs;
pub use table::Table;
pub use terminal::{Confirmation, Prompt, password_in};
pub use tiers::RemoteNodes;
