//! Records for one topic, batched per partition, sent to the leaders.

use std::collections::BTreeMap;

use chronik_client_core::Call;
use chronik_client_core::calls::{self, IfMissing, PartitionProduceResponse};
use chronik_model::batch::{BatchBuilder, BatchSpec, BuildError, Header};
use chronik_model::compression::Codec;
use chronik_model::{ErrorCode, PartitionIndex, TopicName};
use serde::Serialize;

use crate::args::{Acks, CompressionArg, KeyValue};
use crate::client::{Client, no_such_partition};
use crate::error::{ClientError, ClientResult, check};
use crate::partitioner::Partitioner;
use crate::system::now_ms;

/// Batches under way to one topic.
#[derive(Debug)]
pub struct Writer<'a> {
    topic: TopicName,
    options: WriteOptions,
    partitioner: Partitioner,
    pending: BTreeMap<PartitionIndex, BatchBuilder>,
    /// The caller's number of the record that is being added.
    number: u64,
    /// That of the first record of each batch that waits or has failed.
    first_numbers: BTreeMap<PartitionIndex, u64>,
    client: &'a mut Client,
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
            pending: BTreeMap::new(),
            number: 0,
            first_numbers: BTreeMap::new(),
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
    pub fn add_numbered(
        &mut self,
        number: u64,
        record: &NewRecord<'_>,
    ) -> ClientResult<Option<Written>> {
        self.number = number;
        self.add(record)
    }

    /// The numbers of the first record that is not known to be written, and of the last that was added.
    #[must_use]
    pub fn unconfirmed(&self) -> Option<(u64, u64)> {
        Some((*self.first_numbers.values().min()?, self.number))
    }

    /// Takes a record into the batch of its partition; sends that batch first when it is full.
    ///
    /// # Errors
    /// As [`Self::send_next`].
    pub fn add(&mut self, record: &NewRecord<'_>) -> ClientResult<Option<Written>> {
        let (key, value) = (record.key, record.value);
        let (mut partition, mut written) = (self.partition_of(record), None);
        let size = size_bound(key, value, headers(&self.options, record.headers));
        let waiting = self.pending.get(&partition);
        if waiting.is_some_and(|batch| batch.size_bytes() + size > MAX_BATCH_BYTES) {
            if let Some(batch) = self.pending.remove(&partition) {
                written = Some(self.send(partition, batch)?);
            }
            partition = self.partition_of(record);
        }
        self.first_numbers.entry(partition).or_insert(self.number);
        let spec = BatchSpec {
            codec: codec(self.options.compression),
            ..BatchSpec::default()
        };
        let batch = self
            .pending
            .entry(partition)
            .or_insert_with(|| BatchBuilder::new(spec));
        let headers = Vec::from_iter(headers(&self.options, record.headers));
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(now_ms);
        batch
            .append(timestamp_ms, key, value, &headers)
            .map_err(|error| not_built(&error))?;
        Ok(written)
    }

    /// Where a record would go now.
    #[must_use]
    pub fn partition_of(&self, record: &NewRecord<'_>) -> PartitionIndex {
        let named = record.partition.or(self.options.partition);
        named.unwrap_or_else(|| self.partitioner.choose(record.key))
    }

    /// Sends one of the batches that wait; `None` when all are written.
    ///
    /// # Errors
    /// Those of [`Client::leader`] and [`Client::call`], and [`ClientError::Refused`].
    pub fn send_next(&mut self) -> ClientResult<Option<Written>> {
        let next = self.pending.pop_first();
        next.map(|(index, batch)| self.send(index, batch))
            .transpose()
    }

    /// Sends one batch to the leader, and again while the leader is moving. After a lost
    /// connection it is not sent again: the records could end up in the log twice.
    fn send(&mut self, index: PartitionIndex, batch: BatchBuilder) -> ClientResult<Written> {
        let mut written = Written {
            topic: self.topic.to_string(),
            partition: index.0,
            base_offset: None,
            count: batch.record_count(),
        };
        let bytes = batch.finish().map_err(|error| not_built(&error))?;
        let acks = match self.options.acks {
            Acks::All => calls::ACKS_ALL,
            Acks::Leader => 1,
            Acks::None => 0,
        };
        let batches = [((self.topic.clone(), index), bytes.into())];
        let call = calls::produce(&batches, acks, self.client.broker_timeout_ms());
        self.partitioner.batch_sent();
        let (topic, acks) = (&self.topic, self.options.acks);
        let write = |client: &mut Client, leader| {
            if acks == Acks::None {
                return client.send(leader, call.request()).map(|()| None);
            }
            let answer = client.call(leader, &call)?.into_values().next();
            base_offset(answer, format!("write to {topic} [{}]", index.0)).map(Some)
        };
        let may_pass = ClientError::nothing_was_sent;
        written.base_offset = self.client.ask_leader(topic, index, may_pass, write)?;
        self.first_numbers.remove(&index);
        Ok(written)
    }
}

/// From the answer about the one batch of a request.
fn base_offset(answer: Option<PartitionProduceResponse>, what: String) -> ClientResult<i64> {
    let Some(answer) = answer else {
        let code = ErrorCode::UnknownServerError.code();
        let message = Some("the answer leaves the partition out");
        return Err(ClientError::refused(what, code, message));
    };
    // The message about a single record says more than the one about its batch.
    let mut records = answer.record_errors.iter();
    let record = records.find_map(|it| it.batch_index_error_message.as_deref());
    let message = record.or(answer.error_message.as_deref());
    check(answer.error_code, message, what).map(|()| answer.base_offset)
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

fn not_built(error: &BuildError) -> ClientError {
    ClientError::cannot("build a batch", error)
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

/// Below any `max.message.bytes` that makes sense, and large enough for round trips not to matter.
const MAX_BATCH_BYTES: usize = 128 << 10;

const MAX_VARINT_BYTES: usize = 10;

/// Length, attributes, time and offset deltas, lengths of key and value, number of headers.
const RECORD_OVERHEAD_BYTES: usize = 6 * MAX_VARINT_BYTES + 1;
