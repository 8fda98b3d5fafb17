//! Logs that have records in a bucket: a directory with such logs, and the base that a leader or a root sends.

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchMut, BatchSpec, ProducerState};
use chronik_model::rng::Rng;
use chronik_model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicPartition,
};
use chronik_storage::disk::Disk;
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::journal::ring::{Ring, ring_path};
use chronik_storage::log::{self, LogConfig, PartitionLog};
use chronik_storage::recovery::recover;
use chronik_storage::request::{DiskDone, DiskRequest};
use chronik_storage::store::{StoreLimits, Transfer};
use chronik_storage::{LogSlot, LogStore};
use chronik_tier::format::{Many, Sealed};
use chronik_tier::manifest::{Base, SentBase};

use super::bucket;
use super::samples::NOW_MS;
use crate::node::{DIRECTORY_ID, JOURNAL_FILES, MemoryDisk, shape};
use crate::seal;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, handled};

const RING_FILE_BYTES: u64 = 1 << 20;
/// A chunk of the journal, and the windows of a recovery.
const STORE_BYTES: u64 = 8 << 20;
/// A producer is a struct in several tables.
const BYTES_PER_INPUT_BYTE: u64 = 128;
/// A segment has three batches.
const TIERED: LogConfig = LogConfig {
    segment_bytes: 256,
    segment_ms: i64::MAX,
    retention_ms: None,
    retention_bytes: None,
    flush_messages: 1,
    flush_ms: None,
    index_interval_bytes: 4096,
    cleanup_delete: true,
    is_retention_put_off: false,
    compact: None,
    is_tiered: true,
    is_indexed: false,
};

/// A store and its ring, from one recovery to a kill.
struct Life {
    disk: MemoryDisk,
    store: LogStore,
    ring: Ring,
}

/// An input is a base on its way to a follower. A log begins at it, takes a batch, and is recovered.
#[derive(Debug)]
pub(super) struct Bases {
    samples: Vec<Bytes>,
}

/// What a store leaves behind that was killed. Its checkpoint and its journal each have an eviction, a base and a return.
///
/// # Panics
/// A store without hostile input does not work.
pub(super) fn directory() -> MemoryDisk {
    let live = |disk, first: u8| {
        let mut life = Life::start(disk)?;
        let [evicted, returned, based] = [first, first + 1, first + 2].map(|it| life.create(it));
        for slot in [evicted, returned] {
            life.append(slot, 12)?;
            life.store.evict(slot, Offset(9));
            life.drain()?;
        }
        let base = life.log(evicted).base_below(Offset(9)).unwrap_or_default();
        let begun = (life.store).begin_at_base(based, Offset(2)..Offset(9), &base, None);
        begun.map_err(|error| error.to_string())?;
        life.append(based, 1)?;
        life.take_back(returned, 3)?;
        Ok::<_, Failure>(life.disk)
    };
    let disk = live(MemoryDisk::default(), 1).and_then(|disk| live(disk, 4));
    disk.expect("the store works")
}

impl Life {
    fn start(mut disk: MemoryDisk) -> Result<Self, Failure> {
        let recovered = recover(&mut disk, &shape()).map_err(|error| error.to_string())?;
        let checkpoint = recovered.checkpoint;
        let mut store = LogStore::new(StoreLimits::default(), checkpoint.next_log_id, 1);
        for log in recovered.logs {
            let slot = store.adopt(log);
            store.configure(slot, TIERED);
        }
        let ring = Ring::new(
            DIRECTORY_ID,
            JOURNAL_FILES,
            RING_FILE_BYTES,
            checkpoint.start,
        );
        Ok(Self { disk, store, ring })
    }

    fn create(&mut self, number: u8) -> LogSlot {
        let partition = TopicPartition {
            topic_id: TopicId([number; 16]),
            partition: PartitionIndex(0),
        };
        self.store.create(partition, "tiered", TIERED)
    }

    fn log(&self, slot: LogSlot) -> &PartitionLog {
        self.store.log(slot).expect("no log is deleted")
    }

    fn append(&mut self, slot: LogSlot, count: usize) -> Result<(), Failure> {
        for _ in 0..count {
            let log = self.log(slot);
            let batch = batch(log.log_end, log.epochs.latest());
            let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
            self.store.append_copy(slot, &header, &batch);
            self.store.end_run();
        }
        self.drain()
    }

    fn take_back(&mut self, slot: LogSlot, from: i64) -> Result<(), Failure> {
        let end = self.log(slot).local_start;
        let batches: Bytes = (from..end.0)
            .flat_map(|it| batch(Offset(it), None))
            .collect();
        let begun = self.store.begin_return(slot, Offset(from));
        begun.map_err(|error| error.to_string())?;
        self.store.return_batches(slot, &batches, &[], end, 0);
        self.drain()?;
        match self.store.take_transfers().pop() {
            Some((_, Ok(Transfer::Returned))) => Ok(()),
            other => Err(format!("a return ends with {other:?}")),
        }
    }

