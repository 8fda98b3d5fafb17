//! Reading back: is everything there that was acknowledged, once and in order?

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use chronik_client::{
    Acks, Client, ClientError, EARLIEST, Fetched, Isolation, LATEST, Reader, Target, is_transient,
    list_offset,
};
use chronik_model::batch::{BatchError, BatchView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{Offset, PartitionIndex, TopicName};
use serde::Serialize;

use crate::args::Plan;
use crate::driver::Setup;
use crate::failure::Failure;
use crate::payload::Stamp;
use crate::run::Sent;
use crate::sequences::Sequences;
use crate::units::{count, grouped};

/// What reading back found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Verdict {
    /// Records that were acknowledged.
    pub(crate) acknowledged: u64,
    /// Records of this run that are in the topic.
    pub(crate) read: u64,
    /// Acknowledged, and not there.
    pub(crate) lost: u64,
    /// There again after the first time.
    pub(crate) doubled: u64,
    /// Behind a record in the same partition that the same worker sent later.
    pub(crate) out_of_order: u64,
    /// There without an acknowledgement, which is no fault.
    pub(crate) unacknowledged: u64,
    /// The first few that were lost, as worker/sequence.
    pub(crate) first_lost: Vec<String>,
}

impl Verdict {
    /// Whether the cluster kept its word.
    pub(crate) const fn is_good(&self) -> bool {
        self.lost == 0 && self.doubled == 0 && self.out_of_order == 0
    }

    /// In one line.
    pub(crate) fn describe(&self, idempotent: bool) -> String {
        let number = |n: u64| grouped(count(n));
        let mut text = format!(
            "{} acknowledged, {} read back: {} lost, {} doubled, {} out of order",
            number(self.acknowledged),
            number(self.read),
            number(self.lost),
            number(self.doubled),
            number(self.out_of_order)
        );
        if !self.first_lost.is_empty() {
            text.push_str(&format!(
                "; lost first (worker/record): {}",
                self.first_lost.join(" ")
            ));
        }
        if self.doubled + self.out_of_order > 0 && !idempotent {
            text.push_str("; without --idempotent the client's own retries can do that");
        }
        text
    }
}

/// What was sent against what is there.
#[derive(Debug)]
pub(crate) struct Ledger {
    run: u64,
    workers: Vec<Worker>,
    read: u64,
    doubled: u64,
    out_of_order: u64,
}

#[derive(Debug, Default)]
struct Worker {
    seen: Sequences,
    /// The last sequence number in each partition.
    last: BTreeMap<PartitionIndex, u64>,
}

impl Ledger {
    /// For a run with so many senders.
    pub(crate) fn new(run: u64, senders: usize) -> Self {
        Self {
            run,
            workers: (0..senders).map(|_| Worker::default()).collect(),
            read: 0,
            doubled: 0,
            out_of_order: 0,
        }
    }

    /// Takes note of a record, in the order of its partition. Those of other runs are passed over.
    pub(crate) fn read(&mut self, partition: PartitionIndex, value: &[u8]) {
        let Some(stamp) = Stamp::read(value).filter(|stamp| stamp.run == self.run) else {
            return;
        };
        let worker = usize::try_from(stamp.worker).ok();
        let Some(worker) = worker.and_then(|index| self.workers.get_mut(index)) else {
            return;
        };
        self.read += 1;
        if !worker.seen.insert(stamp.sequence) {
            self.doubled += 1;
            return;
        }
        let last = worker.last.entry(partition).or_insert(stamp.sequence);
        self.out_of_order += u64::from(stamp.sequence < *last);
        *last = stamp.sequence.max(*last);
    }

