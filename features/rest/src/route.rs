//! What the head of a request asks for, and who answers it.

use std::net::IpAddr;

use chronik_admin::groups::JobAction;
use chronik_http::{Head, Response, decoded};
use chronik_model::{PartitionIndex, TopicName};
use chronik_settings::{HostPort, ServerConfig};
use serde_json::json;

use crate::admin::{self, Admin};
use crate::consumer::{self, Operation};
use crate::format::{Format, JSON, V2, answer};
use crate::raw::{Fields, is_foreign, unknown};
use crate::refusal::{
    BAD_REQUEST, Done, FORBIDDEN, NO_PARTITION, NO_TOPIC, Refusal, WRONG_MEDIA_TYPE,
};
use crate::{Call, jobs, lists, produce, read};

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
    /// Names and values of the query, without their escapes.
    parameters: Vec<(String, String)>,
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
    Admin(Admin),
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
    /// Of this share group.
    Jobs(String, JobAction),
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
            let mut methods = vec!["GET", "POST", "PUT", "PATCH", "DELETE"];
            methods.retain(|it| action(it, &path).is_some());
            return Err(match methods.is_empty() {
                true => Refusal::new(404, "there is no such route: try /topics or /v3/clusters"),
                false => Refusal::new(405, format!("this route takes {}", methods.join(" and "))),
            });
        };
        let header = |name| head.header(name).unwrap_or_default().to_ascii_lowercase();
        let (url, node_url) = addresses.urls(head.header("host"));
        let action = action?;
        if let Action::Whole(Whole::Instance(_, _, Operation::Read)) = action {
            refuse_unnamed_page(head)?;
        }
        Ok(Self {
            parameters: action.parameters(head.query)?,
            action,
            format: format_of_body(head)?,
            accepted: Format::named_in(&header("accept")),
            url,
            node_url,
        })
    }

    /// The value of a parameter in the query.
    pub(crate) fn parameter(&self, name: &str) -> Option<String> {
        let found = self.parameters.iter().find(|it| it.0 == name);
        found.map(|it| it.1.clone())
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
    /// Reads a query, and refuses what the route would ignore. Foreign names pass, except where they might be meant to limit a change.
    fn parameters(&self, query: &str) -> Done<Vec<(String, String)>> {
        let (taken, is_strict): (&[&str], _) = match self {
            Self::Whole(Whole::Admin(admin)) => (admin.parameters(), admin.changes()),
            Self::Whole(Whole::Records(..)) => (
                &["offset", "timeout", "max_bytes", "isolation_level"],
                false,
            ),
            Self::Whole(Whole::Instance(_, _, Operation::Read)) => {
                (&["timeout", "max_bytes"], false)
            }
            Self::Whole(Whole::Jobs(..)) => (&[], true),
            Self::Stream(_) | Self::Whole(_) => (&[], false),
        };
        let mut found: Vec<(String, String)> = Vec::new();
        for pair in query
            .replace('+', " ")
            .split('&')
            .filter(|it| !it.is_empty())
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (decoded(name), decoded(value));
            if found.iter().any(|it| it.0 == name && it.1 != value) {
                return Err(Refusal::new(BAD_REQUEST, format!("{name} takes one value")));
            } else if taken.contains(&name.as_str()) {
                found.push((name, value));
            } else if is_strict || !is_foreign(&name, taken) {
                return Err(Refusal::new(
                    BAD_REQUEST,
                    unknown("parameter", &name, taken),
                ));
            }
        }
        Ok(found)
    }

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
            Whole::Clusters => return Ok(answer(JSON, &admin::clusters(self))),
            Whole::Cluster => return Ok(answer(JSON, &admin::cluster(self))),
            Whole::Admin(admin) => return admin.answer(self, body),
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
            Whole::Jobs(group, action) => return jobs::change(self, (group, *action), body),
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

