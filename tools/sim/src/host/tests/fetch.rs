//! Long polls and fetch sessions.

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::describe_configs_request::DescribeConfigsResource;
use chronik_protocol::messages::{
    DeleteRecordsResponse, DescribeConfigsRequest, FetchResponse, ListOffsetsResponse,
    ProduceResponse, StrBytes,
};

use super::admin::{NO_SESSION, Wait};
use super::harness::client::{Topic, batch, fetched};
use super::harness::{Options, Sim, seeds};
use super::produce::{plain, values};

const PATIENT: Wait = Wait {
    max_ms: 60_000,
    min_bytes: 1,
    max_bytes: 1 << 20,
};

fn record_bytes(response: &FetchResponse) -> usize {
    let parts = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    parts
        .map(|part| part.records.as_ref().map_or(0, bytes::Bytes::len))
        .sum()
}

/// A broker that keeps nothing in memory, with a producer, a consumer and a topic.
fn without_memory(seed: u64) -> (Sim, usize, usize, Topic) {
    let options = Options {
        tail_bytes: 1,
        ..Options::default()
    };
    let mut sim = Sim::with(seed, options);
    let (producer, consumer) = (sim.connect(0), sim.connect(1));
    let topic = sim.create(producer, "t", 1, &[]);
    (sim, producer, consumer, topic)
}

fn produce(sim: &mut Sim, connection: usize, topic: Topic, index: i32) {
    let part = (index, plain(sim));
    let call = sim.produce(connection, topic, -1, &[part]).unwrap();
    sim.wait::<ProduceResponse>(call);
}

/// What a consumer sends when it closes, and waits for.
#[test]
fn a_fetch_that_asks_for_nothing_waits_for_nothing() {
    for seed in seeds(5) {
        let mut sim = Sim::new(seed);
        let consumer = sim.connect(1);
        let call = sim.send_fetch(consumer, &[], PATIENT, NO_SESSION);
        sim.settle();
        assert!(sim.answered(call));
    }
}

#[test]
fn a_fetch_wakes_when_records_come() {
    for seed in seeds(20) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 4, &[]);
        let mut next = [0; 4];
        for _ in 0..10 {
            let from = [0, 1, 2, 3]
                .map(|index: i32| (topic, index, next[usize::try_from(index).unwrap()]));
            let sent_at = sim.now().mono;
            let call = sim.send_fetch(consumer, &from, PATIENT, NO_SESSION);
            let steps = sim.rng.below(30);
            sim.run_steps(steps);
            let index = i32::try_from(sim.rng.below(4)).unwrap();
            produce(&mut sim, producer, topic, index);
            let response: FetchResponse = sim.wait(call);
            let waited = sim.replied_at(call).mono.since(sent_at);
            assert!(
                waited.as_millis() < 1000,
                "seed {seed}: woke after {waited:?}"
            );
            for ((_, index), _, records) in fetched(&response, &[topic]) {
                if let Some(last) = records.last() {
                    next[usize::try_from(index).unwrap()] = last.offset + 1;
                }
            }
            assert!(record_bytes(&response) > 0, "seed {seed}");
        }
    }
}

#[test]
fn a_fetch_gives_up_at_its_deadline_with_nothing() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let connection = sim.connect(0);
        let topic = sim.create(connection, "t", 4, &[]);
        sim.settle();
        let sent_at = sim.now().mono;
        let wait = Wait {
            max_ms: 500,
            ..PATIENT
        };
        let from = [0, 1, 2, 3].map(|index| (topic, index, 0));
        let call = sim.send_fetch(connection, &from, wait, NO_SESSION);
        let response: FetchResponse = sim.wait(call);
        let waited = sim.replied_at(call).mono.since(sent_at).as_millis();
        assert!((500..520).contains(&waited), "seed {seed}: {waited} ms");
        assert_eq!(record_bytes(&response), 0);
    }
}

