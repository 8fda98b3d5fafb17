//! `consume --share`: takes records from a share group, prints them, and then acknowledges them.

use std::io::Write;
use std::time::{Duration, Instant};

use chronik_admin::groups::{self, ResetTo, TopicSelection};
use chronik_client::{Client, ClientError, ClientResult, Lent, ShareMember};
use chronik_model::batch::{RecordView, batches, records};
use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, Offset};
use chronik_protocol::share::{AcknowledgementBatch, acknowledge};

use super::args::Acknowledge;
use super::{ConsumeArgs, DECOMPRESS_LIMITS, Decoding, MAX_WAIT, ended_idle, is_done, unreadable};
use crate::args::RecordFormat;
use crate::output::warn;
use crate::record_format::write_record;

/// Records of one fetch. Other members can not have them until they are printed.
const MAX_RECORDS: u64 = 100;

/// The reading of one topic as a queue.
pub(super) struct Worker<'a> {
    pub(super) args: &'a ConsumeArgs,
    pub(super) client: &'a mut Client,
    pub(super) format: RecordFormat,
    pub(super) decoding: Decoding,
    pub(super) out: &'a mut dyn Write,
    pub(super) printed: u64,
}

impl Worker<'_> {
    /// Reads until the count is reached, or no record has come for `idle_limit`.
    pub(super) fn run(mut self, group: &str, idle_limit: Option<Duration>) -> ClientResult<()> {
        let mut member = ShareMember::new(self.client, group, &self.args.topic)?;
        self.set_start(group)?;
        let read = self.read(&mut member, idle_limit);
        if !read.as_ref().is_err_and(ClientError::is_nobody) {
            member.leave(self.client);
        }
        read
    }

    /// A group that has not begun with the topic begins where the arguments say. Without any, its settings decide.
    fn set_start(&mut self, group: &str) -> ClientResult<()> {
        let topic = &self.args.topic;
        let to = self.args.start();
        if to == ResetTo::Latest || groups::has_started(self.client, group, topic)? {
            return Ok(());
        }
        let whole = TopicSelection::whole(topic);
        match groups::reset_shared(self.client, group, &[whole], to, true) {
            // Another member was quicker.
            Err(error)
                if error.code() == Some(ErrorCode::NonEmptyGroup)
                    && groups::has_started(self.client, group, topic)? =>
            {
                Ok(())
            }
            reset => reset.map(drop),
        }
    }

    fn read(&mut self, member: &mut ShareMember, idle_limit: Option<Duration>) -> ClientResult<()> {
        let (began, mut last_record) = (Instant::now(), Instant::now());
        let mut scratch = Decompressor::new();
        while !is_done(self.args, self.printed) {
            let idle = last_record.elapsed();
            if let Some(limit) = idle_limit.filter(|limit| idle >= *limit) {
                return ended_idle(self.args, self.printed, limit);
            }
            let longest = MAX_WAIT.min(self.client.timeout() / 2);
            let wait = idle_limit.map_or(longest, |limit| limit.saturating_sub(idle).min(longest));
            let wanted = i32::try_from(self.left().min(MAX_RECORDS)).unwrap_or(1);
            let was_joining = !member.is_assigned() && began.elapsed() < self.client.timeout();
            let all = member.fetch(self.client, wanted, wait)?;
            for lent in &all {
                let acknowledgements = self.print(lent, &mut scratch)?;
                // What nobody could read is not acknowledged.
                self.out.flush()?;
                if !acknowledgements.is_empty()
                    && !member.acknowledge(self.client, lent, acknowledgements)?
                {
                    let (topic, index) = (&self.args.topic, lent.partition.0);
                    warn(&format!(
                        "records of {topic} [{index}] may be delivered again: their lock has ended, or their leader has changed"
                    ));
                }
            }
            if was_joining || !all.is_empty() {
                last_record = Instant::now();
            }
        }
        Ok(())
    }

    /// Prints the acquired records up to the count. Acquired offsets before that place that have no record are gaps.
    fn print(
        &mut self,
        lent: &Lent,
        scratch: &mut Decompressor,
    ) -> ClientResult<Vec<AcknowledgementBatch>> {
        let first = Offset(lent.acquired.first().map_or(0, |it| it.first_offset));
        let unreadable = unreadable(&self.args.topic, lent.partition, first);
        let mut printed = Vec::new();
        for batch in batches(&lent.batches) {
            let batch = batch.map_err(unreadable)?;
            batch.check_crc().map_err(unreadable)?;
            if batch.header().is_control() {
                continue;
            }
            for record in records(&batch, scratch, DECOMPRESS_LIMITS).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                let offset = record.offset.0;
                let at = lent.acquired.partition_point(|it| it.last_offset < offset);
                let Some(range) = lent.acquired.get(at).filter(|it| it.first_offset <= offset)
                else {
                    continue;
                };
                if is_done(self.args, self.printed) {
                    return Ok(acknowledgements(
                        lent,
                        &printed,
                        offset - 1,
                        self.args.acknowledge,
                    ));
                }
                self.write(lent, &record, range.delivery_count)?;
                printed.push(offset);
            }
        }
        Ok(acknowledgements(
            lent,
            &printed,
            i64::MAX,
            self.args.acknowledge,
        ))
    }

    fn write(
        &mut self,
        lent: &Lent,
        record: &RecordView<'_>,
        delivery_count: i16,
    ) -> ClientResult<()> {
        let decoded = self.decoding.decode(self.client, lent.partition, record)?;
        let mut line = Vec::new();
        write_record(
            &self.args.topic,
            lent.partition,
            record,
            &decoded,
            self.format,
            &mut line,
        )?;
        if self.format == RecordFormat::Json {
            line.truncate(line.len() - "}\n".len());
            writeln!(line, r#","delivery_count":{delivery_count}}}"#)?;
        }
        self.printed += 1;
        Ok(self.out.write_all(&line)?)
    }

    /// Records that may still be printed.
    fn left(&self) -> u64 {
        self.args.count.unwrap_or(u64::MAX) - self.printed
    }
}

