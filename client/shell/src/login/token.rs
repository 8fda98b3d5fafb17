//! Tokens for OAUTHBEARER: from a file, or from an identity provider with the grant `client_credentials` (KIP-768).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use chronik_model::IntoBTree;
use chronik_security::sasl::{Credentials, LoginModule, Secret};
use chronik_tls::{Http, read_trust_store, system_roots, without_password};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use serde_json::Value;

use super::properties::{Properties, read_pem};
use super::read_file;
use crate::output::plain;

const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
/// What a form leaves as it is.
const FORM: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The source of a client's bearer tokens.
#[derive(Debug)]
pub(super) struct Tokens {
    source: Source,
    extensions: BTreeMap<String, String>,
}

#[derive(Debug)]
enum Source {
    /// It is read for each login, so that another program can renew it.
    File(PathBuf),
    Provider(Box<Provider>),
}

#[derive(Debug)]
struct Provider {
    http: Http,
    /// As messages show it.
    url: String,
    /// The value of the header `Authorization`.
    authorization: Secret,
    form: String,
    /// The newest token, and until when it is used for logins.
    kept: Mutex<Option<(Secret, Instant)>>,
}

impl Tokens {
    pub(super) fn of(
        properties: &Properties,
        module: Option<&LoginModule>,
    ) -> Result<Self, String> {
        let url = properties.get(URL_KEY).ok_or_else(|| {
            format!("OAUTHBEARER needs {URL_KEY}: the address of an identity provider, or file:/path of a token")
        })?;
        let source = if let Some(path) = url.strip_prefix("file:") {
            Source::File(path.strip_prefix("//").unwrap_or(path).into())
        } else if url.starts_with("https://") || url.starts_with("http://") {
            Source::Provider(Provider::of(url, properties, module)?.into())
        } else {
            return Err(format!(
                "{URL_KEY} begins with none of https://, http:// and file:"
            ));
        };
        let options = module.into_iter().flat_map(|module| &module.options);
        let of_module = options
            .filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, value.as_str())));
        let listed = properties.get("sasl.oauthbearer.extensions");
        let listed = listed.into_iter().flat_map(|list| list.split(','));
        let extensions = of_module.chain(listed.filter_map(|pair| pair.trim().split_once('=')));
        let owned = extensions.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Ok(Self {
            source,
            extensions: owned.into_btree(),
        })
    }

    /// A token that is good for a while.
    pub(super) fn credentials(&self) -> Result<Credentials, String> {
        let token = self.token()?;
        let token = String::from_utf8_lossy(token.expose());
        Ok(Credentials::bearer(token.trim(), self.extensions.clone()))
    }

    /// The claim `sub`, if the token is a JWT.
    pub(super) fn subject(&self) -> Option<String> {
        let token = self.token().ok()?;
        let claims = token.expose().split(|it| *it == b'.').nth(1)?;
        let claims = BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        Some(claims.get("sub")?.as_str()?.to_owned())
    }

    fn token(&self) -> Result<Secret, String> {
        match &self.source {
            Source::File(path) => read_file(path)
                .map(Secret::new)
                .map_err(|why| format!("can not read the token in {}: {why}", path.display())),
            Source::Provider(provider) => provider.token(),
        }
    }
}

impl Provider {
    fn of(
        url: &str,
        properties: &Properties,
        module: Option<&LoginModule>,
    ) -> Result<Self, String> {
        let option = |name| module.and_then(|module| module.option(name));
        let setting = |keys: &[&str], name| properties.first(keys).or_else(|| option(name));
        let id = [
            "sasl.oauthbearer.client.credentials.client.id",
            "sasl.oauthbearer.client.id",
        ];
        let secret = [
            "sasl.oauthbearer.client.credentials.client.secret",
            "sasl.oauthbearer.client.secret",
        ];
        let pair = setting(&id, "clientId").zip(setting(&secret, "clientSecret"));
        let (id, secret) =
            pair.ok_or_else(|| format!("the identity provider needs {} and {}", id[0], secret[0]))?;
        let encoded = |text| utf8_percent_encode(text, FORM).to_string();
        let encodes = properties.get("sasl.oauthbearer.header.urlencode");
        let basic = if encodes.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            format!("{}:{}", encoded(id), encoded(secret))
        } else {
            format!("{id}:{secret}")
        };
        let scope = setting(&["sasl.oauthbearer.scope"], "scope");
        let scope = scope.map(|scope| format!("&scope={}", encoded(scope)));
        let http = Http::to(url, || trusted(properties, module));
        Ok(Self {
            http: http.map_err(|why| format!("{URL_KEY}: {why}"))?,
            url: without_password(url),
            authorization: Secret::new(format!("Basic {}", BASE64_STANDARD.encode(basic))),
            form: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
            kept: Mutex::default(),
        })
    }

    /// A token serves for logins in the first half of its life, so that each session lasts for a while.
    fn token(&self) -> Result<Secret, String> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((token, until)) = &*kept
            && Instant::now() < *until
        {
            return Ok(token.clone());
        }
        let asked = Instant::now();
        let (token, lifetime) = self
            .fetch()
            .map_err(|why| format!("{} gives no token: {why}", self.url))?;
        *kept = Some((token.clone(), asked + lifetime / 2));
        Ok(token)
    }

    fn fetch(&self) -> Result<(Secret, Duration), String> {
        let (status, body) = self.http.post(self.authorization.expose(), &self.form)?;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let text = |field| answer.get(field).and_then(Value::as_str);
        let Some(token) = text("access_token").filter(|_| status.is_success()) else {
            let error: String = text("error")
                .unwrap_or("no access_token")
                .chars()
                .take(100)
                .collect();
            return Err(format!(
                "it answers {status} with {}. Check the client id, its secret and the scope",
                plain(&error)
            ));
        };
        let seconds = answer.get("expires_in").and_then(Value::as_u64);
        let seconds = seconds.unwrap_or(0).min(u32::MAX.into());
        Ok((Secret::new(token), Duration::from_secs(seconds)))
    }
}

/// Who vouches for the provider. As in Kafka that is not the trust store of the brokers, but one among the login module's options.
fn trusted(
    properties: &Properties,
    module: Option<&LoginModule>,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let option = |name| module.and_then(|module| module.option(name));
    let (path, bytes) = match (
        option("ssl.truststore.location"),
        properties.get("https.ca.location"),
    ) {
        (Some(path), _) => (path, read_file(Path::new(path))),
        (None, None | Some("probe")) => return Ok(system_roots()),
        (None, Some(path)) => (path, read_pem(Path::new(path)).map(String::into_bytes)),
    };
    let password = option("ssl.truststore.password");
    bytes
        .and_then(|bytes| read_trust_store(&bytes, password).map_err(|error| error.0))
        .map_err(|why| format!("the truststore {path} of the identity provider: {why}"))
}
