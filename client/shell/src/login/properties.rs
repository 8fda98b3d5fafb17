//! A file of client properties, with the names of Kafka's Java client or those of librdkafka.

use std::collections::BTreeMap;
use std::path::Path;

use chronik_client_core::BrokerAddress;
use chronik_model::IntoBTree;
use chronik_runtime::java::read_properties;

use super::read_file;

/// Keys and values. It has passwords, so it has no `Debug`. Keys that say nothing about the way in are passed over.
pub(super) struct Properties(pub(super) BTreeMap<String, String>);

/// librdkafka's keys for PEM in a file and in the value, and Kafka's key for the same PEM.
const PEM: [(&str, &str, &str); 3] = [
    (
        "ssl.ca.location",
        "ssl.ca.pem",
        "ssl.truststore.certificates",
    ),
    (
        "ssl.certificate.location",
        "ssl.certificate.pem",
        "ssl.keystore.certificate.chain",
    ),
    ("ssl.key.location", "ssl.key.pem", "ssl.keystore.key"),
];

/// Keys that name Java code. Kafka's own classes do what is built here.
const CLASSES: [&str; 4] = [
    "sasl.login.class",
    "sasl.login.callback.handler.class",
    "sasl.client.callback.handler.class",
    "sasl.oauthbearer.jwt.retriever.class",
];

/// Java's keys whose values the other side compares with its own: it must get the letters that Kafka's tools send. The other
/// keys are librdkafka's, or name and open files of this machine, so they may be UTF-8.
const LATIN_1: [&str; 4] = [
    "client.id",
    "sasl.jaas.config",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
];

impl Properties {
    /// Java's syntax and encoding. `warn` is told of each value that is UTF-8 and is not read so.
    pub(super) fn parse(bytes: &[u8], warn: &mut dyn FnMut(String)) -> Result<Self, String> {
        let mut entries = BTreeMap::new();
        for mut property in read_properties(bytes).map_err(|error| error.to_string())? {
            if !LATIN_1.contains(&property.key.as_str()) {
                property.value = property.as_utf8.take().unwrap_or(property.value);
            }
            property.warning().into_iter().for_each(&mut *warn);
            entries.insert(property.key, property.value);
        }
        let properties = Self(entries);
        if properties.get("config.providers").is_some() {
            return Err(
                "config.providers is not built for clients: write the values into the file"
                    .to_owned(),
            );
        }
        Ok(properties)
    }

    /// A value without the blanks around it; `None` if that leaves nothing.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        Some(self.0.get(key)?.trim()).filter(|value| !value.is_empty())
    }

    /// The value of the first of these keys that is set.
    pub(super) fn first(&self, keys: &[&str]) -> Option<&str> {
        keys.iter().find_map(|key| self.get(key))
    }

    /// The keys that begin with `prefix`, without it.
    pub(super) fn under(&self, prefix: &str) -> Self {
        let entries = self.0.iter();
        let own = entries
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())));
        Self(own.into_btree())
    }

    /// A key that is set and is about TLS or SASL.
    pub(super) fn first_of_security(&self) -> Option<&str> {
        let mut keys = self.0.keys().map(String::as_str);
        keys.find(|key| {
            (key.starts_with("ssl.") || key.starts_with("sasl.")) && self.get(key).is_some()
        })
    }

    pub(super) fn client_id(&self) -> Result<Option<&str>, String> {
        match self.get("client.id") {
            Some(id) if i16::try_from(id.len()).is_err() => Err("client.id is too long".to_owned()),
            id => Ok(id),
        }
    }

    /// Fails unless `bootstrap.servers` has all these addresses.
    pub(super) fn check_servers(&self, addresses: &[String]) -> Result<(), String> {
        // Kafka's clients pass over a protocol in front of an address.
        let parse = |text: &str| {
            text.rsplit("://")
                .next()?
                .trim()
                .parse::<BrokerAddress>()
                .ok()
        };
        let named = self.get("bootstrap.servers").unwrap_or_default().split(',');
        let named: Vec<_> = named.filter_map(parse).collect();
        let is_named = |address: &&String| address.parse().is_ok_and(|it| named.contains(&it));
        addresses.iter().find(|it| !is_named(it)).map_or(Ok(()), |address| {
            Err(format!("its credentials are only for the addresses in its bootstrap.servers: add {address} there"))
        })
    }

    pub(super) fn check_classes(&self) -> Result<(), String> {
        let is_foreign = |class: &str| !class.starts_with("org.apache.kafka.common.security.");
        let foreign = CLASSES
            .iter()
            .find(|key| self.get(key).is_some_and(is_foreign));
        foreign.map_or(Ok(()), |key| {
            Err(format!(
                "{key} names Java code, which can not run here: remove it"
            ))
        })
    }

    /// All keys, with those of librdkafka for TLS translated to Kafka's.
    pub(super) fn for_tls(&self) -> Result<BTreeMap<String, String>, String> {
        let verifies = self.get("enable.ssl.certificate.verification");
        if verifies.is_some_and(|it| it.eq_ignore_ascii_case("false")) {
            return Err("enable.ssl.certificate.verification=false is not built: name the broker's certificate or its issuer in ssl.ca.location".to_owned());
        }
        if self.get("ssl.crl.location").is_some() {
            return Err("ssl.crl.location is not built: remove it".to_owned());
        }
        let mut keys = self.0.clone();
        for (location, text, kafkas) in PEM {
            let pem = match self.get(location) {
                // librdkafka's word for the certificates of the system.
                None | Some("probe") => self.get(text).map(str::to_owned),
                Some(path) => Some(
                    read_pem(Path::new(path))
                        .map_err(|why| format!("{location}: can not read {path}: {why}"))?,
                ),
            };
            if let Some(pem) = pem
                && keys.insert(kafkas.to_owned(), pem).is_some()
            {
                return Err(format!(
                    "{kafkas} and librdkafka's {location} or {text} are both set: remove one"
                ));
            }
        }
        Ok(keys)
    }
}

/// The text of a file, or that of all files of a directory.
pub(super) fn read_pem(path: &Path) -> Result<String, String> {
    let text = |path: &Path| Ok(String::from_utf8_lossy(&read_file(path)?).into_owned());
    if !path.is_dir() {
        return text(path);
    }
    let entries = std::fs::read_dir(path).map_err(|error| error.to_string())?;
    let files = entries
        .flatten()
        .map(|it| it.path())
        .filter(|it| it.is_file());
    let texts: Result<Vec<String>, String> = files.map(|file| text(&file)).collect();
    Ok(texts?.join("\n"))
}
