//! Transactions in one log: whatever happens to it, its state is that of a plain replay.

mod lives;
mod replay;
mod stories;

use chronik_model::batch::{
    BatchBuilder, BatchHeader, BatchSpec, ControlKind, Marker, ProducerState,
};
use chronik_model::rng::Rng;
use chronik_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_sim_disk::{Crash, SimDisk};
use chronik_storage::LogSlot;
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use chronik_storage::log::partition_log::sequenced;
use chronik_storage::log::producers::SequenceCheck;
use chronik_storage::log::transactions::AbortedTransaction;
use chronik_storage::log::{LogConfig, PartitionLog};
use chronik_storage::store::{Completion, LogAppend, ReadOutcome, ReadRequest};

use super::crash::LIMITS;
use super::model::{COMPACTION, config, partition};
use super::shell::{Shell, new_directory};
use replay::{Batch, batches_in};

const SEGMENT_BYTES: u64 = 2 << 10;
/// Tickets of reads.
const TICKET: u64 = 4;

/// A directory with one log.
struct World {
    shell: Shell,
    slot: LogSlot,
    config: LogConfig,
    rng: Rng,
    leader_epoch: LeaderEpoch,
    wall_ms: i64,
    /// False after a truncation below the high watermark, which may forget a producer.
    has_exact_producers: bool,
    /// All that was appended and not taken back, also what was deleted or compacted.
    history: Vec<Batch>,
}

impl World {
    fn new(seed: u64, compacts: bool, flush_messages: u64) -> Self {
        let config = LogConfig {
            compact: compacts.then_some(COMPACTION),
            ..config(SEGMENT_BYTES, flush_messages)
        };
        let (mut shell, _) = Shell::start(new_directory(), LIMITS).unwrap();
        let slot = shell.store.create(partition(1), "t", config.clone());
        shell.store.begin_epoch(slot, LeaderEpoch(1), None);
        shell.drain().unwrap();
        Self {
            shell,
            slot,
            config,
            rng: Rng::new(seed),
            leader_epoch: LeaderEpoch(1),
            wall_ms: 2_000,
            has_exact_producers: true,
            history: Vec::new(),
        }
    }

    fn log(&self) -> &PartitionLog {
        self.shell.store.log(self.slot).unwrap()
    }

    /// The epoch and the next sequence of a producer.
    fn next_of(&self, producer: i64) -> ProducerState {
        let known = self.log().describe_producers().into_iter();
        let known = known.into_iter().find(|it| it.producer_id.0 == producer);
        ProducerState {
            id: ProducerId(producer),
            epoch: known.map_or(ProducerEpoch(0), |it| it.epoch),
            base_sequence: known.map_or(0, |it| it.last_sequence + 1),
        }
    }

    /// Appends a record for each key, in a transaction of `producer` or outside of any. Returns the first offset.
    fn put(&mut self, producer: Option<ProducerState>, keys: &[&str], value_bytes: usize) -> i64 {
        let mut builder = BatchBuilder::new(BatchSpec {
            producer,
            transactional: producer.is_some(),
            ..BatchSpec::default()
        });
        for key in keys {
            let value = vec![7; value_bytes];
            let (key, value) = (Some(key.as_bytes()), Some(value.as_slice()));
            builder.append(1_000, key, value, &[]).unwrap();
        }
        let batch = builder.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        if let Some(sequenced) = sequenced(&header).filter(|_| self.has_exact_producers) {
            let check = self.log().producers.check(&sequenced);
            assert_eq!(check, Ok(SequenceCheck::New));
        }
        let append = LogAppend {
            header: &header,
            batch: &batch,
            leader_epoch: self.leader_epoch,
            append_time_ms: None,
        };
        let placement = self.shell.store.append(self.slot, &append).unwrap();
        self.appended(&batch, placement.base_offset)
    }

    /// Appends one record in a transaction.
    fn write(&mut self, producer: i64, key: &str) -> i64 {
        self.put(Some(self.next_of(producer)), &[key], 100)
    }

    /// Appends a marker of this version of the protocol, and returns its offset.
    fn end(&mut self, producer: i64, kind: ControlKind, transaction_version: i8) -> i64 {
        let raise = i16::from(transaction_version == 2);
        let marker = Marker {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(self.next_of(producer).epoch.0 + raise),
            kind,
            coordinator_epoch: self.leader_epoch.0,
            transaction_version,
        };
        let store = &mut self.shell.store;
        let offset = store.append_marker(self.slot, &marker, self.leader_epoch, 1_000);
        self.appended(&marker.to_batch(1_000), offset.unwrap())
    }

    fn appended(&mut self, batch: &[u8], offset: Offset) -> i64 {
        self.shell.store.end_run();
        self.history.push(batches_in(batch).remove(0).at(offset.0));
        offset.0
    }

    fn truncate(&mut self, end: i64) {
        self.shell.store.truncate(self.slot, Offset(end), None);
        self.history.retain(|it| it.last < end);
        self.leader_epoch.0 += 1;
    }

    /// Closes the active segment, and makes all durable.
    fn roll(&mut self) {
        self.shell.drain().unwrap();
        self.shell.store.roll(self.slot);
        self.put(None, &["filler"], 1);
        self.shell.store.flush_all();
        self.shell.drain().unwrap();
        self.shell.store.end_flush();
    }

    /// Takes the next step of a compaction.
    fn compact_a_step(&mut self, map_bytes: usize) {
        self.wall_ms += 3;
        self.shell.compact(self.wall_ms, map_bytes);
    }

