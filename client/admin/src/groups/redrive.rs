//! Copies the records that a share group has given up, or that its dead letters stand for, each to its own topic or all to one.
//!
//! A consumer group keeps which dead letters are [`Taken`]. That is stored only after the copies are written, so a failure
//! may repeat some copies and loses none.
//!
//! Any producer can write what looks like a dead letter. So the group's state decides which originals are copied: only a
//! user with Read on a topic can give a group a start offset there, or move it.
//!
//! It copies because a finished record cannot become available again: its state has merged with
//! that of its neighbours.

mod given_up;
mod letters;
mod taken;
mod taken_offsets;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chronik_client::{
    Client, ClientError, ClientResult, Isolation, KnownOffsets, LogMark, described,
    offsets_at_once, parse_offset, parse_partition, parse_topic,
};
use chronik_client_core::calls::{CommittedOffset, EARLIEST, IfMissing, LATEST};
use chronik_model::batch::{Header, OwnedRecord, RecordView};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicName};
use serde::Serialize;

use self::taken::Taken;
use self::taken_offsets::TakenOffsets;
use super::reads::Reads;
use super::{Committed, Copier, CopyOutcome, RecordCopy, Stored, TopicSelection, shared};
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
    /// Also takes the spans in which given-up records are mixed with finished ones.
    pub with_finished: bool,
    /// Otherwise it only counts.
    pub execute: bool,
}

described! {
    /// What became of the given-up records and the dead letters from one partition.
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
        /// Records that the target does not take. They are left too.
        pub refused: u64,
        /// Offsets that are left because the group no longer knows which of them it has given up.
        pub mixed: u64,
        /// Why the last record was refused. It is not in the JSON.
        #[serde(skip)]
        pub refusal: Option<String>,
    }
}

/// A topic with a partition.
type Source = (TopicName, i32);

/// One run.
struct Run<'a> {
    redrive: &'a Redrive,
    client: &'a mut Client,
    originals: Originals,
    pending: BTreeMap<Source, Vec<Pending>>,
    pending_bytes: usize,
    /// The number of the piece that is being taken. A piece is what one read has brought.
    piece: usize,
    /// By piece, the offsets of those that have left `pending` without a copy.
    unwritten: BTreeMap<usize, Vec<Offset>>,
    /// It ends the run, once the progress is stored.
    failure: Option<ClientError>,
    counts: BTreeMap<Source, Redriven>,
}

/// A record that is not copied yet.
struct Pending {
    piece: usize,
    /// Of its dead letter, or else its own.
    offset: Offset,
    is_original: bool,
    copy: RecordCopy,
}

/// A partition of dead letters.
struct Part {
    index: PartitionIndex,
    /// The offsets that are not read yet.
    left: Range<Offset>,
    taken: Taken,
    /// From here on, no dead letter of the group is left.
    since: Offset,
}

/// Reads the records that dead letters name.
struct Originals {
    /// The partitions in which the group has begun, each with its first unfinished offset.
    sources: BTreeMap<Source, Offset>,
    /// Of each topic that was asked for, whether the cluster says that it has none of this name.
    lacking: BTreeMap<TopicName, bool>,
    /// The batch that was read last, with its place.
    last_read: Option<(Source, Vec<OwnedRecord>)>,
    reads: Reads,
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

    /// How long the copies wait before the group gets them. `None` if they do not, or that is not known.
    pub fn delay_ms(&self, client: &mut Client) -> Option<i64> {
        let resource = ConfigResource::Group(self.group.clone());
        let entries = configs::entries(client, &resource, &[DELAY_KEY.to_owned()]).ok()?;
        let delay_ms: i64 = entries.first()?.value.as_deref()?.parse().ok()?;
        let reads = |to| shared::has_started(client, &self.group, to).unwrap_or(false);
        (delay_ms > 0 && self.to.as_ref().is_none_or(reads)).then_some(delay_ms)
    }

