//! The keys of a subscription to client metrics (KIP-714).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::key::{ANY, config_keys};
use super::validate::{canonical, list_items};
use super::{ConfigKey, ConfigSource, DescribedConfig, DescribedSynonym, validate};
use crate::{ErrorCode, Pattern};

/// Which metrics which clients push, and how often.
#[derive(Debug)]
pub struct Subscription {
    /// Prefixes of metric names, or `*` for all.
    pub metrics: Vec<String>,
    /// Time between two pushes, in ms.
    pub interval_ms: i32,
    /// A client must match all of these.
    pub selectors: BTreeMap<Selector, Pattern>,
}

/// What a subscription can ask of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// The id of the instance, in URL-safe base64.
    InstanceId,
    /// Its `client.id`.
    ClientId,
    /// The name of its library.
    SoftwareName,
    /// The version of that library.
    SoftwareVersion,
    /// Its IP address.
    SourceAddress,
    /// Its TCP port.
    SourcePort,
}

impl Subscription {
    /// The interval without a setting, in ms. No client gets a longer one.
    pub const DEFAULT_INTERVAL_MS: i32 = 300_000;

    /// Reads the settings of one subscription.
    ///
    /// # Errors
    /// Kafka's code for the first mistake, and a sentence about it.
    pub fn parse(settings: &BTreeMap<String, String>) -> Result<Self, (ErrorCode, String)> {
        let invalid = |message| (ErrorCode::InvalidConfig, message);
        for (name, value) in settings {
            let key = subscription_key(name).ok_or_else(|| {
                let message = format!("{name} is none of metrics, interval.ms and match");
                (ErrorCode::InvalidRequest, message)
            })?;
            validate(key, value).map_err(|error| invalid(error.to_string()))?;
        }
        let list = |name: &str| {
            let value = settings.get(name).map_or("", String::as_str);
            let items: Vec<&str> = list_items(value).collect();
            if items.contains(&"") {
                return Err(invalid(format!("{name} has an empty item")));
            }
            Ok(items)
        };
        let (metrics, selectors) = (list("metrics")?, list("match")?);
        let set = settings.get("interval.ms");
        let interval_ms = set.and_then(|it| it.trim().parse().ok());
        let interval_ms = interval_ms.unwrap_or(Self::DEFAULT_INTERVAL_MS);
        if !(100..=3_600_000).contains(&interval_ms) {
            let message = format!("interval.ms is {interval_ms}, and must be 100 to 3600000");
            return Err((ErrorCode::InvalidRequest, message));
        }
        let selectors = selectors.into_iter().map(|item| {
            selector(item).map_err(|why| invalid(format!("match can not have {item}: {why}")))
        });
        Ok(Self {
            metrics: metrics.into_iter().map(str::to_owned).collect(),
            interval_ms,
            selectors: selectors.collect::<Result<_, _>>()?,
        })
    }
}

/// The key of a subscription with this name.
#[must_use]
pub fn subscription_key(name: &str) -> Option<&'static ConfigKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// All keys of a subscription in alphabetical order.
#[must_use]
pub fn describe_subscription(settings: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
    let describe = |key: &'static ConfigKey| {
        let set = settings.get(key.name).map(String::as_str);
        let value = set.or(key.default);
        let value = value.map(|it| canonical(key.kind, it).into_owned());
        let own = set.map(|_| DescribedSynonym {
            name: key.name.to_owned(),
            value: value.clone(),
            source: ConfigSource::ClientMetrics,
        });
        DescribedConfig {
            name: Cow::Borrowed(key.name),
            key,
            value,
            source: own.as_ref().map_or(ConfigSource::Default, |it| it.source),
            read_only: false,
            sensitive: false,
            synonyms: own.into_iter().collect(),
        }
    };
    KEYS.iter().map(describe).collect()
}

/// One item of `match`.
fn selector(item: &str) -> Result<(Selector, Pattern), String> {
    let parts = item.split_once('=');
    let parts = parts.filter(|(_, pattern)| !pattern.is_empty() && !pattern.contains('='));
    let (name, pattern) = parts.ok_or("an item is NAME=PATTERN")?;
    let Some((_, selector)) = SELECTORS.iter().find(|(known, _)| *known == name.trim()) else {
        let known = SELECTORS.map(|(name, _)| name).join(", ");
        return Err(format!("the name is none of {known}"));
    };
    Ok((*selector, Pattern::new(pattern.trim())?))
}

const SELECTORS: [(&str, Selector); 6] = [
    ("client_instance_id", Selector::InstanceId),
    ("client_id", Selector::ClientId),
    ("client_software_name", Selector::SoftwareName),
    ("client_software_version", Selector::SoftwareVersion),
    ("client_source_address", Selector::SourceAddress),
    ("client_source_port", Selector::SourcePort),
];

config_keys! { KEYS:
    "interval.ms" Int ["300000"] ANY, PerTopic Honoured
        "Milliseconds between two pushes of a client, from 100 to 3600000.";
    "match" List [""] ANY, PerTopic Honoured
        "Which clients push, as items such as client_id=shop-.*; without any, all clients.";
    "metrics" List [""] ANY, PerTopic Honoured
        "Prefixes of the names of the metrics that clients push, or * for all.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_have_the_codes_of_kafka() {
        let check = |key: &str, value: &str, expected: ErrorCode| {
            let settings = BTreeMap::from([(key.to_owned(), value.to_owned())]);
            let code = Subscription::parse(&settings).map_or_else(|it| it.0, |_| ErrorCode::None);
            assert_eq!(code, expected, "{key}={value}");
        };
        check("interval.ms", "100", ErrorCode::None);
        check("interval.ms", "99", ErrorCode::InvalidRequest);
        check("interval.ms", "3600001", ErrorCode::InvalidRequest);
        check("interval.ms", "soon", ErrorCode::InvalidConfig);
        check("metrics", "", ErrorCode::None);
        check("metrics", "a,,b", ErrorCode::InvalidConfig);
        check(
            "match",
            "client_id = a.*, client_source_port=1",
            ErrorCode::None,
        );
        check("match", "client_id", ErrorCode::InvalidConfig);
        check("match", "client_id=a=b", ErrorCode::InvalidConfig);
        check("match", "client_id=(", ErrorCode::InvalidConfig);
        check("match", "user=anna", ErrorCode::InvalidConfig);
        check("matches", "", ErrorCode::InvalidRequest);
    }
}