    fn compact(&mut self) {
        for _ in 0..200 {
            self.compact_a_step(1 << 20);
            self.shell.drain().unwrap();
        }
    }

    fn crash(&mut self, crash: Crash) {
        let left = self.shell.disk.after(crash, &mut self.rng);
        self.start(left);
    }

    fn start(&mut self, mut disk: SimDisk) {
        disk.faults().crash_at = None;
        let counts = std::mem::take(&mut self.shell.counts);
        self.shell = Shell::start(disk, LIMITS).unwrap().0;
        self.shell.counts.merge(&counts);
        self.slot = self.shell.store.slots().next().unwrap();
        assert_eq!(self.log().failed, None);
        assert!(self.log().knows_transactions());
        self.shell.store.invariants().unwrap();
        self.shell.store.configure(self.slot, self.config.clone());
        self.leader_epoch.0 += 1;
        let end = self.log().log_end.0;
        self.history.retain(|it| it.last < end);
    }

    fn lose_checkpoints(&mut self) {
        for path in CHECKPOINT_PATHS {
            self.shell.disk.unplant(path);
        }
    }

    fn list_files(&self) -> Vec<String> {
        let paths = self.shell.disk.paths().into_iter();
        paths.filter(|path| path.ends_with(".ctxn")).collect()
    }

    fn last_stable_offset(&self) -> i64 {
        self.log().last_stable_offset(self.log().log_end).0
    }

    /// Begins a read; `None` if it waits for the disk.
    fn ask(&mut self, request: &ReadRequest, is_committed: bool) -> Option<Fetched> {
        let store = &mut self.shell.store;
        let (outcome, aborted) = if is_committed {
            store.read_committed(self.slot, request, TICKET)
        } else {
            (store.read(self.slot, request, TICKET), Vec::new())
        };
        let ReadOutcome::Batches { pieces, .. } = outcome else {
            return None;
        };
        let batches = batches_in(&pieces.concat());
        Some(Fetched { batches, aborted })
    }

    /// Works until the read that waits is done.
    fn answer(&mut self) -> Fetched {
        self.shell.drain().unwrap();
        match self.shell.completions.pop() {
            Some(Completion::Read {
                result, aborted, ..
            }) => Fetched {
                batches: batches_in(&result.unwrap().bytes),
                aborted,
            },
            other => panic!("{other:?}"),
        }
    }

    /// The replies to a consumer that reads `[from, bound)` in pieces of any size.
    fn fetch_all(&mut self, mut from: i64, bound: i64, is_committed: bool) -> Vec<Fetched> {
        let mut replies = Vec::new();
        while from < bound {
            let max_bytes = usize::try_from(self.rng.below(3_000)).unwrap();
            let fetched = self.ask(&request(from, bound, max_bytes), is_committed);
            let fetched = fetched.unwrap_or_else(|| self.answer());
            // What is left below the last stable offset may be a gap.
            let Some(last) = fetched.batches.last() else {
                break;
            };
            from = last.last + 1;
            replies.push(fetched);
        }
        replies
    }

    /// The batches that the log has.
    fn stored(&mut self) -> Vec<Batch> {
        let replies = self.fetch_all(self.log().log_start.0, self.log().log_end.0, false);
        replies.into_iter().flat_map(|it| it.batches).collect()
    }

    /// A follower that copies the whole log now.
    fn copy(&mut self) -> Self {
        let mut follower = Self::new(1, true, 1);
        for batch in self.stored() {
            let header = BatchHeader::parse(&batch.bytes).unwrap();
            let store = &mut follower.shell.store;
            store.append_copy(follower.slot, &header, &batch.bytes);
            store.end_run();
            store.set_high_watermark(follower.slot, header.next_offset());
        }
        follower.shell.drain().unwrap();
        follower
    }

    /// Offsets and keys that a `read_committed` consumer gets.
    fn consume(&mut self, from: i64) -> Vec<(i64, String)> {
        let replies = self.fetch_all(from, self.last_stable_offset(), true);
        let records = replies.iter().flat_map(Fetched::committed);
        records.filter(|(offset, _)| *offset >= from).collect()
    }
}

fn request(from: i64, bound: i64, max_bytes: usize) -> ReadRequest {
    ReadRequest {
        from: Offset(from),
        bound: Offset(bound),
        max_bytes,
        at_least_one: true,
        as_range: false,
        is_urgent: false,
    }
}

/// One reply to a consumer.
#[derive(Debug)]
struct Fetched {
    batches: Vec<Batch>,
    aborted: Vec<AbortedTransaction>,
}

impl Fetched {
    /// The records that Kafka's consumer hands out. It knows first offsets only, and looks for the markers itself.
    fn committed(&self) -> Vec<(i64, String)> {
        assert!(self.aborted.is_sorted_by_key(|it| it.first_offset));
        let mut coming = self.aborted.iter().peekable();
        let (mut skipped, mut records) = (Vec::new(), Vec::new());
        for batch in &self.batches {
            while let Some(next) = coming.next_if(|it| it.first_offset.0 <= batch.last) {
                skipped.push(next.producer_id.0);
            }
            match batch.marker {
                Some(marker) if marker.kind == ControlKind::Abort => {
                    skipped.retain(|it| Some(*it) != batch.producer);
                }
                None if batch.producer.is_none_or(|it| !skipped.contains(&it)) => {
                    records.extend(batch.records.iter().cloned());
                }
                Some(_) | None => {}
            }
        }
        records
    }
}
