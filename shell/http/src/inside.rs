//! The way of a request over HTTP into its node: a connection within the process, as the caller's own.
//!
//! The frontend treats it as any other client, so logins, rights, quotas and the audit log need nothing of their own here.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, header};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use chronik_client::Login;
use chronik_model::Principal;
use chronik_node::Client;
use chronik_security::authorizer::Authorizer;
use chronik_security::sasl::{Accounts, Credentials, Mechanism, PlainUsers, Sealer};
use chronik_settings::ServerConfig;

use crate::server::Remote;
use crate::{Node, Visit};

/// Who asks. Equal callers get the same login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpCaller {
    address: IpAddr,
    /// It is known to be on this machine, so it could use a listener on loopback.
    is_local: bool,
    /// That of its certificate; anonymous without one.
    pub(crate) principal: Principal,
    /// The header of that name.
    authorization: Option<HeaderValue>,
}

impl HttpCaller {
    pub(crate) fn new(remote: &Remote, headers: &HeaderMap) -> Self {
        let mut authorization = headers.get(header::AUTHORIZATION).cloned();
        authorization
            .iter_mut()
            .for_each(|it| it.set_sensitive(true));
        Self {
            address: remote.address,
            is_local: false,
            principal: remote.principal(),
            authorization,
        }
    }

    /// Whether it is known to be on this machine.
    pub const fn is_local(&self) -> bool {
        self.is_local
    }

    /// Who calls from loopback and is not local has come through a proxy, from an unknown address.
    pub(crate) fn set_local(&mut self, is_local: bool) {
        self.is_local = is_local;
        if !is_local && self.address.is_loopback() {
            self.address = Ipv4Addr::UNSPECIFIED.into();
        }
    }
}

/// Makes the logins with which the callers of one port enter the node.
#[derive(Debug)]
pub struct Inside {
    node: Arc<dyn Node>,
    /// See [`Self::listener`].
    listener: usize,
    /// Its mechanisms; none without SASL.
    mechanisms: Vec<Mechanism>,
    /// Why a caller without a name is turned away, if it is.
    no_strangers: Option<&'static str>,
    /// The same for one that is local.
    no_local_strangers: Option<&'static str>,
    is_cluster: bool,
    /// Where a token has the name of its user.
    subject_claim: String,
    /// The listener's users of PLAIN.
    plain: PlainUsers,
}

impl Inside {
    /// Whether the node has ACLs, TLS or logins.
    pub fn is_protected(config: &ServerConfig) -> bool {
        let has_sasl = (0..config.listeners.len()).any(|it| !config.mechanisms(it).is_empty());
        has_sasl || !config.tls.is_empty() || Authorizer::of(&config.static_broker).is_some()
    }

    /// Whose rules hold: the listener that is named for HTTP, the first one for clients that has SASL, or else the first.
    pub(crate) fn listener(config: &ServerConfig) -> Option<usize> {
        let mut with_sasl = config
            .for_clients()
            .filter(|it| !config.mechanisms(*it).is_empty());
        let named = config.logins.of_http.or_else(|| with_sasl.next());
        named.or_else(|| config.for_clients().next())
    }

    /// With `counts_loopback`, an open listener on loopback lets in the local callers that have no name.
    pub fn new(config: &ServerConfig, node: &Arc<dyn Node>, counts_loopback: bool) -> Self {
        let authorizer = Authorizer::of(&config.static_broker);
        let listener = Self::listener(config).unwrap_or(0);
        let is_super_user = authorizer.is_some_and(|it| it.is_super_user(&Principal::ANONYMOUS));
        let no_strangers = |is_public| {
            if is_super_user {
                Some(
                    "User:ANONYMOUS is a super user here, so this port serves only callers with a certificate",
                )
            } else if asks_callers_for_names(config, is_public) {
                Some(
                    "every listener that is as easy to reach asks for a name, so this port serves only callers with a certificate",
                )
            } else {
                None
            }
        };
        let logins = config.logins.listeners.get(&listener);
        Self {
            subject_claim: logins.map_or_else(String::new, |it| it.0.jwt.subject_claim.clone()),
            plain: logins.map(|it| it.0.plain.clone()).unwrap_or_default(),
            node: Arc::clone(node),
            listener,
            mechanisms: config.mechanisms(listener),
            no_strangers: no_strangers(true),
            no_local_strangers: no_strangers(!counts_loopback),
            is_cluster: config.cluster.is_some(),
        }
    }

    /// How the caller of a request gets in. The frontend checks the credentials.
    ///
    /// # Errors
    /// What the caller must show.
    pub fn login(&self, visit: &Visit) -> Result<Login, String> {
        let header = visit.caller.authorization.as_ref();
        self.login_with(visit, header.and_then(|it| it.to_str().ok()))
    }

