//! The variables of Bitnami's image. `KAFKA_CFG_NUM_PARTITIONS` is `num.partitions`, and its scripts read some more.

use super::super::failure::ConfigFailure;
use super::super::listeners::items;
use super::super::settings::{Origin, Setting};

pub(super) const PREFIX: &str = "KAFKA_CFG_";
const CLIENT_AUTH: &str = "ssl.client.auth";
const QUORUM: [&str; 2] = [
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];
/// Its scripts make login modules and SCRAM users of these.
const USERS: [&str; 3] = [
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INTER_BROKER_USER",
];

/// The key of a variable, given the key that the rest of its name would be in Kafka's image.
pub(super) fn key(usual: &str) -> String {
    usual
        .replace("name.sasl.ssl.", "name.sasl_ssl.")
        .replace("name.sasl.plaintext.", "name.sasl_plaintext.")
}

/// Whether a setting is from a variable with the prefix.
pub(super) fn is_source(setting: &Setting) -> bool {
    matches!(&setting.origin, Origin::Environment(name) if name.starts_with(PREFIX))
}

/// Adds what the image's scripts make of variables without the prefix, where `settings` say nothing else. What they would
/// do and is not built goes to `failure`.
pub(super) fn complete(
    variables: &[(String, String)],
    settings: &mut Vec<Setting>,
    failure: &mut ConfigFailure,
) {
    let listeners_with = |protocol: &str| {
        let mut all = settings.iter().filter(|it| is_source(it));
        let keys = ["listeners", "listener.security.protocol.map"];
        all.find(|it| keys.contains(&&*it.name) && it.value.contains(protocol))
            .map(|it| it.origin.clone())
    };
    let (has_sasl, tls) = (listeners_with("SASL_").is_some(), listeners_with("SSL"));
    let has_quorum = settings.iter().any(|it| QUORUM.contains(&&*it.name));
    let mut made = Vec::new();
    for (name, value) in variables.iter().filter(|it| !it.1.trim().is_empty()) {
        let origin = Origin::Environment(name.clone());
        if let Some(key) = key_of_script(name).filter(|key| *key != QUORUM[0] || !has_quorum) {
            let value = if key == QUORUM[0] {
                voters(value)
            } else {
                value.clone()
            };
            made.push(Setting::new(&key, &value, origin));
        } else if name.starts_with("KAFKA_") && name.ends_with("_COMMAND") {
            failure.add_not_built(format!(
                "{origin}: no command is run here: set the value itself, in a variable that begins with {PREFIX}"
            ));
        } else if has_sasl && USERS.contains(&name.trim_end_matches("_FILE")) {
            failure.add_not_built(format!(
                "{origin}: no users are made of it here: remove it. Name users of PLAIN in {PREFIX}LISTENER_NAME_<LISTENER>_PLAIN_SASL_JAAS_CONFIG, and make the first user of SCRAM with --bootstrap-user"
            ));
        }
    }
    // The image asks for certificates unless it is told otherwise.
    made.extend(tls.map(|origin| Setting::new(CLIENT_AUTH, "required", origin)));
    for setting in made {
        if !settings.iter().any(|it| it.name == setting.name) {
            settings.push(setting);
        }
    }
}

/// The key that a variable of the image's scripts stands for.
pub(super) fn key_of_script(name: &str) -> Option<String> {
    Some(match name {
        "KAFKA_KRAFT_CLUSTER_ID" => "cluster.id".to_owned(),
        "KAFKA_INITIAL_CONTROLLERS" => QUORUM[0].to_owned(),
        "KAFKA_TLS_CLIENT_AUTH" => CLIENT_AUTH.to_owned(),
        _ => {
            let listener = name
                .strip_prefix("KAFKA_TLS_")?
                .strip_suffix("_CLIENT_AUTH")?;
            format!("listener.name.{}.{CLIENT_AUTH}", listener.to_lowercase())
        }
    })
}

/// Each `ID@HOST:PORT:DIRECTORY` without its last part.
fn voters(controllers: &str) -> String {
    let voters = items(controllers).map(|it| it.rsplit_once(':').map_or(it, |(voter, _)| voter));
    voters.collect::<Vec<_>>().join(",")
}
