//! Producers and consumers with one request at a time, and the limits of Kafka's consumer. They unpack no record.

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec, batches};
use chronik_model::rng::Rng;

use crate::requests::{DEADLINE, Topic};
use crate::wire::Connection;

/// Records have 1,000 bytes.
pub(super) const RECORDS_PER_MB: u32 = 1_000;
/// With a batch of so many records in each [`GAP`], a producer writes 50 MB/s.
pub(super) const BATCH_RECORDS: u32 = 100;
const GAP: Duration = Duration::from_millis(2);
/// Connections that fill a topic.
const FILLERS: usize = 8;

/// A batch of a steady producer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    /// When it should have left. A slow answer delays the batches behind it, and they count that.
    pub(super) due: Instant,
    pub(super) acknowledged: Instant,
    pub(super) offset: i64,
}

/// A consumer of the first partitions of a topic.
#[derive(Debug)]
pub(super) struct Consumer {
    connection: Connection,
    topic: Topic,
    /// The next one of each partition.
    pub(super) offsets: Vec<i64>,
}

impl Consumer {
    pub(super) fn new(server: SocketAddr, topic: Topic, offsets: Vec<i64>) -> io::Result<Self> {
        Ok(Self {
            connection: Connection::open(server)?,
            topic,
            offsets,
        })
    }

    /// One Fetch. Returns the MB of its whole batches, and fails if one is left out.
    pub(super) fn poll(&mut self) -> io::Result<f64> {
        let mut size = 0;
        for (partition, bytes) in self.topic.fetch(&mut self.connection, &self.offsets)? {
            let next = &mut self.offsets[partition];
            for batch in batches(&bytes).map_while(Result::ok) {
                if batch.header().base_offset().0 > *next {
                    return Err(io::Error::other(format!("offset {next} is left out")));
                }
                *next = batch.header().next_offset().0;
                size += batch.bytes().len();
            }
        }
        Ok(size as f64 / 1e6)
    }

    /// Reads until each partition has reached `end`. Returns the MB.
    pub(super) fn read_to(&mut self, end: i64) -> io::Result<f64> {
        let (began, mut mb) = (Instant::now(), 0.0);
        while self.offsets.iter().any(|it| *it < end) {
            if began.elapsed() > DEADLINE {
                return Err(io::Error::other(format!(
                    "a consumer stands at {:?}",
                    self.offsets
                )));
            }
            mb += self.poll()?;
        }
        Ok(mb)
    }

    /// Reads one partition at 50 MB/s, again from its start when it is at `end`. Returns the MB/s that it has reached.
    pub(super) fn read_steadily(&mut self, end: i64, length: Duration) -> io::Result<f64> {
        let (began, mut mb) = (Instant::now(), 0.0);
        while began.elapsed() < length {
            mb += self.poll()?;
            self.offsets[0] %= end;
            thread::sleep(Duration::from_secs_f64(mb / 50.0).saturating_sub(began.elapsed()));
        }
        Ok(mb / began.elapsed().as_secs_f64())
    }
}

/// Writes so many records to each partition. The batches are alike, so their order does not matter.
pub(super) fn fill(server: SocketAddr, topic: Topic, records: u32) -> io::Result<()> {
    let batch = batch(records.min(BATCH_RECORDS));
    let write = |first| {
        let mut to = Connection::open(server)?;
        let all = (0..records.div_ceil(BATCH_RECORDS)).flat_map(|_| 0..topic.1);
        let mut own = all.skip(first).step_by(FILLERS);
        own.try_for_each(|it| topic.produce(&mut to, it, batch.clone()).map(drop))
    };
    thread::scope(|scope| {
        let writers = Vec::from_iter((0..FILLERS).map(|it| scope.spawn(move || write(it))));
        (writers.into_iter()).try_for_each(|it| it.join().expect("a writer ends"))
    })
}

/// Writes 500 batches a second to the first partition, each of so many records.
pub(super) fn write_steadily(
    server: SocketAddr,
    topic: Topic,
    records: u32,
    length: Duration,
) -> io::Result<Vec<Sent>> {
    let (mut to, batch) = (Connection::open(server)?, batch(records));
    let (began, mut sent) = (Instant::now(), Vec::new());
    for due in (0..)
        .map(|it| began + it * GAP)
        .take_while(|_| began.elapsed() < length)
    {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let offset = topic.produce(&mut to, 0, batch.clone())?;
        sent.push(Sent {
            due,
            acknowledged: Instant::now(),
            offset,
        });
    }
    Ok(sent)
}

fn batch(records: u32) -> Bytes {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now_ms = i64::try_from(since.as_millis()).unwrap_or(0);
    let (mut builder, mut rng) = (BatchBuilder::new(BatchSpec::default()), Rng::new(1));
    for _ in 0..records {
        // With its header a record has about 1,000 bytes.
        let value = Vec::from_iter((0..62).flat_map(|_| rng.bytes16()));
        let appended = builder.append(now_ms, None, Some(&value), &[]);
        appended.expect("the record is small");
    }
    builder.finish().expect("the batch is small").into()
}
