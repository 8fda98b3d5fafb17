//! Transactions whose partitions and coordinator are on different shards, under every order of events.

use chronik_model::batch::{BatchBuilder, BatchSpec, ProducerState, batches};
use chronik_model::{ErrorCode, ProducerEpoch, ProducerId};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use chronik_protocol::messages::{self as wire, StrBytes, TransactionalId};

use super::harness::client::{Call, name, produce_errors};
use super::harness::{Options, Sim, seeds};

const ID: TransactionalId = TransactionalId(StrBytes::from_static_str("writer"));
const PARTITIONS: [i32; 3] = [0, 1, 2];
/// The last version of Produce under protocol 1, and the first under protocol 2.
const VERIFIED: i16 = 11;
const JOINING: i16 = 12;

/// A producer that writes one record to each partition of "t" at a time.
struct Writer {
    sim: Sim,
    /// Requests of one connection reach a coordinator and a partition in any order, too.
    connection: usize,
    id: i64,
    epoch: i16,
}

impl Writer {
    fn new(seed: u64) -> Self {
        let options = Options {
            broker: &[("transaction.state.log.num.partitions", "2")],
            ..Options::default()
        };
        let mut sim = Sim::with(seed, options);
        let connection = sim.connect(0);
        sim.create(connection, "t", 3, &[]);
        let find = wire::FindCoordinatorRequest::default()
            .with_key(ID.0)
            .with_key_type(1);
        let _: wire::FindCoordinatorResponse =
            sim.call(connection, ApiKey::FindCoordinator, 3, &find);
        sim.settle();
        let init = wire::InitProducerIdRequest::default()
            .with_transactional_id(Some(ID))
            .with_transaction_timeout_ms(60_000);
        let given = (0..10).find_map(|_| {
            let given: wire::InitProducerIdResponse =
                sim.call(connection, ApiKey::InitProducerId, 4, &init);
            sim.run_for(100);
            (given.error_code == 0).then_some(given)
        });
        let given = given.expect("the coordinator gives an id");
        Self {
            sim,
            connection,
            id: given.producer_id.0,
            epoch: given.producer_epoch,
        }
    }

    fn add_partitions(&mut self) {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(name("t"))
            .with_partitions(PARTITIONS.into());
        let request = wire::AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(ID)
            .with_v3_and_below_producer_id(wire::ProducerId(self.id))
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let added: wire::AddPartitionsToTxnResponse =
            (self.sim).call(self.connection, ApiKey::AddPartitionsToTxn, 3, &request);
        let results = &added.results_by_topic_v3_and_below[0].results_by_partition;
        assert!(results.iter().all(|it| it.partition_error_code == 0));
    }

    fn produce(&mut self, version: i16, base_sequence: i32) -> Call {
        let producer = ProducerState {
            id: ProducerId(self.id),
            epoch: ProducerEpoch(self.epoch),
            base_sequence,
        };
        let mut batch = BatchBuilder::new(BatchSpec {
            producer: Some(producer),
            transactional: true,
            ..BatchSpec::default()
        });
        let now_ms = self.sim.now().wall_ms;
        batch.append(now_ms, None, Some(b"v"), &[]).unwrap();
        let part =
            PartitionProduceData::default().with_records(Some(batch.finish().unwrap().into()));
        let topic = TopicProduceData::default()
            .with_name(name("t"))
            .with_partition_data(PARTITIONS.map(|it| part.clone().with_index(it)).into());
        let request = wire::ProduceRequest::default()
            .with_transactional_id(Some(ID))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        (self.sim).send(self.connection, ApiKey::Produce, version, &request)
    }

    fn errors(&mut self, call: Call) -> Vec<i16> {
        produce_errors(&self.sim.wait(call))
    }

