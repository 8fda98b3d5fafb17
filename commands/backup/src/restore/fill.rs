//! Fills partitions. The answers of a leader say where its log ends, so any run continues any other.

use std::ops::Range;

use bytes::Bytes;
use chronik_cli::CommandError;
use chronik_cli::transfer::cluster::{Cluster, FillStep};
use chronik_cli::transfer::work::Work;
use chronik_model::batch::{BatchBuilder, BatchSpec, batches};
use chronik_model::{LeaderEpoch, Offset, TopicName, TopicPartition, gap};

use crate::backup::Backup;
use crate::snapshot::Partition;

/// Bytes of one request, unless a single batch is larger.
const APPEND_BYTES: usize = 1 << 20;
/// Bytes of the requests that are under way together, and one request more.
const ROUND_BYTES: usize = 4 << 20;
/// A batch must end within so many offsets of the log's end.
const REACH: i64 = i32::MAX as i64;
/// Answers in a row that may bring the log no further: each is a change of leader, or another run at work.
const MAX_SETBACKS: u32 = 100;

/// One partition to fill.
#[derive(Debug)]
pub(super) struct Filling<'a> {
    pub(super) name: &'a TopicName,
    pub(super) partition: TopicPartition,
    /// Where its files lie in the backup.
    pub(super) directory: String,
    pub(super) source: &'a Partition,
    /// Where the log is to end: that of the snapshot, or behind a gap.
    pub(super) end: i64,
    /// Whether this run has created it, so that it is likely to be empty.
    pub(super) is_new: bool,
}

/// How far a partition is.
struct Progress<'a> {
    filling: &'a Filling<'a>,
    /// Where its log ends, as far as its leader has told.
    end: Option<i64>,
    setbacks: u32,
    is_done: bool,
}

/// The requests for several partitions that are sent together.
struct Round<'a> {
    backup: &'a Backup,
    steps: Vec<FillStep<'a>>,
    /// Of their batches.
    bytes: usize,
    most_bytes: usize,
    /// The file that was read last, with its key.
    loaded: (String, Bytes),
}

