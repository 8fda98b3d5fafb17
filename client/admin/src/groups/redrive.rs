//! Copies the records that the dead letters of a share group stand for, each to its own topic or all to one.
//!
//! A consumer group keeps which dead letters are [`Taken`]. That is stored only after the copies are written, so a failure
//! may repeat some copies and loses none.
//!
//! Any producer can write what looks like a dead letter. So the group's state decides which originals are copied: only a
//! user with Read on a topic can give a group a start offset there, or move it.
//!
//! A copy has the present time. With that of its original, retention could delete it at once.
//!
//! It copies because a finished record cannot become available again: its state has merged with
//! that of its neighbours.

mod letters;
mod taken;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chronik_client::{
    Client, ClientError, ClientResult, Fetched, Isolation, NewRecord, Reader, WriteOptions, Writer,
    described, list_offset, parse_offset, parse_partition, parse_topic,
};
use chronik_client_core::calls::{CommittedOffset, EARLIEST, IfMissing, LATEST};
use chronik_model::batch::{
    Aborted, BatchError, Header, OwnedRecord, RecordView, batches, records,
};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicName};
use serde::Serialize;

use self::taken::Taken;
use super::reset::commit_offsets;
use super::{shared, stored_offsets};
use crate::configs::{self, ConfigResource};
pub use letters::{DeadLetter, DeadLetters, dead_letters};

const DELAY_KEY: &str = "chronik.share.delay.ms";
const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
/// The headers of a dead letter begin with this.
const HEADER_PREFIX: &[u8] = b"__dlq.errors.";
/// Copies are written once so many bytes of them wait.
const PENDING_BYTES: usize = 1 << 20;

/// What is copied where.
#[derive(Debug, Clone)]
pub struct Redrive {
    /// The share group.
    pub group: String,
    /// The topic with its dead letters; without it the one that the group's settings name.
    pub from: Option<TopicName>,
    /// The topic for the copies; without it each goes back to its own.
    pub to: Option<TopicName>,
    /// Takes only the records of this topic.
    pub topic: Option<TopicName>,
    /// Takes only the dead letter at this place.
    pub dead_letter: Option<(PartitionIndex, Offset)>,
    /// Also takes the dead letters that an earlier run has taken.
    pub from_beginning: bool,
    /// Takes only the records with this key.
    pub key: Option<Vec<u8>>,
    /// Takes only the dead letters that were written from this time on, in milliseconds since 1970.
    pub since_ms: Option<i64>,
    /// Otherwise it only counts.
    pub execute: bool,
}

described! {
    /// What became of the dead letters from one partition.
    #[derive(Debug, Default, Serialize)]
    pub struct Redriven {
        /// The topic that the group has read.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Records that are copied from there.
        pub originals: u64,
        /// Records that are gone from there, of which the dead letter has a copy.
        pub copies: u64,
        /// Records that are gone, and are not in the dead letter either.
        pub missing: u64,
        /// Dead letters that are left for a later run, such as those of which only a copy is there, if no target is named.
        pub later: u64,
    }
}

/// A topic with a partition.
type Source = (TopicName, i32);

/// One run.
struct Run<'a> {
    redrive: &'a Redrive,
    client: &'a mut Client,
    originals: Originals,
    /// By their target, each with its partition if it keeps that.
    pending: BTreeMap<TopicName, Vec<(Option<PartitionIndex>, OwnedRecord)>>,
    pending_bytes: usize,
    counts: BTreeMap<Source, Redriven>,
}

/// Reads the records that dead letters name.
struct Originals {
    /// The partitions in which the group has begun, each with its first unfinished offset.
    sources: BTreeMap<Source, Offset>,
    /// The batch that was read last, with its place.
    last_read: Option<(Source, Vec<OwnedRecord>)>,
}

