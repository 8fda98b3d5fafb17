//! What topics inherit from a broker, before and after a change of its settings.

use std::collections::BTreeMap;

use chronik_client::Client;
use chronik_model::IntoBTree;
use chronik_model::config::{Layers, describe_topic};
use chronik_status::config::DryRun;

use crate::configs::{self, Alteration, ConfigResource};

type Values = BTreeMap<String, String>;

/// By the keys of topics. Either is empty if the broker does not tell enough for it.
pub(super) fn before_and_after(
    client: &mut Client,
    alteration: &Alteration,
    plan: &DryRun,
) -> [Values; 2] {
    let (node, layer) = match alteration.resource {
        ConfigResource::Broker(node) => (Some(node), OWN),
        ConfigResource::BrokerDefault
        | ConfigResource::Topic(_)
        | ConfigResource::BrokerLogger(_)
        | ConfigResource::Group(_)
        | ConfigResource::Subscription(_)
        | ConfigResource::Team(_) => {
            let nodes = client.nodes().unwrap_or_default();
            // That one has just answered.
            let known = nodes.iter().find(|it| it.0 == plan.broker);
            (known.or_else(|| nodes.first()).copied(), SHARED)
        }
    };
    let Some(entries) = node.and_then(|it| configs::of_broker(client, it).ok()) else {
        return Default::default();
    };
    let mut layers: [Values; 3] = Default::default();
    for entry in entries {
        let source = SOURCES.iter().position(|it| *it == entry.kafka_source());
        // What one broker has for itself says nothing of the others.
        if let (Some(source), Some(value)) = (source.filter(|it| *it >= layer), entry.value) {
            layers[source].insert(entry.key, value);
        }
    }
    let before = inherited(&layers);
    for (key, value) in &alteration.values {
        layers[layer].remove(key);
        if let Some(value) = value {
            layers[layer].insert(key.clone(), value.clone());
            continue;
        }
        // Only a broker that says when a change counts also says which value the deleted one has hidden.
        let Some(change) = plan
            .keys
            .iter()
            .find(|it| it.key == *key && it.counts.is_some())
        else {
            return [before, Values::new()];
        };
        layers[FILE].extend(change.new.clone().map(|it| (key.clone(), it)));
    }
    [before, inherited(&layers)]
}

fn inherited([dynamic_broker, dynamic_default, static_broker]: &[Values; 3]) -> Values {
    let layers = Layers {
        dynamic_broker,
        dynamic_default,
        static_broker,
    };
    let described = describe_topic(&Values::new(), &layers).into_iter();
    (described.filter_map(|it| Some((it.name.into_owned(), it.value?)))).into_btree()
}

/// The strongest first.
const SOURCES: [&str; 3] = [
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
];
const OWN: usize = 0;
const SHARED: usize = 1;
const FILE: usize = 2;
