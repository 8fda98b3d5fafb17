//! Records of one topic, written with `acks=all` by an idempotent producer. So a batch can be repeated when a leader dies.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_client::calls::{self, PartitionProduceResponse};
use chronik_client::{Client, ClientError, ErrorClass, OrRefused, Retry, Target, Topic};
use chronik_model::batch::{BatchBuilder, BatchSpec, Header, ProducerState, partition_for_key};
use chronik_model::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName};
use chronik_runtime::sync::lock;

use crate::Call;
use crate::refusal::{Done, KAFKA, RETRIABLE, Refusal};

/// Batches are repeated for so long.
const PATIENCE: Duration = Duration::from_secs(20);
/// A batch ends before the record that would take it beyond this. One that a topic refuses for its size is halved.
const BATCH_BYTES: usize = 256 << 10;
/// A Produce takes no further batch once it has so much.
const REQUEST_BYTES: usize = 1 << 20;
/// What a record takes beside its key, value and headers.
const RECORD_OVERHEAD_BYTES: usize = 32;
/// A producer that has written to more partitions is not kept.
const MAX_SEQUENCES: usize = 10_000;
/// The partition knows the producer otherwise than it knows itself, as after a truncation.
const FORGOTTEN: [ErrorCode; 3] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];

/// A record to be written.
#[derive(Debug)]
pub(crate) struct Record {
    /// One that the topic has. Without it the key decides, as in Java's client.
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
    pub(crate) timestamp_ms: i64,
}

/// Where a record is stored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stored {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: i64,
}

/// The producers that no request uses now. An id is no right, so callers share them, and the partitions remember few.
#[derive(Debug, Default)]
pub(crate) struct Producers(Mutex<Vec<Producer>>);

#[derive(Debug)]
struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    /// That of the next record. It goes on in a new topic of the same name, which may have got a batch that was meant for the old.
    sequences: BTreeMap<(TopicName, PartitionIndex), i32>,
    is_new: bool,
    /// A sequence may be wrong.
    is_spent: bool,
}

struct Writing<'a> {
    client: &'a mut Client,
    topic: &'a Topic,
    records: &'a [Record],
    /// The places in `records` of those that have no outcome yet.
    queues: BTreeMap<PartitionIndex, VecDeque<usize>>,
    outcomes: BTreeMap<usize, Done<Stored>>,
    batch_bytes: usize,
    deadline: Instant,
}

struct Batch {
    partition: PartitionIndex,
    places: Vec<usize>,
    data: Bytes,
    /// The last one.
    answer: Done<PartitionProduceResponse>,
    attempts: u32,
}

/// The outcome of each record, in their order. Those of one partition are stored in that order.
pub(crate) fn write(call: &mut Call<'_>, topic: &Topic, records: &[Record]) -> Vec<Done<Stored>> {
    let producers = &call.rest.producers;
    let mut writing = Writing {
        client: call.client,
        topic,
        records,
        queues: queues(topic, records),
        outcomes: BTreeMap::new(),
        batch_bytes: BATCH_BYTES,
        deadline: Instant::now() + PATIENCE,
    };
    let mut kept = lock(&producers.0).pop();
    while !writing.queues.is_empty() {
        match writing.round(kept.take()) {
            Ok(producer) => kept = Some(producer).filter(|it| !it.is_spent),
            Err(refusal) => {
                let left = std::mem::take(&mut writing.queues).into_values().flatten();
                (writing.outcomes).extend(left.map(|at| (at, Err(refusal.clone()))));
            }
        }
    }
    lock(&producers.0).extend(kept);
    assert_eq!(writing.outcomes.len(), records.len());
    let failed = writing.outcomes.values().filter(|it| it.is_err()).count();
    (call.rest.failed_records).fetch_add(failed as u64, Ordering::Relaxed);
    writing.outcomes.into_values().collect()
}

