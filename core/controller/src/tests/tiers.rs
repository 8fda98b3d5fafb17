//! Heads and catalogs in the metadata.

use chronik_model::tier::{CatalogChange, CatalogToken, Commit, Head, HeadChange, Heads, Refusal};
use chronik_model::{LeaderEpoch, Level, NodeId, Offset, TopicPartition};

use super::{Node, config, text, through_snapshot};
use crate::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerReply,
    ControllerRequest, DeleteTopics, MetadataRecord, ResourceChanges, TierRequest, TopicRef,
    decode_batch,
};

/// A lone broker that leads one partition.
struct Bench {
    node: Node,
    partition: TopicPartition,
    epoch: LeaderEpoch,
}

impl Bench {
    fn new() -> Self {
        let mut node = Node::with_brokers(config(1), 1);
        node.ask(super::create(vec![super::topic("events", 1, 1)]));
        let (partition, state) = node.published.partitions().next().unwrap();
        let epoch = state.leader_epoch;
        Self {
            node,
            partition,
            epoch,
        }
    }

    /// Each request goes through its bytes, and each image through a snapshot.
    fn ask(&mut self, request: TierRequest) -> Result<(), Refusal> {
        let request = ControllerRequest::Tier(request);
        assert_eq!(
            ControllerRequest::decode(&request.encode()).as_ref(),
            Ok(&request)
        );
        let ControllerReply::Partitions(results) = self.node.ask(request) else {
            panic!("no result");
        };
        assert_eq!(
            through_snapshot(&self.node.published).tiers,
            self.node.published.tiers
        );
        results[0].clone().map_err(|it| it.tier_refusal().unwrap())
    }

    fn commit(&mut self, change: HeadChange) -> Result<(), Refusal> {
        let (leader, epoch, partition) = (NodeId(0), self.epoch, self.partition);
        let commit = Box::new(Commit {
            leader,
            epoch,
            change,
        });
        self.ask(TierRequest::Commit { partition, commit })
    }

    fn next(&mut self, revision: u64) -> Result<(), Refusal> {
        let first = Head::first(Offset::ZERO, self.epoch, 0);
        self.commit(HeadChange::Next(Head { revision, ..first }))
    }

    fn change(&mut self, change: CatalogChange) -> Result<(), Refusal> {
        let node_id = NodeId(0);
        self.ask(TierRequest::Catalog { node_id, change })
    }

    fn attempt(&mut self, token: u8) {
        let (number, token) = (
            self.node.published.catalogs().next(),
            CatalogToken([token; 16]),
        );
        self.change(CatalogChange::Attempt { number, token })
            .unwrap();
    }

    fn find(&mut self, token: u8, is_whole: bool) -> Result<(), Refusal> {
        let (number, token) = (
            self.node.published.catalogs().next(),
            CatalogToken([token; 16]),
        );
        self.change(CatalogChange::Found {
            number,
            token,
            is_whole,
        })
    }

    fn publish(&mut self) {
        self.attempt(1);
        self.find(1, true).unwrap();
    }

    fn heads(&self) -> Heads {
        *self.node.published.heads(self.partition).unwrap()
    }
}

#[test]
fn a_head_is_taken_from_the_leader_on_top_of_a_published_one() {
    let mut bench = Bench::new();
    assert_eq!(bench.next(2), Err(Refusal::Overtaken));
    assert_eq!(bench.next(1), Ok(()));
    assert_eq!(bench.next(2), Err(Refusal::Unpublished));
    assert_eq!(bench.commit(HeadChange::Start(Offset(7))), Ok(()));
    bench.publish();
    assert_eq!(bench.next(1), Err(Refusal::Overtaken));
    assert_eq!(bench.next(2), Ok(()));
    assert_eq!(bench.heads().committed.start, Offset(7));
    bench.publish();
    let before = bench.heads();
    bench.node = Node::open(config(1), bench.node.disk).unwrap();
    bench.node.ask(super::register(0, 2));
    assert_eq!(bench.heads(), before);
    assert_eq!(bench.next(3), Err(Refusal::NotLeader));
}

