//! Copies the records that a group without dead letters has given up. Its state has their offsets, until they are cancelled.

use std::ops::Range;

use chronik_client::{ClientResult, Isolation, LogMark, list_offsets};
use chronik_client_core::calls::EARLIEST;
use chronik_model::share_change::RecordAction;
use chronik_model::{ErrorCode, GivenUpSpans, Offset, PartitionIndex, TopicId};

use super::{PENDING_BYTES, Run, Source};
use crate::groups::reads::Reads;
use crate::groups::shared::setting;
use crate::groups::standings::Place;
use crate::groups::{Committed, Stored};

/// Most reads whose copies are written together.
const MAX_PIECES: usize = 1_000;

/// The reads whose originals are not cancelled yet.
struct Pieces {
    reads: Reads,
    open: Vec<Piece>,
    /// Of their records.
    bytes: usize,
}

/// What one read has brought.
struct Piece {
    source: Source,
    offsets: Range<Offset>,
    /// Those of them that are not copied.
    left: Vec<Offset>,
}

impl Run<'_> {
    /// Takes those of all partitions, which come with their start offsets.
    pub(super) fn take_all_given_up(
        &mut self,
        starts: Vec<(Committed, (i64, Stored))>,
    ) -> ClientResult<()> {
        let redrive = self.redrive;
        let wanted = Vec::from_iter(starts.into_iter().filter_map(|(it, (_, stored))| {
            let is_wanted = redrive.topic.as_ref().is_none_or(|only| *only == it.topic)
                && (redrive.since_ms).is_none_or(|ms| Some(ms) <= stored.last_loss_ms);
            let kept = stored.kept.filter(|it| is_wanted && !it.spans.is_empty())?;
            Some((
                (it.topic, PartitionIndex(it.partition)),
                Offset(it.offset),
                kept,
            ))
        }));
        if wanted.is_empty() {
            return Ok(());
        }
        let isolation = match setting(self.client, &redrive.group, "share.isolation.level")? {
            Some(level) if level == "read_committed" => Isolation::ReadCommitted,
            Some(_) | None => Isolation::ReadUncommitted,
        };
        let names = Vec::from_iter(wanted.iter().map(|it| it.0.clone()));
        let log_starts = list_offsets(self.client, &names, LogMark::uncommitted(EARLIEST))?;
        let planned = wanted.iter().flat_map(|(name, _, kept)| {
            let log_start = log_starts[name];
            (kept.spans.iter()).map(move |it| (name.clone(), it.0.max(log_start)..it.1))
        });
        let mut pieces = Pieces {
            reads: Reads::new(isolation, planned),
            open: Vec::new(),
            bytes: 0,
        };
        // Whoever may not cancel would copy the same records in each run. An empty span is refused only after that check.
        let empty = wanted
            .iter()
            .map(|(name, start, _)| ((name.0.clone(), name.1.0), *start..*start));
        let empty = Vec::from_iter(empty);
        let allowed = self.forget(&empty);
        let mut all = wanted.iter().zip(&empty).enumerate();
        let taken =
            all.try_for_each(
                |(at, ((name, start, kept), (source, _)))| match allowed.get(at) {
                    Some(Err(error)) if error.code() != Some(ErrorCode::InvalidRequest) => {
                        Err(error.clone())
                    }
                    Some(_) | None => {
                        self.take_given_up(&mut pieces, source, (log_starts[name], *start), kept)
                    }
                },
            );
        let settled = self.settle(&mut pieces);
        taken.and(settled)
    }

    /// Takes those of one partition, in which the group has finished all records below `start`.
    fn take_given_up(
        &mut self,
        pieces: &mut Pieces,
        source: &Source,
        (log_start, start): (Offset, Offset),
        kept: &GivenUpSpans,
    ) -> ClientResult<()> {
        let redrive = self.redrive;
        for &(first, end) in &kept.spans {
            let first = first.max(log_start).min(end);
            let exact = kept.exact_from.clamp(first, end);
            // Behind the start offset, unfinished records may be among them.
            let copied = match redrive.with_finished {
                true => start.clamp(first, exact),
                false => first,
            };
            if copied < exact {
                self.counts_of(source).mixed += exact.0.abs_diff(copied.0);
            }
            self.take_span(source, first..copied, pieces)?;
            self.take_span(source, exact..end, pieces)?;
        }
        Ok(())
    }

    fn take_span(
        &mut self,
        source: &Source,
        mut span: Range<Offset>,
        pieces: &mut Pieces,
    ) -> ClientResult<()> {
        let (redrive, place) = (self.redrive, (&source.0, PartitionIndex(source.1)));
        while !span.is_empty() {
            let Some((records, behind)) = pieces.reads.read(self.client, place, span.start)? else {
                self.counts_of(source).missing += span.end.0.abs_diff(span.start.0);
                return Ok(());
            };
            let (read, mut left) = (span.start..behind.min(span.end), Vec::new());
            self.piece = pieces.open.len();
            for record in records
                .into_iter()
                .filter(|it| read.contains(&it.view().offset))
            {
                let (offset, timestamp) = (record.view().offset, record.view().timestamp);
                if (redrive.key.as_deref()).is_some_and(|it| Some(it) != record.view().key) {
                    left.push(offset);
                } else if redrive.since_ms.is_some_and(|ms| timestamp < ms) {
                    // When it was given up is not stored.
                    self.counts_of(source).later += 1;
                    left.push(offset);
                } else {
                    pieces.bytes += record.size_bytes();
                    self.push(source.clone(), offset, (record, true));
                }
            }
            span.start = read.end;
            pieces.open.push(Piece {
                source: source.clone(),
                offsets: read,
                left,
            });
            if pieces.bytes >= PENDING_BYTES || pieces.open.len() >= MAX_PIECES {
                self.settle(pieces)?;
            }
        }
        Ok(())
    }

    /// Writes the copies of all pieces, and only then cancels their originals.
    fn settle(&mut self, pieces: &mut Pieces) -> ClientResult<()> {
        let (mut unwritten, mut copied) = (self.write_rest(), Vec::new());
        pieces.bytes = 0;
        for (at, mut piece) in std::mem::take(&mut pieces.open).into_iter().enumerate() {
            piece.left.extend(unwritten.remove(&at).unwrap_or_default());
            piece.left.sort_unstable();
            let mut start = piece.offsets.start;
            for end in piece.left.into_iter().chain([piece.offsets.end]) {
                if start < end {
                    copied.push((piece.source.clone(), start..end));
                }
                start = end.next();
            }
        }
        let forgotten: ClientResult<()> = self.forget(&copied).into_iter().collect();
        let advice = ". Their copies are written, and the next run may copy them again";
        forgotten.map_err(|it| it.advising(advice))?;
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Cancels originals, so that no later run copies them. A topic that fails does not keep the others from it. Without `execute`
    /// there are no results.
    fn forget(&mut self, spans: &[(Source, Range<Offset>)]) -> Vec<ClientResult<()>> {
        let mut results = Vec::new();
        if !self.redrive.execute {
            return results;
        }
        for same in spans.chunk_by(|a, b| a.0.0 == b.0.0) {
            let places = Vec::from_iter(same.iter().map(|((topic, index), span)| {
                let place = Place {
                    group: &self.redrive.group,
                    topic,
                    topic_id: self.client.kept_id(topic).unwrap_or(TopicId::ZERO),
                    index: PartitionIndex(*index),
                    verb: "cancel the redriven",
                };
                (place, vec![(span.start, span.end)])
            }));
            match Place::change_all(self.client, RecordAction::CancelAll, &places) {
                Ok(changed) => results.extend(changed.into_iter().map(|it| it.map(drop))),
                Err(error) => results.extend(vec![Err(error); same.len()]),
            }
        }
        results
    }
}