impl Record {
    /// About what it takes in a batch.
    pub(crate) fn size_bytes(&self) -> usize {
        let length = |it: &Option<Vec<u8>>| it.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|it| it.0.len() + length(&it.1) + 2);
        RECORD_OVERHEAD_BYTES + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}

impl Writing<'_> {
    /// Writes the next batch of some partitions. After an error every record is still in its queue.
    fn round(&mut self, kept: Option<Producer>) -> Done<Producer> {
        let mut producer = kept.map_or_else(|| self.new_producer(), Ok)?;
        let (mut batches, mut bytes) = (Vec::new(), 0);
        for (partition, queue) in &self.queues {
            let batch = self.batch(&producer, *partition, queue)?;
            bytes += batch.data.len();
            batches.push(batch);
            if bytes >= REQUEST_BYTES {
                break;
            }
        }
        let mut retry = self.retry();
        self.send(&mut batches);
        while batches.iter().any(Batch::is_open) && retry.again() {
            self.send(&mut batches);
        }
        for batch in batches {
            self.settle(&mut producer, &batch);
        }
        let outcomes = &self.outcomes;
        self.queues.retain(|_, queue| {
            queue.retain(|at| !outcomes.contains_key(at));
            !queue.is_empty()
        });
        producer.is_new = false;
        producer.is_spent |= producer.sequences.len() > MAX_SEQUENCES;
        Ok(producer)
    }

    fn retry(&self) -> Retry {
        Retry::within(self.deadline.saturating_duration_since(Instant::now()))
    }

    fn new_producer(&mut self) -> Done<Producer> {
        let call = calls::init_producer();
        let what = format!("write to {}", self.topic.name);
        let may_pass = |error: &ClientError| error.is_transient() || error.is_nobody();
        let (id, epoch) = self.retry().run(may_pass, |_| {
            self.client.call(Target::Any, &call)?.or_refused(&what)
        })?;
        Ok(Producer {
            id,
            epoch,
            sequences: BTreeMap::new(),
            is_new: true,
            is_spent: false,
        })
    }

    fn batch(
        &self,
        producer: &Producer,
        partition: PartitionIndex,
        queue: &VecDeque<usize>,
    ) -> Done<Batch> {
        let sequence = (producer.sequences).get(&(self.topic.name.clone(), partition));
        let mut builder = BatchBuilder::new(BatchSpec {
            producer: Some(ProducerState {
                id: producer.id,
                epoch: producer.epoch,
                base_sequence: sequence.copied().unwrap_or(0),
            }),
            ..BatchSpec::default()
        });
        let unbuilt = |why| Refusal::new(KAFKA, format!("cannot build a batch: {why}"));
        let mut places = Vec::new();
        for (at, record) in queue
            .iter()
            .filter_map(|at| Some((*at, self.records.get(*at)?)))
        {
            if !places.is_empty() && builder.size_bytes() + record.size_bytes() > self.batch_bytes {
                break;
            }
            let headers = record.headers.iter().map(|(name, value)| Header {
                key: name.as_bytes(),
                value: value.as_deref(),
            });
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            (builder.append(record.timestamp_ms, key, value, &Vec::from_iter(headers)))
                .map_err(unbuilt)?;
            places.push(at);
        }
        Ok(Batch {
            partition,
            places,
            data: builder.finish().map_err(unbuilt)?.into(),
            answer: Err(Refusal::new(
                RETRIABLE,
                "the answer leaves the partition out",
            )),
            attempts: 0,
        })
    }

    /// One attempt for the batches that are open.
    fn send(&mut self, batches: &mut [Batch]) {
        let mut open: Vec<_> = batches.iter_mut().filter(|it| it.is_open()).collect();
        let name = |batch: &Batch| (self.topic.name.clone(), batch.partition);
        let named = Vec::from_iter(open.iter().map(|it| (name(it), it.data.clone())));
        let call = calls::produce(&named, calls::ACKS_ALL, self.client.broker_timeout_ms());
        let mut answered = self.client.call(Target::Any, &call).map_err(Refusal::from);
        for batch in &mut open {
            batch.attempts += 1;
            let own = answered.as_mut().map(|it| it.remove(&name(batch)));
            if let Some(answer) = own.map_err(|it| it.clone()).transpose() {
                batch.answer = answer;
            }
        }
    }

    /// Notes the outcomes that a batch's last answer gives. A record without one goes into the next batch.
    fn settle(&mut self, producer: &mut Producer, batch: &Batch) {
        let what = format!("write to {} [{}]", self.topic.name, batch.partition.0);
        let answer = match &batch.answer {
            Ok(answer) if answer.error_code == ErrorCode::None.code() => {
                return self.note_stored(producer, batch, answer);
            }
            Ok(answer) => answer,
            Err(refusal) => return self.give_up(producer, batch, refusal),
        };
        let code = answer.error_code;
        let refusal = |message| Refusal::of_code(what.clone(), code, message);
        let whole = refusal(answer.error_message.as_deref());
        if batch.may_be_stored() {
            return self.give_up(producer, batch, &whole);
        }
        let is_forgotten = FORGOTTEN.iter().any(|it| it.code() == code);
        producer.is_spent |= is_forgotten;
        if is_forgotten && !producer.is_new {
            return;
        }
        let too_large = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];
        if too_large.iter().any(|it| it.code() == code) && batch.places.len() > 1 {
            let bytes = batch.data.len();
            self.batch_bytes = self.batch_bytes.min(bytes / 2);
            return;
        }
        // Schema validation names the records that it refuses. The others have done nothing wrong.
        let named = answer.record_errors.iter().filter_map(|it| {
            let at = batch.places.get(usize::try_from(it.batch_index).ok()?)?;
            Some((*at, Err(refusal(it.batch_index_error_message.as_deref()))))
        });
        let mut refused: Vec<_> = named.collect();
        if refused.is_empty() {
            refused.extend(batch.places.iter().map(|at| (*at, Err(whole.clone()))));
        }
        self.outcomes.extend(refused);
    }

    fn note_stored(
        &mut self,
        producer: &mut Producer,
        batch: &Batch,
        answer: &PartitionProduceResponse,
    ) {
        let sequence = (producer.sequences).entry((self.topic.name.clone(), batch.partition));
        let sequence = sequence.or_insert(0);
        for (offset, at) in (answer.base_offset..).zip(&batch.places) {
            *sequence = sequence.checked_add(1).unwrap_or(0);
            let own_ms = self.records.get(*at).map_or(0, |it| it.timestamp_ms);
            let stored = Stored {
                partition: batch.partition.0,
                offset,
                timestamp_ms: match answer.log_append_time_ms {
                    ..0 => own_ms,
                    appended_ms => appended_ms,
                },
            };
            self.outcomes.insert(*at, Ok(stored));
        }
    }

    /// The batch is not sent again. No later record of its partition may overtake it.
    fn give_up(&mut self, producer: &mut Producer, batch: &Batch, refusal: &Refusal) {
        producer.is_spent = true;
        let refusal = match batch.may_be_stored() {
            true => Refusal::new(RETRIABLE, &refusal.message),
            false => refusal.clone(),
        };
        let queue = self.queues.get(&batch.partition).into_iter().flatten();
        (self.outcomes).extend(queue.map(|at| (*at, Err(refusal.clone()))));
    }
}

