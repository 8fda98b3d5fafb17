//! `consume`: reads partitions from their leaders and prints the records.

mod args;
mod decoding;
pub(crate) mod share;

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use chronik_admin::groups::{ResetTo, TopicSelection};
use chronik_client::{
    Client, ClientError, ClientResult, EARLIEST, Fetched, IfMissing, LATEST, Member, Reader, Retry,
    Standing, Target, is_transient, list_offset_as, now_ms,
};
use chronik_model::batch::{Aborted, BatchError, BatchView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{IntoBTree, NodeId, Offset, PartitionIndex, TopicName};

use crate::args::{GlobalArgs, OutputFormat, RecordFormat};
use crate::record_format::write_record;
use crate::stop;
use decoding::Decoding;

pub use args::{Acknowledge, ConsumeArgs};

/// Runs `consume` until its count, its end or its timeout is reached; for ever without any of them.
pub(crate) fn run(
    args: &ConsumeArgs,
    client: &mut Client,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    if args.group.is_some() {
        stop::catch_signals(client.timeout());
    }
    stop::finish(consume(args, client, globals, out))
}

fn consume(
    args: &ConsumeArgs,
    client: &mut Client,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let format = match globals.output {
        OutputFormat::Json => RecordFormat::Json,
        OutputFormat::Table => args.format,
    };
    let decoding = Decoding::new(args, format, globals)?;
    if let Some(group) = args.group.as_ref().filter(|_| args.share) {
        let worker = share::Worker {
            args,
            client,
            format,
            decoding,
            out,
            printed: 0,
        };
        return worker.run(group, globals.timeout);
    }
    let mut consumer = Consumer {
        args,
        client,
        format,
        decoding,
        out,
        positions: BTreeMap::new(),
        printed: 0,
        scratch: Decompressor::new(),
        failing: BTreeMap::new(),
        member: args
            .group
            .as_ref()
            .map(|group| Member::new(group, &args.topic)),
        next_commit: Instant::now() + COMMIT_INTERVAL,
    };
    consumer.join()?;
    let read = consumer.read(globals.timeout);
    if read.as_ref().is_err_and(ClientError::is_nobody) {
        // Nor is anybody there to be told how far it came.
        consumer.member = None;
    }
    // What was printed counts as consumed, also when reading ended with a failure.
    let left = consumer.leave();
    read.and(left)
}

/// The reading of one topic.
struct Consumer<'a> {
    args: &'a ConsumeArgs,
    client: &'a mut Client,
    format: RecordFormat,
    decoding: Decoding,
    out: &'a mut dyn Write,
    positions: BTreeMap<PartitionIndex, Position>,
    printed: u64,
    scratch: Decompressor,
    /// Attempts since a partition was last read as it should be: others that go on do not excuse it.
    failing: BTreeMap<PartitionIndex, Retry>,
    /// The group that shares the partitions, if any.
    member: Option<Member>,
    next_commit: Instant,
}

/// How far a partition was read.
#[derive(Debug, Clone, Copy)]
struct Position {
    next: Offset,
    /// Where to stop, if reading ends at the end.
    end: Option<Offset>,
    /// Whether anything was read: an offset that is out of range now was deleted meanwhile.
    started: bool,
    /// What the group knows.
    committed: Offset,
}

