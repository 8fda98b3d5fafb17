//! A call, once it has found its route.

mod body;
mod parameters;

use std::str::FromStr;

use bytes::Bytes;
use chronik_protocol::own::registry::Call;
use chronik_schema::{Guid, SchemaId};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;

use crate::Refusal;
use crate::api::{ROUTES, Route, SURVEY};
use crate::subject::{self, DEFAULT_CONTEXT};

/// The largest body of a call.
pub const MAX_BODY_BYTES: usize = 1 << 20;
/// What a part of a URL has without an escape.
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// One request of the REST API.
#[derive(Debug, Clone)]
pub struct Request {
    pub(crate) route: &'static Route,
    /// The one that the path begins with, as in `/contexts/.prod/subjects`.
    pub(crate) context: String,
    /// For the names in the route's path, in their order.
    values: Vec<String>,
    parameters: Vec<(String, String)>,
    body: Bytes,
}

/// How new an image must be for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The request does not look at it.
    Nothing,
    /// The request names a schema. Once that is found, the answer hardly ever changes.
    Schema,
    /// It has all that was committed when the request came.
    Current,
}

impl Request {
    /// Finds the route of a call.
    ///
    /// # Errors
    /// There is none, or the call is too large or no UTF-8, or has a parameter that would be ignored.
    pub fn parse(call: &Call) -> Result<Self, Refusal> {
        if call.body.len() > MAX_BODY_BYTES {
            let why = format!(
                "The request has more than {MAX_BODY_BYTES} bytes: divide the schema with references"
            );
            return Err(Refusal::new(413, why));
        }
        let (path, query) = call.path.split_once('?').unwrap_or((&call.path, ""));
        // A subject may have an escaped slash, so the path is split first.
        let parts = path.split('/').filter(|it| !it.is_empty());
        let parts: Vec<String> = parts.map(unescaped).collect::<Result<_, _>>()?;
        let (context, parts) = match parts.as_slice() {
            [first, name, rest @ ..] if first == "contexts" && !rest.is_empty() => {
                (subject::context_named(name), rest)
            }
            all => (DEFAULT_CONTEXT.to_owned(), all),
        };
        let mut fitting = ROUTES
            .iter()
            .filter_map(|it| Some((it, it.values(parts)?)))
            .peekable();
        let unserved = match fitting.peek() {
            Some(_) => Refusal::new(405, "HTTP 405 Method Not Allowed"),
            None => Refusal::new(404, "HTTP 404 Not Found"),
        };
        let method = if call.method == "HEAD" {
            "GET"
        } else {
            &call.method
        };
        let (route, values) = fitting.find(|it| it.0.method == method).ok_or(unserved)?;
        if route.path.contains("{id}") && values.iter().any(|it| it.parse::<i32>().is_err()) {
            return Err(Refusal::new(404, "HTTP 404 Not Found"));
        }
        let query = query.replace('+', " ");
        let parameters = query.split('&').filter(|it| !it.is_empty()).map(|it| {
            let (name, value) = it.split_once('=').unwrap_or((it, ""));
            parameters::checked(route, unescaped(name)?, unescaped(value)?)
        });
        Ok(Self {
            route,
            context,
            values,
            parameters: parameters.collect::<Result<_, Refusal>>()?,
            body: call.body.clone(),
        })
    }

    /// How new the image must be.
    #[must_use]
    pub const fn need(&self) -> Need {
        self.route.need
    }

    /// Whether memory may answer it while the topic has no leader. Schema validation says `stale=false`, as it refuses
    /// records for good.
    #[must_use]
    pub fn takes_stale(&self) -> bool {
        self.parameter("stale") != Some("false")
    }

    /// Whether it may take long: it has schemas parsed, or lists them.
    #[must_use]
    pub fn is_heavy(&self) -> bool {
        matches!(self.route.method, "POST" | "PUT")
            || self.route.path == "schemas"
            || self.parses_schemas()
    }

