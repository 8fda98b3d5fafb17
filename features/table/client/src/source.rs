//! A topic as a `read_committed` consumer gets it, with a check that its logs still have what was read.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_client::calls::{self, FetchOptions, FetchPosition, FetchedRecords, IsolationLevel};
use chronik_client::{
    Aborted, Client, ClientError, EARLIEST, IfMissing, LATEST, Target, Topic, list_offset, now_ms,
};
use chronik_model::batch::{BatchView, RecordView, batches, each_record};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::gap::is_gap;
use chronik_model::table::Growth;
use chronik_model::{ErrorCode, IntoBTree, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName};
use chronik_table::{Offsets, Origin, Position, Progress, TableError, TableResult, Tombstones};

/// After so long, leaders and partitions are asked for again.
const METADATA_TIME: Duration = Duration::from_secs(1);
/// A batch waits so long for metadata that has its leader epoch. An attached topic has the epochs of another cluster.
const EPOCH_TIME: Duration = Duration::from_secs(5);
/// Of a batch and of a record, decompressed. Only one block of the codec and one record are in memory at a time.
const LIMITS: (DecompressLimits, usize) = (
    DecompressLimits {
        max_bytes: 1 << 30,
        max_ratio: usize::MAX,
    },
    128 << 20,
);

/// Reads one topic, which it knows by its id.
#[derive(Debug)]
pub struct Source<'a> {
    client: &'a mut Client,
    origin: Origin,
    topic: Topic,
    metadata_at: Instant,
    /// By partition: since when its next batch has had a leader epoch that the metadata lacks.
    ahead_since: BTreeMap<PartitionIndex, Instant>,
    /// By partition, as last seen.
    stable_ends: BTreeMap<i32, i64>,
    /// By partition, the offsets from its first open transaction on, and since when that has been the first in ms since 1970.
    unstable: BTreeMap<i32, (u64, i64)>,
    tombstones: Tombstones,
    polls: usize,
    /// The partitions whose ends the last poll has learned. A leader leaves them out for a client above its quota.
    answered: usize,
    scratch: Decompressor,
}

/// Who gets the records.
pub(crate) trait Consumer {
    /// The records that follow were fetched just now.
    fn fetched(&mut self);

    /// Whether it has rows that a gap can leave stale.
    fn has_rows(&self) -> bool;

    /// Whether it wants the record at this offset now.
    fn wants(&self, partition: i32, offset: i64, progress: &Progress) -> bool;

    /// After an error the record comes again.
    fn take(
        &mut self,
        client: &mut Client,
        partition: i32,
        record: &RecordView<'_>,
        progress: &Progress,
    ) -> TableResult<()>;
}

impl<'a> Source<'a> {
    /// Finds the topic that has this name now.
    ///
    /// # Errors
    /// Here and below: the cluster does not answer, or refuses.
    pub fn open(client: &'a mut Client, name: &TopicName) -> TableResult<Self> {
        client.forget_topic(name);
        let topic = client.topic(name, IfMissing::Fail).map_err(failed)?;
        let cluster = client
            .ask_any(&calls::metadata(Some(&[]), IfMissing::Fail))
            .map_err(failed)?;
        Ok(Self {
            origin: Origin {
                cluster_id: cluster.cluster_id,
                topic: name.to_string(),
                topic_id: topic.id.to_string(),
            },
            client,
            topic,
            metadata_at: Instant::now(),
            ahead_since: BTreeMap::new(),
            stable_ends: BTreeMap::new(),
            unstable: BTreeMap::new(),
            tombstones: Tombstones {
                retention_ms: 0,
                hold_ms: 0,
            },
            polls: 0,
            answered: 0,
            scratch: Decompressor::new(),
        })
    }

    /// Which topic that is.
    #[must_use]
    pub const fn origin(&self) -> &Origin {
        &self.origin
    }

    /// The log start of each partition.
    pub fn starts(&mut self) -> TableResult<BTreeMap<i32, Position>> {
        let indexes = Vec::from_iter(self.topic.partitions.iter().map(|it| it.index));
        let start =
            |index: PartitionIndex| Ok((index.0, Position::at(self.offset(index, EARLIEST)?)));
        indexes.into_iter().map(start).collect()
    }

