//! A client of an outside Iceberg REST catalog, with a fixed token, OAuth's client credentials, or a cloud's keys.

use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::time::Duration;

use chronik_client::plain;
use chronik_objects::Store;
use chronik_registry_client::escaped;
use chronik_table::iceberg::{Metadata, NewTable, Update};
use chronik_table::{Catalog, TableError, TableResult, Version, table_name};
use chronik_tls::{Http, HttpRequest, KeptHttp, system_roots, without_password};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Warehouse;
use crate::warehouse::Settings;

const URL: &str = "chronik.table.catalog.url";
const TOKEN_URL: &str = "chronik.table.catalog.oauth2.server.uri";
const HEADERS: &str = "chronik.table.catalog.headers";
/// Only one of these may be set.
const LOGINS: [&str; 4] = [
    "chronik.table.catalog.token",
    "chronik.table.catalog.credential",
    "chronik.table.catalog.signing.name",
    "chronik.table.catalog.google.project",
];
/// Asks for the credentials of a table's bucket.
const DELEGATION: &str = "x-iceberg-access-delegation";
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_ANSWER_BYTES: u64 = 64 << 20;

/// The way to the catalog.
pub(crate) struct RestCatalog {
    url: String,
    http: KeptHttp,
    warehouse: Option<String>,
    prefix: Option<String>,
    /// Names are in small letters. An empty one is not sent.
    headers: Vec<(String, String)>,
    authentication: Authentication,
}

enum Authentication {
    None,
    Token(String),
    /// With the token endpoint, and the form that it is sent.
    OAuth(Box<KeptHttp>, String),
    /// With a store that has the keys, and the name of the service.
    Cloud(Box<dyn Store>, String),
}

/// One table in the catalog.
pub(crate) struct Entry<'a> {
    catalog: &'a RestCatalog,
    warehouse: &'a Warehouse,
    name: String,
    /// The path of the namespaces, which the catalog tells.
    namespaces: OnceCell<String>,
    /// Of OAuth. It serves until it is refused.
    token: RefCell<Option<String>>,
}

/// The answer to a load.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata_location: String,
    metadata: Metadata,
    #[serde(default)]
    config: Value,
    #[serde(default)]
    storage_credentials: Value,
}

/// A status and a body.
struct Answer(u16, Vec<u8>);

