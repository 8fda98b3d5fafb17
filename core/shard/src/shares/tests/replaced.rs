//! Other records take offsets that a group has finished.

use bytes::Bytes;
use chronik_controller::{BrokerWish, Cause, ControllerRequest};
use chronik_messages::{PartitionAnswer, PartitionOp};
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::mirror::{DocumentChange, MirrorChange, TopicChange};
use chronik_model::{LeaderEpoch, Offset, TopicId};
use chronik_protocol::own::mirror::Append;
use chronik_share::state::{Lineage, StateEpoch, StateOp, StateWrite};

use super::{ACCEPT, Bench, OK};

impl Bench {
    /// The topic follows a mirror, in a leader epoch above those of the source.
    fn mirrored() -> Self {
        let mut bench = Self::new();
        let (partition, source_id) = (bench.partition, TopicId::ZERO);
        let (topic, at_least) = (partition.topic_id, LeaderEpoch(100));
        bench.cluster.send(ControllerRequest::Mirror(MirrorChange {
            mirror: "m".to_owned(),
            expected_version: Some(0),
            document: DocumentChange::Put(Bytes::from_static(b"{}")),
            topics: vec![
                TopicChange::Follow { topic, source_id },
                TopicChange::RaiseEpoch {
                    partition,
                    at_least,
                },
            ],
        }));
        bench.show_view();
        bench
    }

    /// Two records that the source wrote in this epoch.
    fn copy(&mut self, at: i64, epoch: i32) {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(at),
            leader_epoch: LeaderEpoch(epoch),
            ..BatchSpec::default()
        });
        for _ in 0..2 {
            builder.append(0, None, None, &[]).unwrap();
        }
        let append = Append {
            partition: self.partition,
            leader_epoch: self.epoch(),
            at: Offset(at),
            start: Offset::ZERO,
            records: builder.finish().unwrap().into(),
            progress: Bytes::new(),
        };
        let answer = self.operate(PartitionOp::Mirror(append.into()));
        assert!(matches!(answer, PartitionAnswer::Ends(_)), "{answer:?}");
    }

    fn cut(&mut self, end: i64) {
        let cut = TopicChange::Cut {
            partition: self.partition,
            leader_epoch: self.epoch(),
            end: Offset(end),
        };
        self.cluster.send(ControllerRequest::Mirror(MirrorChange {
            mirror: "m".to_owned(),
            topics: vec![cut],
            ..MirrorChange::default()
        }));
        self.show_view();
    }
}

#[test]
fn a_group_gets_the_records_that_a_mirror_copies_behind_a_cut() {
    for end in [0, 2] {
        let mut bench = Bench::mirrored();
        bench.copy(0, 5);
        bench.copy(2, 5);
        assert_eq!(bench.take("a", 9), [(0, 3, 1)]);
        assert_eq!(bench.ack("a", (0, 3), ACCEPT), OK);
        bench.cut(end);
        for at in (end..6).step_by(2) {
            bench.copy(at, 6);
        }
        assert_eq!(bench.take("a", 9), [(end, 5, 1)]);
        // The cut counts once.
        assert_eq!(bench.ack("a", (end, 4), ACCEPT), OK);
        bench.lead_anew();
        assert_eq!(bench.take("a", 9), [(5, 5, 1)]);
    }
}

#[test]
fn a_group_that_has_only_fetched_since_its_reset_gets_the_records_behind_a_cut() {
    let mut bench = Bench::mirrored();
    bench.copy(0, 5);
    bench.copy(2, 5);
    bench.initialize(2, Some(4));
    assert_eq!(bench.take("a", 9), []);
    bench.cut(2);
    bench.copy(2, 6);
    assert_eq!(bench.take("a", 9), [(2, 3, 1)]);
}

chronik_model::killed_by!(
    ResetStaysWithoutEpoch,
    a_group_that_has_only_fetched_since_its_reset_gets_the_records_behind_a_cut
);

/// Node 1 writes six records alone. Node 2 leads with some of them and others of its own, and then node 1 again.
#[test]
fn a_group_gets_the_records_that_an_unclean_election_brings_back() {
    for (shared, first) in [(Some(3), 3), (Some(0), 0), (None, 0)] {
        let mut bench = Bench::without_state(&[1, 2]);
        bench.initialize(1, Some(0));
        bench.produce(6);
        let own = bench.epoch();
        bench.cluster.wish(1, BrokerWish::Fence(Cause::Shutdown));
        bench.show_view();
        let other = bench.epoch();
        bench.cluster.stop_broker_2();
        bench.lead_anew();
        let state = bench.cluster.view.image.partition(bench.partition);
        assert_eq!(state.unwrap().cause, Cause::Unclean);
        let epochs = shared.map(|it| [(other, Offset(it)), (own, Offset::ZERO)]);
        bench.ask_state(StateOp::Write(StateWrite {
            state_epoch: StateEpoch(1),
            leader_epoch: other,
            lineage: Lineage::of(epochs.into_iter().flatten()),
            start_offset: Offset(4),
            ranges: Vec::new(),
            whole: false,
            supplement: Default::default(),
        }));
        assert_eq!(bench.take("a", 9), [(first, 5, 1)]);
        let is_told = |it: &String| it.contains("gets all records from offset 0 again");
        assert_eq!(bench.warnings.iter().any(is_told), shared.is_none());
        let stored = bench.stored().lineage;
        let end_of = |epoch| (epoch == own).then_some(Offset(6));
        assert_eq!(stored.shared_end(end_of), Ok(Offset(6)));
    }
}

chronik_model::killed_by!(
    LineageNotStored,
    a_group_gets_the_records_that_an_unclean_election_brings_back
);
