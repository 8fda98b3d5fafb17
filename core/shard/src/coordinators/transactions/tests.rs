//! When markers leave, and what a coordinator does whose partition takes no records.

use chronik_coordinator::{
    AddPartitions, EndTxn, InitProducer, Joining, Producer, TxnPartition, TxnRequest,
};
use chronik_messages::{
    Asker, PartitionAnswer, ShardInput, ShardReply, ShardRequest, TRANSACTIONS_TOPIC,
};
use chronik_model::{
    ErrorCode, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
};
use chronik_test_cluster::Cluster;

use crate::testing::{committed, empty_shard, first_partition, ticket, whole_view};
use crate::{Shard, ShardOutputs};

const PRODUCER: Producer = Producer {
    id: ProducerId(1000),
    epoch: ProducerEpoch(0),
};

/// A shard with the one partition of `__transaction_state`. Broker 2 leads "orders", and never answers.
struct Bench {
    cluster: Cluster,
    shard: Shard,
    partition: TopicPartition,
    now: Now,
    frames: u64,
}

impl Bench {
    /// With an open transaction, of which nothing is durable yet.
    fn new(replicas: &[i32]) -> Self {
        let mut cluster = Cluster::with_failover();
        cluster.create("orders", &[2], &[]);
        let topic_id = cluster.create_on(TRANSACTIONS_TOPIC, &[replicas], &[]);
        let mut bench = Self {
            cluster,
            shard: empty_shard(),
            partition: first_partition(topic_id),
            now: Now::default(),
            frames: 0,
        };
        bench.show_view();
        bench.step(ShardInput::ProducerIds(1000..2000));
        bench.init();
        bench.add(Joining::ByClient);
        bench
    }

    fn step(&mut self, input: ShardInput) -> Vec<PartitionAnswer> {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        let answer = |reply| {
            let ShardReply::Partition { answer, .. } = reply else {
                panic!("{reply:?}");
            };
            answer
        };
        out.replies.into_iter().map(answer).collect()
    }

    fn show_view(&mut self) -> Vec<PartitionAnswer> {
        self.step(whole_view(&self.cluster.view))
    }

    fn make_durable(&mut self) {
        for frame in self.shard.seal() {
            self.frames += 1;
            self.step(committed(self.frames, frame));
        }
    }

    fn ask(&mut self, request: TxnRequest) -> Vec<PartitionAnswer> {
        self.step(ShardInput::Requests(vec![ShardRequest::Transaction {
            asker: Asker::Request(ticket(0)),
            partition: self.partition,
            request: Box::new(request),
            permissions: chronik_messages::Permissions::default(),
        }]))
    }

    fn init(&mut self) -> Vec<PartitionAnswer> {
        self.ask(TxnRequest::Init(InitProducer {
            transactional_id: "t".into(),
            timeout_ms: 1000,
            expected: None,
        }))
    }

    fn add(&mut self, joining: Joining) -> Vec<PartitionAnswer> {
        self.ask(TxnRequest::AddPartitions(AddPartitions {
            transactional_id: "t".into(),
            producer: PRODUCER,
            partitions: vec![TxnPartition {
                topic: "orders".into(),
                index: PartitionIndex(0),
            }],
            joining,
        }))
    }

    fn commit(&mut self) -> Vec<PartitionAnswer> {
        self.ask(TxnRequest::End(EndTxn {
            transactional_id: "t".into(),
            producer: PRODUCER,
            commit: true,
            raises_epoch: false,
        }))
    }

    /// Decisions whose markers are on their way.
    fn jobs(&self) -> usize {
        self.shard.coordinators.transactions.shared.jobs.len()
    }

    fn log_end(&self) -> Offset {
        let slot = self.shard.replicas.led_slot(self.partition).unwrap();
        self.shard.replicas.held_log(slot).log_end
    }
}

#[test]
fn markers_leave_when_the_decision_is_committed() {
    for (replicas, expected) in [(&[1][..], 1), (&[1, 2], 0)] {
        let mut bench = Bench::new(replicas);
        bench.make_durable();
        assert_eq!(bench.commit(), []);
        assert_eq!((bench.log_end(), bench.jobs()), (Offset(3), 0));
        bench.make_durable();
        assert_eq!(bench.jobs(), expected, "{replicas:?}");
    }
}
chronik_model::killed_by!(
    MarkersBeforeCommit,
    markers_leave_when_the_decision_is_committed
);

/// KAFKA-9666.
#[test]
fn no_epoch_is_used_up_while_the_partition_takes_no_records() {
    let mut bench = Bench::new(&[1, 2]);
    bench.cluster.stop_broker_2();
    bench.show_view();
    let refused = [PartitionAnswer::Failed(ErrorCode::CoordinatorNotAvailable)];
    for _ in 0..600 {
        bench.now.mono = bench.now.mono.plus_ms(100);
        bench.step(ShardInput::Tick);
        assert_eq!(bench.init(), refused);
    }
    assert_eq!(bench.log_end(), Offset(2));
}

#[test]
fn a_question_stops_waiting_although_the_partition_takes_no_records() {
    let mut bench = Bench::new(&[1, 2]);
    bench.commit();
    assert_eq!(bench.add(Joining::Verify), []);
    bench.cluster.stop_broker_2();
    assert_eq!(bench.show_view().len(), 3);
    bench.now.mono = bench.now.mono.plus_ms(100);
    let refused = [PartitionAnswer::Failed(ErrorCode::CoordinatorNotAvailable)];
    assert_eq!(bench.step(ShardInput::Tick), refused);
}

#[test]
fn a_stop_leaves_markers_to_the_next_coordinator() {
    for stops_first in [false, true] {
        let mut bench = Bench::new(&[1]);
        if stops_first {
            bench.step(ShardInput::Flush);
        }
        bench.commit();
        bench.make_durable();
        assert_eq!(bench.jobs(), usize::from(!stops_first));
        bench.shard.stop_transactions(&mut ShardOutputs::default());
        assert_eq!(bench.jobs(), 0);
    }
}

#[test]
fn a_reply_gives_up_on_followers_after_eight_seconds_and_the_decision_stays() {
    let mut bench = Bench::new(&[1, 2]);
    let start = bench.now.mono;
    bench.now.mono = start.plus_ms(500);
    assert_eq!(bench.commit(), []);
    bench.make_durable();
    let timed_out = PartitionAnswer::Failed(ErrorCode::RequestTimedOut);
    // First InitProducerId and AddPartitionsToTxn, then EndTxn.
    for (at_ms, count) in [(8_000, 2), (8_500, 1)] {
        let due = start.plus_ms(at_ms);
        assert_eq!(
            bench.shard.coordinators.transactions.hosted.deadline(),
            Some(due)
        );
        bench.now.mono = start.plus_ms(at_ms - 1);
        assert_eq!(bench.step(ShardInput::Tick), []);
        bench.now.mono = due;
        assert_eq!(bench.step(ShardInput::Tick), vec![timed_out.clone(); count]);
    }
    let id_expiry = Some(start.plus_ms(7 * 24 * 3_600_000));
    assert_eq!(
        bench.shard.coordinators.transactions.hosted.deadline(),
        id_expiry
    );
    assert_eq!((bench.log_end(), bench.jobs()), (Offset(3), 0));
    let shared = &bench.shard.coordinators.transactions.shared;
    assert_eq!(shared.uncommitted.len(), 1);
}