impl Batch {
    /// Of one that has failed. A refusal says nothing about the attempts before it: a setting or an ACL may have changed.
    /// Only a gap does. The batch is its producer's last, so a leader that had it would find the duplicate.
    fn may_be_stored(&self) -> bool {
        let gap = ErrorCode::OutOfOrderSequenceNumber.code();
        let is_gap = self.answer.as_ref().is_ok_and(|it| it.error_code == gap);
        (self.attempts > 1 && !is_gap) || self.is_open()
    }

    /// Whether another attempt may end otherwise.
    fn is_open(&self) -> bool {
        match &self.answer {
            Ok(PartitionProduceResponse { error_code, .. }) => {
                // If the batch may have been stored, a repetition finds that out. A broker's own failure leaves that open too.
                ErrorClass::of(*error_code) != ErrorClass::Final
                    || *error_code == ErrorCode::UnknownServerError.code()
            }
            Err(refusal) => refusal.code == RETRIABLE,
        }
    }
}

fn queues(topic: &Topic, records: &[Record]) -> BTreeMap<PartitionIndex, VecDeque<usize>> {
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let led = Vec::from_iter(topic.partitions.iter().filter(|it| it.leader.is_some()));
    // The records without a key stay together, as with Java's sticky partitioner.
    let keyless = led.get(getrandom::u32().unwrap_or(0) as usize % led.len().max(1));
    let keyless = keyless.map_or(PartitionIndex(0), |it| it.index);
    let mut queues: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
    for (at, record) in records.iter().enumerate() {
        let by_key = || partition_for_key(record.key.as_deref()?, count);
        let partition = record.partition.or_else(by_key).unwrap_or(keyless);
        queues.entry(partition).or_default().push_back(at);
    }
    queues
}