/// Runs of one type over the acquired offsets up to `last`. `printed` is in order.
fn acknowledgements(
    lent: &Lent,
    printed: &[i64],
    last: i64,
    how: Acknowledge,
) -> Vec<AcknowledgementBatch> {
    let kind = match how {
        Acknowledge::Accept => acknowledge::ACCEPT,
        Acknowledge::Release => acknowledge::RELEASE,
        Acknowledge::Reject => acknowledge::REJECT,
    };
    let mut runs: Vec<AcknowledgementBatch> = Vec::new();
    let mut add = |first_offset: i64, last_offset: i64, kind: i8| match runs.last_mut() {
        _ if last_offset < first_offset => {}
        Some(run) if run.last_offset + 1 == first_offset && run.acknowledge_types == [kind] => {
            run.last_offset = last_offset;
        }
        Some(_) | None => runs.push(AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        }),
    };
    let mut printed = printed.iter().copied().peekable();
    for range in &lent.acquired {
        let mut next = range.first_offset;
        while let Some(offset) = printed.next_if(|it| *it <= range.last_offset) {
            add(next, offset - 1, acknowledge::GAP);
            add(offset, offset, kind);
            next = offset + 1;
        }
        add(next, range.last_offset.min(last), acknowledge::GAP);
    }
    runs
}

#[cfg(test)]
mod tests {
    use chronik_model::{NodeId, PartitionIndex};
    use chronik_protocol::share::AcquiredRecords;

    use super::*;

    #[test]
    fn offsets_without_records_are_gaps_and_what_was_not_printed_is_left_out() {
        let range = |(first_offset, last_offset)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 1,
        };
        let lent = Lent {
            leader: NodeId(0),
            partition: PartitionIndex(0),
            batches: bytes::Bytes::new(),
            acquired: [(0, 1), (2, 3), (8, 1_000_000_000)].map(range).into(),
        };
        let check = |printed: &[i64], last, expected: &[(i64, i64, i8)]| {
            let runs = acknowledgements(&lent, printed, last, Acknowledge::Reject).into_iter();
            let runs = runs.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]));
            assert_eq!(Vec::from_iter(runs), expected);
        };
        check(
            &[1, 2, 9],
            i64::MAX,
            &[
                (0, 0, 0),
                (1, 2, 3),
                (3, 3, 0),
                (8, 8, 0),
                (9, 9, 3),
                (10, 1_000_000_000, 0),
            ],
        );
        check(&[0], 2, &[(0, 0, 3), (1, 2, 0)]);
        check(&[], -1, &[]);
    }
}
