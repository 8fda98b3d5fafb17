//! The part of Elasticsearch's HTTP API that its clients search with: a request in, an answer out.
//!
//! A topic is an index, a partition a shard, and a record the document `PARTITION:OFFSET`. There is no score.

mod clauses;
mod cluster;
mod filter;
mod object;
mod page;
mod render;
mod request;

use std::time::Duration;

use chronik_model::PartitionIndex;
use serde_json::{Value, json};

use crate::clause::id;
use crate::cursor::{Cursor, Order};
use crate::logs::{Logs, Topic, select};
use crate::query::QueryError;
use filter::Filter;
use object::Object;
use page::{PAGE_BYTES, Page, Paging};
use request::Search;

/// Most searches of one `_msearch`.
const MAX_SEARCHES: usize = 32;
/// The version whose API this follows. Clients refuse a server that names none.
const API_VERSION: &str = "8.19.0";
const ROUTES: &str = "GET /, HEAD TOPICS, TOPICS/_search, TOPICS/_count, _msearch, _search/scroll, TOPIC/_doc/PARTITION:OFFSET, _cat/indices and _cluster/health";
/// Parameters that change nothing here.
const WITHOUT_EFFECT: [&str; 7] = [
    "error_trace",
    "human",
    "preference",
    "pretty",
    "request_cache",
    "search_type",
    "typed_keys",
];

/// A request, with its percent signs decoded.
#[derive(Debug, Clone)]
pub struct Request {
    /// `GET`, `POST` and so on.
    pub method: String,
    /// The parts of the path.
    pub path: Vec<String>,
    /// What follows the question mark.
    pub parameters: Vec<(String, String)>,
    /// The body.
    pub body: bytes::Bytes,
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The status of HTTP.
    pub status: u16,
    /// `application/json`, or `text/plain` for a table.
    pub content_type: &'static str,
    /// The body.
    pub body: String,
}

/// The server that a request is answered in.
pub trait Host {
    /// Milliseconds since 1970.
    fn now_ms(&self) -> i64;

    /// The time since this request had its turn.
    fn elapsed(&self) -> Duration;

    /// Is called after each read, and may wait to let others work. `false` if nobody wants the answer any more.
    fn pace(&mut self) -> bool;
}

/// Answers any request but `GET /`, which is [`about`].
pub fn answer(request: &Request, logs: &mut dyn Logs, host: &mut dyn Host) -> Answer {
    let mut serving = Serving {
        request,
        logs,
        host,
        room_bytes: PAGE_BYTES,
        has_notes: false,
    };
    serving.filtered().unwrap_or_else(|refusal| refusal)
}

/// What a client asks first.
#[must_use]
pub fn about(node: &str, cluster_id: &str, version: &str) -> Answer {
    Answer::ok(&json!({
        "name": node,
        "cluster_name": cluster_id,
        "cluster_uuid": cluster_id,
        // The client for Java needs all of these.
        "version": {
            "number": API_VERSION,
            "build_flavor": "default",
            "build_type": "unknown",
            "build_hash": "unknown",
            "build_date": "1970-01-01T00:00:00Z",
            "build_snapshot": false,
            "lucene_version": "0.0.0",
            "minimum_wire_compatibility_version": API_VERSION,
            "minimum_index_compatibility_version": API_VERSION,
        },
        "tagline": "You Know, for Search",
        "chronik": { "version": version, "routes": ROUTES },
    }))
}

impl Answer {
    /// A refusal in Elasticsearch's form. Clients choose their exception by the status and by `kind`.
    #[must_use]
    pub fn error(status: u16, kind: &str, reason: &str) -> Self {
        let cause = json!({ "type": kind, "reason": reason });
        let error = json!({ "type": kind, "reason": reason, "root_cause": [cause] });
        Self::json(
            status,
            json!({ "error": error, "status": status }).to_string(),
        )
    }

    fn ok(body: &Value) -> Self {
        Self::json(200, body.to_string())
    }

    const fn json(status: u16, body: String) -> Self {
        Self {
            status,
            content_type: "application/json",
            body,
        }
    }

    fn unavailable(reason: &str) -> Self {
        Self::error(503, "search_phase_execution_exception", reason)
    }
}

impl From<QueryError> for Answer {
    fn from(error: QueryError) -> Self {
        Self::error(400, "parsing_exception", &error.0)
    }
}

/// One request while it is answered. An `Err` is an answer too.
struct Serving<'a> {
    request: &'a Request,
    logs: &'a mut dyn Logs,
    host: &'a mut dyn Host,
    /// What further hits may take, in all searches of the request together.
    room_bytes: usize,
    /// A search has left something out.
    has_notes: bool,
}

