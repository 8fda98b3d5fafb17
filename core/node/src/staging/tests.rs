//! The machine of node 1. The test plays its frontend, the store, and nodes 2 and 3.

use bytes::Bytes;
use chronik_messages::{ConnectionId, FrontendId, FrontendInput, HeldBatch, HeldRequest, Ticket};
use chronik_model::checksum::crc32c;
use chronik_model::staging::{ObjectId, Reference};
use chronik_model::{PartitionIndex, TopicId, TopicPartition, killed_by};
use chronik_protocol::staging::{LoadAnswer, Piece};
use chronik_test_cluster::Cluster;
use chronik_tier::{Listed, ObjectData, ObjectError, ObjectOp};

use super::*;

const KIB: usize = 1 << 10;
/// The default of `chronik.staging.linger.ms`.
const LINGER_MS: i64 = 200;
/// An object of node 2.
const FOREIGN: ObjectId = ObjectId {
    incarnation: 2,
    number: 1,
};
const RECORDS: Bytes = Bytes::from_static(b"records");

struct Bench {
    machine: Staging,
    memory: Arc<Memory>,
    topic_id: TopicId,
    now: Mono,
    requests: u64,
    /// What the store has not answered, oldest first.
    asked: Vec<ObjectRequest>,
    /// The last object that was written.
    written: ObjectId,
    /// What the machine has done since the last [`Self::saw`].
    seen: Vec<String>,
}

impl Bench {
    fn new() -> Self {
        let ((cluster, topic_id), memory) = (Cluster::staging(), Memory::unlimited());
        let mut bench = Self {
            machine: Staging::new(1, Arc::clone(&memory)),
            memory,
            topic_id,
            now: Mono(0),
            requests: 0,
            asked: Vec::new(),
            written: ObjectId::default(),
            seen: Vec::new(),
        };
        bench.step(StagingInput::View(Arc::clone(&cluster.view)));
        bench
    }

    fn step(&mut self, input: StagingInput) {
        let mut out = StagingOutput::default();
        self.machine.step(self.now, input, &mut out);
        for message in out.messages {
            self.read(message);
        }
        for request in out.objects {
            let line = match &request.op {
                ObjectOp::Put { name, bytes } | ObjectOp::PutNew { name, bytes } => {
                    self.written = ObjectId::parse(name).unwrap();
                    format!("put {} KiB", bytes.len() / KIB)
                }
                ObjectOp::Get { range, .. } => format!("get {range:?}"),
                ObjectOp::Delete { name } => {
                    format!("delete {}", ObjectId::parse(name).unwrap().number)
                }
                ObjectOp::List { .. } => "list".to_owned(),
            };
            self.seen.push(line);
            self.asked.push(request);
        }
    }

    fn read(&mut self, message: Message) {
        if let Message::Peers(PeersInput::Staging(to, note)) = &message {
            self.seen.push(match Note::decode(note).unwrap() {
                Note::Load(..) => format!("ask {}", to.0),
                Note::Answer(_, answer) => format!("tell {} {answer:?}", to.0),
            });
        } else if let Message::Frontend(_, FrontendInput::Released(released)) = message {
            let all = released.requests.iter().flat_map(|it| it.1.first());
            let holders = all.take(1).flat_map(|it| &it.1.holders).map(|it| it.0);
            let (count, holders) = (released.requests.len(), Vec::from_iter(holders));
            self.seen.push(format!("release {count} with {holders:?}"));
        }
    }

    #[track_caller]
    fn saw(&mut self, expected: &str) {
        assert_eq!(std::mem::take(&mut self.seen).join(", "), expected);
    }

    /// It gets only the ticks that it asks for.
    fn wait(&mut self, ms: i64) -> &mut Self {
        let end = self.now.plus_ms(ms);
        while let Some(due) = self.machine.deadline().filter(|it| *it <= end) {
            self.now = self.now.max(due);
            self.step(StagingInput::Tick);
        }
        self.now = end;
        self
    }

