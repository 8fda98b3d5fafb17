//! What the server is told: command line, environment, configuration file and defaults, in this
//! order of strength, checked and turned into one [`ServerConfig`].

mod access;
mod address;
mod cluster;
mod cluster_file;
mod console;
mod environment;
mod failure;
mod flags;
mod host_name;
mod kraft;
mod limits;
mod listeners;
mod log;
mod logins;
mod only_voter;
mod properties;
mod provided;
mod providers;
mod routing;
mod settings;
mod templates;
mod tls;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_model::NodeId;
use chronik_model::config::{BrokerConfig, Effect, Layers, broker_key, is_key_of_kafka_3};
use chronik_node::Roles;

use address::LOCALHOST;
pub use address::{Advertise, HostPort};
pub use cluster::ClusterConfig;
use cluster::{BROKER_LISTENER, Cluster, SharedHost};
use cluster_file::ClusterFile;
pub use console::ConsoleConfig;
use environment::Environment;
pub use failure::ConfigFailure;
pub use flags::ServerFlags;
pub use listeners::Listener;
use listeners::{Overrides, items};
pub use log::{LOGGERS, LogFormat, parse_level, parse_loggers};
pub use logins::{Issuer, KeySource, LoginConfig};
pub use only_voter::stays_alone;
use settings::{Origin, Setting, Settings, is_known, is_of_others};
pub use tls::{Place, TlsPort};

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
    /// What the [only voter](only_voter) runs as if it can not open its side of a cluster.
    pub alone: Option<Box<Self>>,
    /// Where metrics and health are served over HTTP.
    pub metrics: HostPort,
    /// Where search is served over HTTP, if at all.
    pub search: Option<HostPort>,
    /// The listeners that speak TLS.
    pub tls: Vec<TlsPort>,
    /// The listeners that have SASL, and this node's own logins.
    pub logins: LoginConfig,
    /// Values of the broker's keys, for [`Layers::of_static`] and DescribeConfigs.
    pub static_broker: BTreeMap<String, String>,
    /// Memory budget of the process, `chronik.memory.bytes`.
    pub memory_bytes: u64,
    /// Largest request that is taken.
    pub max_request_bytes: usize,
    /// Size of the journal ring, `chronik.journal.bytes`; 0 to choose by the size of the disk.
    pub journal_bytes: u64,
    /// Level of logs, as [`crate::parse_level`] accepts it.
    pub log_level: String,
    /// Form of logs.
    pub log_format: LogFormat,
    /// Which metrics are shown.
    pub metrics_view: MetricsView,
    /// The keys of the console.
    pub console: ConsoleConfig,
    /// How long a graceful stop may take.
    pub shutdown_timeout: Duration,
    /// Whether this process is in a container.
    pub in_container: bool,
    /// What is worth one line at level info.
    pub notes: Vec<String>,
    /// What is worth one line at level warn.
    pub warnings: Vec<String>,
}

/// Which metrics are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricsView {
    /// Under the names of Kafka's exporters as well, `metrics.kafka.names.enable`.
    pub kafka_names: bool,
    /// One series for each partition, `metrics.partition.level`.
    pub partitions: bool,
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
        self.cluster.as_ref()?;
        self.listeners
            .iter()
            .position(|one| one.name == BROKER_LISTENER)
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
            ("metrics.listener", Some(&self.metrics)),
            ("search.listener", self.search.as_ref()),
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

/// Reads the configuration of this process.
///
/// # Errors
/// Everything that is wrong with it, one line each.
pub fn load(flags: &ServerFlags) -> Result<ServerConfig, ConfigFailure> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let variables: Vec<_> = std::env::vars_os()
        .map(|(name, value)| (text(name), text(value)))
        .collect();
    load_from(flags, &variables, &|path| std::fs::read(path))
}

