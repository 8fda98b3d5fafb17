//! A replica of a tiered partition. Whatever happens to it, it has a part of the one true log, and knows the epochs and
//! producers of the rest.

mod lives;
mod returns;
mod starts;
mod truth;
mod uploads;

use bytes::Bytes;
use chronik_model::Offset;
use chronik_model::batch::BatchHeader;
use chronik_model::rng::Rng;
use chronik_sim_disk::{Crash, Losses, SimDisk, Where};
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use chronik_storage::log::transactions::AbortedTransaction;
use chronik_storage::log::{LogConfig, PartitionLog};
use chronik_storage::store::{StoreLimits, Transfer, TransferError};
use chronik_storage::{DiskError, LogSlot};

use super::model::{config, partition};
use super::shell::{Shell, directory_with_ring};
use truth::{TRUTH, headers, is_aborted, producers_of};

const DURABLE: u64 = 1;
const LAZY: u64 = 1000;
const SEGMENT_BYTES: u64 = 2 << 10;
const RING_FILE_BYTES: u64 = 32 << 10;
const TICKET: u64 = 4;
/// The tail is so short that most reads go to the disk.
const LIMITS: StoreLimits = StoreLimits {
    tail_bytes: 12 << 10,
    write_back_bytes: 2 << 10,
    frame_bytes: 16 << 10,
    ..super::crash::LIMITS
};

/// What a replica must still know after a power cut.
#[derive(Debug, Clone, Copy, Default)]
struct Promises {
    /// The log ends here or later.
    end: Offset,
    /// The log start of the head. The log never begins later.
    log_start: Offset,
    /// Nor does its disk begin later than this.
    local_start: Offset,
}

/// A directory with one log, which copies [`TRUTH`].
struct Replica {
    shell: Shell,
    slot: LogSlot,
    flush_messages: u64,
    promises: Promises,
}

fn tiered(flush_messages: u64) -> LogConfig {
    LogConfig {
        is_tiered: true,
        ..config(SEGMENT_BYTES, flush_messages)
    }
}

impl Replica {
    /// One that has the batches below `end`, and has just been started.
    fn with(end: Offset, flush_messages: u64) -> Self {
        let disk = directory_with_ring(RING_FILE_BYTES);
        let mut new = Self::start(disk, flush_messages, Promises::default());
        new.copy_to(end);
        new.restarted()
    }

    fn start(mut disk: SimDisk, flush_messages: u64, promises: Promises) -> Self {
        disk.faults().crash_at = None;
        let started = Shell::start(disk, LIMITS).map_err(|failed| failed.1);
        let (mut shell, _) = started.unwrap();
        let (store, config) = (&mut shell.store, tiered(flush_messages));
        let found = store.slots().next();
        let slot = found.unwrap_or_else(|| store.create(partition(1), "t", config.clone()));
        store.configure(slot, config);
        Self {
            shell,
            slot,
            flush_messages,
            promises,
        }
    }

    /// After a clean stop.
    fn restarted(mut self) -> Self {
        self.shell.stop().unwrap();
        self.note();
        Self::start(self.shell.disk, self.flush_messages, self.promises)
    }

    /// After a power cut, with every promise checked.
    fn crashed(&self) -> Self {
        self.comes_back(self.shell.disk.after_exactly(None, Some(Losses::All)))
    }

    fn log(&self) -> &PartitionLog {
        self.shell.store.log(self.slot).unwrap()
    }

    fn starts(&self) -> (Offset, Offset) {
        (self.log().log_start, self.log().local_start)
    }

    fn files(&self) -> Vec<String> {
        let mut paths = self.shell.disk.paths();
        paths.retain(|path| path.starts_with("topics/") && path.ends_with(".log"));
        paths.sort();
        paths
    }

