//! Records as JSON: one Fetch for some partitions, and the read that needs no consumer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::Engine;
use chronik_client::calls::{
    self, FetchAnswer, FetchOptions, FetchPosition, FetchedRecords, PartitionName,
};
use chronik_client::{
    Aborted, Call as KafkaCall, ErrorClass, IfMissing, Isolation, LATEST, Target, list_offset_as,
};
use chronik_http::Response;
use chronik_model::batch::{BatchError, RecordView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicId, TopicName};
use chronik_registry_client::Part;
use chronik_runtime::sync::lock;
use chronik_schema::json::RawJson;

use crate::Call;
use crate::format::{BASE64, Format};
use crate::lists::{self, check_partition};
use crate::refusal::{BAD_REQUEST, Done, FORBIDDEN, KAFKA, REFUSED, RETRIABLE, Refusal};
use crate::schemas::Schemas;

/// How long a read waits for its first record, unless it says otherwise.
pub(crate) const USUAL_WAIT: Duration = Duration::from_secs(1);
/// The port closes a connection that is silent for 90 s.
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// Of one Fetch. Then a read looks whether its caller and its partitions are still there.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// After a Fetch that has found a partition without a leader.
const PAUSE: Duration = Duration::from_millis(100);
/// A follower hears of a new high watermark within about this time.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(10);
/// Of batches in one Fetch. A first batch that is larger comes whole.
const FETCH_BYTES: i32 = 1 << 20;
/// An answer takes no further record once it has so much text.
const MAX_PAGE_BYTES: usize = 2 << 20;
/// Of a batch that any number of reads decompress at once.
const USUAL_BATCH: DecompressLimits = DecompressLimits {
    max_bytes: 2 << 20,
    max_ratio: usize::MAX,
};
/// Of one for which they take turns.
const LARGE_BATCH: DecompressLimits = DecompressLimits {
    max_bytes: 64 << 20,
    ..USUAL_BATCH
};

/// What a read asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) format: Format,
    pub(crate) isolation: Isolation,
    pub(crate) min_bytes: i32,
    /// Of keys and values. The first record is given in any case.
    pub(crate) max_bytes: u64,
    pub(crate) deadline: Instant,
}

/// What one Fetch has brought.
#[derive(Debug, Default)]
pub(crate) struct Page {
    /// The records, each with a comma before it.
    text: Vec<u8>,
    /// Of their keys and values.
    bytes: u64,
    is_full: bool,
    /// Where reading goes on. `None` if the partition does not have the offset that was asked for.
    pub(crate) next: Vec<(PartitionName, Option<Offset>)>,
    /// The partition of the last record.
    pub(crate) last: Option<PartitionName>,
    /// The error code of a partition that can not be read for the moment.
    failure: Option<i16>,
    schemas: Schemas,
}

/// `GET /topics/T/partitions/P/records`, as Redpanda has it.
pub(crate) fn without_state(
    call: &mut Call<'_>,
    name: &TopicName,
    index: PartitionIndex,
) -> Done<Response> {
    let bad = |why| Refusal::new(BAD_REQUEST, why);
    let asked = call.asked;
    let offset = asked.number("offset")?.map(|it| Offset(it.cast_signed()));
    let mut offset = offset.ok_or_else(|| bad("name the first record with ?offset=NUMBER"))?;
    let level = asked.parameter("isolation_level");
    let level = level.map_or(Some(Isolation::ReadCommitted), |it| isolation(&it));
    let reading = Reading {
        format: asked.accepted.first().copied().unwrap_or(Format::Binary),
        isolation: level
            .ok_or_else(|| bad("isolation_level must be read_committed or read_uncommitted"))?,
        min_bytes: 1,
        max_bytes: asked.number("max_bytes")?.unwrap_or(u64::MAX),
        deadline: deadline(asked.number("timeout")?, USUAL_WAIT),
    };
    check_partition(&call.topic(name, IfMissing::Fail)?, index)?;
    let latest = Instant::now() + LONGEST_WAIT;
    loop {
        let page = reading.fetch(call, &[((name.clone(), index), TopicId::ZERO, offset)])?;
        match page.next.first() {
            Some((_, Some(next))) => offset = *next,
            Some((_, None)) => {
                let ends = lists::offsets(call, name, index)?;
                let why = format!("offset {offset} is outside of the partition, which has {ends}");
                return Err(Refusal::new(REFUSED, why));
            }
            None => {}
        }
        // The caller could not get past markers and aborted records by itself: an empty answer names no offset.
        let skips = !page.next.is_empty() && Instant::now() < latest;
        if page.last.is_some() || (reading.is_over(call) && !skips) {
            let may_wait = Instant::now() < latest && !call.visit.has_gone();
            let is_empty = page.last.is_none() && page.failure.is_none();
            if is_empty && may_wait && reading.is_behind(call, (name, index), offset)? {
                std::thread::sleep(FOLLOWER_PAUSE);
                continue;
            }
            // An empty answer would say that the partition ends here.
            let Some(code) = page.failure else {
                return Ok(page.response(reading.format));
            };
            let refusal = Refusal::of_code(format!("read {name} [{}]", index.0), code, None);
            return Err(Refusal::new(RETRIABLE, refusal.message));
        }
    }
}

