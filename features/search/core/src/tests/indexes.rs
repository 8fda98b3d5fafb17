//! The hits with an index equal those of a scan, whatever has happened to the log or to the index.

mod schemas;

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::batch::{BatchBuilder, BatchSpec, BatchView, Header, OwnedRecord, records};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};
use chronik_model::rng::Rng;
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use serde_json::json;

use super::{Log, Stored, parsed};
use crate::index::{
    self, Answer, Builder, Candidates, Damaged, Files, Limits, MergeError, PAGE_BYTES, Page, Pages,
    Question, Shelf, Slice, merge,
};
use crate::{Cursor, Decoding, Logs, Operator, Order, Query, Step, Walk};

const PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId([7; 16]),
    partition: PartitionIndex(0),
};
/// Texts that JSON, words and numbers treat in different ways.
const TEXTS: [&str; 24] = [
    "failed",
    "Failed-Again",
    "a\nb",
    "n\\b",
    "12.5",
    "12.50",
    "12",
    "1e3",
    "-0.0",
    "\u{c9}t\u{e9}",
    "\u{e9}T\u{c9}",
    "\u{4eac}\u{90fd}x",
    "\u{39f}\u{3a3}",
    "\u{3bf}\u{3c2}",
    "",
    "longerThanSixteenBytes0",
    "E\u{301}te\u{301}",
    "\u{130}\u{df}",
    "iss",
    "\u{e01}\u{e34}\u{e19}",
    "\u{e19}",
    "24T12:12Z",
    "12:12",
    "24",
];

/// The index of a log, with its files by name.
#[derive(Debug, Default, Clone)]
pub(super) struct Index {
    shelf: Shelf,
    files: BTreeMap<String, Vec<u8>>,
    damaged: Vec<Slice>,
    /// Where each epoch but the first begins.
    epochs: Vec<Offset>,
    /// Every so many questions are put off.
    puts_off: Option<(usize, usize)>,
    /// As if the walk had many lanes.
    max_ranges: Option<usize>,
}

/// What an index sees of a [`Log`].
struct Seen(Range<Offset>, Vec<Offset>);

pub(super) struct File(Vec<u8>);

impl index::Log for Seen {
    fn committed(&self) -> Range<Offset> {
        self.0.clone()
    }

    fn end(&self) -> Offset {
        self.0.end
    }

    fn epoch_of(&self, offset: Offset) -> LeaderEpoch {
        let epoch = self.1.iter().rposition(|start| *start <= offset);
        LeaderEpoch(epoch.map_or(0, |it| i32::try_from(it).unwrap() + 1))
    }

    fn bytes_from(&self, offset: Offset) -> u64 {
        100 * self.0.end.since(offset).unsigned_abs()
    }
}

impl Pages for File {
    fn read(&mut self, number: u64, page: &mut Page) -> Result<(), Damaged> {
        let number = usize::try_from(number).unwrap();
        *page = *self.0.as_chunks().0.get(number).ok_or(Damaged)?;
        Ok(())
    }
}

impl Files for Index {
    type File = File;

    fn open(&mut self, slice: &Slice) -> Result<File, Damaged> {
        self.files
            .get(&slice.file_name())
            .cloned()
            .map(File)
            .ok_or(Damaged)
    }

    fn damaged(&mut self, slice: &Slice) {
        self.damaged.push(slice.clone());
    }
}

impl Log {
    /// Answers as a broker does, through the bytes of request and response.
    pub(super) fn ask(&mut self, question: &Question) -> Option<Candidates> {
        self.index.as_ref()?;
        let (seen, index) = (self.seen(), self.index());
        if let Some((every, count)) = &mut index.puts_off {
            *count += 1;
            if *count % *every == 0 {
                return None;
            }
        }
        let mut shelf = index.shelf.clone();
        shelf.prune(&seen);
        let mut sent = serde_json::to_value(question).unwrap();
        if let Some(max_ranges) = index.max_ranges {
            sent["max_ranges"] = json!(max_ranges);
        }
        let question = Question::decode(sent.to_string().as_bytes()).unwrap();
        let answer = Answer::Candidates(question.answer(&shelf, index));
        let Answer::Candidates(candidates) = Answer::decode(&answer.encode()) else {
            panic!("{answer:?} is not sound");
        };
        Some(candidates)
    }