    /// The same as if the caller had sent this as `Authorization`.
    ///
    /// # Errors
    /// What the caller must show.
    pub fn login_with(&self, visit: &Visit, authorization: Option<&str>) -> Result<Login, String> {
        let caller = &visit.caller;
        let principal = caller.principal.clone();
        let no_strangers = match caller.is_local {
            true => self.no_local_strangers,
            false => self.no_strangers,
        };
        let credentials = match (self.mechanisms.is_empty(), no_strangers) {
            (false, _) => Some(self.credentials(authorization)?),
            (true, Some(reason)) if principal == Principal::ANONYMOUS => return Err(reason.into()),
            (true, _) => None,
        };
        let client = Client {
            principal,
            is_confined: self.is_cluster,
            ..Client::anonymous(self.listener, &caller.address.to_string())
        };
        let node = Arc::clone(&self.node);
        Ok(Login::new(None, credentials).through(move || node.connect(client.clone())))
    }

    /// Who the caller says it is. That is true only once the node has accepted its [`Self::login`].
    pub fn claimed_principal(&self, caller: &HttpCaller) -> Option<Principal> {
        if self.mechanisms.is_empty() {
            return Some(caller.principal.clone());
        }
        let header = caller.authorization.as_ref()?;
        let (scheme, rest) = header.to_str().ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("basic") {
            let text = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
            return Some(Principal::user(text.split_once(':')?.0));
        }
        let claims = rest.split('.').nth(1)?.trim_end_matches('=');
        let claims = URL_SAFE_NO_PAD.decode(claims).ok()?;
        let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
        Some(Principal::user(
            claims[&self.subject_claim].as_str()?.trim(),
        ))
    }

    /// A token that any node can turn back into a checked password, until `expiry_ms`. `None` without metadata.
    pub fn seal(&self, user: &str, password: &str, expiry_ms: i64) -> Option<String> {
        // Without SASL no password counts, and there may be no secret to hide one with.
        let password = if self.mechanisms.is_empty() {
            ""
        } else {
            password
        };
        self.with_sealer(|it| it.seal(user, password, expiry_ms))
    }

    /// The user and the password in a token of [`Self::seal`].
    pub fn unseal(&self, token: &str, now_ms: i64) -> Option<(String, String)> {
        self.with_sealer(|it| it.open(token, now_ms))?
    }

    fn with_sealer<T>(&self, work: impl FnOnce(Sealer<'_>) -> T) -> Option<T> {
        let view = self.node.view()?;
        Some(work(Sealer {
            accounts: view.image.logins(),
            plain: &self.plain,
        }))
    }

    fn credentials(&self, header: Option<&str>) -> Result<Credentials, String> {
        let words = header.and_then(|it| it.split_once(' '));
        let found = words.and_then(
            |(scheme, rest)| match scheme.to_ascii_lowercase().as_str() {
                "basic" => self.password(rest.trim()),
                "bearer" if self.mechanisms.contains(&Mechanism::OAuthBearer) => {
                    Some(Credentials::bearer(rest.trim(), BTreeMap::new()))
                }
                _ => None,
            },
        );
        found.ok_or_else(|| {
            let names: Vec<&str> = self.mechanisms.iter().map(|it| it.name()).collect();
            format!(
                "authenticate as at a listener with {}: send Authorization with Basic for a password, with Bearer for a token",
                names.join(", ")
            )
        })
    }

    /// SCRAM if the user has a credential for it, and otherwise PLAIN where there is that.
    fn password(&self, encoded: &str) -> Option<Credentials> {
        let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
        let (user, password) = text.split_once(':')?;
        let view = self.node.view()?;
        let has_account = |mechanism: &&Mechanism| match mechanism {
            Mechanism::Scram(hash) => view.image.logins().user(*hash, user).is_some(),
            Mechanism::Plain | Mechanism::OAuthBearer => false,
        };
        let known = self.mechanisms.iter().find(has_account);
        let mechanism = known.or_else(|| self.mechanisms.first())?;
        Credentials::password(*mechanism, user, password).ok()
    }
}

/// An open listener on loopback is no reason to serve a caller that may come from the network.
fn asks_callers_for_names(config: &ServerConfig, is_public: bool) -> bool {
    let listeners = config.for_clients();
    let (closed, open): (Vec<_>, Vec<_>) = listeners.partition(|it| config.asks_for_name(*it));
    let is_local = |index: &usize| config.listeners[*index].bind.is_loopback();
    open.is_empty() || (is_public && !closed.is_empty() && open.iter().all(is_local))
}