/// Returns when all replicas in sync have the logs as the snapshot has them.
pub(super) fn fill(
    fillings: &[Filling<'_>],
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
) -> Result<(), CommandError> {
    let likely_end = |it: &Filling<'_>| Some(it.begin()).filter(|at| it.is_new && *at < it.end);
    fill_from(fillings, likely_end, backup, cluster, work)
}

/// [`fill`] for logs that are likely to be full. One round trip shows that for many.
pub(super) fn check(
    fillings: &[Filling<'_>],
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
) -> Result<(), CommandError> {
    fill_from(fillings, |_| None, backup, cluster, work)
}

/// A leader is asked for the end of a log that has no `likely_end`. A wrong one costs bytes, and changes nothing.
fn fill_from(
    fillings: &[Filling<'_>],
    likely_end: fn(&Filling<'_>) -> Option<i64>,
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
) -> Result<(), CommandError> {
    let mut open = Vec::from_iter(fillings.iter().map(|filling| Progress {
        filling,
        end: likely_end(filling),
        setbacks: 0,
        is_done: false,
    }));
    let mut round = Round {
        backup,
        steps: Vec::new(),
        bytes: 0,
        most_bytes: work.burst_bytes(ROUND_BYTES).max(1),
        loaded: Default::default(),
    };
    while !open.is_empty() {
        // The answer to the last step of a partition counts.
        let mut lasts = Vec::new();
        for it in &open {
            if round.bytes < round.most_bytes {
                round.add(it)?;
                lasts.push(round.steps.len() - 1);
            }
        }
        work.spend(std::mem::take(&mut round.bytes))?;
        let answers = cluster.fill(&std::mem::take(&mut round.steps))?;
        for (it, last) in open.iter_mut().zip(lasts) {
            it.advance(answers[last])?;
        }
        open.retain(|it| !it.is_done);
    }
    Ok(())
}

impl Filling<'_> {
    /// The first offset of its log before the trim.
    fn begin(&self) -> i64 {
        let (first, start) = (self.source.files.first(), self.source.start);
        first.map_or(start, |it| it.first.min(start))
    }
}

impl Progress<'_> {
    fn advance(&mut self, answer: Option<i64>) -> Result<(), CommandError> {
        let filling = self.filling;
        if self.end == Some(filling.end) {
            // That was the trim. If it has failed, the log has lost records.
            (self.is_done, self.end) = (answer.is_some(), None);
            self.setbacks += 1;
            return Ok(());
        }
        let end = answer.expect("an append has an offset");
        match self.end.replace(end) {
            Some(before) if end > before => self.setbacks = 0,
            Some(_) => self.setbacks += 1,
            None => {}
        }
        self.is_done = end == filling.end && filling.source.start == 0;
        if self.is_done || (end <= filling.end && self.setbacks < MAX_SETBACKS) {
            return Ok(());
        }
        Err(CommandError::Failed(format!(
            "{} [{}] ends at offset {end}, and does not come to {}",
            filling.name, filling.partition.partition.0, filling.end
        )))
    }
}

impl<'a> Round<'a> {
    /// Adds at least one step of a partition. Each append expects those before it to succeed, and changes nothing otherwise.
    fn add(&mut self, progress: &Progress<'a>) -> Result<(), CommandError> {
        let filling = progress.filling;
        let (closed, source) = ((filling.name, filling.partition), filling.source);
        let begin = filling.begin();
        let Some(mut end) = progress.end else {
            self.steps
                .push(FillStep::append(closed, (begin, begin), Bytes::new()));
            return Ok(());
        };
        if end == filling.end {
            self.steps.push(FillStep::trim(closed, source.start));
        }
        while end < filling.end && self.bytes < self.most_bytes {
            let records = self.records(filling, end)?;
            let last = batches(&records).flatten().last();
            let reached = last.map(|it| it.header().next_offset().0);
            self.bytes += records.len();
            self.steps
                .push(FillStep::append(closed, (begin, end), records));
            end = reached.unwrap_or(filling.end);
        }
        Ok(())
    }

    /// What comes next in a log that ends at `end`.
    fn records(&mut self, filling: &Filling<'_>, end: i64) -> Result<Bytes, CommandError> {
        let source = filling.source;
        let at = source.files.partition_point(|file| file.end <= end);
        if let Some(file) = source.files.get(at) {
            let key = file.key(&filling.directory);
            if self.loaded.0 != key {
                self.loaded.1 = self.backup.read(&key, file)?.into();
                self.loaded.0 = key;
            }
            return Ok(next_batches(&self.loaded.1, end));
        }
        // New records must not take the skipped offsets, nor those at the end that compaction or a transaction has left empty.
        let epoch = LeaderEpoch(source.files.last().map_or(0, |file| file.last_epoch));
        Ok(match end < source.end {
            true => empty_batch(end..source.end, epoch, BatchSpec::default()),
            false => empty_batch(end..filling.end, epoch, gap::batch_spec()),
        })
    }
}

/// The batches of a checked file that come next in a log that ends at `end`.
fn next_batches(file: &Bytes, mut end: i64) -> Bytes {
    let mut taken = 0..0;
    for batch in batches(file).flatten() {
        let (header, size) = (batch.header(), batch.bytes().len());
        let is_in_reach = header.last_offset().0 - end <= REACH;
        if header.next_offset().0 <= end {
            taken = taken.end + size..taken.end + size;
        } else if taken.is_empty() && !is_in_reach {
            let offsets = end..header.base_offset().0;
            return empty_batch(offsets, header.leader_epoch(), BatchSpec::default());
        } else if taken.is_empty() || (is_in_reach && taken.len() + size <= APPEND_BYTES) {
            (taken.end, end) = (taken.end + size, header.next_offset().0);
        } else {
            break;
        }
    }
    file.slice(taken)
}

/// A batch without records that takes these offsets, or as many of them as one batch can.
fn empty_batch(offsets: Range<i64>, leader_epoch: LeaderEpoch, spec: BatchSpec) -> Bytes {
    let (base, end) = (offsets.start, offsets.end);
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset: Offset(base),
        leader_epoch,
        ..spec
    });
    let last = Offset(base + (end - base).min(REACH) - 1);
    let batch = builder.extend_to(last).and_then(|()| builder.finish());
    batch.expect("the offsets fit a batch").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(offset: i64, value_bytes: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(offset),
            ..BatchSpec::default()
        });
        builder
            .append(0, None, Some(&vec![0; value_bytes]), &[])
            .unwrap();
        builder.finish().unwrap()
    }

    /// First and end offset of each batch of each request, from a log that ends at `end`.
    fn requests(file: &[Vec<u8>], mut end: i64) -> Vec<Vec<(i64, i64)>> {
        let file = Bytes::from(file.concat());
        let next = || {
            let bytes = next_batches(&file, end);
            let headers = batches(&bytes).map(|it| *it.unwrap().header());
            let offsets: Vec<_> = headers
                .map(|it| (it.base_offset().0, it.next_offset().0))
                .collect();
            end = offsets.last()?.1;
            Some(offsets)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn requests_continue_the_log_and_have_a_limit() {
        let file = [
            batch(3, 9),
            batch(4, 9),
            batch(9, 9),
            batch(10, APPEND_BYTES),
            batch(11, 9),
        ];
        assert_eq!(
            requests(&file, 4),
            [vec![(4, 5), (9, 10)], vec![(10, 11)], vec![(11, 12)]]
        );
    }

    #[test]
    fn a_gap_that_no_segment_spans_gets_empty_batches() {
        let far = 2 * REACH + 10;
        let expected = [
            (0, 1),
            (1, REACH + 1),
            (REACH + 1, 2 * REACH + 1),
            (far, far + 1),
        ];
        assert_eq!(
            requests(&[batch(0, 9), batch(far, 9)], 0),
            expected.map(|it| vec![it])
        );
    }
}
