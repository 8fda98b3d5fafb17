//! Reads the records of queues and their dead letters.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chronik_client::{
    AheadLimits, Client, ClientError, ClientResult, Fetched, Isolation, ReadAhead, Reader, Upcoming,
};
use chronik_client_core::Target;
use chronik_client_core::calls::PartitionName;
use chronik_model::batch::{Aborted, BatchError, OwnedRecord, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};

/// Of the records of one read.
const READ_BYTES: usize = 1 << 20;
/// Ranges with fewer offsets between them are fetched as one.
const NEAR_OFFSETS: i64 = 64;
/// The console reads so too, within the memory of its node.
const LIMITS: AheadLimits = AheadLimits {
    round_bytes: 2 << 20,
    held_bytes: 8 << 20,
    reads_all: true,
};

/// [`read_as`] for a reader of several partitions, which then share their Fetches.
#[derive(Debug)]
pub(super) struct Reads {
    isolation: Isolation,
    ahead: ReadAhead,
    planned: BTreeMap<PartitionName, Vec<Range<Offset>>>,
}

impl Reads {
    /// `planned` has the offsets that are likely to be read. A partition may come several times.
    pub(super) fn new(
        isolation: Isolation,
        planned: impl IntoIterator<Item = (PartitionName, Range<Offset>)>,
    ) -> Self {
        let mut planned = Vec::from_iter(planned.into_iter().filter(|it| !it.1.is_empty()));
        planned.sort_unstable_by_key(|it| it.1.start);
        let mut joined: BTreeMap<PartitionName, Vec<Range<Offset>>> = BTreeMap::new();
        for (name, offsets) in planned {
            let ranges = joined.entry(name).or_default();
            match ranges.last_mut() {
                Some(last) if offsets.start.0.saturating_sub(last.end.0) < NEAR_OFFSETS => {
                    last.end = last.end.max(offsets.end);
                }
                Some(_) | None => ranges.push(offsets),
            }
        }
        Self {
            isolation,
            ahead: ReadAhead::new(LIMITS),
            planned: joined,
        }
    }

    /// See [`read_as`].
    pub(super) fn read(
        &mut self,
        client: &mut Client,
        (topic, index): (&TopicName, PartitionIndex),
        offset: Offset,
    ) -> ClientResult<Option<(Vec<OwnedRecord>, Offset)>> {
        let name = (topic.clone(), index);
        if self.planned.len() > 1 && self.ahead.lacks(&name, offset) {
            self.read_ahead(client, &name, offset);
        }
        match self.ahead.get(&name, offset) {
            Some((bytes, aborted)) => unpack(&bytes, aborted)
                .map_err(|error| ClientError::cannot(reading((topic, index), offset), error)),
            None => read_as(client, (topic, index), offset, self.isolation),
        }
    }

    /// A failure is left to the read that follows.
    fn read_ahead(&mut self, client: &mut Client, name: &PartitionName, from: Offset) {
        let Some(own) = self.planned.get(name) else {
            return;
        };
        drop(client.learn_topics(self.planned.keys().map(|it| &it.0)));
        drop(client.lacks_topic(&name.0));
        let mut ranges = Vec::from_iter(own.iter().filter(|it| it.end > from).cloned());
        match ranges.first_mut() {
            Some(first) if first.start <= from => first.start = from,
            Some(_) | None => ranges.insert(0, from..Offset(from.0.saturating_add(1))),
        }
        // Dead letters name their records in any order, so earlier ones are kept.
        let first = Upcoming {
            ranges,
            later: own.first().map_or(from, |it| it.start)..from,
            ..Upcoming::forwards(name.clone(), Range::default())
        };
        let behind = self.planned.range(name.clone()..).skip(1);
        let others = behind.chain(self.planned.range(..name.clone()));
        let others = others.map(|(name, ranges)| Upcoming {
            ranges: ranges.clone(),
            ..Upcoming::forwards(name.clone(), Range::default())
        });
        let upcoming = Vec::from_iter([first].into_iter().chain(others));
        let leader = |client: &Client, it: &PartitionName| {
            client.known_leader(&it.0, it.1).map(Target::Broker)
        };
        Reader::read_ahead(
            self.isolation,
            client,
            &mut self.ahead,
            (&upcoming, from),
            &leader,
        );
    }
}

fn reading((topic, index): (&TopicName, PartitionIndex), offset: Offset) -> String {
    format!("read {topic} [{}] from offset {offset}", index.0)
}

/// The records from the batch with an offset on, about [`READ_BYTES`] of them, and the offset behind them. `None` if the
/// partition has nothing there.
pub(crate) fn read_as(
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
    let what = &reading((topic, index), offset);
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
        if size_bytes >= READ_BYTES {
            break;
        }
    }
    Ok(behind.map(|behind| (all, behind)))
}