impl RestCatalog {
    /// The one that the settings name, if they do. `of_store` leads to a cloud's keys. Nothing is sent yet.
    pub(crate) fn open(
        settings: Settings<'_>,
        of_store: &chronik_objects::Settings,
    ) -> Result<Option<Self>, String> {
        let Some(url) = settings.get(URL).map(|it| it.trim_end_matches('/')) else {
            return Ok(None);
        };
        let project = settings.get(LOGINS[3]);
        let mut headers =
            Vec::from_iter(project.map(|it| ("x-goog-user-project".to_owned(), it.to_owned())));
        for header in settings.get(HEADERS).iter().flat_map(|it| it.split(',')) {
            let (name, value) = header
                .split_once(':')
                .ok_or_else(|| format!("{HEADERS} must be NAME:VALUE,NAME:VALUE"))?;
            headers.push((name.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
        Ok(Some(Self {
            url: url.to_owned(),
            http: connect(URL, url)?,
            warehouse: settings.get("chronik.table.catalog.warehouse").map(escaped),
            prefix: (settings.get("chronik.table.catalog.prefix")).map(str::to_owned),
            headers,
            authentication: Authentication::open(settings, url, of_store)?,
        }))
    }

    pub(crate) fn entry<'a>(&'a self, warehouse: &'a Warehouse, topic: &str) -> Entry<'a> {
        Entry {
            catalog: self,
            warehouse,
            name: table_name(topic),
            namespaces: OnceCell::new(),
            token: RefCell::default(),
        }
    }
}

impl Authentication {
    fn open(
        settings: Settings<'_>,
        url: &str,
        of_store: &chronik_objects::Settings,
    ) -> Result<Self, String> {
        let of_cloud = |key: &str, scheme: &str, service: &str| {
            // No request goes to this bucket.
            let mut keys = of_store.clone();
            keys.url = format!("{scheme}://catalog");
            let store = chronik_objects::of_table(&keys).map_err(|why| format!("{key}: {why}"));
            store.map(|it| Self::Cloud(it, service.to_owned()))
        };
        match LOGINS.map(|it| settings.get(it)) {
            [None, None, None, None] => Ok(Self::None),
            [Some(token), None, None, None] => Ok(Self::Token(token.to_owned())),
            [None, Some(credential), None, None] => {
                let (id, secret) = credential
                    .split_once(':')
                    .ok_or_else(|| format!("{} must be id:secret", LOGINS[1]))?;
                let scope = settings
                    .get("chronik.table.catalog.scope")
                    .unwrap_or_default();
                let [id, secret, scope] = [id, secret, scope].map(escaped);
                let own = format!("{url}/v1/oauth/tokens");
                Ok(Self::OAuth(
                    connect(TOKEN_URL, settings.get(TOKEN_URL).unwrap_or(&own))?.into(),
                    format!(
                        "grant_type=client_credentials&client_id={id}&client_secret={secret}&scope={scope}"
                    ),
                ))
            }
            [None, None, Some(service), None] => of_cloud(LOGINS[2], "s3", service),
            [None, None, None, Some(_)] => of_cloud(LOGINS[3], "gs", "biglake"),
            _ => Err(format!("set only one of {}", LOGINS.join(", "))),
        }
    }

    fn is_for(&self, service: &str) -> bool {
        matches!(self, Self::Cloud(_, name) if name == service)
    }
}

impl Catalog for Entry<'_> {
    fn load(&self) -> TableResult<Option<Version>> {
        let loaded: Option<Loaded> = self.doing("load the table", || {
            self.call("GET", &self.table()?, None)?.json_unless(404)
        })?;
        Ok(loaded.map(|it| {
            let (locations, folder) = (self.warehouse.locations(), it.metadata.location());
            locations.learn(&self.name, folder, &it.config, &it.storage_credentials);
            Version {
                metadata_location: it.metadata_location,
                metadata: it.metadata,
            }
        }))
    }

    fn create(&self, table: &NewTable) -> TableResult<()> {
        self.doing("create the table", || {
            let namespace = self.namespace()?;
            // Who may create tables may not always create namespaces.
            if self.call("GET", &namespace, None)?.0 == 404 {
                let body = json!({"namespace": [self.warehouse.namespace()], "properties": {}});
                self.call("POST", self.namespaces()?, Some(body))?
                    .unless(409)?;
            }
            let mut body = table.request(&self.name);
            if !self.warehouse.leaves_locations_to_catalog() {
                body["location"] = json!(self.warehouse.location(&self.name));
            }
            self.call("POST", &format!("{namespace}/tables"), Some(body))?
                .unless(409)
                .map(drop)
        })
    }

    fn commit(&self, base: &Version, update: &Update) -> TableResult<Option<Version>> {
        let body = Some(update.request(&base.metadata));
        self.doing("commit", || {
            self.call("POST", &self.table()?, body)?.json_unless(409)
        })
    }

    fn remove(&self) -> TableResult<()> {
        // S3 Tables drops no table without that, and Glue none with it.
        let query = match self.catalog.authentication.is_for("s3tables") {
            true => "?purgeRequested=true",
            false => "",
        };
        self.doing("drop the table", || {
            self.call("DELETE", &(self.table()? + query), None)?
                .unless(404)
                .map(drop)
        })
    }

    fn partitions_by_nested_fields(&self) -> bool {
        !self.catalog.authentication.is_for("glue")
    }
}

impl Entry<'_> {
    fn doing<T>(&self, what: &str, act: impl FnOnce() -> Result<T, String>) -> TableResult<T> {
        act().map_err(|why| {
            TableError::Catalog(format!("cannot {what} at {}: {why}", self.catalog.url))
        })
    }

    fn table(&self) -> Result<String, String> {
        Ok(format!("{}/tables/{}", self.namespace()?, self.name))
    }

    fn namespace(&self) -> Result<String, String> {
        Ok(format!(
            "{}/{}",
            self.namespaces()?,
            self.warehouse.namespace()
        ))
    }

    fn namespaces(&self) -> Result<&str, String> {
        if let Some(path) = self.namespaces.get() {
            return Ok(path);
        }
        let query = self
            .catalog
            .warehouse
            .as_ref()
            .map(|it| format!("?warehouse={it}"));
        let config: Value = self
            .call(
                "GET",
                &format!("/v1/config{}", query.unwrap_or_default()),
                None,
            )?
            .json()?;
        let [forced, default] = ["overrides", "defaults"].map(|it| config[it]["prefix"].as_str());
        let prefix = forced.or(self.catalog.prefix.as_deref()).or(default);
        Ok(self
            .namespaces
            .get_or_init(|| match prefix.unwrap_or_default().trim_matches('/') {
                "" => "/v1/namespaces".to_owned(),
                prefix => format!("/v1/{prefix}/namespaces"),
            }))
    }

    /// Sends a request, and once more with a new token if the old one has expired.
    fn call(&self, method: &str, path: &str, body: Option<Value>) -> Result<Answer, String> {
        let body = body.map(|it| it.to_string()).unwrap_or_default();
        let request = HttpRequest {
            method,
            path,
            headers: &[],
            body: body.as_bytes(),
        };
        match self.send(request)? {
            Answer(401 | 419, _) if self.token.take().is_some() => self.send(request),
            answer => Ok(answer),
        }
    }

    fn send(&self, request: HttpRequest<'_>) -> Result<Answer, String> {
        let bearer = |token: &str| {
            vec![(
                "Authorization".to_owned(),
                format!("Bearer {token}").into_bytes(),
            )]
        };
        let proof = match &self.catalog.authentication {
            Authentication::None => Vec::new(),
            Authentication::Token(token) => bearer(token),
            Authentication::OAuth(endpoint, form) => {
                let token = self
                    .token
                    .take()
                    .map_or_else(|| fetch_token(endpoint, form), Ok);
                bearer(
                    self.token
                        .borrow_mut()
                        .insert(token.map_err(|why| format!("no token: {why}"))?),
                )
            }
            Authentication::Cloud(keys, service) => keys
                .sign(service, &self.catalog.url, request)
                .map_err(|it| it.to_string())?,
        };
        let mut headers = vec![("Content-Type", &b"application/json"[..])];
        let own = &self.catalog.headers;
        if self.warehouse.leaves_locations_to_catalog() && own.iter().all(|it| it.0 != DELEGATION) {
            headers.push((DELEGATION, b"vended-credentials"));
        }
        let own = own.iter().filter(|it| !it.1.is_empty());
        headers.extend(own.map(|(name, value)| (name.as_str(), value.as_bytes())));
        headers.extend(
            proof
                .iter()
                .map(|(name, value)| (name.as_str(), &value[..])),
        );
        Answer::to(
            &self.catalog.http,
            HttpRequest {
                headers: &headers,
                ..request
            },
        )
    }
}

impl Answer {
    fn to(http: &KeptHttp, request: HttpRequest<'_>) -> Result<Self, String> {
        http.send(request, MAX_ANSWER_BYTES)
            .map(|(status, body)| Self(status, body))
    }