/// The read of an instance is a GET that moves positions. Over plain HTTP, any page can have a browser send a GET without the
/// headers by which the port knows a foreign page. Such a page can neither add a header of its own nor remove the browser's.
fn refuse_unnamed_page(head: &Head<'_>) -> Done<()> {
    let has = |name| head.header(name).is_some();
    let agent = head.header("user-agent").unwrap_or_default();
    // PowerShell calls itself Mozilla too, and names no language.
    let is_browser = agent.starts_with("Mozilla/") && has("accept-language");
    if is_browser && !has("origin") && !has("sec-fetch-site") && !has("x-requested-with") {
        let why = "a page of any site may have sent this read: add the header X-Requested-With";
        return Err(Refusal::new(FORBIDDEN, why));
    }
    Ok(())
}

/// `None` if no route has this method and path.
fn action(method: &str, path: &[&str]) -> Option<Done<Action>> {
    let place = |name, index: &str, make: fn(TopicName, PartitionIndex) -> Whole| {
        let wrong = |_| Refusal::new(NO_PARTITION, "a partition is named by its number");
        let index = PartitionIndex(index.parse().map_err(wrong)?);
        Ok(make(topic(name)?, index))
    };
    let whole = match (method, path) {
        // Confluent's brokers and its cloud serve v3 there, and so Terraform calls it there.
        (_, ["kafka", rest @ ..]) if rest.first() == Some(&"v3") => return action(method, rest),
        ("POST", ["v3", "clusters", _, "topics", name, "records"]) => {
            return Some(topic(name).map(Action::Stream));
        }
        ("GET", [""]) => Ok(Whole::Root),
        ("GET", ["v3", "clusters"]) => Ok(Whole::Clusters),
        ("GET", ["v3", "clusters", _]) => Ok(Whole::Cluster),
        (_, ["v3", "clusters", _, rest @ ..]) => Admin::of(method, rest)?.map(Whole::Admin),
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
        ("POST", ["share-groups", group, "cancel"]) => {
            Ok(Whole::Jobs(decoded(group), JobAction::Cancel))
        }
        ("POST", ["share-groups", group, "run-now"]) => {
            Ok(Whole::Jobs(decoded(group), JobAction::RunNow))
        }
        ("POST", ["consumers", group]) => Ok(Whole::Create(decoded(group))),
        (_, ["consumers", group, "instances", name, rest @ ..]) => {
            let operation = Operation::of(method, rest)?;
            Ok(Whole::Instance(decoded(group), decoded(name), operation))
        }
        _ => return None,
    };
    Some(whole.map(Action::Whole))
}

pub(crate) fn topic(part: &str) -> Done<TopicName> {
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

#[cfg(test)]
mod tests {
    use chronik_model::rng::Rng;

    use super::{Fields, action};

    #[test]
    fn no_misspelled_parameter_or_field_is_ignored() {
        let mut rng = Rng::new(1);
        for (method, path, name, takes_foreign) in [
            (
                "GET",
                "topics/t/partitions/0/records",
                "isolation_level",
                true,
            ),
            ("GET", "consumers/g/instances/i/records", "timeout", true),
            ("GET", "kafka/v3/clusters/c/acls", "resource_name", true),
            ("DELETE", "v3/clusters/c/acls", "principal", false),
        ] {
            let action = action(method, &Vec::from_iter(path.split('/')))
                .unwrap()
                .unwrap();
            let passes = |sent: &str| {
                let body = format!("{{\"{sent}\": 1}}");
                let field = Fields::of_body(body.as_bytes()).unwrap().take([name]);
                (
                    action.parameters(&format!("{sent}=1")).is_ok(),
                    field.is_ok(),
                )
            };
            assert_eq!(passes(name), (true, true));
            assert_eq!(passes("trace"), (takes_foreign, true));
            assert_eq!(passes("partition"), (false, false));
            for _ in 0..100 {
                let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
                let (mut wrong, at) = (name.to_owned(), below(name.len()));
                wrong.replace_range(at..=at, ["", "q", "-", "E"][below(4)]);
                assert_eq!(passes(&wrong), (false, false), "{wrong}");
            }
        }
    }
}