    fn index(&mut self) -> &mut Index {
        self.index.get_or_insert_default()
    }

    fn seen(&mut self) -> Seen {
        Seen(self.start..self.end(), self.index().epochs.clone())
    }

    /// One job of an indexer. `false` if there is none.
    fn tend(&mut self, builder: &mut Builder) -> bool {
        let seen = self.seen();
        let Self {
            index,
            batches,
            registry,
            ..
        } = self;
        let index = index.as_mut().unwrap();
        index.shelf.prune(&seen);
        for slice in std::mem::take(&mut index.damaged) {
            index.shelf.remove(&slice);
        }
        let mut bytes = Vec::new();
        let mut sink = |page: &Page| {
            bytes.extend_from_slice(page);
            Ok(())
        };
        let (shelf, gap) = (index.shelf.clone(), index.shelf.gaps(&seen).next());
        let made = match (shelf.next_merge(), gap) {
            (Some(parts), _) => merge(parts, |it| index.open(it), &mut sink),
            (None, Some(gap)) => {
                let mut decoding = Decoding::new(TopicName::new("t").unwrap());
                builder.begin(gap.clone());
                let views = batches.iter().map(|it| BatchView::parse(it).unwrap());
                for batch in views.filter(|it| it.header().next_offset() > gap.start) {
                    builder.add(&batch, &mut decoding, registry).unwrap();
                }
                let epoch = index::Log::epoch_of(&seen, builder.end() - 1);
                Ok(builder.finish(PARTITION, epoch, &mut sink).unwrap())
            }
            (None, None) => return false,
        };
        match made {
            Ok(slice) => {
                assert_eq!(bytes.len() as u64, slice.file_bytes());
                index.files.insert(slice.file_name(), bytes);
                // The files that it replaces stay, as after a crash.
                index.shelf.insert(slice);
            }
            Err(MergeError::Damaged(slice)) => assert!(index.shelf.remove(&slice)),
            Err(MergeError::Stopped) => panic!("the sink takes all"),
        }
        true
    }

    fn restart(&mut self) {
        let index = self.index();
        let load = |(name, bytes): (&String, &Vec<u8>)| {
            Slice::load(PARTITION, name, bytes.len() as u64, File(bytes.clone())).ok()
        };
        index.shelf = Shelf::of(index.files.iter().filter_map(load).collect());
    }

