//! A topic leaves its bucket. The tests of the shard have several replicas.

use chronik_model::tier::{Head, HeadChange, Holding, Link, ObjectId, Refusal, ReturnStep};
use chronik_model::{NodeId, Offset};

use super::{Bench, KEY};
use crate::TierRequest;

impl Bench {
    fn since(&self) -> Offset {
        let leaving = self.node.published.leaving(self.partition.topic_id);
        leaving.unwrap().since
    }

    /// `age` is the number of changes that the partition has had since.
    fn holds(&mut self, since: Offset, age: i32, local_start: i64) -> Result<(), Refusal> {
        let state = self.node.published.partition(self.partition).unwrap();
        let holding = Holding {
            node: NodeId(0),
            partition_epoch: state.partition_epoch.0 - age,
            log_start: Offset::ZERO,
            local_start: Offset(local_start),
            trouble: Some("trouble".to_owned()),
        };
        let partition = self.partition;
        self.ask(TierRequest::Holds {
            partition,
            since,
            holding,
        })
    }

    /// The only replica of a topic that is switched off reports.
    pub(super) fn report_until_left(&mut self) {
        self.holds(self.since(), 0, 5).unwrap();
        assert_eq!(self.node.published.leaving(self.partition.topic_id), None);
    }

    fn step(&mut self, step: ReturnStep) -> bool {
        let topic_id = self.partition.topic_id;
        self.decide(TierRequest::Return { topic_id, step }).is_ok()
    }

    fn has_key(&self) -> bool {
        let topic = self.node.published.topic(self.partition.topic_id);
        topic.unwrap().configs.contains_key(KEY)
    }
}

#[test]
fn only_a_report_of_this_return_and_this_partition_epoch_ends_it() {
    let mut bench = Bench::new();
    let mut head = Head::first(Offset::ZERO, bench.epoch, 0);
    let id = ObjectId {
        first: Offset(9),
        stamp: head.floor,
        incarnation: 1,
    };
    (head.all.end, head.root) = (
        Offset(9),
        Some(Link {
            id,
            bytes: 1,
            checksum: 1,
        }),
    );
    bench.commit(HeadChange::Next(head)).unwrap();
    assert!(bench.step(ReturnStep::Begin));
    let first = bench.since();
    assert!(bench.step(ReturnStep::Cancel) && bench.step(ReturnStep::Begin));
    let since = bench.since();
    assert_eq!(bench.holds(first, 0, 0), Err(Refusal::Overtaken));
    assert_eq!(bench.holds(since, 1, 0), Err(Refusal::Overtaken));
    assert_eq!(bench.holds(since, 0, 1), Ok(()));
    assert!(bench.step(ReturnStep::Begin) && bench.has_key());
    assert_eq!(bench.holds(since, 0, 0), Ok(()));
    assert_eq!(
        (bench.has_key(), bench.heads().committed.root),
        (false, None)
    );
    assert!(bench.step(ReturnStep::Begin) && !bench.step(ReturnStep::Cancel));
}

#[test]
fn a_topic_that_has_uploaded_nothing_leaves_at_once() {
    let mut bench = Bench::new();
    bench.next(1).unwrap();
    assert!(bench.step(ReturnStep::Begin) && !bench.has_key());
    assert_eq!(bench.heads().committed.revision, 2);
}