#[test]
fn a_fetch_waits_for_as_many_bytes_as_it_wants() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 2, &[]);
        let wait = Wait {
            min_bytes: 1500,
            ..PATIENT
        };
        let from = [(topic, 0, 0), (topic, 1, 0)];
        let call = sim.send_fetch(consumer, &from, wait, NO_SESSION);
        let mut sent = 0;
        for round in 0..8 {
            sim.settle();
            assert_eq!(
                sim.answered(call),
                sent >= 1500,
                "seed {seed} round {round}: {sent} bytes"
            );
            let values = values(&mut sim, 10);
            let batch = batch(&values, 0, None);
            sent += batch.bytes.len();
            sim.produce(producer, topic, -1, &[(round % 2, batch)]);
        }
        let response: FetchResponse = sim.wait(call);
        assert!(record_bytes(&response) >= 1500);
        sim.settle();
        sim.check_all_answered();
    }
}

#[test]
fn what_was_too_little_comes_at_the_deadline() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 2, &[]);
        produce(&mut sim, producer, topic, 0);
        let wait = Wait {
            max_ms: 500,
            min_bytes: 100_000,
            ..PATIENT
        };
        let from = [(topic, 0, 0), (topic, 1, 0)];
        let call = sim.send_fetch(consumer, &from, wait, NO_SESSION);
        sim.settle();
        produce(&mut sim, producer, topic, 1);
        let response: FetchResponse = sim.wait(call);
        let found = fetched(&response, &[topic]);
        assert!(
            found.iter().all(|(_, _, records)| !records.is_empty()),
            "seed {seed}: {found:?}"
        );
    }
}

/// Its records would wait in memory for the answers before it.
#[test]
fn a_fetch_reads_when_its_turn_comes() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 2, &[]);
        produce(&mut sim, producer, topic, 0);
        let first = sim.send_fetch(consumer, &[(topic, 1, 0)], PATIENT, NO_SESSION);
        let second = sim.send_fetch(consumer, &[(topic, 0, 0)], PATIENT, NO_SESSION);
        sim.settle();
        produce(&mut sim, producer, topic, 0);
        produce(&mut sim, producer, topic, 1);
        assert!(record_bytes(&sim.wait(first)) > 0);
        let response: FetchResponse = sim.wait(second);
        let (_, end, records) = fetched(&response, &[topic]).remove(0);
        let last = records.last().map(|seen| seen.offset + 1);
        assert_eq!(last, Some(end), "seed {seed}");
        assert_eq!(end, sim.list_offset(producer, topic, 0, -1).1);
    }
}

/// What waited behind the creation of a topic goes on all at once.
#[test]
fn a_fetch_begins_once() {
    for seed in seeds(50) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 6, &[]);
        for index in 0..6 {
            produce(&mut sim, producer, topic, index);
        }
        sim.send_create(consumer, "late", 1, &[]);
        let from = [0, 1, 2, 3, 4, 5].map(|index| (topic, index, 0));
        let wait = Wait {
            max_ms: 500,
            min_bytes: 100_000,
            ..PATIENT
        };
        let call = sim.send_fetch(consumer, &from, wait, NO_SESSION);
        let after = sim.send_fetch(consumer, &[], PATIENT, NO_SESSION);
        let response: FetchResponse = sim.wait(call);
        let found = fetched(&response, &[topic]);
        assert!(found.iter().all(|(_, _, records)| !records.is_empty()));
        sim.wait::<FetchResponse>(after);
    }
}

#[test]
fn a_client_with_much_to_be_told_is_not_listened_to() {
    let options = Options {
        max_pipelined: 100,
        ..Options::default()
    };
    let mut sim = Sim::with(1, options);
    let (producer, consumer) = (sim.connect(0), sim.connect(1));
    let topic = sim.create(producer, "t", 1, &[]);
    sim.send_fetch(consumer, &[(topic, 0, 0)], PATIENT, NO_SESSION);
    let broker = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(StrBytes::from_static_str("1"));
    let request = DescribeConfigsRequest::default()
        .with_include_documentation(true)
        .with_resources(vec![broker]);
    for _ in 0..50 {
        sim.send(consumer, ApiKey::DescribeConfigs, 4, &request);
    }
    sim.settle();
    assert!(sim.is_paused(consumer));
    produce(&mut sim, producer, topic, 0);
    sim.settle();
    sim.check_all_answered();
}

