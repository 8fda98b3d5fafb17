//! The audit log's words for what the controller changes.

use std::collections::BTreeMap;

use chronik_controller::{
    AlterAcls, AlterConfigs, ConfigChange, ConfigOp, ConfigResource, ControllerReply as Reply,
    ControllerRequest as Request, CreateTopics, CreatedTopic, LoginRequest, ResourceChanges,
    RestartLockRequest, TierRequest, UserChange,
};
use chronik_messages::{Client, ClusterView};
use chronik_model::config::broker_key_or_other;
use chronik_model::mirror::{DocumentChange, MirrorChange, TopicChange};
use chronik_model::table::TableChange;
use chronik_model::tier::{Recovery, ReturnStep};
use chronik_model::{IntoBTree, NodeId};
use chronik_security::quotas;
use chronik_security::sasl::Mechanism;

use super::{Change, partition_name, topic_name};

/// The changes of a request that its reply confirms.
pub(super) fn made(
    view: &ClusterView,
    client: &Client,
    request: &Request,
    reply: &Reply,
) -> Vec<Change> {
    match (request, reply) {
        (Request::CreateTopics(it) | Request::BeginRestore(it, _), Reply::CreateTopics(all))
            if !it.validate_only =>
        {
            created(it, succeeded(all))
        }
        (Request::CreatePartitions(it), Reply::CreatePartitions(all)) if !it.validate_only => {
            let done = succeeded(all);
            let grown = it.topics.iter().filter(|it| done.contains_key(&it.name));
            Vec::from_iter(grown.map(|it| {
                Change::of("partitions added", &it.name).to(format!("partitions={}", it.new_total))
            }))
        }
        (Request::DeleteTopics(_), Reply::DeleteTopics(all)) => {
            let deleted = all.iter().flat_map(|it| &it.1);
            Vec::from_iter(deleted.map(|it| Change::of("topic deleted", &it.name)))
        }
        (Request::Acls(it), Reply::Acls(lists)) => {
            let deed = match it {
                AlterAcls::Create(_) => "ACL created",
                AlterAcls::Delete(_) => "ACL deleted",
            };
            Vec::from_iter((lists.iter().flatten()).map(|it| Change::of(deed, it.to_string())))
        }
        (Request::AlterConfigs(it), Reply::AlterConfigs(all)) if !it.validate_only => {
            let done = succeeded(all);
            let altered = (it.resources.iter()).filter(|it| done.contains_key(&it.resource));
            altered.flat_map(|one| settings(it, one)).collect()
        }
        (Request::UnregisterBroker(node), Reply::UnregisterBroker(Ok(()))) => {
            vec![Change::of("node removed", node_name(*node))]
        }
        // Mirrors and table writers keep their progress in the metadata.
        (_, Reply::Partitions(results)) if !client.principal.is_of_node() => {
            let judged = by_result(view, request).into_iter().zip(results);
            let are_all_done = results.iter().all(Result::is_ok);
            let is_whole = matches!(request, Request::Mirror(_));
            let done = judged.filter(|it| it.1.is_ok() && (are_all_done || !is_whole));
            done.flat_map(|it| it.0).collect()
        }
        _ => Vec::new(),
    }
}

