//! The keys that say who may call the console and the other ports for HTTP.

use super::settings::Settings;

pub(super) const HOSTS: &str = "console.hosts";
pub(super) const REGISTRY_ORIGINS: &str = "registry.access.control.allow.origin";
pub(super) const REST_ORIGINS: &str = "rest.access.control.allow.origin";

/// The values of the `console.*` keys, and the exceptions for single ports.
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
    /// The origins of the pages that may call the registry port, or `*`.
    pub registry_origins: Vec<String>,
    /// The same for the REST port.
    pub rest_origins: Vec<String>,
    /// Anonymous callers on other machines may change topics, settings and ACLs on the REST port.
    pub rest_anonymous_admin: bool,
}

impl ConsoleConfig {
    pub(super) fn of(settings: &Settings) -> Self {
        let list = |key| Vec::from_iter(names(settings.text_or_default(key)).map(str::to_owned));
        Self {
            is_on: settings.is_on("console.enable"),
            hosts: list(HOSTS),
            shows_records: settings.is_on("console.anonymous.records.enable"),
            trusts_localhost: settings.is_on("console.localhost.trust.enable"),
            registry_origins: list(REGISTRY_ORIGINS),
            rest_origins: list(REST_ORIGINS),
            rest_anonymous_admin: settings.is_on("rest.anonymous.admin.enable"),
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

pub(super) fn check_origins(list: &str) -> Result<(), String> {
    let is_part = |it: char| it.is_ascii_alphanumeric() || "-._:[]".contains(it);
    let is_word = |it: &str| !it.is_empty() && it.chars().all(is_part);
    let is_origin = |it: &str| {
        it.split_once("://")
            .is_some_and(|(scheme, host)| is_word(scheme) && is_word(host))
    };
    match names(list).find(|it| *it != "*" && !is_origin(it)) {
        Some(name) => Err(format!(
            "{name:?} is no origin: write scheme, host and port without a path, such as https://ui.example:8000"
        )),
        None => Ok(()),
    }
}

fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}