impl Position {
    fn is_at_end(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

impl Consumer<'_> {
    /// Joins the group if there is one, and finds out where to read.
    fn join(&mut self) -> ClientResult<()> {
        let Some(mut member) = self.member.take() else {
            return self.find_positions();
        };
        let joined = self.join_as(&mut member);
        self.member = Some(member);
        joined
    }

    fn join_as(&mut self, member: &mut Member) -> ClientResult<()> {
        self.client.topic(&self.args.topic, IfMissing::Fail)?;
        let partitions = member.join(self.client)?;
        // Among them may be new ones.
        self.client.forget_topic(&self.args.topic);
        self.failing.clear();
        let committed = member.committed(self.client, &partitions)?;
        let mut before = std::mem::take(&mut self.positions);
        for index in partitions {
            let committed = committed.get(&index).copied();
            let known = before.remove(&index);
            let as_before = committed.unwrap_or(NOTHING_COMMITTED);
            match known.filter(|known| known.committed == as_before) {
                // Nobody has read on since: what was printed is not printed again.
                Some(known) => drop(self.positions.insert(index, known)),
                None => self.start_at(index, committed)?,
            }
        }
        Ok(())
    }

    /// Stays in the group: heartbeats, commits what was printed, and joins again when told to. Whether it did that.
    fn keep_membership(&mut self) -> ClientResult<bool> {
        let Some(mut member) = self.member.take() else {
            return Ok(false);
        };
        let standing = self.stay(&mut member);
        self.member = Some(member);
        match standing? {
            Standing::Member => Ok(false),
            Standing::Rejoin => self.join().map(|()| true),
        }
    }

    fn stay(&mut self, member: &mut Member) -> ClientResult<Standing> {
        let standing = member.heartbeat(self.client)?;
        if standing == Standing::Member && Instant::now() < self.next_commit {
            return Ok(standing);
        }
        let committed = self.commit(member)?;
        Ok(match committed {
            Standing::Member => standing,
            Standing::Rejoin => committed,
        })
    }

    fn commit(&mut self, member: &mut Member) -> ClientResult<Standing> {
        self.next_commit = Instant::now() + COMMIT_INTERVAL;
        let changed = self
            .positions
            .iter()
            .filter(|(_, it)| it.next != it.committed);
        let offsets: BTreeMap<_, _> = changed
            .map(|(index, position)| (*index, position.next))
            .into_btree();
        if offsets.is_empty() {
            return Ok(Standing::Member);
        }
        let standing = member.commit(self.client, &offsets)?;
        if standing == Standing::Member {
            for (index, committed) in offsets {
                if let Some(position) = self.positions.get_mut(&index) {
                    position.committed = committed;
                }
            }
        }
        Ok(standing)
    }

    fn leave(&mut self) -> ClientResult<()> {
        let flushed = self.out.flush();
        let Some(mut member) = self.member.take() else {
            return Ok(flushed?);
        };
        // What nobody could read was not consumed.
        let committed = match flushed {
            Ok(()) => self.commit(&mut member).map(|_standing| ()),
            Err(error) => Err(error.into()),
        };
        member.leave(self.client);
        committed
    }

    fn find_positions(&mut self) -> ClientResult<()> {
        let (topic, partitions) = (self.args.topic.clone(), self.args.partition.clone());
        let wanted = TopicSelection::resolve(self.client, &[TopicSelection { topic, partitions }])?;
        wanted.iter().try_for_each(|it| self.start_at(it.1, None))
    }

    /// Starts a partition where its group left off, or else where the arguments say.
    fn start_at(&mut self, index: PartitionIndex, committed: Option<Offset>) -> ClientResult<()> {
        let args = self.args;
        let mut find = |to: ResetTo| to.resolve(now_ms(), None, |at| self.list_offset(index, at));
        let end = args.has_end().then(|| find(ResetTo::Latest)).transpose()?;
        let until = args.until.map(&mut find).transpose()?;
        let next = committed.map_or_else(|| find(args.start()), Ok)?;
        let position = Position {
            next,
            end: end.into_iter().chain(until).min(),
            // A group's offset was reached by reading, once.
            started: committed.is_some(),
            committed: committed.unwrap_or(NOTHING_COMMITTED),
        };
        self.positions.insert(index, position);
        Ok(())
    }

    fn read(&mut self, idle_limit: Option<Duration>) -> ClientResult<()> {
        let mut last_record = Instant::now();
        loop {
            if is_done(self.args, self.printed) || self.at_end() {
                return Ok(());
            }
            let idle = last_record.elapsed();
            if idle_limit.is_some_and(|limit| idle >= limit) {
                return ended_idle(self.args, self.printed, idle_limit.unwrap_or(idle));
            }
            // Brokers answer within half of the time after which they count as lost.
            let longest = MAX_WAIT.min(self.client.timeout() / 2);
            let wait = idle_limit.map_or(longest, |limit| limit.saturating_sub(idle).min(longest));
            if self.read_round(wait)? {
                last_record = Instant::now();
            }
            self.out.flush()?;
            if self.keep_membership()? {
                // Nothing was asked for meanwhile.
                last_record = Instant::now();
            }
        }
    }

    /// Whether reading ends at the ends, and is there.
    fn at_end(&self) -> bool {
        let mut positions = self.positions.values();
        self.args.has_end() && positions.all(Position::is_at_end)
    }

    /// Asks every leader once; whether records came.
    fn read_round(&mut self, wait: Duration) -> ClientResult<bool> {
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        let unfinished = self.positions.iter().filter(|(_, it)| !it.is_at_end());
        for (index, position) in unfinished {
            let leader = self.client.leader(&self.args.topic, *index)?;
            by_leader
                .entry(leader)
                .or_default()
                .push((*index, position.next));
        }
        if by_leader.is_empty() {
            // A member without partitions waits for its share.
            std::thread::sleep(wait);
        }
        // The leaders are asked one after the other, so that each may wait its share only.
        let leaders = u32::try_from(by_leader.len()).unwrap_or(u32::MAX).max(1);
        let reader = Reader {
            isolation: self.args.isolation_level,
            max_bytes: PARTITION_MAX_BYTES,
            wait: wait / leaders,
        };
        let mut found = false;
        for (leader, from) in by_leader {
            match reader.read_all(self.client, Target::Broker(leader), &self.args.topic, &from) {
                Ok(answers) => {
                    for (index, fetched) in answers {
                        found |= self.take(index, fetched)?;
                    }
                }
                // Reading twice does no harm: any broken connection may be tried again. The first partition stands for all.
                Err(ClientError::Connect { .. } | ClientError::Lost { .. })
                    if self.pause(from[0].0) => {}
                Err(error) => return Err(error),
            }
            if self.is_interrupted() {
                break;
            }
        }
        Ok(found)
    }

    fn list_offset(&mut self, index: PartitionIndex, timestamp: i64) -> ClientResult<Offset> {
        list_offset_as(
            self.client,
            &self.args.topic,
            index,
            timestamp,
            self.args.isolation_level,
        )
    }

    /// Prints what a partition sent and moves its position; whether there were records.
    fn take(&mut self, index: PartitionIndex, fetched: Fetched) -> ClientResult<bool> {
        let Some(mut position) = self.positions.get(&index).copied() else {
            return Ok(false);
        };
        let (bytes, mut aborted) = match fetched {
            Fetched::Batches { bytes, aborted, .. } => (bytes, aborted),
            Fetched::OutOfRange => return self.out_of_range(index, position).map(|()| false),
            Fetched::Refused(code) => return self.try_again(index, code).map(|()| false),
        };
        self.failing.remove(&index);
        position.started = true;
        let printed_before = self.printed;
        for batch in batches(&bytes) {
            let unreadable = unreadable(&self.args.topic, index, position.next);
            let batch = batch.map_err(unreadable)?;
            batch.check_crc().map_err(unreadable)?;
            let next = match Aborted::covers(&mut aborted, batch.header()) {
                true => batch.header().next_offset(),
                false => self.print_batch(index, position, &batch)?,
            };
            position.next = position.next.max(next);
            // A later batch would move a group beyond records that were not printed.
            if self.is_interrupted() || position.is_at_end() {
                break;
            }
        }
        self.positions.insert(index, position);
        Ok(self.printed > printed_before)
    }

    /// Prints the records from the position to the end, and returns where to go on; a batch may begin
    /// before the one and end after the other. Control records are for brokers and clients, not for
    /// people.
    fn print_batch(
        &mut self,
        index: PartitionIndex,
        position: Position,
        batch: &BatchView<'_>,
    ) -> ClientResult<Offset> {
        let behind = batch.header().next_offset();
        if batch.header().is_control() {
            return Ok(behind);
        }
        let unreadable = unreadable(&self.args.topic, index, position.next);
        for record in records(batch, &mut self.scratch, DECOMPRESS_LIMITS).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            let at_end = position.end.is_some_and(|end| record.offset >= end);
            if at_end || is_done(self.args, self.printed) {
                // A group goes on with the first record that was not printed.
                return Ok(record.offset);
            }
            if record.offset >= position.next {
                let decoded = self.decoding.decode(self.client, index, &record)?;
                write_record(
                    &self.args.topic,
                    index,
                    &record,
                    &decoded,
                    self.format,
                    self.out,
                )?;
                self.printed += 1;
                // Whoever reads the output may be slow: that is no reason to lose the membership.
                if let Some(member) = &mut self.member
                    && member.heartbeat(self.client)? == Standing::Rejoin
                {
                    return Ok(record.offset.next());
                }
            }
        }
        Ok(behind)
    }

