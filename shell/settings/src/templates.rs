//! What a template leaves that was not filled in: an empty file, empty values, and placeholders. With any of them a server
//! would come up alone, in another directory, or with a password that everybody can guess.

use std::cell::LazyCell;

use chronik_model::config::{Effect, broker_key};
use regex::Regex;

use super::failure::ConfigFailure;
use super::providers;
use super::settings::{Origin, Setting, Settings, is_known};

/// Keys whose default makes another server of this one, each with the keys that can say the same.
const VITAL: [(&str, &[&str]); 9] = [
    ("broker.id", &["node.id"]),
    (BOOTSTRAP, &[VOTERS]),
    (VOTERS, &[BOOTSTRAP]),
    ("listener.security.protocol.map", &[]),
    ("listeners", &[]),
    ("log.dir", &["log.dirs"]),
    ("log.dirs", &[]),
    ("node.id", &["broker.id"]),
    ("process.roles", &[]),
];
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
/// Those of shells, Compose and config providers; of Kubernetes; of Jinja and Go; and what Go prints for a missing value.
const PLACEHOLDER: &str = r"\$\{[A-Za-z_][A-Za-z0-9_.-]*(:[^}]*)?\}|\$\([A-Z_][A-Z0-9_]*\)|\{\{[ .$-]*[A-Za-z_][^{}]*\}\}|<no value>";

/// Refuses a blank properties file, unless `variables` describe a node, as they may in Kafka's image.
///
/// # Errors
/// What to do about it.
pub(super) fn check_file(
    file: &str,
    bytes: &[u8],
    variables: &[Setting],
) -> Result<(), ConfigFailure> {
    let is_of_a_node = |name: &str| name == "process.roles" || name.ends_with("listeners");
    let has_node = variables.iter().any(|it| is_of_a_node(&it.name));
    if bytes.trim_ascii().is_empty() && !has_node && file != "/dev/null" {
        return Err(ConfigFailure::invalid(format!(
            "{file} is empty: write the settings into it, or a comment if the defaults are meant"
        )));
    }
    Ok(())
}

/// Refuses values with placeholders. It goes before [`providers::resolve`]: what a provider gives is meant as it is.
///
/// # Errors
/// A line for each such value.
pub(super) fn check_placeholders(settings: &Settings) -> Result<(), ConfigFailure> {
    let mut failure = ConfigFailure::default();
    let suspects = settings
        .iter()
        .filter(|it| it.value.contains(['$', '{', '<']) && can_have_placeholder(it));
    let pattern = LazyCell::new(|| Regex::new(PLACEHOLDER).expect("the pattern is a constant"));
    for setting in suspects {
        let is_secret = broker_key(&setting.name).is_some_and(|key| key.sensitive());
        let is_left = |it: &&str| {
            // A random password may have such letters within it.
            let is_whole = *it == setting.value || setting.value.contains(&format!("\"{it}\""));
            (is_whole || !is_secret) && !providers::is_variable(it, settings)
        };
        let mut found = pattern.find_iter(&setting.value).map(|it| it.as_str());
        let Some(found) = found.find(is_left) else {
            continue;
        };
        let shown = if is_secret { "a part of it" } else { found };
        failure.add(setting.problem(&format!(
            "{shown} is a placeholder that nothing has filled in: write the value, or name its provider in config.providers. A text that is meant so can come from a provider, or from a variable that ends in _FILE"
        )));
    }
    failure.unless_any(())
}

fn can_have_placeholder(setting: &Setting) -> bool {
    let name = &setting.name;
    let is_verbatim = match &setting.origin {
        Origin::File { .. } => false,
        Origin::Environment(variable) => variable.ends_with("_FILE"),
        Origin::Flag(_) => true,
    };
    let is_idle = broker_key(name).is_some_and(|key| key.effect == Effect::AcceptedNoEffect);
    // In a mapping rule `${name}` is a group.
    let is_pattern = name.ends_with(".rules") || name.ends_with(".pattern");
    is_known(name) && !is_verbatim && !is_idle && !is_pattern
}

/// Refuses empty values of vital keys that no other source makes up for. `unset` are the empty variables, which are not
/// among `settings`. Returns a warning for each of those that leaves another key at its default.
pub(super) fn check_empty(
    settings: &Settings,
    unset: &[Setting],
    has_peers: bool,
    failure: &mut ConfigFailure,
) -> Vec<String> {
    let is_missing = |it: &&Setting| settings.text(&it.name).is_none();
    let has_tls = settings.iter().any(|it| it.name.contains("ssl.keystore."));
    let mut warnings = Vec::new();
    for setting in settings.iter().chain(unset).filter(is_missing) {
        let name = setting.name.as_str();
        let is_vital = match VITAL.iter().find(|(key, _)| *key == name) {
            Some((VOTERS | BOOTSTRAP, _)) if has_peers => continue,
            Some((_, others)) if others.iter().any(|it| settings.text(it).is_some()) => continue,
            Some(_) => true,
            None => has_tls && name.ends_with("ssl.client.auth"),
        };
        if is_vital {
            failure.add(setting.problem("it is empty: give it a value, or remove it"));
        } else if unset.contains(setting) {
            warnings.push(setting.problem("it is empty, so the default applies"));
        }
    }
    warnings
}