    /// Takes note of what the log has made safe, and of what it may have dropped.
    fn note(&mut self) {
        let log = self.shell.store.log(self.slot).unwrap();
        let promises = &mut self.promises;
        promises.end = promises.end.min(log.log_end);
        promises.local_start = promises.local_start.max(log.local_start);
        if log.cuts.is_empty() && self.flush_messages == DURABLE {
            promises.end = promises.end.max(log.stable_end());
        }
    }

    fn drain(&mut self) -> Result<(), DiskError> {
        self.note();
        self.shell.drain()?;
        self.note();
        // Evicted records count as synced, which they are once the journal has the eviction.
        self.promises.end = self.promises.end.max(self.log().synced_end());
        Ok(())
    }

    /// Appends the next batch, if there is one.
    fn copy(&mut self) {
        if let Some(batch) = TRUTH.from(self.log().log_end).next() {
            let header = BatchHeader::parse(batch).unwrap();
            self.shell.store.append_copy(self.slot, &header, batch);
            self.shell.store.end_run();
        }
    }

    fn copy_to(&mut self, end: Offset) {
        for count in 1.. {
            if self.log().log_end >= end {
                break;
            }
            self.copy();
            if count % 4 == 0 {
                self.drain().unwrap();
            }
        }
        self.drain().unwrap();
    }

    fn evict(&mut self, offset: Offset) {
        self.shell.store.evict(self.slot, offset);
        self.note();
    }

    fn set_log_start(&mut self, start: Offset) {
        self.promises.log_start = start;
        self.shell.store.set_log_start(self.slot, start);
        self.note();
    }

    fn begin_at(&mut self, end: Offset) {
        let (elsewhere, base) = (self.promises.log_start..end, TRUTH.base(end));
        let store = &mut self.shell.store;
        store
            .begin_at_base(self.slot, elsewhere, base, None)
            .unwrap();
        self.note();
    }

    /// The answer to the transfer that waits, if it has come.
    fn answer(&mut self) -> Option<Result<Transfer, TransferError>> {
        let mut answers = self.shell.store.take_transfers();
        let (ticket, answer) = answers.pop()?;
        assert_eq!((ticket, answers.len()), (TICKET, 0));
        if answer == Ok(Transfer::Returned) {
            self.promises.local_start = self.log().local_start;
        }
        Some(answer)
    }

    fn awaited(&mut self) -> Result<Transfer, TransferError> {
        self.drain().unwrap();
        self.answer().expect("each ticket gets an answer")
    }

    /// Gives the return `count` batches from `at` on, and returns where they end.
    fn give(&mut self, at: Offset, count: usize) -> Offset {
        let batches: Vec<&[u8]> = TRUTH.from(at).take(count).collect();
        let bytes = Bytes::from(batches.concat());
        let end = headers(&bytes).last().map_or(at, BatchHeader::next_offset);
        let mut aborted = TRUTH.aborted.clone();
        aborted.retain(|it| it.first_offset < end && it.marker_offset >= at);
        let store = &mut self.shell.store;
        store.return_batches(self.slot, &bytes, &aborted, end, TICKET);
        end
    }

    /// Takes back all from `from` on.
    fn return_from(&mut self, from: Offset) -> Result<(), DiskError> {
        self.shell.store.begin_return(self.slot, from).unwrap();
        let mut at = from;
        loop {
            at = self.give(at, 9);
            self.drain()?;
            if self.answer().unwrap().unwrap() == Transfer::Returned {
                return Ok(());
            }
        }
    }

    fn ask_upload(&mut self, from: Offset, max_bytes: u64) {
        let offsets = from..self.log().log_end;
        let store = &mut self.shell.store;
        store.read_upload(self.slot, offsets, max_bytes, TICKET);
    }

    fn upload(&mut self, from: Offset, max_bytes: u64) -> (Vec<u8>, Vec<AbortedTransaction>) {
        self.ask_upload(from, max_bytes);
        match self.awaited() {
            Ok(Transfer::Read { pieces, aborted }) => (pieces.concat(), aborted),
            other => panic!("{other:?}"),
        }
    }