impl Serving<'_> {
    /// The answer with what `filter_path` wants of it. Errors stay whole, and so do notes.
    fn filtered(&mut self) -> Result<Answer, Answer> {
        let mut parameters = self.request.parameters.iter();
        let list = parameters.rfind(|it| it.0 == "filter_path");
        let filter = list.map(|it| Filter::parse(&it.1)).transpose()?;
        let mut answer = self.route()?;
        if let Some(mut filter) = filter {
            if self.has_notes {
                filter.keep(["chronik.notes", "responses.chronik.notes"]);
            }
            answer.body = filter.apply(&answer.body).unwrap_or(answer.body);
        }
        Ok(answer)
    }

    fn route(&mut self) -> Result<Answer, Answer> {
        let request = self.request;
        let path: Vec<_> = request.path.iter().map(String::as_str).collect();
        match (request.method.as_str(), path.as_slice()) {
            ("DELETE", ["_search", "scroll", ..]) => {
                Ok(Answer::ok(&json!({ "succeeded": true, "num_freed": 0 })))
            }
            ("GET" | "POST", ["_search", "scroll"]) => self.scroll(None),
            ("GET" | "POST", ["_search", "scroll", token]) => self.scroll(Some(token)),
            ("GET" | "POST", ["_search"]) => self.search("*", self.options()?),
            ("GET" | "POST", [list, "_search"]) => self.search(list, self.options()?),
            ("GET" | "POST", ["_count"]) => self.count("*"),
            ("GET" | "POST", [list, "_count"]) => self.count(list),
            ("GET" | "POST", ["_msearch"]) => self.several("*"),
            ("GET" | "POST", [list, "_msearch"]) => self.several(list),
            ("GET" | "HEAD", [topic, "_doc", id]) => self.document(topic, id),
            ("GET", ["_cat", "indices"]) => self.indices("*"),
            ("GET", ["_cat", "indices", list]) => self.indices(list),
            ("GET", ["_cluster", "health"]) => self.health("*"),
            ("GET", ["_cluster", "health", list]) => self.health(list),
            ("HEAD", [list]) => self.exists(list),
            (method, _) => {
                let asked = format!("{method} /{}", path.join("/"));
                let what = format!("is not served. This port only reads, by {ROUTES}");
                Err(QueryError::about(&asked, &what).into())
            }
        }
    }

    /// The body, with the parameters over it.
    fn options(&self) -> Result<Object, QueryError> {
        self.options_of(&self.request.body)
    }

    fn options_of(&self, body: &[u8]) -> Result<Object, QueryError> {
        let mut options = Object::parse("the request", body)?;
        options.overlay(&self.request.parameters);
        options.skip(&WITHOUT_EFFECT);
        options.skip(&["filter_path"]);
        Ok(options)
    }

    fn topics(&mut self, list: &str, options: &mut Object) -> Result<Vec<Topic>, Answer> {
        let may_be_missing = options.flag("ignore_unavailable")?.unwrap_or(false);
        select(self.all_topics()?, list, may_be_missing).map_err(|name| {
            let reason = QueryError::about(&name, "is no topic: see _cat/indices");
            Answer::error(404, "index_not_found_exception", &reason.0)
        })
    }

    fn all_topics(&mut self) -> Result<Vec<Topic>, Answer> {
        self.logs.topics().map_err(|it| Answer::unavailable(&it))
    }

    fn search(&mut self, list: &str, mut options: Object) -> Result<Answer, Answer> {
        let search = Search::parse(&mut options, self.host.now_ms())?;
        let topics = self.topics(list, &mut options)?;
        options.end()?;
        let mut cursor = Cursor::new(search.query, search.order, &topics).with_hints(search.hints);
        (cursor.size, cursor.has_source) = (search.size, search.has_source);
        cursor.is_scroll = search.is_scroll;
        self.page(cursor, search.paging)
    }

    fn scroll(&mut self, in_path: Option<&str>) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        let token = match in_path {
            Some(token) => token.to_owned(),
            None => options.needed_text("scroll_id")?,
        };
        options.skip(&["scroll"]);
        options.end()?;
        let cursor = Cursor::from_token(&token, &self.all_topics()?)
            .map_err(|it| Answer::error(404, "search_context_missing_exception", &it.0))?;
        let paging = Paging {
            counts_to: if cursor.size == 0 { u64::MAX } else { 0 },
            ..Paging::PLAIN
        };
        self.page(cursor, paging)
    }

    fn page(&mut self, cursor: Cursor, paging: Paging) -> Result<Answer, Answer> {
        Ok(Answer::json(200, self.fill(cursor, paging)?.render()))
    }

    fn fill(&mut self, cursor: Cursor, paging: Paging) -> Result<Page, Answer> {
        let page = Page::fill(cursor, paging, self.logs, self.host, &mut self.room_bytes)?;
        self.has_notes |= page.has_notes;
        Ok(page)
    }

    /// The answer has no place to say that it is partial, so it is exact or an error.
    fn count(&mut self, list: &str) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        let (query, hints) = request::query(&mut options, self.host.now_ms())?;
        let topics = self.topics(list, &mut options)?;
        options.end()?;
        let mut cursor = Cursor::new(query, Order::AsStored, &topics).with_hints(hints);
        cursor.size = 0;
        let page = self.fill(cursor, Paging::EXACT)?;
        let shards = render::shards(&page.coverage);
        let count = json!({ "count": page.total, "_shards": shards, "chronik": page.told });
        Ok(Answer::ok(&count))
    }

    /// A line that names topics, and a line with a search, again and again.
    fn several(&mut self, default_list: &str) -> Result<Answer, Answer> {
        let request = self.request;
        let lines = request.body.trim_ascii_end().split(|it| *it == b'\n');
        let lines: Vec<_> = lines.take(2 * MAX_SEARCHES + 1).collect();
        let (pairs, []) = lines.as_chunks::<2>() else {
            let reason = format!("_msearch takes 1 to {MAX_SEARCHES} pairs of lines");
            return Err(QueryError(reason).into());
        };
        let mut one = |[header, body]: &[&[u8]; 2]| {
            let mut header = Object::parse("the header", header)?;
            let named = header.list("index");
            let named = named.iter().map(object::scalar);
            let list = named.collect::<Result<Vec<_>, _>>()?.join(",");
            let mut options = self.options_of(body)?;
            if header.flag("ignore_unavailable")? == Some(true) {
                options.overlay(&[("ignore_unavailable".to_owned(), String::new())]);
            }
            header.skip(&WITHOUT_EFFECT);
            header.end()?;
            self.search(if list.is_empty() { default_list } else { &list }, options)
        };
        let answers = pairs.iter().map(|pair| match one(pair) {
            Ok(found) => render::with_raw(&found.body, "status", "200"),
            Err(refusal) => refusal.body,
        });
        let answers = format!("[{}]", answers.collect::<Vec<_>>().join(","));
        let took = json!({ "took": self.host.elapsed().as_millis() }).to_string();
        Ok(Answer::json(
            200,
            render::with_raw(&took, "responses", &answers),
        ))
    }

    fn document(&mut self, topic: &str, wanted: &str) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        if topic.contains(['*', ',']) || topic == "_all" {
            return Err(QueryError::about(topic, "is not the name of one topic").into());
        }
        let topics = self.topics(topic, &mut options)?;
        options.end()?;
        let cursor = Cursor::new(id(wanted)?, Order::AsStored, &topics);
        let page = self.fill(cursor, Paging::EXACT)?;
        Ok(match page.hits.first() {
            Some(hit) => Answer::json(200, render::with_raw(hit, "found", "true")),
            None => {
                let missing =
                    json!({ "_index": topic, "_id": wanted, "found": false, "chronik": page.told });
                Answer::json(404, missing.to_string())
            }
        })
    }

    /// `docs.count` counts offsets, of which a compacted topic has more than records.
    fn indices(&mut self, list: &str) -> Result<Answer, Answer> {
        let mut options = self.options()?;
        let (format, has_header) = (options.text("format")?, options.flag("v")?);
        let topics = self.topics(list, &mut options)?;
        options.end()?;
        let names = topics.iter().flat_map(|topic| {
            let indexes = (0..).map(PartitionIndex).take(topic.partitions);
            indexes.map(|index| (topic.name.clone(), index))
        });
        let mut all = self.logs.extents(&Vec::from_iter(names), None).into_iter();
        let rows = topics.iter().map(|topic| {
            let extents = Vec::from_iter(all.by_ref().take(topic.partitions));
            let health = match extents.iter().all(Result::is_ok) {
                true => "green",
                false => "red",
            };
            let offsets = extents
                .iter()
                .flatten()
                .map(|it| it.log.end.since(it.log.start));
            let offsets = offsets.fold(0, i64::saturating_add).to_string();
            let (name, partitions) = (topic.name.as_str(), topic.partitions.to_string());
            [health, "open", name, &partitions, &offsets].map(str::to_owned)
        });
        let names = ["health", "status", "index", "pri", "docs.count"];
        match format.as_deref() {
            Some("json") => Ok(Answer::ok(&render::objects(names, rows))),
            None | Some("text") => {
                let header = (has_header == Some(true)).then(|| names.map(str::to_owned));
                Ok(Answer {
                    status: 200,
                    content_type: "text/plain; charset=utf-8",
                    body: render::columns(&header.into_iter().chain(rows).collect::<Vec<_>>()),
                })
            }
            Some(other) => Err(QueryError::about(other, "is no format: write json or text").into()),
        }
    }
}
