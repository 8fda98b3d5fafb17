//! Copies one partition: keeps the stored files that still hold, and stores the batches behind them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, Read, SharedReads};
use chronik_cli::transfer::work::{Work, both};
use chronik_client::calls::PartitionName;
use chronik_client::{Aborted, ClientError, ClientResult, EARLIEST, LATEST, LogMark, now_ms};
use chronik_model::batch::batches;
use chronik_model::config::TopicTiering;
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};

use super::cut::Extent;
use super::holes::end_of_hole;
use super::omissions::without_snapshot;
use super::reuse::{is_compacted, is_outdated};
use super::uncommitted::Uncommitted;
use crate::args::CreateArgs;
use crate::backup::Backup;
use crate::data_file::{DataFile, FILE_BYTES, JOINED_FILES, join_from};
use crate::snapshot::{Partition, Topic};

/// Leaders tell offsets and no sizes. Most records are smaller.
const LIKELY_RECORD_BYTES: u64 = 8 << 10;

/// One partition to copy.
#[derive(Debug)]
pub(super) struct Job<'a> {
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) leader_epoch: i32,
    /// Of the cut, in ms since 1970.
    pub(super) time_ms: i64,
    /// Its offsets at the cut, or why they are not known.
    pub(super) extent: Result<Extent, String>,
    /// What the snapshot before has of it, or the copy of the cut before.
    pub(super) previous: Option<&'a Partition>,
}

/// A partition as the new snapshot has it.
#[derive(Debug)]
pub(super) struct Copied {
    pub(super) partition: Partition,
    /// Whether the files may not have what the partition had at the cut. Compaction may have removed a record before it was read,
    /// for a newer one behind the end, and its key would be lost. Or the log has lost records.
    pub(super) is_overtaken: bool,
    /// Whether compaction has removed some of what was read. Then it is overtaken if the log has grown.
    may_lack_keys: bool,
    /// What the operator should know.
    pub(super) notes: Vec<String>,
}

/// What all partitions of a run share.
#[derive(Debug)]
pub(super) struct Copier<'a> {
    pub(super) args: &'a CreateArgs,
    pub(super) backup: &'a Backup,
    pub(super) work: &'a Work,
    /// Sizes of the data files that were there when the run began, by key.
    pub(super) stored: BTreeMap<String, u64>,
    /// Of the new snapshot.
    pub(super) number: u64,
    /// Whether this run has copied up to an earlier cut already.
    pub(super) is_repeat: bool,
    /// Whether a log always ends with a batch. Older Kafka's compaction may remove the last one.
    pub(super) keeps_last_batch: bool,
}

/// What is asked for all partitions together.
struct Ahead {
    reads: SharedReads,
    /// See [`Cluster::known_histories`].
    histories: BTreeSet<(PartitionName, (i32, i64))>,
}

/// A partition while it is copied.
struct Copy<'a> {
    copier: &'a Copier<'a>,
    ahead: &'a Ahead,
    job: &'a Job<'a>,
    name: TopicName,
    directory: String,
    partition: Partition,
    /// Batches that are in no file yet.
    open: Vec<u8>,
    /// Leader epoch and end of the last batch that was read.
    last: Option<(i32, i64)>,
    /// Whether it has passed offsets without a record.
    has_gaps: bool,
    notes: Vec<String>,
}

/// How a pass over a partition has ended.
#[derive(PartialEq, Eq)]
enum Pass {
    Done,
    /// The log no longer has the batches that the copy ends with.
    HistoryCut,
}