    /// Takes the given-up records and the dead letters that are there at the start.
    ///
    /// # Errors
    /// Those of [`Client::call`] and [`Copier::copy`]; [`ClientError::Usage`] if the group has neither of the two;
    /// [`ClientError::Refused`] if neither a share group nor a dead letter has the name of the group.
    pub fn run(&self, client: &mut Client) -> ClientResult<Vec<Redriven>> {
        let mut given_up = shared::starts(client, &self.group)?;
        let (originals, has_starts) = (Originals::at(&given_up), !given_up.is_empty());
        let takes_given_up = self.from.is_none() && self.dead_letter.is_none();
        given_up.retain(|(_, (_, stored))| takes_given_up && stored.kept.is_some());
        let from = match (self.from.clone()).map_or_else(|| letters_topic(client, &self.group), Ok)
        {
            Err(ClientError::Usage(_)) if !given_up.is_empty() => None,
            from => Some(from?),
        };
        let read = BTreeSet::from_iter(originals.sources.keys().map(|it| &it.0).chain(&from));
        client.learn_topics(read.iter().copied().chain(&self.to).chain(&self.topic))?;
        for name in self.to.iter().chain(&self.topic) {
            client.topic(name, IfMissing::Fail)?;
        }
        for name in read {
            if !client.lacks_topic(name)?
                && let Ok(topic) = client.topic(name, IfMissing::Fail)
            {
                client.keep_to(&topic);
            }
        }
        if let Some(from) = &from {
            self.check_letters(client, from, has_starts)?;
        }
        let mut run = Run::new(self, client, originals);
        run.take_all_given_up(given_up)?;
        if let Some(from) = &from {
            run.take_letters(from)?;
        }
        Ok(run.counts.into_values().collect())
    }

    /// A group that `has_starts` in some partitions exists.
    fn check_letters(
        &self,
        client: &mut Client,
        from: &TopicName,
        has_starts: bool,
    ) -> ClientResult<()> {
        if self.to.as_ref() == Some(from) {
            return Err(ClientError::Usage(format!(
                "{from} has the dead letters. Name another topic with --to"
            )));
        }
        if has_starts || shared::ask(client, &self.group)?.is_some() {
            return Ok(());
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
        let mut run = Run::new(&survey, client, Originals::at(&[]));
        run.take_letters(from)?;
        if run.counts.is_empty() {
            let what = format!("redrive group {}", self.group);
            let why = format!("No share group has this name, and no dead letter in {from}");
            let code = ErrorCode::GroupIdNotFound.code();
            return Err(ClientError::refused(what, code, Some(&why)));
        }
        Ok(())
    }
}

impl<'a> Run<'a> {
    const fn new(redrive: &'a Redrive, client: &'a mut Client, originals: Originals) -> Self {
        Self {
            redrive,
            originals,
            client,
            pending: BTreeMap::new(),
            pending_bytes: 0,
            piece: 0,
            unwritten: BTreeMap::new(),
            failure: None,
            counts: BTreeMap::new(),
        }
    }

