//! A client of an outside Iceberg REST catalog, with a fixed token, OAuth's client credentials, or SigV4.

use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::time::Duration;

use chronik_client::plain;
use chronik_registry_client::escaped;
use chronik_table::iceberg::{NewTable, Update};
use chronik_table::{Catalog, TableError, TableResult, Version, table_name};
use chronik_tls::{Http, HttpRequest, KeptHttp, system_roots, without_password};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Warehouse;
use crate::warehouse::Settings;

const URL: &str = "chronik.table.catalog.url";
const TOKEN_URL: &str = "chronik.table.catalog.oauth2.server.uri";
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_ANSWER_BYTES: u64 = 64 << 20;

/// The way to the catalog.
pub(crate) struct RestCatalog {
    url: String,
    http: KeptHttp,
    warehouse: Option<String>,
    authentication: Authentication,
}

enum Authentication {
    None,
    Token(String),
    /// With the token endpoint, and the form that it is sent.
    OAuth(Box<KeptHttp>, String),
    /// With the name of the service.
    SigV4(String),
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

/// A status and a body.
struct Answer(u16, Vec<u8>);

impl RestCatalog {
    /// The one that the settings name, if they do. Nothing is sent yet.
    pub(crate) fn open(settings: Settings<'_>) -> Result<Option<Self>, String> {
        let Some(url) = settings.get(URL).map(|it| it.trim_end_matches('/')) else {
            return Ok(None);
        };
        let http = connect(URL, url)?;
        let is_on_s3 = settings
            .get(Warehouse::URL)
            .is_some_and(|it| it.starts_with("s3://"));
        let ways = [
            "chronik.table.catalog.token",
            "chronik.table.catalog.credential",
            "chronik.table.catalog.signing.name",
        ];
        let authentication = match ways.map(|it| settings.get(it)) {
            [None, None, None] => Authentication::None,
            [Some(token), None, None] => Authentication::Token(token.to_owned()),
            [None, Some(credential), None] => {
                let (id, secret) = credential
                    .split_once(':')
                    .ok_or_else(|| format!("{} must be id:secret", ways[1]))?;
                let scope = settings
                    .get("chronik.table.catalog.scope")
                    .unwrap_or_default();
                let [id, secret, scope] = [id, secret, scope].map(escaped);
                let own = format!("{url}/v1/oauth/tokens");
                Authentication::OAuth(
                    connect(TOKEN_URL, settings.get(TOKEN_URL).unwrap_or(&own))?.into(),
                    format!(
                        "grant_type=client_credentials&client_id={id}&client_secret={secret}&scope={scope}"
                    ),
                )
            }
            [None, None, Some(service)] if is_on_s3 => Authentication::SigV4(service.to_owned()),
            [None, None, Some(_)] => {
                return Err(format!(
                    "{} needs tables on S3, whose keys it takes",
                    ways[2]
                ));
            }
            _ => return Err(format!("set only one of {}", ways.join(", "))),
        };
        let warehouse = settings.get("chronik.table.catalog.warehouse").map(escaped);
        Ok(Some(Self {
            url: url.to_owned(),
            http,
            warehouse,
            authentication,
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

impl Catalog for Entry<'_> {
    fn load(&self) -> TableResult<Option<Version>> {
        self.doing("load the table", || {
            self.call("GET", &self.table()?, None)?.json_unless(404)
        })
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
            let body = table.request(&self.name, &self.warehouse.location(&self.name));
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
        self.doing("drop the table", || {
            self.call("DELETE", &self.table()?, None)?
                .unless(404)
                .map(drop)
        })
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
        let prefix = ["overrides", "defaults"]
            .iter()
            .find_map(|it| config[it]["prefix"].as_str());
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
            Authentication::SigV4(service) => self
                .warehouse
                .store()
                .sign(service, &self.catalog.url, request)
                .map_err(|it| it.to_string())?,
        };
        let mut headers = vec![("Content-Type", &b"application/json"[..])];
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

    /// A success, or `None` for the `expected` refusal.
    fn unless(self, expected: u16) -> Result<Option<Self>, String> {
        (self.0 != expected).then(|| self.success()).transpose()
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

fn fetch_token(endpoint: &KeptHttp, form: &str) -> Result<String, String> {
    let headers = [("Content-Type", &b"application/x-www-form-urlencoded"[..])];
    let answer: Value = Answer::to(
        endpoint,
        HttpRequest {
            method: "POST",
            path: "",
            headers: &headers,
            body: form.as_bytes(),
        },
    )?
    .json()?;
    Ok(answer["access_token"]
        .as_str()
        .ok_or("the answer has no access_token")?
        .to_owned())
}
