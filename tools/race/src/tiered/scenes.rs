//! What the servers of one product do, and what is measured of it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::clients::{BATCH_RECORDS, Consumer, RECORDS_PER_MB, Sent, fill, write_steadily};
use crate::cluster::Cluster;
use crate::goals::Bound::{AtLeast, AtMost};
use crate::machine::calm_down;
use crate::numbers::short;
use crate::options::Options;
use crate::process::{Counters, memory_mb, run_on};
use crate::requests::{Topic, at_least, wait_for};
use crate::stats::quantile;
use crate::table::{Figure, Goal};
use crate::wire::Connection;

const UPLOAD: Figure = Figure("Upload of a backlog, MB/s", Goal::Ratio(AtLeast, 1.0));
const UPLOAD_CPU: Figure = Figure("Its CPU, s for each GB", Goal::None);
const FIRST: Figure = Figure(
    "First record at a cold offset, p50, ms",
    Goal::Ratio(AtMost, 0.6),
);
const REPLAY: Figure = Figure("Replay of 1 partition, MB/s", Goal::Ratio(AtLeast, 1.5));
const REPLAY_CPU: Figure = Figure("The server's CPU in it, s for each GB", Goal::None);
const WIDE_REPLAY: Figure = Figure("Replay of 100 partitions, MB/s", Goal::Ratio(AtLeast, 1.5));
const ALONE: Figure = Figure("Produce at 50 MB/s without tiering, p99, ms", Goal::None);
const BESIDE: Figure = Figure(
    "The same beside its upload and a replay of 50 MB/s",
    Goal::Ratio(AtMost, 0.5),
);
const SLOWDOWN: Figure = Figure("The second divided by the first", Goal::Own(AtMost, 1.25));
const DELAY: Figure = Figure(
    "Delay of new records beside 8 cold partitions, p99, ms",
    Goal::Ratio(AtMost, 0.2),
);
const MEMORY: Figure = Figure("Peak memory, MB", Goal::Ratio(AtMost, 0.25));
const REPLICA: Figure = Figure("A new replica is in sync, s", Goal::Ratio(AtMost, 0.2));
const OBJECTS: Figure = Figure("Objects with records in the bucket", Goal::None);
const START: Figure = Figure(
    "From a start with them to the first cold record, s",
    Goal::Ratio(AtMost, 0.1),
);

const LONG: Topic = Topic("long", 1);
const WIDE: Topic = Topic("wide", 100);
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const EVICTS: (&str, &str) = ("local.retention.ms", "1");
/// The times of ListOffsets for the first offset on the disk, and for the last in the bucket.
const LOCAL_START: i64 = -4;
const LAST_TIERED: i64 = -5;
/// Kafka uploads closed segments only, so its default of 1 GiB would be a large part of each topic.
const SEGMENT_MB: u32 = 128;
const COLD_OFFSETS: u32 = 40;
/// Objects of each partition of the node that starts.
const HISTORY: u32 = 40;

/// One product on its way.
pub(super) struct Race<'a> {
    pub(super) options: &'a Options,
    pub(super) cluster: Cluster<'a>,
    pub(super) bucket: &'a Path,
    pub(super) began: Instant,
    pub(super) figures: Vec<(Figure, f64)>,
}