impl Copier<'_> {
    /// The copies, in the order of the jobs.
    pub(super) fn copy_all(
        &self,
        (cluster, spare): (&mut Cluster, &mut Cluster),
        jobs: &[Job<'_>],
    ) -> Result<Vec<Copied>, CommandError> {
        let (mut planned, mut tails, mut lasts) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (job, extent) in jobs
            .iter()
            .filter_map(|it| Some((it, it.extent.as_ref().ok()?)))
        {
            let name = (job.topic.topic_name(), PartitionIndex(job.index));
            let last =
                (self.previous(job)).and_then(|it| lasting_files(it, extent.start).next_back());
            lasts.extend(last.map(|it| (name.clone(), (it.last_epoch, it.end))));
            let from = last.map_or(extent.start, |it| it.end.max(extent.start));
            let tail = Offset(extent.stable_end)..Offset(extent.end);
            tails.extend((!tail.is_empty()).then(|| (name.clone(), tail)));
            planned.push((name, Offset(from)..Offset(extent.stable_end)));
        }
        let others = cluster.others()?;
        let own = std::mem::replace(cluster, others());
        let reads = SharedReads::with_tails(own, (planned, tails), self.work);
        let (histories, ()) = both(|| spare.known_histories(&lasts), || reads.begin())?;
        let ahead = Ahead { reads, histories };
        let bytes_of = |job: &Job<'_>| self.likely_bytes(job);
        let copies = self
            .work
            .run_by_size(jobs, bytes_of, others, |cluster, job| {
                let copied = self.copy(cluster, job, &ahead);
                ahead.reads.finish((&job.topic.topic_name(), job.index));
                copied
            });
        ahead.reads.hand_back(cluster);
        copies
    }

    /// What the copy of a partition may hold in memory: its new records, and the files that they may be joined with.
    fn likely_bytes(&self, job: &Job<'_>) -> u64 {
        let Ok(extent) = &job.extent else {
            return 0;
        };
        let files = self.previous(job).map_or(&[][..], |it| &it.files);
        let from = files
            .last()
            .map_or(extent.start, |it| it.end.max(extent.start));
        let joined = files.iter().rev().take(JOINED_FILES).map(|it| it.bytes);
        let new = extent
            .end
            .abs_diff(from)
            .saturating_mul(LIKELY_RECORD_BYTES);
        joined.fold(new, u64::saturating_add)
    }

    /// The copy whose files may be kept.
    fn previous<'a>(&self, job: &Job<'a>) -> Option<&'a Partition> {
        job.previous.filter(|_| self.is_repeat || !self.args.full)
    }

    fn copy(
        &self,
        cluster: &mut Cluster,
        job: &Job<'_>,
        ahead: &Ahead,
    ) -> Result<Copied, CommandError> {
        let why = match &job.extent {
            Ok(extent) => match self.copy_extent(cluster, job, *extent, ahead) {
                Err(CommandError::Cluster(error)) => error.to_string(),
                copied => return copied,
            },
            Err(why) => why.clone(),
        };
        if !self.args.allow_missing {
            let (name, index) = (&job.topic.name, job.index);
            return Err(without_snapshot(&format_args!(
                "cannot copy {name} [{index}]: {why}"
            )));
        }
        let partition = Partition {
            missing: Some(why),
            ..job.previous.cloned().unwrap_or_default()
        };
        Ok(Copied {
            partition,
            is_overtaken: false,
            may_lack_keys: false,
            notes: Vec::new(),
        })
    }

    fn copy_extent(
        &self,
        cluster: &mut Cluster,
        job: &Job<'_>,
        extent: Extent,
        ahead: &Ahead,
    ) -> Result<Copied, CommandError> {
        let mut copy = Copy {
            copier: self,
            ahead,
            job,
            name: job.topic.topic_name(),
            directory: job.topic.directory(job.index),
            partition: Partition {
                start: extent.start,
                end: extent.stable_end,
                leader_epoch: job.leader_epoch,
                read_ms: job.time_ms,
                ..Partition::default()
            },
            open: Vec::new(),
            last: None,
            has_gaps: false,
            notes: Vec::new(),
        };
        let note = copy.reuse(cluster)?;
        copy.notes.extend(note);
        let mut is_full = copy.partition.files.is_empty();
        let mut is_overtaken = false;
        if let Some(why) = copy.complete(cluster, extent)? {
            is_overtaken = why == CUT;
            copy.notes.push(why);
            is_full = true;
            // What was read ahead may be of the history that is lost.
            ahead.reads.finish((&copy.name, job.index));
            (copy.partition.files, copy.open, copy.last) = (Vec::new(), Vec::new(), None);
            copy.partition.holes.clear();
            if copy.complete(cluster, extent)?.is_some() {
                return Err(copy.unreadable("it has changed under two copies in a row"));
            }
        }
        let may_lack_keys = copy.has_gaps && is_compacted(job.topic);
        let mut partition = copy.partition;
        partition.files.retain(|file| file.end > partition.start);
        if is_full {
            partition.full_copy_bytes = partition.bytes();
        }
        let notes = copy
            .notes
            .iter()
            .map(|note| format!("{} [{}] {note}", job.topic.name, job.index));
        Ok(Copied {
            partition,
            is_overtaken,
            may_lack_keys,
            notes: notes.collect(),
        })
    }
}

