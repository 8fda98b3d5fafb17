//! The cluster, topics, settings and ACLs in v3. Each route is one administrative call in the caller's name.

mod acls;
mod configs;
mod topics;

use chronik_admin::configs::ConfigResource;
use chronik_http::{Response, decoded};
use chronik_model::{Principal, TopicName};
use serde_json::{Value, json};

use crate::Call;
use crate::format::JSON;
use crate::raw::{Field, Fields};
use crate::refusal::{Done, FORBIDDEN, KAFKA, NO_TOPIC, NOT_FOUND, REFUSED, Refusal};
use crate::route::topic;

/// Settings or ACLs of one request.
const MAX_ITEMS: usize = 1_000;

/// A route below `/v3/clusters/ID`.
#[derive(Debug)]
pub(crate) enum Admin {
    Topics,
    Topic(TopicName),
    CreateTopic,
    AddPartitions(TopicName),
    DeleteTopic(TopicName),
    Configs(ConfigResource),
    Config(ConfigResource, String),
    SetConfig(ConfigResource, String),
    DeleteConfig(ConfigResource, String),
    AlterConfigs(ConfigResource),
    Acls,
    CreateAcl,
    CreateAcls,
    DeleteAcls,
}

impl Admin {
    /// `None` if no route has this method and path.
    pub(crate) fn of(method: &str, path: &[&str]) -> Option<Done<Self>> {
        let resource = match path {
            ["topics", name, ..] => topic(name).map(ConfigResource::Topic),
            _ => Ok(ConfigResource::BrokerDefault),
        };
        Some(match (method, path) {
            ("GET", ["topics"]) => Ok(Self::Topics),
            ("POST", ["topics"]) => Ok(Self::CreateTopic),
            ("GET", ["topics", name]) => topic(name).map(Self::Topic),
            ("PATCH", ["topics", name]) => topic(name).map(Self::AddPartitions),
            ("DELETE", ["topics", name]) => topic(name).map(Self::DeleteTopic),
            ("GET", ["topics", _, "configs"] | ["broker-configs"]) => resource.map(Self::Configs),
            ("POST", ["topics", _, "configs:alter"] | ["broker-configs:alter"]) => {
                resource.map(Self::AlterConfigs)
            }
            (_, ["topics", _, "configs", key] | ["broker-configs", key]) => {
                let route = match method {
                    "GET" => Self::Config,
                    "PUT" => Self::SetConfig,
                    "DELETE" => Self::DeleteConfig,
                    _ => return None,
                };
                resource.map(|it| route(it, decoded(key)))
            }
            ("GET", ["acls"]) => Ok(Self::Acls),
            ("POST", ["acls"]) => Ok(Self::CreateAcl),
            ("POST", ["acls:batch"]) => Ok(Self::CreateAcls),
            ("DELETE", ["acls"]) => Ok(Self::DeleteAcls),
            _ => return None,
        })
    }

    /// The names that its query may have.
    pub(crate) const fn parameters(&self) -> &'static [&'static str] {
        if matches!(self, Self::Acls | Self::DeleteAcls) {
            &acls::NAMES
        } else if matches!(self, Self::Topics | Self::Topic(_)) {
            &topics::AUTHORIZED_OPERATIONS
        } else {
            &[]
        }
    }

    pub(crate) const fn changes(&self) -> bool {
        !matches!(
            self,
            Self::Topics | Self::Topic(_) | Self::Configs(_) | Self::Config(..) | Self::Acls
        )
    }

    pub(crate) fn answer(&self, call: &mut Call<'_>, body: Fields<'_>) -> Done<Response> {
        // The port may have been opened to the network only to take records.
        let is_trusted = call.rest.has_anonymous_admin || call.visit.caller().is_local();
        if self.changes()
            && !is_trusted
            && call.rest.sessions.principal(call.visit)? == Principal::ANONYMOUS
        {
            let why = "changes need authentication, except on localhost. To allow them for everybody, set rest.anonymous.admin.enable=true";
            return Err(Refusal::new(FORBIDDEN, why));
        }
        if !self.changes()
            || matches!(
                self,
                Self::DeleteTopic(_) | Self::DeleteConfig(..) | Self::DeleteAcls
            )
        {
            body.exactly([])?;
        }
        match self {
            Self::Topics => topics::all(call),
            Self::Topic(name) => topics::one(call, name),
            Self::CreateTopic => topics::create(call, body),
            Self::AddPartitions(name) => topics::add_partitions(call, name, body),
            Self::DeleteTopic(name) => topics::delete(call, name),
            Self::Configs(resource) => configs::all(call, resource),
            Self::Config(resource, key) => configs::one(call, resource, key),
            Self::SetConfig(resource, key) => configs::set(call, resource, key, body),
            Self::DeleteConfig(resource, key) => {
                configs::change(call, resource, vec![(key.clone(), None)], false)
            }
            Self::AlterConfigs(resource) => configs::alter(call, resource, body),
            Self::Acls => acls::search(call),
            Self::CreateAcl => acls::create(call, &[body]),
            Self::CreateAcls => {
                acls::create(call, &body.exactly(["data"]).and_then(|[it]| objects(it))?)
            }
            Self::DeleteAcls => acls::delete(call),
        }
    }
}

