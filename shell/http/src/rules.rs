//! Who gets through the port of the console, or that of search. What a caller may do then is decided by the node, as for any client.
//!
//! Monitoring reaches the first where no Kafka client may go. So a caller without a name gets less there than at a
//! listener, unless it is on this machine.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

use std::net::IpAddr;

use crate::message::{Head, Problem};

/// The console's pages send this header. A challenge that a browser knows would make it open a dialog of its own.
const OWN_PAGE: &str = "x-requested-with";
/// A proxy on this machine calls from loopback for others. The names of its headers begin like these.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-", "x-real-ip", "via"];

/// What a route gives, in rising order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Names, settings and figures.
    Look,
    /// Records.
    Read,
    /// It changes something, or tries that out.
    Change,
}

/// What the settings of a node say about its port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// Names of this node beside `localhost`.
    pub host_names: Vec<String>,
    /// No caller counts as local, because a proxy may call that nothing gives away.
    pub distrusts_localhost: bool,
    /// The port is for programs only: every origin is foreign, and a request may lack `Host`, which no browser's does.
    pub has_no_pages: bool,
    /// The origins of foreign pages that may call all the same, or `*`.
    pub origins: Vec<String>,
    /// The port speaks TLS.
    pub is_encrypted: bool,
    /// Every caller logs in, with a password or with a token.
    pub takes_passwords: bool,
    /// See [`Self::takes_passwords`].
    pub takes_tokens: bool,
    /// The listener whose logins count wants a certificate as well.
    pub needs_certificate: bool,
    /// Why nobody is served, if so.
    pub closed: Option<String>,
    /// Why no caller from another machine is served, if so.
    pub closed_to_network: Option<String>,
    /// The most that a caller without a name gets from another machine.
    pub for_strangers: Option<Need>,
}

impl Rules {
    /// Whether the caller is on this machine, and shows no sign of calling for another.
    #[must_use]
    pub(crate) fn is_local(&self, head: &Head<'_>) -> bool {
        let calls_loopback = host(head).is_some_and(is_loopback);
        !self.distrusts_localhost
            && head.address.is_loopback()
            && calls_loopback
            && !is_proxied(head)
    }

    /// Whether every caller logs in.
    #[must_use]
    pub(crate) const fn takes_logins(&self) -> bool {
        self.takes_passwords || self.takes_tokens
    }