    /// The high watermark of each partition.
    pub fn ends(&mut self) -> TableResult<Offsets> {
        let mut ends = Offsets::new();
        for index in Vec::from_iter(self.topic.partitions.iter().map(|it| it.index)) {
            ends.insert(index.0, self.offset(index, LATEST)?);
        }
        Ok(ends)
    }

    /// The log ends at each of these growths, unless a leader does not know its epoch yet.
    pub(crate) fn cuts(&mut self, growths: &[Growth]) -> TableResult<Vec<Offsets>> {
        let cuts = growths.iter().filter_map(|it| self.cut(*it).transpose());
        cuts.collect()
    }

    /// How many partitions the topic has.
    pub(crate) fn partitions(&self) -> usize {
        self.topic.partitions.len()
    }

    /// The positions of `progress`, each moved back to where the log begins to differ from what was read.
    ///
    /// Where neither a batch nor an epoch shows that, it is the first record from `diverged_ms` on. `None` if that time is needed
    /// and not given.
    pub fn surviving(
        &mut self,
        progress: &Progress,
        diverged_ms: Option<i64>,
    ) -> TableResult<Option<BTreeMap<i32, Position>>> {
        let mut all = self.starts()?;
        for (index, new) in &mut all {
            let (index, old) = (PartitionIndex(*index), progress.position(*index));
            if old.offset <= new.offset || self.has_batch_before(index, old)? {
                *new = Position { epoch: None, ..old };
                continue;
            }
            let epoch_end = old
                .epoch
                .map(|it| self.epoch_end(index, it))
                .transpose()?
                .flatten();
            let by_time = diverged_ms
                .map(|it| self.offset(index, it.max(0)))
                .transpose()?;
            if by_time.is_none() && (epoch_end.is_none() || progress.origin != self.origin) {
                return Ok(None);
            }
            let ends = [
                epoch_end,
                by_time.filter(|it| *it >= 0),
                Some(self.offset(index, LATEST)?),
            ];
            *new = Position::at(ends.into_iter().flatten().fold(old.offset, i64::min));
        }
        Ok(Some(all))
    }

    /// Asks each leader once, gives `consumer` the records behind `progress`, and moves that over them.
    ///
    /// Returns why a partition has to wait, if one does. The others go on meanwhile.
    pub(crate) fn poll(
        &mut self,
        progress: &mut Progress,
        most_bytes: usize,
        consumer: &mut dyn Consumer,
    ) -> TableResult<Option<TableError>> {
        let mut trouble = None;
        let mut note = |outcome: TableResult<()>| match outcome {
            Err(error @ (TableError::Cluster(_) | TableError::BadBatch { .. })) => {
                trouble = Some(error);
                Ok(())
            }
            other => other,
        };
        note(self.refresh())?;
        self.answered = 0;
        for it in &self.topic.partitions {
            progress.partitions.entry(it.index.0).or_default();
        }
        let most_bytes = i32::try_from(most_bytes).unwrap_or(i32::MAX);
        for (leader, positions) in self.positions(progress, most_bytes, consumer) {
            let answers = self.fetch(leader, &positions, most_bytes);
            let answers = answers.or_else(|error| note(Err(error)).map(|()| Vec::new()))?;
            consumer.fetched();
            for (index, answer) in answers {
                match note(self.read(index, answer, progress, consumer)) {
                    // Each further partition would wait for the registry too.
                    Err(error @ (TableError::Registry(_) | TableError::NoJsonSchema)) => {
                        return Ok(Some(error));
                    }
                    other => other?,
                }
            }
        }
        Ok(trouble)
    }

    pub(crate) const fn client(&mut self) -> &mut Client {
        self.client
    }

    /// Until this is called, any gap may have had a tombstone.
    pub(crate) const fn rely_on(&mut self, tombstones: Tombstones) {
        self.tombstones = tombstones;
    }

