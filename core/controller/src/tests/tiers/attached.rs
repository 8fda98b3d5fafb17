//! Topics that read the bucket of another cluster.

use chronik_model::PartitionIndex;
use chronik_model::tier::{Attach, Source};

use super::*;
use crate::{CreatePartitions, Follow, NewPartitions};

fn request(name: &str) -> Attach {
    Attach {
        name: name.to_owned(),
        source: Source {
            url: "/bucket".to_owned(),
            topic_id: TopicId([5; 16]),
            name: "theirs".to_owned(),
        },
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
    }
}

fn attach(bench: &mut Bench) -> TopicId {
    bench.decide(TierRequest::Attach(request("view"))).unwrap();
    bench.node.published.topic_by_name("view").unwrap().id
}

fn follow(topic_id: TopicId, index: i32, head: Head) -> Follow {
    Follow {
        node_id: NodeId(0),
        topic_id,
        is_gone: false,
        heads: vec![(PartitionIndex(index), head)],
    }
}

#[test]
fn an_attached_topic_follows_heads_and_its_deletion_leaves_no_tombstone() {
    let mut bench = Bench::new();
    let topic_id = attach(&mut bench);
    assert_eq!(attach(&mut bench), topic_id);
    let mut head = Head::first(Offset(3), LeaderEpoch(0), 0);
    head.last_epoch = LeaderEpoch(40);
    let request = TierRequest::Follow(follow(topic_id, 2, head));
    bench.decide(request.clone()).unwrap();
    let image = &bench.node.published;
    let third = image.topic(topic_id).unwrap().identities().nth(2).unwrap();
    assert_eq!(image.attached_head(third), Some(head));
    assert!(image.partition(third).unwrap().leader_epoch > head.last_epoch);
    assert!(image.heads(third).is_none() && !image.uses_bucket());
    let topics = vec![TopicRef::Id(topic_id)];
    (bench.node).ask(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
    bench.decide(request).unwrap_err();
    assert_eq!(
        bench.node.published.tiers,
        Bench::new().node.published.tiers
    );
    assert_ne!(attach(&mut bench), topic_id);
}

#[test]
fn an_attached_topic_changes_only_by_its_source() {
    let mut bench = Bench::new();
    let (topic_id, own) = (attach(&mut bench), bench.partition.topic_id);
    let mut check = |request, words: &str| {
        let refusal = bench.decide(request).unwrap_err().message;
        assert!(refusal.contains(words), "{refusal}");
    };
    let at = |start| Head::first(Offset(start), LeaderEpoch(0), 0);
    let of_other = Follow {
        node_id: NodeId(1),
        ..follow(topic_id, 0, at(0))
    };
    for (request, words) in [
        (of_other, "another node"),
        (follow(own, 0, at(0)), "detached"),
        (follow(topic_id, 0, at(-1)), "impossible"),
        (follow(topic_id, -1, at(0)), "impossible"),
        (follow(topic_id, i32::MAX, at(0)), "at most"),
    ] {
        check(TierRequest::Follow(request), words);
    }
    check(TierRequest::Attach(request("events")), "already exists");
    check(
        TierRequest::Attach(request("__consumer_offsets")),
        "internal",
    );
    let topic = ConfigResource::Topic("view".to_owned());
    assert!(set(&mut bench.node, topic, &[(KEY, "true")]).contains("attached"));
    let more = CreatePartitions {
        topics: vec![NewPartitions {
            name: "view".to_owned(),
            new_total: 2,
            assignments: None,
        }],
        validate_only: false,
    };
    let reply = text(&bench.node.ask(ControllerRequest::CreatePartitions(more)));
    assert!(reply.contains("at its source"), "{reply}");
}