    const fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition {
            topic_id: self.topic_id,
            partition: PartitionIndex(index),
        }
    }

    /// A request for the partition that this node leads. All come on one connection.
    fn hold(&mut self, kib: usize) -> &mut Self {
        self.requests += 1;
        let ticket = Ticket {
            frontend: FrontendId(0),
            connection: ConnectionId {
                index: 0,
                generation: 0,
            },
            request: self.requests,
            part: 0,
        };
        let batch = HeldBatch {
            part: 0,
            partition: self.partition(0),
            records: vec![0; kib * KIB].into(),
        };
        self.step(StagingInput::Hold(HeldRequest {
            ticket,
            batches: vec![batch],
            slowed_client: None,
        }));
        self
    }

    /// An object is on its way to the store.
    fn write(&mut self) -> &mut Self {
        self.hold(256).wait(LINGER_MS).saw("put 256 KiB");
        self
    }

    /// The store answers its newest request.
    fn answer(&mut self, result: Result<ObjectData, ObjectError>) -> &mut Self {
        let token = self.asked.pop().unwrap().token;
        self.step(StagingInput::Object(ObjectDone { token, result }));
        self
    }

    fn succeed(&mut self) -> &mut Self {
        self.answer(Ok(ObjectData::Done))
    }

    fn fail(&mut self) -> &mut Self {
        self.answer(Err(ObjectError::Failed("503".to_owned())))
    }

    /// A replica has loaded the last object.
    fn loaded(&mut self, node: i32) -> &mut Self {
        let note = Note::Answer(self.written, LoadAnswer::Loaded);
        self.step(StagingInput::Note(NodeId(node), note.encode()));
        self
    }

    /// Node 2 asks for [`RECORDS`] of partition 1, and the store gives these bytes.
    fn load(&mut self, found: Bytes) -> &mut Self {
        let piece = Piece {
            partition: self.partition(1),
            position: 10,
            length: 7,
            crc: crc32c(&RECORDS),
        };
        let note = Note::Load(FOREIGN, vec![piece]);
        self.step(StagingInput::Note(NodeId(2), note.encode()));
        self.saw("get 10..17");
        self.answer(Ok(ObjectData::Bytes(found)))
    }

    fn take(&self, partition: i32) -> Option<Bytes> {
        let (object, position) = (FOREIGN, 10);
        (self.memory.loaded()).take(Reference { object, position }, self.partition(partition))
    }

    fn health(&self) -> StagingHealth {
        self.machine.health(self.now)
    }
}

#[test]
fn z4_requests_go_on_when_all_replicas_have_their_records() {
    let mut bench = Bench::new();
    bench.hold(200).wait(100).hold(100).wait(99).saw("");
    bench.wait(1).saw("put 300 KiB");
    bench.succeed().saw("ask 2, ask 3");
    bench.loaded(3).saw("");
    bench.loaded(2).saw("release 2 with [2, 3], delete 1");
    assert_eq!(bench.memory.staging(), 0);
}

#[test]
fn z2_a_small_object_is_not_written() {
    let mut bench = Bench::new();
    bench.hold(255).wait(LINGER_MS).saw("release 1 with []");
}

#[test]
fn z2_an_object_closes_at_8_mib() {
    let mut bench = Bench::new();
    bench.hold(8_191).saw("");
    bench.hold(1).saw("put 8192 KiB");
}

#[test]
fn z2_an_object_closes_early_for_a_producer_that_can_send_no_more() {
    let check = |requests, kib, expected| {
        let mut bench = Bench::new();
        for _ in 0..requests {
            bench.hold(kib);
        }
        bench.wait(5).saw(expected);
        bench
    };
    check(3, 200, "");
    check(4, 127, "");
    check(6, 128, "");
    let mut bench = check(4, 128, "put 512 KiB");
    // The answers to the first object let it send more.
    bench.hold(128).hold(128).hold(128).hold(128);
    bench.wait(50).saw("");
}

#[test]
fn z4_no_request_waits_beyond_the_timeout() {
    let mut bench = Bench::new();
    bench.write().wait(599).saw("");
    bench.wait(1).saw("release 1 with []");
    bench.succeed().saw("delete 1");

    bench.write().succeed().saw("ask 2, ask 3");
    bench.loaded(2).wait(599).saw("");
    bench.wait(1).saw("release 1 with [2], delete 2");
}

killed_by!(HeldWithoutTimeout, z4_no_request_waits_beyond_the_timeout);

#[test]
fn z4_after_a_pause_beyond_the_timeout_no_object_is_written() {
    let mut bench = Bench::new();
    bench.hold(256);
    bench.now = bench.now.plus_ms(800);
    bench.step(StagingInput::Tick);
    bench.saw("release 1 with []");
}

