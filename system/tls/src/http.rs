//! The HTTP client for S3, for the keys of an issuer and for tokens: one rule for certificates, proxies and time limits.

use std::error::Error;
use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::io::{self, Read};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use reqwest::redirect::{Attempt, Policy};
use reqwest::{ClientBuilder, NoProxy, Proxy, StatusCode, Url, blocking};
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, ClientConfig, RootCertStore};

use super::context::provider;

/// Time for one request for keys or a token, with its answer.
const DOCUMENT_TIME: Duration = Duration::from_secs(10);
const MAX_DOCUMENT_BYTES: u64 = 1 << 20;
/// As in Java.
const MAX_REDIRECTS: usize = 20;
/// The first of these that is set names the proxy. An `http:` address begins at the third.
const PROXY_VARIABLES: [&str; 6] = [
    "HTTPS_PROXY",
    "https_proxy",
    "HTTP_PROXY",
    "http_proxy",
    "ALL_PROXY",
    "all_proxy",
];

/// The way to one address.
#[derive(Debug)]
pub struct Http {
    url: Url,
    roots: Arc<RootCertStore>,
    /// With the variable that names it.
    proxy: Option<(&'static str, Proxy)>,
}

/// A client that keeps its connection to one server, for a series of requests.
#[derive(Debug)]
pub struct KeptHttp {
    way: Http,
    client: blocking::Client,
}

/// A request of a [`KeptHttp`].
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a header may have a password")]
pub struct HttpRequest<'a> {
    /// In capitals.
    pub method: &'a str,
    /// What follows the server's address: a path and a query, with their escapes.
    pub path: &'a str,
    /// Names and values.
    pub headers: &'a [(&'a str, &'a [u8])],
    /// It may be empty.
    pub body: &'a [u8],
}

impl KeptHttp {
    /// Status and body of the answer. No redirect is followed, and a user in the address is not sent.
    ///
    /// # Errors
    /// There is no answer in time, or it has more than `most_bytes`.
    pub fn send(
        &self,
        request: HttpRequest<'_>,
        most_bytes: u64,
    ) -> Result<(u16, Vec<u8>), String> {
        let method = request.method.parse().map_err(|error| format!("{error}"))?;
        let base = without_password(self.way.url.as_str());
        let url = format!("{}{}", base.trim_end_matches('/'), request.path);
        let mut builder = self.client.request(method, url).body(request.body.to_vec());
        for (name, value) in request.headers {
            builder = builder.header(*name, *value);
        }
        let (status, body) = self.way.answer(builder, most_bytes)?;
        Ok((status.as_u16(), body))
    }
}

impl Http {
    /// `trusted` gives the authorities, and is called only if the way has TLS. Nothing is sent yet.
    ///
    /// # Errors
    /// The address or that of the proxy is none, or `trusted` fails. No message has a password.
    pub fn to(
        url: &str,
        trusted: impl FnOnce() -> Result<Vec<CertificateDer<'static>>, String>,
    ) -> Result<Self, String> {
        let url = Url::parse(url).map_err(|error| format!("it is no URL: {error}"))?;
        let is_https = url.scheme() == "https";
        let exempt = variable(&["NO_PROXY", "no_proxy"]).unwrap_or_default().1;
        let named = variable(&PROXY_VARIABLES[if is_https { 0 } else { 2 }..]);
        // To the library a star stands for no IP address, and for no part of a name.
        let named = named.filter(|_| !exempt.split(',').any(|it| it.trim() == "*"));
        let exempt = NoProxy::from_string(&exempt.replace("*.", "."));
        let mut roots = RootCertStore::empty();
        if is_https || named.iter().any(|(_, it)| it.starts_with("https:")) {
            roots.add_parsable_certificates(trusted()?);
        }
        let proxy = named.map(|(name, address)| match Proxy::all(address) {
            Ok(proxy) => Ok((name, proxy.no_proxy(exempt))),
            Err(_may_have_a_password) => Err(format!("{name} is no address of a proxy")),
        });
        Ok(Self {
            url,
            roots: Arc::new(roots),
            proxy: proxy.transpose()?,
        })
    }

