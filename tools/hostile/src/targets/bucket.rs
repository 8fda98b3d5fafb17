//! The objects of tiered storage, which anybody with the bucket's keys can write, and the metadata that points to them.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_controller::{AttachRecord, Follow, TierRecord, TierRequest};
use chronik_model::rng::Rng;
use chronik_model::tier::{
    Attach, Attachment, CatalogChange, CatalogPartitions, CatalogToken, CatalogTopic, Catalogs,
    Commit, Head, HeadChange, Heads, Holding, Holdings, Keep, Leaving, Link, ObjectId, Piece,
    Recovery, ReturnStep, Source, Stamp,
};
use chronik_model::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};
use chronik_tier::catalog::{Catalog, CommittedOffset, Contents, GroupOffsets};
use chronik_tier::format::{Many, Sealed};
use chronik_tier::manifest::{
    Aborted, AbortedList, Base, Block, Branch, Entry, Node, Page, Root, Span,
};

use crate::chance::{index, one_in, pick};
use crate::mutate::mutate;
use crate::seal;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, handled};

/// The smallest elements of a list become structs, in a vector that has just grown, and the value is read twice.
const BYTES_PER_INPUT_BYTE: u64 = 128;
/// The bucket of another cluster.
pub(super) const OTHER_URL: &str = "s3://other";
const EPOCH: LeaderEpoch = LeaderEpoch(3);
const TOKEN: CatalogToken = CatalogToken([1; 16]);
const PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId([3; 16]),
    partition: PartitionIndex(0),
};

/// An input is an object with an envelope, of any kind.
#[derive(Debug)]
pub(super) struct Objects {
    samples: Vec<Bytes>,
}

impl Objects {
    pub(super) fn new() -> Self {
        let aborted = Aborted {
            producer_id: ProducerId(1),
            marker_offset: Offset(3),
            first_offset: Offset(2),
        };
        let samples = vec![
            root().seal(),
            Page(vec![object(0), object(10)]).seal(),
            AbortedList(Many(vec![aborted])).seal(),
            catalog().seal(),
            groups().seal(),
        ];
        Self { samples }
    }
}

impl Target for Objects {
    fn name(&self) -> &'static str {
        "bucket"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        damaged(rng, &self.samples)
    }

    fn seal(&self, bytes: &mut [u8]) {
        seal::object(bytes);
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let input = Bytes::copy_from_slice(input);
        handled(|| {
            Ok(open::<Root>(&input)?
                || open::<Page>(&input)?
                || open::<AbortedList>(&input)?
                || open::<Catalog>(&input)?
                || open::<GroupOffsets>(&input)?)
        })
    }

    fn allowance(&self, length: usize) -> u64 {
        let length = u64::try_from(length).unwrap_or(u64::MAX);
        length.saturating_mul(BYTES_PER_INPUT_BYTE) + CONSTANT_BYTES
    }
}

/// One of these objects, damaged mostly, and mostly with a fitting checksum.
pub(super) fn damaged(rng: &mut Rng, samples: &[Bytes]) -> Vec<u8> {
    let mut bytes = pick(rng, samples).to_vec();
    // A mutation prefers the front, where the envelope is.
    let mut rest = bytes.split_off(if one_in(rng, 2) {
        0
    } else {
        index(rng, bytes.len())
    });
    if !one_in(rng, 8) {
        let other = pick(rng, samples);
        mutate(rng, &mut rest, other);
    }
    bytes.extend(rest);
    if !one_in(rng, 8) {
        seal::object(&mut bytes);
    }
    bytes
}

/// Whether the bytes are an object of this kind.
fn open<T: Sealed + PartialEq + Debug>(bytes: &Bytes) -> Result<bool, Failure> {
    match T::open(bytes) {
        Ok(value) if T::open(&value.seal()).as_ref() != Ok(&value) => {
            Err(format!("{value:?} is read otherwise than it was written"))
        }
        opened => Ok(opened.is_ok()),
    }
}

/// One of each record of the metadata log.
pub(super) fn records() -> Vec<TierRecord> {
    let heads = Heads {
        committed: head(),
        committed_at: Offset(7),
        published: Some(head()),
    };
    let (topic_id, partition) = (PARTITION.topic_id, PARTITION);
    let attachment = Attachment {
        source: attach().source,
        is_gone: true,
    };
    vec![
        TierRecord::Heads {
            partition: PARTITION,
            heads: Box::new(heads),
        },
        TierRecord::Catalogs(Catalogs {
            number: 2,
            published: Some((2, TOKEN)),
            attempts: vec![(TOKEN, Offset(8))],
            is_stopped: false,
        }),
        TierRecord::Published(Offset(8)),
        TierRecord::Deleted {
            topic_id: PARTITION.topic_id,
            at: Some(Offset(9)),
        },
        TierRecord::Emptied(topic_id),
        TierRecord::Forgotten(partition),
        TierRecord::Leaving {
            topic_id,
            leaving: Some(Leaving {
                since: Offset(9),
                keep: Keep::OnDisks,
            }),
        },
        TierRecord::Holdings {
            partition,
            holdings: Holdings {
                is_decided: true,
                replicas: vec![holding()],
            },
        },
        TierRecord::Attach(AttachRecord::Topic {
            topic_id,
            attachment,
        }),
        TierRecord::Attach(AttachRecord::Head {
            partition,
            head: Box::new(head()),
        }),
    ]
}