#[test]
fn a_partition_is_answered_once_however_often_it_is_named() {
    let mut sim = Sim::new(1);
    let connection = sim.connect(0);
    let topic = sim.create(connection, "t", 2, &[]);
    produce(&mut sim, connection, topic, 0);
    let end = sim.list_offset(connection, topic, 0, -1).1;
    let from = [(topic, 0, 0), (topic, 1, 0), (topic, 0, end)];
    let response = sim.fetch(connection, &from, Wait::NONE, NO_SESSION);
    let found = fetched(&response, &[topic]);
    let indexes: Vec<i32> = found.iter().map(|((_, index), ..)| *index).collect();
    assert_eq!((indexes, record_bytes(&response)), (vec![0, 1], 0));
}

#[test]
fn a_session_tells_the_high_watermark_again_after_an_error() {
    let mut sim = Sim::new(1);
    let connection = sim.connect(0);
    let topic = sim.create(connection, "t", 1, &[]);
    produce(&mut sim, connection, topic, 0);
    let end = sim.list_offset(connection, topic, 0, -1).1;
    let opened = sim.fetch(connection, &[(topic, 0, end + 5)], Wait::NONE, (0, 0));
    let code = ErrorCode::OffsetOutOfRange.code();
    assert_eq!(opened.responses[0].partitions[0].error_code, code);
    let session = (opened.session_id, 1);
    let again = sim.fetch(connection, &[(topic, 0, end)], Wait::NONE, session);
    assert_eq!(again.responses[0].partitions[0].high_watermark, end);
}

#[test]
fn a_fetch_does_not_wait_for_more_than_it_may_hold() {
    let mut sim = Sim::new(1);
    let connection = sim.connect(0);
    let topic = sim.create(connection, "t", 1, &[]);
    produce(&mut sim, connection, topic, 0);
    let wait = Wait {
        min_bytes: 10_000,
        max_bytes: 20,
        ..PATIENT
    };
    let sent_at = sim.now().mono;
    let call = sim.send_fetch(connection, &[(topic, 0, 0)], wait, NO_SESSION);
    let response: FetchResponse = sim.wait(call);
    assert!(record_bytes(&response) > 20, "the first batch comes whole");
    assert!(sim.replied_at(call).mono.since(sent_at).as_millis() < 1000);
}

#[test]
fn records_that_were_evicted_come_from_the_disk_and_later_ones_still_wake_the_fetch() {
    for seed in seeds(10) {
        let (mut sim, producer, consumer, topic) = without_memory(seed);
        produce(&mut sim, producer, topic, 0);
        sim.settle();
        let wait = Wait {
            min_bytes: 200,
            ..PATIENT
        };
        let sent_at = sim.now().mono;
        let call = sim.send_fetch(consumer, &[(topic, 0, 0)], wait, NO_SESSION);
        sim.settle();
        for _ in 0..4 {
            produce(&mut sim, producer, topic, 0);
        }
        sim.wait::<FetchResponse>(call);
        let waited = sim.replied_at(call).mono.since(sent_at);
        assert!(
            waited.as_millis() < 1000,
            "seed {seed}: woke after {waited:?}"
        );
    }
}

/// Kafka's clients begin anew where they were told to, and do not pass over records in silence.
#[test]
fn who_reads_what_is_deleted_meanwhile_is_told() {
    for seed in seeds(10) {
        let (mut sim, producer, consumer, topic) = without_memory(seed);
        for _ in 0..20 {
            produce(&mut sim, producer, topic, 0);
        }
        sim.settle();
        let end = sim.list_offset(producer, topic, 0, -1).1;
        sim.disk_held = true;
        let call = sim.send_fetch(consumer, &[(topic, 0, 0)], Wait::NONE, NO_SESSION);
        sim.settle();
        assert_eq!(
            sim.delete_records(producer, topic, 0, end - 1),
            (0, end - 1)
        );
        sim.disk_held = false;
        let response: FetchResponse = sim.wait(call);
        let part = &response.responses[0].partitions[0];
        let code = ErrorCode::OffsetOutOfRange.code();
        assert_eq!((part.error_code, part.log_start_offset), (code, end - 1));
        assert_eq!(record_bytes(&response), 0, "seed {seed}");
    }
}