impl Race<'_> {
    /// The rows of one node under load.
    pub(super) fn serve(&mut self) -> Result<(), String> {
        let (options, records) = (self.options, self.options.backlog_mb * RECORDS_PER_MB);
        // Kafka makes its topic of segments, and compiles.
        let warm = Topic("warm", 1);
        self.upload(warm, records / 4)?;
        self.evict(warm)?;
        self.first_records(warm, records / 4).map_err(text)?;
        self.replay(warm, records / 4)?;
        self.figures.clear();
        eprintln!("  that was the warm-up");
        self.upload(LONG, records)?;
        self.evict(LONG)?;
        if options.wants("first") {
            self.first_records(LONG, records).map_err(text)?;
        }
        let each = (records / 200).next_multiple_of(BATCH_RECORDS);
        if options.wants("replay") || options.wants("delay") {
            self.create(WIDE, &[TIERED])?;
            fill(self.address(), WIDE, each).map_err(text)?;
            self.evict(WIDE)?;
        }
        if options.wants("replay") {
            let (rate, cpu_s) = self.replay(LONG, records)?;
            self.add(REPLAY, rate);
            self.add(REPLAY_CPU, cpu_s);
            let (rate, _) = self.replay(WIDE, each)?;
            self.add(WIDE_REPLAY, rate);
        }
        if options.wants("produce") {
            self.produce(records)?;
        }
        if options.wants("delay") {
            self.delay(each)?;
        }
        self.add(MEMORY, memory_mb(&self.cluster.pids(), "VmHWM"));
        Ok(())
    }

    /// A partition whose leader keeps a fifth of it gets a second replica.
    pub(super) fn add_replica(&mut self) -> Result<(), String> {
        let mb = self.options.replica_mb;
        let kept_bytes = (u64::from(mb) * 200_000).to_string();
        let leader = self.create(LONG, &[TIERED, ("local.retention.bytes", &kept_bytes)])?;
        let address = self.cluster.node(leader.unsigned_abs()).address.clients;
        fill(address, LONG, mb * RECORDS_PER_MB).map_err(text)?;
        self.await_closed(address, LONG, mb * RECORDS_PER_MB)?;
        let half = f64::from(mb * RECORDS_PER_MB / 2);
        wait_for(address, "the eviction", |it| {
            at_least(LONG.offsets(it, LOCAL_START)?, half)
        })?;
        self.rest()?;
        let began = Instant::now();
        wait_for(address, "a reassignment", |it| {
            LONG.reassign(it, &[leader, leader % 3 + 1])
        })?;
        wait_for(address, "the new replica", |it| {
            at_least(LONG.in_sync(it)?.len() as f64, 2.0)
        })?;
        self.add(REPLICA, began.elapsed().as_secs_f64());
        Ok(())
    }

    /// Each record leaves the disk before the next of its partition comes, so it makes an object.
    pub(super) fn restart(&mut self) -> Result<(), String> {
        let topic = Topic("old", (self.options.objects / HISTORY).cast_signed());
        self.create(topic, &[TIERED, EVICTS])?;
        for _ in 0..HISTORY {
            fill(self.address(), topic, 1).map_err(text)?;
            self.await_eviction(topic)?;
        }
        self.cluster.stop(1)?;
        let files = run_on("find", &[self.bucket])?;
        let has_records = |it: &&str| {
            it.contains("/log/") || Path::new(it).extension().is_some_and(|it| it == "log")
        };
        self.add(OBJECTS, files.lines().filter(has_records).count() as f64);
        self.rest()?;
        self.cluster.spawn()?;
        wait_for(self.address(), "a cold record", |it| {
            let found = topic.fetch(it, &[0])?;
            at_least(found.iter().map(|it| it.1.len() as f64).sum(), 1.0)
        })?;
        self.add(START, self.cluster.age_ms() / 1e3);
        Ok(())
    }

    /// Fills a partition whose uploads are paused, and lets them go on.
    fn upload(&mut self, topic: Topic, records: u32) -> Result<(), String> {
        let (address, paused) = (self.address(), "remote.log.copy.disable");
        self.create(topic, &[TIERED, (paused, "true")])?;
        fill(address, topic, records).map_err(text)?;
        self.rest()?;
        let (began, cpu) = (Instant::now(), Counters::of(&self.cluster.pids()));
        wait_for(address, paused, |it| topic.set(it, &[(paused, "false")]))?;
        let mb = self.await_closed(address, topic, records)? / f64::from(RECORDS_PER_MB);
        self.add(UPLOAD, mb / began.elapsed().as_secs_f64());
        self.add(UPLOAD_CPU, self.cpu_s(&cpu) * 1e3 / mb);
        Ok(())
    }

    /// New consumers at offsets that nobody has read.
    fn first_records(&mut self, topic: Topic, records: u32) -> io::Result<()> {
        let mut times = Vec::new();
        for index in 0..COLD_OFFSETS {
            let offset = i64::from(index * 17 % COLD_OFFSETS * (records / COLD_OFFSETS));
            let mut consumer = Consumer::new(self.address(), topic, vec![offset])?;
            let began = Instant::now();
            consumer.read_to(offset + 1)?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
        }
        self.add(FIRST, quantile(times, 0.5).unwrap_or(f64::NAN));
        Ok(())
    }

    /// Returns MB/s, and the server's CPU seconds for each GB.
    fn replay(&self, topic: Topic, each: u32) -> Result<(f64, f64), String> {
        let (began, cpu) = (Instant::now(), Counters::of(&self.cluster.pids()));
        let consumer = Consumer::new(
            self.address(),
            topic,
            vec![0; topic.1.unsigned_abs() as usize],
        );
        let mb = consumer
            .and_then(|mut it| it.read_to(each.into()))
            .map_err(text)?;
        Ok((
            mb / began.elapsed().as_secs_f64(),
            self.cpu_s(&cpu) * 1e3 / mb,
        ))
    }

    fn produce(&mut self, cold_records: u32) -> Result<(), String> {
        let (address, length) = (self.address(), self.length());
        let (plain, tiered) = (Topic("plain", 1), Topic("tiered", 1));
        let write = |topic| write_steadily(address, topic, BATCH_RECORDS, length).map_err(text);
        let latency = |sent: &[Sent]| p99_ms(sent.iter().map(|it| it.acknowledged - it.due));
        self.create(plain, &[])?;
        self.create(tiered, &[TIERED])?;
        self.await_space()?;
        self.rest()?;
        let alone = latency(&write(plain)?);
        self.rest()?;
        let reader = thread::spawn(move || {
            Consumer::new(address, LONG, vec![0])?.read_steadily(cold_records.into(), length)
        });
        let beside = latency(&write(tiered)?);
        let rate = reader.join().expect("the reader ends").map_err(text)?;
        let uploaded = wait_for(address, "an upload", |it| tiered.offsets(it, LAST_TIERED))?;
        let mb = uploaded / f64::from(RECORDS_PER_MB);
        eprintln!("  the replay has reached {rate:.0} MB/s, and {mb:.0} MB are uploaded");
        self.add(ALONE, alone);
        self.add(BESIDE, beside);
        self.add(SLOWDOWN, beside / alone);
        Ok(())
    }

    /// One consumer follows the end of the first partition, and replays eight others again and again.
    fn delay(&mut self, each: u32) -> Result<(), String> {
        let (address, length, end) = (self.address(), self.length(), i64::from(each));
        wait_for(address, EVICTS.0, |it| WIDE.set(it, &[(EVICTS.0, "-2")]))?;
        self.rest()?;
        let mut consumer =
            Consumer::new(address, WIDE, [vec![end], vec![0; 8]].concat()).map_err(text)?;
        let writer = thread::spawn(move || write_steadily(address, WIDE, 1, length));
        let (mut arrivals, mut is_last) = (Vec::new(), false);
        while !is_last {
            is_last = writer.is_finished();
            consumer.poll().map_err(text)?;
            arrivals.push((consumer.offsets[0], Instant::now()));
            consumer.offsets[1..].iter_mut().for_each(|it| *it %= end);
        }
        let sent = writer.join().expect("the writer ends").map_err(text)?;
        let delays = sent.iter().map(|sent| {
            let arrival = arrivals.get(arrivals.partition_point(|it| it.0 <= sent.offset))?;
            Some(arrival.1.saturating_duration_since(sent.acknowledged))
        });
        let delays: Option<Vec<_>> = delays.collect();
        self.add(
            DELAY,
            p99_ms(delays.ok_or("the consumer lacks new records")?),
        );
        Ok(())
    }

    /// With one replica, and each product's own promise. Returns the leader of the first partition.
    fn create(&self, topic: Topic, config: &[(&str, &str)]) -> Result<i32, String> {
        let segment_bytes = (self.segment_mb() * 1_000_000).to_string();
        let usual = [
            ("segment.bytes", &*segment_bytes),
            ("retention.ms", "-1"),
            ("min.insync.replicas", "1"),
            ("file.delete.delay.ms", "0"),
        ];
        let (config, partitions) = ([&usual, config].concat(), topic.1.unsigned_abs());
        let created = Connection::open(self.address())
            .and_then(|mut it| it.create_topic(topic.0, partitions, 1, &config));
        created.map_err(|error| format!("the topic {} can not be created: {error}", topic.0))?;
        let leader = wait_for(self.address(), topic.0, |it| {
            (topic.in_sync(it)?.pop()).ok_or_else(|| io::Error::other("no leader"))
        })?;
        let address = self.cluster.node(leader.unsigned_abs()).address.clients;
        wait_for(address, topic.0, |it| topic.records(it)).map(|_| leader)
    }

    /// Waits until the bucket has all of a partition but one segment. Returns the records that it has then.
    fn await_closed(&self, address: SocketAddr, topic: Topic, records: u32) -> Result<f64, String> {
        let least = f64::from(records.saturating_sub(self.segment_mb() * RECORDS_PER_MB));
        wait_for(address, "the upload", |it| {
            at_least(topic.offsets(it, LAST_TIERED)? + 1.0, least)
        })
    }

    /// Takes all records of a topic off the disk.
    fn evict(&self, topic: Topic) -> Result<(), String> {
        wait_for(self.address(), EVICTS.0, |it| topic.set(it, &[EVICTS]))?;
        self.await_eviction(topic)?;
        self.rest()
    }

    fn await_eviction(&self, topic: Topic) -> Result<(), String> {
        let end = wait_for(self.address(), "the ends", |it| topic.records(it))?;
        let is_gone = |it: &mut Connection| {
            // A question about many partitions is work too.
            thread::sleep(Duration::from_millis(100));
            at_least(topic.offsets(it, LOCAL_START)?, end)
        };
        wait_for(self.address(), "the eviction", is_gone).map(drop)
    }

    /// Small topics have smaller segments.
    fn segment_mb(&self) -> u32 {
        SEGMENT_MB.min(self.options.backlog_mb.min(self.options.replica_mb) / 10)
    }

    /// Chronik gives the space of evicted segments back bit by bit, and a device that discards it delays commits meanwhile.
    fn await_space(&self) -> Result<(), String> {
        let is_removed = |link: PathBuf| link.to_string_lossy().ends_with(".log (deleted)");
        wait_for(self.address(), "the space of removed segments", |_| {
            for pid in self.cluster.pids() {
                let files = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
                if (files.flat_map(|it| fs::read_link(it.path()))).any(is_removed) {
                    return Err(io::Error::other("one is still open"));
                }
            }
            Ok(())
        })
    }

    fn rest(&self) -> Result<(), String> {
        thread::sleep(self.options.lengths().settle * 2);
        calm_down(self.bucket).and_then(|()| calm_down(&self.cluster.node(1).folder))
    }

    fn length(&self) -> Duration {
        self.options.lengths().measure * 8
    }

    fn address(&self) -> SocketAddr {
        self.cluster.address()
    }

    fn cpu_s(&self, before: &Counters) -> f64 {
        Counters::of(&self.cluster.pids()).since(before).0
    }

    fn add(&mut self, figure: Figure, value: f64) {
        let seconds = self.began.elapsed().as_secs();
        eprintln!("  after {seconds} s: {}: {}", figure.0, short(value));
        self.figures.push((figure, value));
    }
}

fn p99_ms(times: impl IntoIterator<Item = Duration>) -> f64 {
    quantile(times.into_iter().map(|it| it.as_secs_f64() * 1e3), 0.99).unwrap_or(f64::NAN)
}

fn text(error: io::Error) -> String {
    error.to_string()
}