/// One of each question to the controller.
pub(super) fn requests() -> Vec<TierRequest> {
    let commit = |change| TierRequest::Commit {
        partition: PARTITION,
        commit: Box::new(Commit {
            leader: NodeId(1),
            epoch: EPOCH,
            change,
        }),
    };
    let change = CatalogChange::Found {
        number: 2,
        token: TOKEN,
        is_whole: true,
    };
    let (topic_id, partition) = (PARTITION.topic_id, PARTITION);
    let mut all = vec![
        commit(HeadChange::Next(head())),
        commit(HeadChange::Start(Offset(5))),
        TierRequest::Catalog {
            node_id: NodeId(1),
            change,
        },
        TierRequest::Purged(topic_id),
        TierRequest::Swept {
            partition,
            revision: 2,
        },
        TierRequest::Return {
            topic_id,
            step: ReturnStep::Abandon,
        },
        TierRequest::Holds {
            partition,
            since: Offset(9),
            holding: holding(),
        },
        TierRequest::Attach(attach()),
        TierRequest::Follow(Follow {
            node_id: NodeId(1),
            topic_id,
            is_gone: false,
            heads: vec![(partition.partition, head())],
        }),
    ];
    all.extend(recovery().map(TierRequest::Recover));
    all
}

fn recovery() -> [Recovery; 5] {
    [
        Recovery::Begin,
        Recovery::Records(catalog().contents.records.0),
        Recovery::Topic(topic()),
        Recovery::Partitions(CatalogPartitions {
            topic_id: PARTITION.topic_id,
            first: PartitionIndex(2),
            partitions: topic().partitions,
            replaced: vec![PartitionIndex(2)],
        }),
        Recovery::Finish {
            number: 2,
            token: TOKEN,
            newest_number: 3,
            deleted: catalog().contents.deleted.0,
        },
    ]
}

pub(super) fn attach() -> Attach {
    Attach {
        name: "theirs".to_owned(),
        source: Source {
            url: OTHER_URL.to_owned(),
            topic_id: PARTITION.topic_id,
            name: "orders".to_owned(),
        },
        partitions: 2,
        replication_factor: -1,
        configs: topic().configs,
    }
}

fn holding() -> Holding {
    Holding {
        node: NodeId(1),
        partition_epoch: 4,
        log_start: Offset(5),
        local_start: Offset(7),
        trouble: Some("the disk is full".to_owned()),
    }
}

const fn link(first: i64) -> Link {
    Link {
        id: ObjectId {
            first: Offset(first),
            stamp: Stamp {
                epoch: EPOCH,
                number: 42,
            },
            incarnation: 9,
        },
        bytes: 100,
        checksum: 77,
    }
}

const fn span(first: i64) -> Span {
    Span {
        first: Offset(first),
        end: Offset(first + 10),
        bytes: 200,
        max_timestamp_ms: 9,
        oldest_ms: 7,
        newest_ms: 8,
    }
}

pub(super) const fn head() -> Head {
    Head {
        root: Some(link(5)),
        ..Head::first(Offset(5), EPOCH, 1000)
    }
}

fn object(first: i64) -> Node {
    let block = |end| Block {
        end: Offset(end),
        bytes: 100,
        max_timestamp_ms: 9,
        checksum: 5,
    };
    Node::Object(Entry {
        id: link(first).id,
        span: span(first),
        blocks: vec![block(first + 4), block(first + 10)],
        aborted: Some(link(first)),
    })
}

fn root() -> Root {
    let page = Branch {
        link: link(0),
        height: 1,
        span: span(0),
        oldest: Piece {
            end: Offset(10),
            bytes: 200,
            newest_ms: 8,
        },
    };
    Root {
        nodes: vec![Node::Page(page), object(10)],
        base: Base {
            epochs: Many(vec![(EPOCH, Offset(0))]),
            producers: Bytes::from_static(b"producers"),
        },
    }
}

fn topic() -> CatalogTopic {
    CatalogTopic {
        name: "orders".to_owned(),
        id: PARTITION.topic_id,
        replication_factor: 3,
        configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
        partitions: vec![(EPOCH, Some(head())), (EPOCH, None)],
    }
}

fn catalog() -> Catalog {
    Catalog {
        token: TOKEN,
        number: 2,
        written_ms: 3,
        contents: Contents {
            cluster_id: "hostile".to_owned(),
            topics: Many(vec![topic()]),
            deleted: Many(vec![TopicId([4; 16])]),
            records: Many(vec![Bytes::from_static(b"record")]),
        },
    }
}

fn groups() -> GroupOffsets {
    let offset = CommittedOffset {
        topic: "orders".to_owned(),
        partition: PARTITION.partition,
        offset: Offset(5),
        leader_epoch: EPOCH,
        metadata: "note".to_owned(),
        committed_ms: 2,
    };
    GroupOffsets {
        written_ms: 3,
        groups: Many(vec![("billing".to_owned(), Many(vec![offset]))]),
    }
}
