//! Names and bytes: what is written stays readable, and nothing else panics.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_model::codec::field::Field;
use chronik_model::rng::Rng;
use chronik_model::tier::{CatalogToken, Head, Link, ObjectId, Stamp};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, ProducerId};

use super::PARTITION;
use crate::catalog::{Catalog, CommittedOffset, Contents, GroupOffsets, Topic};
use crate::format::{FormatError, Many, Sealed, checksum};
use crate::manifest::{Aborted, AbortedList, Base, Block, Branch, Entry, Node, Page, Root, Span};
use crate::name::{self, Kind, Name};

const fn id(first: i64) -> ObjectId {
    ObjectId {
        first: Offset(first),
        stamp: Stamp {
            epoch: LeaderEpoch(3),
            number: 42,
        },
        incarnation: 0xABC,
    }
}

const fn link(first: i64) -> Link {
    Link {
        id: id(first),
        bytes: 100,
        checksum: 77,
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
        id: id(first),
        span: Span {
            first: Offset(first),
            end: Offset(first + 10),
            bytes: 200,
            max_timestamp_ms: 9,
            oldest_ms: 7,
            newest_ms: 8,
        },
        blocks: vec![block(first + 4), block(first + 10)],
        aborted: Some(link(first)),
    })
}

fn root() -> Root {
    let page = Node::Page(Branch::of(link(0), &[object(0), object(10)]).unwrap());
    Root {
        nodes: vec![page, object(20)],
        base: Base {
            epochs: Many(vec![(LeaderEpoch(3), Offset(0))]),
            producers: Bytes::from_static(b"producers"),
        },
    }
}

fn head() -> Head {
    Head {
        root: Some(link(5)),
        ..Head::first(Offset(5), LeaderEpoch(3), 1000)
    }
}

fn resealed(mut bytes: Vec<u8>) -> Bytes {
    let covered = bytes.len() - 4;
    let checksum = crc32c::crc32c(&bytes[..covered]);
    bytes[covered..].copy_from_slice(&checksum.to_be_bytes());
    bytes.into()
}

/// Returns the size and the checksum of the object, which say that its format has not changed.
fn check<T: Sealed + PartialEq + Debug>(value: &T) -> (usize, u32) {
    let sealed = value.seal();
    assert_eq!(T::open(&sealed).as_ref(), Ok(value));
    for at in 0..sealed.len() {
        assert!(T::open(&sealed.slice(..at)).is_err());
        let mut flipped = sealed.to_vec();
        flipped[at] ^= 1 << (at % 8);
        assert_eq!(T::open(&flipped.into()), Err(FormatError::Checksum));
    }
    let mut rng = Rng::new(1);
    for _ in 0..5000 {
        let mut hostile = sealed.to_vec();
        let at = usize::try_from(rng.below(hostile.len() as u64)).unwrap();
        let [random, width, pick, ..] = rng.bytes16();
        let fill = [0, 0x7F, 0xFF, random][usize::from(pick % 4)];
        hostile
            .iter_mut()
            .skip(at)
            .take(1 << (width % 4))
            .for_each(|it| *it = fill);
        if let Ok(value) = T::open(&resealed(hostile)) {
            assert_eq!(T::open(&value.seal()), Ok(value));
        }
    }
    let changed = |at: usize| {
        let mut bytes = sealed.to_vec();
        bytes[at] += 1;
        T::open(&resealed(bytes)).err()
    };
    assert_eq!(
        (changed(0), changed(5)),
        (Some(FormatError::Other), Some(FormatError::Version(2)))
    );
    (sealed.len(), checksum(&sealed))
}