    fn take_letters(&mut self, from: &TopicName) -> ClientResult<()> {
        let redrive = self.redrive;
        let progress = TakenOffsets::of(self.client, &redrive.group, from)?;
        let stored = match redrive.from_beginning && !redrive.execute {
            true => Vec::new(),
            false => progress.stored(self.client)?,
        };
        let mut wanted = Vec::new();
        for (index, mut offsets, taken) in parts(self.client, from, &stored)? {
            if !redrive.from_beginning {
                offsets.start = taken.first_left();
            }
            match redrive.dead_letter {
                Some((only, at)) if only == index && offsets.contains(&at) => {
                    offsets = at..at.next();
                }
                Some(_) => continue,
                None => {}
            }
            wanted.extend((!offsets.is_empty()).then_some(Part {
                index,
                since: offsets.start,
                left: offsets,
                taken,
            }));
        }
        let planned = wanted
            .iter()
            .map(|it| ((from.clone(), it.index), it.left.clone()));
        let mut reads = Reads::new(Isolation::ReadUncommitted, planned);
        while !wanted.is_empty() {
            let (mut pieces, mut bytes, mut failure) = (Vec::new(), 0, None);
            for part in &mut wanted {
                let place = (from, part.index);
                match read_letters(self.client, &mut reads, place, part.left.clone()) {
                    Ok((letters, behind)) => {
                        bytes += letters.iter().map(OwnedRecord::size_bytes).sum::<usize>();
                        part.left.start = behind;
                        pieces.push(letters);
                    }
                    Err(error) => failure = Some(error),
                }
                // Partitions are taken in their order.
                if failure.is_some() || !part.left.is_empty() || bytes >= PENDING_BYTES {
                    break;
                }
            }
            self.take_pieces(&progress, &mut wanted[..pieces.len()], &pieces)?;
            failure.map_or(Ok(()), Err)?;
            wanted.retain(|it| !it.left.is_empty());
        }
        Ok(())
    }

    /// Takes the dead letters that were read last of each part: first all copies are written, then the progress is stored.
    fn take_pieces(
        &mut self,
        progress: &TakenOffsets,
        parts: &mut [Part],
        pieces: &[Vec<OwnedRecord>],
    ) -> ClientResult<()> {
        let redrive = self.redrive;
        let open = parts.iter().zip(pieces).flat_map(|(part, letters)| {
            let all = letters.iter().map(OwnedRecord::view);
            all.filter(move |it| redrive.from_beginning || !part.taken.contains(it.offset))
        });
        let origins = open.filter_map(|it| origin(&it, &redrive.group));
        let is_wanted = |it: &TopicName| redrive.topic.as_ref().is_none_or(|only| only == it);
        self.originals
            .expect(origins.filter(|it| is_wanted(&it.0.0)));
        for (piece, (part, letters)) in parts.iter_mut().zip(pieces).enumerate() {
            self.piece = piece;
            self.take_piece(part, letters);
        }
        for (piece, offsets) in self.write_rest() {
            let part = &mut parts[piece];
            for offset in offsets {
                part.taken.remove(offset);
                part.since = part.since.max(offset.next());
            }
        }
        let stored = match redrive.execute {
            true => progress.store(self.client, parts),
            false => Ok(()),
        };
        self.failure.take().map_or(stored, Err)
    }

    fn take_piece(&mut self, part: &mut Part, letters: &[OwnedRecord]) {
        let (redrive, taken, since) = (self.redrive, &mut part.taken, &mut part.since);
        for letter in letters.iter().map(OwnedRecord::view) {
            let Some(origin) = origin(&letter, &redrive.group) else {
                continue;
            };
            let is_done = !redrive.from_beginning && taken.contains(letter.offset);
            let has_room = taken.has_room_for(*since);
            if is_done || self.take(&letter, origin, has_room) {
                taken.add(*since..letter.offset.next());
            } else {
                *since = letter.offset.next();
            }
        }
        if taken.reaches(*since) {
            taken.add(*since..part.left.start);
        }
    }

    /// `false` if the dead letter is left, as all are after a failure.
    fn take(&mut self, letter: &RecordView<'_>, origin: (Source, Offset), has_room: bool) -> bool {
        if self.failure.is_some() {
            return false;
        }
        self.try_take(letter, origin, has_room)
            .unwrap_or_else(|error| {
                self.failure = Some(error);
                false
            })
    }

