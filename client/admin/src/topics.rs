//! Topics: their creation and deletion, and what their leaders say of the logs.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{
    Client, ClientError, ClientResult, Isolation, KeyValue, KnownOffsets, parse_setting,
};
use chronik_client_core::calls::{
    self, EARLIEST, IfMissing, LATEST, Topic, TopicLayout, wire_name,
};
use chronik_client_core::{Call, Target, check};
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::DeleteTopicsRequest;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::remote::{Field, RemoteRequest, RemoteResponse};
use clap::Args;

use super::groups::{ResetTo, TopicSelection};
use super::records::Deletion;
use super::{Outcomes, outcome};
use crate::batches::{Results, after, has_moved, in_order, send_all};
use crate::brokers::leaders_of;
use crate::tables::{EnabledTable, flush_before};

/// What a new topic is like.
#[derive(Debug, Clone, Args)]
pub struct NewTopic {
    /// Number of partitions; without it the broker's num.partitions.
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replicas of each partition; without it the broker's default.replication.factor.
    #[arg(short, long, alias = "replication-factor", value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    pub replicas: Option<i16>,
    /// Configuration of the topics, such as retention.ms=7d; repeatable.
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub config: Vec<KeyValue>,
}

/// Creates topics.
///
/// # Errors
/// Those of [`Client::call`].
pub fn create(client: &mut Client, names: &[TopicName], new: &NewTopic) -> ClientResult<Outcomes> {
    let topics = Vec::from_iter(names.iter().map(|it| (it, new)));
    Ok(named(names, create_each(client, &topics, false)?))
}

/// Creates one topic, or only asks whether the cluster would.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`].
pub fn create_one(
    client: &mut Client,
    name: &TopicName,
    new: &NewTopic,
    validate_only: bool,
) -> ClientResult<()> {
    create_each(client, &[(name, new)], validate_only)?
        .into_iter()
        .collect()
}

/// The same for topics that need not be alike.
pub fn create_each(
    client: &mut Client,
    topics: &[(&TopicName, &NewTopic)],
    validate_only: bool,
) -> Results {
    let what = |it: &(&TopicName, _)| format!("create topic {}", it.0);
    send_all(client, topics, what, has_moved, |client, some| {
        let layouts = some.iter().map(|(name, new)| TopicLayout {
            name,
            partitions: new.partitions,
            replicas: new.replicas,
            configs: Vec::from_iter(new.config.iter().map(|it| (&*it.key, &*it.value))),
        });
        let mut call = calls::create_topics(&Vec::from_iter(layouts), client.broker_timeout_ms());
        call.request_mut().validate_only = validate_only;
        let told = call_controller(client, &call)?;
        Ok(in_order(some.iter().map(|it| it.0.as_str()), told))
    })
}

/// Gives topics `count` partitions in all. With `dry_run` the controller only checks that.
///
/// # Errors
/// Those of [`Client::call`].
pub fn add_partitions(
    client: &mut Client,
    names: &[TopicName],
    count: i32,
    dry_run: bool,
) -> ClientResult<Outcomes> {
    let totals = Vec::from_iter(names.iter().map(|it| (it.clone(), count)));
    Ok(named(names, grow_each(client, &totals, dry_run)?))
}

/// The same with a total for each topic.
///
/// An upsert table first gets the records so far, as below level 4 it could not tell later which record of a key is the newest.
pub fn grow_each(client: &mut Client, totals: &[(TopicName, i32)], dry_run: bool) -> Results {
    let verb = "add partitions to topic";
    let names = Vec::from_iter(totals.iter().map(|it| it.0.clone()));
    let flushed = match dry_run {
        true => Vec::from_iter(names.iter().map(|_| Ok(()))),
        false => flush_before(client, &names, verb, EnabledTable::is_upsert)?,
    };
    after(flushed, totals, |free| {
        let what = |it: &(TopicName, i32)| format!("{verb} {}", it.0);
        send_all(client, free, what, has_moved, |client, some| {
            let call = calls::create_partitions(some, dry_run, client.broker_timeout_ms());
            let told = call_controller(client, &call)?;
            Ok(in_order(some.iter().map(|it| it.0.as_str()), told))
        })
    })
}

/// Deletes topics and their records, once their tables have these.
///
/// # Errors
/// Those of [`Client::call`].
pub fn delete(client: &mut Client, names: &[TopicName]) -> ClientResult<Outcomes> {
    let send = |client: &mut Client, some: &[&TopicName]| {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(some.iter().copied().map(wire_name).collect())
            .with_timeout_ms(client.broker_timeout_ms());
        let told = call_controller(client, &request)?.responses.into_iter();
        let told = told.map(|it| {
            let name = it.name.as_ref().map_or("", |name| name.as_str());
            (
                name.to_owned(),
                check(it.error_code, it.error_message.as_deref()),
            )
        });
        Ok(in_order(some.iter().map(|it| it.as_str()), told))
    };
    let flushed = flush_before(client, names, "delete topic", |_| true)?;
    let what = |name: &TopicName| format!("delete topic {name}");
    let results = after(flushed, names, |free| {
        send_all(client, free, what, has_moved, send)
    })?;
    Ok(named(names, results))
}

fn named(names: &[TopicName], results: Vec<ClientResult<()>>) -> Outcomes {
    names.iter().map(ToString::to_string).zip(results).collect()
}