/// For each result of [`Reply::Partitions`] the changes that it stands for.
fn by_result(view: &ClusterView, request: &Request) -> Vec<Vec<Change>> {
    let one = |change| vec![vec![change]];
    let feature = |name, version: String| Change::of("feature set", name).to(version);
    let transactions = |version| feature("transaction.version", format!("{version}"));
    match request {
        Request::AlterQuotas(changes) => vec![changes.iter().map(quota).collect()],
        Request::Reassign(it) => Vec::from_iter(it.partitions.iter().map(|(partition, target)| {
            let object = partition_name(view, *partition);
            vec![match target {
                Some(nodes) => {
                    let ids = Vec::from_iter(nodes.iter().map(|it| it.0.to_string())).join(",");
                    Change::of("reassignment started", object).to(format!("replicas {ids}"))
                }
                None => Change::of("reassignment cancelled", object),
            }]
        })),
        Request::ElectLeaders(it) => Vec::from_iter(it.partitions.iter().map(|partition| {
            let how = if it.is_unclean {
                "unclean"
            } else {
                "preferred"
            };
            vec![Change::of("leader elected", partition_name(view, *partition)).to(how)]
        })),
        Request::Login(LoginRequest::AlterUsers(changes, _)) => {
            changes.iter().map(|it| vec![password(it)]).collect()
        }
        Request::SetTransactionVersion(version) => one(transactions(*version as u8)),
        Request::RaiseLevel(it) if !it.validate_only => {
            let level = feature(chronik_model::Level::FEATURE, it.level.to_string());
            let other = it.transaction_version.map(|it| transactions(it as u8));
            vec![[level].into_iter().chain(other).collect()]
        }
        Request::Turn(RestartLockRequest::Take(node, _)) => {
            one(Change::of("restart lock taken", node_name(*node)))
        }
        Request::Turn(RestartLockRequest::Release(node)) => {
            one(Change::of("restart lock released", node_name(*node)))
        }
        Request::FinishRestore(topics) => {
            let restored = |id| vec![Change::of("topic restored", topic_name(view, id))];
            topics.iter().copied().map(restored).collect()
        }
        Request::Mirror(change) => vec![mirror(view, change)],
        Request::Tier(request) => vec![Vec::from_iter(tier(view, request))],
        Request::Table(id, TableChange::Remember(None)) => {
            one(Change::of("table forgotten", topic_name(view, *id)))
        }
        // The handlers of delegation tokens have their ids, and tell the audit log themselves.
        Request::Login(_)
        | Request::RaiseLevel(_)
        | Request::Table(..)
        | Request::FlushTables(_)
        | Request::RegisterBroker(_)
        | Request::UnregisterBroker(_)
        | Request::DescribeQuorum
        | Request::Load(_)
        | Request::Rates
        | Request::Acls(_)
        | Request::CreateTopics(_)
        | Request::BeginRestore(..)
        | Request::DeleteTopics(_)
        | Request::CreatePartitions(_)
        | Request::AlterConfigs(_)
        | Request::AllocateProducerIds(_) => Vec::new(),
    }
}

fn succeeded<K: Ord, T, E>(results: &[(K, Result<T, E>)]) -> BTreeMap<&K, &T> {
    let all = results.iter();
    all.filter_map(|(key, it)| Some((key, it.as_ref().ok()?)))
        .into_btree()
}

fn created(request: &CreateTopics, mut done: BTreeMap<&String, &CreatedTopic>) -> Vec<Change> {
    Vec::from_iter(request.topics.iter().filter_map(|topic| {
        let made = done.remove(&topic.name)?;
        let (partitions, replicas) = (made.partitions, made.replication_factor);
        let mut parts = vec![format!("partitions={partitions} replicas={replicas}")];
        let configs = topic.configs.iter();
        parts.extend(configs.filter_map(|(key, it)| Some(format!("{key}={}", it.as_ref()?))));
        Some(Change::of("topic created", &topic.name).to(parts.join(" ")))
    }))
}

