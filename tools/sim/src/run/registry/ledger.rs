//! What the registries have answered, and the promises that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_model::Mono;
use chronik_model::rights::Operation;
use chronik_protocol::own::registry::{Call, CallAnswer};
use chronik_registry::{Decision, Image, Occasion, Request, Rights, decide};
use serde_json::{Value, json};

use crate::checker::{Rule, Violation};
use crate::world::Counters;

/// A request that changes the registry. A schema goes by its number.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    /// Under one of the subjects that all nodes share.
    Register { subject: u64, schema: u64 },
    /// Carried out twice, it deletes two versions.
    DeleteLatest { subject: u64 },
    /// Under a subject of its own. The next two follow.
    RegisterAlone(u64),
    /// Its id still names it.
    DeleteSoftly(u64),
    /// Its id names nothing, and no other schema may get it.
    DeleteForGood(u64),
}

/// The answers of all nodes.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) counters: Counters,
    pub(super) story: Vec<(Mono, String)>,
    /// The first.
    pub(super) violation: Option<Violation>,
    /// In the order of the answers.
    promises: Vec<Promise>,
    /// The schema of each id that was answered.
    schemas: BTreeMap<i64, u64>,
    /// Schemas whose permanent deletion has begun.
    doomed: BTreeSet<u64>,
    /// Subject and version of the answers to [`Change::DeleteLatest`].
    deleted: BTreeSet<(String, i64)>,
    /// Numbers of schemas that were given out.
    numbers: u64,
}

/// What a read has to find from an answer on.
#[derive(Debug)]
struct Promise {
    path: String,
    /// `None` for 404.
    schema: Option<u64>,
}

struct SuperUser;

impl Ledger {
    pub(super) fn new() -> Self {
        Self {
            counters: Counters::of(COUNTERS),
            story: Vec::new(),
            violation: None,
            promises: Vec::new(),
            schemas: BTreeMap::new(),
            doomed: BTreeSet::new(),
            deleted: BTreeSet::new(),
            numbers: 0,
        }
    }

    /// Two calls in a row get the same, so that nodes register one schema at once. It is even.
    pub(super) const fn shared_schema(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers / 2 * 2
    }

    /// A schema that no other call gets. It is odd.
    pub(super) const fn own_schema(&mut self) -> u64 {
        self.numbers += 2;
        self.numbers / 2 * 2 + 1
    }

    /// How many promises were given until now.
    pub(super) const fn promises(&self) -> usize {
        self.promises.len()
    }

    pub(super) fn answered(&mut self, now: Mono, change: Change, answer: &CallAnswer) {
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        match (change, answer.status) {
            (Change::Register { schema, .. } | Change::RegisterAlone(schema), 200) => {
                self.registered(now, schema, body["id"].as_i64().unwrap_or(0));
            }
            (Change::DeleteLatest { subject }, 200) => {
                let (subject, version) = (shared(subject), body.as_i64().unwrap_or(0));
                self.promise(format!("/subjects/{subject}/versions/{version}"), None);
                self.deleted.insert((subject, version));
                self.counters.add("versions-deleted", 1);
            }
            (Change::DeleteLatest { .. }, 404) => {}
            (Change::DeleteSoftly(schema), 200) => {
                self.promise(format!("/subjects/own-{schema}/versions/1"), None);
                self.doomed.insert(schema);
            }
            (Change::DeleteForGood(schema), 200) => {
                let id = self.schemas.iter().find(|it| *it.1 == schema);
                let id = id.map_or(0, |it| *it.0);
                self.promise(format!("/schemas/ids/{id}"), None);
                self.counters.add("schemas-erased", 1);
            }
            _ => self.accuse(Rule::StaleSchema, now, format!("{change:?} gets {body}")),
        }
    }

    /// Holds an image to some promises. All of them were given before its node asked for the log's end.
    pub(super) fn check(&mut self, rule: Rule, now: Mono, image: &Image, promises: Range<usize>) {
        let broken = self.promises[promises].iter().find_map(|promise| {
            let answer = decide_on(image, "GET", &promise.path, None, (0, 0)).answer;
            let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
            let is_kept = match (promise.schema, answer.status) {
                (Some(schema), 200) => body["schema"].as_str()?.contains(&field(schema)),
                (Some(schema), 404) => self.doomed.contains(&schema),
                (None, status) => status == 404,
                (Some(_), _) => false,
            };
            (!is_kept).then(|| format!("{promise:?} is answered with {body}"))
        });
        if let Some(what) = broken {
            self.accuse(rule, now, what);
        }
    }