/// Compares the copies that may lack keys with the ends of their logs. One whose leader does not tell needs another cut too.
pub(super) fn note_overtaken(cluster: &mut Cluster, jobs: &[Job<'_>], copies: &mut [Copied]) {
    let doubtful = jobs.iter().zip(copies).filter(|it| it.1.may_lack_keys);
    let (names, doubtful): (Vec<_>, Vec<_>) = doubtful
        .map(|(job, it)| ((job.topic.topic_name(), PartitionIndex(job.index)), it))
        .unzip();
    let mark = LogMark::uncommitted(LATEST);
    let ends = cluster.known_marks(&names, [mark]);
    for (name, copied) in names.iter().zip(doubtful) {
        let end = ends.get(name).map(|&[end]| end);
        let end = end.or_else(|| cluster.mark((&name.0, name.1.0), mark).ok());
        copied.is_overtaken |= end.is_none_or(|it| it > copied.partition.end);
    }
}

const CUT: &str = "is copied anew: the cluster has lost records that the snapshot before has";

impl Copy<'_> {
    /// Takes over the files of the snapshot before, unless something speaks against them. Returns what is worth a note.
    fn reuse(&mut self, cluster: &mut Cluster) -> Result<Option<String>, CommandError> {
        let Partition { start, end, .. } = self.partition;
        let is_repeat = self.copier.is_repeat;
        let Some(previous) = self.copier.previous(self.job) else {
            return Ok(None);
        };
        if previous.end < start {
            return Ok(Some(lost(previous.end, start)));
        }
        let files: Vec<_> = lasting_files(previous, start).cloned().collect();
        let Some(last) = files.last().map(|it| (it.last_epoch, it.end)) else {
            return Ok(None);
        };
        let size_of = |it: &DataFile| self.copier.stored.get(&it.key(&self.directory));
        if let Some(file) = files.iter().find(|it| size_of(it) != Some(&it.bytes)) {
            return Ok(Some(format!(
                "is copied anew: {} is missing, cut or archived",
                file.key(&self.directory)
            )));
        }
        if !is_repeat && is_outdated(self.job.topic, previous, now_ms()) {
            return Ok(None);
        }
        let name = (self.name.clone(), PartitionIndex(self.job.index));
        let is_known = self.ahead.histories.contains(&(name, last));
        if end < last.1
            || start < previous.start
            || !(is_known || cluster.has_history((&self.name, self.job.index), last)?)
        {
            return Ok(Some(CUT.to_owned()));
        }
        (self.partition.files, self.last) = (files, Some(last));
        self.partition.full_copy_bytes = previous.full_copy_bytes;
        Ok(None)
    }

    /// Stores all batches up to the end. Returns a note if the copy must begin anew.
    fn complete(
        &mut self,
        cluster: &mut Cluster,
        extent: Extent,
    ) -> Result<Option<String>, CommandError> {
        self.partition.end = extent.stable_end.max(self.partition.start);
        if self.pass(cluster, None)? == Pass::HistoryCut {
            return Ok(Some(CUT.to_owned()));
        }
        self.close_file()?;
        let damage = self.join_small_files()?;
        if damage.is_some() || self.partition.end >= extent.end {
            return Ok(damage);
        }
        let Some(uncommitted) = self.scan(cluster, extent.end)? else {
            return Ok(Some(CUT.to_owned()));
        };
        self.partition.held_back = uncommitted.open_offsets();
        (self.partition.stable_end, self.partition.end) = (Some(self.partition.end), extent.end);
        if self.pass(cluster, Some(&uncommitted.into_base_offsets()))? == Pass::HistoryCut {
            return Ok(Some(CUT.to_owned()));
        }
        self.close_file().map(|()| None)
    }

    /// Reads from the stable end to `end`, for the markers. `None` if the log no longer has those offsets.
    fn scan(&self, cluster: &mut Cluster, end: i64) -> Result<Option<Uncommitted>, CommandError> {
        let (named, mut from) = ((&self.name, self.job.index), self.partition.end);
        let mut uncommitted = Uncommitted::default();
        while from < end {
            let before = from;
            match self.ahead.reads.fetch_uncommitted(cluster, named, from)? {
                Read::Batches(bytes, _) => {
                    self.copier.work.spend(bytes.len())?;
                    for batch in batches(&bytes).flatten() {
                        if (before..end).contains(&batch.header().last_offset().0) {
                            uncommitted.see(&batch);
                        }
                        from = from.max(batch.header().next_offset().0);
                    }
                }
                Read::Nothing => break,
                Read::OutOfRange => from = cluster.offset(named, EARLIEST)?,
            }
            if from <= before {
                return Ok(None);
            }
        }
        Ok(Some(uncommitted))
    }

    /// Reads up to the end. It goes by the headers of batches, because compaction leaves some without records.
    ///
    /// Behind the stable end, `uncommitted` has the base offsets of the batches that are left out.
    fn pass(
        &mut self,
        cluster: &mut Cluster,
        uncommitted: Option<&BTreeSet<i64>>,
    ) -> Result<Pass, CommandError> {
        let may_be_empty = is_compacted(self.job.topic) && !self.copier.keeps_last_batch;
        loop {
            let from = self
                .last
                .map_or(0, |(_, end)| end)
                .max(self.partition.holes.last().map_or(0, |it| it.1))
                .max(self.partition.start);
            if from >= self.partition.end {
                return Ok(Pass::Done);
            }
            let named = (&self.name, self.job.index);
            let read = match uncommitted {
                Some(_) => self.ahead.reads.fetch_uncommitted(cluster, named, from),
                None => self.ahead.reads.fetch(cluster, named, from, may_be_empty),
            };
            let read = match read {
                Err(error) if self.copier.args.allow_missing && self.is_in_bucket(&error) => {
                    let is_readable = |at| cluster.is_readable(named, at);
                    let end = end_of_hole(from..self.partition.end, is_readable)?;
                    self.partition.holes.push((from, end));
                    self.close_file()?;
                    continue;
                }
                read => read?,
            };
            match read {
                Read::Batches(bytes, aborted) => {
                    self.copier.work.spend(bytes.len())?;
                    if let Some(pass) = self.take(cluster, (from, &bytes), aborted, uncommitted)? {
                        return Ok(pass);
                    }
                }
                Read::Nothing => {
                    self.has_gaps = true;
                    return Ok(Pass::Done);
                }
                // Retention has overtaken the copy.
                Read::OutOfRange => match cluster.offset(named, EARLIEST)? {
                    start if start > from => {
                        self.notes.push(lost(from, start));
                        self.partition.start = start.min(self.partition.end);
                        (self.open, self.last) = (Vec::new(), None);
                    }
                    _ => return Ok(Pass::HistoryCut),
                },
            }
        }
    }

    /// Whether a read may have failed for one object of tiered storage, and not for the whole partition.
    fn is_in_bucket(&self, error: &ClientError) -> bool {
        let storage = Some(ErrorCode::KafkaStorageError.code());
        TopicTiering::is_on(&self.job.topic.settings)
            && matches!(error, ClientError::Refused { code, .. } if *code == storage)
    }

    /// Takes the batches of one Fetch from offset `from`. Returns how the pass ends, if it does.
    fn take(
        &mut self,
        cluster: &mut Cluster,
        (from, bytes): (i64, &[u8]),
        mut aborted: Vec<Aborted>,
        uncommitted: Option<&BTreeSet<i64>>,
    ) -> Result<Option<Pass>, CommandError> {
        let mut next = from;
        for batch in batches(bytes) {
            let batch = batch.map_err(|error| self.unreadable(error))?;
            let header = batch.header();
            let (base, epoch) = (header.base_offset().0, header.leader_epoch().0);
            self.has_gaps |= next < base.min(self.partition.end);
            if base >= self.partition.end {
                return Ok(Some(Pass::Done));
            }
            if header.next_offset().0 <= from {
                continue;
            }
            if let Some(last) = self.last {
                // What was read ahead behind the stable end may be of a history that the batches before it have replaced.
                let is_older = uncommitted.is_some() && (0..last.0).contains(&epoch);
                // The batches of one read have one history.
                if base < last.1
                    || is_older
                    || (next == from && !self.follows(cluster, last, epoch)?)
                {
                    return Ok(Some(Pass::HistoryCut));
                }
            }
            if !Aborted::covers(&mut aborted, header)
                && uncommitted.is_none_or(|it| !it.contains(&base))
            {
                if self.open.len() + batch.bytes().len() > FILE_BYTES {
                    self.close_file()?;
                }
                self.open.extend_from_slice(batch.bytes());
            }
            next = header.next_offset().0;
            self.has_gaps |= i64::from(header.record_count()) < next - base;
            (self.partition.end, self.last) = (self.partition.end.max(next), Some((epoch, next)));
        }
        if next > from {
            Ok(None)
        } else {
            Err(self.unreadable(format_args!(
                "its leader sends no whole batch for offset {from}"
            )))
        }
    }

    /// Whether the log in which a batch of `epoch` was read has the `last` batch of the copy.
    fn follows(&self, cluster: &mut Cluster, last: (i32, i64), epoch: i32) -> ClientResult<bool> {
        // Only a new leader takes records back. Batches from before leader epochs have none.
        if epoch == last.0 || last.0 < 0 {
            return Ok(true);
        }
        // The leader of the cut was asked at the start.
        let name = (self.name.clone(), PartitionIndex(self.job.index));
        let is_known =
            epoch == self.job.leader_epoch && self.ahead.histories.contains(&(name, last));
        Ok(is_known || cluster.has_history((&self.name, self.job.index), last)?)
    }

    /// Stores the open batches, if there are any.
    fn close_file(&mut self) -> Result<(), CommandError> {
        if self.open.is_empty() {
            return Ok(());
        }
        let file = DataFile::of(&self.open, self.copier.number);
        let file = file.map_err(|why| self.unreadable(why))?;
        self.copier
            .backup
            .write(&file.key(&self.directory), &self.open)?;
        self.partition.files.push(file);
        self.open.clear();
        Ok(())
    }

    /// A partition with little traffic would gain a file with every snapshot. Returns a note if one of them is damaged.
    fn join_small_files(&mut self) -> Result<Option<String>, CommandError> {
        // The next snapshot reuses no file that reaches across a hole.
        let is_whole = self.partition.holes.is_empty();
        let Some(from) = join_from(&self.partition.files).filter(|_| is_whole) else {
            return Ok(None);
        };
        for file in self.partition.files.iter().skip(from) {
            match self.copier.backup.read(&file.key(&self.directory), file) {
                Ok(bytes) => self.open.extend(bytes),
                Err(error @ CommandError::Damaged { .. }) => {
                    return Ok(Some(format!("is copied anew: {error}")));
                }
                Err(error) => return Err(error),
            }
        }
        self.partition.files.truncate(from);
        self.close_file().map(|()| None)
    }

    fn unreadable(&self, why: impl Display) -> CommandError {
        CommandError::Cluster(ClientError::cannot("read it", why))
    }
}

/// The files of an earlier copy that a later one may keep, if its log begins at `start`.
fn lasting_files(previous: &Partition, start: i64) -> impl DoubleEndedIterator<Item = &DataFile> {
    // The objects of a hole may have been restored.
    let hole = previous.holes.iter().find(|it| it.1 > start);
    let ends = hole.map(|it| it.0).into_iter().chain(previous.stable_end);
    let end = ends.min().unwrap_or(i64::MAX);
    (previous.files.iter()).filter(move |it| start < it.end && it.end <= end)
}

/// The note for offsets that were deleted before they were read.
fn lost(from: i64, end: i64) -> String {
    format!(
        "has lost the offsets {from} to {} before a snapshot had them",
        end - 1
    )
}
