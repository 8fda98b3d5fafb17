//! Transactions in protocol 2 (KIP-890), as Kafka's own client makes them from 4.0 on: Produce, then EndTxn.
//!
//! A producer waits for each answer, so it has a thread with blocking connections in place of an event loop.

use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::{
    Api, Client, ClientError, ClientResult, Target, is_transient, now_ms, wire_name,
};
use chronik_model::batch::{BatchBuilder, BatchSpec, BuildError, ProducerState};
use chronik_model::compression::Codec;
use chronik_model::{ErrorCode, NodeId, PartitionIndex, ProducerEpoch, ProducerId, TopicName};
use chronik_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_protocol::messages::{
    ApiVersionsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ProduceRequest, ProduceResponse, StrBytes, TransactionalId,
};

use super::partition_of;
use crate::driver::Setup;
use crate::failure::Failure;
use crate::run::Job;
use crate::transaction::{self, TIMEOUT_MS, Transactor, Values};

pub(super) fn jobs(setup: &Setup) -> Result<Vec<Job>, Failure> {
    check_protocol(&mut setup.plan.client())?;
    let args = &setup.plan.args;
    transaction::jobs(setup, |index, transactional_id| {
        let mut producer = Transactional {
            client: setup.plan.client(),
            timeout: args.timeout,
            id: TransactionalId(StrBytes::from_string(transactional_id)),
            topic: args.topic.clone(),
            partition: partition_of(setup, index).map_or(PartitionIndex(0), |it| it.index),
            codec: args.codec(),
            batch_bytes: args.batch_size.unwrap_or(BATCH_BYTES),
            coordinator: None,
            producer: (-1, -1),
        };
        producer.init()?;
        Ok(producer)
    })
}

fn check_protocol(client: &mut Client) -> Result<(), Failure> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str(env!("CARGO_PKG_NAME")))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let features = client.call(Target::Any, &request)?.finalized_features;
    let mut features = features.iter();
    if features.any(|it| &*it.name == "transaction.version" && it.max_version_level >= 2) {
        return Ok(());
    }
    Err(Failure::Usage(
        "--driver native needs a cluster with transaction.version 2: use --driver librdkafka"
            .to_owned(),
    ))
}

struct Transactional {
    client: Client,
    timeout: Duration,
    id: TransactionalId,
    topic: TopicName,
    partition: PartitionIndex,
    codec: Codec,
    batch_bytes: usize,
    coordinator: Option<NodeId>,
    /// Id and epoch. Each EndTxn brings new ones, under which the sequence begins with 0.
    producer: (i64, i16),
}

/// Who answers a request.
#[derive(Debug, Clone, Copy)]
enum Whom {
    Anybody,
    Coordinator,
    Leader,
}

impl Transactor for Transactional {
    fn transact(&mut self, records: u64, values: &mut Values) -> Result<(), Failure> {
        let (records, mut sequence) = (i32::try_from(records).unwrap_or(i32::MAX), 0);
        while sequence < records {
            let batch = self.batch(&mut sequence, records, values);
            self.produce(batch.map_err(|error| Failure::Usage(error.to_string()))?)?;
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.0.into())
            .with_producer_epoch(self.producer.1)
            .with_committed(true);
        let answer = self.ask(Whom::Coordinator, &request, |it| it.error_code)?;
        self.producer = (answer.producer_id.0, answer.producer_epoch);
        Ok(())
    }
}

