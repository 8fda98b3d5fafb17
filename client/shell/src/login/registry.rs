//! How a client gets into an outside schema registry, with the keys of Confluent's serializers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chronik_security::sasl::Secret;
use chronik_tls::client_config;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;

use super::properties::Properties;
use super::read_file;

/// The registry's keys in a file of client properties. Those for Kafka do not count: it is another server.
#[derive(Debug, Default)]
pub struct RegistryLogin {
    /// `schema.registry.url`. It may have a password.
    urls: Option<Secret>,
    /// The value of the header `Authorization`.
    authorization: Option<Secret>,
    /// Of `schema.registry.ssl.*`, if any is set.
    tls: Option<Arc<ClientConfig>>,
}

impl RegistryLogin {
    /// Reads the file, and the stores that it names.
    pub fn of_file(path: &Path) -> Result<Self, String> {
        Self::of(
            &Properties::parse(&read_file(path)?, &mut |_| {})?,
            "schema.registry.",
        )
    }

    /// The same keys in the settings of a node.
    pub fn of_node(settings: &BTreeMap<String, String>) -> Result<Self, String> {
        Self::of(&Properties(settings.clone()), "registry.")
    }

    fn of(all: &Properties, prefix: &str) -> Result<Self, String> {
        let own = all.under(prefix);
        // Confluent's clients take these with and without the prefix.
        let either = |key| own.get(key).or_else(|| all.get(key));
        let bearer = either("bearer.auth.token").map(|it| Secret::new(format!("Bearer {it}")));
        let sources = [
            (
                "basic.auth.credentials.source",
                ["USER_INFO", "URL"].as_slice(),
            ),
            ("bearer.auth.credentials.source", &["STATIC_TOKEN"]),
        ];
        for (key, built) in sources {
            if let Some(source) = either(key).filter(|it| !built.contains(it)) {
                return Err(format!(
                    "{key}={source} is not built: set basic.auth.user.info or bearer.auth.token, and remove it"
                ));
            }
        }
        let tls = own.first_of_security().map(|_| {
            let ssl = own.for_tls()?;
            let read = |path: &str| read_file(Path::new(path));
            client_config(&|key| ssl.get(key).cloned(), &read).map_err(|it| it.0)
        });
        Ok(Self {
            urls: own.get("url").map(Secret::new),
            authorization: either("basic.auth.user.info")
                .map(|it| basic(it.as_bytes()))
                .or(bearer),
            tls: tls
                .transpose()
                .map_err(|why| format!("the keys {prefix}ssl.*: {why}"))?,
        })
    }

    /// The addresses that the properties name, with commas between them.
    pub const fn urls(&self) -> Option<&Secret> {
        self.urls.as_ref()
    }

    /// The settings of TLS, unless they are the system's.
    pub fn tls(&self) -> Option<&ClientConfig> {
        self.tls.as_deref()
    }

    /// The header `Authorization` for `url`. A user in the address comes first.
    pub fn authorization(&self, url: &str) -> Option<Secret> {
        let host = url.split('/').nth(2).unwrap_or_default();
        match host.rsplit_once('@') {
            Some((user, _)) => Some(basic(&percent_decode_str(user).collect::<Vec<_>>())),
            None => self.authorization.clone(),
        }
    }
}

fn basic(user_and_password: &[u8]) -> Secret {
    Secret::new(format!(
        "Basic {}",
        BASE64_STANDARD.encode(user_and_password)
    ))
}