    /// The offsets that open transactions hide, and since when the oldest has done so in ms since 1970.
    pub(crate) fn unstable(&self) -> (u64, Option<i64>) {
        let all = self.unstable.values();
        (all.clone().map(|it| it.0).sum(), all.map(|it| it.1).min())
    }

    /// The stable offsets behind `progress`, as last seen.
    pub(crate) fn lag(&self, progress: &Progress) -> u64 {
        let lags = self
            .stable_ends
            .iter()
            .map(|(index, end)| end.saturating_sub(progress.position(*index).offset));
        lags.filter_map(|it| u64::try_from(it).ok()).sum()
    }

    /// Whether the last poll has shown that the topic had nothing behind `progress`.
    pub(crate) fn is_at_end(&self, progress: &Progress) -> bool {
        self.answered == self.topic.partitions.len() && self.lag(progress) == 0
    }

    /// Whether the last poll has learned the end of any partition.
    pub(crate) const fn was_answered(&self) -> bool {
        self.answered > 0
    }

    /// The high watermarks, if the last poll has learned them all.
    pub(crate) fn polled_ends(&self) -> Option<Offsets> {
        let end = |(index, stable): (&i32, &i64)| {
            let hidden = self.unstable.get(index).map_or(0, |it| it.0);
            (*index, stable.saturating_add_unsigned(hidden))
        };
        (self.answered == self.topic.partitions.len())
            .then(|| self.stable_ends.iter().map(end).into_btree())
    }

    fn refresh(&mut self) -> TableResult<()> {
        let is_wanted = self
            .ahead_since
            .values()
            .any(|it| it.elapsed() < EPOCH_TIME);
        if self.metadata_at.elapsed() < METADATA_TIME && !is_wanted {
            return Ok(());
        }
        self.client.forget_topic(&self.topic.name);
        let topic = self
            .client
            .topic(&self.topic.name, IfMissing::Fail)
            .map_err(failed)?;
        if topic.id != self.topic.id {
            return Err(TableError::OtherTopic);
        }
        (self.topic, self.metadata_at) = (topic, Instant::now());
        Ok(())
    }

