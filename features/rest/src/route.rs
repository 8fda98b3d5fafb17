//! What the head of a request asks for, and who answers it.

use std::net::IpAddr;

use chronik_http::{Head, Response, decoded};
use chronik_model::{PartitionIndex, TopicName};
use chronik_settings::{HostPort, ServerConfig};
use serde_json::json;

use crate::consumer::{self, Operation};
use crate::format::{Format, JSON, V2, answer};
use crate::raw::Fields;
use crate::refusal::{BAD_REQUEST, Done, NO_PARTITION, NO_TOPIC, Refusal, WRONG_MEDIA_TYPE};
use crate::{Call, lists, produce, read};

/// Of a path with its query.
const MAX_URL_BYTES: usize = 8 << 10;
/// Media types without a format, which count as `binary`. A form in a browser can send none of them, and none with a format.
const PLAIN_TYPES: [&str; 4] = [
    V2,
    "application/vnd.kafka+json",
    JSON,
    "application/octet-stream",
];

/// A request without its body.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) action: Action,
    /// What `Content-Type` says.
    pub(crate) format: Format,
    /// The formats that `Accept` names.
    pub(crate) accepted: Vec<Format>,
    query: String,
    /// The URL of the port as the caller has named it.
    pub(crate) url: String,
    /// The URL of this node's port, which is another behind a balancer.
    pub(crate) node_url: String,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// Records of v3, which are written as they arrive.
    Stream(TopicName),
    Whole(Whole),
}

/// What is done once the whole body is there.
#[derive(Debug)]
pub(crate) enum Whole {
    Root,
    Clusters,
    Cluster,
    Brokers,
    Topics,
    Topic(TopicName),
    Partitions(TopicName),
    Partition(TopicName, PartitionIndex),
    Offsets(TopicName, PartitionIndex),
    Records(TopicName, PartitionIndex),
    Produce(TopicName, Option<PartitionIndex>),
    /// Of an instance in this group.
    Create(String),
    /// With the group and the name.
    Instance(String, String, Operation),
}

/// How callers reach the port.
#[derive(Debug)]
pub(crate) struct Addresses {
    scheme: &'static str,
    /// As other machines know it. Port 0 stands for one that the system has chosen.
    own: HostPort,
    is_cluster: bool,
}

impl Asked {
    pub(crate) fn of(head: &Head<'_>, addresses: &Addresses) -> Done<Self> {
        if head.path.len() + head.query.len() > MAX_URL_BYTES {
            let why = format!("the URL has more than {MAX_URL_BYTES} bytes");
            return Err(Refusal::new(414, why));
        }
        let path: Vec<_> = head.path.trim_matches('/').split('/').collect();
        let Some(action) = action(head.method, &path) else {
            let mut methods = vec!["GET", "POST", "DELETE"];
            methods.retain(|it| action(it, &path).is_some());
            return Err(match methods.is_empty() {
                true => Refusal::new(404, "there is no such route: try /topics or /v3/clusters"),
                false => Refusal::new(405, format!("this route takes {}", methods.join(" and "))),
            });
        };
        let header = |name| head.header(name).unwrap_or_default().to_ascii_lowercase();
        let (url, node_url) = addresses.urls(head.header("host"));
        Ok(Self {
            action: action?,
            format: format_of_body(head)?,
            accepted: Format::named_in(&header("accept")),
            query: head.query.to_owned(),
            url,
            node_url,
        })
    }

    /// The value of a parameter in the query.
    pub(crate) fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs = self.query.split('&').filter_map(|it| it.split_once('='));
        pairs.find(|it| it.0 == name).map(|it| decoded(it.1))
    }

    /// The same for a number. As at Confluent's, a negative one stands for the default.
    pub(crate) fn number(&self, name: &str) -> Done<Option<u64>> {
        let Some(text) = self.parameter(name) else {
            return Ok(None);
        };
        let wrong = |_| Refusal::new(BAD_REQUEST, format!("{name} must be a whole number"));
        Ok(u64::try_from(text.parse::<i64>().map_err(wrong)?).ok())
    }
}

impl Action {
    pub(crate) const fn writes(&self) -> bool {
        matches!(self, Self::Stream(_) | Self::Whole(Whole::Produce(..)))
    }

    pub(crate) const fn reads(&self) -> bool {
        matches!(
            self,
            Self::Whole(Whole::Records(..) | Whole::Instance(_, _, Operation::Read))
        )
    }
}

impl Call<'_> {
    pub(crate) fn answer(&mut self, whole: &Whole, body: &[u8]) -> Done<Response> {
        let body = Fields::of_body(body)?;
        let listed = match whole {
            Whole::Root => json!({}),
            Whole::Clusters => return Ok(answer(JSON, &lists::clusters(self))),
            Whole::Cluster => return Ok(answer(JSON, &lists::cluster(self))),
            Whole::Brokers => lists::brokers(self),
            Whole::Topics => lists::topics(self)?,
            Whole::Topic(name) => lists::topic(self, name)?,
            Whole::Partitions(name) => lists::partitions(self, name, None)?.into(),
            Whole::Partition(name, index) => {
                (lists::partitions(self, name, Some(*index))?.pop()).into()
            }
            Whole::Offsets(name, index) => lists::offsets(self, name, *index)?,
            Whole::Records(name, index) => return read::without_state(self, name, *index),
            Whole::Produce(name, index) => return produce::records(self, name, *index, body),
            Whole::Create(group) => consumer::create(self, group, body)?,
            Whole::Instance(group, name, operation) => {
                return consumer::operate(self, (group, name), *operation, body);
            }
        };
        Ok(answer(V2, &listed))
    }
}