#[test]
fn l9_no_request_waits_for_the_disk_for_ever() {
    for (seed, is_deposed) in seeds(6).zip([false, true].into_iter().cycle()) {
        let (mut sim, producer, consumer, topic) = without_memory(seed);
        let seeker = sim.connect(0);
        for _ in 0..20 {
            produce(&mut sim, producer, topic, 0);
        }
        sim.settle();
        (sim.disk_held, sim.journal_held) = (true, true);
        let fetch = sim.send_fetch(consumer, &[(topic, 0, 0)], Wait::NONE, NO_SESSION);
        let lookup = sim.send_list_offset(seeker, topic, 0, 0);
        sim.settle();
        let deletion = sim.send_delete_records(producer, topic, 0, 1);
        sim.settle();
        sim.run_for(19_000);
        let calls = [fetch, lookup, deletion];
        assert_eq!(calls.map(|it| sim.answered(it)), [false; 3], "seed {seed}");
        let expected = if is_deposed {
            sim.depose();
            sim.settle();
            ErrorCode::NotLeaderOrFollower
        } else {
            sim.run_for(1_500);
            ErrorCode::KafkaStorageError
        };
        assert_eq!(calls.map(|it| sim.answered(it)), [true; 3], "seed {seed}");
        let errors = [
            sim.wait::<FetchResponse>(fetch).responses[0].partitions[0].error_code,
            sim.wait::<ListOffsetsResponse>(lookup).topics[0].partitions[0].error_code,
            sim.wait::<DeleteRecordsResponse>(deletion).topics[0].partitions[0].error_code,
        ];
        assert_eq!(errors, [expected.code(); 3], "seed {seed}");
        // What the disk brings late is dropped.
        (sim.disk_held, sim.journal_held) = (false, false);
        sim.settle();
        sim.check_all_answered();
    }
}

/// A queue of reads may be longer than the patience. Were they given up, their repetitions would only make it longer.
#[test]
fn l9_a_read_waits_on_while_the_disk_finishes_others() {
    for seed in seeds(3) {
        let (mut sim, producer, consumer, topic) = without_memory(seed);
        for _ in 0..20 {
            produce(&mut sim, producer, topic, 0);
        }
        sim.settle();
        let fetch = |sim: &mut Sim, consumer| {
            let call = sim.send_fetch(consumer, &[(topic, 0, 0)], Wait::NONE, NO_SESSION);
            sim.settle();
            call
        };
        sim.disk_held = true;
        let first = fetch(&mut sim, consumer);
        let others = [(); 8].map(|()| {
            let consumer = sim.connect(0);
            fetch(&mut sim, consumer)
        });
        sim.run_for(15_000);
        sim.disk_held = false;
        assert!(sim.run_until(|sim| sim.answered(first)), "seed {seed}");
        sim.disk_held = true;
        sim.run_for(19_000);
        assert!(!sim.answered(others[7]), "seed {seed}");
        sim.run_for(2_000);
        assert!(sim.answered(others[7]), "seed {seed}");
    }
}

chronik_model::killed_by!(DiskWaitsNeverEnd, l9_no_request_waits_for_the_disk_for_ever);

#[test]
fn a_session_answers_only_what_changed() {
    for seed in seeds(20) {
        let mut sim = Sim::new(seed);
        let (producer, consumer) = (sim.connect(0), sim.connect(1));
        let topic = sim.create(producer, "t", 4, &[]);
        let all = [0, 1, 2, 3].map(|index| (topic, index, 0));
        let opened = sim.fetch(consumer, &all, Wait::NONE, (0, 0));
        let id = opened.session_id;
        assert_ne!(id, 0);
        assert_eq!(opened.responses[0].partitions.len(), 4);
        let quiet = sim.fetch(consumer, &[], Wait::NONE, (id, 1));
        assert_eq!((quiet.session_id, quiet.responses.len()), (id, 0));
        produce(&mut sim, producer, topic, 2);
        let news = sim.fetch(consumer, &[], Wait::NONE, (id, 2));
        let indexes: Vec<i32> = news.responses[0]
            .partitions
            .iter()
            .map(|it| it.partition_index)
            .collect();
        assert_eq!(indexes, [2]);
        let end = news.responses[0].partitions[0].high_watermark;
        let moved_on = sim.fetch(consumer, &[(topic, 2, end)], Wait::NONE, (id, 3));
        assert_eq!(moved_on.responses.len(), 0);
        let call = sim.send_fetch(consumer, &[], PATIENT, (id, 4));
        produce(&mut sim, producer, topic, 1);
        let woken: FetchResponse = sim.wait(call);
        let indexes: Vec<i32> = woken.responses[0]
            .partitions
            .iter()
            .map(|it| it.partition_index)
            .collect();
        assert_eq!(indexes, [1]);
    }
}

