//! A registry with an address of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chronik_client::RegistryLogin;
use chronik_protocol::own::registry::Call;
use chronik_security::sasl::Secret;
use chronik_tls::{Http, HttpRequest, KeptHttp, system_roots, without_password};

const MEDIA_TYPE: &[u8] = b"application/vnd.schemaregistry.v1+json";
/// A list of 100,000 subjects fits.
const MAX_ANSWER_BYTES: u64 = 32 << 20;

/// The servers of one registry.
#[derive(Debug)]
pub struct Outside {
    servers: Vec<Server>,
    /// The one that is asked first. It changes when that one fails.
    first: AtomicUsize,
}

#[derive(Debug)]
struct Server {
    /// As messages show it.
    url: String,
    http: KeptHttp,
    authorization: Option<Secret>,
}

impl Outside {
    /// The registry that `registry.url` names in the settings of a node, if it does. Nothing is sent yet.
    ///
    /// # Errors
    /// What to change. It quotes no password.
    pub fn of_node(
        settings: &BTreeMap<String, String>,
        timeout: Duration,
    ) -> Result<Option<Self>, String> {
        let urls = settings
            .get("registry.url")
            .filter(|it| !it.trim().is_empty());
        let open = |urls: &String| Self::new(urls, &RegistryLogin::of_node(settings)?, timeout);
        urls.map(open).transpose()
    }

    pub(super) fn new(
        urls: &str,
        login: &RegistryLogin,
        timeout: Duration,
    ) -> Result<Self, String> {
        let server = |url: &str| {
            if !url.starts_with("http://") && !url.starts_with("https://") {
                return Err(
                    "the address of a schema registry begins with http:// or https://".to_owned(),
                );
            }
            let http =
                Http::to(url, || Ok(system_roots())).and_then(|it| it.kept(login.tls(), timeout));
            Ok(Server {
                url: without_password(url),
                http: http.map_err(|why| format!("the address of the schema registry: {why}"))?,
                authorization: login.authorization(url),
            })
        };
        Ok(Self {
            servers: urls
                .split(',')
                .map(str::trim)
                .map(server)
                .collect::<Result<_, String>>()?,
            first: AtomicUsize::new(0),
        })
    }

    /// Status and body from the first server that answers.
    ///
    /// # Errors
    /// Why each has failed, with its address and without its password.
    pub fn send(&self, call: &Call) -> Result<(u16, Bytes), String> {
        let (first, count) = (self.first.load(Ordering::Relaxed), self.servers.len());
        let mut failures = Vec::new();
        for (index, server) in self
            .servers
            .iter()
            .enumerate()
            .cycle()
            .skip(first)
            .take(count)
        {
            let mut headers = vec![("Accept", MEDIA_TYPE), ("Content-Type", MEDIA_TYPE)];
            headers.extend(
                server
                    .authorization
                    .as_ref()
                    .map(|it| ("Authorization", it.expose())),
            );
            let request = HttpRequest {
                method: &call.method,
                path: &call.path,
                headers: &headers,
                body: &call.body,
            };
            match server.http.send(request, MAX_ANSWER_BYTES) {
                Ok((status, body)) => {
                    let next = if status == 503 {
                        (index + 1) % count
                    } else {
                        index
                    };
                    self.first.store(next, Ordering::Relaxed);
                    return Ok((status, body.into()));
                }
                Err(why) => failures.push(format!("{}: {why}", server.url)),
            }
        }
        Err(failures.join("; "))
    }
}