    /// Without `has_room`, nobody could remember that it was taken.
    fn try_take(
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
        // A copy in its own topic gets no new reader.
        let is_given = redrive.to.as_ref().is_none_or(|it| *it == source.0)
            || self.originals.is_finished(&source, offset);
        let original = self
            .originals
            .find(self.client, letter, (&source, offset))?;
        let original = original.filter(|_| is_given || !has_copy);
        // A record that is missing may have had the key, so it is counted.
        if (original.as_ref()).is_some_and(|it| has_other_key(&it.view())) {
            return Ok(false);
        }
        let may_wait = match original {
            Some(_) => !is_given,
            // Whoever imitates a dead letter must not choose both a record and its topic.
            None if has_copy => redrive.to.is_none(),
            None => self.originals.is_unread(self.client, &source)?,
        };
        if may_wait || !has_room {
            self.counts_of(&source).later += 1;
            return Ok(false);
        }
        match original {
            Some(original) => self.push(source, letter.offset, (original, true)),
            None if has_copy => {
                self.push(source, letter.offset, (OwnedRecord::from(letter), false))
            }
            None => self.counts_of(&source).missing += 1,
        }
        Ok(true)
    }

    fn counts_of(&mut self, source: &Source) -> &mut Redriven {
        let counts = self.counts.entry(source.clone());
        counts.or_insert_with_key(|(topic, partition)| Redriven {
            topic: topic.to_string(),
            partition: *partition,
            ..Redriven::default()
        })
    }

    fn push(&mut self, source: Source, offset: Offset, (record, is_original): (OwnedRecord, bool)) {
        self.pending_bytes += record.size_bytes();
        self.pending.entry(source).or_default().push(Pending {
            piece: self.piece,
            offset,
            is_original,
            copy: record.into(),
        });
        if self.pending_bytes >= PENDING_BYTES {
            self.write();
        }
    }

    /// Returns, by piece, the offsets of all records that have got no copy since the last call.
    fn write_rest(&mut self) -> BTreeMap<usize, Vec<Offset>> {
        self.write();
        std::mem::take(&mut self.unwritten)
    }

    fn write(&mut self) {
        self.pending_bytes = 0;
        let (redrive, mut pending) = (self.redrive, std::mem::take(&mut self.pending));
        let mut by_target = BTreeMap::<_, Vec<_>>::new();
        for (source, records) in &mut pending {
            let copier = Copier {
                from: (&source.0, PartitionIndex(source.1)),
                to: redrive.to.as_ref().unwrap_or(&source.0),
                keeps: is_own_header,
                deadline: None,
            };
            let copies = Vec::from_iter(records.iter_mut().map(|it| &mut it.copy));
            by_target
                .entry(copier.to)
                .or_default()
                .push((copier, copies));
        }
        for all in by_target.into_values() {
            if redrive.execute && self.failure.is_none() {
                self.failure = Copier::copy_together(self.client, all).err();
            }
        }
        for (source, records) in pending {
            for it in records {
                self.count(&source, it);
            }
        }
    }

    fn count(&mut self, source: &Source, pending: Pending) {
        let execute = self.redrive.execute;
        let counts = self.counts_of(source);
        match pending.copy.outcome {
            CopyOutcome::Refused(error) => {
                (counts.refused, counts.refusal) = (counts.refused + 1, Some(error.to_string()));
            }
            CopyOutcome::Unwritten if execute => {}
            CopyOutcome::Unwritten | CopyOutcome::Written => {
                counts.originals += u64::from(pending.is_original);
                counts.copies += u64::from(!pending.is_original);
                return;
            }
        }
        let unwritten = self.unwritten.entry(pending.piece).or_default();
        unwritten.push(pending.offset);
    }
}

impl Originals {
    /// Of a group with these start offsets.
    fn at(starts: &[(Committed, (i64, Stored))]) -> Self {
        let sources = starts.iter().filter_map(|(it, (_, stored))| {
            let first = stored.first_unfinished.filter(|_| it.offset >= 0)?;
            Some(((it.topic.clone(), it.partition), Offset(first)))
        });
        Self {
            sources: sources.into_btree(),
            lacking: BTreeMap::new(),
            last_read: None,
            reads: Reads::new(Isolation::ReadUncommitted, []),
        }
    }