/// When a read with this `timeout` ends.
pub(crate) fn deadline(timeout_ms: Option<u64>, usual: Duration) -> Instant {
    Instant::now()
        + timeout_ms
            .map_or(usual, Duration::from_millis)
            .min(LONGEST_WAIT)
}

/// The level with Kafka's name.
pub(crate) fn isolation(name: &str) -> Option<Isolation> {
    match name {
        "read_committed" => Some(Isolation::ReadCommitted),
        "read_uncommitted" => Some(Isolation::ReadUncommitted),
        _ => None,
    }
}

impl Reading {
    pub(crate) fn is_over(&self, call: &Call<'_>) -> bool {
        Instant::now() >= self.deadline || call.visit.has_gone()
    }

    /// Whether the leader of a staged partition has records at `offset`, of which a follower may not have heard yet.
    fn is_behind(
        &self,
        call: &mut Call<'_>,
        (name, index): (&TopicName, PartitionIndex),
        offset: Offset,
    ) -> Done<bool> {
        let is_staged = call.rest.node.view().is_some_and(|view| {
            (view.image.topic_by_name(name.as_str())).is_some_and(|it| view.is_staged(it.id))
        });
        Ok(is_staged && offset < list_offset_as(call.client, name, index, LATEST, self.isolation)?)
    }

    /// How long one Fetch may wait now.
    pub(crate) fn wait(&self) -> Duration {
        (self.deadline.saturating_duration_since(Instant::now())).min(FETCH_WAIT)
    }

    /// Asks once. Earlier partitions come first. A record that can not be shown ends the page, and fails it if it is the first.
    pub(crate) fn fetch(
        &self,
        call: &mut Call<'_>,
        from: &[(PartitionName, TopicId, Offset)],
    ) -> Done<Page> {
        let answer = call.client.call(Target::Any, &self.request(from))?;
        let fetched = answer.partitions.values().flatten();
        let bytes: usize = fetched.map(|it| it.records.len()).sum();
        let _reservation = call.rest.node.reserve(bytes);
        let (mut page, mut has_failed) = (Page::default(), false);
        for (place, _, offset) in from {
            // A client above its quota gets no partitions.
            let left_out = Err(answer.error_code);
            let mut next = *offset;
            let taken = match *answer.partitions.get(place).unwrap_or(&left_out) {
                Ok(ref data) => page.take(self, call, (place, &mut next), data),
                Err(code) if code == ErrorCode::OffsetOutOfRange.code() => {
                    page.next.push((place.clone(), None));
                    continue;
                }
                Err(code) if code == 0 || ErrorClass::of(code) != ErrorClass::Final => {
                    has_failed = true;
                    if code != 0 {
                        page.failure = Some(code);
                    }
                    continue;
                }
                Err(code) => Err(Refusal::of_code(format!("read {}", place.0), code, None)),
            };
            if next != *offset {
                page.next.push((place.clone(), Some(next)));
            }
            match taken {
                Err(refusal) if page.last.is_none() => return Err(refusal),
                Err(_) => break,
                Ok(()) if page.is_full => break,
                Ok(()) => {}
            }
        }
        if has_failed && page.last.is_none() {
            std::thread::sleep(PAUSE.min(self.wait()));
        }
        Ok(page)
    }

    fn request(
        &self,
        from: &[(PartitionName, TopicId, Offset)],
    ) -> impl KafkaCall<Answer = FetchAnswer> {
        let max_bytes =
            i32::try_from(self.max_bytes).map_or(FETCH_BYTES, |it| it.clamp(1, FETCH_BYTES));
        let options = FetchOptions {
            isolation: self.isolation.into(),
            min_bytes: self.min_bytes.clamp(1, max_bytes),
            max_bytes,
            wait: self.wait(),
        };
        // The request names each topic once, where its first partition stands.
        let (mut ranks, mut positions) = (BTreeMap::new(), Vec::new());
        for (name, id, offset) in from {
            ranks.entry(&name.0).or_insert(positions.len());
            positions.push(FetchPosition {
                id: *id,
                ..FetchPosition::new(name.clone(), *offset, max_bytes)
            });
        }
        positions.sort_by_key(|it| ranks.get(&it.key.0).copied());
        calls::fetch(options, &positions)
    }
}

