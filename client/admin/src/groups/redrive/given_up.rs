//! Copies the records that a group without dead letters has given up. Its state has their offsets, until they are cancelled.

use std::ops::Range;

use chronik_client::{Client, ClientError, ClientResult, Isolation, LogMark, check, list_offsets};
use chronik_client_core::calls::EARLIEST;
use chronik_model::{ErrorCode, GivenUpSpans, Offset, PartitionIndex};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::shares::{CancelRequest, Field};

use super::{Run, Source};
use crate::groups::reads::Reads;
use crate::groups::shared::setting;
use crate::groups::{Committed, Stored};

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
        let mut reads = Reads::new(isolation, planned);
        for (name, start, kept) in &wanted {
            let source = (name.0.clone(), name.1.0);
            self.take_given_up(&mut reads, &source, (log_starts[name], *start), kept)?;
        }
        Ok(())
    }

    /// Takes those of one partition, in which the group has finished all records below `start`.
    fn take_given_up(
        &mut self,
        reads: &mut Reads,
        source: &Source,
        (log_start, start): (Offset, Offset),
        kept: &GivenUpSpans,
    ) -> ClientResult<()> {
        let redrive = self.redrive;
        // Whoever may not cancel would copy the same records in each run. An empty span is refused only after that check.
        if let Err(error) = self.forget(source, start..start)
            && error.code() != Some(ErrorCode::InvalidRequest)
        {
            return Err(error);
        }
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
            self.take_span(source, first..copied, reads)?;
            self.take_span(source, exact..end, reads)?;
        }
        Ok(())
    }

    fn take_span(
        &mut self,
        source: &Source,
        mut span: Range<Offset>,
        reads: &mut Reads,
    ) -> ClientResult<()> {
        let (redrive, place) = (self.redrive, (&source.0, PartitionIndex(source.1)));
        while !span.is_empty() {
            let Some((records, behind)) = reads.read(self.client, place, span.start)? else {
                self.counts_of(source).missing += span.end.0.abs_diff(span.start.0);
                return Ok(());
            };
            let (read, mut left) = (span.start..behind.min(span.end), Vec::new());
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
                    self.push(source.clone(), offset, (record, true));
                }
            }
            left.extend(self.write_rest());
            left.sort_unstable();
            for end in left.into_iter().chain([read.end]) {
                if span.start < end {
                    self.forget(source, span.start..end)?;
                }
                span.start = end.next().min(read.end);
            }
            self.failure.take().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Cancels the originals, so that no later run copies them.
    fn forget(&mut self, (topic, partition): &Source, span: Range<Offset>) -> ClientResult<()> {
        if !self.redrive.execute {
            return Ok(());
        }
        let request = CancelRequest {
            group: self.redrive.group.clone(),
            topic: topic.to_string(),
            partition: *partition,
            start: span.start,
            end: span.end,
        };
        let what = format!("store what is redriven of {topic} [{partition}]");
        let request = OwnRequest::<{ ApiKey::CancelRecords.code() }>(request.encode());
        let ask = |client: &mut Client, leader| {
            let answer = client.call(leader, &request)?;
            let code = ErrorCode::decode(&answer.0).unwrap_or(ErrorCode::UnknownServerError);
            check(code.code(), None, &what)
        };
        let index = PartitionIndex(*partition);
        (self.client).ask_leader(topic, index, ClientError::may_pass, ask)
    }
}