    /// Starts what a crash has left, and checks every promise.
    fn comes_back(&self, left: SimDisk) -> Self {
        let mut next = Self::start(left, self.flush_messages, self.promises);
        let (log, promises) = (next.log(), self.promises);
        assert!(log.log_end >= promises.end, "{promises:?}: {log:#?}");
        assert!(
            log.log_start <= promises.log_start,
            "{promises:?}: {log:#?}"
        );
        for offset in (log.log_start.0..log.log_end.0).map(Offset) {
            assert_eq!(log.epochs.of_offset(offset), TRUTH.epoch_of(offset));
        }
        assert_eq!(producers_of(log), TRUTH.producers(log.log_end));
        next.check_records();
        next
    }

    /// The same with both checkpoints lost. The epochs and producers of evicted records may be lost with them.
    fn comes_back_by_scan(&self, mut left: SimDisk) -> Self {
        let _where = Where(format_args!("without checkpoints"));
        for path in CHECKPOINT_PATHS {
            left.unplant(path);
        }
        let mut next = Self::start(left, self.flush_messages, self.promises);
        let (log, promises) = (next.log(), self.promises);
        let had_records = promises.end > promises.local_start;
        assert!(
            log.log_end >= promises.end || !had_records,
            "{promises:?}: {log:#?}"
        );
        for offset in (log.log_start.0..log.log_end.0).map(Offset) {
            let known = log.epochs.of_offset(offset);
            assert!(known.is_none() || known == TRUTH.epoch_of(offset));
        }
        next.check_records();
        next
    }

    /// The files have all batches from the local start on and no others, and readers are told which are aborted.
    fn check_records(&mut self) {
        self.shell.store.invariants().unwrap();
        let (log, promises) = (self.log(), self.promises);
        assert_eq!(log.failed, None);
        assert!(
            log.local_start <= promises.local_start,
            "{promises:?}: {log:#?}"
        );
        let mut paths: Vec<String> = (log.segments.iter())
            .map(|segment| log.file_of(segment.id()).log_path())
            .collect();
        paths.retain(|path| self.shell.disk.content(path).is_some());
        assert_eq!(self.files(), paths);
        let contents = paths.iter().filter_map(|it| self.shell.disk.content(it));
        let stored = contents.collect::<Vec<_>>().concat();
        let first = log.segments[0].base_offset;
        assert!(stored == TRUTH.bytes(first..log.log_end), "{log:#?}");
        let stable = log.local_start..log.last_stable_offset(log.log_end);
        let (bytes, aborted) = self.upload(stable.start, u64::MAX);
        assert!(bytes == TRUTH.bytes(stable));
        for header in headers(&bytes) {
            let expected = is_aborted(&header, &TRUTH.aborted);
            assert_eq!(is_aborted(&header, &aborted), expected, "{header:?}");
        }
    }

    /// Lets `story` die at each of its disk operations, torn in every way, and checks what is left. Returns the starts
    /// that were found.
    fn dies_everywhere(
        &self,
        story: impl Fn(&mut Self) -> Result<(), DiskError>,
    ) -> Vec<(Offset, Offset)> {
        let (mut rng, mut found) = (Rng::new(1), Vec::new());
        for at in 1.. {
            let disk = self.shell.disk.clone();
            let mut life = Self::start(disk, self.flush_messages, self.promises);
            let crash_at = life.shell.disk.operations() + at;
            life.shell.disk.faults().crash_at = Some(crash_at);
            if story(&mut life).is_ok() {
                found.push(life.crashed().starts());
                break;
            }
            let disk = &life.shell.disk;
            assert!(disk.is_crashed());
            for tear in disk.tears(true, 2) {
                let _where = Where(format_args!("operation {at}, {tear:?}"));
                let left = disk.after_exactly(Some(&tear), Some(Losses::draw(&mut rng)));
                found.push(life.comes_back(left).starts());
            }
            let _where = Where(format_args!("operation {at}"));
            life.comes_back_by_scan(disk.after(Crash::Power, &mut rng));
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}
