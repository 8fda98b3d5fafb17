//! A recovery into a cluster that has the topics already, and of more partitions than one entry holds.

use chronik_model::PartitionIndex;
use chronik_model::tier::CatalogPartitions;

use super::*;

#[test]
fn a_mended_topic_gets_the_settings_and_partitions_of_the_catalog() {
    let mut bench = Bench::new();
    let topic_id = bench.partition.topic_id;
    let events = ConfigResource::Topic("events".to_owned());
    assert!(set(&mut bench.node, events, &[("retention.ms", "1")]).ends_with("ok"));
    bench.recover(Recovery::Begin).unwrap();
    let mut wanted = of_catalog("events", topic_id);
    wanted.partitions.push(wanted.partitions[0]);
    bench.recover(Recovery::Topic(wanted)).unwrap();
    let image = &bench.node.published;
    assert!(image.topic(topic_id).unwrap().configs.keys().eq([KEY]));
    assert_eq!(image.all_heads().count(), 2);
}

#[test]
fn a_topic_that_comes_back_empty_gets_one_new_id() {
    let mut bench = Bench::new();
    bench.recover(Recovery::Begin).unwrap();
    let plain = CatalogTopic {
        configs: Vec::new(),
        partitions: vec![(LeaderEpoch(8), None)],
        ..of_catalog("plain", TopicId([5; 16]))
    };
    let more = CatalogPartitions {
        topic_id: plain.id,
        first: PartitionIndex(1),
        partitions: plain.partitions.clone(),
        replaced: Vec::new(),
    };
    for _ in 0..2 {
        bench.recover(Recovery::Topic(plain.clone())).unwrap();
        bench.recover(Recovery::Partitions(more.clone())).unwrap();
        let topic = bench.node.published.topic_by_name("plain").unwrap();
        assert!(topic.id != plain.id && plain.is(topic.id));
        assert_eq!(topic.partitions.len(), 2);
    }
}

#[test]
fn a_replaced_log_is_cut_in_its_new_epoch_and_starts_where_the_bucket_does() {
    let mut bench = Bench::new();
    let TopicPartition {
        topic_id,
        partition,
    } = bench.partition;
    bench.next(1).unwrap();
    bench.commit(HeadChange::Start(Offset(4))).unwrap();
    bench.recover(Recovery::Begin).unwrap();
    let step = Recovery::Partitions(CatalogPartitions {
        topic_id,
        first: partition,
        partitions: of_catalog("events", topic_id).partitions,
        replaced: vec![partition],
    });
    bench.recover(step).unwrap();
    assert_eq!(bench.heads().committed.start, Offset(3));
    let image = through_snapshot(&bench.node.published);
    let topic = image.topic(topic_id).unwrap();
    let cut = topic.cut_after(partition, bench.epoch).unwrap();
    let epoch = topic.partitions[0].leader_epoch;
    assert_eq!((cut.leader_epoch, cut.end), (epoch, Offset::ZERO));
}

#[test]
fn partitions_that_are_too_many_for_one_entry_come_in_several() {
    let mut bench = Bench::new();
    let mut config = config(1);
    config.settings.max_entry_bytes = 4096;
    bench.node = Node::with_brokers(config, 1);
    bench.recover(Recovery::Begin).unwrap();
    let first = of_catalog("wide", TopicId([5; 16]));
    let all = CatalogTopic {
        partitions: first.partitions.repeat(41),
        ..first.clone()
    };
    let whole = ControllerRequest::Tier(TierRequest::Recover(Recovery::Topic(all)));
    bench.node.ask(whole);
    assert_eq!(bench.node.published.topic_count(), 0);
    bench.recover(Recovery::Topic(first.clone())).unwrap();
    for index in (1..41).step_by(5) {
        let step = Recovery::Partitions(CatalogPartitions {
            topic_id: first.id,
            first: PartitionIndex(index),
            partitions: first.partitions.repeat(5),
            replaced: Vec::new(),
        });
        bench.recover(step).unwrap();
    }
    assert_eq!(bench.node.published.all_heads().count(), 41);
}
