//! What the server is told: command line, environment, configuration file and defaults, in this
//! order of strength, checked and turned into one [`ServerConfig`].

mod access;
mod address;
mod cgroup;
mod cluster;
mod cluster_file;
mod console;
mod default_host;
mod environment;
mod ephemeral;
mod failure;
mod flags;
mod host_name;
mod http;
mod kraft;
mod limits;
mod listeners;
mod log;
mod logins;
mod network;
mod only_peer;
mod only_voter;
mod open_ports;
mod properties;
mod provided;
mod providers;
mod remote;
mod routing;
mod server_config;
mod settings;
mod sizing;
mod templates;
mod tls;
mod zookeeper;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_model::NodeId;
use chronik_model::config::{
    BrokerConfig, Effect, Layers, broker_key, is_key_of_kafka_3, unmet_need_of_broker,
};

pub use address::{Advertise, HostPort};
pub use cluster::ClusterConfig;
use cluster::{BROKER_LISTENER, Cluster, SharedHost};
use cluster_file::ClusterFile;
pub use console::ConsoleConfig;
use environment::Environment;
pub use ephemeral::EPHEMERAL_HOST;
pub use failure::ConfigFailure;
pub use flags::ServerFlags;
pub use http::MetricsConfig;
pub use limits::{Limits, Room, SocketBuffers};
pub use listeners::Listener;
use listeners::{Overrides, items};
pub use log::{LOGGERS, LogConfig, LogFormat, parse_level, parse_loggers};
pub use logins::{Issuer, KeySource, LoginConfig};
use network::{Network, Peers};
pub use only_voter::stays_alone;
pub use remote::BucketConfig;
use remote::Remote;
pub use server_config::{DEFAULT_NODE_ID, ServerConfig};
use settings::{Origin, Setting, Settings, is_known, is_of_others};
use sizing::Sizing;
pub use tls::{Place, TlsPort};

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
    let (mut settings, mut notes, cluster) = gather(flags, &mut environment, read_file)?;
    let world = providers::World {
        variables,
        read_file,
    };
    let provided = Arc::new(provided::Provided::of(&settings, variables));
    let is_cluster = cluster.is_some();
    let mut failure = fill(&mut settings, flags, &mut environment, &world, is_cluster)?;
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
    let host = default_host::of(&settings, flags, environment.advertise.as_ref());
    let overrides = Overrides {
        kafka_port: (flags.kafka_port.or(environment.kafka_port))
            .or_else(|| ephemeral::kafka_port(&settings, flags)),
        advertise: flags.advertise.clone().or(environment.advertise),
        host,
        has_quorum: list.is_some(),
    };
    let listeners = listeners::resolve(&settings, &overrides, &mut notes)
        .map_err(|problems| failure.absorb(problems))
        .unwrap_or_default();
    let node_id = node_id(&settings, &mut failure);
    let data_dir =
        data_dir(&settings, &mut failure).unwrap_or_else(|| default_data_dir(shared_host));
    let remote = Remote::of(&settings, &mut failure);
    let (attachable, staging) = remote.other_buckets(&settings, &mut failure);
    failure.unless_any(())?;

    let sizing = sizing(&settings, &remote, read_file);
    let static_broker = static_broker(&settings, &data_dir, &sizing, &remote);
    let search_port = flags.search_port.or(environment.search_port);
    let registry_port = flags.registry_port.or(environment.registry_port);
    let catalog_port = flags.catalog_port.or(environment.catalog_port);
    let address = |key, port| http::optional_address(&settings, key, port, &listeners);
    let given = Given {
        settings: &settings,
        flags,
        world,
        provided,
        node_id,
        data_dir,
        metrics: MetricsConfig::of(
            &settings,
            flags.metrics_port.or(environment.metrics_port),
            http::default_address(host, shared_host, flags),
        ),
        search: address("search.listener", search_port),
        registry: address("registry.listener", registry_port),
        rest: address("rest.listener", flags.rest_port.or(environment.rest_port)),
        catalog: address("catalog.listener", catalog_port),
        listeners,
        broker: BrokerConfig::resolve(&Layers::of_static(&static_broker)),
        static_broker,
        sizing,
        remote,
        attachable,
        staging,
        in_container: environment.in_container,
        notes,
        warnings: environment.warnings,
    };
    ephemeral::keep_alone(given.choose(cluster, list)?, flags)
}

