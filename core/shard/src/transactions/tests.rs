//! One shard of node 1. The tests play node 2, which has the transaction coordinator.

mod markers;
mod reading;
mod waiting;

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{
    Acks, Asker, Message, PartitionAnswer, PartitionOp, PeersInput, ProducePart, SentMarker,
    ShardId, ShardInput, ShardReply, ShardRequest, TRANSACTIONS_TOPIC, Ticket, TransactionRef,
};
use chronik_model::batch::{
    BatchBuilder, BatchHeader, BatchSpec, ControlKind, Marker, ProducerState,
};
use chronik_model::{
    ErrorCode, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
};
use chronik_protocol::markers::Dispatch;
use chronik_test_cluster::Cluster;
use chronik_test_cluster::calls::{self, Call};

use crate::testing::{committed, empty_shard, ticket, whole_view};
use crate::{Shard, ShardOutputs};

const PRODUCER: ProducerId = ProducerId(7);
/// Indexes of partitions: two that only this node has, and one of another topic that it follows.
const OWN: i32 = 0;
const ALSO_OWN: i32 = 1;
const FOLLOWED: i32 = 2;

struct Bench {
    cluster: Cluster,
    shard: Shard,
    now: Now,
    requests: u64,
    frames: u64,
    /// What the shard has put out, and no test has taken yet.
    replies: Vec<ShardReply>,
    calls: Vec<Call>,
    warnings: Vec<String>,
}

impl Bench {
    fn new() -> Self {
        let mut cluster = Cluster::with_failover();
        cluster.create(topic_of(OWN), &[1, 1], &[]);
        let followed: [&[i32]; 3] = [&[2, 1]; 3];
        cluster.create_on(
            topic_of(FOLLOWED),
            &followed,
            &[("min.insync.replicas", "1")],
        );
        cluster.create(TRANSACTIONS_TOPIC, &[2], &[]);
        let mut bench = Self {
            cluster,
            shard: empty_shard(),
            now: Now::default(),
            requests: 0,
            frames: 0,
            replies: Vec::new(),
            calls: Vec::new(),
            warnings: Vec::new(),
        };
        bench.show_view();
        bench.commit();
        bench
    }

    fn show_view(&mut self) {
        self.step(whole_view(&self.cluster.view));
    }

    fn delete_topics(&mut self) {
        for index in [OWN, FOLLOWED] {
            self.cluster.delete(self.partition(index).topic_id);
        }
        self.show_view();
    }

    fn step(&mut self, input: ShardInput) {
        let mut out = ShardOutputs::default();
        self.shard.step(self.now, input, &mut out);
        self.replies.extend(out.replies);
        self.warnings.extend(out.warnings);
        for message in out.messages {
            if let Message::Peers(PeersInput::Call { frame, .. }) = message {
                self.calls.push(calls::read(&frame));
            }
        }
    }

    /// The journal makes everything durable.
    fn commit(&mut self) {
        for frame in self.shard.seal() {
            self.frames += 1;
            self.step(committed(self.frames, frame));
        }
    }

    fn pass(&mut self, ms: i64) {
        self.now.mono = self.now.mono.plus_ms(ms);
        if self.shard.deadline().is_some_and(|at| at <= self.now.mono) {
            self.step(ShardInput::Tick);
        }
    }

    fn partition(&self, index: i32) -> TopicPartition {
        let topic = self.cluster.view.image.topic_by_name(topic_of(index));
        TopicPartition {
            topic_id: topic.unwrap().id,
            partition: PartitionIndex(index),
        }
    }

    fn log_end(&self, index: i32) -> i64 {
        let (log, _) = self.shard.committed_log(self.partition(index)).unwrap();
        log.log_end.0
    }

    fn ticket(&mut self) -> Ticket {
        self.requests += 1;
        ticket(self.requests)
    }

