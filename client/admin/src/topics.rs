//! Topics: their creation and deletion, and what their leaders say of the logs.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{Client, ClientResult, KeyValue, OrRefused, list_offset, parse_setting};
use chronik_client_core::calls::{self, EARLIEST, IfMissing, LATEST, Topic, wire_name};
use chronik_client_core::{Answer, Call, Target};
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::DeleteTopicsRequest;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::remote::{Field, RemoteRequest, RemoteResponse};
use clap::Args;

use super::groups::{ResetTo, TopicSelection};
use super::records::Deletion;
use super::{Outcomes, outcome};
use crate::known_offsets::KnownOffsets;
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
    send_creation(client, names, new, false)
}

/// Creates one topic, or only asks whether the cluster would.
///
/// # Errors
/// Those of [`Client::call`], and [`chronik_client::ClientError::Refused`].
pub fn create_one(
    client: &mut Client,
    name: &TopicName,
    new: &NewTopic,
    validate_only: bool,
) -> ClientResult<()> {
    let outcomes = send_creation(client, std::slice::from_ref(name), new, validate_only)?;
    outcomes.into_iter().try_for_each(|it| it.1)
}

fn send_creation(
    client: &mut Client,
    names: &[TopicName],
    new: &NewTopic,
    validate_only: bool,
) -> ClientResult<Outcomes> {
    let configs = Vec::from_iter(new.config.iter().map(|it| (&*it.key, &*it.value)));
    let timeout_ms = client.broker_timeout_ms();
    let mut call = calls::create_topics(names, new.partitions, new.replicas, &configs, timeout_ms);
    call.request_mut().validate_only = validate_only;
    outcomes_of(client, &call, "create topic")
}

/// Gives topics `count` partitions in all. With `dry_run` the controller only checks that.
///
/// An upsert table first gets the records so far, as below level 4 it could not tell later which record of a key is the newest.
///
/// # Errors
/// Those of [`Client::call`].
pub fn add_partitions(
    client: &mut Client,
    names: &[TopicName],
    count: i32,
    dry_run: bool,
) -> ClientResult<Outcomes> {
    let verb = "add partitions to topic";
    let (names, mut outcomes) = match dry_run {
        true => (names.to_vec(), Vec::new()),
        false => flush_before(client, names, verb, EnabledTable::is_upsert)?,
    };
    if !names.is_empty() {
        let call = calls::create_partitions(&names, count, dry_run, client.broker_timeout_ms());
        outcomes.extend(outcomes_of(client, &call, verb)?);
    }
    Ok(outcomes)
}

fn outcomes_of(
    client: &mut Client,
    call: &impl Call<Answer = Vec<(String, Answer)>>,
    verb: &str,
) -> ClientResult<Outcomes> {
    let answers = call_controller(client, call, |answers| {
        let errors = answers.iter().filter_map(|it| it.1.as_ref().err());
        errors.map(|it| it.code).collect()
    })?;
    let outcomes = answers.into_iter().map(|(name, answer)| {
        let outcome = answer.or_refused(format_args!("{verb} {name}"));
        (name, outcome)
    });
    Ok(outcomes.collect())
}

/// Deletes topics and their records, once their tables have these.
///
/// # Errors
/// Those of [`Client::call`].
pub fn delete(client: &mut Client, names: &[TopicName]) -> ClientResult<Outcomes> {
    let (names, refused) = flush_before(client, names, "delete topic", |_| true)?;
    if names.is_empty() {
        return Ok(refused);
    }
    let request = DeleteTopicsRequest::default()
        .with_topic_names(names.iter().map(wire_name).collect())
        .with_timeout_ms(client.broker_timeout_ms());
    let answer = call_controller(client, &request, |answer| {
        answer.responses.iter().map(|it| it.error_code).collect()
    })?;
    let outcomes = answer.responses.iter().map(|it| {
        let name = it.name.as_ref().map_or("", |name| name.as_str());
        outcome(
            "delete topic",
            name,
            it.error_code,
            it.error_message.as_deref(),
        )
    });
    Ok(outcomes.chain(refused).collect())
}

/// Says which topics [`delete`] would find, and which records would go with them.
///
/// # Errors
/// Those of [`Deletion::plan`].
pub fn plan_deletion(
    client: &mut Client,
    names: &[TopicName],
) -> ClientResult<(Outcomes, Deletion)> {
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

/// One for each partition, in their order.
///
/// # Errors
/// Those of [`list_offset`].
pub fn logs(client: &mut Client, topic: &Topic) -> ClientResult<Vec<Log>> {
    let sizes = sizes(client, &[topic]).concat();
    let mut known = KnownOffsets::default();
    let mut offset = |index, time| match known.get(client, (&topic.name, index), time) {
        Some(offset) => Ok(offset),
        None => list_offset(client, &topic.name, index, time),
    };
    let mut logs = Vec::with_capacity(topic.partitions.len());
    for (partition, bytes) in topic.partitions.iter().zip(sizes) {
        let mut log = Log::default();
        if partition.leader.is_some() {
            log.start = Some(offset(partition.index, EARLIEST)?.0);
            log.end = Some(offset(partition.index, LATEST)?.0);
            log.bytes = bytes;
        }
        logs.push(log);
    }
    Ok(logs)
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

/// Sends to the controller, and again while it is moving; `codes` are those of the answer.
fn call_controller<C: Call>(
    client: &mut Client,
    request: &C,
    codes: impl Fn(&C::Answer) -> Vec<i16>,
) -> ClientResult<C::Answer> {
    let has_moved = |outcome: &ClientResult<C::Answer>| match outcome {
        Ok(answer) => codes(answer).contains(&ErrorCode::NotController.code()),
        Err(error) => error.nothing_was_sent(),
    };
    client.call_with_retries(Target::Controller, request, has_moved)
}