    /// What is wrong, once everything was read.
    pub(crate) fn verdict(&self, sent: &[Sent]) -> Verdict {
        let mut verdict = Verdict {
            read: self.read,
            doubled: self.doubled,
            out_of_order: self.out_of_order,
            ..Verdict::default()
        };
        for (index, (worker, sent)) in self.workers.iter().zip(sent).enumerate() {
            let unacknowledged: BTreeSet<u64> = sent.unacknowledged.iter().copied().collect();
            verdict.acknowledged += sent.records - unacknowledged.len() as u64;
            let is_there = |sequence: &&u64| worker.seen.contains(**sequence);
            verdict.unacknowledged += unacknowledged.iter().filter(is_there).count() as u64;
            let missing = worker.seen.missing(sent.records);
            for sequence in missing.filter(|it| !unacknowledged.contains(it)) {
                verdict.lost += 1;
                if verdict.first_lost.len() < NAMED {
                    verdict.first_lost.push(format!("{index}/{sequence}"));
                }
            }
        }
        verdict
    }
}

/// Reads all partitions of a topic, each from where it ended before the run.
pub(crate) struct ReadBack<'a> {
    plan: &'a Plan,
    /// How far each partition is read.
    positions: Vec<(PartitionIndex, Offset)>,
    ledger: Ledger,
}

impl<'a> ReadBack<'a> {
    /// Before the run.
    pub(crate) fn new(setup: &'a Setup) -> Self {
        let ends = setup.ranges.iter().map(|it| (it.partition, it.end));
        Self {
            plan: &setup.plan,
            positions: ends.collect(),
            ledger: Ledger::new(setup.run_id, setup.plan.args.connections()),
        }
    }

