//! The reading part of Iceberg's REST catalog. It keeps nothing, so any node answers for any table.
//!
//! A caller sees the tables of the topics that it may read. It reads their files with keys of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_client::calls::{self, FetchOptions, FetchPosition};
use chronik_client::{Client, ClientError};
use chronik_http::{
    Access, Begun, GET_OR_HEAD, Inside, Lane, LaneLimits, Need, Node, Problem, Request, Response,
    Route, Visit,
};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicName};
use chronik_runtime::log;
use chronik_settings::{HostPort, ServerConfig};
use chronik_table::{Progress, table_name};
use chronik_table_client::Warehouse;
use serde_json::{Value, json};

use crate::tokens;

/// Requests that run at once, and that run or wait.
const RUNNING: usize = 4;
const PLACES: usize = 64;
/// For the metadata of one table.
const REQUEST_BYTES: usize = 2 << 20;

const ROUTES: [(&str, Question); 5] = [
    ("/v1/config", Question::Config),
    ("/v1/namespaces", Question::Namespaces),
    ("/v1/namespaces/{namespace}", Question::Namespace),
    ("/v1/namespaces/{namespace}/tables", Question::Tables),
    ("/v1/namespaces/{namespace}/tables/{table}", Question::Table),
];

#[derive(Debug)]
pub(crate) struct CatalogPort {
    node: Arc<dyn Node>,
    inside: Inside,
    lane: Arc<Lane>,
    warehouse: Arc<Warehouse>,
}

#[derive(Clone, Copy)]
enum Question {
    Config,
    Namespaces,
    Namespace,
    Tables,
    Table,
}

pub(crate) fn routes() -> Vec<Route> {
    let reading = ROUTES.map(|it| Route::new(GET_OR_HEAD, it.0, Access::Guarded(Need::Read)));
    let login = Route::new(&["POST"], "/v1/oauth/tokens", Access::Login);
    reading.into_iter().chain([login]).collect()
}

/// Clients choose their exception by the status and the type.
pub(crate) fn refusal(problem: &Problem) -> Response {
    let mut response = match problem.status {
        401 => error(401, "NotAuthorizedException", &problem.detail),
        403 => error(403, "ForbiddenException", &problem.detail),
        404 | 405 => error(
            406,
            "UnsupportedOperationException",
            "this catalog only lists and loads tables",
        ),
        429 | 503 => error(503, "ServiceUnavailableException", &problem.detail),
        status => error(status, "BadRequestException", &problem.detail),
    };
    response.headers.extend(
        problem
            .challenges
            .iter()
            .map(|it| ("www-authenticate", (*it).into())),
    );
    response
}

impl CatalogPort {
    pub(crate) fn new(
        node: &Arc<dyn Node>,
        config: &ServerConfig,
        address: &HostPort,
        warehouse: Arc<Warehouse>,
    ) -> Self {
        let limits = LaneLimits {
            thread: "catalog",
            places: PLACES,
            busy: format!("{PLACES} requests run or wait: try again"),
            running: RUNNING,
            memory_bytes: REQUEST_BYTES,
            takes_body_first: true,
        };
        Self {
            node: Arc::clone(node),
            inside: Inside::new(config, node, address.is_loopback()),
            lane: Lane::new(node, limits),
            warehouse,
        }
    }

    pub(crate) fn begin(self: &Arc<Self>, request: Request<'_>) -> Begun {
        let port = Arc::clone(self);
        let header = request.head.header("authorization").map(str::to_owned);
        let Some(&(_, question)) = ROUTES.get(request.route) else {
            return Begun::Work(self.lane.work(true, move |body, visit| {
                let check = |it: &str| port.log_in(visit, Some(it)).map(drop);
                let form = String::from_utf8_lossy(&body);
                Ok(tokens::answer(
                    &port.inside,
                    &form,
                    header.as_deref(),
                    &check,
                ))
            }));
        };
        let mut values: BTreeMap<_, _> = request.values.into_btree();
        let parent = request
            .head
            .query
            .split('&')
            .find_map(|it| it.strip_prefix("parent="));
        if let Some(parent) = parent.filter(|it| !it.is_empty()) {
            values
                .entry("namespace")
                .or_insert_with(|| parent.to_owned());
        }
        let is_head = request.head.method == "HEAD";
        Begun::Work(self.lane.work(false, move |_, visit| {
            let header = header.map(|it| tokens::unwrapped(&port.inside, &it));
            let client = port.log_in(visit, header.as_deref())?;
            let response = port.answer(question, &values, client)?;
            Ok(if is_head && response.status == 200 {
                Response::empty(204)
            } else {
                response
            })
        }))
    }

    fn log_in(&self, visit: &Visit, authorization: Option<&str>) -> Result<Client, Problem> {
        let login = self.inside.login_with(visit, authorization);
        let login = login.map_err(|why| Problem::new(401, why))?;
        let mut client = crate::client_within(login.named("chronik-catalog"));
        // The first request has the node check the credentials.
        client.brokers().map_err(problem)?;
        Ok(client)
    }