    /// The caller's origin if that is listed, or else `*` if every origin is allowed.
    pub(crate) fn allowed_origin<'a>(&self, head: &Head<'a>) -> Option<&'a str> {
        let is_listed = |origin: &&str| {
            self.origins
                .iter()
                .any(|it| it.eq_ignore_ascii_case(origin))
        };
        [head.header("origin")?, "*"].into_iter().find(is_listed)
    }

    /// The part of [`Self::admit`] that keeps the pages of other sites out.
    ///
    /// # Errors
    /// 403 for a request that may come from one.
    pub(crate) fn refuse_foreign_pages(&self, head: &Head<'_>) -> Result<(), Problem> {
        let is_foreign =
            is_from_foreign_page(head) || (self.has_no_pages && head.header("origin").is_some());
        if is_foreign && self.allowed_origin(head).is_none() {
            return Err(Problem::new(
                403,
                "pages of other origins may not use this API",
            ));
        }
        // A foreign page can make its own name resolve to this node. It has no login, and TLS would not let the browser connect.
        let is_safe = self.is_encrypted || self.takes_logins() || head.has_certificate;
        if is_safe || host(head).map_or(self.has_no_pages, |it| self.is_own(it)) {
            return Ok(());
        }
        let why = "this node does not know the name that it was called by: call it by its address, or add the name to console.hosts";
        Err(Problem::new(403, why))
    }

    /// The most that this caller gets. Its credentials have yet to be checked by the node.
    ///
    /// # Errors
    /// 401 if it has to log in, and 403 if that would not help.
    pub(crate) fn admit(&self, head: &Head<'_>) -> Result<Need, Problem> {
        let forbidden = |why: &str| Err(Problem::new(403, why));
        self.refuse_foreign_pages(head)?;
        let is_local = self.is_local(head);
        let closed_to_it = self.closed_to_network.as_ref().filter(|_| !is_local);
        if let Some(why) = self.closed.as_ref().or(closed_to_it) {
            return forbidden(why);
        }
        if self.needs_certificate && !head.has_certificate {
            return forbidden("the listener for clients wants a certificate, and so does this API");
        }
        if self.takes_logins() {
            return match head.header("authorization") {
                Some(_) => Ok(Need::Change),
                None => Err(Problem::new(
                    401,
                    "authenticate as at the listener for clients: send Authorization with Basic for a password, with Bearer for a token",
                )),
            };
        }
        if is_local || head.has_certificate {
            return Ok(Need::Change);
        }
        let why = "no listener for clients lets other machines in without a name, so this API does not either";
        self.for_strangers.map_or_else(|| forbidden(why), Ok)
    }

    /// The values of `WWW-Authenticate`.
    pub(crate) fn challenges(&self, head: &Head<'_>) -> Vec<&'static str> {
        let password = match head.header(OWN_PAGE) {
            Some(_) => r#"Password realm="chronik""#,
            None => r#"Basic realm="chronik", charset="UTF-8""#,
        };
        let token = self.takes_tokens.then_some(r#"Bearer realm="chronik""#);
        let password = self.takes_passwords.then_some(password);
        password.into_iter().chain(token).collect()
    }

    fn is_own(&self, host: &str) -> bool {
        let bare = host.trim_end_matches('.');
        let is_host = |name: &String| name.trim_end_matches('.').eq_ignore_ascii_case(bare);
        is_loopback(host) || host.parse::<IpAddr>().is_ok() || self.host_names.iter().any(is_host)
    }
}

impl Need {
    /// Why a caller who gets only `most` does not get this.
    pub fn refusal(self, most: Self) -> Option<&'static str> {
        match self {
            _ if self <= most => None,
            Self::Look | Self::Read => Some(
                "records need authentication, except on localhost. To show them to everybody, set console.anonymous.records.enable=true",
            ),
            Self::Change => Some("changes need authentication, except on localhost"),
        }
    }
}

/// Browsers name the page in each request that could change something, and newer ones in every request.
fn is_from_foreign_page(head: &Head<'_>) -> bool {
    let is_own = |origin: &str| {
        let both = origin.split_once("://").zip(head.header("host"));
        both.is_some_and(|((_, theirs), own)| theirs.eq_ignore_ascii_case(own))
    };
    match head.header("sec-fetch-site") {
        Some(site) => !matches!(site, "same-origin" | "none"),
        None => head.header("origin").is_some_and(|it| !is_own(it)),
    }
}

/// A bare `proxy_pass` of nginx adds no header. It speaks HTTP/1.0, and hands the origin of a browser on.
fn is_proxied(head: &Head<'_>) -> bool {
    let is_of_proxy = |name: &str| PROXY_HEADERS.iter().any(|it| name.starts_with(it));
    let is_here = |origin: &str| {
        let authority = origin.split_once("://").map(|(_, it)| it);
        authority.and_then(host_of).is_some_and(is_loopback)
    };
    head.is_http_1_0
        || head.headers.iter().any(|(name, _)| is_of_proxy(name))
        || head.header("origin").is_some_and(|it| !is_here(it))
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

fn host<'a>(head: &Head<'a>) -> Option<&'a str> {
    head.header("host").and_then(host_of)
}

/// Without port and brackets.
fn host_of(authority: &str) -> Option<&str> {
    match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => authority.split(':').next(),
    }
}

#[cfg(test)]
mod tests {
    use super::Need::{Change, Look};
    use super::*;

