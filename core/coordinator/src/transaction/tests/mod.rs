//! A coordinator with a log in memory, and partitions that write their markers when a test says so.

mod ends;
mod imports;
mod lives;
mod pauses;
mod random;
mod records;

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, Now, PartitionIndex, ProducerEpoch, ProducerId};

use super::*;
use crate::{Coordinator, NoTopics, Outcome, Record, Waiter};

const ID: &str = "t";
const TIMEOUT_MS: i32 = 60_000;
const COMMIT: bool = true;
const ABORT: bool = false;
const FENCED: ErrorCode = ErrorCode::ProducerFenced;
const WRONG_STATE: ErrorCode = ErrorCode::InvalidTxnState;
const CONCURRENT: ErrorCode = ErrorCode::ConcurrentTransactions;

struct Bench {
    config: TransactionConfig,
    machine: TransactionCoordinator,
    log: Vec<Record>,
    now: Now,
    /// Handed over, and not written yet.
    markers: Vec<Markers>,
    replies: BTreeMap<Waiter, TxnResponse>,
    asked: u64,
}

impl Bench {
    fn new() -> Self {
        Self::with(TransactionConfig::default(), 0)
    }

    /// The first producer id is 100.
    fn with(config: TransactionConfig, first_epoch: i16) -> Self {
        let mut machine = TransactionCoordinator::new(config);
        machine.swap_producer_ids(100..1_000_000);
        machine.start_epochs_at(ProducerEpoch(first_epoch));
        Self {
            config,
            machine,
            log: Vec::new(),
            now: Now {
                wall_ms: 1_000_000,
                ..Now::default()
            },
            markers: Vec::new(),
            replies: BTreeMap::new(),
            asked: 0,
        }
    }

    fn replayed(&self) -> TransactionCoordinator {
        let mut machine = TransactionCoordinator::new(self.config);
        for record in &self.log {
            machine.replay(record, 0).unwrap();
        }
        machine
    }

    /// Another coordinator takes over.
    fn fail_over(&mut self) {
        let ids = self.machine.swap_producer_ids(0..0);
        self.machine = self.replayed();
        self.machine.swap_producer_ids(ids);
        self.machine.loaded(self.now, &NoTopics);
        self.markers.clear();
        self.take(Outcome::default());
    }

    /// Keeps what a step has made, and runs the timers that are due.
    fn take(&mut self, mut out: Outcome<TxnResponse>) {
        loop {
            assert_eq!(out.records.is_empty(), out.subjects.is_empty());
            self.log.append(&mut out.records);
            self.markers.extend(self.machine.take_markers());
            for (waiter, reply) in out.replies {
                assert!(self.replies.insert(waiter, reply).is_none());
            }
            if self.machine.deadline().is_none_or(|at| at > self.now.mono) {
                return;
            }
            out = Outcome::default();
            self.machine.tick(self.now, &NoTopics, &mut out);
        }
    }

    fn pass(&mut self, ms: i64) {
        self.now.mono = self.now.mono.plus_ms(ms);
        self.now.wall_ms += ms;
        self.take(Outcome::default());
    }

    fn send(&mut self, request: TxnRequest) -> Waiter {
        let (waiter, mut out) = (Waiter(self.asked), Outcome::default());
        self.asked += 1;
        (self.machine).handle(self.now, &NoTopics, waiter, request, &mut out);
        self.take(out);
        waiter
    }

    fn ask(&mut self, request: TxnRequest) -> TxnResponse {
        let waiter = self.send(request);
        self.replies.remove(&waiter).expect("the request waits")
    }

    /// Writes all markers that were handed over, and returns them.
    fn write_markers(&mut self) -> Vec<Markers> {
        let all = std::mem::take(&mut self.markers);
        for markers in &all {
            for partition in &markers.partitions {
                (self.machine).marker_written(self.now.mono, &markers.transactional_id, partition);
            }
        }
        self.take(Outcome::default());
        all
    }

    fn init(&mut self, expected: Option<Producer>) -> Result<Producer, ErrorCode> {
        granted(&self.ask(init(ID, expected)))
    }

    fn add(&mut self, producer: Producer, indexes: &[i32]) -> ErrorCode {
        first_code(&self.ask(add(ID, producer, indexes, Joining::ByClient)))
    }

    /// Under protocol 1 or 2.
    fn end(&mut self, protocol: u8, by: Producer, commit: bool) -> Result<Producer, ErrorCode> {
        granted(&self.ask(end(ID, protocol, by, commit)))
    }

    /// A new producer with an open transaction on partitions 0 and 1.
    fn open(&mut self) -> Producer {
        let producer = self.init(None).unwrap();
        assert_eq!(self.add(producer, &[0, 1]), ErrorCode::None);
        producer
    }

    fn state(&self) -> Option<TxnState> {
        self.machine.stored.get(ID).map(|value| value.state)
    }
}

const fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

fn partitions(indexes: &[i32]) -> Vec<TxnPartition> {
    let partition = |index: &i32| TxnPartition {
        topic: "orders".into(),
        index: PartitionIndex(*index),
    };
    indexes.iter().map(partition).collect()
}

fn init(id: &str, expected: Option<Producer>) -> TxnRequest {
    TxnRequest::Init(InitProducer {
        transactional_id: id.into(),
        timeout_ms: TIMEOUT_MS,
        expected,
    })
}

fn add(id: &str, producer: Producer, indexes: &[i32], joining: Joining) -> TxnRequest {
    TxnRequest::AddPartitions(AddPartitions {
        transactional_id: id.into(),
        producer,
        partitions: partitions(indexes),
        joining,
    })
}

fn end(id: &str, protocol: u8, producer: Producer, commit: bool) -> TxnRequest {
    TxnRequest::End(EndTxn {
        transactional_id: id.into(),
        producer,
        commit,
        raises_epoch: protocol == 2,
    })
}

fn granted(response: &TxnResponse) -> Result<Producer, ErrorCode> {
    if let TxnResponse::Producer(producer) = response {
        return Ok(*producer);
    }
    Err(first_code(response))
}

fn first_code(response: &TxnResponse) -> ErrorCode {
    match response {
        TxnResponse::Added(codes) => codes[0],
        TxnResponse::Refused(error) => *error,
        TxnResponse::Producer(_)
        | TxnResponse::Described(_)
        | TxnResponse::Listed(_)
        | TxnResponse::Imported(_)
        | TxnResponse::Paused => {
            panic!("{response:?} has no code")
        }
    }
}