/// [`load`] with the world as arguments.
fn load_from(
    flags: &ServerFlags,
    variables: &[(String, String)],
    read_file: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Result<ServerConfig, ConfigFailure> {
    let mut environment = environment::read(variables, read_file)?;
    let mut settings = Settings::default();
    let mut notes = Vec::new();
    let mut cluster = None;
    if let Some(path) = flags.config.clone().or_else(|| environment.config.take()) {
        let node_id = chosen_node(flags, &environment);
        let file = read_config(&path, read_file, node_id, &mut environment)?;
        file.settings
            .into_iter()
            .for_each(|setting| settings.set(setting));
        notes = file.notes;
        cluster = file.cluster;
    }
    for setting in environment.settings.drain(..).chain(of_flags(flags)) {
        settings.set(setting);
    }
    let world = providers::World {
        variables,
        read_file,
    };
    let provided = Arc::new(provided::Provided::of(&settings, variables));
    let mut failure = fill(
        &mut settings,
        flags,
        &mut environment,
        &world,
        cluster.is_some(),
    )?;
    settings.check(&mut failure);
    access::check_keys(&settings, &mut failure);
    let list = cluster
        .is_none()
        .then(|| kraft::list(&settings, flags.found, &mut failure))
        .flatten();
    let shared_host = match &list {
        Some(list) => list.shared_host(node_id(&settings, &mut ConfigFailure::default())),
        None => cluster.as_ref().and_then(|cluster| cluster.shared_host),
    };
    let config = resolve(
        &settings,
        flags,
        environment,
        (shared_host, list.is_some()),
        notes,
        failure,
    )?;
    let complete = |nodes| complete((&settings, &world, &provided), flags, config.clone(), nodes);
    match list {
        Some(list) if list.is_only_voter() => {
            let alone = complete((None, None))?;
            Ok(only_voter::choose(alone, complete((None, Some(list)))))
        }
        list => complete((cluster, list)),
    }
}

/// Adds what depends on the other nodes, which a cluster file or Kafka's keys may name.
fn complete(
    (settings, world, provided): (&Settings, &providers::World<'_>, &Arc<provided::Provided>),
    flags: &ServerFlags,
    mut config: ServerConfig,
    (cluster, list): (Option<Cluster>, Option<kraft::List>),
) -> Result<ServerConfig, ConfigFailure> {
    let has_cluster_file = cluster.is_some();
    if let Some(cluster) = cluster {
        join(settings, &mut config, cluster)?;
    } else if let Some(list) = list {
        config.cluster = Some(kraft::resolve((settings, world), &mut config, list)?);
    }
    take_roles(&mut config, flags.found)?;
    tls::resolve((settings, provided), &mut config, has_cluster_file)?;
    logins::resolve((settings, world), flags, &mut config, has_cluster_file)?;
    let unreachable =
        unreachable_replicas(&config.static_broker).filter(|_| config.cluster.is_none());
    config.warnings.extend(unreachable);
    let open = access::warnings(&config);
    config.warnings.extend(open);
    routing::check(config)
}

/// Fills in what the settings leave to providers and to Kafka's image. Returns what is wrong with the values that stay empty.
fn fill(
    settings: &mut Settings,
    flags: &ServerFlags,
    environment: &mut Environment,
    world: &providers::World<'_>,
    has_peers: bool,
) -> Result<ConfigFailure, ConfigFailure> {
    templates::check_placeholders(settings)?;
    providers::resolve(settings, world)?;
    let has_port = flags.kafka_port.or(environment.kafka_port).is_some();
    if let Some(listeners) = environment::implied_listeners(settings).filter(|_| !has_port) {
        settings.set(listeners);
    }
    listeners::fill_in_host(settings, world);
    cluster::wait_under_kubernetes(settings, world.variables);
    let mut failure = ConfigFailure::default();
    let unset = templates::check_empty(settings, &environment.unset, has_peers, &mut failure);
    environment.warnings.extend(unset);
    Ok(failure)
}

/// Which node this is, where that is said outside of files.
fn chosen_node(flags: &ServerFlags, environment: &Environment) -> Option<i32> {
    let mut variables = environment.settings.iter();
    let variable = variables.find(|one| matches!(one.name.as_str(), "node.id" | "broker.id"));
    flags
        .node_id
        .or_else(|| variable.and_then(|setting| setting.value.parse().ok()))
}

/// Makes a server one of several.
fn join(
    settings: &Settings,
    config: &mut ServerConfig,
    cluster: Cluster,
) -> Result<(), ConfigFailure> {
    let name = &cluster.brokers.name;
    if config.listeners.iter().any(|one| one.name == *name) {
        return Err(ConfigFailure::invalid(format!(
            "listeners: {name} is the listener for other nodes, which bind.wal stands for: choose another name"
        )));
    }
    let (quorum, brokers) = ((cluster.quorum, cluster.advertised), config.listeners.len());
    config.listeners.push(cluster.brokers);
    config.cluster = Some(ClusterConfig::new(
        settings,
        cluster.list,
        quorum,
        Some(brokers),
    ));
    Ok(())
}

/// Only a node that may vote founds a cluster, and only a broker serves clients.
fn take_roles(config: &mut ServerConfig, founds: bool) -> Result<(), ConfigFailure> {
    match config
        .cluster
        .as_mut()
        .filter(|it| it.roles != Roles::Broker)
    {
        Some(cluster) => {
            cluster.founds = founds;
            if cluster.roles == Roles::Controller {
                if config.search.is_some() {
                    return Err(ConfigFailure::invalid(
                        "a node that is only a controller does not search: open the search port on a broker",
                    ));
                }
                config.listeners.clear();
                cluster.broker_listener = None;
            }
        }
        None if founds => {
            return Err(ConfigFailure::invalid(
                "--found is for a node of a cluster that may vote: list the nodes in [[peers]] or controller.quorum.voters, and have controller in process.roles",
            ));
        }
        None => {}
    }
    Ok(())
}

fn read_config(
    path: &Path,
    read_file: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    node_id: Option<i32>,
    environment: &mut Environment,
) -> Result<ClusterFile, ConfigFailure> {
    let file = path.display().to_string();
    if file.is_empty() {
        return Err(ConfigFailure::invalid(
            "environment variable CHRONIK_CONFIG: it is empty: name a file, or remove it",
        ));
    }
    let bytes = read_file(path)
        .map_err(|error| ConfigFailure::invalid(format!("can not read {file}: {error}")))?;
    let is_toml = |extension: &OsStr| extension.eq_ignore_ascii_case("toml");
    if !path.extension().is_some_and(is_toml) {
        templates::check_file(&file, &bytes, &environment.settings)?;
        return Ok(ClusterFile {
            settings: properties::read(&file, &bytes, &mut environment.warnings)?,
            notes: Vec::new(),
            cluster: None,
        });
    }
    let text = str::from_utf8(&bytes)
        .map_err(|error| ConfigFailure::invalid(format!("{file}: not UTF-8: {error}")))?;
    cluster_file::read(&file, text, node_id)
}

fn of_flags(flags: &ServerFlags) -> impl Iterator<Item = Setting> {
    let data_dir = flags.data_dir.as_ref().map(|dir| dir.display().to_string());
    let values = [
        ("log.dirs", "--data-dir", data_dir),
        (
            "node.id",
            "--node-id",
            flags.node_id.map(|id| id.to_string()),
        ),
        ("log.level", "--log-level", flags.log_level.clone()),
    ];
    values
        .into_iter()
        .filter_map(|(key, flag, value)| Some(Setting::new(key, &value?, Origin::Flag(flag))))
}

fn resolve(
    settings: &Settings,
    flags: &ServerFlags,
    environment: Environment,
    (shared_host, has_quorum): (Option<SharedHost>, bool),
    mut notes: Vec<String>,
    mut failure: ConfigFailure,
) -> Result<ServerConfig, ConfigFailure> {
    let advertise = flags.advertise.clone().or(environment.advertise);
    let is_for_others = environment.in_container
        || advertise.is_some()
        || settings.text("listeners").is_some()
        || settings.text("advertised.listeners").is_some();
    let host = if is_for_others { "" } else { LOCALHOST };
    let overrides = Overrides {
        kafka_port: flags.kafka_port.or(environment.kafka_port),
        advertise,
        host,
        has_quorum,
    };
    let listeners = listeners::resolve(settings, &overrides, &mut notes)
        .map_err(|problems| failure.absorb(problems))
        .unwrap_or_default();
    let node_id = node_id(settings, &mut failure);
    let suffix = shared_host.and_then(|shared| shared.node_id);
    let suffix = suffix.map(|id| format!("-{id}")).unwrap_or_default();
    let data_dir = data_dir(settings, &mut failure)
        .unwrap_or_else(|| format!("{DEFAULT_DATA_DIR}{suffix}").into());
    let place = shared_host.map_or(0, |shared| shared.place);
    failure.unless_any(())?;

    let mut static_broker = settings.static_broker();
    static_broker.insert("log.dirs".to_owned(), data_dir.display().to_string());
    let broker = BrokerConfig::resolve(&Layers::of_static(&static_broker));
    let max_request_bytes = limits::max_request_bytes(settings, &broker)?;
    notes.extend(without_effect(settings));
    let mut warnings = environment.warnings;
    warnings.extend(of_others(settings));
    let search_port = flags.search_port.or(environment.search_port);
    Ok(ServerConfig {
        node_id,
        cluster_id: settings.text("cluster.id").map(str::to_owned),
        data_dir,
        search: search(settings, search_port, &listeners),
        listeners,
        cluster: None,
        alone: None,
        tls: Vec::new(),
        logins: LoginConfig::default(),
        metrics: metrics(
            settings,
            flags.metrics_port.or(environment.metrics_port),
            HostPort::new(host, DEFAULT_METRICS_PORT.saturating_add(place)),
        ),
        memory_bytes: broker.memory_bytes,
        max_request_bytes,
        journal_bytes: broker.journal_bytes,
        log_level: settings.text_or_default("log.level").to_owned(),
        log_format: parsed(settings, "log.format").unwrap_or_default(),
        metrics_view: MetricsView {
            kafka_names: settings.is_on("metrics.kafka.names.enable"),
            partitions: settings.is_on("metrics.partition.level"),
        },
        console: ConsoleConfig::of(settings),
        shutdown_timeout: Duration::from_millis(
            parsed(settings, "shutdown.timeout.ms").unwrap_or_default(),
        ),
        static_broker,
        in_container: environment.in_container,
        notes,
        warnings,
    })
}

fn node_id(settings: &Settings, failure: &mut ConfigFailure) -> Option<NodeId> {
    let (newer, older) = (settings.get("node.id"), settings.get("broker.id"));
    if let (Some(newer), Some(older)) = (newer, older)
        && newer.origin.rank() == older.origin.rank()
        && newer.value != older.value
    {
        failure.add(older.problem("it has to be the same as node.id"));
    }
    let setting = settings.stronger("node.id", "broker.id")?;
    match setting.value.parse().ok()? {
        -1 => None, // Kafka's "not chosen".
        id if id < 0 => {
            failure.add(setting.problem_with_value(&format!("{id} is negative")));
            None
        }
        id => Some(NodeId(id)),
    }
}

fn data_dir(settings: &Settings, failure: &mut ConfigFailure) -> Option<PathBuf> {
    let setting = settings.stronger("log.dirs", "log.dir")?;
    if setting.value.is_empty() {
        failure.add(setting.problem(&format!(
            "it is empty: name the data directory, or remove this to have {DEFAULT_DATA_DIR}"
        )));
    }
    let is_flag = matches!(setting.origin, Origin::Flag(_));
    // A flag names one directory, whatever characters are in it.
    if !is_flag && items(&setting.value).count() > 1 {
        failure.add(setting.problem(
            "there is one data directory: name one, and join several disks with RAID or LVM",
        ));
    }
    if let Some(metadata) = settings.get("metadata.log.dir")
        && !metadata.value.is_empty()
        && metadata.value != setting.value
    {
        failure.add(metadata.problem("metadata is kept in the one data directory: remove this"));
    }
    Some(PathBuf::from(&setting.value))
}

fn metrics(settings: &Settings, port: Option<u16>, default: HostPort) -> HostPort {
    let mut address = parsed(settings, "metrics.listener").unwrap_or(default);
    if let Some(port) = port {
        address.port = port;
    }
    address
}

/// With only a port, search is open to those who reach the first listener: both give out the same records.
fn search(settings: &Settings, port: Option<u16>, listeners: &[Listener]) -> Option<HostPort> {
    let named: Option<HostPort> = parsed(settings, "search.listener");
    let Some(port) = port else {
        return named;
    };
    let address = named
        .as_ref()
        .or_else(|| listeners.first().map(|it| &it.bind));
    Some(HostPort::new(
        address.map_or(LOCALHOST, |it| &it.host),
        port,
    ))
}

/// A value of the process that [`Settings::check`] has let through, or its default.
fn parsed<T: std::str::FromStr>(settings: &Settings, name: &str) -> Option<T> {
    let text = Some(settings.text_or_default(name)).filter(|it| !it.is_empty());
    text?.parse().ok()
}

/// One line about all keys that are taken and do nothing. Only keys of security are read for one listener alone.
fn without_effect(settings: &Settings) -> Option<String> {
    let is_idle = |name: &str| {
        let key = broker_key(name);
        is_key_of_kafka_3(name)
            || key.is_some_and(|key| {
                (key.name != name && !OF_LISTENERS.iter().any(|it| key.name.starts_with(it)))
                    || key.effect == Effect::AcceptedNoEffect
            })
    };
    listed(settings, is_idle).map(|names| format!("accepted without effect: {names}"))
}

/// One line about all keys that nobody here knows, and that Kafka would hand to a plug-in.
fn of_others(settings: &Settings) -> Option<String> {
    let is_foreign = |name: &str| !is_known(name) && is_of_others(name);
    let names = listed(settings, is_foreign)?;
    Some(format!(
        "unknown keys, taken for those of plug-ins, which there are none of here: {names}"
    ))
}

fn listed(settings: &Settings, is_meant: impl Fn(&str) -> bool) -> Option<String> {
    let names = settings.iter().map(|setting| setting.name.as_str());
    let names: Vec<&str> = names.filter(|name| is_meant(name)).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Replicas that new topics ask for, and that a single server does not have.
fn unreachable_replicas(values: &BTreeMap<String, String>) -> Option<String> {
    const KEY: &str = "default.replication.factor";
    let count: usize = values.get(KEY)?.parse().ok()?;
    (count > 1).then(|| {
        format!("{KEY} is {count}, but a single server holds one replica: topics that rely on the default can not be created")
    })
}

/// How the keys begin that a listener can have for itself.
const OF_LISTENERS: [&str; 4] = [
    "ssl.",
    "sasl.",
    "connections.max.reauth.",
    "connection.failed.",
];
const DEFAULT_DATA_DIR: &str = "./chronik-data";
const DEFAULT_METRICS_PORT: u16 = 9990;

#[cfg(test)]
mod image_tests;
#[cfg(test)]
mod kraft_tests;
#[cfg(test)]
mod tests;