    /// An offset given by the person is wrong; one reached by reading was deleted by retention,
    /// and reading goes on with the oldest record there is.
    fn out_of_range(&mut self, index: PartitionIndex, position: Position) -> ClientResult<()> {
        let start = self.list_offset(index, EARLIEST)?;
        if position.started {
            self.positions.insert(
                index,
                Position {
                    next: start,
                    ..position
                },
            );
            return Ok(());
        }
        let end = self.list_offset(index, LATEST)?;
        let (topic, index, next) = (&self.args.topic, index.0, position.next);
        Err(ClientError::Usage(format!(
            "offset {next} is outside of {topic} [{index}], which has {start} to {end}. Start at \
             one of these, or at --offset earliest or latest"
        )))
    }

    /// Pauses after a code that passes; fails with every other, or when the time is used up.
    fn try_again(&mut self, index: PartitionIndex, code: i16) -> ClientResult<()> {
        if is_transient(code) && self.pause(index) {
            return Ok(());
        }
        Err(ClientError::refused(
            format!("read topic {}", self.args.topic),
            code,
            None,
        ))
    }

    /// Pauses because of a partition that has failed.
    fn pause(&mut self, index: PartitionIndex) -> bool {
        self.client.forget_topic(&self.args.topic);
        let (retry, timeout) = (self.failing.entry(index), self.client.timeout());
        retry.or_insert_with(|| Retry::within(timeout)).again()
    }