fn settings(request: &AlterConfigs, altered: &ResourceChanges) -> Vec<Change> {
    let (whose, is_of_broker) = match &altered.resource {
        ConfigResource::Topic(name) => (format!("topic {name}"), false),
        ConfigResource::Broker(Some(node)) => (format!("broker {}", node.0), true),
        ConfigResource::Broker(None) => ("all brokers".to_owned(), true),
        ConfigResource::Group(name) => (format!("group {name}"), false),
        ConfigResource::Subscription(name) => (format!("subscription {name}"), false),
        ConfigResource::Team(name) => (format!("team {name}"), false),
    };
    let of_key = |ConfigChange { key, op, value }: &ConfigChange| {
        let object = format!("{key} of {whose}");
        let deed = match op {
            ConfigOp::Delete => return Change::of("setting deleted", object),
            ConfigOp::Set => "setting set",
            ConfigOp::Append => "setting appended to",
            ConfigOp::Subtract => "setting subtracted from",
        };
        let is_secret = is_of_broker && broker_key_or_other(key).sensitive();
        let value = value.as_deref().filter(|_| !is_secret);
        Change::of(deed, object).to(value.unwrap_or("(hidden)"))
    };
    let replaced = (!request.incremental).then(|| Change::of("all settings replaced", &whose));
    (replaced
        .into_iter()
        .chain(altered.changes.iter().map(of_key)))
    .collect()
}

fn quota(change: &quotas::Change) -> Change {
    let object = format!("{} of {}", change.key.name(), change.entity);
    match change.rate {
        Some(rate) => Change::of("quota set", object).to(rate.get().to_string()),
        None => Change::of("quota deleted", object),
    }
}

fn password(change: &UserChange) -> Change {
    let deed = match change.credential {
        Some(_) => "password set",
        None => "password deleted",
    };
    let mechanism = Mechanism::Scram(change.hash);
    Change::of(deed, format!("{mechanism} of User:{}", change.name))
}

/// Its document is left out, as it has the source's settings.
fn mirror(view: &ClusterView, change: &MirrorChange) -> Vec<Change> {
    let name = &change.mirror;
    let own = match change.document {
        DocumentChange::Keep => None,
        DocumentChange::Put(_) => Some(Change::of("mirror set", name)),
        DocumentChange::Delete => Some(Change::of("mirror deleted", name)),
    };
    let of_topics = change.topics.iter().filter_map(|it| {
        let (deed, id) = match it {
            TopicChange::Create(new) => return Some(Change::of("topic created", &new.name)),
            TopicChange::Cut { partition, end, .. } => {
                let cut = Change::of("partition truncated", partition_name(view, *partition));
                return Some(cut.to(format!("log end offset {}", end.0)));
            }
            TopicChange::RaiseEpoch { .. } => return None,
            TopicChange::Grow { topic, .. } => ("partitions added", topic),
            TopicChange::Orphan(topic) => ("mirroring ended", topic),
            TopicChange::Seal(topic) => ("mirroring stopped", topic),
            TopicChange::Unseal(topic) | TopicChange::Follow { topic, .. } => {
                ("mirroring started", topic)
            }
            TopicChange::Open { topic, .. } => ("topic promoted", topic),
            TopicChange::Fence(topic) => ("topic fenced", topic),
            TopicChange::Unfence(topic) => ("topic unfenced", topic),
        };
        Some(Change::of(deed, topic_name(view, *id)).to(format!("mirror {name}")))
    });
    own.into_iter().chain(of_topics).collect()
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "only nodes ask for the others"
)]
fn tier(view: &ClusterView, request: &TierRequest) -> Option<Change> {
    match request {
        TierRequest::Attach(it) => Some(Change::of("topic attached", &it.name)),
        TierRequest::Recover(Recovery::Finish { number, .. }) => {
            Some(Change::of("cluster recovered", format!("catalog {number}")))
        }
        TierRequest::Return { topic_id, step } => {
            let topic = topic_name(view, *topic_id);
            Some(match step {
                ReturnStep::Begin => Change::of("return from the bucket started", topic),
                ReturnStep::Cancel => Change::of("return from the bucket cancelled", topic),
                ReturnStep::Abandon => Change::of("records in the bucket abandoned", topic),
                ReturnStep::Trim { partition, start } => {
                    Change::of("records deleted", format!("{topic}-{}", partition.0))
                        .to(format!("log start offset {}", start.0))
                }
            })
        }
        _ => None,
    }
}

fn node_name(NodeId(id): NodeId) -> String {
    format!("node {id}")
}