    fn append_random(&mut self, rng: &mut Rng) {
        let mut offset = self.end() + pick(rng, &[0, 0, 0, 40]);
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: offset,
            codec: pick(rng, &[Codec::None, Codec::None, Codec::Lz4]),
            ..BatchSpec::default()
        });
        for _ in 0..=rng.below(6) {
            let (key, header, value) = (text(rng), text(rng), value(rng));
            let header = Header {
                key: b"h",
                value: Some(header.as_bytes()),
            };
            let key = (rng.below(4) > 0).then_some(key.as_bytes());
            let headers = (rng.below(4) == 0).then_some(header);
            builder
                .append_at(offset, offset.0, key, value.as_deref(), headers)
                .unwrap();
            offset = offset + pick(rng, &[1, 1, 3]);
        }
        self.batches.push(builder.finish().unwrap());
    }

    /// Removes records and whole batches, but not the last one.
    fn compact(&mut self, rng: &mut Rng) {
        let last = self.batches.pop();
        let mut scratch = Decompressor::new();
        let compacted = |batch: BatchView<'_>| {
            let all = records(&batch, &mut scratch, DecompressLimits::default()).unwrap();
            let kept = all.map(Result::unwrap).filter(|_| rng.below(3) > 0);
            let kept: Vec<_> = kept.map(|it| OwnedRecord::from(&it)).collect();
            let mut builder = BatchBuilder::new(BatchSpec {
                base_offset: kept.first()?.view().offset,
                ..BatchSpec::default()
            });
            for it in kept.iter().map(OwnedRecord::view) {
                builder
                    .append_at(it.offset, it.timestamp, it.key, it.value, it.headers)
                    .unwrap();
            }
            Some(builder.finish().unwrap())
        };
        self.batches = self.views().filter_map(compacted).chain(last).collect();
    }

    /// What an unclean election does: the end goes, and another epoch writes there.
    fn truncate(&mut self, rng: &mut Rng) {
        self.batches
            .truncate(self.batches.len().saturating_sub(below(rng, 12)));
        let end = self.end();
        self.start = self.start.min(end);
        self.index().epochs.push(end);
    }

    fn damage(&mut self, rng: &mut Rng) {
        let Index { shelf, files, .. } = self.index();
        let Some(slice) = shelf.slices().get(below(rng, shelf.slices().len().max(1))) else {
            return;
        };
        let other = files.values().next().cloned().unwrap_or_default();
        let bytes = files.entry(slice.file_name()).or_default();
        let at = below(rng, bytes.len().max(1));
        match rng.below(6) {
            0 => bytes.truncate(at),
            1 => bytes
                .iter_mut()
                .skip(at)
                .take(PAGE_BYTES)
                .for_each(|it| *it = 0),
            2 if at >= PAGE_BYTES => bytes.rotate_left(PAGE_BYTES),
            3 => *bytes = other,
            4 => drop(files.remove(&slice.file_name())),
            _ => bytes
                .iter_mut()
                .skip(at)
                .take(1)
                .for_each(|it| *it ^= 1 << rng.below(8)),
        }
    }
}

fn below(rng: &mut Rng, end: usize) -> usize {
    usize::try_from(rng.below(end as u64)).unwrap()
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[below(rng, all.len())]
}

/// Rare enough for an index to exclude most blocks.
fn text(rng: &mut Rng) -> String {
    match rng.below(8) {
        0 => pick(rng, &TEXTS).to_owned(),
        1 => format!("{} w{}", pick(rng, &TEXTS), rng.below(40)),
        _ => format!("w{}", rng.below(150)),
    }
}

