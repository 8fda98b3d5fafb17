//! Numbered records: a producer at a steady rate, and a consumer of the copy.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec, batches, records};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};
use chronik_model::rng::Rng;

use crate::requests::{DEADLINE, Topic};
use crate::stats::quantile;
use crate::wire::Connection;

pub(super) const VALUE_BYTES: u16 = 256;
/// 5,000 records/s.
const STEADY_RECORDS: u32 = 10;
const STEADY_GAP: Duration = Duration::from_millis(2);
/// About 64 KiB of values.
const BULK_RECORDS: u32 = 250;
const AGAIN: Duration = Duration::from_millis(5);

/// Two threads. Dropped, they end.
#[derive(Debug)]
pub(super) struct Traffic {
    book: Shared,
    producer: Option<JoinHandle<()>>,
}

#[derive(Debug, Clone, Default)]
struct Shared(Arc<Mutex<Seen>>);

/// What became of the records, by their numbers. Each has a time and an offset.
#[derive(Debug, Default)]
pub(super) struct Seen {
    acknowledged: Vec<(Instant, i64)>,
    /// The first arrival.
    read: Vec<Option<(Instant, i64)>>,
    pub(super) doubled: f64,
    /// Records whose first copy has another offset than the producer was told.
    pub(super) moved: f64,
    stops_writing: bool,
    stops_reading: bool,
}

impl Traffic {
    /// The producer writes to the first of `servers`, and tries the next after each refusal.
    pub(super) fn start(topic: Topic, servers: &[SocketAddr], copy: SocketAddr) -> Self {
        let (book, servers) = (Shared::default(), servers.to_vec());
        let (writer, reader) = (book.clone(), book.clone());
        thread::spawn(move || reader.read(topic, copy));
        let producer = Some(thread::spawn(move || writer.write(topic, &servers)));
        Self { book, producer }
    }

    /// Waits until the copy has every record so far, and one more.
    pub(super) fn await_progress(&self) -> Result<(), String> {
        let count = self.book.lock().acknowledged.len();
        self.await_read(count + 1)
    }

    /// Fails if the copy lacks a record in the end.
    pub(super) fn finish(mut self) -> Result<Seen, String> {
        self.book.lock().stops_writing = true;
        drop(self.producer.take().map(JoinHandle::join));
        let count = self.book.lock().acknowledged.len();
        self.await_read(count)?;
        let book = &mut *self.book.lock();
        let pairs = book.acknowledged.iter().zip(book.read.iter().flatten());
        Ok(Seen {
            moved: pairs.map(|(told, read)| f64::from(told.1 != read.1)).sum(),
            acknowledged: book.acknowledged.clone(),
            read: book.read.clone(),
            ..*book
        })
    }

    fn await_read(&self, count: usize) -> Result<(), String> {
        let (began, mut number) = (Instant::now(), 0);
        while began.elapsed() < DEADLINE {
            let book = self.book.lock();
            number += book.read[number..]
                .iter()
                .take_while(|it| it.is_some())
                .count();
            drop(book);
            if number >= count {
                return Ok(());
            }
            thread::sleep(10 * AGAIN);
        }
        Err(format!(
            "record {number} has not reached the copy within {DEADLINE:?}"
        ))
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        let mut book = self.book.lock();
        (book.stops_writing, book.stops_reading) = (true, true);
    }
}

impl Seen {
    /// From the acknowledgement to the consumer, of the records that were acknowledged in that time.
    pub(super) fn delay_ms(&self, time: Range<Instant>, share: f64) -> f64 {
        let pairs = self.acknowledged.iter().zip(self.read.iter().flatten());
        let delays = (pairs.filter(|(told, _)| time.contains(&told.0)))
            .map(|(told, read)| read.0.saturating_duration_since(told.0).as_secs_f64() * 1e3);
        quantile(delays, share).unwrap_or(f64::NAN)
    }