impl Redrive {
    /// Reads the place of one dead letter, as in `0:17`.
    ///
    /// # Errors
    /// What is expected instead.
    pub fn parse_dead_letter(text: &str) -> Result<(PartitionIndex, Offset), String> {
        let parts = text.split_once(':');
        let (index, offset) = parts.ok_or("write PARTITION:OFFSET, as in 0:17")?;
        Ok((parse_partition(index)?, parse_offset(offset)?))
    }

    /// Whether it stores what it has taken. A key or a time may select too many scattered dead letters for that.
    const fn remembers(&self) -> bool {
        self.key.is_none() && self.since_ms.is_none()
    }

    /// How long the copies wait before the group gets them. `None` if they do not, or that is not known.
    pub fn delay_ms(&self, client: &mut Client) -> Option<i64> {
        let resource = ConfigResource::Group(self.group.clone());
        let entries = configs::entries(client, &resource, &[DELAY_KEY.to_owned()]).ok()?;
        let delay_ms: i64 = entries.first()?.value.as_deref()?.parse().ok()?;
        let reads = |to| shared::has_started(client, &self.group, to).unwrap_or(false);
        (delay_ms > 0 && self.to.as_ref().is_none_or(reads)).then_some(delay_ms)
    }

    /// Takes the dead letters that are there at the start.
    ///
    /// # Errors
    /// Those of [`Client::call`] and [`Writer::send_next`]; [`ClientError::Usage`] without a topic of dead letters;
    /// [`ClientError::Refused`] if neither a share group nor a dead letter has the name of the group.
    pub fn run(&self, client: &mut Client) -> ClientResult<Vec<Redriven>> {
        let from = (self.from.clone()).map_or_else(|| letters_topic(client, &self.group), Ok)?;
        if self.to.as_ref() == Some(&from) {
            return Err(ClientError::Usage(format!(
                "{from} has the dead letters. Name another topic with --to"
            )));
        }
        for name in self.to.iter().chain(&self.topic) {
            client.topic(name, IfMissing::Fail)?;
        }
        // Dead letters outlive their group.
        let survey = Self {
            from_beginning: true,
            topic: None,
            dead_letter: None,
            key: None,
            since_ms: None,
            execute: false,
            ..self.clone()
        };
        if shared::ask(client, &self.group)?.is_none() && survey.take(client, &from)?.is_empty() {
            let what = format!("redrive group {}", self.group);
            let why = format!("No share group has this name, and no dead letter in {from}");
            let code = ErrorCode::GroupIdNotFound.code();
            return Err(ClientError::refused(what, code, Some(&why)));
        }
        self.take(client, &from)
    }

    fn take(&self, client: &mut Client, from: &TopicName) -> ClientResult<Vec<Redriven>> {
        let stored = match self.from_beginning && !(self.execute && self.remembers()) {
            true => Vec::new(),
            false => stored_offsets(client, &progress_group(&self.group))?,
        };
        let parts = parts(client, from, &stored)?;
        let mut run = Run {
            redrive: self,
            originals: Originals::of(client, &self.group)?,
            client,
            pending: BTreeMap::new(),
            pending_bytes: 0,
            counts: BTreeMap::new(),
        };
        for (index, mut offsets, taken) in parts {
            if !self.from_beginning {
                offsets.start = taken.first_left();
            }
            match self.dead_letter {
                Some((only, at)) if only == index && offsets.contains(&at) => {
                    offsets = at..at.next()
                }
                Some(_) => continue,
                None => {}
            }
            run.take_partition((from, index), offsets, taken)?;
        }
        Ok(run.counts.into_values().collect())
    }
}

