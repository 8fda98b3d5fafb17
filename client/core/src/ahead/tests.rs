//! A reader gets what its own Fetch would have got, and memory keeps its limit.

use chronik_model::batch::{
    BatchBuilder, BatchSpec, BatchView, ControlKind, EndTxnMarker, ProducerState, end_txn_marker,
};
use chronik_model::rng::Rng;
use chronik_model::{PartitionIndex, ProducerEpoch, ProducerId, TopicName};

use super::*;

const LIMITS: AheadLimits = AheadLimits {
    round_bytes: 200_000,
    held_bytes: 600_000,
    reads_all: true,
};

/// Batches with gaps between them, and the aborted transactions, each with the offset of its marker.
#[derive(Default)]
struct Stored {
    batches: Vec<(Range<Offset>, Vec<u8>)>,
    aborted: Vec<(Aborted, Offset)>,
}

fn below(rng: &mut Rng, end: usize) -> usize {
    usize::try_from(rng.below(end as u64)).unwrap()
}

impl Stored {
    /// One producer writes all, so a transaction that is taken for another one shows.
    fn random(rng: &mut Rng) -> Self {
        let producer = ProducerState {
            id: ProducerId(5),
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        };
        let (mut log, mut first_offset) = (Self::default(), None);
        for _ in 0..=below(rng, 80) {
            let base_offset = log.end() + [0, 0, 0, 700][below(rng, 4)];
            let spec = BatchSpec {
                base_offset,
                producer: Some(producer),
                transactional: true,
                ..BatchSpec::default()
            };
            let bytes = if let Some(first_offset) = first_offset.take_if(|_| below(rng, 3) == 0) {
                let kind = [ControlKind::Commit, ControlKind::Abort][below(rng, 2)];
                let aborted = Aborted {
                    producer_id: producer.id,
                    first_offset,
                };
                log.aborted
                    .extend((kind == ControlKind::Abort).then_some((aborted, base_offset)));
                let marker = EndTxnMarker {
                    kind,
                    coordinator_epoch: 0,
                };
                end_txn_marker(marker, 1, spec).unwrap()
            } else {
                first_offset.get_or_insert(base_offset);
                let (mut builder, value) = (BatchBuilder::new(spec), vec![0; below(rng, 4_000)]);
                for _ in 0..=below(rng, 20) {
                    builder.append(0, None, Some(&value), &[]).unwrap();
                }
                builder.finish().unwrap()
            };
            let end = BatchView::parse(&bytes).unwrap().header().next_offset();
            log.batches.push((base_offset..end, bytes));
        }
        log
    }

    fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |it| it.0.end)
    }

    /// As Kafka answers: the limit cuts a batch off, unless it is the first of the response.
    fn fetch(&self, from: Offset, limit: usize, is_first: bool) -> (Vec<u8>, Vec<Aborted>) {
        let mut bytes = Vec::new();
        for (_, batch) in self.batches.iter().filter(|it| it.0.end > from) {
            let room = match is_first && bytes.is_empty() {
                true => batch.len(),
                false => limit.saturating_sub(bytes.len()),
            };
            bytes.extend_from_slice(&batch[..room.min(batch.len())]);
        }
        let aborted = self.aborted.iter().filter(|it| it.1 >= from);
        (bytes, aborted.map(|it| it.0).collect())
    }
}

/// The offset of each batch, and whether a reader leaves it out.
fn read((bytes, mut aborted): (impl AsRef<[u8]>, Vec<Aborted>)) -> Vec<(Offset, bool)> {
    let headers = batches(bytes.as_ref()).map(|it| *it.unwrap().header());
    let judged = headers.map(|it| (it.base_offset(), Aborted::covers(&mut aborted, &it)));
    judged.collect()
}

#[test]
fn what_is_held_equals_a_fetch_from_any_offset() {
    for seed in 0..40 {
        let rng = &mut Rng::new(seed);
        let logs = Vec::from_iter((0..=below(rng, 5)).map(|_| Stored::random(rng)));
        let name = |at: usize| {
            let index = PartitionIndex(at.try_into().unwrap());
            (TopicName::new("t").unwrap(), index)
        };
        let mut ahead = ReadAhead::new(LIMITS);
        for _ in 0..60 {
            let mut upcoming = Vec::from_iter(logs.iter().enumerate().map(|(at, log)| {
                let from = Offset(rng.below(log.end().0.unsigned_abs()).cast_signed());
                Upcoming {
                    partition: name(at),
                    ranges: vec![from..log.end()],
                    later: Offset::ZERO..from,
                    is_backwards: below(rng, 2) == 0,
                    step_offsets: below(rng, 2_000),
                }
            }));
            let first = below(rng, logs.len());
            upcoming.swap(0, first);
            upcoming[0].is_backwards = false;
            let from = upcoming[0].ranges[0].start;
            let positions = ahead.plan(&upcoming, |_| true);
            let pieces = ahead.logs.values().flat_map(|it| it.pieces.values());
            assert!(pieces.map(|it| it.bytes.len()).sum::<usize>() <= LIMITS.held_bytes);
            for (at, it) in positions.iter().enumerate() {
                let log = &logs[usize::try_from(it.key.1.0).unwrap()];
                let limit = usize::try_from(it.max_bytes).unwrap();
                let (bytes, aborted) = log.fetch(it.offset, limit, at == 0);
                ahead.put(it, &bytes, aborted);
            }
            assert!(!ahead.lacks(&name(first), from), "seed {seed}");
            for (at, log) in logs.iter().enumerate() {
                let from = Offset(rng.below(log.end().0.unsigned_abs()).cast_signed());
                let Some(held) = ahead.get(&name(at), from).map(read) else {
                    continue;
                };
                let fetched = read(log.fetch(from, usize::MAX, true));
                assert!(
                    !held.is_empty() && fetched.starts_with(&held),
                    "seed {seed}"
                );
            }
        }
    }
}
