//! Where the ports listen that name no host: on loopback, unless a setting says that other machines are to come.

use crate::address::LOCALHOST;
use crate::listeners::items;
use crate::settings::Settings;
use crate::{Advertise, EPHEMERAL_HOST, HostPort, ServerFlags};

/// Empty for all interfaces. `of_environment` stands in for `--advertise`.
pub(crate) fn of(
    settings: &Settings,
    flags: &ServerFlags,
    of_environment: Option<&Advertise>,
) -> &'static str {
    let told = flags.advertise.as_ref().or(of_environment);
    let mut advertised = addresses(settings, "advertised.listeners");
    advertised.extend(told.map(|it| HostPort::new(&it.host, 0)));
    let bound = addresses(settings, "listeners");
    let is_reached_locally = |it: &HostPort| it.is_localhost() || OF_LOCALHOST.contains(&&*it.host);
    let is_for_others = if bound.is_empty() {
        !advertised.iter().all(is_reached_locally)
    } else {
        !bound.iter().all(HostPort::is_loopback)
    };
    // Nobody could publish the free ports that an ephemeral server picks.
    let has_known_ports = !flags.ephemeral || !advertised.is_empty() || !bound.is_empty();
    if is_for_others || (has_known_ports && settings.is_on("chronik.bind.all.enable")) {
        ""
    } else if flags.ephemeral && advertised.is_empty() {
        EPHEMERAL_HOST
    } else {
        LOCALHOST
    }
}

/// Those that can be read. The others are reported with the listeners.
fn addresses(settings: &Settings, key: &str) -> Vec<HostPort> {
    let all = items(settings.text(key).unwrap_or_default());
    all.filter_map(|it| it.split_once("://")?.1.parse().ok())
        .collect()
}

/// The addresses that a port on `localhost` has.
const OF_LOCALHOST: [&str; 2] = ["127.0.0.1", "::1"];