impl Run<'_> {
    fn take_partition(
        &mut self,
        (topic, index): (&TopicName, PartitionIndex),
        offsets: Range<Offset>,
        mut taken: Taken,
    ) -> ClientResult<()> {
        let redrive = self.redrive;
        // From `since` on, no dead letter of the group is left.
        let (mut next, mut since) = (offsets.start, offsets.start);
        while next < offsets.end {
            let (letters, behind) = read_letters(self.client, (topic, index), next..offsets.end)?;
            for letter in letters.iter().map(OwnedRecord::view) {
                let Some(origin) = origin(&letter, &redrive.group) else {
                    continue;
                };
                let is_done = !redrive.from_beginning && taken.contains(letter.offset);
                let has_room = taken.has_room_for(since);
                if !is_done && !self.take(&letter, origin, has_room)? {
                    since = letter.offset.next();
                } else if redrive.remembers() {
                    taken.add(since..letter.offset.next());
                }
            }
            next = behind;
            if redrive.execute {
                self.write()?;
            }
            if redrive.execute && redrive.remembers() {
                if taken.reaches(since) {
                    taken.add(since..next);
                }
                let place = CommittedOffset {
                    topic: topic.to_string(),
                    partition: index.0,
                    offset: taken.first_left().0,
                    metadata: taken.metadata(),
                };
                commit_offsets(&progress_group(&redrive.group), &[place], self.client)?;
            }
        }
        Ok(())
    }

    /// `false` if the dead letter is left. Without `has_room`, nobody could remember that it was taken.
    fn take(
        &mut self,
        letter: &RecordView<'_>,
        (source, offset): (Source, Offset),
        has_room: bool,
    ) -> ClientResult<bool> {
        let (redrive, has_copy) = (self.redrive, has_copy(letter));
        let key = redrive.key.as_deref();
        let has_other_key = |record: &RecordView<'_>| key.is_some() && record.key != key;
        if redrive.topic.as_ref().is_some_and(|it| *it != source.0)
            || redrive.since_ms.is_some_and(|ms| letter.timestamp < ms)
            || (has_copy && has_other_key(letter))
        {
            return Ok(false);
        }
        let to = redrive.to.as_ref().unwrap_or(&source.0).clone();
        let own_partition = (to == source.0).then_some(PartitionIndex(source.1));
        // A copy in its own topic gets no new reader.
        let is_given = own_partition.is_some() || self.originals.is_finished(&source, offset);
        let original = self
            .originals
            .find(self.client, letter, (&source, offset))?;
        let original = original.filter(|_| is_given || !has_copy);
        // A record that is missing may have had the key, so it is counted.
        if (original.as_ref()).is_some_and(|it| has_other_key(&it.view())) {
            return Ok(false);
        }
        let counts = self
            .counts
            .entry(source)
            .or_insert_with_key(|(topic, partition)| Redriven {
                topic: topic.to_string(),
                partition: *partition,
                ..Redriven::default()
            });
        let may_wait = match original {
            Some(_) => !is_given,
            // Whoever imitates a dead letter must not choose both a record and its topic.
            None => has_copy && redrive.to.is_none(),
        };
        if may_wait || (redrive.remembers() && !has_room) {
            counts.later += 1;
            return Ok(false);
        }
        let (partition, record) = match original {
            Some(original) => {
                counts.originals += 1;
                (own_partition, original)
            }
            None if has_copy => {
                counts.copies += 1;
                (None, OwnedRecord::from(letter))
            }
            None => {
                counts.missing += 1;
                return Ok(true);
            }
        };
        if redrive.execute {
            self.pending_bytes += record.size_bytes();
            self.pending
                .entry(to)
                .or_default()
                .push((partition, record));
        }
        if self.pending_bytes >= PENDING_BYTES {
            self.write()?;
        }
        Ok(true)
    }

    fn write(&mut self) -> ClientResult<()> {
        self.pending_bytes = 0;
        for (to, records) in std::mem::take(&mut self.pending) {
            let mut writer = Writer::new(self.client, &to, WriteOptions::default())?;
            for (partition, record) in &records {
                let record = record.view();
                writer.add(&NewRecord {
                    key: record.key,
                    value: record.value,
                    headers: &Vec::from_iter(own_headers(&record)),
                    timestamp_ms: None,
                    partition: *partition,
                })?;
            }
            while writer.send_next()?.is_some() {}
        }
        Ok(())
    }
}

