//! Records that a log has to give up go to the topic `NAME.aside` first.
//!
//! They keep time, key, value and headers. Further headers say where they were. After a crash a record can be there twice, with
//! the same partition, offset and leader epoch.

use std::ops::Range;

use bytes::Bytes;
use chronik_client_core::calls::{self, ACKS_ALL, FetchPosition, PartitionName};
use chronik_model::batch::{
    BatchBuilder, BatchSpec, BatchView, ControlKind, EndTxnMarker, Header, batches, records,
};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};

use crate::reads;
use crate::runtime::{Cluster, Failure, Target};

/// What the names of these topics end with.
pub const SUFFIX: &str = ".aside";
/// A copier stops rather than quarantine more than this many bytes of one partition, unless the document allows it.
pub const MAX_BYTES: u64 = 1 << 30;

/// Bytes of the batches in a range of a partition, counted until they exceed `most`.
pub(crate) async fn size(
    from: &Cluster,
    key: &PartitionName,
    mut range: Range<Offset>,
    most: u64,
) -> Result<u64, Failure> {
    let mut bytes = 0;
    while !range.is_empty() && bytes <= most {
        let log = read(from, key, &range).await?;
        bytes += log.len() as u64;
        range.start = reads::end_of(&log).unwrap_or(range.end);
    }
    Ok(bytes)
}

/// Quarantines a range of a partition of this cluster, for a cut. It moves the start of `range` over what is stored, and adds the
/// records to `count`, so a call after a failure goes on.
pub(crate) async fn keep(
    here: &Cluster,
    key: &PartitionName,
    range: &mut Range<Offset>,
    count: &mut i64,
) -> Result<(), Failure> {
    while !range.is_empty() {
        let log = read(here, key, range).await?;
        *count += store(here, &key.0, key.1, &log, range.start, "cut").await?;
        range.start = reads::end_of(&log).unwrap_or(range.end);
    }
    Ok(())
}

/// Stores the records of whole batches of a partition from an offset on, and returns how many the whole ISR has. Markers are stored
/// too, and not counted. `why` is one word for the header `chronik.aside.reason`.
pub(crate) async fn store(
    here: &Cluster,
    topic: &TopicName,
    index: PartitionIndex,
    log: &[u8],
    from: Offset,
    why: &str,
) -> Result<i64, Failure> {
    let key = &(topic.clone(), index);
    let name = TopicName::new(&format!("{topic}{SUFFIX}")).map_err(|error| unfit(key, &error))?;
    let (mut packed, mut count) = (Packed::default(), 0);
    for batch in batches(log) {
        packed.add(key, &batch.map_err(|error| unfit(key, &error))?, from, why)?;
        if packed.bytes >= PACKED_BYTES {
            count += std::mem::take(&mut packed).store(here, &name).await?;
        }
    }
    Ok(count + packed.store(here, &name).await?)
}

/// The first batches that reach into the range; none if the log has no more there.
async fn read(
    from: &Cluster,
    key: &PartitionName,
    range: &Range<Offset>,
) -> Result<Bytes, Failure> {
    let target = Target::Leader(key.0.clone(), key.1);
    let wants = [FetchPosition::new(key.clone(), range.start, READ_BYTES)];
    let work = async |connection: &mut _| {
        let answer = reads::fetch(connection, &wants).await?.into_values().next();
        let what = format!("read {} [{}]", key.0, key.1.0);
        match answer.unwrap_or(Err(ErrorCode::UnknownServerError.code())) {
            Ok(it) if reads::end_of(&it.records).is_some_and(|end| end > range.start) => {
                Ok(it.records)
            }
            Ok(it) if it.records.is_empty() && it.end >= range.end => Ok(it.records),
            Ok(_) => Err(Failure::refused(ErrorCode::OffsetNotAvailable.code(), what)),
            Err(code) => Err(Failure::refused(code, what)),
        }
    };
    let log = from.on_connection(&target, work).await?;
    let within = batches(&log)
        .flatten()
        .take_while(|it| it.header().base_offset() < range.end);
    Ok(log.slice(..within.map(|it| it.bytes().len()).sum::<usize>()))
}

/// Records on their way, in batches that each fit a request.
#[derive(Default)]
struct Packed {
    builders: Vec<BatchBuilder>,
    bytes: usize,
    records: i64,
}

