//! From a request to its answer, in two steps. The first needs no body and does not block.

use std::slice::from_ref;
use std::time::Duration;

use chronik_client::shape::{Field, Shape};
use chronik_http::{
    Access, GET_OR_HEAD, Need, Problem, Request, Response, Route as Row, Visit, decoded,
};
use serde_json::{Map, Value};

use crate::call::{Call, Input};
use crate::message::{json, ok};
use crate::routes::{Handler, ROUTES, Route};
use crate::shape::{self, check_fields};
use crate::{Console, docs, openapi};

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

/// A request of the API that was let in.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) route: &'static Route,
    handler: Handler,
    input: Input,
    most: Need,
}

/// The rows for the port's table: the API, and then the pages. Those are the same on every server, so everybody gets them.
pub(crate) fn routes() -> Vec<Row> {
    let of_api =
        served().map(|(it, _)| Row::new(from_ref(&it.method), it.path, Access::Guarded(it.need)));
    let pages = FILES
        .iter()
        .map(|it| it.0)
        .chain(["/openapi.json", "/docs"]);
    let pages = pages.map(|path| Row {
        // Programs get the index of the port there.
        accepted: (path == "/").then_some("text/html"),
        ..Row::new(GET_OR_HEAD, path, Access::Everybody)
    });
    of_api.chain(pages).collect()
}

pub(crate) fn page(path: &str) -> Option<Response> {
    let file = || {
        FILES
            .iter()
            .find(|it| it.0 == path)
            .map(|it| ok(it.1, it.2))
    };
    match path {
        "/" => file().map(|it| it.with("vary", "accept")),
        "/openapi.json" => Some(json(openapi::document())),
        "/docs" => Some(ok(HTML, docs::page().into_bytes())),
        _ => file(),
    }
}

fn served() -> impl Iterator<Item = (&'static Route, Handler)> {
    ROUTES.iter().filter_map(|it| Some((it, it.handler?)))
}

impl Admitted {
    /// The first step.
    pub(crate) fn new(request: Request<'_>) -> Result<Self, Problem> {
        let Request { head, most, .. } = request;
        let (route, handler) = served().nth(request.route).ok_or_else(Problem::no_route)?;
        // Browsers and proxies drop `.` and `..` from a path, even escaped. So a `-` there lets the query give that value.
        let dashes = request.values.iter().filter(|it| it.1 == "-");
        let mut in_query = route.query.concat();
        in_query.extend(dashes.map(|it| Field::of::<String>(it.0, "")));
        let values = request.values.into_iter();
        let mut input: Map<_, _> = values
            .map(|(name, it)| (name.to_owned(), it.into()))
            .collect();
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
            .try_for_each(|(name, it)| shape::check(Shape::Text, name, it)))
        .map_err(|why| Problem::new(400, why))?;
        input.append(&mut parameters(in_query, head.query)?);
        Ok(Self {
            route,
            handler,
            input: Input(input),
            most,
        })
    }

    /// The second step. It blocks.
    pub(crate) fn answer(
        mut self,
        body: &[u8],
        console: &Console,
        visit: &mut Visit,
    ) -> Result<Value, Problem> {
        let timeout = match self.route.need {
            Need::Look | Need::Read => TIMEOUT,
            Need::Change => CHANGE_TIMEOUT,
        };
        let mut client = console.client(visit, timeout)?;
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
            console,
            visit,
            most: self.most,
        })
    }
}

/// An unknown one is refused: a misspelled `dry_run` would make the change.
fn parameters(mut fields: Vec<Field>, query: &str) -> Result<Map<String, Value>, Problem> {
    let mut given = Map::new();
    for pair in query
        .replace('+', " ")
        .split('&')
        .filter(|it| !it.is_empty())
    {
        let (name, text) = pair.split_once('=').unwrap_or((pair, "true"));
        let field = fields.iter().find(|it| it.name == name);
        let value = field.map(|it| shape::parse(it.shape, decoded(text)));
        // "null" is no way to say yes or no.
        let value = value.filter(|it| !it.is_null());
        given.insert(name.to_owned(), value.unwrap_or_else(|| text.into()));
    }
    // As with the fields of a body, one that is missing is named after the login.
    fields.iter_mut().for_each(|it| it.is_required = false);
    check_fields(&fields, &given).map_err(|why| Problem::new(400, why))?;
    Ok(given)
}
