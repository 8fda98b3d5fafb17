//! The heads of a topic that follows a mirror.

use chronik_model::mirror::{DocumentChange, MirrorChange, TopicChange};

use super::*;

impl Bench {
    /// Whether the change is taken.
    fn mirror(&mut self, change: TopicChange) -> bool {
        let version = self.node.published.mirror("m").map_or(0, |it| it.version);
        let reply = self.node.ask(ControllerRequest::Mirror(MirrorChange {
            mirror: "m".to_owned(),
            expected_version: Some(version),
            document: DocumentChange::Put("{}".into()),
            topics: vec![change],
        }));
        self.epoch = self
            .node
            .published
            .partition(self.partition)
            .unwrap()
            .leader_epoch;
        matches!(reply, ControllerReply::Partitions(all) if all.iter().all(Result::is_ok))
    }

    fn cut(&mut self, end: i64) -> bool {
        self.mirror(TopicChange::Cut {
            partition: self.partition,
            leader_epoch: self.epoch,
            end: Offset(end),
        })
    }
}

#[test]
fn a_cut_keeps_the_whole_head_or_nothing_of_it() {
    let mut bench = Bench::new();
    let (topic, source_id) = (bench.partition.topic_id, TopicId::ZERO);
    assert!(bench.mirror(TopicChange::Follow { topic, source_id }));
    let mut head = Head::first(Offset(2), bench.epoch, 0);
    head.all.end = Offset(9);
    bench.commit(HeadChange::Next(head)).unwrap();
    bench.publish();
    assert!(bench.cut(9) && !bench.cut(8));
    assert_eq!(bench.heads().published, Some(head));
    assert!(bench.cut(0));
    let Heads {
        committed,
        published,
        ..
    } = bench.heads();
    assert_eq!((committed.end(), published), (Offset::ZERO, None));
    assert!(committed.floor > head.floor);
    assert_eq!(bench.next(3), Err(Refusal::Unpublished));
}