impl Originals {
    fn of(client: &mut Client, group: &str) -> ClientResult<Self> {
        let sources = shared::starts(client, group)?.into_iter();
        let sources = sources.filter_map(|(it, (_, stored))| {
            let first = stored.first_unfinished.filter(|_| it.offset >= 0)?;
            Some(((it.topic, it.partition), Offset(first)))
        });
        Ok(Self {
            sources: sources.into_btree(),
            last_read: None,
        })
    }

    /// Whether the group has finished all records up to this one.
    fn is_finished(&self, source: &Source, offset: Offset) -> bool {
        self.sources.get(source).is_some_and(|it| offset < *it)
    }

    /// The record that a dead letter stands for, if it is still there.
    fn find(
        &mut self,
        client: &mut Client,
        letter: &RecordView<'_>,
        (source, offset): (&Source, Offset),
    ) -> ClientResult<Option<OwnedRecord>> {
        if self.known(source, offset).is_none() && self.sources.contains_key(source) {
            let read = read(client, (&source.0, PartitionIndex(source.1)), offset)?;
            self.last_read = read.map(|(records, _)| (source.clone(), records));
        }
        let timestamp_ms = header(letter, "timestamp").and_then(|it| it.parse::<i64>().ok());
        // A topic that was created again has other records at the same offsets. Its id does not tell: a restore changes it.
        let found = self.known(source, offset).filter(|it| {
            let it = it.view();
            timestamp_ms.is_none_or(|ms| ms == it.timestamp)
                && (!has_copy(letter) || (it.key, it.value) == (letter.key, letter.value))
        });
        Ok(found.cloned())
    }

    fn known(&self, source: &Source, offset: Offset) -> Option<&OwnedRecord> {
        let (_, records) = self.last_read.as_ref().filter(|it| it.0 == *source)?;
        let at = records.binary_search_by_key(&offset, |it| it.view().offset);
        records.get(at.ok()?)
    }
}

/// The consumer group that keeps what was taken.
fn progress_group(group: &str) -> String {
    format!("{group}.redrive")
}

/// The topic that the settings of a group name for its dead letters.
fn letters_topic(client: &mut Client, group: &str) -> ClientResult<TopicName> {
    let resource = ConfigResource::Group(group.to_owned());
    let entries = configs::entries(client, &resource, &[])?.into_iter();
    let mut values = entries
        .filter(|it| it.key == TOPIC_KEY)
        .filter_map(|it| it.value);
    values.find_map(|it| parse_topic(&it).ok()).ok_or_else(|| {
        ClientError::Usage(format!(
            "group {group} has no {TOPIC_KEY}. Name the topic of its dead letters with --from"
        ))
    })
}

/// Each partition of dead letters, with its offsets and those that are taken.
fn parts(
    client: &mut Client,
    topic: &TopicName,
    stored: &[CommittedOffset],
) -> ClientResult<Vec<(PartitionIndex, Range<Offset>, Taken)>> {
    let mut parts = Vec::new();
    for partition in client.topic(topic, IfMissing::Fail)?.partitions {
        let index = partition.index;
        let start = list_offset(client, topic, index, EARLIEST)?;
        let log = start..list_offset(client, topic, index, LATEST)?;
        let is_own = |it: &&CommittedOffset| it.topic == topic.as_str() && it.partition == index.0;
        let taken = Taken::new(stored.iter().find(is_own), &log);
        parts.push((index, log, taken));
    }
    Ok(parts)
}

/// The first records of these offsets, and the offset behind them.
fn read_letters(
    client: &mut Client,
    (topic, index): (&TopicName, PartitionIndex),
    offsets: Range<Offset>,
) -> ClientResult<(Vec<OwnedRecord>, Offset)> {
    let Some((mut letters, behind)) = read(client, (topic, index), offsets.start)? else {
        let what = format!("read {topic} [{}] from offset {}", index.0, offsets.start);
        return Err(ClientError::cannot(what, "it is gone").advising(". Run the command again"));
    };
    letters.retain(|it| offsets.contains(&it.view().offset));
    Ok((letters, behind.min(offsets.end)))
}

