//! DescribeLogDirs (API 35), v1 to v5: sizes of the partitions that this broker hosts.
//!
//! - Null topics mean all of them. Partitions that are not here are left out.
//! - There is one directory, and it is always described, if only without partitions: clients take
//!   an answer without directories for a refusal.
//! - v3 adds an error of the request, v4 the size of the volume (KIP-827), which is -1 if the filesystem does not tell,
//!   v5 whether the directory takes no new partitions (KIP-1066).
//! - Replicas never move between directories, so none has a future and none lags.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{PartitionAnswer, PartitionOp, VolumeBytes};
use chronik_model::{ErrorCode, IntoBTree, PartitionIndex, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use chronik_protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, StrBytes, TopicName, encode_body,
    generated_version,
};

use super::partitions::read;
use super::support::{ReplyTo, decode, pick, text};
use super::{Context, HandlerError, Outcome, Request};

const UNKNOWN_BYTES: i64 = -1;
const FIRST_VERSION_WITH_CORDONS: i16 = 5;

pub(super) fn handle(
    context: &Context<'_>,
    request: &Request<'_>,
) -> Result<Outcome, HandlerError> {
    let body: DescribeLogDirsRequest = decode(request)?;
    let reply = ReplyTo::new(request);
    let asked = hosted(context, body);
    let directory = DescribeLogDirsResult::default().with_log_dir(text(directory_of(context)));
    let (names, ops): (Vec<_>, Vec<_>) = asked
        .into_iter()
        .map(|(name, partition)| {
            let place = (name, partition.partition);
            (place, (partition, PartitionOp::Size))
        })
        .unzip();
    let after = move |context: &Context<'_>, mut answers: Vec<PartitionAnswer>| {
        let volume = answers.pop().ok_or(HandlerError::UnexpectedAnswer)?;
        if answers.len() != names.len() {
            return Err(HandlerError::UnexpectedAnswer);
        }
        respond(
            reply,
            context.view.image.is_cordoned(context.view.node_id),
            describe(with_volume(directory, volume), names, answers),
        )
    };
    Ok(Outcome::PartitionsAndVolume(ops, Box::new(after)))
}

fn with_volume(directory: DescribeLogDirsResult, volume: PartitionAnswer) -> DescribeLogDirsResult {
    let (total, usable) = match read(volume, pick!(PartitionAnswer::Volume(it) => it)) {
        Ok(VolumeBytes { total, usable }) => (
            i64::try_from(total).unwrap_or(i64::MAX),
            i64::try_from(usable).unwrap_or(i64::MAX),
        ),
        Err(_not_told) => (UNKNOWN_BYTES, UNKNOWN_BYTES),
    };
    directory.with_total_bytes(total).with_usable_bytes(usable)
}

fn respond(
    reply: ReplyTo,
    is_cordoned: bool,
    directory: DescribeLogDirsResult,
) -> Result<Bytes, HandlerError> {
    let response = DescribeLogDirsResponse::default().with_results(vec![directory]);
    if reply.version < FIRST_VERSION_WITH_CORDONS {
        return reply.encode(&response);
    }
    let version = generated_version(ApiKey::DescribeLogDirs.code(), reply.version);
    let body = encode_body(version, &response)?;
    // Behind the fields of the only directory stand the counts of its tagged fields and of the response's.
    let (fields, tags) = body.split_at(body.len() - 2);
    let is_cordoned = [u8::from(is_cordoned)];
    reply.frame(&[fields, &is_cordoned, tags].concat())
}

/// Partitions of the request that have a replica on this broker, each once, in order.
fn hosted(
    context: &Context<'_>,
    body: DescribeLogDirsRequest,
) -> BTreeSet<(StrBytes, TopicPartition)> {
    let image = &context.view.image;
    let here = |topic: &TopicImage, index: PartitionIndex| {
        let partition = topic.partition(index)?;
        let is_here = partition.replicas.contains(&context.view.node_id);
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: index,
        };
        is_here.then(|| (text(topic.name.as_str()), partition))
    };
    let Some(topics) = body.topics else {
        let all = image.topics().flat_map(|topic| {
            let indexes = (0..).map(PartitionIndex).take(topic.partitions.len());
            indexes.filter_map(|index| here(topic, index))
        });
        return all.into_btree();
    };
    let mut found = BTreeSet::new();
    for asked in topics {
        if let Some(topic) = image.topic_by_name(asked.topic.as_str()) {
            let indexes = asked.partitions.into_iter().map(PartitionIndex);
            found.extend(indexes.filter_map(|index| here(topic, index)));
        }
    }
    found
}

/// Path of the data directory.
pub(super) fn directory_of<'a>(context: &Context<'a>) -> &'a str {
    let given = &context.view.static_broker;
    let directory = given.get("log.dirs").or_else(|| given.get("log.dir"));
    directory.map_or("", String::as_str)
}

fn describe(
    directory: DescribeLogDirsResult,
    names: Vec<(StrBytes, PartitionIndex)>,
    answers: Vec<PartitionAnswer>,
) -> DescribeLogDirsResult {
    let mut topics: BTreeMap<StrBytes, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for ((name, index), answer) in names.into_iter().zip(answers) {
        match read(answer, pick!(PartitionAnswer::Size(bytes) => bytes)) {
            Ok(bytes) => {
                let described = DescribeLogDirsPartition::default()
                    .with_partition_index(index.0)
                    .with_partition_size(i64::try_from(bytes).unwrap_or(i64::MAX));
                topics.entry(name).or_default().push(described);
            }
            Err(ErrorCode::KafkaStorageError) => {
                return directory.with_error_code(ErrorCode::KafkaStorageError.code());
            }
            // Deleted since, or not opened yet.
            Err(_not_here) => {}
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        DescribeLogDirsTopic::default()
            .with_name(TopicName(name))
            .with_partitions(partitions)
    });
    directory.with_topics(topics.collect())
}
