//! What a server is started with: one typed struct for each feature.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use chronik_model::NodeId;

use crate::network::broker_listener;
use crate::{
    ClusterConfig, ConsoleConfig, HostPort, Limits, Listener, LogConfig, LoginConfig,
    MetricsConfig, TlsPort,
};

/// Everything that a server needs to know to start.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    /// Number of this node; `None` to take that of the data directory, or of a new one
    /// [`DEFAULT_NODE_ID`].
    pub node_id: Option<NodeId>,
    /// Id of the cluster; `None` to take that of the data directory, or to make one up.
    pub cluster_id: Option<String>,
    /// The one data directory.
    pub data_dir: PathBuf,
    /// Where Kafka clients connect; empty on a node that is no broker. The first is the one that flags speak of.
    pub listeners: Vec<Listener>,
    /// `None` for a single server.
    pub cluster: Option<ClusterConfig>,
    /// What the only voter runs as if it can not open its side of a cluster.
    pub alone: Option<Box<Self>>,
    /// Where metrics and health are served over HTTP, and which metrics are shown.
    pub metrics: MetricsConfig,
    /// Where search is served over HTTP, if at all.
    pub search: Option<HostPort>,
    /// Where the schema registry is served over HTTP, if at all.
    pub registry: Option<HostPort>,
    /// Where records are produced and consumed over HTTP, if at all.
    pub rest: Option<HostPort>,
    /// Where the catalog of the tables is served over HTTP, if at all.
    pub catalog: Option<HostPort>,
    /// The listeners that speak TLS.
    pub tls: Vec<TlsPort>,
    /// The listeners that have SASL, and this node's own logins.
    pub logins: LoginConfig,
    /// Values of the broker's keys, for `Layers::of_static` and DescribeConfigs.
    pub static_broker: BTreeMap<String, String>,
    /// How many cores and how much memory and journal there are, and how large a request may be.
    pub limits: Limits,
    /// The server's own log.
    pub log: LogConfig,
    /// The keys of the console.
    pub console: ConsoleConfig,
    /// `chronik.mirror.config.dir`.
    pub mirror_config_dir: Option<PathBuf>,
    /// The bucket of tiered storage, if there is one.
    pub bucket: Option<crate::BucketConfig>,
    /// `chronik.remote.attach.urls`, in its order.
    pub attachable: Vec<crate::BucketConfig>,
    /// `chronik.staging.url`.
    pub staging: Option<crate::BucketConfig>,
    /// How long a graceful stop may take.
    pub shutdown_timeout: Duration,
    /// `chronik.removed.exit.enable`.
    pub exits_when_removed: bool,
    /// Whether this process is in a container.
    pub in_container: bool,
    /// `--ephemeral`: the data ends with the process.
    pub is_ephemeral: bool,
    /// Which cores and memory budget were chosen and why, as a line for the log.
    pub sizing: String,
    /// What is worth one line at level info.
    pub notes: Vec<String>,
    /// What is worth one line at level warn.
    pub warnings: Vec<String>,
    /// Why this server must not begin a data directory. One that has its data starts all the same.
    pub first_start_refusal: Option<String>,
}

/// Node number of a new data directory when nobody chose one.
pub const DEFAULT_NODE_ID: NodeId = NodeId(1);

impl ServerConfig {
    /// The id of a cluster that this node founds; `None` for a single server that may make one up.
    pub fn first_cluster_id(&self) -> Option<String> {
        let with_others = self.cluster.as_ref().filter(|_| self.alone.is_none());
        self.cluster_id
            .clone()
            .or_else(|| with_others.map(ClusterConfig::default_id))
    }

    /// Which of `listeners` is for other brokers; a single server has none.
    pub fn broker_listener(&self) -> Option<usize> {
        broker_listener(&self.listeners, self.cluster.as_ref())
    }

    /// Puts the ports that were really bound in place of zeros, in the order of `listeners`, and
    /// shows all addresses in the static configuration, as flags and defaults have made them.
    pub fn bound(&mut self, ports: &[u16]) {
        for (listener, port) in self.listeners.iter_mut().zip(ports) {
            listener.bind.port = *port;
            if listener.advertised.port == 0 {
                listener.advertised.port = *port;
            }
        }
        let show = |address: fn(&Listener) -> &HostPort| {
            let all = self
                .listeners
                .iter()
                .map(|one| format!("{}://{}", one.name, address(one)));
            all.collect::<Vec<_>>().join(",")
        };
        let (listeners, advertised) = (show(|one| &one.bind), show(|one| &one.advertised));
        self.static_broker.insert("listeners".to_owned(), listeners);
        self.static_broker
            .insert("advertised.listeners".to_owned(), advertised);
        for (name, address) in [
            ("metrics.listener", Some(&self.metrics.address)),
            ("search.listener", self.search.as_ref()),
            ("registry.listener", self.registry.as_ref()),
            ("rest.listener", self.rest.as_ref()),
            ("catalog.listener", self.catalog.as_ref()),
        ] {
            let shown = address.map(|it| (name.to_owned(), it.to_string()));
            self.static_broker.extend(shown);
        }
    }

    /// Shows the number that this node really has in the static configuration.
    pub fn settle_node_id(&mut self, node_id: NodeId) {
        self.node_id = Some(node_id);
        for name in ["node.id", "broker.id"] {
            self.static_broker
                .insert(name.to_owned(), node_id.0.to_string());
        }
    }
}
