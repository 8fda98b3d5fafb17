//! Copies the records that the dead letters of a share group stand for to a topic.
//!
//! A consumer group keeps the place in the topic of dead letters. It moves only after the copies are written, so a failure
//! may repeat some copies and loses none.
//!
//! A run that selects by key or time leaves that place alone, or it would pass over the other dead letters for good.
//!
//! Any producer can write what looks like a dead letter. So the group's state decides which originals are copied: only a
//! user with Read on a topic can give a group a start offset there, or move it.
//!
//! A copy has the present time. With that of its original, retention could delete it at once.
//!
//! It copies because a finished record cannot become available again: its state has merged with
//! that of its neighbours.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{
    Client, ClientError, ClientResult, Fetched, Isolation, NewRecord, Reader, WriteOptions, Writer,
    described, list_offset, parse_topic,
};
use chronik_client_core::calls::{EARLIEST, IfMissing, LATEST};
use chronik_model::batch::{
    Aborted, BatchError, Header, OwnedRecord, RecordView, batches, records,
};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicName};
use serde::Serialize;

use super::reset::commit;
use super::{Move, committed, shared};
use crate::configs::{self, ConfigResource};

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
    /// The topic for the copies.
    pub to: TopicName,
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
        /// Dead letters that are left for a later run, as the group has yet to finish the records up to one of theirs.
        pub later: u64,
    }
}

/// One run.
struct Run<'a> {
    redrive: &'a Redrive,
    client: &'a mut Client,
    /// The partitions in which the group has begun, each with its first unfinished offset.
    sources: BTreeMap<(TopicName, i32), Offset>,
    /// The first dead letter of this partition that is left for a later run.
    first_left: Option<Offset>,
    /// The batch of originals that was read last, with its place.
    last_read: Option<((TopicName, i32), Vec<OwnedRecord>)>,
    pending: Vec<OwnedRecord>,
    pending_bytes: usize,
    counts: BTreeMap<(TopicName, i32), Redriven>,
}

impl Redrive {
    /// The consumer group that keeps the place.
    #[must_use]
    pub fn progress_group(&self) -> String {
        format!("{}.redrive", self.group)
    }

    /// Whether it takes only some of the dead letters, and so does not store its place.
    const fn is_selective(&self) -> bool {
        self.key.is_some() || self.since_ms.is_some()
    }

    /// How long the copies wait before the group gets them. `None` if they do not, or that is not known.
    pub fn delay_ms(&self, client: &mut Client) -> Option<i64> {
        let resource = ConfigResource::Group(self.group.clone());
        let entries = configs::entries(client, &resource, &[DELAY_KEY.to_owned()]).ok()?;
        let delay_ms: i64 = entries.first()?.value.as_deref()?.parse().ok()?;
        (delay_ms > 0 && shared::has_started(client, &self.group, &self.to).ok()?)
            .then_some(delay_ms)
    }

