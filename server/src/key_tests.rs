//! The marks of the key tables beside the code that reads the values: a key is honoured where another value leads to
//! other settings, or where code asks for it by name, and not elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use chronik_model::config::{
    BrokerConfig, ConfigKey, Effect, Layers, TopicConfig, TopicTiering, broker_keys, process_keys,
    topic_keys, validate,
};
use chronik_model::table::TableState;

use crate::manual::{PRODUCT, SERVER_CRATES, repository};

/// Values of every kind, of which some are valid for any key, and one is not its default.
const VALUES: &[&str] = &[
    "true",
    "false",
    "0",
    "1",
    "2",
    "3",
    "7",
    "100",
    "5000",
    "700000",
    "200000000",
    "0.25",
    "gzip",
    "compact",
    "LogAppendTime",
    "disabled",
    "SSL",
    "broker",
    "range",
    "*",
    "other",
    "payload",
    "text",
    "upsert",
    "RecordNameStrategy",
    "a=10.0.0.0/8",
];

#[test]
fn keys_are_marked_as_honoured_where_something_reads_them() {
    let named = names_in_code();
    let mut wrong = Vec::new();
    for key in broker_keys().chain(process_keys()) {
        let read = named.contains(key.name) || changes_settings(key, true);
        if read != (key.effect == Effect::Honoured) {
            wrong.push(key.name);
        }
    }
    for key in topic_keys() {
        let read = TableState::KEYS.contains(&key.name) || changes_settings(key, false);
        if read != (key.effect == Effect::Honoured) {
            wrong.push(key.name);
        }
    }
    assert!(wrong.is_empty(), "other marks are true of {wrong:?}");
}

/// What no machine reads is no setting: else the test above would take its key for honoured.
#[test]
fn every_setting_is_read_by_some_machine() {
    let config = Path::new("core/model/src/config");
    let mut readers = String::new();
    for directory in PRODUCT {
        readers.extend(sources(
            &repository().join(directory),
            &repository().join(config),
        ));
    }
    for file in ["broker_config.rs", "topic_config.rs"] {
        let settings = code_of(&repository().join(config).join(file));
        let fields = settings.lines().filter_map(|line| {
            let (field, _type) = line.strip_prefix("    pub ")?.split_once(": ")?;
            (!field.contains(' ')).then_some(field)
        });
        for field in fields {
            let reading = format!(".{field}");
            let read = readers.split(&reading).skip(1);
            let mut read = read.map(|rest| rest.chars().next());
            let is_whole =
                |next: Option<char>| next.is_none_or(|next| !next.is_alphanumeric() && next != '_');
            assert!(read.any(is_whole), "nothing reads {field}");
        }
    }
}

/// Whether some other value of the key changes what the machines are told.
fn changes_settings(key: &ConfigKey, of_broker: bool) -> bool {
    let settings = |values: BTreeMap<String, String>| {
        // Some keys count for tiered topics only.
        let mut topic = BTreeMap::from([(TopicTiering::KEY.to_owned(), "true".to_owned())]);
        let mut broker = BTreeMap::new();
        if of_broker { &mut broker } else { &mut topic }.extend(values);
        let layers = Layers::of_static(&broker);
        (
            BrokerConfig::resolve(&layers),
            TopicConfig::resolve(&topic, &layers),
        )
    };
    let unset = settings(BTreeMap::new());
    let valid = VALUES.iter().filter(|value| validate(key, value).is_ok());
    let mut set =
        valid.map(|value| settings(BTreeMap::from([(key.name.to_owned(), (*value).to_owned())])));
    set.any(|set| set != unset)
}

/// Every text in the code of the server, and the bounds that groups are held to.
fn names_in_code() -> BTreeSet<String> {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/manual");
    let crates = SERVER_CRATES.map(|(_, it)| repository().join(it).join("src"));
    let mut own: String = crates.iter().flat_map(|it| sources(it, &manual)).collect();
    // Cordons and throttles of all brokers are read from the metadata.
    for file in [
        "core/controller/src/image.rs",
        "core/frontend/src/api/tokens.rs",
        "core/controller/src/config_validator.rs",
        "core/model/src/config/zookeeper.rs",
        "core/model/src/tier/attach.rs",
        "core/model/src/usage.rs",
        "core/shard/src/throttle.rs",
        "features/schemas/client/src/outside.rs",
        "features/table/client/src/rest.rs",
        "features/table/client/src/warehouse.rs",
        "system/tls/src/settings.rs",
    ] {
        own += &code_of(&repository().join(file));
    }
    let bounds = code_of(&repository().join("core/model/src/config/group_keys.rs"));
    let rows = bounds.split(";\n");
    let rows = rows.filter(|row| !row.contains("PerTopic AcceptedNoEffect"));
    let texts = rows.flat_map(|row| row.split('"'));
    let bounds = texts.filter(|text| text.starts_with("group."));
    // The keys for an outside registry are those of a client, behind a prefix.
    let client = [
        "client/shell/src/login/registry.rs",
        "system/tls/src/settings.rs",
    ];
    let client = client.map(|it| code_of(&repository().join(it)));
    let prefixed = client.iter().flat_map(|it| it.split('"'));
    let named = own.split('"').chain(bounds).map(str::to_owned);
    (named.chain(prefixed.map(|it| format!("registry.{it}")))).collect()
}

/// The code of all files below a directory, but for those in `except`.
fn sources(directory: &Path, except: &Path) -> std::vec::IntoIter<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path == except || name.ends_with("tests") || name.ends_with("tests.rs") {
            continue;
        }
        if path.is_dir() {
            found.extend(sources(&path, except));
        } else if name.ends_with(".rs") {
            found.push(code_of(&path));
        }
    }
    found.into_iter()
}

/// A file without its tests.
fn code_of(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    let (code, _tests) = text.split_once("#[cfg(test)]").unwrap_or((&text, ""));
    code.to_owned()
}
