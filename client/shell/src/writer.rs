//! Records for one topic, batched per partition, sent to the leaders.
//!
//! Records wait until they fill a window, or until a flush. Then all leaders get theirs at once. A leader has one request under
//! way, so a refusal can not change the order, and a lost connection leaves little in doubt. With sequence numbers the leader
//! sees to both, and each partition has five batches under way.

mod queue;
mod sending;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client_core::calls::{self, ConfigResource, IfMissing};
use chronik_client_core::{Answer, is_transient};
use chronik_model::batch::{BatchSpec, Header, ProducerState};
use chronik_model::compression::Codec;
use chronik_model::{PartitionIndex, ProducerEpoch, ProducerId, TopicName};
use serde::Serialize;

use self::queue::{Entry, Queue};
use crate::args::{Acks, CompressionArg, KeyValue};
use crate::client::{Client, no_such_partition};
use crate::error::{ClientError, ClientResult};
use crate::partitioner::Partitioner;
use crate::retry::Retry;
use crate::system::{self, now_ms};

/// Batches under way to one topic.
#[derive(Debug)]
pub struct Writer<'a> {
    topic: TopicName,
    options: WriteOptions,
    partitioner: Partitioner,
    queues: BTreeMap<PartitionIndex, Queue>,
    /// Of the records since the last flush.
    pending_bytes: usize,
    /// The most that waits: what the last flush would have written in a quarter of the timeout.
    window_bytes: usize,
    /// Of the records without a key that the present partition has got.
    keyless_bytes: usize,
    /// A few records are not worth the two requests for this.
    bulk: Option<Bulk>,
    /// Half of the smallest batch that a leader has found too large. Not every producer may read the limit of its topic.
    learned_batch_bytes: usize,
    /// The caller's number of the record that is being added.
    number: u64,
    written: Vec<Written>,
    /// After it nothing is sent, because a batch that waits may be written already.
    failure: Option<ClientError>,
    client: &'a mut Client,
}

/// How many records are written.
#[derive(Debug, Clone, Copy)]
struct Bulk {
    batch_bytes: usize,
    producer: Option<(ProducerId, ProducerEpoch)>,
}

/// What holds for all records of a [`Writer`].
#[derive(Debug, Default)]
pub struct WriteOptions {
    /// Who must have a batch.
    pub acks: Acks,
    /// Of the batches.
    pub compression: CompressionArg,
    /// Of every record.
    pub headers: Vec<KeyValue>,
    /// Where all records go; without it the key's hash decides, and records without a key take turns.
    pub partition: Option<PartitionIndex>,
    /// With `acks=all`, the records after the first flush get sequence numbers. Brokers remember such a producer for a day, so
    /// it is not for a caller that makes many writers.
    pub is_idempotent: bool,
}

/// A record to be written.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRecord<'a> {
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// They follow those of the [`WriteOptions`].
    pub headers: &'a [Header<'a>],
    /// Without it the present time.
    pub timestamp_ms: Option<i64>,
    /// It overrules the [`WriteOptions`] and the key.
    pub partition: Option<PartitionIndex>,
}

/// Where a batch went.
#[derive(Debug, Serialize)]
pub struct Written {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Of its first record; not known with acks=0.
    pub base_offset: Option<i64>,
    /// How many records it has.
    pub count: i32,
}