#[test]
fn a_catalog_publishes_what_was_committed_before_its_attempt() {
    let mut bench = Bench::new();
    bench.attempt(1);
    bench.next(1).unwrap();
    bench.attempt(2);
    bench.find(1, true).unwrap();
    assert_eq!(bench.heads().published, None);
    bench.attempt(3);
    assert_eq!(bench.find(9, false), Err(Refusal::Unknown));
    bench.find(3, false).unwrap();
    assert_eq!(bench.heads().published, None);
    bench.publish();
    assert!(bench.heads().is_published());
    assert_eq!(bench.node.published.catalogs().number, 3);
}

#[test]
fn a_foreign_catalog_stops_all_but_retention() {
    let mut bench = Bench::new();
    bench.next(1).unwrap();
    bench.publish();
    assert_eq!(
        bench.change(CatalogChange::Foreign { number: 1 }),
        Err(Refusal::Overtaken)
    );
    let (node_id, change) = (NodeId(1), CatalogChange::Foreign { number: 2 });
    assert_eq!(
        bench.ask(TierRequest::Catalog { node_id, change }),
        Err(Refusal::Overtaken)
    );
    bench.attempt(1);
    bench.find(9, true).unwrap();
    assert_eq!(bench.next(2), Err(Refusal::Foreign));
    assert_eq!(bench.find(1, true), Err(Refusal::Foreign));
    assert_eq!(bench.commit(HeadChange::Start(Offset(7))), Ok(()));
}

#[test]
fn a_deleted_topic_is_remembered_until_its_objects_are_gone() {
    let mut bench = Bench::new();
    let topic_id = bench.partition.topic_id;
    let deleted = |bench: &Bench| Vec::from_iter(bench.node.published.deleted_tiered_topics());
    bench.next(1).unwrap();
    bench.attempt(1);
    let topics = vec![TopicRef::Id(topic_id)];
    bench
        .node
        .ask(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
    bench.find(1, true).unwrap();
    assert_eq!(bench.node.published.heads(bench.partition), None);
    assert_eq!(deleted(&bench), [(topic_id, false)]);
    assert_eq!(bench.next(2), Err(Refusal::NotLeader));
    assert_eq!(
        bench.ask(TierRequest::Purged(topic_id)),
        Err(Refusal::Unpublished)
    );
    bench.publish();
    assert_eq!(deleted(&bench), [(topic_id, true)]);
    assert_eq!(bench.ask(TierRequest::Purged(topic_id)), Ok(()));
    assert_eq!(deleted(&bench), []);
}

#[test]
fn a_catalog_has_no_secret_settings() {
    let mut node = Node::with_brokers(config(1), 1);
    let keys = ["log.retention.ms", "ssl.key.password", "a.plugin.secret"];
    let changes = Vec::from(keys.map(|key| ConfigChange {
        key: key.to_owned(),
        op: ConfigOp::Set,
        value: Some("1".to_owned()),
    }));
    let resource = ConfigResource::Broker(None);
    let reply = node.ask(ControllerRequest::AlterConfigs(AlterConfigs {
        resources: vec![ResourceChanges { resource, changes }],
        incremental: true,
        validate_only: false,
        origin: ChangeOrigin::default(),
    }));
    assert_eq!(text(&reply), "Broker(None) ok");
    let entries = node.published.catalog_entries();
    let records: Vec<_> = entries.flat_map(|it| decode_batch(&it).unwrap()).collect();
    assert!(
        matches!(&records[..], [MetadataRecord::ConfigSet(set)] if set.key == keys[0]),
        "{records:?}"
    );
}

#[test]
fn nothing_is_tiered_at_level_0() {
    let mut config = config(1);
    config.settings.initial_level = Level::ZERO;
    let mut node = Node::with_brokers(config, 1);
    let request = TierRequest::Purged(chronik_model::TopicId::ZERO);
    let reply = text(&node.ask(ControllerRequest::Tier(request)));
    assert!(
        reply.contains("chronik cluster upgrade --finalize"),
        "{reply}"
    );
}
