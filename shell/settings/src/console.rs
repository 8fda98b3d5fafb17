//! The keys of the console. Those about names and localhost hold for the search port too.

use super::settings::Settings;

pub(super) const HOSTS: &str = "console.hosts";

/// The values of the `console.*` keys.
#[derive(Debug, Clone)]
pub struct ConsoleConfig {
    /// Its pages and its API are served.
    pub is_on: bool,
    /// Further names under which callers reach this node.
    pub hosts: Vec<String>,
    /// Callers on other machines get records without a login.
    pub shows_records: bool,
    /// Callers on this machine get more than those on others.
    pub trusts_localhost: bool,
}

impl ConsoleConfig {
    pub(super) fn of(settings: &Settings) -> Self {
        let hosts = names(settings.text_or_default(HOSTS));
        Self {
            is_on: settings.is_on("console.enable"),
            hosts: hosts.map(str::to_owned).collect(),
            shows_records: settings.is_on("console.anonymous.records.enable"),
            trusts_localhost: settings.is_on("console.localhost.trust.enable"),
        }
    }
}

pub(super) fn check_hosts(list: &str) -> Result<(), String> {
    let is_part = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
    match names(list).find(|name| !name.chars().all(is_part)) {
        Some(name) => Err(format!(
            "{name:?} is no host name: write names without scheme and port, with commas between them"
        )),
        None => Ok(()),
    }
}

fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}