impl<'a> Writer<'a> {
    /// A writer to this topic, which brokers may create for it.
    ///
    /// # Errors
    /// Those of [`Client::topic`], and [`ClientError::Usage`] for a partition that is not there.
    pub fn new(
        client: &'a mut Client,
        topic: &TopicName,
        options: WriteOptions,
    ) -> ClientResult<Self> {
        let topic = client.topic(topic, IfMissing::Create)?;
        if let Some(fixed) = options.partition
            && !topic.partitions.iter().any(|it| it.index == fixed)
        {
            return Err(no_such_partition(&topic, fixed));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let seed = i32::try_from(now_ms().rem_euclid(1 << 31)).unwrap_or(0);
        Ok(Self {
            topic: topic.name,
            options,
            partitioner: Partitioner::new(count, seed),
            queues: BTreeMap::new(),
            pending_bytes: 0,
            window_bytes: SMALL_BATCH_BYTES,
            keyless_bytes: 0,
            bulk: None,
            learned_batch_bytes: usize::MAX,
            number: 0,
            written: Vec::new(),
            failure: None,
            client,
        })
    }

    /// For other calls in between.
    pub const fn client(&mut self) -> &mut Client {
        self.client
    }

    /// Refuses a partition that the topic lacks, before a record for it is added.
    ///
    /// # Errors
    /// [`ClientError::Usage`], and those of [`Client::topic`].
    pub fn check_partition(&mut self, index: PartitionIndex) -> ClientResult<()> {
        if self.partitioner.has(index) {
            return Ok(());
        }
        let topic = self.client.topic(&self.topic, IfMissing::Fail)?;
        Err(no_such_partition(&topic, index))
    }

    /// [`Self::add`] for a record that has a number, such as that of its line. The numbers must rise.
    pub fn add_numbered(&mut self, number: u64, record: &NewRecord<'_>) -> ClientResult<()> {
        self.number = number;
        self.add(record)
    }

    /// The numbers of the first record that is not known to be written, and of the last that was added.
    #[must_use]
    pub fn unconfirmed(&self) -> Option<(u64, u64)> {
        let firsts = self.queues.values().filter_map(Queue::first_number);
        Some((firsts.min()?, self.number))
    }

    /// Whether a record of this size may be too large for the topic.
    ///
    /// # Errors
    /// As [`Self::flush`].
    pub fn is_large(&mut self, bytes: usize) -> ClientResult<bool> {
        if bytes > SMALL_BATCH_BYTES {
            self.begin_bulk()?;
        }
        Ok(bytes > self.batch_bytes())
    }

    /// Takes a record into the batch of its partition. If too much waits, that is written first.
    ///
    /// # Errors
    /// As [`Self::flush`].
    pub fn add(&mut self, record: &NewRecord<'_>) -> ClientResult<()> {
        let (key, value) = (record.key, record.value);
        let size = size_bound(key, value, headers(&self.options, record.headers));
        let has_no_room = |used: usize, most: usize| used > 0 && used + size > most;
        let has_flushed = self.pending_bytes == 0 && !self.queues.is_empty();
        if has_no_room(self.pending_bytes, SMALL_BATCH_BYTES)
            || (has_flushed && self.options.is_idempotent)
        {
            self.begin_bulk()?;
        }
        if has_no_room(self.pending_bytes, self.window_bytes) {
            self.flush()?;
        }
        if key.is_none() && has_no_room(self.keyless_bytes, SMALL_BATCH_BYTES) {
            self.move_on();
        }
        let (partition, spec) = (self.partition_of(record), self.spec());
        let batch_bytes = self.batch_bytes().min(self.learned_batch_bytes);
        let entry = Entry {
            number: self.number,
            timestamp_ms: record.timestamp_ms.unwrap_or_else(now_ms),
            key,
            value,
            headers: &Vec::from_iter(headers(&self.options, record.headers)),
        };
        let queue = self.queues.entry(partition).or_default();
        let added = queue.add(&entry, spec, batch_bytes)?;
        self.pending_bytes += added;
        self.keyless_bytes += if key.is_none() { added } else { 0 };
        Ok(())
    }

    /// Where a record would go now.
    #[must_use]
    pub fn partition_of(&self, record: &NewRecord<'_>) -> PartitionIndex {
        let named = record.partition.or(self.options.partition);
        named.unwrap_or_else(|| self.partitioner.choose(record.key))
    }

    /// Writes all records that wait. After an error, the records of a partition that are known to be written are its first ones.
    ///
    /// # Errors
    /// Those of [`Client::leader`] and [`Client::call`], and [`ClientError::Refused`].
    pub fn flush(&mut self) -> ClientResult<()> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if self.pending_bytes == 0 {
            return Ok(());
        }
        self.queues.values_mut().try_for_each(Queue::close)?;
        self.move_on();
        let (began, bytes) = (system::now(), self.pending_bytes as u128);
        let sent = self.send_all();
        sent.inspect_err(|error| self.failure = Some(error.clone()))?;
        let (aim, took) = (self.client.timeout() / 4, system::since(began));
        self.window_bytes = usize::try_from(bytes * aim.as_nanos() / took.as_nanos().max(1))
            .unwrap_or(usize::MAX)
            .clamp(SMALL_BATCH_BYTES, MAX_WINDOW_BYTES);
        self.pending_bytes = 0;
        Ok(())
    }

