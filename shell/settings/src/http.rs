//! The keys of the ports for HTTP.

use crate::address::LOCALHOST;
use crate::cluster::SharedHost;
use crate::settings::Settings;
use crate::{HostPort, Listener, ServerFlags, parsed};

const DEFAULT_METRICS_PORT: u16 = 9990;

/// The port of metrics, health and the console, and which metrics it shows.
#[derive(Debug, Clone)]
pub struct MetricsConfig {
    /// `metrics.listener`, or `--metrics-port`.
    pub address: HostPort,
    /// Under the names of Kafka's exporters as well, `metrics.kafka.names.enable`.
    pub kafka_names: bool,
    /// One series for each partition, `metrics.partition.level`.
    pub partitions: bool,
    /// Scrapers authenticate, `metrics.authentication.enable`. If it is not set, that follows from the clients.
    pub needs_login: Option<bool>,
}

const NEEDS_LOGIN: &str = "metrics.authentication.enable";

impl MetricsConfig {
    pub(crate) fn of(settings: &Settings, port: Option<u16>, default: HostPort) -> Self {
        let mut address = parsed(settings, "metrics.listener").unwrap_or(default);
        address.port = port.unwrap_or(address.port);
        Self {
            address,
            kafka_names: settings.is_on("metrics.kafka.names.enable"),
            partitions: settings.is_on("metrics.partition.level"),
            needs_login: settings
                .get(NEEDS_LOGIN)
                .map(|_| settings.is_on(NEEDS_LOGIN)),
        }
    }
}

/// Where metrics are served if nobody says so. Nodes on one host get a port each.
pub(crate) fn default_address(
    host: &str,
    shared: Option<SharedHost>,
    flags: &ServerFlags,
) -> HostPort {
    let usual = DEFAULT_METRICS_PORT.saturating_add(shared.map_or(0, |it| it.place));
    HostPort::new(host, if flags.ephemeral { 0 } else { usual })
}

/// That of search, the registry or REST, which `key` names. With only a port, it is open to those who reach the first listener.
pub(crate) fn optional_address(
    settings: &Settings,
    key: &str,
    port: Option<u16>,
    listeners: &[Listener],
) -> Option<HostPort> {
    let named: Option<HostPort> = parsed(settings, key);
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