    /// Takes the dead letters that are there at the start.
    ///
    /// # Errors
    /// Those of [`Client::call`] and [`Writer::send_next`]; [`ClientError::Usage`] without a topic of dead letters;
    /// [`ClientError::Refused`] if neither a share group nor a dead letter has the name of the group.
    pub fn run(&self, client: &mut Client) -> ClientResult<Vec<Redriven>> {
        let from = self
            .from
            .clone()
            .map_or_else(|| self.configured(client), Ok)?;
        if from == self.to {
            return Err(ClientError::Usage(format!(
                "{from} has the dead letters: name another topic with --to"
            )));
        }
        client.topic(&self.to, IfMissing::Fail)?;
        // Dead letters outlive their group.
        let survey = Self {
            from_beginning: true,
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
        let done = match self.from_beginning {
            true => Vec::new(),
            false => committed(client, &self.progress_group())?,
        };
        let mut parts = Vec::new();
        for partition in client.topic(from, IfMissing::Fail)?.partitions {
            let index = partition.index;
            let start = list_offset(client, from, index, EARLIEST)?;
            let end = list_offset(client, from, index, LATEST)?;
            let done = done
                .iter()
                .find(|it| it.topic == *from && it.partition == index.0);
            // A place beyond the end is one in an earlier topic of this name.
            let done = done.filter(|it| it.offset <= end.0);
            parts.push((
                index,
                done.map_or(start, |it| start.max(Offset(it.offset))),
                end,
            ));
        }
        let sources = shared::starts(client, &self.group)?.into_iter();
        let sources = sources.filter_map(|(it, (_, stored))| {
            let first = stored.first_unfinished.filter(|_| it.offset >= 0)?;
            Some(((it.topic, it.partition), Offset(first)))
        });
        let mut run = Run {
            redrive: self,
            sources: sources.into_btree(),
            first_left: None,
            client,
            last_read: None,
            pending: Vec::new(),
            pending_bytes: 0,
            counts: BTreeMap::new(),
        };
        for (index, start, end) in parts {
            run.take_partition((from, index), start, end)?;
        }
        Ok(run.counts.into_values().collect())
    }

    fn configured(&self, client: &mut Client) -> ClientResult<TopicName> {
        let resource = ConfigResource::Group(self.group.clone());
        let entries = configs::entries(client, &resource, &[])?.into_iter();
        let mut values = entries
            .filter(|it| it.key == TOPIC_KEY)
            .filter_map(|it| it.value);
        values.find_map(|it| parse_topic(&it).ok()).ok_or_else(|| {
            let group = &self.group;
            ClientError::Usage(format!(
                "group {group} has no {TOPIC_KEY}: name the topic of its dead letters with --from"
            ))
        })
    }
}

impl Run<'_> {
    fn take_partition(
        &mut self,
        (topic, index): (&TopicName, PartitionIndex),
        mut next: Offset,
        end: Offset,
    ) -> ClientResult<()> {
        self.first_left = None;
        while next < end {
            let Some((letters, behind)) = read(self.client, (topic, index), next)? else {
                let what = format!("read {topic} [{}] from offset {next}", index.0);
                return Err(
                    ClientError::cannot(what, "it is gone").advising(". Run the command again")
                );
            };
            for letter in letters.iter().map(OwnedRecord::view) {
                if (next..end).contains(&letter.offset) {
                    self.take(&letter)?;
                }
            }
            next = behind.min(end);
            if self.redrive.execute {
                self.write()?;
            }
            if self.redrive.execute && !self.redrive.is_selective() {
                let place = Move {
                    topic: topic.to_string(),
                    partition: index.0,
                    new: self.first_left.unwrap_or(next).0,
                    ..Move::default()
                };
                commit(&self.redrive.progress_group(), &[place], self.client)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, letter: &RecordView<'_>) -> ClientResult<()> {
        let Some((source, offset)) = origin(letter, &self.redrive.group) else {
            return Ok(());
        };
        let (key, since_ms) = (self.redrive.key.as_deref(), self.redrive.since_ms);
        let has_other_key = |record: &RecordView<'_>| key.is_some() && record.key != key;
        let has_copy =
            letter.key.is_some() || letter.value.is_some() || own_headers(letter).next().is_some();
        if since_ms.is_some_and(|ms| letter.timestamp < ms) || (has_copy && has_other_key(letter)) {
            return Ok(());
        }
        // A copy in its own topic gets no new reader.
        let is_given =
            source.0 == self.redrive.to || self.sources.get(&source).is_some_and(|it| offset < *it);
        let timestamp_ms = header(letter, "timestamp").and_then(|it| it.parse::<i64>().ok());
        // A topic that was created again has other records at the same offsets. Its id does not tell: a restore changes it.
        let original = self.original(&source, offset)?.filter(|it| {
            let it = it.view();
            timestamp_ms.is_none_or(|ms| ms == it.timestamp)
                && (!has_copy || (is_given && (it.key, it.value) == (letter.key, letter.value)))
        });
        // A record that is missing may have had the key, so it is counted.
        if (original.as_ref()).is_some_and(|it| has_other_key(&it.view())) {
            return Ok(());
        }
        let counts = self
            .counts
            .entry(source)
            .or_insert_with_key(|(topic, partition)| Redriven {
                topic: topic.to_string(),
                partition: *partition,
                ..Redriven::default()
            });
        // The stored place can not pass over one dead letter, so those behind it wait too.
        let is_behind = self.first_left.is_some() && !self.redrive.is_selective();
        if is_behind || (original.is_some() && !is_given) {
            counts.later += 1;
            self.first_left.get_or_insert(letter.offset);
            return Ok(());
        }
        let record = match original {
            Some(original) => {
                counts.originals += 1;
                original
            }
            None if has_copy => {
                counts.copies += 1;
                OwnedRecord::from(letter)
            }
            None => {
                counts.missing += 1;
                return Ok(());
            }
        };
        if self.redrive.execute {
            self.pending_bytes += record.size_bytes();
            self.pending.push(record);
        }
        if self.pending_bytes >= PENDING_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn original(
        &mut self,
        source: &(TopicName, i32),
        offset: Offset,
    ) -> ClientResult<Option<OwnedRecord>> {
        let find = |last_read: &Option<(_, Vec<OwnedRecord>)>| {
            let (_, records) = last_read.as_ref().filter(|(place, _)| place == source)?;
            let at = records
                .binary_search_by_key(&offset, |it| it.view().offset)
                .ok()?;
            records.get(at).cloned()
        };
        let known = find(&self.last_read);
        if known.is_some() || !self.sources.contains_key(source) {
            return Ok(known);
        }
        let read = read(self.client, (&source.0, PartitionIndex(source.1)), offset)?;
        self.last_read = read.map(|(records, _)| (source.clone(), records));
        Ok(find(&self.last_read))
    }

    fn write(&mut self) -> ClientResult<()> {
        let mut writer = Writer::new(self.client, &self.redrive.to, WriteOptions::default())?;
        self.pending_bytes = 0;
        for record in self.pending.drain(..) {
            let record = record.view();
            writer.add(&NewRecord {
                key: record.key,
                value: record.value,
                headers: &Vec::from_iter(own_headers(&record)),
                ..NewRecord::default()
            })?;
        }
        while writer.send_next()?.is_some() {}
        Ok(())
    }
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
fn origin(letter: &RecordView<'_>, group: &str) -> Option<((TopicName, i32), Offset)> {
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
