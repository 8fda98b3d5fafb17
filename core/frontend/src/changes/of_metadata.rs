//! The audit log's words for what the controller changes.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other requests change nothing, or only nodes make them"
)]

use std::collections::BTreeMap;

use chronik_controller::{
    AlterAcls, AlterConfigs, ConfigChange, ConfigOp, ConfigResource, ControllerReply as Reply,
    ControllerRequest as Request, CreateTopics, CreatedTopic, LoginRequest, NewPartitions,
    ResourceChanges, RestartLockRequest, TierRequest, TopicRef, UserChange,
};
use chronik_messages::ClusterView;
use chronik_model::config::broker_key_or_other;
use chronik_model::mirror::{DocumentChange, MirrorChange, TopicChange};
use chronik_model::table::TableChange;
use chronik_model::tier::{Recovery, ReturnStep};
use chronik_model::{IntoBTree, NodeId};
use chronik_security::quotas;
use chronik_security::sasl::Mechanism;

use super::{Change, partition_name, topic_name};

/// Each filter of a request may find all ACLs.
const MAX_UNCONFIRMED_ACLS: usize = 10_000;

/// The changes of a request that its reply confirms. `asked` is what [`by_result`] has made of it.
pub(super) fn made(request: &Request, asked: Vec<Vec<Change>>, reply: &Reply) -> Vec<Change> {
    match (request, reply) {
        (Request::CreateTopics(it) | Request::BeginRestore(it, _), Reply::CreateTopics(all))
            if !it.validate_only =>
        {
            created(it, succeeded(all))
        }
        (Request::CreatePartitions(it), Reply::CreatePartitions(all)) if !it.validate_only => {
            let done = succeeded(all);
            let all = it.topics.iter();
            all.filter(|it| done.contains_key(&it.name))
                .map(grown)
                .collect()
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
        (_, Reply::UnregisterBroker(Ok(()))) => asked.into_iter().flatten().collect(),
        (_, Reply::Partitions(results)) => {
            let judged = asked.into_iter().zip(results);
            let are_all_done = results.iter().all(Result::is_ok);
            let is_whole = matches!(request, Request::Mirror(_));
            let done = judged.filter(|it| it.1.is_ok() && (are_all_done || !is_whole));
            done.flat_map(|it| it.0).collect()
        }
        _ => Vec::new(),
    }
}

/// What a request would change. If its reply is [`Reply::Partitions`], each result has a list.
pub(super) fn by_result(view: &ClusterView, request: &Request) -> Vec<Vec<Change>> {
    let one = |change| vec![vec![change]];
    let feature = |name, version: String| Change::of("feature set", name).to(version);
    let transactions = |version| feature("transaction.version", format!("{version}"));
    match request {
        Request::AlterQuotas(changes, _) => vec![changes.iter().map(quota).collect()],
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
        Request::Login(LoginRequest::CreateToken(it)) => {
            one(Change::of("delegation token created", &it.id).to(format!("owner {}", it.owner)))
        }
        Request::Login(LoginRequest::ChangeToken {
            fingerprint,
            expiry_ms,
            ..
        }) => {
            let token = view.image.logins().token_of(*fingerprint);
            let (id, max_ms) = token.map_or(("", i64::MAX), |it| (it.id.as_str(), it.max_ms));
            let expiry = expiry_ms.map(|it| format!("expires at {}", it.min(max_ms)));
            one(Change::of("delegation token changed", id)
                .to(expiry.as_deref().unwrap_or("expired")))
        }
        Request::UnregisterBroker(node) => one(Change::of("node removed", node_name(*node))),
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
        _ => vec![unconfirmed(view, request)],
    }
}

/// The same for requests whose replies tell more of what was made.
fn unconfirmed(view: &ClusterView, request: &Request) -> Vec<Change> {
    match request {
        Request::CreateTopics(it) | Request::BeginRestore(it, _) if !it.validate_only => {
            Vec::from_iter((it.topics.iter()).map(|it| Change::of("topic created", &it.name)))
        }
        Request::CreatePartitions(it) if !it.validate_only => it.topics.iter().map(grown).collect(),
        Request::DeleteTopics(it) => Vec::from_iter(it.topics.iter().map(|it| match it {
            TopicRef::Name(name) => Change::of("topic deleted", name),
            TopicRef::Id(id) => Change::of("topic deleted", topic_name(view, *id)),
        })),
        Request::Acls(AlterAcls::Create(all)) => {
            Vec::from_iter((all.iter()).map(|it| Change::of("ACL created", it.to_string())))
        }
        Request::Acls(AlterAcls::Delete(filters)) => {
            let found = filters.iter().flat_map(|it| view.image.acls().matching(it));
            Vec::from_iter(
                found
                    .take(MAX_UNCONFIRMED_ACLS)
                    .map(|it| Change::of("ACL deleted", it.to_string())),
            )
        }
        Request::AlterConfigs(it) if !it.validate_only => {
            (it.resources.iter().flat_map(|one| settings(it, one))).collect()
        }
        _ => Vec::new(),
    }
}

fn grown(topic: &NewPartitions) -> Change {
    Change::of("partitions added", &topic.name).to(format!("partitions={}", topic.new_total))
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
        ConfigResource::Quota(entity) => (entity.clone(), false),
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

fn tier(view: &ClusterView, request: &TierRequest) -> Option<Change> {
    match request {
        TierRequest::Attach(it) => Some(Change::of("topic attached", &it.name)),
        TierRequest::Recover(Recovery::Records(all)) => {
            let object = "settings, ACLs, quotas and teams";
            Some(Change::of("metadata recovered", object).to(format!("{} entries", all.len())))
        }
        TierRequest::Recover(Recovery::Topic(it)) => Some(Change::of("topic recovered", &it.name)),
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