impl Packed {
    fn add(
        &mut self,
        key: &PartitionName,
        batch: &BatchView<'_>,
        from: Offset,
        why: &str,
    ) -> Result<(), Failure> {
        let (header, mut scratch) = (batch.header(), Decompressor::default());
        let mut notes = vec![
            ("chronik.aside.reason", why.to_owned()),
            ("chronik.aside.partition", key.1.0.to_string()),
            ("chronik.aside.epoch", header.leader_epoch().0.to_string()),
        ];
        if header.is_transactional() {
            notes.push(("chronik.aside.producer", header.producer_id().0.to_string()));
        }
        match EndTxnMarker::of_batch(batch).map(|it| it.kind) {
            Some(ControlKind::Commit) => notes.push((MARKER, "commit".to_owned())),
            Some(ControlKind::Abort) => notes.push((MARKER, "abort".to_owned())),
            None if header.is_control() => return Ok(()),
            None => {}
        }
        let limits = DecompressLimits::of_topic(header.size_bytes());
        for record in records(batch, &mut scratch, limits).map_err(|error| unfit(key, &error))? {
            let record = record.map_err(|error| unfit(key, &error))?;
            if record.offset < from {
                continue;
            }
            let offset = [("chronik.aside.offset", record.offset.0.to_string())];
            let notes = notes.iter().chain(&offset).map(|(key, value)| Header {
                key: key.as_bytes(),
                value: Some(value.as_bytes()),
            });
            let headers: Vec<_> = record.headers.chain(notes).collect();
            let is_data = !header.is_control();
            let (record_key, value) = (
                record.key.filter(|_| is_data),
                record.value.filter(|_| is_data),
            );
            if self
                .builders
                .last()
                .is_none_or(|it| it.size_bytes() >= PACKED_BYTES)
            {
                self.builders.push(BatchBuilder::new(BatchSpec::default()));
            }
            let builder = self.builders.last_mut().expect("one was just added");
            let before = builder.size_bytes();
            builder
                .append(record.timestamp, record_key, value, &headers)
                .map_err(|error| unfit(key, &error))?;
            self.bytes += builder.size_bytes() - before;
            self.records += i64::from(is_data);
        }
        Ok(())
    }

    /// Returns how many records the whole ISR has.
    async fn store(self, here: &Cluster, name: &TopicName) -> Result<i64, Failure> {
        let key = (name.clone(), PartitionIndex(0));
        for builder in self.builders {
            if here
                .handle()
                .view()
                .image
                .topic_by_name(name.as_str())
                .is_none()
            {
                create(here, name).await?;
            }
            assert!(builder.record_count() > 0);
            let batch = builder.finish().map_err(|error| unfit(&key, &error))?;
            let call = calls::produce(&[(key.clone(), batch.into())], ACKS_ALL, TIMEOUT_MS);
            let target = Target::Leader(name.clone(), key.1);
            let stored = here.call_with_retries(&target, &call, |answer| {
                answer
                    .get(&key)
                    .map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code)
            });
            stored.await.map_err(|failure| {
                let code = failure.code().unwrap_or(ErrorCode::NetworkException);
                Failure::Refused(code, format!("topic {name} takes no records: {failure}"))
            })?;
        }
        Ok(self.records)
    }
}

/// Creates the topic with the largest `max.message.bytes` that the controller allows. Its limit of a request may be lower than
/// this node's, and is known only by a refusal.
async fn create(here: &Cluster, name: &TopicName) -> Result<(), Failure> {
    let mut batch_bytes = here
        .handle()
        .view()
        .max_request_bytes()
        .min(BATCH_BYTES.end);
    loop {
        let limit = batch_bytes.to_string();
        let topic = calls::TopicLayout {
            name,
            partitions: Some(1),
            replicas: None,
            configs: [&SETTINGS[..], &[("max.message.bytes", limit.as_str())]].concat(),
        };
        let call = calls::create_topics(&[topic], TIMEOUT_MS);
        let mut answers = here.call(&Target::Any, &call).await?.into_iter();
        let refusal = answers.find_map(|it| Some(it.1.err()?.code));
        let Some(code) = refusal.filter(|it| *it != ErrorCode::TopicAlreadyExists.code()) else {
            return Ok(());
        };
        batch_bytes /= 2;
        if code != ErrorCode::InvalidConfig.code() || batch_bytes < BATCH_BYTES.start {
            return Failure::check(code, format_args!("create topic {name}"));
        }
    }
}

fn unfit((name, index): &PartitionName, why: &dyn std::fmt::Display) -> Failure {
    let text = format!(
        "records of {name} [{}] can not be quarantined: {why}",
        index.0
    );
    Failure::Refused(ErrorCode::InvalidRecord, text)
}

const MARKER: &str = "chronik.aside.marker";
const READ_BYTES: i32 = 1 << 20;
const PACKED_BYTES: usize = 512 << 10;
/// Bounds of the topic's `max.message.bytes`.
const BATCH_BYTES: Range<usize> = 1 << 20..100 << 20;
const TIMEOUT_MS: i32 = 10_000;
/// The topic keeps everything, and takes every record, whatever this cluster's defaults are.
const SETTINGS: [(&str, &str); 6] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