    /// Does all that the store asks of the journal and of the disk.
    fn drain(&mut self) -> Result<(), Failure> {
        loop {
            let requests = self.store.take_requests();
            if requests.is_empty() && !self.store.wants_commit() {
                return self.store.invariants();
            }
            for DiskRequest { token, op, .. } in requests {
                let result = self.disk.carry_out(&op);
                self.store.disk_done(DiskDone { token, result });
            }
            self.commit()?;
        }
    }

    fn commit(&mut self) -> Result<(), Failure> {
        for mut frames in self.store.seal().into_iter().map(|it| [it]) {
            let plan = self.ring.plan(&mut frames).map_err(|it| it.to_string())?;
            let mut bytes = Bytes::new();
            for write in &plan.writes {
                bytes = write.buffers.concat().into();
                let written = (self.disk).write(&ring_path(write.file), write.position, &bytes);
                written.map_err(|error| error.to_string())?;
            }
            self.ring.completed();
            let [frame] = frames;
            let frame = CommittedFrame {
                sequence: plan.first_sequence,
                bytes,
                entries: frame.entries,
                controls: frame.controls,
            };
            self.store.committed(&frame);
            for token in &frame.controls {
                self.store.control_committed(*token);
            }
        }
        Ok(())
    }
}

/// One record. Three producers write in turn, and every fourth offset begins a leader epoch, unless the log has a later one.
fn batch(offset: Offset, latest: Option<LeaderEpoch>) -> Vec<u8> {
    let number = i32::try_from(offset.0 % 1_000).unwrap_or(0);
    let mut builder = BatchBuilder::new(BatchSpec {
        producer: Some(ProducerState {
            id: ProducerId((number % 3).into()),
            epoch: ProducerEpoch(0),
            base_sequence: number / 3,
        }),
        ..BatchSpec::default()
    });
    (builder.append(NOW_MS, None, Some(b"a value"), &[])).expect("it is small");
    let mut batch = builder.finish().expect("it is small");
    let epoch = LeaderEpoch(number / 4).max(latest.unwrap_or(LeaderEpoch::NONE));
    (BatchMut::new(&mut batch).expect("it is whole")).assign(offset, epoch);
    batch
}

impl Bases {
    /// # Panics
    /// A store without hostile input does not work.
    pub(super) fn new() -> Self {
        let mut life = Life::start(MemoryDisk::default()).expect("an empty directory opens");
        let slot = life.create(1);
        life.append(slot, 20).expect("the store works");
        let samples = [0, 1, 4, 20].map(Offset).map(|end| {
            let log::Base { epochs, producers } =
                life.log(slot).base_below(end).unwrap_or_default();
            let epochs = Many(epochs);
            let base = Base { epochs, producers };
            SentBase { end, base }.seal()
        });
        let samples = samples.into();
        Self { samples }
    }
}

impl Target for Bases {
    fn name(&self) -> &'static str {
        "base"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        bucket::damaged(rng, &self.samples)
    }

    fn seal(&self, bytes: &mut [u8]) {
        seal::object(bytes);
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        let input = Bytes::copy_from_slice(input);
        handled(|| SentBase::open(&input).map_or(Ok(false), follow))
    }

    fn allowance(&self, length: usize) -> u64 {
        let length = u64::try_from(length).unwrap_or(u64::MAX);
        length.saturating_mul(BYTES_PER_INPUT_BYTE) + STORE_BYTES + CONSTANT_BYTES
    }
}

/// Whether storage takes the base. What it takes must come back after a kill, and after the start behind that.
fn follow(SentBase { end, base }: SentBase) -> Result<bool, Failure> {
    let mut life = Life::start(MemoryDisk::default())?;
    let (slot, Many(epochs), producers) = (life.create(1), base.epochs, base.producers);
    let base = log::Base { epochs, producers };
    if (life
        .store
        .begin_at_base(slot, Offset::ZERO..end, &base, None))
    .is_err()
    {
        return Ok(false);
    }
    life.append(slot, 1)?;
    let state = |life: &Life| {
        let log = life.log(life.store.slots().next()?);
        Some((log.log_end, log.failed.clone(), log.base_below(log.log_end)))
    };
    let expected = state(&life);
    for _ in 0..2 {
        life = Life::start(life.disk)?;
        let found = state(&life);
        if found != expected {
            return Err(format!("{expected:?} comes back as {found:?}"));
        }
    }
    Ok(true)
}