/// Tiered storage and tables take their memory beside the budget.
fn sizing(
    settings: &Settings,
    remote: &Remote,
    read_file: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
) -> Sizing {
    let tables = settings.text("chronik.table.url");
    let of_tables = tables.and_then(|_| parsed(settings, "chronik.table.memory.bytes"));
    let beside = remote.memory_bytes() + of_tables.unwrap_or(0);
    let limit = cgroup::memory_limit(read_file);
    Sizing::of(settings, limit, cgroup::machine_bytes(read_file), beside)
}

/// The values that the machines read: the settings, and what the process has chosen for them.
fn static_broker(
    settings: &Settings,
    data_dir: &Path,
    sizing: &Sizing,
    remote: &Remote,
) -> BTreeMap<String, String> {
    let mut values = settings.static_broker();
    values.insert("log.dirs".to_owned(), data_dir.display().to_string());
    sizing.add_budget(&mut values);
    remote.add_to(&mut values);
    values
}

/// What the sources say, checked, before it is known whether the server runs alone.
struct Given<'a> {
    settings: &'a Settings,
    flags: &'a ServerFlags,
    world: providers::World<'a>,
    provided: Arc<provided::Provided>,
    node_id: Option<NodeId>,
    data_dir: PathBuf,
    listeners: Vec<Listener>,
    metrics: MetricsConfig,
    search: Option<HostPort>,
    registry: Option<HostPort>,
    rest: Option<HostPort>,
    catalog: Option<HostPort>,
    static_broker: BTreeMap<String, String>,
    broker: BrokerConfig,
    sizing: Sizing,
    remote: Remote,
    attachable: Vec<BucketConfig>,
    staging: Option<BucketConfig>,
    in_container: bool,
    notes: Vec<String>,
    warnings: Vec<String>,
}

impl Given<'_> {
    /// A cluster file or Kafka's keys may name other nodes.
    fn choose(
        &self,
        cluster: Option<Cluster>,
        list: Option<kraft::List>,
    ) -> Result<ServerConfig, ConfigFailure> {
        match (cluster, list) {
            (Some(cluster), _) => self.build(Peers::File(Box::new(cluster))),
            (None, Some(list)) if list.is_only_voter() => {
                let alone = self.build(Peers::None)?;
                Ok(only_voter::choose(alone, self.build(Peers::Keys(list))))
            }
            (None, Some(list)) => self.build(Peers::Keys(list)),
            (None, None) => {
                let mut config = self.build(Peers::None)?;
                config.warnings.extend(zookeeper::warning(self.settings));
                config.first_start_refusal = zookeeper::refusal(self.settings);
                Ok(config)
            }
        }
    }

    /// The one place that makes a [`ServerConfig`]. Each feature reads its own keys.
    fn build(&self, peers: Peers) -> Result<ServerConfig, ConfigFailure> {
        let settings = self.settings;
        let limits = limits::resolve(settings, &self.broker, &self.sizing)?;
        let network = Network::of(self, peers)?;
        let (tls, logins) = (
            tls::resolve(self, &network)?,
            logins::resolve(self, &network)?,
        );
        routing::check(self, &network)?;
        let shutdown_ms = parsed(settings, "shutdown.timeout.ms").unwrap_or_default();
        let config = ServerConfig {
            node_id: self.node_id,
            cluster_id: settings.text("cluster.id").map(str::to_owned),
            data_dir: self.data_dir.clone(),
            listeners: network.listeners,
            cluster: network.cluster,
            alone: None,
            metrics: self.metrics.clone(),
            search: self.search.clone(),
            registry: self.registry.clone(),
            rest: self.rest.clone(),
            catalog: self.catalog.clone(),
            tls,
            logins,
            static_broker: self.static_broker.clone(),
            limits,
            log: LogConfig::of(settings),
            console: ConsoleConfig::of(settings),
            mirror_config_dir: settings.text("chronik.mirror.config.dir").map(Into::into),
            bucket: self.remote.bucket.clone(),
            attachable: self.attachable.clone(),
            staging: self.staging.clone(),
            shutdown_timeout: Duration::from_millis(shutdown_ms),
            exits_when_removed: settings.is_on("chronik.removed.exit.enable"),
            in_container: self.in_container,
            is_ephemeral: self.flags.ephemeral,
            sizing: self.sizing.to_string(),
            notes: self
                .notes
                .iter()
                .cloned()
                .chain(without_effect(settings))
                .collect(),
            warnings: Vec::new(),
            first_start_refusal: None,
        };
        access::check_ports(settings, &config)?;
        open_ports::check(settings, &config, network.has_cluster_file)?;
        Ok(ServerConfig {
            warnings: self.warnings_of(&config),
            ..config
        })
    }

    fn warnings_of(&self, config: &ServerConfig) -> Vec<String> {
        let mut all = self.warnings.clone();
        all.extend(unmet_needs(self.settings));
        all.extend(of_others(self.settings));
        all.extend(tls::warnings(self.settings, config));
        all.extend(logins::warnings(self.settings, config));
        all.extend(unreachable_replicas(&self.static_broker).filter(|_| config.cluster.is_none()));
        all.extend(access::warnings(config));
        all.extend(routing::warning(self));
        all.extend(self.remote.warning.clone());
        let buckets = config
            .bucket
            .iter()
            .chain(&config.attachable)
            .chain(&config.staging);
        all.extend(remote::unread_keys(self.settings, buckets));
        all.extend(self.sizing.warning());
        all
    }
}

