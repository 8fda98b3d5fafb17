//! Producing and reading back under every order of events.

use chronik_model::ErrorCode;
use chronik_node::CloseReason;
use chronik_protocol::messages::ProduceResponse;

use super::harness::client::{Batch, Call, Topic, batch, produce_errors};
use super::harness::{Sim, seeds};

/// Values that no other batch of the run has.
pub(crate) fn values(sim: &mut Sim, count: u64) -> Vec<String> {
    (0..count)
        .map(|number| format!("{:x}-{number}", sim.rng.next_u64()))
        .collect()
}

/// A small batch of a producer without idempotence.
pub(crate) fn plain(sim: &mut Sim) -> Batch {
    let count = 1 + sim.rng.below(4);
    let values = values(sim, count);
    batch(&values, sim.now().wall_ms, None)
}

/// Producers over both frontends, pipelining, with all kinds of acks, to several partitions.
pub(crate) fn workload(sim: &mut Sim) -> Topic {
    let connections = [sim.connect(0), sim.connect(1), sim.connect(0)];
    let topic = sim.create(connections[0], "t", 4, &[]);
    let mut calls: Vec<Call> = Vec::new();
    for round in 0..30 {
        let connection = connections[round % connections.len()];
        let first = i32::try_from(sim.rng.below(3)).unwrap();
        let parts = [(first, plain(sim)), (first + 1, plain(sim))];
        let acks = [-1, 1, -1, 0][usize::try_from(sim.rng.below(4)).unwrap()];
        calls.extend(sim.produce(connection, topic, acks, &parts));
        let steps = sim.rng.below(40);
        sim.run_steps(steps);
    }
    for call in calls {
        let response: ProduceResponse = sim.wait(call);
        assert_eq!(produce_errors(&response), [0, 0]);
    }
    sim.settle();
    sim.check_all_answered();
    topic
}

#[test]
fn what_is_acknowledged_is_read_back_once_and_in_order() {
    for seed in seeds(20) {
        let mut sim = Sim::new(seed);
        let topic = workload(&mut sim);
        let consumer = sim.connect(1);
        for index in 0..4 {
            sim.read_whole(consumer, topic, index);
        }
        sim.check_all_answered();
    }
}

#[test]
fn a_full_disk_closes_the_connection_of_who_wants_no_acknowledgement() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let (admin, producer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(admin, "t", 1, &[]);
        sim.set_full(true);
        let batch = (0, plain(&mut sim));
        sim.produce(producer, topic, 0, &[batch]);
        sim.settle();
        let reason = CloseReason::UnacknowledgedFailure(ErrorCode::KafkaStorageError);
        assert_eq!(sim.connections[producer].closed, Some(reason));
    }
}

/// Many look at a topic by its newest record while others write.
#[test]
fn the_largest_timestamp_is_found_while_records_are_under_way() {
    for seed in seeds(20) {
        let mut sim = Sim::new(seed);
        let (reader, producer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 1, &[]);
        let first = (0, plain(&mut sim));
        let call = sim.produce(producer, topic, -1, &[first]).unwrap();
        sim.wait::<ProduceResponse>(call);
        for _ in 0..10 {
            // Each record is younger than those before.
            sim.run_for(5);
            let batch = (0, plain(&mut sim));
            sim.produce(producer, topic, -1, &[batch]);
            let steps = sim.rng.below(10);
            sim.run_steps(steps);
            let (error, offset) = sim.list_offset(reader, topic, 0, -3);
            assert!(error == 0 && offset >= 0, "seed {seed}: {error} {offset}");
        }
    }
}

#[test]
fn a_failed_produce_without_acknowledgement_closes_the_connection_and_stores_the_rest() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let (admin, producer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(admin, "t", 1, &[]);
        let good = (0, plain(&mut sim));
        let before = good.1.values.len();
        assert_eq!(sim.produce(producer, topic, 0, &[good]), None);
        let call = sim.send_create(producer, "u", 1, &[]);
        sim.created(call, "u");
        let (nowhere, rest) = ((1, plain(&mut sim)), (0, plain(&mut sim)));
        let expected = before + rest.1.values.len();
        sim.produce(producer, topic, 0, &[nowhere, rest]);
        sim.settle();
        assert!(sim.connections[producer].closed.is_some());
        assert_eq!(sim.read_whole(admin, topic, 0).len(), expected);
    }
}

#[test]
fn refused_records_are_named_to_their_producer_up_to_a_limit() {
    let mut sim = Sim::new(1);
    let producer = sim.connect(0);
    let configs = [("cleanup.policy", "compact")];
    let topic = sim.create(producer, "t", 2, &configs);
    // None of these has a key.
    let mut refuse = |count: u64| {
        let parts = [0, 1].map(|index| {
            let values = values(&mut sim, count);
            (index, batch(&values, sim.now().wall_ms, None))
        });
        let call = sim.produce(producer, topic, -1, &parts).unwrap();
        let response: ProduceResponse = sim.wait(call);
        assert_eq!(
            produce_errors(&response),
            [ErrorCode::InvalidRecord.code(); 2]
        );
        let parts = response.responses[0].partition_responses.iter();
        parts
            .map(|part| part.record_errors.clone())
            .collect::<Vec<_>>()
    };
    let named = refuse(10);
    let indexes = named[1].iter().map(|record| record.batch_index);
    assert_eq!(indexes.collect::<Vec<_>>(), (0..10).collect::<Vec<_>>());
    let message = named[1][9].batch_index_error_message.as_deref();
    assert!(message.is_some_and(|message| message.ends_with("t-1")));
    let counts: Vec<_> = refuse(6_000).iter().map(Vec::len).collect();
    assert_eq!(counts, [6_000, 4_000]);
}
