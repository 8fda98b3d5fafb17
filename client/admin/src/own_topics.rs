//! The topics that a cluster keeps for itself. Brokers let a client delete or expire those whose names begin with two underscores,
//! as Kafka does. The commands and the console do so only for somebody who says that it is meant.

use chronik_client::{Client, ClientError, ClientResult};
use chronik_model::TopicName;
use chronik_protocol::own::registry::DEFAULT_TOPIC;

use super::configs::{self, Alteration, ConfigResource};

/// The keys by which a topic's records expire.
const EXPIRY_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// The topic of the schema registry. It has the usual name if no broker tells another.
pub fn registry_topic(client: &mut Client) -> String {
    let (nodes, keys) = (
        client.nodes().unwrap_or_default(),
        ["registry.topic".to_owned()],
    );
    let ask = |node| configs::entries(client, &ConfigResource::Broker(node), &keys).ok();
    let entries = nodes.into_iter().find_map(ask).into_iter().flatten();
    let name = entries
        .filter(|it| keys.contains(&it.key))
        .find_map(|it| it.value);
    name.as_deref().unwrap_or(DEFAULT_TOPIC).trim().to_owned()
}

/// Refuses the deletion of such a topic.
///
/// # Errors
/// [`ClientError::Usage`], which names the flag.
pub fn check_deletion(name: &TopicName) -> ClientResult<()> {
    check(
        name,
        &format!("To delete it all the same, run: topic delete --internal {name}"),
    )
}

/// Refuses to add partitions to such a topic, or to delete its records. That breaks the registry's topic too.
///
/// # Errors
/// [`ClientError::Usage`], which names the flag.
pub fn check_change(name: &TopicName) -> ClientResult<()> {
    let remedy = "To change it all the same, add --internal";
    if name.as_str() == DEFAULT_TOPIC {
        return Err(ClientError::Usage(format!(
            "{name} holds the schemas of the registry. Nothing was changed. {remedy}"
        )));
    }
    check(name, remedy)
}

/// Refuses a change after which the records of such a topic may expire. A default may be any value.
///
/// # Errors
/// [`ClientError::Usage`], which names the flag.
pub fn check_expiry(alteration: &Alteration) -> ClientResult<()> {
    let may_expire = |(key, value): &&(String, Option<String>)| {
        let keeps_all = matches!(value.as_deref().map(str::trim), Some("compact" | "-1"));
        EXPIRY_KEYS.contains(&key.as_str()) && !keeps_all
    };
    match (
        &alteration.resource,
        alteration.values.iter().find(may_expire),
    ) {
        (ConfigResource::Topic(name), Some((key, _))) => check(
            name,
            &format!("To change its {key} all the same, run the config command with --internal"),
        ),
        _ => Ok(()),
    }
}

fn check(name: &TopicName, remedy: &str) -> ClientResult<()> {
    if !name.as_str().starts_with("__") {
        return Ok(());
    }
    Err(ClientError::Usage(format!(
        "{name} is an internal topic, and the cluster may lose its groups or transactions with it. Nothing was changed. {remedy}"
    )))
}