    fn end(&mut self, version: i16, commit: bool) -> wire::EndTxnResponse {
        let request = wire::EndTxnRequest::default()
            .with_transactional_id(ID)
            .with_producer_id(wire::ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let ended: wire::EndTxnResponse =
            (self.sim).call(self.connection, ApiKey::EndTxn, version, &request);
        assert_eq!(ended.error_code, 0);
        ended
    }

    /// For each partition: last stable offset, high watermark, batches, and the first offsets of aborted transactions.
    fn read(&mut self) -> Vec<(i64, i64, usize, Vec<i64>)> {
        self.sim.settle();
        PARTITIONS.map(|index| self.read_one(index)).into()
    }

    /// Every batch has one offset. A read ends with what is in the segment, so it may take several.
    fn read_one(&mut self, index: i32) -> (i64, i64, usize, Vec<i64>) {
        let (mut count, mut aborted) = (0, Vec::new());
        loop {
            let part = FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(i64::try_from(count).unwrap())
                .with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default()
                .with_topic(name("t"))
                .with_partitions(vec![part]);
            let request = wire::FetchRequest::default()
                .with_isolation_level(1)
                .with_topics(vec![topic]);
            let mut found: wire::FetchResponse =
                self.sim.call(self.connection, ApiKey::Fetch, 12, &request);
            let found = found.responses.remove(0).partitions.remove(0);
            let named = found.aborted_transactions.unwrap().into_iter();
            aborted.extend(named.map(|it| it.first_offset));
            aborted.dedup();
            match batches(&found.records.unwrap_or_default()).count() {
                0 => {
                    return (
                        found.last_stable_offset,
                        found.high_watermark,
                        count,
                        aborted,
                    );
                }
                more => count += more,
            }
        }
    }
}

#[test]
fn transactions_of_protocol_2_follow_each_other_without_an_error_or_a_pause() {
    for seed in seeds(20) {
        let mut writer = Writer::new(seed);
        let begun_ms = writer.sim.now().wall_ms;
        for commit in [true, false, true] {
            for call in [0, 1].map(|sequence| writer.produce(JOINING, sequence)) {
                assert_eq!(writer.errors(call), [0; 3], "seed {seed}");
            }
            writer.epoch = writer.end(5, commit).producer_epoch;
        }
        assert_eq!(writer.read(), vec![(9, 9, 9, vec![3]); 3], "seed {seed}");
        assert!(writer.sim.now().wall_ms - begun_ms < 20, "seed {seed}");
    }
}

#[test]
fn a_batch_that_races_with_the_end_of_its_transaction_leaves_none_open() {
    for seed in seeds(60) {
        let mut writer = Writer::new(seed);
        writer.add_partitions();
        let late = writer.produce(VERIFIED, 0);
        writer.connection = writer.sim.connect(1);
        writer.end(3, false);
        writer.errors(late);
        for (last_stable, high_watermark, ..) in writer.read() {
            assert_eq!(last_stable, high_watermark, "seed {seed}");
        }
    }
}

#[test]
fn a_partition_outside_the_transaction_is_refused_with_the_code_of_each_version() {
    let mut writer = Writer::new(0);
    for version in 3..=VERIFIED {
        let expected = match version {
            VERIFIED => ErrorCode::TransactionAbortable,
            _ => ErrorCode::InvalidTxnState,
        };
        let call = writer.produce(version, 0);
        assert_eq!(writer.errors(call), [expected.code(); 3]);
    }
}

#[test]
fn the_markers_of_a_decided_transaction_are_written_after_a_crash() {
    for seed in seeds(20) {
        let mut writer = Writer::new(seed);
        let call = writer.produce(JOINING, 0);
        assert_eq!(writer.errors(call), [0; 3]);
        writer.end(5, false);
        writer.sim.run_steps(seed);
        writer.sim.crash(true);
        writer.sim.run_for(200);
        writer.connection = writer.sim.connect(0);
        for (last_stable, high_watermark, _, aborted) in writer.read() {
            assert_eq!(
                (last_stable, aborted),
                (high_watermark, vec![0]),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn an_administrator_finds_an_open_transaction_and_aborts_it() {
    let mut writer = Writer::new(0);
    writer.add_partitions();
    let call = writer.produce(VERIFIED, 0);
    assert_eq!(writer.errors(call), [0; 3]);
    let topic = wire::describe_producers_request::TopicRequest::default()
        .with_name(name("t"))
        .with_partition_indexes(vec![0]);
    let request = wire::DescribeProducersRequest::default().with_topics(vec![topic]);
    let described: wire::DescribeProducersResponse =
        (writer.sim).call(writer.connection, ApiKey::DescribeProducers, 0, &request);
    let open = &described.topics[0].partitions[0].active_producers[0];
    assert_eq!(
        (open.current_txn_start_offset, open.coordinator_epoch),
        (0, -1)
    );

    let topic = WritableTxnMarkerTopic::default()
        .with_name(name("t"))
        .with_partition_indexes(vec![0, 9]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(open.producer_id)
        .with_producer_epoch(writer.epoch)
        .with_topics(vec![topic]);
    let request = wire::WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let written: wire::WriteTxnMarkersResponse =
        (writer.sim).call(writer.connection, ApiKey::WriteTxnMarkers, 1, &request);
    let results = written.markers[0].topics[0].partitions.iter();
    let codes: Vec<_> = results.map(|it| it.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
    assert_eq!(writer.read()[..2], [(2, 2, 2, vec![0]), (0, 1, 0, vec![])]);
}