/// The winning value of each key, with the notes and the cluster of the file.
fn gather(
    flags: &ServerFlags,
    environment: &mut Environment,
    read_file: provided::ReadFile<'_>,
) -> Result<(Settings, Vec<String>, Option<Cluster>), ConfigFailure> {
    let mut settings = Settings::default();
    let mut notes = Vec::new();
    let mut cluster = None;
    if let Some(path) = flags.config.clone().or_else(|| environment.config.take()) {
        let node_id = chosen_node(flags, environment);
        let file = read_config(&path, read_file, node_id, environment)?;
        file.settings
            .into_iter()
            .for_each(|setting| settings.set(setting));
        notes = file.notes;
        cluster = file.cluster;
    }
    for setting in environment.settings.drain(..).chain(of_flags(flags)) {
        settings.set(setting);
    }
    Ok((settings, notes, cluster))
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
    let host = default_host::of(settings, flags, environment.advertise.as_ref());
    if let Some(listeners) = environment::implied_listeners(settings, host).filter(|_| !has_port) {
        settings.set(listeners);
    }
    listeners::fill_in_host(settings, world);
    let mut failure = ConfigFailure::default();
    let unset = templates::check_empty(settings, &environment.unset, has_peers, &mut failure);
    environment.warnings.extend(unset);
    if flags.ephemeral {
        ephemeral::fill_in(settings);
    }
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
            warnings: Vec::new(),
            only_peer: None,
            cluster: None,
        });
    }
    let text = str::from_utf8(&bytes)
        .map_err(|error| ConfigFailure::invalid(format!("{file}: not UTF-8: {error}")))?;
    let mut read = cluster_file::read(&file, text, node_id)?;
    let of_peer = only_peer::warning(&file, &read, environment);
    environment.warnings.append(&mut read.warnings);
    environment.warnings.extend(of_peer);
    Ok(read)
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

fn default_data_dir(shared_host: Option<SharedHost>) -> PathBuf {
    match shared_host.and_then(|shared| shared.node_id) {
        Some(id) => format!("{DEFAULT_DATA_DIR}-{id}").into(),
        None => DEFAULT_DATA_DIR.into(),
    }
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
            "there is one data directory: name one. For more space, tier topics to object storage (chronik.remote.url), or join the disks with RAID or LVM. To lose only one disk at a time, run a node on each, with the machine as broker.rack",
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
                (name.starts_with("listener.name.")
                    && !OF_LISTENERS.iter().any(|it| key.name.starts_with(it)))
                    || key.effect == Effect::AcceptedNoEffect
            })
    };
    listed(settings, is_idle).map(|names| format!("accepted without effect: {names}"))
}

/// A line for each key without effect that somebody has set for a purpose.
fn unmet_needs(settings: &Settings) -> impl Iterator<Item = String> {
    settings.iter().filter_map(|it| {
        let advice = unmet_need_of_broker(&it.name, &it.value)?;
        Some(it.problem(&format!("it has no effect: {advice}")))
    })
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
    // Each of those has a warning of its own.
    let others = (settings.iter()).filter(|it| unmet_need_of_broker(&it.name, &it.value).is_none());
    let names = others.map(|setting| setting.name.as_str());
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

#[cfg(test)]
mod image_tests;
#[cfg(test)]
mod kraft_tests;
#[cfg(test)]
mod tests;