    /// Between two acknowledgements.
    pub(super) fn longest_pause_s(&self, from: Instant) -> f64 {
        let pairs = self.acknowledged.windows(2).filter(|it| it[1].0 > from);
        let longest = pairs.map(|it| it[1].0 - it[0].0).max();
        longest.map_or(f64::NAN, |it| it.as_secs_f64())
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, topic: Topic, servers: &[SocketAddr]) {
        let (mut due, mut number, mut partition) = (Instant::now(), 0, 0);
        for server in servers.iter().cycle() {
            let mut connection = Connection::open(*server).ok();
            while let Some(to) = connection.as_mut().filter(|_| !self.lock().stops_writing) {
                let batch = batch(number..number + STEADY_RECORDS);
                let Ok(offset) = topic.produce(to, partition, batch) else {
                    break;
                };
                let now = Instant::now();
                let told = (offset..).map(|it| (now, it)).take(STEADY_RECORDS as usize);
                self.lock().acknowledged.extend(told);
                (number, partition) = (number + STEADY_RECORDS, (partition + 1) % topic.1);
                due += STEADY_GAP;
                thread::sleep(due.saturating_duration_since(now));
            }
            if self.lock().stops_writing {
                return;
            }
            thread::sleep(AGAIN);
        }
    }

    fn read(&self, topic: Topic, copy: SocketAddr) {
        let mut offsets = vec![0; topic.1.unsigned_abs() as usize];
        let (mut connection, mut scratch) = (None, Decompressor::new());
        while !self.lock().stops_reading {
            connection = connection.or_else(|| Connection::open(copy).ok());
            let Some(Ok(found)) = connection.as_mut().map(|it| topic.fetch(it, &offsets)) else {
                connection = None;
                thread::sleep(AGAIN);
                continue;
            };
            let now = Instant::now();
            for (partition, bytes) in found {
                for (number, offset) in numbers(&bytes, &mut scratch) {
                    offsets[partition] = offset + 1;
                    self.lock().arrive(number, (now, offset));
                }
            }
        }
    }
}

impl Seen {
    fn arrive(&mut self, number: usize, arrival: (Instant, i64)) {
        self.read.resize(self.read.len().max(number + 1), None);
        self.doubled += f64::from(self.read[number].is_some());
        self.read[number].get_or_insert(arrival);
    }
}

/// Writes about so many records, the same number to each partition.
pub(super) fn fill(to: &mut Connection, topic: Topic, records: u32) -> io::Result<()> {
    let each = records / topic.1.unsigned_abs();
    for first in (0..each).step_by(BULK_RECORDS as usize) {
        let batch = batch(first..each.min(first + BULK_RECORDS));
        for partition in 0..topic.1 {
            topic.produce(to, partition, batch.clone())?;
        }
    }
    Ok(())
}

/// A value begins with its number. Half of it is random, so LZ4 about halves it.
fn batch(numbers: Range<u32>) -> Bytes {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now_ms = i64::try_from(since.as_millis()).unwrap_or(0);
    let mut builder = BatchBuilder::new(BatchSpec {
        codec: Codec::Lz4,
        ..BatchSpec::default()
    });
    let (mut rng, mut value) = (Rng::new(numbers.start.into()), [b'v'; VALUE_BYTES as usize]);
    for number in numbers {
        for part in value.chunks_mut(16).take(usize::from(VALUE_BYTES) / 32) {
            part.copy_from_slice(&rng.bytes16());
        }
        value[..4].copy_from_slice(&number.to_be_bytes());
        let appended = builder.append(now_ms, None, Some(&value), &[]);
        appended.expect("the record is small");
    }
    builder.finish().expect("the batch is small").into()
}

/// Number and offset of each record in whole batches.
fn numbers(bytes: &[u8], scratch: &mut Decompressor) -> Vec<(usize, i64)> {
    let mut found = Vec::new();
    for batch in batches(bytes).map_while(Result::ok) {
        let read = records(&batch, scratch, DecompressLimits::default());
        found.extend(read.into_iter().flatten().flatten().filter_map(|it| {
            let number = u32::from_be_bytes(*it.value?.first_chunk()?);
            Some((number as usize, it.offset.0))
        }));
    }
    found
}