    /// The batches that were written since the last call, also before an error.
    pub fn take_written(&mut self) -> Vec<Written> {
        std::mem::take(&mut self.written)
    }

    fn move_on(&mut self) {
        self.partitioner.move_on();
        self.keyless_bytes = 0;
    }

    fn batch_bytes(&self) -> usize {
        self.bulk.map_or(SMALL_BATCH_BYTES, |it| it.batch_bytes)
    }

    /// Of a partition's first batch.
    fn spec(&self) -> BatchSpec {
        BatchSpec {
            codec: codec(self.options.compression),
            producer: self.producer().map(|(id, epoch)| ProducerState {
                id,
                epoch,
                base_sequence: 0,
            }),
            ..BatchSpec::default()
        }
    }

    fn producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        self.bulk?.producer
    }

    /// Who is not told the limit of the topic, or gets no producer id, goes on without.
    fn begin_bulk(&mut self) -> ClientResult<()> {
        if self.bulk.is_some() {
            return Ok(());
        }
        self.flush()?;
        self.queues.clear();
        let is_idempotent = self.options.is_idempotent && self.options.acks == Acks::All;
        self.bulk = Some(Bulk {
            batch_bytes: self.ask_batch_bytes().unwrap_or(SMALL_BATCH_BYTES),
            producer: is_idempotent.then(|| self.ask_producer()).flatten(),
        });
        Ok(())
    }

    fn ask_batch_bytes(&mut self) -> Option<usize> {
        let keys = ["max.message.bytes", "segment.bytes"].map(str::to_owned);
        let call = calls::describe_configs(&[ConfigResource::Topic(self.topic.clone())], &keys);
        let values = self.client.ask_any(&call).ok()?.pop_first()?.1.ok()?;
        let limits = values.own.values().chain(values.inherited.values());
        let limit: usize = limits.filter_map(|it| it.parse().ok()).min()?;
        // Compression can make a batch larger.
        Some((limit - limit / 8).min(REQUEST_BYTES))
    }

    fn ask_producer(&mut self) -> Option<(ProducerId, ProducerEpoch)> {
        let may_pass =
            |it: &ClientResult<Answer<_>>| matches!(it, Ok(Err(it)) if is_transient(it.code));
        let ask = |_| self.client.ask_any(&calls::init_producer());
        Retry::within(PRODUCER_PATIENCE)
            .repeat(may_pass, ask)
            .ok()?
            .ok()
    }
}

/// All headers of a record.
fn headers<'a>(
    options: &'a WriteOptions,
    own: &'a [Header<'a>],
) -> impl Iterator<Item = Header<'a>> {
    let of_all = options.headers.iter().map(|h| Header {
        key: h.key.as_bytes(),
        value: Some(h.value.as_bytes()),
    });
    of_all.chain(own.iter().copied())
}

/// No fewer bytes than a record takes before compression.
fn size_bound<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = Header<'a>>,
) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = headers.map(|h| h.key.len() + length(h.value) + 2 * MAX_VARINT_BYTES);
    RECORD_OVERHEAD_BYTES + length(key) + length(value) + headers.sum::<usize>()
}

const fn codec(compression: CompressionArg) -> Codec {
    match compression {
        CompressionArg::None => Codec::None,
        CompressionArg::Gzip => Codec::Gzip,
        CompressionArg::Snappy => Codec::Snappy,
        CompressionArg::Lz4 => Codec::Lz4,
        CompressionArg::Zstd => Codec::Zstd,
    }
}

/// The most that waits to be written, unless it is one record.
const MAX_WINDOW_BYTES: usize = 8 << 20;
/// The most that one request has, unless it is one record. It is the default of Kafka's `max.request.size`.
const REQUEST_BYTES: usize = 1 << 20;
/// The most that a batch has while the limit of the topic is not known.
const SMALL_BATCH_BYTES: usize = 128 << 10;
/// A broker may have to ask its controller for producer ids.
const PRODUCER_PATIENCE: Duration = Duration::from_secs(2);

const MAX_VARINT_BYTES: usize = 10;

/// Length, attributes, time and offset deltas, lengths of key and value, number of headers.
const RECORD_OVERHEAD_BYTES: usize = 6 * MAX_VARINT_BYTES + 1;
