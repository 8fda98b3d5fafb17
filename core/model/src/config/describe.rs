//! Values with their sources, as DescribeConfigs reports them (KIP-226).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::IntoBTree;

use super::broker_keys::broker_key_or_other;
use super::layers::lookup;
use super::topic_config::effective;
use super::validate::canonical;
use super::{
    ConfigKey, ConfigSource, Layers, broker_key, broker_keys, group_keys, process_key,
    process_keys, topic_keys,
};

/// One key with its effective value.
#[derive(Debug, Clone, PartialEq)]
pub struct DescribedConfig {
    /// Name; differs from that of the key where it has a listener prefix.
    pub name: Cow<'static, str>,
    /// The key: type, documentation, effect.
    pub key: &'static ConfigKey,
    /// Effective value; `None` when null or sensitive.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Only a restart changes it.
    pub read_only: bool,
    /// The value is hidden.
    pub sensitive: bool,
    /// All settings that count for the key, the winning one first.
    pub synonyms: Vec<DescribedSynonym>,
}

/// One setting that counts for a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedSynonym {
    /// Name of the setting.
    pub name: String,
    /// Its value in its own unit; `None` when sensitive.
    pub value: Option<String>,
    /// Where it was set.
    pub source: ConfigSource,
}

/// All keys of a topic in alphabetical order; internal ones where they are set.
#[must_use]
pub fn describe_topic(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> Vec<DescribedConfig> {
    topic_keys()
        .filter(|key| !key.internal || overrides.contains_key(key.name))
        .map(|key| described_key(key, (overrides, ConfigSource::Topic), layers))
        .collect()
}

/// The same for the answer to CreateTopics. There Kafka names the source of each value, where [`describe_topic`] passes
/// over a setting in another unit.
#[must_use]
pub fn describe_new_topic(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> Vec<DescribedConfig> {
    let mut all = describe_topic(overrides, layers);
    for one in &mut all {
        if one.source == ConfigSource::Default {
            let synonyms = one.key.synonyms.iter();
            let is_set = |map| synonyms.clone().any(|it| lookup(map, it.name).is_some());
            let mut sources = layers.sources().into_iter();
            let winner = sources.find(|(map, _source)| is_set(*map));
            one.source = winner.map_or(ConfigSource::Default, |(_map, source)| source);
        }
    }
    all
}

/// All keys of a group in alphabetical order.
#[must_use]
pub fn describe_group(
    overrides: &BTreeMap<String, String>,
    layers: &Layers<'_>,
) -> Vec<DescribedConfig> {
    let keys = group_keys().filter(|key| !key.internal || overrides.contains_key(key.name));
    keys.map(|key| described_key(key, (overrides, ConfigSource::Group), layers))
        .collect()
}

/// All keys of a broker and of its process, and whatever else is set, in alphabetical order.
#[must_use]
pub fn describe_broker(layers: &Layers<'_>) -> Vec<DescribedConfig> {
    // An older version may have stored a live value for a key of the process. It does nothing, and is shown as that of an unknown key.
    let is_of_start = |key: &&ConfigKey| !layers.is_live(key.name);
    let plain = broker_keys()
        .filter(|key| !key.internal || layers.get(key.name).is_some())
        .chain(process_keys().filter(is_of_start))
        .map(|key| (Cow::Borrowed(key.name), key));
    let set = layers.sources().into_iter().flat_map(|(map, _)| map.keys());
    let prefixed: BTreeSet<&String> = set.into_btree();
    let prefixed = prefixed.into_iter().filter_map(|name| {
        let of_process = process_key(name).filter(is_of_start);
        let key = of_process.unwrap_or_else(|| broker_key_or_other(name));
        (key.name != name).then(|| (Cow::Owned(name.clone()), key))
    });
    let mut all: Vec<DescribedConfig> = plain
        .chain(prefixed)
        .map(|(name, key)| described_broker_key(name, key, layers))
        .collect();
    all.sort_by(|left, right| left.name.cmp(&right.name));
    all
}

/// The values set for all brokers while they run: the answer for the broker without a name.
#[must_use]
pub fn describe_cluster_default(
    dynamic_default: &BTreeMap<String, String>,
) -> Vec<DescribedConfig> {
    let none = BTreeMap::new();
    let layers = Layers {
        dynamic_broker: &none,
        dynamic_default,
        static_broker: &none,
    };
    let described = dynamic_default.keys().map(|name| {
        let key = broker_key_or_other(name);
        let mut one = described_broker_key(Cow::Owned(name.clone()), key, &layers);
        one.synonyms
            .retain(|synonym| synonym.source == ConfigSource::DynamicDefault);
        one
    });
    described.collect()
}

/// A key of something that has overrides of its own.
fn described_key(
    key: &'static ConfigKey,
    (overrides, source): (&BTreeMap<String, String>, ConfigSource),
    layers: &Layers<'_>,
) -> DescribedConfig {
    let value = shown(key, &effective(key, overrides, layers));
    let own = overrides.contains_key(key.name).then(|| DescribedSynonym {
        name: key.name.to_owned(),
        value: value.clone(),
        source,
    });
    let chain: Vec<&str> = key.synonyms.iter().map(|synonym| synonym.name).collect();
    let start = key.synonym().unwrap_or_default();
    let inherited = broker_synonyms(&chain, key, layers).into_iter();
    // As in Kafka, `retention.ms` does not list the `log.retention.hours` of a file until `log.retention.ms` is set.
    let inherited = inherited.skip_while(|it| it.name != start && !it.source.is_live());
    let synonyms = own.into_iter().chain(inherited).collect();
    described(Cow::Borrowed(key.name), key, value, synonyms)
}

fn described_broker_key(
    name: Cow<'static, str>,
    key: &'static ConfigKey,
    layers: &Layers<'_>,
) -> DescribedConfig {
    let value = match layers.get(&name) {
        Some((value, _source)) => Some(value),
        // A prefixed name without a value of its own is not described at all.
        None => key.default,
    };
    let value = value.and_then(|value| shown(key, value));
    let own = [&*name];
    let prefixed = [&*name, key.name];
    let family: Vec<&str> = key.synonyms.iter().map(|synonym| synonym.name).collect();
    let chain = match (name == key.name, family.is_empty()) {
        (false, _) => &prefixed[..],
        (true, true) => &own[..],
        (true, false) => &family[..],
    };
    let synonyms = broker_synonyms(chain, key, layers).into_iter();
    let synonyms = synonyms.skip_while(|it| it.name != name).collect();
    described(name, key, value, synonyms)
}

fn described(
    name: Cow<'static, str>,
    key: &'static ConfigKey,
    value: Option<String>,
    synonyms: Vec<DescribedSynonym>,
) -> DescribedConfig {
    DescribedConfig {
        name,
        key,
        value,
        source: synonyms
            .first()
            .map_or(ConfigSource::Default, |winner| winner.source),
        read_only: key.read_only(),
        sensitive: key.sensitive(),
        synonyms,
    }
}

/// The settings of a chain of broker keys, source by source.
fn broker_synonyms(chain: &[&str], key: &ConfigKey, layers: &Layers<'_>) -> Vec<DescribedSynonym> {
    let synonym = |name: &str, value: &str, source| DescribedSynonym {
        name: name.to_owned(),
        value: (!key.sensitive()).then(|| value.to_owned()),
        source,
    };
    let mut all = Vec::new();
    for (map, source) in layers.sources() {
        let set = chain
            .iter()
            .filter_map(|name| Some(synonym(name, lookup(map, name)?, source)));
        all.extend(set);
    }
    all.extend(chain.iter().filter_map(|name| {
        let known = broker_key(name).or_else(|| process_key(name));
        let default = known.filter(|key| key.name == *name)?.default?;
        Some(synonym(name, default, ConfigSource::Default))
    }));
    all
}

fn shown(key: &ConfigKey, value: &str) -> Option<String> {
    (!key.sensitive()).then(|| canonical(key.kind, value).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    /// `name=value source [synonyms]`, the form of kafka-configs.
    fn line(all: &[DescribedConfig], name: &str) -> String {
        let one = all.iter().find(|one| one.name == name).unwrap();
        let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
        let synonyms: Vec<String> = one
            .synonyms
            .iter()
            .map(|each| format!("{:?}:{}={}", each.source, each.name, text(&each.value)))
            .collect();
        format!(
            "{} {:?} [{}]",
            text(&one.value),
            one.source,
            synonyms.join(", ")
        )
    }

    #[test]
    fn topics_show_every_source_in_order() {
        let dynamic = map(&[("log.retention.ms", "2"), ("log.segment.bytes", "4096")]);
        let default = map(&[("log.retention.ms", "3")]);
        let file = map(&[("log.retention.hours", "4"), ("log.roll.hours", "1")]);
        let layers = Layers {
            dynamic_broker: &dynamic,
            dynamic_default: &default,
            static_broker: &file,
        };
        let all = describe_topic(&map(&[("retention.ms", " 1 ")]), &layers);
        let check = |name: &str, expected: &str| assert_eq!(line(&all, name), expected, "{name}");
        check(
            "retention.ms",
            "1 Topic [Topic:retention.ms=1, DynamicBroker:log.retention.ms=2, \
             DynamicDefault:log.retention.ms=3, Static:log.retention.hours=4, \
             Default:log.retention.hours=168]",
        );
        check(
            "segment.bytes",
            "4096 DynamicBroker [DynamicBroker:log.segment.bytes=4096, \
             Default:log.segment.bytes=1073741824]",
        );
        check("segment.ms", "3600000 Default []");
        let new = describe_new_topic(&BTreeMap::new(), &layers);
        for (name, expected) in [
            ("segment.ms", "3600000 Static []"),
            ("remote.storage.enable", "false Default []"),
        ] {
            assert_eq!(line(&new, name), expected, "{name}");
        }
        check(
            "flush.messages",
            "1 Default [Default:log.flush.interval.messages=1]",
        );
        check("remote.storage.enable", "false Default []");
    }

    #[test]
    fn brokers_show_every_source_in_order_and_no_secrets() {
        let dynamic = map(&[("listener.name.tls.ssl.key.password", "secret")]);
        let default = map(&[("log.retention.ms", "3")]);
        let file = map(&[
            ("broker.id", "7"),
            ("log.retention.hours", "4"),
            ("ssl.key.password", "hidden"),
            ("zookeeper.connect", "zk:2181"),
            ("no.such.key", "1"),
        ]);
        let layers = Layers {
            dynamic_broker: &dynamic,
            dynamic_default: &default,
            static_broker: &file,
        };
        let all = describe_broker(&layers);
        let check = |name: &str, expected: &str| assert_eq!(line(&all, name), expected, "{name}");
        check("node.id", "7 Static [Static:node.id=7, Default:node.id=-1]");
        check(
            "log.retention.ms",
            "3 DynamicDefault [DynamicDefault:log.retention.ms=3, Static:log.retention.hours=4, \
             Default:log.retention.hours=168]",
        );
        check(
            "log.retention.hours",
            "4 Static [Static:log.retention.hours=4, Default:log.retention.hours=168]",
        );
        check("log.retention.minutes", "null Default []");
        check(
            "ssl.key.password",
            "null Static [Static:ssl.key.password=null]",
        );
        check(
            "listener.name.tls.ssl.key.password",
            "null DynamicBroker [DynamicBroker:listener.name.tls.ssl.key.password=null, \
             Static:ssl.key.password=null]",
        );
        check(
            "zookeeper.connect",
            "null Static [Static:zookeeper.connect=null]",
        );
        check("no.such.key", "null Static [Static:no.such.key=null]");
        assert!(all.is_sorted_by(|left, right| left.name < right.name));
        let read_only = |name: &str| all.iter().find(|one| one.name == name).unwrap().read_only;
        assert!(read_only("node.id") && !read_only("log.retention.ms"));
    }

    #[test]
    fn brokers_show_what_their_process_was_started_with() {
        const URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
        let live = map(&[("console.enable", "false")]);
        let file = map(&[("log.level", "warn"), (URLS, "https://a:secret@b")]);
        let all = describe_broker(&Layers {
            dynamic_default: &live,
            ..Layers::of_static(&file)
        });
        let check = |name: &str, expected: &str| assert_eq!(line(&all, name), expected, "{name}");
        check(
            "log.level",
            "warn Static [Static:log.level=warn, Default:log.level=info]",
        );
        check("log.format", "auto Default [Default:log.format=auto]");
        check(URLS, &format!("null Static [Static:{URLS}=null]"));
        assert!(line(&all, "console.enable").starts_with("null DynamicDefault"));
        assert!(all.is_sorted_by(|left, right| left.name < right.name));
    }

    #[test]
    fn the_cluster_default_shows_only_what_is_set() {
        let all = describe_cluster_default(&map(&[("log.retention.ms", "3")]));
        assert_eq!(all.len(), 1);
        let expected = "3 DynamicDefault [DynamicDefault:log.retention.ms=3]";
        assert_eq!(line(&all, "log.retention.ms"), expected);
    }
}