    /// Whether each schema of its answer may have to be parsed.
    pub(crate) fn parses_schemas(&self) -> bool {
        ["format", "findTags"]
            .iter()
            .any(|it| self.parameter(it).is_some())
    }

    /// Whether it asks how the registry is, as `doctor` does.
    #[must_use]
    pub fn is_survey(&self) -> bool {
        self.route.path == SURVEY
    }

    /// The id or guid that it asks about, and the subject that chooses the context.
    #[must_use]
    pub fn named_schema(&self) -> Option<(SchemaId, String)> {
        let id = match self.route.path.split('/').nth(2)? {
            "{id}" => SchemaId::Id(self.value(0).parse().ok()?),
            "{guid}" => SchemaId::Guid(Guid::parse(self.value(0))?),
            _ => return None,
        };
        let subject = self.parameter("subject").unwrap_or_default();
        Some((id, subject::within(&self.context, subject)))
    }

    /// The same request for another registry, with the path of a route and without some parameters.
    /// Every part is escaped anew, so that no caller reaches a path that was not checked.
    pub(crate) fn call(&self, route: &str, without: &[&str]) -> Result<Call, Refusal> {
        let mut values = self.values.iter().map(String::as_str);
        let own = route.split('/').map(|it| match it.starts_with('{') {
            true => values.next().unwrap_or_default(),
            false => it,
        });
        let context = (self.context != DEFAULT_CONTEXT).then_some(["contexts", &self.context]);
        let parts: Vec<&str> = context.into_iter().flatten().chain(own).collect();
        if parts.iter().any(|it| matches!(*it, "." | "..")) {
            return Err(Refusal::new(400, "No part of the path may be . or .."));
        }
        let parts: Vec<String> = parts.into_iter().map(escaped).collect();
        let kept = (self.parameters.iter()).filter(|it| !without.contains(&it.0.as_str()));
        let query: Vec<String> = kept
            .map(|(name, value)| format!("{}={}", escaped(name), escaped(value)))
            .collect();
        Ok(Call {
            method: self.route.method.to_owned(),
            path: format!("/{}?{}", parts.join("/"), query.join("&")),
            body: match self.route.method {
                "GET" => Bytes::new(),
                _ => self.body.clone(),
            },
        })
    }

    /// The value at this place among the names of the path; empty if the route has fewer.
    pub(crate) fn value(&self, index: usize) -> &str {
        self.values.get(index).map_or("", String::as_str)
    }

    pub(crate) fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.parameters.iter().filter(move |it| it.0 == name);
        named.map(|it| it.1.as_str())
    }

    pub(crate) fn parameter<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.parameters(name).next()
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.parameter(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The items that `offset` and `limit` select. Without a limit they are `most`.
    pub(crate) fn page<I: Iterator>(&self, items: I, most: usize) -> Result<Vec<I::Item>, Refusal> {
        let count = |name| -> Result<Option<usize>, Refusal> {
            let wrong = |_| Refusal::new(400, format!("The parameter {name} must be a number"));
            let number = self.parameter(name).map(i64::from_str).transpose();
            Ok(number.map_err(wrong)?.and_then(|it| it.try_into().ok()))
        };
        let limit = count("limit")?.filter(|it| *it > 0).unwrap_or(most);
        Ok(items
            .skip(count("offset")?.unwrap_or(0))
            .take(limit)
            .collect())
    }

    pub(crate) fn body<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        let json = body::checked(self.route, &self.body)?;
        serde_json::from_str(&json).map_err(body::invalid)
    }
}

pub(crate) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

fn unescaped(text: &str) -> Result<String, Refusal> {
    let text = percent_decode_str(text).decode_utf8();
    let wrong = |error| Refusal::new(400, format!("The URL is no UTF-8: {error}"));
    Ok(text.map_err(wrong)?.into_owned())
}