    /// A success, or `None` for the `expected` refusal. A gateway's page may have the same status, but is no JSON.
    fn unless(self, expected: u16) -> Result<Option<Self>, String> {
        let is_expected = self.0 == expected && serde_json::from_slice::<Value>(&self.1).is_ok();
        (!is_expected).then(|| self.success()).transpose()
    }

    fn json_unless<T: DeserializeOwned>(self, expected: u16) -> Result<Option<T>, String> {
        self.unless(expected)?.map(Self::json).transpose()
    }

    fn json<T: DeserializeOwned>(self) -> Result<T, String> {
        serde_json::from_slice(&self.success()?.1)
            .map_err(|why| format!("the answer is unexpected: {why}"))
    }

    fn success(self) -> Result<Self, String> {
        if matches!(self.0, 200..=299) {
            return Ok(self);
        }
        // The forms of Iceberg, of OAuth and of AWS.
        let body: Value = serde_json::from_slice(&self.1).unwrap_or_default();
        let said = [&body["error"]["message"], &body["error"], &body["message"]]
            .into_iter()
            .find_map(Value::as_str);
        Err(format!(
            "status {}, {:.300}",
            self.0,
            plain(said.unwrap_or("without a reason"))
        ))
    }
}

impl fmt::Debug for RestCatalog {
    /// Leaves the secrets out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RestCatalog({})", self.url)
    }
}

impl fmt::Debug for Entry<'_> {
    /// Leaves the token out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {:?}", self.name, self.catalog)
    }
}

fn connect(key: &str, url: &str) -> Result<KeptHttp, String> {
    if !matches!(url.split_once("://"), Some(("http" | "https", _))) || without_password(url) != url
    {
        return Err(format!(
            "{key} must begin with http:// or https://, and name no user"
        ));
    }
    let http = Http::to(url, || Ok(system_roots())).and_then(|it| it.kept(None, TIMEOUT));
    http.map_err(|why| format!("{key}: {why}"))
}

/// RFC 6749, section 5.2.
const OAUTH_ERRORS: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

fn fetch_token(endpoint: &KeptHttp, form: &str) -> Result<String, String> {
    let headers = [("Content-Type", &b"application/x-www-form-urlencoded"[..])];
    let answer = Answer::to(
        endpoint,
        HttpRequest {
            method: "POST",
            path: "",
            headers: &headers,
            body: form.as_bytes(),
        },
    )?;
    // An endpoint may repeat the secret in its words. So only a code of OAuth is passed on.
    if !matches!(answer.0, 200..=299) {
        let body: Value = serde_json::from_slice(&answer.1).unwrap_or_default();
        let code = OAUTH_ERRORS.into_iter().find(|it| body["error"] == *it);
        let code = code.unwrap_or("without a code of OAuth");
        return Err(format!("status {}, {code}", answer.0));
    }
    let answer: Value = answer.json()?;
    Ok(answer["access_token"]
        .as_str()
        .ok_or("the answer has no access_token")?
        .to_owned())
}