    /// Keeps up with the run until `is_over` is set. What can not be read is tried again, also by [`Self::finish`].
    pub(crate) fn read_along(&mut self, is_over: &AtomicBool) {
        let mut client = self.plan.client();
        while !is_over.load(Ordering::Relaxed) {
            match self.catch_up(&mut client, is_over) {
                Ok(()) | Err(Failure::Interrupted) => {}
                Err(failure) => crate::complain(&format!("warning: reading along: {failure}")),
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// Reads what is left, and compares everything with what was sent.
    ///
    /// # Errors
    /// A cluster that does not answer for the client's timeout, or says no; [`Failure::Interrupted`].
    pub(crate) fn finish(
        mut self,
        sent: &[Sent],
        interrupt: &AtomicBool,
    ) -> Result<Verdict, Failure> {
        // The leader's word is given before consumers can see the record.
        let patience = match self.plan.args.acks {
            Acks::Leader => self.plan.args.timeout,
            Acks::All | Acks::None => Duration::ZERO,
        };
        let (mut client, began) = (self.plan.client(), Instant::now());
        loop {
            self.catch_up(&mut client, interrupt)?;
            let verdict = self.ledger.verdict(sent);
            if verdict.lost == 0 {
                return Ok(verdict);
            }
            match self.ask_behind_the_ends(&mut client) {
                Ok(()) if began.elapsed() >= patience => return Ok(verdict),
                Err(failure) if began.elapsed() >= self.plan.args.timeout => return Err(failure),
                Ok(()) => {}
                Err(_) => client.forget_topic(&self.plan.args.topic),
            }
            if interrupt.load(Ordering::Relaxed) {
                return Err(Failure::Interrupted);
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// A leader that is cut off names the end of its own log. Only a Fetch from there tells that another may lead.
    fn ask_behind_the_ends(&self, client: &mut Client) -> Result<(), Failure> {
        let topic = &self.plan.args.topic;
        for &(index, next) in &self.positions {
            let leader = client.leader(topic, index)?;
            let reader = Reader {
                max_bytes: 1,
                wait: Duration::ZERO,
                ..READER
            };
            let fetched = reader.read(client, Target::Broker(leader), topic, (index, next))?;
            if let Some(Fetched::Refused(code)) = fetched
                && is_transient(code)
            {
                let what = format!("confirm the end of {topic} [{}]", index.0);
                return Err(ClientError::refused(what, code, None).into());
            }
        }
        Ok(())
    }

    /// Reads each partition to the end that it has now.
    fn catch_up(&mut self, client: &mut Client, interrupt: &AtomicBool) -> Result<(), Failure> {
        for (index, next) in &mut self.positions {
            let mut reader = PartitionReader {
                client,
                topic: &self.plan.args.topic,
                interrupt,
                index: *index,
                next: *next,
                end: Offset(0),
                scratch: Decompressor::new(),
            };
            let read = reader.read(&mut self.ledger);
            *next = reader.next;
            read?;
        }
        Ok(())
    }
}

struct PartitionReader<'a> {
    interrupt: &'a AtomicBool,
    client: &'a mut Client,
    topic: &'a TopicName,
    index: PartitionIndex,
    next: Offset,
    end: Offset,
    scratch: Decompressor,
}

impl PartitionReader<'_> {
    fn read(&mut self, ledger: &mut Ledger) -> Result<(), Failure> {
        self.end = list_offset(self.client, self.topic, self.index, LATEST)?;
        let mut progress = Instant::now();
        while self.next < self.end {
            if self.interrupt.load(Ordering::Relaxed) {
                return Err(Failure::Interrupted);
            }
            let leader = self.client.leader(self.topic, self.index)?;
            let before = self.next;
            match READER.read(
                self.client,
                Target::Broker(leader),
                self.topic,
                (self.index, before),
            ) {
                Ok(Some(Fetched::Batches { bytes, .. })) => self.take(&bytes, ledger)?,
                Ok(Some(Fetched::OutOfRange)) => self.skip_deleted()?,
                Ok(Some(Fetched::Refused(code))) if !is_transient(code) => {
                    let what = format!("read {} [{}] back", self.topic, self.index.0);
                    return Err(ClientError::refused(what, code, None).into());
                }
                Ok(Some(Fetched::Refused(_))) => self.wait_for_another_leader(),
                Ok(None) => {}
                Err(error) if error.is_nobody() => self.wait_for_another_leader(),
                Err(error) => return Err(error.into()),
            }
            if self.next > before {
                progress = Instant::now();
            } else if progress.elapsed() > self.client.timeout() {
                let (topic, index, next) = (self.topic, self.index.0, self.next);
                return Err(Failure::Unreachable(format!(
                    "nothing more comes from {topic} [{index}] at offset {next}, before its end {}",
                    self.end
                )));
            }
        }
        Ok(())
    }

    fn wait_for_another_leader(&mut self) {
        self.client.forget_topic(self.topic);
        std::thread::sleep(PAUSE);
    }

    fn take(&mut self, bytes: &[u8], ledger: &mut Ledger) -> Result<(), Failure> {
        for batch in batches(bytes) {
            let next = batch.and_then(|batch| self.take_batch(&batch, ledger));
            self.next = next.map_err(|error| self.unreadable(&error))?;
        }
        Ok(())
    }

    fn take_batch(
        &mut self,
        batch: &BatchView<'_>,
        ledger: &mut Ledger,
    ) -> Result<Offset, BatchError> {
        batch.check_crc()?;
        if !batch.header().is_control() {
            for record in records(batch, &mut self.scratch, LIMITS)? {
                let record = record?;
                if record.offset >= self.next {
                    ledger.read(self.index, record.value.unwrap_or_default());
                }
            }
        }
        Ok(batch.header().next_offset().max(self.next))
    }

    /// Records were deleted while nobody looked: what is left is read, and the rest is found lost.
    fn skip_deleted(&mut self) -> Result<(), Failure> {
        let start = list_offset(self.client, self.topic, self.index, EARLIEST)?;
        self.end = list_offset(self.client, self.topic, self.index, LATEST)?;
        self.next = start.max(self.next + 1).min(self.end);
        Ok(())
    }

    fn unreadable(&self, error: &BatchError) -> Failure {
        let (topic, index, next) = (self.topic, self.index.0, self.next);
        let what = format!("read {topic} [{index}] back from offset {next}");
        Failure::Cluster(ClientError::cannot(what, error))
    }
}

/// Lost records that are named.
const NAMED: usize = 5;
const READER: Reader = Reader {
    isolation: Isolation::ReadUncommitted,
    max_bytes: 8 << 20,
    wait: Duration::from_millis(500),
};
const PAUSE: Duration = Duration::from_millis(50);
/// Between two looks for new records.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
const LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: 256 << 20,
    max_ratio: 4_096,
};

#[cfg(test)]
mod tests {
    use super::{Ledger, Verdict};
    use crate::payload::{STAMP_BYTES, Stamp};
    use crate::run::Sent;
    use chronik_model::PartitionIndex;

    const RUN: u64 = 77;

    /// Workers sent `sent` records each, without an acknowledgement for `unacknowledged` of the
    /// first; `read` is (partition, worker, sequence).
    fn verdict(sent: &[u64], unacknowledged: &[u64], read: &[(i32, u32, u64)]) -> Verdict {
        let mut sent: Vec<Sent> = sent
            .iter()
            .map(|records| Sent {
                records: *records,
                unacknowledged: Vec::new(),
            })
            .collect();
        sent[0].unacknowledged = unacknowledged.to_vec();
        let mut ledger = Ledger::new(RUN, sent.len());
        for (partition, worker, sequence) in read {
            let mut value = [0; STAMP_BYTES];
            let stamp = Stamp {
                run: RUN,
                worker: *worker,
                sequence: *sequence,
                sent_ns: 0,
            };
            stamp.write(&mut value);
            ledger.read(PartitionIndex(*partition), &value);
        }
        ledger.verdict(&sent)
    }

    #[test]
    fn every_kind_of_damage_is_found() {
        let check = |read: &[(i32, u32, u64)], lost, doubled, out_of_order| {
            let found = verdict(&[3], &[], read);
            let counts = (found.lost, found.doubled, found.out_of_order);
            assert_eq!(counts, (lost, doubled, out_of_order), "{read:?}");
            assert_eq!(found.is_good(), lost + doubled + out_of_order == 0);
        };
        check(&[(0, 0, 0), (0, 0, 1), (0, 0, 2)], 0, 0, 0);
        check(&[(0, 0, 1), (1, 0, 0), (0, 0, 2)], 0, 0, 0);
        check(&[(0, 0, 0), (0, 0, 2)], 1, 0, 0);
        check(&[], 3, 0, 0);
        check(&[(0, 0, 0), (0, 0, 1), (0, 0, 1), (0, 0, 2)], 0, 1, 0);
        check(&[(0, 0, 0), (1, 0, 0), (0, 0, 1), (0, 0, 2)], 0, 1, 0);
        check(&[(0, 0, 0), (0, 0, 2), (0, 0, 1)], 0, 0, 1);
    }

    #[test]
    fn workers_are_looked_at_one_by_one() {
        let found = verdict(&[2, 2], &[], &[(0, 1, 0), (0, 0, 0), (0, 1, 1)]);
        assert_eq!((found.lost, found.acknowledged, found.read), (1, 4, 3));
        assert_eq!(found.first_lost, ["0/1"]);
    }

    #[test]
    fn what_was_not_acknowledged_may_be_there_or_not() {
        let found = verdict(&[3], &[1, 2], &[(0, 0, 0), (0, 0, 1)]);
        assert!(found.is_good());
        assert_eq!((found.acknowledged, found.unacknowledged), (1, 1));
    }

    #[test]
    fn other_records_are_passed_over() {
        let mut ledger = Ledger::new(RUN, 0);
        ledger.read(PartitionIndex(0), b"somebody else's");
        assert_eq!(ledger.verdict(&[]), Verdict::default());
        assert_eq!(
            verdict(&[1], &[], &[(0, 0, 0), (0, 9, 0), (0, 0, 5)]).read,
            2
        );
    }
}