    /// When every request is answered, and the image was loaded anew.
    pub(super) fn audit(&mut self, now: Mono, image: &Image) {
        self.check(Rule::Lost, now, image, 0..self.promises());
        let deleted = image.all().filter(|it| it.is_deleted);
        let mut deleted = deleted.map(|it| (it.subject.to_string(), i64::from(it.number)));
        let unasked = deleted.find(|it| it.0.starts_with("shared") && !self.deleted.contains(it));
        if let Some((subject, version)) = unasked {
            let what = format!("version {version} of {subject} is deleted, and no answer says so");
            self.accuse(Rule::Duplicate, now, what);
        }
    }

    pub(super) fn accuse(&mut self, rule: Rule, now: Mono, what: String) {
        let violation = Violation::new(rule, now, what);
        self.violation.get_or_insert(violation);
    }

    fn registered(&mut self, now: Mono, schema: u64, id: i64) {
        let before = self.schemas.insert(id, schema);
        if let Some(other) = before.filter(|it| *it != schema) {
            let what = format!("id {id} was answered for the schemas {other} and {schema}");
            self.accuse(Rule::TwoSchemas, now, what);
        }
        self.promise(format!("/schemas/ids/{id}"), Some(schema));
        self.counters.add("ids-answered", 1);
    }

    fn promise(&mut self, path: String, schema: Option<u64>) {
        self.promises.push(Promise { path, schema });
    }
}

impl Change {
    pub(super) fn decide(self, image: &Image, now_ms: i64) -> Decision {
        let (method, path, schema) = match self {
            Self::Register { subject, schema } => {
                ("POST", shared(subject) + "/versions", Some(schema))
            }
            Self::DeleteLatest { subject } => {
                ("DELETE", shared(subject) + "/versions/latest", None)
            }
            Self::RegisterAlone(schema) => ("POST", format!("own-{schema}/versions"), Some(schema)),
            Self::DeleteSoftly(schema) => ("DELETE", format!("own-{schema}"), None),
            Self::DeleteForGood(schema) => ("DELETE", format!("own-{schema}?permanent=true"), None),
        };
        decide_on(
            image,
            method,
            &format!("/subjects/{path}"),
            schema,
            (now_ms, 0),
        )
    }

    /// What its client asks next.
    pub(super) const fn sequel(self) -> Option<Self> {
        match self {
            Self::RegisterAlone(schema) => Some(Self::DeleteSoftly(schema)),
            Self::DeleteSoftly(schema) => Some(Self::DeleteForGood(schema)),
            Self::Register { .. } | Self::DeleteLatest { .. } | Self::DeleteForGood(_) => None,
        }
    }
}

impl Rights for SuperUser {
    fn has(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }
}

/// Each schema can read all others.
pub(in crate::run) fn decide_on(
    image: &Image,
    method: &str,
    path: &str,
    schema: Option<u64>,
    (now_ms, id_floor): (i64, i32),
) -> Decision {
    let body = schema.map(|schema| {
        let field = format!(r#"{{"name":{},"type":"int","default":0}}"#, field(schema));
        let record = format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
        json!({ "schema": record }).to_string()
    });
    let call = Call {
        method: method.to_owned(),
        path: path.to_owned(),
        body: body.unwrap_or_default().into(),
    };
    let occasion = Occasion {
        rights: &SuperUser,
        cluster_id: "sim",
        now_ms,
        id_floor,
    };
    let request = Request::parse(&call).expect("the route exists");
    decide(image, occasion, &request)
}

fn shared(subject: u64) -> String {
    format!("shared-{subject}")
}

/// The name of a schema's only field, in quotes.
pub(in crate::run) fn field(schema: u64) -> String {
    format!("\"f{schema}\"")
}

/// What a range of seeds has to exercise.
const COUNTERS: [&str; 7] = [
    "operations",
    "ids-answered",
    "versions-deleted",
    "schemas-erased",
    "appends-too-late",
    "appends-in-doubt",
    "leaders-changed",
];
