//! The flags that a server is started with.

use std::path::PathBuf;

use clap::Args;

use crate::Advertise;

/// Flags of `standalone` and `start`. What is not given comes from the environment, the
/// configuration file, or a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Server options")]
pub struct ServerFlags {
    /// Configuration file: a cluster file if it ends in .toml, else Kafka's server.properties.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Port for Kafka clients, 0 for any free one [default: 9092].
    #[arg(long, value_name = "PORT")]
    pub kafka_port: Option<u16>,
    /// Port for metrics, health and the console over HTTP, 0 for any free one [default: 9990].
    #[arg(long, value_name = "PORT")]
    pub metrics_port: Option<u16>,
    /// Port for search over HTTP, with Elasticsearch's requests; 0 for any free one [default: none].
    #[arg(long, value_name = "PORT")]
    pub search_port: Option<u16>,
    /// Port for the schema registry, with Confluent's REST API; 0 for any free one [default: none].
    #[arg(long, value_name = "PORT")]
    pub registry_port: Option<u16>,
    /// Port to produce and consume over HTTP, with the API of Confluent's REST Proxy; 0 for any free one [default: none].
    #[arg(long, value_name = "PORT")]
    pub rest_port: Option<u16>,
    /// Port for the Iceberg REST catalog of the tables; 0 for any free one [default: none].
    #[arg(long, value_name = "PORT")]
    pub catalog_port: Option<u16>,
    /// Where everything is stored [default: ./chronik-data].
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Number of this node in its cluster.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub node_id: Option<i32>,
    /// Address that clients are told to connect to.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub advertise: Option<Advertise>,
    /// Level of logs: error, warn, info, debug or trace, or target=level pairs [default: info].
    #[arg(long, value_name = "LEVEL", value_parser = crate::parse_level)]
    pub log_level: Option<String>,
    /// Begin a new cluster without waiting for the other listed nodes, unless one that answers has a cluster.
    #[arg(long)]
    pub found: bool,
    /// Make the first user of a cluster, with SCRAM and all permissions. It works once.
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub bootstrap_user: Option<String>,
    /// File whose first line is that user's password [default: standard input].
    #[arg(long, value_name = "FILE", requires = "bootstrap_user")]
    pub bootstrap_password_file: Option<PathBuf>,
    /// Run for a test: on free ports, with temporary data. Prints one line of JSON when ready, and ends when standard input closes.
    #[arg(long)]
    pub ephemeral: bool,
    /// `dev` has started this node, and all others of its cluster.
    #[arg(skip)]
    pub is_of_dev: bool,
}

impl ServerFlags {
    /// These flags, and for those not given the ones of `earlier`.
    pub fn over(self, earlier: Self) -> Self {
        Self {
            config: self.config.or(earlier.config),
            kafka_port: self.kafka_port.or(earlier.kafka_port),
            metrics_port: self.metrics_port.or(earlier.metrics_port),
            search_port: self.search_port.or(earlier.search_port),
            registry_port: self.registry_port.or(earlier.registry_port),
            rest_port: self.rest_port.or(earlier.rest_port),
            catalog_port: self.catalog_port.or(earlier.catalog_port),
            data_dir: self.data_dir.or(earlier.data_dir),
            node_id: self.node_id.or(earlier.node_id),
            advertise: self.advertise.or(earlier.advertise),
            log_level: self.log_level.or(earlier.log_level),
            found: self.found || earlier.found,
            bootstrap_user: self.bootstrap_user.or(earlier.bootstrap_user),
            bootstrap_password_file: self
                .bootstrap_password_file
                .or(earlier.bootstrap_password_file),
            ephemeral: self.ephemeral || earlier.ephemeral,
            is_of_dev: self.is_of_dev,
        }
    }
}