impl Transactional {
    fn init(&mut self) -> ClientResult<()> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(TIMEOUT_MS);
        let answer = self.ask(Whom::Coordinator, &request, |it| it.error_code)?;
        self.producer = (answer.producer_id.0, answer.producer_epoch);
        Ok(())
    }

    /// The records from `sequence` on, up to `end` or until the batch is full.
    fn batch(
        &self,
        sequence: &mut i32,
        end: i32,
        values: &mut Values,
    ) -> Result<Bytes, BuildError> {
        let mut batch = BatchBuilder::new(BatchSpec {
            producer: Some(ProducerState {
                id: ProducerId(self.producer.0),
                epoch: ProducerEpoch(self.producer.1),
                base_sequence: *sequence,
            }),
            transactional: true,
            codec: self.codec,
            ..BatchSpec::default()
        });
        let now_ms = now_ms();
        loop {
            let value = values.take();
            batch.append(now_ms, None, Some(value), &[])?;
            *sequence += 1;
            if *sequence == end || batch.size_bytes() + value.len() > self.batch_bytes {
                return batch.finish().map(Bytes::from);
            }
        }
    }

    fn produce(&mut self, batch: Bytes) -> ClientResult<()> {
        let data = PartitionProduceData::default()
            .with_index(self.partition.0)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(wire_name(&self.topic))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(self.client.broker_timeout_ms())
            .with_topic_data(vec![topic]);
        let code = |answer: &ProduceResponse| {
            let topics = answer.responses.iter();
            let found = topics.flat_map(|it| &it.partition_responses).next();
            found.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code)
        };
        self.ask(Whom::Leader, &request, code).map(drop)
    }

    /// Repeats a request until it succeeds, is refused for good, or the time is over. Each request here may be repeated.
    fn ask<A: Api>(
        &mut self,
        whom: Whom,
        request: &A,
        code: fn(&A::Response) -> i16,
    ) -> ClientResult<A::Response> {
        let began = Instant::now();
        loop {
            let target = self.find(whom);
            let answer = target.and_then(|target| self.client.call(target, request));
            let (error, pause) = match answer.map(|answer| (code(&answer), answer)) {
                Ok((0, answer)) => return Ok(answer),
                Ok((code, _)) => {
                    let error = ClientError::refused(format!("get {} done", A::NAME), code, None);
                    (error, pause_after(code))
                }
                Err(error @ (ClientError::Connect { .. } | ClientError::Lost { .. })) => {
                    (error, Some(MOVED_PAUSE))
                }
                Err(error) => (error, None),
            };
            let pause = pause.filter(|_| began.elapsed() < self.timeout);
            let pause = pause.ok_or(error)?;
            if pause == MOVED_PAUSE {
                self.coordinator = None;
                self.client.forget_topic(&self.topic);
            }
            std::thread::sleep(pause);
        }
    }

    fn find(&mut self, whom: Whom) -> ClientResult<Target> {
        let node = match (whom, self.coordinator) {
            (Whom::Anybody, _) => return Ok(Target::Any),
            (Whom::Leader, _) => self.client.leader(&self.topic, self.partition)?,
            (Whom::Coordinator, Some(node)) => node,
            (Whom::Coordinator, None) => {
                let request = FindCoordinatorRequest::default()
                    .with_key(self.id.0.clone())
                    .with_key_type(TRANSACTION_KEY);
                let answer = self.ask(Whom::Anybody, &request, |it| it.error_code)?;
                *self.coordinator.insert(NodeId(answer.node_id.0))
            }
        };
        Ok(Target::Broker(node))
    }
}

/// `None` if asking again does not help.
fn pause_after(code: i16) -> Option<Duration> {
    if code == ErrorCode::ConcurrentTransactions.code() {
        return Some(BUSY_PAUSE);
    }
    let passing = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::NotEnoughReplicasAfterAppend,
        ErrorCode::RequestTimedOut,
    ];
    (is_transient(code) || passing.iter().any(|it| it.code() == code)).then_some(MOVED_PAUSE)
}

/// Below Kafka's default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;
const TRANSACTION_KEY: i8 = 1;
/// While the last transaction is finished. It is short, so that the cluster is measured and not the pause.
const BUSY_PAUSE: Duration = Duration::from_millis(1);
/// Before a leader or a coordinator is looked up again.
const MOVED_PAUSE: Duration = Duration::from_millis(50);
