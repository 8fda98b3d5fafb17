//! The log that a leader has written, and that the other tier has as a whole.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

use chronik_model::batch::{
    BatchBuilder, BatchHeader, BatchMut, BatchSpec, ControlKind, Marker, ProducerState, batches,
};
use chronik_model::rng::Rng;
use chronik_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use chronik_storage::LogStore;
use chronik_storage::log::transactions::AbortedTransaction;
use chronik_storage::log::{Base, PartitionLog};

use super::super::model::partition;
use super::{DURABLE, LIMITS, tiered};

/// Batches of [`TRUTH`]. Each has two offsets, or one if it is a marker.
const BATCHES: i32 = 120;

pub(super) static TRUTH: LazyLock<Truth> = LazyLock::new(Truth::write);

/// Each producer with its last sequence.
type Sequences = BTreeMap<i64, i32>;

#[derive(Default)]
pub(super) struct Truth {
    /// By last offset.
    batches: BTreeMap<Offset, Vec<u8>>,
    /// What the leader knew when its log ended there.
    states: BTreeMap<Offset, (Base, Sequences)>,
    pub(super) aborted: Vec<AbortedTransaction>,
}

impl Truth {
    /// Producers 1 and 2 write transactions. The others write for a while, and then no more.
    fn write() -> Self {
        let (mut truth, mut rng) = (Self::default(), Rng::new(5));
        let mut store = LogStore::new(LIMITS, 1, 1);
        let slot = store.create(partition(1), "t", tiered(DURABLE));
        let (mut sequences, mut open) = (Sequences::new(), BTreeMap::new());
        truth.states.insert(Offset::ZERO, Default::default());
        for index in 0..BATCHES {
            let offset = store.log(slot).unwrap().log_end;
            let id = [1, 2, 3 + i64::from(index) / 16][usize::try_from(rng.below(3)).unwrap()];
            let mut batch = if rng.below(3) == 0
                && let Some(first_offset) = open.remove(&id)
            {
                let kind = [ControlKind::Abort, ControlKind::Commit][usize::from(index % 2 == 0)];
                let aborted = AbortedTransaction {
                    producer_id: ProducerId(id),
                    first_offset,
                    marker_offset: offset,
                };
                let is_abort = kind == ControlKind::Abort;
                truth.aborted.extend(is_abort.then_some(aborted));
                marker(id, kind)
            } else {
                if id < 3 {
                    open.entry(id).or_insert(offset);
                }
                let last = sequences.entry(id).or_insert(-1);
                *last += 2;
                data(id, *last - 1)
            };
            let epoch = LeaderEpoch(index / 11);
            BatchMut::new(&mut batch).unwrap().assign(offset, epoch);
            store.append_copy(slot, &BatchHeader::parse(&batch).unwrap(), &batch);
            store.end_run();
            let log = store.log(slot).unwrap();
            let state = (log.base_below(log.log_end).unwrap(), sequences.clone());
            truth.states.insert(log.log_end, state);
            truth.batches.insert(log.log_end - 1, batch);
        }
        assert!(truth.aborted.len() > 5);
        truth
    }

    /// Where the first `count` batches end.
    pub(super) fn end_of(&self, count: usize) -> Offset {
        *self.states.keys().nth(count).unwrap()
    }

    /// The last end of a batch at or below `offset`.
    pub(super) fn boundary(&self, offset: Offset) -> Offset {
        *self.states.range(..=offset).next_back().unwrap().0
    }

    /// The batches from the one that holds `offset` on.
    pub(super) fn from(&self, offset: Offset) -> impl Iterator<Item = &[u8]> {
        self.batches.range(offset..).map(|(_, it)| it.as_slice())
    }

    /// The batches that end among these offsets.
    pub(super) fn bytes(&self, offsets: Range<Offset>) -> Vec<u8> {
        let batches = self.batches.range(offsets);
        batches.flat_map(|(_, it)| it).copied().collect()
    }

    pub(super) fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let batch = self.from(offset).next()?;
        Some(BatchHeader::parse(batch).unwrap().leader_epoch())
    }

    pub(super) fn base(&self, end: Offset) -> &Base {
        &self.states[&end].0
    }

    pub(super) fn producers(&self, end: Offset) -> Sequences {
        self.states[&end].1.clone()
    }
}

pub(super) fn producers_of(log: &PartitionLog) -> Sequences {
    let all = log.describe_producers().into_iter();
    all.map(|it| (it.producer_id.0, it.last_sequence)).collect()
}

pub(super) fn headers(bytes: &[u8]) -> Vec<BatchHeader> {
    batches(bytes).map(|it| *it.unwrap().header()).collect()
}

pub(super) fn is_aborted(header: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    !header.is_control()
        && aborted.iter().any(|it| {
            it.producer_id == header.producer_id()
                && (it.first_offset..it.marker_offset).contains(&header.base_offset())
        })
}

pub(super) fn data(id: i64, base_sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchSpec {
        producer: Some(ProducerState {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence,
        }),
        transactional: id < 3,
        ..BatchSpec::default()
    });
    for key in [b"a", b"b"] {
        let appended = builder.append(1_000, Some(key), Some(&[7; 90]), &[]);
        appended.unwrap();
    }
    builder.finish().unwrap()
}

fn marker(id: i64, kind: ControlKind) -> Vec<u8> {
    let marker = Marker {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(0),
        kind,
        coordinator_epoch: 0,
        transaction_version: 1,
    };
    marker.to_batch(1_000)
}