/// Says which topics [`delete`] would find, and which records would go with them.
///
/// # Errors
/// Those of [`Deletion::plan`].
pub fn plan_deletion(
    client: &mut Client,
    names: &[TopicName],
) -> ClientResult<(Outcomes, Deletion)> {
    client.learn_topics(names)?;
    let (mut outcomes, mut found) = (Vec::new(), Vec::new());
    for name in names {
        let code = if client.lacks_topic(name)? {
            ErrorCode::UnknownTopicOrPartition
        } else {
            found.push(TopicSelection::whole(name));
            ErrorCode::None
        };
        outcomes.push(outcome("delete topic", name.as_str(), code.code(), None));
    }
    Ok((outcomes, Deletion::plan(client, &found, ResetTo::Latest)?))
}

/// Whether the client may not describe one of these topics. Brokers say so whether or not it exists.
///
/// # Errors
/// Those of [`Client::call`].
pub fn is_any_hidden(client: &mut Client, names: &[TopicName]) -> ClientResult<bool> {
    let metadata = client.ask_any(&calls::metadata(Some(names), IfMissing::Fail))?;
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    Ok(metadata.topics.iter().any(|it| it.error_code == refused))
}

/// What the leader of a partition says of its log; nothing where the partition has no leader.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log {
    /// The first offset.
    pub start: Option<i64>,
    /// The high watermark.
    pub end: Option<i64>,
    /// Its size on the disk.
    pub bytes: Option<u64>,
    /// Its size in the bucket, if somebody has asked for [that](bucket_bytes).
    pub bucket_bytes: Option<u64>,
}

/// For each topic, one for each partition in their order.
///
/// # Errors
/// Those of [`chronik_client::list_offset`].
pub fn logs(client: &mut Client, topics: &[Topic]) -> ClientResult<Vec<Vec<Log>>> {
    let sizes = sizes(client, &Vec::from_iter(topics));
    let led = leaders_of(topics)
        .into_iter()
        .filter_map(|(name, leader)| leader.map(|_| name));
    let mut known = KnownOffsets::new(led.collect(), Isolation::ReadUncommitted);
    let mut all = Vec::with_capacity(topics.len());
    for (topic, sizes) in topics.iter().zip(sizes) {
        let mut logs = Vec::with_capacity(topic.partitions.len());
        for (partition, bytes) in topic.partitions.iter().zip(sizes) {
            let (mut log, name) = (Log::default(), (&topic.name, partition.index));
            if partition.leader.is_some() {
                log.start = Some(known.get(client, name, EARLIEST)?.0);
                log.end = Some(known.get(client, name, LATEST)?.0);
                log.bytes = bytes;
            }
            logs.push(log);
        }
        all.push(logs);
    }
    Ok(all)
}

/// What each partition of a tiered topic has in the bucket, in bytes. `None` from other servers, and without Describe on the cluster.
pub fn bucket_bytes(client: &mut Client, topic: &Topic) -> Option<Vec<u64>> {
    let tiered = tiers(client)?
        .topics
        .into_iter()
        .find(|it| it.id == topic.id)?;
    let heads = tiered.partitions.into_iter();
    Some(
        heads
            .map(|it| it.map_or(0, |it| it.committed.all.bytes))
            .collect(),
    )
}

/// The catalogs and heads of tiered storage. `None` from other servers, and without Describe on the cluster.
pub fn tiers(client: &mut Client) -> Option<RemoteResponse> {
    let request = OwnRequest::<{ ApiKey::Remote.code() }>(RemoteRequest::Describe.encode());
    RemoteResponse::decode(&client.call(Target::Any, &request).ok()?.0).ok()
}

/// For each topic, the bytes of each partition on its leader's disk, with one request to each leader. A size is `None` if the leader
/// does not tell it, as to a caller without Describe on the cluster.
pub fn sizes(client: &mut Client, topics: &[&Topic]) -> Vec<Vec<Option<u64>>> {
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let leaders: BTreeSet<_> = partitions.filter_map(|it| it.leader).into_btree();
    // To name thousands of topics would cost more than the few others in the answer.
    let call = calls::describe_log_dirs((topics.len() == 1).then_some(topics));
    let mut directories = BTreeMap::new();
    for leader in leaders {
        match client.call(Target::Broker(leader), &call) {
            Ok(Ok(told)) => drop(directories.insert(leader, told)),
            // The other brokers would refuse too, and each would log that.
            Ok(Err(error)) if error.code == ErrorCode::ClusterAuthorizationFailed.code() => break,
            Ok(Err(_)) | Err(_) => {}
        }
    }
    let of_topic = |topic: &&Topic| {
        let sizes = topic.partitions.iter().map(|partition| {
            let name = (topic.name.clone(), partition.index);
            let mut of_leader = directories.get(&partition.leader?)?.iter();
            of_leader.find_map(|it| it.sizes.get(&name).copied())
        });
        sizes.collect()
    };
    topics.iter().map(of_topic).collect()
}

/// Sends to the controller, and again while it can not be reached.
fn call_controller<C: Call>(client: &mut Client, request: &C) -> ClientResult<C::Answer> {
    client.call_with_retries(Target::Controller, request, |outcome| {
        outcome.as_ref().is_err_and(ClientError::nothing_was_sent)
    })
}