#[cfg(test)]
mod tests {
    use chronik_client::Login;
    use chronik_model::TopicId;

    use super::*;
    use crate::refusal::{FORBIDDEN, NOT_LOGGED_IN};

    /// The codes of the two records of a batch that has ended so. There are none for records that are sent again.
    fn settled(attempts: u32, answer: Done<PartitionProduceResponse>) -> Vec<i32> {
        let topic = Topic {
            name: TopicName::new("t").unwrap(),
            id: TopicId([1; 16]),
            error_code: 0,
            internal: false,
            partitions: Vec::new(),
        };
        let mut writing = Writing {
            client: &mut crate::sessions::client(Login::default()),
            topic: &topic,
            records: &[],
            queues: BTreeMap::from([(PartitionIndex(0), VecDeque::from([0, 1]))]),
            outcomes: BTreeMap::new(),
            batch_bytes: BATCH_BYTES,
            deadline: Instant::now(),
        };
        let mut producer = Producer {
            id: ProducerId(1),
            epoch: ProducerEpoch(0),
            sequences: BTreeMap::new(),
            is_new: false,
            is_spent: false,
        };
        let batch = Batch {
            partition: PartitionIndex(0),
            places: vec![0, 1],
            data: Bytes::default(),
            answer,
            attempts,
        };
        writing.settle(&mut producer, &batch);
        Vec::from_iter(
            writing
                .outcomes
                .values()
                .map(|it| it.as_ref().unwrap_err().code),
        )
    }

    #[test]
    fn a_batch_that_is_refused_after_an_attempt_that_may_have_stored_it_is_unsure() {
        let code =
            |it: ErrorCode| Ok(PartitionProduceResponse::default().with_error_code(it.code()));
        for (answer, at_once) in [
            (code(ErrorCode::MessageTooLarge), &[][..]),
            (code(ErrorCode::UnknownProducerId), &[]),
            (code(ErrorCode::InvalidRecord), &[KAFKA; 2]),
            (code(ErrorCode::TopicAuthorizationFailed), &[FORBIDDEN; 2]),
            (code(ErrorCode::UnknownServerError), &[RETRIABLE; 2]),
            (Err(Refusal::new(NOT_LOGGED_IN, "")), &[NOT_LOGGED_IN; 2]),
        ] {
            assert_eq!(settled(1, answer.clone()), at_once, "{answer:?}");
            assert_eq!(settled(2, answer.clone()), [RETRIABLE; 2], "{answer:?}");
        }
    }

    #[test]
    fn a_batch_behind_a_gap_is_sent_again_after_any_number_of_attempts() {
        let gap = ErrorCode::OutOfOrderSequenceNumber.code();
        let answer = Ok(PartitionProduceResponse::default().with_error_code(gap));
        assert!((1..4).all(|attempts| settled(attempts, answer.clone()).is_empty()));
    }
}
