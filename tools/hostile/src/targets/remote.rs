//! The requests of the commands of tiered storage. They carry what a catalog says, which anybody with the bucket's keys can write.
//!
//! They fit the state of the broker, so that their heads reach its logs. The bucket never answers.

use bytes::Bytes;
use chronik_controller::{MetadataRecord, TopicImage, encode_batch};
use chronik_model::config::TopicTiering;
use chronik_model::rng::Rng;
use chronik_model::tier::{
    Attach, CatalogPartitions, CatalogToken, CatalogTopic, Head, Recovery, ReturnStep, Source,
};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::remote::RemoteRequest;

use super::mirrors::{NUMBERS, frame, near};
use super::{bucket, metadata};
use crate::chance::{index, one_in, pick};
use crate::node::Node;
use crate::requests::TOPICS;

/// What the broker is started with.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("remote.log.storage.system.enable", "true"),
    (Source::URLS_KEY, bucket::OTHER_URL),
];
const EPOCHS: [i32; 8] = [0, 0, 1, 3, 3, -1, (1 << 30) - 2, i32::MAX];
const COUNTS: [u64; 5] = [0, 1, 200, 1 << 63, u64::MAX];
const NAMES: [&str; 6] = ["new", "new", "other", TOPICS[0], "__consumer_offsets", ""];
const PARTITIONS: [i32; 6] = [0, 0, 1, 2, -1, i32::MAX];

/// A whole request; `None` if the topic that it would be about is gone.
pub(super) fn request(rng: &mut Rng, node: &Node) -> Option<Vec<u8>> {
    let topic = (node.view()?.image).topic_by_name(TOPICS[index(rng, TOPICS.len())])?;
    let step = match rng.below(10) {
        0 => RemoteRequest::Describe,
        1 => RemoteRequest::Attach(Attach {
            name: (*pick(rng, &NAMES)).to_owned(),
            partitions: *pick(rng, &PARTITIONS),
            replication_factor: *pick(rng, &[1, -1, 0]),
            ..bucket::attach()
        }),
        2 => RemoteRequest::Return {
            topic_id: *pick(rng, &[topic.id, topic.id, TopicId::ZERO]),
            step: *pick(
                rng,
                &[ReturnStep::Begin, ReturnStep::Cancel, ReturnStep::Abandon],
            ),
        },
        _ => RemoteRequest::Recover(recovery(rng, node, topic)),
    };
    Some(frame(ApiKey::Remote, &step))
}

fn recovery(rng: &mut Rng, node: &Node, topic: &TopicImage) -> Recovery {
    let partitions = topic.identities().take(1 + index(rng, 3));
    let partitions = partitions.map(|it| partition(rng, node, it)).collect();
    let strange_id = *pick(rng, &[TopicId::ZERO, TopicId([8; 16]), TopicId([9; 16])]);
    let configs = [
        (
            TopicTiering::KEY,
            *pick(rng, &["true", "true", "true", "false"]),
        ),
        (
            "cleanup.policy",
            *pick(rng, &["delete", "delete", "compact"]),
        ),
        ("retention.bytes", *pick(rng, &["-1", "-1", "1"])),
    ];
    let whole = CatalogTopic {
        name: topic.name.to_string(),
        id: topic.id,
        replication_factor: *pick(rng, &[1, 1, 1, -1, 3]),
        configs: configs.map(|(key, it)| (key.into(), it.into())).into(),
        partitions,
    };
    match rng.below(12) {
        0 | 1 => Recovery::Begin,
        2 => Recovery::Records(vec![records(rng)]),
        3 => Recovery::Topic(CatalogTopic {
            name: (*pick(rng, &NAMES)).to_owned(),
            id: strange_id,
            ..whole
        }),
        4..=7 => Recovery::Topic(whole),
        8 | 9 => Recovery::Partitions(CatalogPartitions {
            topic_id: topic.id,
            first: PartitionIndex(*pick(rng, &PARTITIONS)),
            partitions: whole.partitions,
            replaced: vec![PartitionIndex(*pick(rng, &PARTITIONS))],
        }),
        _ => Recovery::Finish {
            number: *pick(rng, &COUNTS),
            token: CatalogToken([1; 16]),
            newest_number: *pick(rng, &COUNTS),
            deleted: vec![strange_id, topic.id],
        },
    }
}

/// One that a catalog may have, or any.
fn records(rng: &mut Rng) -> Bytes {
    let acl = MetadataRecord::AclCreated(metadata::acls().remove(0));
    let any = pick(rng, &metadata::one_of_each()).clone();
    encode_batch(&[if one_in(rng, 2) { acl } else { any }])
}

/// Its head ends near the log's end.
fn partition(rng: &mut Rng, node: &Node, id: TopicPartition) -> (LeaderEpoch, Option<Head>) {
    let (epoch, sound) = (LeaderEpoch(*pick(rng, &EPOCHS)), bucket::head());
    let end = near(rng, node.log_end(id).unwrap_or_default());
    let mut head = Head {
        root: sound.root.filter(|_| !one_in(rng, 4)),
        last_epoch: *pick(rng, &[epoch, LeaderEpoch(0), LeaderEpoch::NONE]),
        ..Head::first(Offset::ZERO, epoch, 0)
    };
    (head.all.end, head.oldest.end) = (end, end);
    match rng.below(12) {
        0 | 1 => head.start = near(rng, end),
        2 => head.exclusive_end = near(rng, end),
        3 => head.clean_end = near(rng, end),
        4 => head.all.bytes = *pick(rng, &COUNTS),
        5 => head.revision = *pick(rng, &COUNTS),
        6 => head.floor.number = *pick(rng, &COUNTS),
        7 => head.uploaded_ms = *pick(rng, &NUMBERS),
        8 => head.last_epoch = LeaderEpoch(i32::MIN),
        _ => {}
    }
    (epoch, (!one_in(rng, 8)).then_some(head))
}