#[test]
fn sessions_that_are_not_known_or_out_of_step_are_refused() {
    let mut sim = Sim::new(1);
    let (one, other) = (sim.connect(0), sim.connect(1));
    let topic = sim.create(one, "t", 1, &[]);
    let opened = sim.fetch(one, &[(topic, 0, 0)], Wait::NONE, (0, 0));
    let id = opened.session_id;
    let mut check = |connection, session, expected: ErrorCode| {
        let response = sim.fetch(connection, &[], Wait::NONE, session);
        assert_eq!(response.error_code, expected.code(), "{session:?}");
        assert!(response.responses.is_empty());
    };
    check(one, (id, 2), ErrorCode::InvalidFetchSessionEpoch);
    check(one, (id + 1, 1), ErrorCode::FetchSessionIdNotFound);
    // A client finds its session on any connection, whichever frontend has that.
    check(other, (id, 1), ErrorCode::None);
    check(one, (id, 1), ErrorCode::InvalidFetchSessionEpoch);
    check(one, (id, -1), ErrorCode::None);
    check(one, (id, 2), ErrorCode::FetchSessionIdNotFound);
}

/// Shards read side by side, each of them at least one batch.
#[test]
fn an_answer_has_no_more_bytes_than_asked_for_but_a_first_batch() {
    for seed in seeds(10) {
        let mut sim = Sim::new(seed);
        let connection = sim.connect(0);
        let topic = sim.create(connection, "t", 6, &[]);
        for index in [0, 1, 2, 3, 4, 5].repeat(3) {
            produce(&mut sim, connection, topic, index);
        }
        let mut next = [0; 6];
        for _ in 0..100 {
            let from = [0, 1, 2, 3, 4, 5]
                .map(|index: i32| (topic, index, next[usize::try_from(index).unwrap()]));
            let wait = Wait {
                max_bytes: 250,
                ..Wait::NONE
            };
            let response = sim.fetch(connection, &from, wait, NO_SESSION);
            let found = fetched(&response, &[topic]);
            let holding = found.iter().filter(|(_, _, records)| !records.is_empty());
            assert!(record_bytes(&response) <= 250 || holding.count() == 1);
            if record_bytes(&response) == 0 {
                break;
            }
            for ((_, index), _, records) in found {
                if let Some(last) = records.last() {
                    next[usize::try_from(index).unwrap()] = last.offset + 1;
                }
            }
        }
        let ends = [0, 1, 2, 3, 4, 5].map(|index| sim.list_offset(connection, topic, index, -1).1);
        assert_eq!(next, ends, "seed {seed}");
    }
}

#[test]
fn an_answered_fetch_leaves_no_deadline_behind() {
    let mut sim = Sim::new(1);
    let connection = sim.connect(0);
    let topic = sim.create(connection, "t", 2, &[]);
    produce(&mut sim, connection, topic, 0);
    for _ in 0..10 {
        sim.fetch(connection, &[(topic, 0, 0)], PATIENT, NO_SESSION);
    }
    sim.send_fetch(connection, &[(topic, 1, 0)], PATIENT, NO_SESSION);
    sim.settle();
    assert!(sim.frontends()[0].deadline().is_some());
    sim.hang_up(connection);
    sim.settle();
    assert_eq!(sim.frontends()[0].deadline(), None);
}

#[test]
fn a_session_of_a_life_before_is_nobody_elses_now() {
    let mut sim = Sim::new(1);
    let one = sim.connect(0);
    let topic = sim.create(one, "t", 1, &[]);
    let old = sim.fetch(one, &[(topic, 0, 0)], Wait::NONE, (0, 0));
    sim.crash(false);
    let (one, other) = (sim.connect(0), sim.connect(0));
    let new = sim.fetch(other, &[(topic, 0, 0)], Wait::NONE, (0, 0));
    assert_ne!((old.session_id, new.session_id), (0, 0));
    let response = sim.fetch(one, &[], Wait::NONE, (old.session_id, 1));
    assert_eq!(
        response.error_code,
        ErrorCode::FetchSessionIdNotFound.code()
    );
}