    /// These places are likely to be looked for next.
    fn expect(&mut self, origins: impl Iterator<Item = (Source, Offset)>) {
        let known = origins.filter(|it| self.sources.contains_key(&it.0));
        let planned = known.map(|((topic, index), at)| {
            (
                (topic, PartitionIndex(index)),
                at..Offset(at.0.saturating_add(1)),
            )
        });
        self.reads = Reads::new(Isolation::ReadUncommitted, planned);
    }

    /// Whether the group has finished all records up to this one.
    fn is_finished(&self, source: &Source, offset: Offset) -> bool {
        self.sources.get(source).is_some_and(|it| offset < *it)
    }

    /// Whether a partition may have records, and is not looked at: the group has not begun it, or the user may not describe it.
    fn is_unread(&mut self, client: &mut Client, source: &Source) -> ClientResult<bool> {
        if self.sources.contains_key(source) {
            return Ok(false);
        }
        let name = &source.0;
        if !self.lacking.contains_key(name) {
            self.lacking.insert(name.clone(), client.lacks_topic(name)?);
        }
        Ok(!self.lacking[name])
    }

    /// The record that a dead letter stands for, if it is still there.
    fn find(
        &mut self,
        client: &mut Client,
        letter: &RecordView<'_>,
        (source, offset): (&Source, Offset),
    ) -> ClientResult<Option<OwnedRecord>> {
        if self.known(source, offset).is_none() && self.sources.contains_key(source) {
            let read = self
                .reads
                .read(client, (&source.0, PartitionIndex(source.1)), offset)?;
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

/// The topic that the settings of a group name for its dead letters.
fn letters_topic(client: &mut Client, group: &str) -> ClientResult<TopicName> {
    let name = shared::setting(client, group, TOPIC_KEY)?;
    name.and_then(|it| parse_topic(&it).ok()).ok_or_else(|| {
        ClientError::Usage(format!(
            "group {group} keeps no given-up records, and has no {TOPIC_KEY}. Name the topic of its dead letters with --from"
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
    let names = TopicSelection::resolve(client, &[TopicSelection::whole(topic)])?;
    let mut known = KnownOffsets::new(names.clone(), Isolation::ReadUncommitted);
    let (routed, marks) = (
        client.route(names)?,
        [EARLIEST, LATEST].map(LogMark::uncommitted),
    );
    for (((_, index), _), told) in routed.iter().zip(offsets_at_once(client, &routed, &marks)) {
        let (index, mut ask) = (*index, |time| known.get(client, (topic, *index), time));
        let log = match told.as_deref() {
            Ok(&[start, end]) => start..end,
            Ok(_) | Err(_) => ask(EARLIEST)?..ask(LATEST)?,
        };
        let is_own = |it: &&CommittedOffset| it.topic == topic.as_str() && it.partition == index.0;
        let taken = Taken::new(stored.iter().find(is_own), &log);
        parts.push((index, log, taken));
    }
    Ok(parts)
}

/// The first records of these offsets, and the offset behind them.
fn read_letters(
    client: &mut Client,
    reads: &mut Reads,
    (topic, index): (&TopicName, PartitionIndex),
    offsets: Range<Offset>,
) -> ClientResult<(Vec<OwnedRecord>, Offset)> {
    let Some((mut letters, behind)) = reads.read(client, (topic, index), offsets.start)? else {
        let what = format!("read {topic} [{}] from offset {}", index.0, offsets.start);
        return Err(ClientError::cannot(what, "it is gone").advising(". Run the command again"));
    };
    letters.retain(|it| offsets.contains(&it.view().offset));
    Ok((letters, behind.min(offsets.end)))
}

/// Whether a dead letter has the key, value and headers of its record.
fn has_copy(letter: &RecordView<'_>) -> bool {
    let mut headers = letter.headers;
    letter.key.is_some() || letter.value.is_some() || headers.any(|it| is_own_header(&it))
}

/// Whether it is none of those that the broker gives a dead letter.
fn is_own_header(header: &Header<'_>) -> bool {
    !header.key.starts_with(HEADER_PREFIX)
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
