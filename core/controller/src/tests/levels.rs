//! `chronik.version`: its record, and settings of a later level.

use chronik_model::{Level, NodeId};

use super::{Node, config, text, through_snapshot};
use crate::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ConfigSet, ConfigTarget,
    ControllerRequest, DecodeError, MetadataRecord, RaiseLevel, ResourceChanges,
    TransactionVersion, decode_batch, encode_batch,
};

const KEY: &str = "chronik.slow.node.detection.enable";
const RAISE: RaiseLevel = RaiseLevel {
    level: Level::ONE,
    transaction_version: None,
    validate_only: false,
};

fn at_level_0(disk: super::Disk) -> Node {
    let mut config = config(1);
    config.settings.initial_level = Level::ZERO;
    let mut node = Node::open(config, disk).unwrap();
    node.ask(super::register(0, 1));
    node
}

fn alter(op: ConfigOp, value: &str) -> ControllerRequest {
    let (key, value) = (KEY.to_owned(), Some(value.to_owned()));
    let (resource, changes) = (
        ConfigResource::Broker(None),
        vec![ConfigChange { key, op, value }],
    );
    ControllerRequest::AlterConfigs(AlterConfigs {
        resources: vec![ResourceChanges { resource, changes }],
        incremental: true,
        validate_only: false,
        origin: ChangeOrigin::default(),
    })
}

#[test]
fn the_raise_is_a_record_that_can_not_be_skipped_and_outlives_snapshots() {
    let bytes = |level| [1, 32, 0, 1, 0, 0, 0, level];
    assert_eq!(
        encode_batch(&[MetadataRecord::LevelRaised(Level::ONE)])[..],
        bytes(1)
    );
    assert_eq!(
        decode_batch(&bytes(200)),
        Err(DecodeError::UnknownLevel(Level(200)))
    );
    let transaction_version = Some(TransactionVersion::V1);
    let request = ControllerRequest::RaiseLevel(RaiseLevel {
        transaction_version,
        ..RAISE
    });
    assert_eq!(
        ControllerRequest::decode(&request.encode()).as_ref(),
        Ok(&request)
    );
    let mut node = at_level_0(super::Disk::default());
    assert_eq!(through_snapshot(&node.published).level(), Level::ZERO);
    assert_eq!(text(&node.ask(request)), "[Ok(())]");
    assert_eq!(through_snapshot(&node.published).level(), Level::ONE);
    assert_eq!(at_level_0(node.disk).published.level(), Level::ONE);
}

#[test]
fn a_level_that_the_controller_does_not_know_is_refused() {
    let mut node = at_level_0(super::Disk::default());
    let reply = text(&node.ask(ControllerRequest::RaiseLevel(RaiseLevel {
        level: Level(200),
        ..RAISE
    })));
    assert!(
        reply.contains("node 0 runs a release that knows only feature version"),
        "{reply}"
    );
    assert_eq!(node.controller.level_of(NodeId(0)), Some(Level::NEWEST));
}

#[test]
fn a_key_of_a_later_level_is_refused_until_the_raise() {
    let mut node = at_level_0(super::Disk::default());
    let reply = text(&node.ask(alter(ConfigOp::Set, "1")));
    assert!(
        reply.contains("chronik cluster upgrade --finalize"),
        "{reply}"
    );
    node.ask(ControllerRequest::RaiseLevel(RAISE));
    assert_eq!(
        text(&node.ask(alter(ConfigOp::Set, "1"))),
        "Broker(None) ok"
    );
}

#[test]
fn a_stored_value_that_the_next_level_refuses_blocks_the_raise() {
    let mut disk = at_level_0(super::Disk::default()).disk;
    let (target, key, value) = (
        ConfigTarget::Broker(None),
        KEY.to_owned(),
        Some("maybe".to_owned()),
    );
    // As a version without levels stores it.
    disk.entries.back_mut().unwrap().data =
        encode_batch(&[MetadataRecord::ConfigSet(ConfigSet { target, key, value })]);
    let mut node = at_level_0(disk);
    let dormant = node.published.dormant_settings(Level::ONE);
    assert_eq!(dormant[0].to_string(), format!("{KEY} of all brokers"));
    let reply = text(&node.ask(ControllerRequest::RaiseLevel(RAISE)));
    assert!(reply.contains("maybe is not a number"), "{reply}");
    assert_eq!(
        text(&node.ask(alter(ConfigOp::Delete, ""))),
        "Broker(None) ok"
    );
    assert_eq!(
        text(&node.ask(ControllerRequest::RaiseLevel(RAISE))),
        "[Ok(())]"
    );
}