    /// By leader. The first partition of a request may fill the whole answer, so they take turns.
    fn positions(
        &mut self,
        progress: &Progress,
        most_bytes: i32,
        consumer: &dyn Consumer,
    ) -> BTreeMap<Option<NodeId>, Vec<FetchPosition>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for it in &self.topic.partitions {
            let offset = Offset(progress.position(it.index.0).offset);
            if !consumer.wants(it.index.0, offset.0, progress) {
                continue;
            }
            let position =
                FetchPosition::new((self.topic.name.clone(), it.index), offset, most_bytes);
            all.entry(it.leader).or_default().push(FetchPosition {
                id: self.topic.id,
                ..position
            });
        }
        self.polls += 1;
        for positions in all.values_mut() {
            let first = self.polls % positions.len();
            positions.rotate_left(first);
        }
        all
    }

    fn fetch(
        &mut self,
        leader: Option<NodeId>,
        positions: &[FetchPosition],
        most_bytes: i32,
    ) -> TableResult<Vec<(PartitionIndex, Answer)>> {
        let first = positions[0].key.1;
        let leader = leader.ok_or_else(|| refused(first, ErrorCode::LeaderNotAvailable.code()))?;
        let options = FetchOptions {
            isolation: IsolationLevel::ReadCommitted,
            ..FetchOptions::up_to(most_bytes)
        };
        let mut answer = self
            .client
            .call(Target::Broker(leader), &calls::fetch(options, positions))
            .map_err(failed)?;
        if answer.error_code != ErrorCode::None.code() {
            return Err(refused(first, answer.error_code));
        }
        Ok(positions
            .iter()
            .filter_map(|it| Some((it.key.1, answer.partitions.remove(&it.key)?)))
            .collect())
    }

    fn read(
        &mut self,
        index: PartitionIndex,
        answer: Answer,
        progress: &mut Progress,
        consumer: &mut dyn Consumer,
    ) -> TableResult<()> {
        let FetchedRecords {
            records,
            mut aborted,
            last_stable,
            end,
            ..
        } = match answer {
            Ok(fetched) => fetched,
            Err(code) if code == ErrorCode::OffsetOutOfRange.code() => {
                return self.out_of_range(index, progress, consumer.has_rows());
            }
            Err(code) => return Err(refused(index, code)),
        };
        self.note_ends(index.0, last_stable.0, end.0);
        for (number, batch) in batches(&records).enumerate() {
            let mut position = progress.position(index.0);
            let batch = batch.map_err(|why| bad_batch(index, position.offset + 1, why))?;
            if self.awaits_metadata(index, batch.header().leader_epoch()) {
                break;
            }
            if number == 0 {
                self.check_continues(index, position, within(&batch, 0).epoch)?;
            }
            let header = batch.header();
            let is_skipped =
                Aborted::covers(&mut aborted, header) || header.is_control() || is_gap(header);
            let read = self.read_batch(
                index,
                (&batch, is_skipped),
                (progress, &mut position),
                consumer,
            );
            progress.partitions.insert(index.0, position);
            if !read? {
                break;
            }
        }
        Ok(())
    }

    /// More partitions raise the epoch of the old ones. So no record from after that is read without knowing of them.
    fn awaits_metadata(&mut self, index: PartitionIndex, epoch: LeaderEpoch) -> bool {
        let known = self.topic.partition(index).map(|it| it.leader_epoch);
        if known.is_none_or(|it| epoch <= it || it == LeaderEpoch::NONE) {
            self.ahead_since.remove(&index);
            return false;
        }
        let since = self.ahead_since.entry(index).or_insert_with(Instant::now);
        since.elapsed() < EPOCH_TIME
    }

    fn note_ends(&mut self, partition: i32, stable_end: i64, end: i64) {
        let stays = self.stable_ends.insert(partition, stable_end) == Some(stable_end);
        let since_ms = self.unstable.remove(&partition).filter(|_| stays);
        if stable_end < end {
            let since_ms = since_ms.map_or_else(now_ms, |it| it.1);
            self.unstable
                .insert(partition, (end.abs_diff(stable_end), since_ms));
        }
        self.answered += 1;
    }

    /// Moves `position` over a batch, and over the offsets before and in it that compaction has removed. Returns whether it
    /// has got to its end.
    fn read_batch(
        &mut self,
        index: PartitionIndex,
        (batch, is_skipped): (&BatchView<'_>, bool),
        (progress, position): (&mut Progress, &mut Position),
        consumer: &mut dyn Consumer,
    ) -> TableResult<bool> {
        let (header, tombstones) = (batch.header(), self.tombstones);
        // Returns whether the table goes on there.
        let reach = |offset, progress: &mut Progress, position: &mut Position, has_rows| {
            if position.offset < offset && !progress.is_stale {
                progress.pass_compacted(
                    index.0,
                    position.offset..offset,
                    (tombstones, has_rows),
                    now_ms(),
                );
                *position = within(batch, offset);
            }
            !progress.is_stale
        };
        let (first, next) = (header.base_offset().0, header.next_offset().0);
        let bad = |why| bad_batch(index, next, why);
        let mut goes_on = Ok(reach(first, progress, position, consumer.has_rows()));
        if !is_skipped {
            batch.check_crc().map_err(bad)?;
        }
        // Compaction leaves empty batches, which name a codec and have nothing to decompress.
        if !is_skipped && header.record_count() > 0 {
            let mut take = |record: &RecordView<'_>| {
                let offset = record.offset.0;
                if !reach(offset, progress, position, consumer.has_rows())
                    || !consumer.wants(index.0, offset, progress)
                {
                    return Ok(false);
                }
                if offset >= position.offset {
                    consumer.take(self.client, index.0, record, progress)?;
                    *position = within(batch, offset + 1);
                }
                Ok(true)
            };
            let read = each_record(batch, &mut self.scratch, LIMITS, |_, record| {
                goes_on = take(record);
                matches!(goes_on, Ok(true))
            });
            goes_on = goes_on.and_then(|it| read.map(|()| it).map_err(bad));
        }
        let is_done =
            goes_on? && (is_skipped || reach(next, progress, position, consumer.has_rows()));
        if is_done {
            *position = within(batch, position.offset.max(next));
        }
        Ok(is_done)
    }

    /// A log that was truncated and has grown again goes on in another leader epoch. Then the old one ends too early (KIP-320).
    fn check_continues(
        &mut self,
        index: PartitionIndex,
        position: Position,
        next_epoch: Option<i32>,
    ) -> TableResult<()> {
        let Some((last, next)) = position.epoch.zip(next_epoch).filter(|it| it.0 != it.1) else {
            return Ok(());
        };
        match next < last
            || self
                .epoch_end(index, last)?
                .is_some_and(|end| end < position.offset)
        {
            true => Err(TableError::Truncated(index.0)),
            false => Ok(()),
        }
    }

    fn out_of_range(
        &mut self,
        index: PartitionIndex,
        progress: &mut Progress,
        has_rows: bool,
    ) -> TableResult<()> {
        let start = self.offset(index, EARLIEST)?;
        if start <= progress.position(index.0).offset {
            return Err(TableError::Truncated(index.0));
        }
        progress.skip_to(index.0, start, has_rows, now_ms());
        Ok(())
    }

    fn cut(&mut self, growth: Growth) -> TableResult<Option<Offsets>> {
        let mut cut = Offsets::new();
        for index in (0..growth.partitions).map(PartitionIndex) {
            let is_known = self.epoch_end(index, growth.epoch.0)?.is_some();
            let end = self.epoch_end(index, growth.epoch.0.saturating_sub(1))?;
            let Some(end) = end.filter(|_| is_known) else {
                return Ok(None);
            };
            cut.insert(index.0, end);
        }
        Ok(Some(cut))
    }

    /// Where a leader epoch ends in the log, if its leader can tell.
    fn epoch_end(&mut self, index: PartitionIndex, epoch: i32) -> TableResult<Option<i64>> {
        let key = (self.topic.name.clone(), index);
        let leader = Target::Broker(self.client.leader(&key.0, index).map_err(failed)?);
        let call = calls::epoch_ends(&[(key.clone(), LeaderEpoch::NONE, LeaderEpoch(epoch))]);
        let answer = self
            .client
            .call(leader, &call)
            .map_err(failed)?
            .remove(&key);
        let answer = answer.unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.code()));
        let (_, end) = answer.map_err(|code| refused(index, code))?;
        Ok(Some(end.0).filter(|it| *it >= 0))
    }

    fn offset(&mut self, index: PartitionIndex, mark: i64) -> TableResult<i64> {
        Ok(list_offset(self.client, &self.topic.name, index, mark)
            .map_err(failed)?
            .0)
    }

    /// Whether the log has the very batch that was read last.
    fn has_batch_before(&mut self, index: PartitionIndex, position: Position) -> TableResult<bool> {
        let leader = self
            .client
            .leader(&self.topic.name, index)
            .map_err(failed)?;
        let last = FetchPosition::new(
            (self.topic.name.clone(), index),
            Offset(position.offset - 1),
            1,
        );
        let fetched = self
            .fetch(Some(leader), &[last], 1)?
            .pop()
            .and_then(|it| it.1.ok());
        let crc = fetched.and_then(|it| Some(batches(&it.records).next()?.ok()?.header().crc()));
        Ok(crc.is_some() && crc == position.crc)
    }
}

/// The batches of one partition, or its error code.
type Answer = Result<FetchedRecords, i16>;

/// The position after the records of `batch` below `offset`.
fn within(batch: &BatchView<'_>, offset: i64) -> Position {
    Position {
        offset,
        epoch: Some(batch.header().leader_epoch().0).filter(|it| *it >= 0),
        crc: Some(batch.header().crc()),
    }
}

fn failed(error: ClientError) -> TableError {
    TableError::Cluster(error.to_string())
}

fn refused(index: PartitionIndex, code: i16) -> TableError {
    failed(ClientError::refused(
        format!("read partition {}", index.0),
        code,
        None,
    ))
}

fn bad_batch(index: PartitionIndex, next_offset: i64, why: impl ToString) -> TableError {
    TableError::BadBatch {
        partition: index.0,
        next_offset,
        why: why.to_string(),
    }
}
