//! The fixture of the compaction tests: one compacted log, and a consumer that reads it.

use std::collections::BTreeMap;

use chronik_model::Offset;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec, batches};
use chronik_model::rng::Rng;
use chronik_sim_disk::Crash;
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use chronik_storage::disk::Disk;
use chronik_storage::journal::frame::CHUNK_BYTES;
use chronik_storage::log::{LogConfig, PartitionLog};
use chronik_storage::store::{Completion, ReadOutcome, ReadRequest, StoreLimits};

use crate::compacted::{Record, all_records, keyed_batch};
use crate::model::{Cleanup, Model};
use crate::shell::{Shell, new_directory};

const LIMITS: StoreLimits = StoreLimits {
    tail_bytes: 48 << 10,
    write_back_bytes: 8 << 10,
    frame_bytes: CHUNK_BYTES,
    journaled_batch_bytes: CHUNK_BYTES,
    bulk_bytes: 1 << 10,
    small_bulk_bytes: 0,
    unsynced_segments: usize::MAX,
    small_segment_bytes: 0,
    lent_batch_bytes: 1 << 20,
    index_bytes: 200,
};

/// One compacted log with what it promises.
pub(super) struct Story {
    pub(super) shell: Shell,
    pub(super) model: Model,
    pub(super) rng: Rng,
    pub(super) id: u64,
    pub(super) wall_ms: i64,
}

impl Story {
    pub(super) fn new(seed: u64) -> Self {
        let (mut shell, _) = Shell::start(new_directory(), LIMITS).unwrap();
        let mut model = Model::default();
        let id = model.create_with(&mut shell, 1, 1, Cleanup::Compact);
        Self {
            shell,
            model,
            rng: Rng::new(seed),
            id,
            wall_ms: 2000,
        }
    }

    pub(super) fn log(&self) -> &PartitionLog {
        let slot = self.shell.slot_of(self.id).unwrap();
        self.shell.store.log(slot).unwrap()
    }

    pub(super) fn configure(&mut self, change: impl FnOnce(&mut LogConfig)) {
        let mut config = self.log().config.clone();
        change(&mut config);
        let slot = self.shell.slot_of(self.id).unwrap();
        self.shell.store.configure(slot, config);
    }

    pub(super) fn append(&mut self, batch: &[u8]) -> i64 {
        let offset = self.model.append(&mut self.shell, self.id, batch);
        self.drain();
        offset.unwrap().0
    }

    /// Appends one record, or a tombstone.
    pub(super) fn put(&mut self, key: &str, value: Option<&str>, timestamp: i64) -> i64 {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        let value = value.map(str::as_bytes);
        builder
            .append(timestamp, Some(key.as_bytes()), value, &[])
            .unwrap();
        self.append(&builder.finish().unwrap())
    }

    /// Random updates until `segments` segments have closed.
    pub(super) fn fill(&mut self, segments: usize) {
        let wanted = self.log().segments.len() + segments;
        while self.log().segments.len() < wanted {
            let batch = keyed_batch(&mut self.rng, None);
            self.append(&batch);
        }
    }

    /// Closes the segment that takes appends.
    pub(super) fn roll(&mut self) {
        let slot = self.shell.slot_of(self.id).unwrap();
        self.shell.store.roll(slot);
        self.drain();
    }

    pub(super) fn drain(&mut self) {
        self.shell.drain().unwrap();
        self.model.note(&mut self.shell);
    }

    /// Compacts until nothing is due.
    pub(super) fn compact(&mut self, map_bytes: usize) -> u64 {
        let before = self.shell.store.compaction_stats().runs;
        for _ in 0..10_000 {
            self.shell.compact(self.wall_ms, map_bytes);
            if !self.shell.store.compaction_is_ready() && !self.log().may_compact() {
                break;
            }
            self.drain();
        }
        self.drain();
        self.shell.store.compaction_stats().runs - before
    }

    pub(super) fn headers_of_first_segment(&self) -> Vec<BatchHeader> {
        let path = self.log().file(Offset(0)).log_path();
        let content = self.shell.disk.content(&path).unwrap();
        batches(content)
            .map(|view| *view.unwrap().header())
            .collect()
    }

    pub(super) fn lose_checkpoints(&mut self) {
        for path in CHECKPOINT_PATHS {
            self.shell.disk.remove(path).unwrap();
        }
        self.shell.disk.sync_directory("").unwrap();
    }

    pub(super) fn restart(&mut self, crash: Crash) {
        let left = self.shell.disk.after(crash, &mut self.rng);
        self.shell = Shell::start(left, LIMITS).unwrap().0;
        self.model.check(&self.shell, Some(crash));
        self.model.configure(&mut self.shell);
    }

    /// Records as a consumer reads them from the start.
    pub(super) fn read(&mut self) -> Vec<(i64, Record)> {
        let mut reader = Reader::new(self.log());
        while !reader.at_end(self.log()) {
            reader.ask(self);
            while reader.asked {
                assert_eq!(self.shell.completions.len(), 0);
                self.shell.work(1).unwrap();
                reader.take(self);
            }
        }
        reader.records
    }

    /// Keys and values that a consumer ends up with.
    pub(super) fn table(&mut self) -> BTreeMap<String, String> {
        table(&self.read())
    }

    pub(super) fn offsets(&mut self) -> Vec<i64> {
        self.read().iter().map(|(offset, _)| *offset).collect()
    }
}

pub(super) fn table(records: &[(i64, Record)]) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for (_, record) in records {
        let key = String::from_utf8_lossy(record.key.as_ref().unwrap()).into_owned();
        match &record.value {
            Some(value) => table.insert(key, String::from_utf8_lossy(value).into_owned()),
            None => table.remove(&key),
        };
    }
    table
}

/// A consumer in the middle of a log.
pub(super) struct Reader {
    pub(super) from: Offset,
    pub(super) asked: bool,
    pub(super) records: Vec<(i64, Record)>,
}

impl Reader {
    pub(super) fn new(log: &PartitionLog) -> Self {
        Self {
            from: log.log_start,
            asked: false,
            records: Vec::new(),
        }
    }

    pub(super) fn at_end(&self, log: &PartitionLog) -> bool {
        self.from >= log.log_end
    }

    pub(super) fn ask(&mut self, story: &mut Story) {
        let slot = story.shell.slot_of(story.id).unwrap();
        let request = ReadRequest {
            from: self.from,
            bound: story.log().log_end,
            max_bytes: 2500,
            at_least_one: true,
            as_range: false,
            is_urgent: false,
        };
        match story.shell.store.read(slot, &request, 4) {
            ReadOutcome::Batches { pieces, .. } => self.seen(pieces.concat()),
            ReadOutcome::OnDisk => self.asked = true,
        }
    }

    pub(super) fn take(&mut self, story: &mut Story) {
        match story.shell.completions.pop() {
            Some(Completion::Read {
                result, ticket: 4, ..
            }) => {
                self.asked = false;
                self.seen(result.unwrap().bytes.to_vec());
            }
            None => {}
            other => panic!("{other:?}"),
        }
    }

    fn seen(&mut self, bytes: Vec<u8>) {
        assert!(!bytes.is_empty(), "nothing at {}", self.from);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).unwrap();
            assert!(header.last_offset() >= self.from, "read again");
            self.from = header.next_offset();
            rest = &rest[header.size_bytes()..];
        }
        let last = self.records.last().map_or(-1, |(offset, _)| *offset);
        let records = all_records(&bytes.into());
        assert!(records.is_sorted_by_key(|(offset, _)| *offset));
        assert!(records.first().is_none_or(|(first, _)| *first > last));
        self.records.extend(records);
    }
}