    /// A batch of one record with so many bytes.
    fn batch(
        &mut self,
        index: i32,
        (protocol, epoch, sequence): (i8, i16, i32),
        bytes: usize,
    ) -> ShardRequest {
        let producer = ProducerState {
            id: PRODUCER,
            epoch: ProducerEpoch(epoch),
            base_sequence: sequence,
        };
        let mut builder = BatchBuilder::new(BatchSpec {
            producer: Some(producer),
            transactional: true,
            ..BatchSpec::default()
        });
        builder.append(5, None, Some(&vec![0; bytes]), &[]).unwrap();
        let batch = Bytes::from(builder.finish().unwrap());
        ShardRequest::Produce(ProducePart {
            staged: None,
            ticket: self.ticket(),
            acks: Acks::All,
            partition: self.partition(index),
            header: BatchHeader::parse(&batch).unwrap(),
            batch,
            append_time: false,
            transaction: Some(Arc::new(TransactionRef {
                transactional_id: "id".into(),
                joins: protocol == 2,
            })),
        })
    }

    fn produce(&mut self, protocol: i8, epoch: i16, sequence: i32) {
        let request = self.batch(OWN, (protocol, epoch, sequence), 1);
        self.step(ShardInput::Requests(vec![request]));
    }

    /// Opens a transaction with one committed record.
    fn begin(&mut self, protocol: i8, epoch: i16, sequence: i32) {
        self.produce(protocol, epoch, sequence);
        self.answer(ErrorCode::None);
        assert_eq!(self.results(), [ErrorCode::None]);
    }

    fn operate(&mut self, op: PartitionOp) {
        let request = ShardRequest::Partition {
            asker: Asker::Request(self.ticket()),
            partition: self.partition(OWN),
            op,
        };
        self.step(ShardInput::Requests(vec![request]));
    }

    fn mark(&mut self, marker: Marker, dispatch: Option<Dispatch>) {
        let sent = SentMarker { marker, dispatch };
        self.operate(PartitionOp::WriteMarker(Box::new(sent)));
    }

    /// The only call that is under way.
    fn call(&mut self) -> Call {
        assert_eq!(self.calls.len(), 1, "{:?}", self.calls);
        self.calls.remove(0)
    }

    /// Node 2 says this of all partitions of the only call.
    fn answer(&mut self, code: ErrorCode) {
        let call = self.call();
        self.answer_to(&call, code);
    }

    fn answer_to(&mut self, call: &Call, code: ErrorCode) {
        self.step(ShardInput::Called(call.number, Some(call.answer(code))));
    }

    /// What batches and markers are answered with, once everything is durable.
    fn results(&mut self) -> Vec<ErrorCode> {
        self.commit();
        let results = self.replies.drain(..).flat_map(|reply| match reply {
            ShardReply::Produced { run, result } => {
                vec![result.err().unwrap_or(ErrorCode::None); run.requests as usize]
            }
            ShardReply::Partition { answer, .. } => vec![answer.marker_result()],
            ShardReply::Unanswered { .. }
            | ShardReply::Fetched { .. }
            | ShardReply::Fed { .. }
            | ShardReply::Share { .. }
            | ShardReply::ShareSession { .. }
            | ShardReply::FetchReady(_) => panic!("{reply:?}"),
        });
        results.collect()
    }

    /// What ListOffsets finds.
    fn offset(&mut self, timestamp: i64, is_committed: bool) -> Offset {
        self.operate(PartitionOp::ListOffset {
            timestamp,
            is_committed,
            current_leader_epoch: chronik_model::LeaderEpoch::NONE,
            timeout_ms: 0,
        });
        let Some(ShardReply::Partition {
            answer: PartitionAnswer::Offset { offset, .. },
            ..
        }) = self.replies.pop()
        else {
            panic!("there is no offset");
        };
        offset
    }
}

const fn topic_of(index: i32) -> &'static str {
    if index == FOLLOWED { "far" } else { "own" }
}

fn marker(protocol: i8, epoch: i16, kind: ControlKind) -> Marker {
    Marker {
        producer_id: PRODUCER,
        producer_epoch: ProducerEpoch(epoch),
        kind,
        coordinator_epoch: 0,
        transaction_version: protocol,
    }
}