pub(crate) fn clusters(call: &Call<'_>) -> Value {
    let metadata = json!({"self": format!("{}/v3/clusters", call.asked.url), "next": null});
    json!({"kind": "KafkaClusterList", "metadata": metadata, "data": [cluster(call)]})
}

/// Generated clients need all links, though some of their paths are not served.
pub(crate) fn cluster(call: &Call<'_>) -> Value {
    let fields = json!({
        "acls": link(call, "/acls"),
        "brokers": link(call, "/brokers"),
        "broker_configs": link(call, "/broker-configs"),
        "consumer_groups": link(call, "/consumer-groups"),
        // As in Metadata, every node names itself.
        "controller": link(call, &format!("/brokers/{}", call.rest.node.id().0)),
        "topics": link(call, "/topics"),
        "partition_reassignments": link(call, "/topics/-/partitions/-/reassignment"),
    });
    resource(call, "KafkaCluster", "", Some(""), fields)
}

/// Adds what every resource has to its `fields`. `path` and `crn` follow the URL and the resource name of the cluster.
fn resource(
    call: &Call<'_>,
    kind: &str,
    path: &str,
    crn: Option<&str>,
    mut fields: Value,
) -> Value {
    let id = call.rest.cluster_id();
    let name = crn.map(|it| format!("crn:///kafka={id}{it}"));
    let metadata = json!({"self": url(call, path), "resource_name": name});
    let common = [
        ("kind", kind.into()),
        ("cluster_id", id.into()),
        ("metadata", metadata),
    ];
    let object = fields.as_object_mut().expect("a resource is an object");
    object.extend(common.map(|(name, value)| (name.to_owned(), value)));
    fields
}

/// The answer with a list. Its items are printed one by one, because a tree of all would take many times their text.
fn list<T>(
    call: &mut Call<'_>,
    kind: &str,
    path: &str,
    items: &[T],
    show: impl Fn(&Call<'_>, &T) -> Value,
) -> Done<Response> {
    let metadata = json!({"self": url(call, path), "next": null});
    let mut text = format!(r#"{{"kind":"{kind}List","metadata":{metadata},"data":["#);
    for (at, item) in items.iter().enumerate() {
        text.extend((at > 0).then_some(','));
        text += &show(call, item).to_string();
        call.unsent.grow(text.len())?;
    }
    Ok(Response::new(200, JSON, (text + "]}").into_bytes()))
}

fn url(call: &Call<'_>, path: &str) -> String {
    format!(
        "{}/v3/clusters/{}{path}",
        call.asked.url,
        call.rest.cluster_id()
    )
}

fn link(call: &Call<'_>, path: &str) -> Value {
    json!({"related": url(call, path)})
}

/// The items of an array that must be there.
fn objects(list: Field<'_>) -> Done<Vec<Fields<'_>>> {
    list.value.ok_or_else(|| list.must_be("given"))?;
    list.items(MAX_ITEMS)?.into_iter().map(Fields::of).collect()
}

/// With the codes of v3. Clients would repeat a request after a status of 500.
fn refused(error: impl Into<Refusal>) -> Refusal {
    let refusal = error.into();
    let code = match refusal.code {
        KAFKA => REFUSED,
        NO_TOPIC => NOT_FOUND,
        code => code,
    };
    Refusal { code, ..refusal }
}