impl Page {
    pub(crate) fn response(mut self, format: Format) -> Response {
        match self.text.first_mut() {
            Some(comma) => *comma = b'[',
            None => self.text.push(b'['),
        }
        self.text.push(b']');
        self.text.shrink_to_fit();
        Response::new(200, format.media_type(), self.text)
    }

    /// Adds the records of one partition, and moves `next` behind all that it has added or skipped.
    fn take(
        &mut self,
        reading: &Reading,
        call: &mut Call<'_>,
        (place, next): (&PartitionName, &mut Offset),
        data: &FetchedRecords,
    ) -> Done<()> {
        let (name, first) = (format!("{} [{}]", place.0, place.1.0), *next);
        let unreadable = |why: BatchError| {
            Refusal::new(
                KAFKA,
                format!("cannot read {name} from offset {first}: {why}"),
            )
        };
        let (rest, mut aborted, mut scratch) =
            (call.rest, data.aborted.clone(), Decompressor::new());
        for batch in batches(&data.records) {
            let batch = batch.map_err(unreadable)?;
            let header = batch.header();
            if Aborted::covers(&mut aborted, header) || header.is_control() {
                *next = (*next).max(header.next_offset());
                continue;
            }
            let (_turn, mut large);
            let all = if let Ok(all) = records(&batch, &mut scratch, USUAL_BATCH) {
                all
            } else {
                (_turn, large) = (lock(&rest.large_batch), Decompressor::new());
                records(&batch, &mut large, LARGE_BATCH).map_err(unreadable)?
            };
            for record in all {
                let record = record.map_err(unreadable)?;
                if record.offset < *next {
                    continue;
                }
                let length = |it: Option<&[u8]>| it.map_or(0, <[u8]>::len) as u64;
                self.bytes += length(record.key) + length(record.value);
                self.is_full = self.last.is_some()
                    && (self.bytes > reading.max_bytes || self.text.len() >= MAX_PAGE_BYTES);
                if self.is_full {
                    return Ok(());
                }
                let start = self.text.len();
                (self.add(reading.format, call, place, &record))
                    .and_then(|()| call.unsent.grow(self.text.len()))
                    .inspect_err(|_| self.text.truncate(start))?;
                *next = record.offset.next();
                if self.last.as_ref() != Some(place) {
                    self.last = Some(place.clone());
                }
            }
            *next = (*next).max(header.next_offset());
        }
        Ok(())
    }

    fn add(
        &mut self,
        format: Format,
        call: &mut Call<'_>,
        (topic, index): &PartitionName,
        record: &RecordView<'_>,
    ) -> Done<()> {
        let (partition, offset) = (index.0, record.offset.0);
        // The name of a topic needs no escape.
        let start = format!(r#",{{"topic":"{topic}""#);
        self.text.extend_from_slice(start.as_bytes());
        for (part, data) in [(Part::Key, record.key), (Part::Value, record.value)] {
            let (name, out) = (part.name(), &mut self.text);
            out.extend_from_slice(format!(r#","{name}":"#).as_bytes());
            let text = match (data, format) {
                (None, _) => Ok("null".to_owned()),
                (Some(bytes), Format::Binary | Format::String) => {
                    Ok(format!("\"{}\"", BASE64.encode(bytes)))
                }
                (Some(bytes), Format::Json) => (RawJson::parse(bytes)
                    .map(|it| it.as_str().to_owned()))
                .map_err(|why| Refusal::new(KAFKA, format!("it is no JSON: {why}"))),
                (Some(_), Format::Schema(_)) => (self.schemas)
                    .decode(call.client, (topic, part), record, out)
                    .map(|()| String::new()),
            };
            let text = text.map_err(|Refusal { code, message }| {
                let (code, advice) = match code {
                    FORBIDDEN | RETRIABLE => (code, ""),
                    _ => (
                        KAFKA,
                        ". Read it in the format binary, or go on at the next offset",
                    ),
                };
                let what = format!("the {name} at offset {offset} of {topic} [{partition}]");
                Refusal::new(code, format!("cannot show {what}: {message}{advice}"))
            })?;
            out.extend_from_slice(text.as_bytes());
        }
        let end = format!(r#","partition":{partition},"offset":{offset}}}"#);
        self.text.extend_from_slice(end.as_bytes());
        Ok(())
    }
}
