//! From a request to its answer, in two steps. The first needs no body and does not block.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::call::{Call, Host, Input};
use crate::guard::{Need, Rules};
use crate::message::{Head, Problem, Response};
use crate::routes::{Handler, ROUTES, Route};
use crate::shape::{Shape, check_fields};
use crate::{docs, openapi};

/// How long the cluster has for one request. To create thousands of partitions takes longest.
const TIMEOUT: Duration = Duration::from_secs(10);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);

const HTML: &str = "text/html; charset=utf-8";
/// What `npm run build` has made of `web/src`.
#[rustfmt::skip]
const FILES: [(&str, &str, &[u8]); 3] = [
    ("/", HTML, include_bytes!("../web/dist/index.html")),
    ("/console/app.css", "text/css; charset=utf-8", include_bytes!("../web/dist/app.css")),
    ("/console/icon.svg", "image/svg+xml", include_bytes!("../web/dist/icon.svg")),
];

/// What the first step has come to.
#[derive(Debug)]
pub enum Begun {
    /// A file, or a refusal.
    Answered(Response),
    /// The second step is due.
    Work(Work),
}

/// A request that was let in.
#[derive(Debug)]
pub struct Work {
    route: &'static Route,
    handler: Handler,
    input: Input,
    most: Need,
    challenges: Vec<&'static str>,
}

/// The first step.
#[must_use]
pub fn begin(head: &Head<'_>, rules: &Rules) -> Begun {
    if let Some(file) = file(head) {
        return Begun::Answered(file);
    }
    match Work::admit(head, rules) {
        Ok(work) => Begun::Work(work),
        Err(problem) => Begun::Answered(challenge(problem, rules.challenges(head))),
    }
}

impl Work {
    fn admit(head: &Head<'_>, rules: &Rules) -> Result<Self, Problem> {
        let (route, handler, mut input) = find(head)?;
        let most = rules.admit(head)?;
        if let Some(why) = route.need.refusal(most) {
            return Err(Problem::new(403, why));
        }
        // A form of a foreign page can not send this type.
        let media = head
            .header("content-type")
            .and_then(|it| it.split(';').next());
        let is_json = media.is_some_and(|it| it.trim().eq_ignore_ascii_case("application/json"));
        if route.takes_body() && !is_json {
            return Err(Problem::new(415, "send Content-Type: application/json"));
        }
        // To ignore it would be wrong: a `dry_run` in it would make the change.
        let has_body = head.header("transfer-encoding").is_some()
            || head.header("content-length").is_some_and(|it| it != "0");
        if has_body && !route.takes_body() {
            return Err(Problem::new(400, "this route takes no body"));
        }
        (input
            .iter()
            .try_for_each(|(name, it)| Shape::Text.check(name, it)))
        .map_err(|why| Problem::new(400, why))?;
        input.append(&mut parameters(route, head.query)?);
        Ok(Self {
            route,
            handler,
            input: Input(input),
            most,
            challenges: rules.challenges(head),
        })
    }

    /// Whether the second step needs the body.
    #[must_use]
    pub fn takes_body(&self) -> bool {
        self.route.takes_body()
    }

    /// Whether it may take seconds, and holds records in memory.
    #[must_use]
    pub fn reads_records(&self) -> bool {
        self.route.need == Need::Read
    }

    /// The second step. It blocks.
    #[must_use]
    pub fn run(mut self, body: &[u8], host: &mut dyn Host) -> Response {
        let challenges = std::mem::take(&mut self.challenges);
        match self.answer(body, host) {
            Ok(answer) => Response::json(&answer),
            Err(problem) => challenge(problem, challenges),
        }
    }

    fn answer(mut self, body: &[u8], host: &mut dyn Host) -> Result<Value, Problem> {
        let timeout = match self.route.need {
            Need::Look | Need::Read => TIMEOUT,
            Need::Change => CHANGE_TIMEOUT,
        };
        let mut client = host.client(timeout).map_err(|why| Problem::new(401, why))?;
        // The node checks the credentials before any handler runs.
        client.nodes()?;
        let mut parameters = self.route.query.iter().copied().flatten();
        if let Some(it) =
            parameters.find(|it| it.is_required && !self.input.0.contains_key(it.name))
        {
            return Err(Problem::new(400, format!("{} is missing", it.name)));
        }
        let mut given = match body {
            [] => Map::new(),
            body => serde_json::from_slice(body).map_err(|error| {
                Problem::new(400, format!("the body is no JSON object: {error}"))
            })?,
        };
        check_fields(self.route.body, &given).map_err(|why| Problem::new(400, why))?;
        self.input.0.append(&mut given);
        (self.handler)(&mut Call {
            input: self.input,
            client,
            host,
            most: self.most,
        })
    }
}

/// Where no header would get the caller in, it is not asked for one.
fn challenge(mut problem: Problem, challenges: Vec<&'static str>) -> Response {
    match problem.status {
        401 if challenges.is_empty() => problem.status = 403,
        401 => problem.challenges = challenges,
        _ => {}
    }
    problem.into()
}

/// These are the same on every server, so everybody gets them.
fn file(head: &Head<'_>) -> Option<Response> {
    match head.path {
        _ if !matches!(head.method, "GET" | "HEAD") => None,
        "/openapi.json" => Some(Response::json(&openapi::document())),
        "/docs" => Some(Response::ok(HTML, docs::page().into_bytes())),
        path => {
            let (_, content_type, bytes) = FILES.iter().find(|it| it.0 == path)?;
            Some(Response::ok(content_type, *bytes))
        }
    }
}

/// The route, with the values in its path.
fn find(head: &Head<'_>) -> Result<(&'static Route, Handler, Map<String, Value>), Problem> {
    let mut methods = Vec::new();
    for route in ROUTES {
        let Some((values, handler)) = values_in(route.path, head.path).zip(route.handler) else {
            continue;
        };
        if route.method == head.method {
            return Ok((route, handler, values));
        }
        methods.push(route.method);
    }
    Err(match methods.is_empty() {
        true => Problem::new(404, "there is no such route: see /docs"),
        false => Problem::new(405, format!("this route takes {}", methods.join(" and "))),
    })
}

fn values_in(pattern: &str, path: &str) -> Option<Map<String, Value>> {
    let (mut values, mut parts) = (Map::new(), path.split('/'));
    for wanted in pattern.split('/') {
        let part = parts.next()?;
        match wanted.strip_prefix('{') {
            Some(name) => _ = values.insert(name.replace('}', ""), decoded(part).into()),
            None if part == wanted => {}
            None => return None,
        }
    }
    parts.next().is_none().then_some(values)
}

/// An unknown one is refused: a misspelled `dry_run` would make the change.
fn parameters(route: &Route, query: &str) -> Result<Map<String, Value>, Problem> {
    let (mut fields, mut given) = (route.query.concat(), Map::new());
    for pair in query
        .replace('+', " ")
        .split('&')
        .filter(|it| !it.is_empty())
    {
        let (name, text) = pair.split_once('=').unwrap_or((pair, "true"));
        let field = fields.iter().find(|it| it.name == name);
        let value = field.map(|it| it.shape.parse(decoded(text)));
        // "null" is no way to say yes or no.
        let value = value.filter(|it| !it.is_null());
        given.insert(name.to_owned(), value.unwrap_or_else(|| text.into()));
    }
    // As with the fields of a body, one that is missing is named after the login.
    fields.iter_mut().for_each(|it| it.is_required = false);
    check_fields(&fields, &given).map_err(|why| Problem::new(400, why))?;
    Ok(given)
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