/// Whether a dead letter has the key, value and headers of its record.
fn has_copy(letter: &RecordView<'_>) -> bool {
    letter.key.is_some() || letter.value.is_some() || own_headers(letter).next().is_some()
}

/// The headers of a record, without those that the broker gives a dead letter.
fn own_headers<'a>(record: &RecordView<'a>) -> impl Iterator<Item = Header<'a>> + use<'a> {
    (record.headers).filter(|it| !it.key.starts_with(HEADER_PREFIX))
}

/// The text of a dead letter's header, by its name without the prefix.
fn header<'a>(letter: &RecordView<'a>, name: &str) -> Option<&'a str> {
    let mut headers = letter.headers;
    let found = headers.find(|it| it.key.strip_prefix(HEADER_PREFIX) == Some(name.as_bytes()));
    str::from_utf8(found?.value?).ok()
}

/// The topic, partition and offset that a dead letter of this group names.
fn origin(letter: &RecordView<'_>, group: &str) -> Option<(Source, Offset)> {
    let header = |name| header(letter, name);
    header("group").filter(|it| *it == group)?;
    let topic = TopicName::new(header("topic")?).ok()?;
    let offset = header("offset")?.parse().ok().filter(|it| *it >= 0)?;
    Some(((topic, header("partition")?.parse().ok()?), Offset(offset)))
}

fn read(
    client: &mut Client,
    partition: (&TopicName, PartitionIndex),
    offset: Offset,
) -> ClientResult<Option<(Vec<OwnedRecord>, Offset)>> {
    read_as(client, partition, offset, Isolation::ReadUncommitted)
}

/// The records from the batch with an offset on, about [`PENDING_BYTES`] of them, and the offset behind them. `None` if the
/// partition has nothing there.
pub(super) fn read_as(
    client: &mut Client,
    (topic, index): (&TopicName, PartitionIndex),
    offset: Offset,
    isolation: Isolation,
) -> ClientResult<Option<(Vec<OwnedRecord>, Offset)>> {
    let reader = Reader {
        isolation,
        max_bytes: 64 << 10,
        wait: Duration::from_millis(500),
    };
    let what = &format!("read {topic} [{}] from offset {offset}", index.0);
    let (bytes, aborted) =
        client.ask_leader(topic, index, ClientError::is_nobody, |client, leader| {
            let again = ErrorCode::ThrottlingQuotaExceeded.code();
            match reader.read(client, leader, topic, (index, offset))? {
                // A client above its quota gets nothing, and so does one whose records come from a bucket.
                Some(Fetched::Batches {
                    bytes, stable_end, ..
                }) if bytes.is_empty() && offset < stable_end => {
                    Err(ClientError::refused(what, again, None))
                }
                None => Err(ClientError::refused(what, again, None)),
                Some(Fetched::Batches { bytes, aborted, .. }) => Ok((bytes, aborted)),
                Some(Fetched::OutOfRange) => Ok((bytes::Bytes::new(), Vec::new())),
                Some(Fetched::Refused(code)) => Err(ClientError::refused(what, code, None)),
            }
        })?;
    unpack(&bytes, aborted).map_err(|error| ClientError::cannot(what, error))
}

fn unpack(
    bytes: &[u8],
    mut aborted: Vec<Aborted>,
) -> Result<Option<(Vec<OwnedRecord>, Offset)>, BatchError> {
    let (mut all, mut behind, mut size_bytes) = (Vec::new(), None, 0);
    let mut scratch = Decompressor::new();
    for batch in batches(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        behind = Some(batch.header().next_offset());
        if Aborted::covers(&mut aborted, batch.header()) || batch.header().is_control() {
            continue;
        }
        for record in records(&batch, &mut scratch, DecompressLimits::of_topic(0))? {
            let record = OwnedRecord::from(&record?);
            size_bytes += record.size_bytes();
            all.push(record);
        }
        if size_bytes >= PENDING_BYTES {
            break;
        }
    }
    Ok(behind.map(|behind| (all, behind)))
}