fn value(rng: &mut Rng) -> Option<Vec<u8>> {
    let number = pick(
        rng,
        &[
            "12.500", "12.0", "1e3", "-0", "7", "7", "7", "7", "7", "7", "7",
        ],
    );
    let object = format!(r#"{{"a":{},"n":[{number}]}}"#, json!(text(rng)));
    Some(match rng.below(12) {
        0 => return None,
        1 => [text(rng).as_bytes(), b"\xff\\", text(rng).as_bytes()].concat(),
        2 => object.replace('w', "\\u0077").into_bytes(),
        3 => (0..90)
            .flat_map(|_| format!("x{} ", rng.below(1 << 30)).into_bytes())
            .collect(),
        4 | 5 => text(rng).into_bytes(),
        6 => [
            b"\0\0\0\0w".as_slice(),
            object.replace('w', "\\u0077").as_bytes(),
        ]
        .concat(),
        _ => object.into_bytes(),
    })
}

fn query(rng: &mut Rng, depth: usize) -> Query {
    let parts = |rng: &mut Rng| (0..rng.below(4)).map(|_| query(rng, depth - 1)).collect();
    match rng.below(if depth == 0 { 1 } else { 9 }) {
        1 => Query::All(parts(rng)),
        2 | 3 => Query::AtLeast(pick(rng, &[0, 1, 1, 1, 2]), parts(rng)),
        4 => Query::All(vec![query(rng, depth - 1), query(rng, depth - 1).negated()]),
        _ => {
            let field = pick(
                rng,
                &[
                    "",
                    "",
                    "a:",
                    "n:",
                    "a.keyword:",
                    "_key:",
                    "_headers.h:",
                    "_value:",
                ],
            );
            let text = if rng.below(2) == 0 {
                text(rng)
            } else {
                pick(rng, &TEXTS).to_owned()
            };
            let cut = pick(rng, &[0, 0, 0, 1]);
            let kept = text.chars().take(text.chars().count().saturating_sub(cut));
            let escaped: String = kept.flat_map(|it| ['\\', it]).collect();
            let clause = format!("{field}{escaped}{}", "*".repeat(cut));
            parsed(&clause, Operator::And).unwrap_or_else(|_| query(rng, depth))
        }
    }
}

/// The offsets of all hits, in pages of a few steps.
fn hits(logs: &mut Stored, query: &Query, order: Order, steps: usize) -> Vec<i64> {
    let mut cursor = Cursor::new(query.clone(), order, &logs.topics().unwrap());
    let mut hits = Vec::new();
    loop {
        let mut walk = Walk::open(cursor, logs).unwrap();
        let (mut left, before) = (steps, hits.len());
        loop {
            match walk.step(logs) {
                Step::Hit(hit) => hits.push(hit.record.view().offset.0),
                Step::Read if left == 0 && walk.has_moved() => walk.stop_reading(),
                Step::Read => left = left.saturating_sub(1),
                Step::Ended => break,
            }
        }
        assert_eq!(walk.coverage().failures().count(), 0);
        if walk.coverage().is_complete() {
            return hits;
        }
        assert!(walk.has_moved() || hits.len() > before);
        cursor = walk.cursor();
    }
}

/// A log that was appended to, indexed, cut, compacted and damaged in any order.
fn random_history(rng: &mut Rng) -> Log {
    let mut log = Log::default();
    let mut builder = Builder::new(Limits {
        block_bytes: pick(rng, &[1, 1, 300, 2_000]),
        slice_bytes: pick(rng, &[1, 700, 5_000, 1 << 20]),
        entries: pick(rng, &[1, 200, 1_000, 1 << 14, 1 << 14]),
        unpacked_bytes: 1 << 20,
    });
    for _ in 0..rng.below(40) {
        match rng.below(16) {
            0 => log.compact(rng),
            1 => log.truncate(rng),
            2 => log.start = log.end().min(log.start + pick(rng, &[1, 7, 90])),
            3 => log.damage(rng),
            4 => log.restart(),
            5..10 => (0..rng.below(30)).for_each(|_| _ = log.tend(&mut builder)),
            _ => (0..rng.below(12)).for_each(|_| log.append_random(rng)),
        }
    }
    log.index().puts_off = (rng.below(4) == 0).then_some((2, 0));
    log.index().max_ranges = pick(rng, &[None, Some(0), Some(3)]);
    log
}

#[test]
fn the_hits_with_an_index_equal_those_of_a_scan() {
    let (mut found, mut spared, mut damaged) = (0, 0, 0);
    for seed in 0..150 {
        let rng = &mut Rng::new(seed);
        let log = random_history(rng);
        let plain = Log {
            index: None,
            ..log.clone()
        };
        let [mut scanned, mut indexed] = [plain, log].map(|log| Stored {
            partitions: vec![log],
            reads: 0,
        });
        for _ in 0..12 {
            let (query, order) = (
                query(rng, 2),
                pick(rng, &[Order::NewestFirst, Order::OldestFirst]),
            );
            let expected = hits(&mut scanned, &query, order, usize::MAX);
            let reads = indexed.reads;
            let steps = pick(rng, &[2, usize::MAX, usize::MAX]);
            assert_eq!(
                hits(&mut indexed, &query, order, steps),
                expected,
                "seed {seed}: {query:?}"
            );
            found += usize::from(!expected.is_empty());
            spared +=
                usize::from(indexed.reads == reads && !indexed.partitions[0].batches.is_empty());
        }
        damaged += indexed.partitions[0].index().damaged.len();
    }
    assert!(
        found > 500 && spared > 20 && damaged > 20,
        "{found} {spared} {damaged}"
    );
}

#[test]
fn an_index_never_hides_that_records_are_in_doubt() {
    let mut noted = 0;
    for seed in 0..40 {
        let rng = &mut Rng::new(seed);
        let log = random_history(rng);
        for query in (0..6).map(|_| query(rng, 2)) {
            let [scanned, indexed] = [None, log.index.clone()].map(|index| {
                let partitions = vec![Log {
                    index,
                    ..log.clone()
                }];
                let mut logs = Stored {
                    partitions,
                    reads: 0,
                };
                let cursor =
                    Cursor::new(query.clone(), Order::NewestFirst, &logs.topics().unwrap());
                let mut walk = Walk::open(cursor, &mut logs).unwrap();
                while !matches!(walk.step(&mut logs), Step::Ended) {}
                walk.notes().is_empty()
            });
            assert_eq!(indexed, scanned, "seed {seed}: {query:?}");
            noted += usize::from(!scanned);
        }
    }
    assert!(noted > 40, "{noted}");
}

/// One record for each batch, block and slice, all of them indexed and merged.
fn indexed_numbers(count: usize) -> Stored {
    let values: Vec<_> = (0..count)
        .map(|it| format!("all n{it} m{}", it % 2))
        .collect();
    let mut logs = Stored::of(&[&values.iter().map(String::as_str).collect::<Vec<_>>()]);
    let mut builder = Builder::new(Limits {
        block_bytes: 1,
        slice_bytes: 4_000,
        ..Limits::within(1 << 16)
    });
    while logs.partitions[0].tend(&mut builder) {}
    logs
}

#[test]
fn one_word_in_a_large_log_takes_one_read_of_few_slices() {
    let mut logs = indexed_numbers(5_000);
    let slices = logs.partitions[0].index().shelf.slices().len();
    assert!((2..16).contains(&slices), "{slices} slices");
    for order in [Order::NewestFirst, Order::OldestFirst] {
        for (text, expected) in [
            ("all n1234", vec![1_234]),
            ("n0", vec![0]),
            ("n7 m0", vec![]),
        ] {
            let (query, before) = (parsed(text, Operator::And).unwrap(), logs.reads);
            assert_eq!(hits(&mut logs, &query, order, usize::MAX), expected);
            assert_eq!(logs.reads - before, expected.len());
        }
    }
}

/// Checksums find chance. This is for bytes that pass them.
#[test]
fn no_slice_with_sound_checksums_makes_a_reader_panic() {
    let sound = indexed_numbers(350).partitions.remove(0);
    let query = parsed("all OR n77 OR m1", Operator::And).unwrap();
    let mut builder = Builder::new(Limits::within(1 << 16));
    for seed in 0..200 {
        let (rng, mut log) = (&mut Rng::new(seed), sound.clone());
        let Index { shelf, files, .. } = log.index();
        let slice = shelf.slices()[0].clone();
        let file = files.get_mut(&slice.file_name()).unwrap();
        for _ in 0..=rng.below(8) {
            let at =
                pick(rng, &[0, 0, PAGE_BYTES - 32]) + below(rng, 1_000) % pick(rng, &[28, 1_000]);
            file[at % (PAGE_BYTES - 4)] = pick(rng, &[0, 1, 0x7f, 0xff]);
        }
        let Range { start, end } = slice.offsets();
        let (start, end) = (start.0.to_le_bytes(), end.0.to_le_bytes());
        let covered: [&[u8]; 6] = [
            &[7; 16],
            &[0; 4],
            &start,
            &end,
            &[0; 8],
            &file[..PAGE_BYTES - 4],
        ];
        let checksum = crc32c::crc32c(&covered.concat());
        file[PAGE_BYTES - 4..PAGE_BYTES].copy_from_slice(&checksum.to_le_bytes());
        log.restart();
        let slices = log.index().shelf.slices().to_vec();
        drop(merge(&slices, |it| log.index().open(it), &mut |_| Ok(())));
        log.tend(&mut builder);
        let mut logs = Stored {
            partitions: vec![log],
            reads: 0,
        };
        hits(&mut logs, &query, Order::NewestFirst, usize::MAX);
    }
}