#[test]
fn objects_are_read_back_and_no_other_bytes_panic() {
    let aborted = Aborted {
        producer_id: ProducerId(1),
        marker_offset: Offset(3),
        first_offset: Offset(2),
    };
    let topic = Topic {
        name: "events".to_owned(),
        id: PARTITION.topic_id,
        replication_factor: 3,
        configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
        partitions: vec![(LeaderEpoch(3), Some(head())), (LeaderEpoch(0), None)],
    };
    let catalog = Catalog {
        token: CatalogToken([1; 16]),
        number: 2,
        written_ms: 3,
        contents: Contents {
            cluster_id: "cluster".to_owned(),
            topics: Many(vec![topic]),
            deleted: Many(vec![PARTITION.topic_id]),
            records: Many(vec![Bytes::from_static(b"record")]),
        },
    };
    let offset = CommittedOffset {
        topic: "events".to_owned(),
        partition: PartitionIndex(1),
        offset: Offset(2),
        leader_epoch: LeaderEpoch(3),
        metadata: "note".to_owned(),
        committed_ms: 4,
    };
    let groups = GroupOffsets {
        written_ms: 5,
        groups: Many(vec![("readers".to_owned(), Many(vec![offset]))]),
    };
    let found = [
        check(&Page(vec![object(0), object(10)])),
        check(&root()),
        check(&AbortedList(Many(vec![aborted]))),
        check(&catalog),
        check(&groups),
    ];
    assert_eq!(found.map(|it| it.0), [346, 322, 38, 304, 73]);
    let checksums = [
        3_937_269_939,
        849_367_038,
        909_616_956,
        1_688_030_798,
        3_231_069_741,
    ];
    assert_eq!(found.map(|it| it.1), checksums);
    assert_eq!(Catalog::token_in(&catalog.seal()), Some(catalog.token));
    assert_eq!(head().encode().len(), 153);
}

#[test]
fn a_manifest_that_contradicts_itself_is_refused() {
    let check = |nodes: Vec<Node>, rule: &str| assert_eq!(Page(nodes).check(), Err(rule));
    let changed = |change: fn(&mut Entry)| {
        let Node::Object(mut entry) = object(0) else {
            unreachable!()
        };
        change(&mut entry);
        vec![Node::Object(entry)]
    };
    let blocks = "the blocks of an object do not add up to it";
    check(changed(|it| it.blocks.clear()), blocks);
    check(changed(|it| it.blocks[0].end = Offset(10)), blocks);
    check(changed(|it| it.span.bytes += 1), blocks);
    check(
        changed(|it| it.span.end = Offset(0)),
        "a node has no offsets",
    );
    check(
        vec![object(0), object(11)],
        "a node does not follow the one before",
    );
    check(Vec::new(), "a page is empty, or has nodes of two heights");
    check(root().nodes, "a page is empty, or has nodes of two heights");
    let sealed = Page(vec![object(0)]).seal();
    let own = Link {
        bytes: sealed.len().try_into().unwrap(),
        checksum: checksum(&sealed),
        ..link(0)
    };
    let branch = Branch::of(own, &[object(0)]).unwrap();
    assert_eq!(branch.open(&sealed), Ok(vec![object(0)]));
    for other in [
        Branch {
            height: 2,
            ..branch
        },
        Branch {
            link: link(0),
            ..branch
        },
    ] {
        assert_eq!(other.open(&sealed), Err(FormatError::Other));
    }
}

#[test]
fn names_sort_by_offset_and_only_ours_are_read() {
    let text = "BwcHBwcHBwcHBwcHBwcHBw/0/log/00000000000000000009.0000000003.00000000000000000042.0000000000000abc";
    let name = Kind::Log.of(PARTITION, id(9));
    assert_eq!(
        (name.to_string().as_str(), Name::parse(PARTITION, text)),
        (text, Some(name))
    );
    assert!(text < Kind::Log.of(PARTITION, id(10)).to_string().as_str());
    for (ours, other) in [
        ("/0/", "/1/"),
        ("log", "search"),
        ("abc", "ABC"),
        ("abc", "abc.tmp"),
        ("/00", "/+0"),
        (".00", "."),
    ] {
        assert_eq!(
            Name::parse(PARTITION, &text.replace(ours, other)),
            None,
            "{other}"
        );
    }
    assert!(name::of_catalog(10) < name::of_catalog(9));
    assert_eq!(name::catalog_number(&name::of_catalog(10)), Some(10));
    assert_eq!(name::catalog_number("catalog/7"), None);
    let writer = (PartitionIndex(49), LeaderEpoch(2));
    assert_eq!(
        name::groups_writer(
            name::GROUPS,
            &name::of_groups(name::GROUPS, writer.0, writer.1)
        ),
        Some(writer)
    );
    assert_eq!(name::groups_writer(name::GROUPS, "groups/49.2"), None);
}