impl Addresses {
    pub(crate) fn new(config: &ServerConfig, bind: &HostPort, is_encrypted: bool) -> Self {
        let is_everywhere = bind
            .host
            .parse()
            .is_ok_and(|it: IpAddr| it.is_unspecified());
        let mut own = bind.clone();
        if let Some(first) = config.listeners.first()
            && (is_everywhere || bind.host.is_empty() || bind.host == first.bind.host)
        {
            own.host.clone_from(&first.advertised.host);
        }
        Self {
            scheme: if is_encrypted { "https" } else { "http" },
            own,
            is_cluster: config.cluster.is_some(),
        }
    }

    /// A single server is reached again as it was reached. So is a node that was called by its name, perhaps on a mapped port.
    fn urls(&self, host: Option<&str>) -> (String, String) {
        let own = self.own.to_string();
        let called = host.unwrap_or(&own);
        let name = |it: &str| it.rsplit_once(':').map(|it| it.0.to_ascii_lowercase());
        let is_own = !self.is_cluster || self.own.port == 0 || name(called) == name(&own);
        let url = |authority| format!("{}://{authority}", self.scheme);
        (url(called), url(if is_own { called } else { &own }))
    }
}

/// `None` if no route has this method and path.
fn action(method: &str, path: &[&str]) -> Option<Done<Action>> {
    let place = |name, index: &str, make: fn(TopicName, PartitionIndex) -> Whole| {
        let wrong = |_| Refusal::new(NO_PARTITION, "a partition is named by its number");
        let index = PartitionIndex(index.parse().map_err(wrong)?);
        Ok(make(topic(name)?, index))
    };
    let whole = match (method, path) {
        ("POST", ["v3", "clusters", _, "topics", name, "records"]) => {
            return Some(topic(name).map(Action::Stream));
        }
        ("GET", [""]) => Ok(Whole::Root),
        ("GET", ["v3", "clusters"]) => Ok(Whole::Clusters),
        ("GET", ["v3", "clusters", _]) => Ok(Whole::Cluster),
        ("GET", ["brokers"]) => Ok(Whole::Brokers),
        ("GET", ["topics"]) => Ok(Whole::Topics),
        ("GET", ["topics", name]) => topic(name).map(Whole::Topic),
        ("POST", ["topics", name]) => topic(name).map(|it| Whole::Produce(it, None)),
        ("GET", ["topics", name, "partitions"]) => topic(name).map(Whole::Partitions),
        (_, ["topics", name, "partitions", index, rest @ ..]) => match (method, rest) {
            ("GET", []) => place(name, index, Whole::Partition),
            ("POST", []) => place(name, index, |name, it| Whole::Produce(name, Some(it))),
            ("GET", ["offsets"]) => place(name, index, Whole::Offsets),
            ("GET", ["records"]) => place(name, index, Whole::Records),
            _ => return None,
        },
        ("POST", ["consumers", group]) => Ok(Whole::Create(decoded(group))),
        (_, ["consumers", group, "instances", name, rest @ ..]) => {
            let operation = Operation::of(method, rest)?;
            Ok(Whole::Instance(decoded(group), decoded(name), operation))
        }
        _ => return None,
    };
    Some(whole.map(Action::Whole))
}

fn topic(part: &str) -> Done<TopicName> {
    topic_name(&decoded(part))
}

/// No topic has a name that breaks Kafka's rules.
pub(crate) fn topic_name(name: &str) -> Done<TopicName> {
    TopicName::new(name).map_err(|why| Refusal::new(NO_TOPIC, why.to_string()))
}

/// The guard keeps foreign pages out by their `Origin`. The media type does so again, for a browser that sends none.
fn format_of_body(head: &Head<'_>) -> Done<Format> {
    let refused = |why: &str| Err(Refusal::new(WRONG_MEDIA_TYPE, why));
    let encoding = head.header("content-encoding");
    if encoding.is_some_and(|it| it != "identity") {
        return refused("compressed bodies are not served");
    }
    let has_body = head.header("transfer-encoding").is_some()
        || head.header("content-length").is_some_and(|it| it != "0");
    let header = head.header("content-type").unwrap_or_default();
    let media_type = header.split(';').next().unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    let mut named = Format::named_in(&media_type).into_iter();
    match named.find(|it| it.media_type() == media_type) {
        Some(format) => Ok(format),
        None if head.method != "POST" || !has_body => Ok(Format::Binary),
        None if PLAIN_TYPES.contains(&media_type.as_str()) => Ok(Format::Binary),
        None => refused(
            "set Content-Type: application/vnd.kafka.FORMAT.v2+json for records, where FORMAT is json, binary, avro, protobuf or jsonschema; application/vnd.kafka.v2+json for consumers; application/json for v3",
        ),
    }
}