    fn answer(
        &self,
        question: Question,
        values: &BTreeMap<&str, String>,
        mut client: Client,
    ) -> Result<Response, Problem> {
        let namespace = self.warehouse.namespace();
        if values.get("namespace").is_some_and(|it| it != namespace) {
            return Ok(error(
                404,
                "NoSuchNamespaceException",
                &format!("the only namespace is {namespace}"),
            ));
        }
        let body = match question {
            Question::Config => {
                // A table's `config` would overrule a reader's own address, and DuckDB would drop its keys for it.
                let mut defaults = self.warehouse.bucket_properties().clone();
                // It would also drop them for the region, unless it knows that the port hands out none.
                defaults.insert("access_delegation_mode", "none".to_owned());
                json!({"defaults": defaults, "overrides": {}, "endpoints": endpoints()})
            }
            Question::Namespaces if values.contains_key("namespace") => json!({"namespaces": []}),
            Question::Namespaces => json!({"namespaces": [[namespace]]}),
            Question::Namespace => json!({"namespace": [namespace], "properties": {}}),
            Question::Tables => {
                let identifier = |topic: &TopicName| json!({"namespace": [namespace], "name": table_name(topic.as_str())});
                let topics = readable(&mut client, self.topics())?;
                json!({"identifiers": Value::from_iter(topics.iter().map(identifier))})
            }
            Question::Table => return self.load(&mut client, &values["table"]),
        };
        Ok(response(200, &body))
    }

    /// Those that are written to tables now.
    fn topics(&self) -> Vec<TopicName> {
        let Some(view) = self.node.view() else {
            return Vec::new();
        };
        let topics = view
            .image
            .topics()
            .filter(|it| view.topic_config(it.id).table.is_enabled);
        topics.map(|it| it.name.clone()).collect()
    }

    /// It also finds the table of a topic that was deleted.
    fn load(&self, client: &mut Client, name: &str) -> Result<Response, Problem> {
        let missing = || {
            error(
                404,
                "NoSuchTableException",
                &format!("there is no table {name}"),
            )
        };
        let Ok(as_topic) = TopicName::new(name) else {
            return Ok(missing());
        };
        let loaded = self.warehouse.catalog(name).load();
        let version = loaded.as_ref().ok().and_then(Option::as_ref);
        let topic = version
            .and_then(|it| TopicName::new(&Progress::of(&it.metadata).ok()?.origin.topic).ok());
        if let Some((topic, version)) = topic.zip(version)
            && !readable(client, vec![topic])?.is_empty()
        {
            return Ok(response(200, &json!(version)));
        }
        // From here on, the answer must not tell whether another's table has this name.
        if readable(client, vec![as_topic])?.is_empty() {
            return Err(Problem::new(
                403,
                format!("the table {name} needs the permission Read on its topic"),
            ));
        }
        // What a bucket or an outside catalog says is for the operator.
        if let Err(why) = &loaded {
            log!(WARN, "the catalog port cannot load the table {name}: {why}");
            let why = "the table can not be loaded now: the node's log says why";
            return Err(Problem::new(503, why));
        }
        Ok(missing())
    }
}

/// The topics that the caller may read. A Fetch asks the node, so its ACLs and its audit log apply. It names a partition
/// that does not exist, and so needs no leader.
fn readable(client: &mut Client, topics: Vec<TopicName>) -> Result<Vec<TopicName>, Problem> {
    let position = |topic| FetchPosition::new((topic, PartitionIndex(i32::MAX)), Offset(0), 1);
    let positions = Vec::from_iter(topics.into_iter().map(position));
    let answer = client
        .ask_any(&calls::fetch(FetchOptions::up_to(1), &positions))
        .map_err(problem)?;
    let mut readable = Vec::new();
    for FetchPosition { key, .. } in positions {
        match answer.partitions.get(&key) {
            Some(Err(code)) if *code == ErrorCode::TopicAuthorizationFailed.code() => {}
            Some(Err(code)) if *code == ErrorCode::UnknownTopicOrPartition.code() => {
                readable.push(key.0)
            }
            _ => {
                return Err(Problem::new(
                    503,
                    "permissions can not be checked now: try again",
                ));
            }
        }
    }
    Ok(readable)
}

/// With this list, clients try nothing else, such as views or reports of their scans.
fn endpoints() -> Vec<String> {
    let mut all = Vec::new();
    for path in ROUTES[1..]
        .iter()
        .map(|it| it.0.replace("/v1", "/v1/{prefix}"))
    {
        all.push(format!("GET {path}"));
        all.extend(path.ends_with('}').then(|| format!("HEAD {path}")));
    }
    all
}

fn problem(error: ClientError) -> Problem {
    match matches!(error, ClientError::Login { .. }) {
        true => Problem::new(401, "the credentials are wrong"),
        false => Problem::new(503, error.to_string()),
    }
}

fn error(status: u16, kind: &str, message: &str) -> Response {
    response(
        status,
        &json!({"error": {"message": message, "type": kind, "code": status}}),
    )
}

pub(crate) fn response(status: u16, body: &Value) -> Response {
    Response::new(status, "application/json", body.to_string().into_bytes())
}
