//! `consume --share`: takes records from a share group, prints them, and then acknowledges them.

use std::io::Write;
use std::time::{Duration, Instant};

use chronik_admin::groups::{self, ResetTo, TopicSelection};
use chronik_client::{Client, ClientError, ClientResult, Lent, ShareMember};
use chronik_model::batch::{RecordView, batches, records};
use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, Offset, TopicName};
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
        // Without an argument that says where, the group's settings decide.
        if self.args.start() != ResetTo::Latest {
            start_at(self.client, group, &self.args.topic, self.args.start())?;
        }
        let read = self.read(&mut member, idle_limit);
        if !read.as_ref().is_err_and(ClientError::is_nobody) {
            member.leave(self.client);
        }
        read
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
        let args = self.args;
        let kind = match args.acknowledge {
            Acknowledge::Accept => acknowledge::ACCEPT,
            Acknowledge::Release => acknowledge::RELEASE,
            Acknowledge::Reject => acknowledge::REJECT,
        };
        let (mut printed, mut last) = (Vec::new(), i64::MAX);
        each_acquired(&args.topic, lent, scratch, &mut |record, delivery_count| {
            if is_done(args, self.printed) {
                last = record.offset.0 - 1;
                return Ok(false);
            }
            self.write(lent, record, delivery_count)?;
            printed.push((record.offset.0, kind));
            Ok(true)
        })?;
        Ok(acknowledgements(lent, &printed, last))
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

/// Makes a group begin at `to`, unless it has begun with the topic.
pub(crate) fn start_at(
    client: &mut Client,
    group: &str,
    topic: &TopicName,
    to: ResetTo,
) -> ClientResult<()> {
    if groups::has_started(client, group, topic)? {
        return Ok(());
    }
    match groups::reset_shared(client, group, &[TopicSelection::whole(topic)], to, true) {
        // Another member was quicker.
        Err(error)
            if error.code() == Some(ErrorCode::NonEmptyGroup)
                && groups::has_started(client, group, topic)? =>
        {
            Ok(())
        }
        reset => reset.map(drop),
    }
}

/// Shows `take` each record that the member holds, with its delivery count, until that returns `false`.
pub(crate) fn each_acquired(
    topic: &TopicName,
    lent: &Lent,
    scratch: &mut Decompressor,
    take: &mut dyn FnMut(&RecordView<'_>, i16) -> ClientResult<bool>,
) -> ClientResult<()> {
    let first = Offset(lent.acquired.first().map_or(0, |it| it.first_offset));
    let unreadable = unreadable(topic, lent.partition, first);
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
            if let Some(range) = lent.acquired.get(at).filter(|it| it.first_offset <= offset)
                && !take(&record, range.delivery_count)?
            {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Runs of one type over the acquired offsets up to `last`. `kinds` has the offset and type of each record, in order. The
/// other offsets are gaps.
pub(crate) fn acknowledgements(
    lent: &Lent,
    kinds: &[(i64, i8)],
    last: i64,
) -> Vec<AcknowledgementBatch> {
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
    let mut kinds = kinds.iter().copied().peekable();
    for range in &lent.acquired {
        let mut next = range.first_offset;
        while let Some((offset, kind)) = kinds.next_if(|it| it.0 <= range.last_offset) {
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
            let kinds = Vec::from_iter(printed.iter().map(|it| (*it, acknowledge::REJECT)));
            let runs = acknowledgements(&lent, &kinds, last).into_iter();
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