    /// A client that follows no redirect. `time` is for one request, from connecting to the last byte of its answer.
    pub fn client(&self, time: Duration) -> ClientBuilder {
        let tls = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has suites for every version")
            .with_root_certificates(Arc::clone(&self.roots))
            .with_no_client_auth();
        let builder = ClientBuilder::new()
            .tls_backend_preconfigured(tls)
            .http1_only()
            .user_agent(concat!("chronik/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none())
            .referer(false)
            .timeout(time);
        match &self.proxy {
            Some((_, proxy)) => builder.proxy(proxy.clone()),
            None => builder.no_proxy(),
        }
    }

    /// The JSON document at the address. As in Java, redirects are followed while they keep the scheme.
    ///
    /// # Errors
    /// There is no answer within 10 s, its status is not 200, or it is larger than 1 MiB.
    pub fn get(&self) -> Result<Vec<u8>, String> {
        let scheme = self.url.scheme().to_owned();
        let follow = move |attempt: Attempt<'_>| {
            if attempt.url().scheme() != scheme {
                let why = format!("it redirects away from {scheme}: configure the new address");
                attempt.error(why)
            } else if attempt.previous().len() > MAX_REDIRECTS {
                attempt.error(format!("it redirects more than {MAX_REDIRECTS} times"))
            } else {
                attempt.follow()
            }
        };
        match self.exchange(Policy::custom(follow), |it| it.get(self.url.clone()))? {
            (StatusCode::OK, document) => Ok(document),
            (status, _) => Err(format!("it answers {status}{}", self.about_proxy())),
        }
    }

    /// Status and body of the answer to a form. It has a secret, so it follows no redirect.
    ///
    /// # Errors
    /// There is no answer within 10 s, or it is larger than 1 MiB.
    pub fn post(&self, authorization: &[u8], form: &str) -> Result<(StatusCode, Vec<u8>), String> {
        // A user in the address would make a second header `Authorization`.
        let url = without_password(self.url.as_str());
        self.exchange(Policy::none(), |client| {
            client
                .post(url)
                .header("Authorization", authorization)
                .header("Accept", "application/json")
                .header("Content-Type", "application/x-www-form-urlencoded")
                .body(form.to_owned())
        })
    }

    /// A client for many requests, each within `time`. `tls` replaces the trusted authorities, and can show a certificate.
    ///
    /// # Errors
    /// The client can not be made.
    pub fn kept(self, tls: Option<&ClientConfig>, time: Duration) -> Result<KeptHttp, String> {
        let builder = match tls {
            Some(tls) => self.client(time).tls_backend_preconfigured(tls.clone()),
            None => self.client(time),
        };
        let client = blocking::ClientBuilder::from(builder).timeout(time).build();
        let client = client.map_err(|error| self.explain(&error))?;
        Ok(KeptHttp { way: self, client })
    }

    /// Why a request has failed, in one line without its address.
    #[must_use]
    pub fn explain(&self, error: &(dyn Error + 'static)) -> String {
        let cause = first_cause(error);
        let unknown = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let advice = match cause.downcast_ref() {
            Some(error) if unknown != *error => "",
            Some(_) if self.roots.is_empty() => {
                ". No root certificates were found: install the package ca-certificates, or name a file of them in SSL_CERT_FILE"
            }
            Some(_) => ". Its certificate authority is not among the trusted ones",
            None => "",
        };
        let said = match cause.downcast_ref::<reqwest::Error>() {
            Some(_) => "the request has failed".to_owned(),
            None => cause.to_string().replace(char::is_control, "?"),
        };
        format!("{said}{}{advice}", self.about_proxy())
    }

    fn about_proxy(&self) -> String {
        let about = |(name, _): &(&str, _)| {
            format!(" ({name} names a proxy for all hosts that NO_PROXY does not list)")
        };
        self.proxy.as_ref().map(about).unwrap_or_default()
    }

    fn exchange(
        &self,
        redirects: Policy,
        request: impl FnOnce(&blocking::Client) -> blocking::RequestBuilder,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let client = blocking::ClientBuilder::from(self.client(DOCUMENT_TIME).redirect(redirects));
        let client = client.build().map_err(|error| self.explain(&error))?;
        self.answer(request(&client), MAX_DOCUMENT_BYTES)
    }

    fn answer(
        &self,
        request: blocking::RequestBuilder,
        most_bytes: u64,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let answer = request.send().map_err(|error| self.explain(&error))?;
        let (status, mut body) = (answer.status(), Vec::new());
        let read = answer.take(most_bytes + 1).read_to_end(&mut body);
        // Some servers end an answer by closing, without TLS's last message. JSON that is cut short is no JSON.
        let is_closed = |error: &io::Error| {
            let mut causes = iter::successors(error.source(), |it| (*it).source());
            let is_end = |it: &io::Error| matches!(it.kind(), UnexpectedEof | ConnectionReset);
            causes.any(|it| it.downcast_ref().is_some_and(is_end))
        };
        match read {
            Err(error) if !is_closed(&error) => Err(self.explain(&error)),
            _ if body.len() as u64 > most_bytes => Err(format!(
                "its answer is larger than {} MiB",
                most_bytes >> 20
            )),
            _ => Ok((status, body)),
        }
    }
}

/// The error at the bottom of a chain.
pub fn first_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    // The source of an `io::Error` skips the error that it wraps.
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => first_cause(wrapped),
        None => error.source().map_or(error, first_cause),
    }
}

/// An address as a message may show it: without user and password.
#[must_use]
pub fn without_password(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    // Where it is no URL, a slash may be a part of the password.
    let host_end = Url::parse(url).ok().and_then(|_| rest.find('/'));
    let at = rest[..host_end.unwrap_or(rest.len())].rfind('@');
    format!("{scheme}://{}", &rest[at.map_or(0, |it| it + 1)..])
}

/// Name and value of the first of these environment variables that has one.
#[must_use]
pub fn variable(names: &[&'static str]) -> Option<(&'static str, String)> {
    let mut set = names
        .iter()
        .filter_map(|name| Some((*name, std::env::var(name).ok()?)));
    set.find(|(_, value)| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::without_password;

    #[test]
    fn an_address_is_shown_without_user_and_password() {
        for (url, shown) in [
            ("https://u:p@host/keys", "https://host/keys"),
            ("https://u:p@q@host:1/a@b", "https://host:1/a@b"),
            ("https://u:p/q@host/keys", "https://host/keys"),
            ("s3://key:a/b@bucket/x", "s3://bucket/x"),
            ("http://host/a@b", "http://host/a@b"),
            ("a@b", "a@b"),
        ] {
            assert_eq!(without_password(url), shown);
        }
    }
}
