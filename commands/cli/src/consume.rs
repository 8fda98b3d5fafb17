//! `consume`: reads partitions from their leaders and prints the records.

mod args;
mod decoding;
pub(crate) mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use chronik_admin::groups::{ResetTo, TopicSelection};
use chronik_client::calls::FetchPosition;
use chronik_client::{
    Client, ClientError, ClientResult, EARLIEST, Fetched, IfMissing, KnownOffsets, LATEST, Member,
    Reader, Retry, Standing, Target, now_ms,
};
use chronik_model::batch::{Aborted, BatchError, BatchView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicName};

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
    let topic = client.topic(&args.topic, IfMissing::Fail)?;
    client.keep_to(&topic);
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
        is_behind: false,
        rounds: 0,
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
    /// Since when a partition has not been read as it should be, and the attempts since: others that go on do not excuse it.
    failing: BTreeMap<PartitionIndex, (Instant, Retry)>,
    /// Whether the last round has found so much that more is likely to be there.
    is_behind: bool,
    rounds: u64,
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
    /// The last round that has brought a batch.
    served: u64,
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
        let partitions = member.join(self.client)?;
        // Among them may be new ones.
        self.client.forget_topic(&self.args.topic);
        self.failing.clear();
        let committed = member.committed(self.client, &partitions)?;
        let (mut before, mut new) = (std::mem::take(&mut self.positions), Vec::new());
        for index in partitions {
            let committed = committed.get(&index).copied();
            let known = before.remove(&index);
            let as_before = committed.unwrap_or(NOTHING_COMMITTED);
            match known.filter(|known| known.committed == as_before) {
                // Nobody has read on since: what was printed is not printed again.
                Some(known) => drop(self.positions.insert(index, known)),
                None => new.push((index, committed)),
            }
        }
        self.start_at(&new)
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
        // Where a commit can name no id, the group would skip the first records of another topic with this name.
        if offsets.is_empty() || self.client.is_replaced(&self.args.topic) {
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
        self.start_at(&Vec::from_iter(wanted.iter().map(|it| (it.1, None))))
    }

    /// Starts each partition where its group left off, or else where the arguments say.
    fn start_at(&mut self, partitions: &[(PartitionIndex, Option<Offset>)]) -> ClientResult<()> {
        let (args, now_ms) = (self.args, now_ms());
        let names = Vec::from_iter(partitions.iter().map(|it| (args.topic.clone(), it.0)));
        let mut known = KnownOffsets::new(names, args.isolation_level);
        for &(index, committed) in partitions {
            let mut find = |to: ResetTo| {
                to.resolve(now_ms, None, |at| {
                    known.get(self.client, (&args.topic, index), at)
                })
            };
            let end = args.has_end().then(|| find(ResetTo::Latest)).transpose()?;
            let until = args.until.map(&mut find).transpose()?;
            let next = committed.map_or_else(|| find(args.start()), Ok)?;
            let position = Position {
                next,
                end: end.into_iter().chain(until).min(),
                // A group's offset was reached by reading, once.
                started: committed.is_some(),
                committed: committed.unwrap_or(NOTHING_COMMITTED),
                served: 0,
            };
            self.positions.insert(index, position);
        }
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

    /// Asks all leaders at once; whether records came.
    fn read_round(&mut self, wait: Duration) -> ClientResult<bool> {
        let (topic, mut asked, mut leaders) = (&self.args.topic, Vec::new(), BTreeSet::new());
        self.rounds += 1;
        // A leader fills its response in this order, and only the first batch may exceed the limits (KIP-74).
        let mut open = Vec::from_iter(self.positions.iter().filter(|it| !it.1.is_at_end()));
        open.sort_by_key(|it| it.1.served);
        for (index, position) in open {
            let from = FetchPosition::new((topic.clone(), *index), position.next, PARTITION_BYTES);
            let leader = self.client.leader(topic, *index)?;
            leaders.insert(leader);
            asked.push((from, Target::Broker(leader)));
        }
        if asked.is_empty() {
            // A member without partitions waits for its share.
            std::thread::sleep(wait);
        }
        // A leader without records holds up those of the others.
        let leaders = u32::try_from(leaders.len()).unwrap_or(u32::MAX).max(1);
        let reader = Reader {
            isolation: self.args.isolation_level,
            max_bytes: ROUND_BYTES,
            wait: if self.is_behind {
                Duration::ZERO
            } else {
                wait / leaders
            },
        };
        let (printed_before, mut read_bytes) = (self.printed, 0);
        let (mut failures, mut outside) = (Vec::new(), Vec::new());
        for ((from, _), answer) in asked.iter().zip(reader.read_all(self.client, &asked)) {
            let index = from.key.1;
            match answer {
                Ok(Some(Fetched::Batches { bytes, aborted, .. })) => {
                    read_bytes += bytes.len();
                    self.take(index, &bytes, aborted)?;
                }
                Ok(Some(Fetched::OutOfRange)) => outside.push(index),
                Ok(Some(Fetched::Refused(code))) => {
                    let error = ClientError::refused(format!("read topic {topic}"), code, None);
                    failures.push((index, error));
                }
                Ok(None) => {}
                Err(error) => failures.push((index, error)),
            }
            if self.is_interrupted() {
                return Ok(self.printed > printed_before);
            }
        }
        self.is_behind = read_bytes >= BEHIND_BYTES;
        self.out_of_range(&outside)?;
        self.pause(failures).map(|()| self.printed > printed_before)
    }

    /// Prints what a partition sent and moves its position.
    fn take(
        &mut self,
        index: PartitionIndex,
        bytes: &[u8],
        mut aborted: Vec<Aborted>,
    ) -> ClientResult<()> {
        let Some(mut position) = self.positions.get(&index).copied() else {
            return Ok(());
        };
        self.failing.remove(&index);
        position.started = true;
        for batch in batches(bytes) {
            let unreadable = unreadable(&self.args.topic, index, position.next);
            let batch = batch.map_err(unreadable)?;
            batch.check_crc().map_err(unreadable)?;
            let next = match Aborted::covers(&mut aborted, batch.header()) {
                true => batch.header().next_offset(),
                false => self.print_batch(index, position, &batch)?,
            };
            position.next = position.next.max(next);
            position.served = self.rounds;
            // A later batch would move a group beyond records that were not printed.
            if self.is_interrupted() || position.is_at_end() {
                break;
            }
        }
        self.positions.insert(index, position);
        Ok(())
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
    fn out_of_range(&mut self, indexes: &[PartitionIndex]) -> ClientResult<()> {
        let topic = &self.args.topic;
        let names = Vec::from_iter(indexes.iter().map(|it| (topic.clone(), *it)));
        let mut known = KnownOffsets::new(names, self.args.isolation_level);
        for &index in indexes {
            let start = known.get(self.client, (topic, index), EARLIEST)?;
            let position = self.positions.get_mut(&index).expect("it was asked for");
            if !position.started {
                let end = known.get(self.client, (topic, index), LATEST)?;
                let (index, next) = (index.0, position.next);
                return Err(ClientError::Usage(format!(
                    "offset {next} is outside of {topic} [{index}], which has {start} to {end}. Start at \
                     one of these, or at --offset earliest or latest"
                )));
            }
            position.next = start;
        }
        Ok(())
    }

    /// Pauses once after the failures of a round. Fails with one that does not pass, or when the time of the oldest is used up.
    fn pause(&mut self, failures: Vec<(PartitionIndex, ClientError)>) -> ClientResult<()> {
        let mut oldest: Option<(Instant, PartitionIndex, ClientError)> = None;
        for (index, error) in failures {
            // Reading twice does no harm: any broken connection may be tried again.
            let is_broken = matches!(
                error,
                ClientError::Connect { .. }
                    | ClientError::Lost { .. }
                    | ClientError::TimedOut { .. }
            );
            if !is_broken && !error.is_transient() {
                return Err(error);
            }
            let new = || (Instant::now(), Retry::within(self.client.timeout()));
            let since = self.failing.entry(index).or_insert_with(new).0;
            if oldest.as_ref().is_none_or(|it| since < it.0) {
                oldest = Some((since, index, error));
            }
        }
        let Some((_, index, error)) = oldest else {
            return Ok(());
        };
        self.client.forget_topic(&self.args.topic);
        let has_time = self.failing.get_mut(&index).is_some_and(|it| it.1.again());
        has_time.then_some(()).ok_or(error)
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
/// What one round asks of one partition, and of all together.
const PARTITION_BYTES: i32 = 1 << 20;
const ROUND_BYTES: i32 = 32 << 20;
/// After a round with so much, no leader is asked to wait.
const BEHIND_BYTES: usize = 256 << 10;
/// Far above `max.message.bytes` of any sane topic, far below a machine's memory. A topic's own codec can reach any ratio.
pub(crate) const DECOMPRESS_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 256 << 20,
    max_ratio: usize::MAX,
};