    /// Whether what else was fetched is not to be printed: there is enough, or it may be another member's now.
    fn is_interrupted(&self) -> bool {
        is_done(self.args, self.printed) || self.member.as_ref().is_some_and(Member::has_to_rejoin)
    }
}

/// Whether nothing more is to be printed.
fn is_done(args: &ConsumeArgs, printed: u64) -> bool {
    stop::is_asked() || args.count.is_some_and(|count| printed >= count)
}

/// Running out of time is a failure only for those who wanted a number of records.
fn ended_idle(args: &ConsumeArgs, printed: u64, limit: Duration) -> ClientResult<()> {
    let Some(count) = args.count else {
        return Ok(());
    };
    let (topic, seconds) = (&args.topic, limit.as_secs_f64());
    let next = match args.start() == ResetTo::Latest && !args.share {
        true => ". Older records need --from-beginning",
        false => "",
    };
    let why = format!("{printed} arrived, and none for {seconds} s");
    Err(ClientError::cannot(format!("read {count} records from {topic}"), why).advising(next))
}

/// Makes errors about bytes that are no batches.
fn unreadable(
    topic: &TopicName,
    index: PartitionIndex,
    offset: Offset,
) -> impl Fn(BatchError) -> ClientError + Copy {
    move |error| {
        let what = format!("read {topic} [{}] from offset {offset}", index.0);
        ClientError::cannot(what, error)
    }
}

/// Before the first commit: differs from every offset that can be committed.
const NOTHING_COMMITTED: Offset = Offset(-1);
/// Records that were printed since the last commit are printed again after a crash.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How long brokers wait for a record to arrive.
const MAX_WAIT: Duration = Duration::from_millis(500);
const PARTITION_MAX_BYTES: i32 = 1 << 20;
/// Far above `max.message.bytes` of any sane topic, far below a machine's memory.
pub(crate) const DECOMPRESS_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 256 << 20,
    max_ratio: 1_024,
};