    const LOCAL: &str = "127.0.0.1";
    const FAR: &str = "192.0.2.7";

    /// The need, or the status of the refusal. A header called `certificate` stands for one.
    fn admit(rules: &Rules, address: &str, headers: &str) -> Result<Need, u16> {
        let head = Head {
            method: "GET",
            path: "/v1/topics",
            query: "",
            is_http_1_0: false,
            headers: headers
                .split(' ')
                .filter_map(|it| it.split_once('='))
                .collect(),
            address: address.parse().unwrap(),
            has_certificate: headers.contains("certificate"),
        };
        rules.admit(&head).map_err(|it| it.status)
    }

    fn open() -> Rules {
        Rules {
            host_names: vec!["node-1".to_owned()],
            for_strangers: Some(Look),
            ..Rules::default()
        }
    }

    #[test]
    fn only_this_machine_changes_things_without_a_name() {
        for (address, headers, expected) in [
            (LOCAL, "host=localhost:9990", Ok(Change)),
            ("::1", "host=[::1]:9990", Ok(Change)),
            (LOCAL, "host=localhost x-forwarded-for=192.0.2.7", Ok(Look)),
            (LOCAL, "host=NODE-1:9990", Ok(Look)),
            (FAR, "host=localhost:9990", Ok(Look)),
            (FAR, "host=192.0.2.1:9990", Ok(Look)),
            (FAR, "host=192.0.2.1 authorization=x", Ok(Look)),
            (FAR, "host=any certificate", Ok(Change)),
            (LOCAL, "host=localhost.other.example", Err(403)),
            (FAR, "host=other.example", Err(403)),
            (LOCAL, "", Err(403)),
        ] {
            assert_eq!(
                admit(&open(), address, headers),
                expected,
                "{address} {headers}"
            );
        }
        assert_eq!(admit(&Rules::default(), FAR, "host=192.0.2.1"), Err(403));
    }

    #[test]
    fn foreign_pages_get_nothing() {
        for (headers, expected) in [
            ("origin=http://localhost:9990", Ok(Change)),
            ("sec-fetch-site=same-origin", Ok(Change)),
            ("origin=http://localhost:8080", Err(403)),
            ("origin=null certificate", Err(403)),
            ("sec-fetch-site=same-site", Err(403)),
            ("sec-fetch-site=cross-site", Err(403)),
        ] {
            let headers = format!("host=localhost:9990 {headers}");
            assert_eq!(admit(&open(), LOCAL, &headers), expected, "{headers}");
        }
    }

    #[test]
    fn a_port_without_pages_takes_no_origin_and_needs_no_host() {
        let mut rules = open();
        rules.has_no_pages = true;
        for (headers, expected) in [
            ("", Ok(Look)),
            ("host=node-1.:6080", Ok(Look)),
            ("host=", Err(403)),
            ("host=other.example", Err(403)),
            ("host=node-1 origin=http://node-1", Err(403)),
        ] {
            assert_eq!(admit(&rules, LOCAL, headers), expected, "{headers}");
        }
    }

    #[test]
    fn where_clients_log_in_everybody_does() {
        let mut rules = open();
        rules.takes_passwords = true;
        assert_eq!(admit(&rules, LOCAL, "host=localhost"), Err(401));
        assert_eq!(admit(&rules, FAR, "host=a certificate"), Err(401));
        assert_eq!(admit(&rules, FAR, "host=a authorization=x"), Ok(Change));
        rules.closed_to_network = Some("no TLS".to_owned());
        assert_eq!(admit(&rules, FAR, "host=a authorization=x"), Err(403));
        assert_eq!(
            admit(&rules, LOCAL, "host=localhost authorization=x"),
            Ok(Change)
        );
        rules.needs_certificate = true;
        assert_eq!(
            admit(&rules, LOCAL, "host=localhost authorization=x"),
            Err(403)
        );
    }
}