#[test]
fn a_node_that_stops_holds_nothing() {
    let mut bench = Bench::new();
    bench.write().hold(256).step(StagingInput::Stop);
    bench.saw("release 1 with [], release 1 with []");
    bench.hold(256).saw("release 1 with []");
}

#[test]
fn z13_after_three_failures_nothing_is_held_until_another_node_has_read_a_probe() {
    let mut bench = Bench::new();
    for _ in 0..3 {
        assert_eq!(bench.health().outage, None);
        bench.write().fail().saw("release 1 with []");
    }
    bench.hold(256).saw("release 1 with []");
    bench.wait(4_999).saw("");
    bench.wait(1).saw("put 0 KiB");
    // A store that hangs gets no second one.
    bench.wait(60_000).fail().wait(4_999).saw("");
    bench.wait(1).succeed().saw("put 0 KiB, ask 2, ask 3");
    assert!(bench.health().outage.is_some());
    bench.loaded(2).loaded(3).saw("delete 6");
    assert_eq!(bench.health().outage, None);
    bench.write();
}

killed_by!(
    FailingStoreAwaited,
    z13_after_three_failures_nothing_is_held_until_another_node_has_read_a_probe
);

#[test]
fn a_replica_that_has_missed_three_loads_is_not_awaited_until_one_succeeds() {
    let mut bench = Bench::new();
    for number in 1..=3 {
        bench.write().succeed().loaded(2).saw("ask 2, ask 3");
        let end = format!("release 1 with [2], delete {number}");
        bench.wait(600).saw(&end);
    }
    bench.write().succeed().saw("ask 2, ask 3");
    bench.loaded(2).saw("release 1 with [2]");
    assert_eq!(bench.health().unawaited, [3]);
    bench.loaded(3).saw("delete 4");
    bench.write().succeed().loaded(2).saw("ask 2, ask 3");
}

killed_by!(
    SilentReplicaAwaited,
    a_replica_that_has_missed_three_loads_is_not_awaited_until_one_succeeds
);

#[test]
fn z3_a_replica_takes_no_records_that_are_damaged_or_cut() {
    for found in [Bytes::from_static(b"rekords"), RECORDS.slice(..6)] {
        let mut bench = Bench::new();
        bench.load(found).saw("tell 2 Failed");
        assert_eq!((bench.take(1), bench.memory.staging()), (None, 0));
    }
}

killed_by!(
    LoadNotChecked,
    z3_a_replica_takes_no_records_that_are_damaged_or_cut
);

#[test]
fn z6_loaded_records_are_given_out_once_and_only_for_their_partition() {
    let mut bench = Bench::new();
    bench.load(RECORDS).saw("tell 2 Loaded");
    let taken = [0, 1, 1].map(|partition| bench.take(partition));
    assert_eq!(taken, [None, Some(RECORDS), None]);
}

killed_by!(
    ReferenceForAnyPartition,
    z6_loaded_records_are_given_out_once_and_only_for_their_partition
);

#[test]
fn z6_loaded_records_that_nobody_takes_go_after_3_s() {
    let mut bench = Bench::new();
    assert!(bench.load(RECORDS).wait(2_999).memory.staging() > 0);
    assert_eq!(bench.wait(1).memory.staging(), 0);
}

killed_by!(LoadedKept, z6_loaded_records_that_nobody_takes_go_after_3_s);

#[test]
fn z7_the_controllers_node_deletes_the_objects_that_it_has_seen_twice() {
    let listing = |numbers: &[u32]| {
        let names = (numbers.iter()).map(|&number| ObjectId { number, ..FOREIGN }.to_string());
        let names = names.chain(["staging/notes.txt".to_owned()]);
        let listed = names.map(|name| Listed { name, bytes: 1 });
        Ok(ObjectData::Listing(listed.collect()))
    };
    let mut bench = Bench::new();
    bench.wait(599_999).saw("");
    bench.wait(1).saw("list");
    bench.answer(listing(&[1, 2, 3])).wait(600_000).saw("list");
    bench.answer(listing(&[2, 3, 4])).saw("delete 3");
    bench.fail().saw("delete 2");
    bench.succeed().wait(600_000).saw("list");
    bench.answer(listing(&[3])).saw("delete 3");
}

killed_by!(
    LeftObjectsStay,
    z7_the_controllers_node_deletes_the_objects_that_it_has_seen_twice
);
