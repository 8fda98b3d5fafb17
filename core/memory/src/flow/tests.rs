//! Producers that always have more to send, and disks that work off one request after another.

use std::collections::VecDeque;

use super::*;
use crate::{Line, Place, Room};

const WAITER: Waiter = Waiter::Frontend(0);
const MB: u64 = 1_000_000;

struct Producer {
    flow: Flow,
    request_bytes: u64,
    disk: usize,
    place: Option<Place>,
    finished_bytes: u64,
    longest: Duration,
}

#[derive(Default)]
struct Disk {
    /// None is finished at 0.
    bytes_per_ms: u64,
    delay_ms: i64,
    free_at: Mono,
    /// With their producers, and when each has come and is finished.
    queue: VecDeque<(usize, InFlight, Mono, Mono)>,
}

struct Node {
    memory: Arc<Memory>,
    disks: Vec<Disk>,
    producers: Vec<Producer>,
    now: Mono,
}

impl Node {
    /// Each disk with its MB/s and its delay in ms. Each producer with its disk and the size of its requests.
    fn new(disks: &[(u64, i64)], producers: &[(usize, u64)]) -> Self {
        let memory = Memory::new(4 << 30, 1);
        let disk = |&(mb_per_s, delay_ms): &(u64, i64)| Disk {
            bytes_per_ms: mb_per_s * 1_000,
            delay_ms,
            ..Disk::default()
        };
        let producer = |&(disk, request_bytes): &(usize, u64)| Producer {
            flow: Flow::new(Arc::clone(&memory), WAITER),
            request_bytes,
            disk,
            place: None,
            finished_bytes: 0,
            longest: Duration::ZERO,
        };
        Self {
            disks: disks.iter().map(disk).collect(),
            producers: producers.iter().map(producer).collect(),
            memory,
            now: Mono(0),
        }
    }

    fn run(mut self, seconds: i64) -> Vec<Producer> {
        for ms in 0..seconds * 1_000 {
            self.now = Mono(0).plus_ms(ms);
            self.memory.review_window(self.now);
            self.finish();
            for index in 0..self.producers.len() {
                while self.send(index).is_some() {}
            }
        }
        self.producers
    }

    fn finish(&mut self) {
        for disk in &mut self.disks {
            while let Some((index, bytes, came, _)) = disk.queue.pop_front_if(|it| it.3 <= self.now)
            {
                let producer = &mut self.producers[index];
                producer.finished_bytes += bytes.bytes;
                producer.longest = producer.longest.max(self.now.since(came));
                bytes.finish(self.now);
            }
        }
    }

    fn send(&mut self, index: usize) -> Option<()> {
        let (producer, now) = (&mut self.producers[index], self.now);
        let _turn = producer.turn(&self.memory, now)?;
        let disk = &mut self.disks[producer.disk];
        let micros = (producer.request_bytes * 1_000).checked_div(disk.bytes_per_ms);
        disk.free_at = disk.free_at.max(now) + Duration::from_micros(micros.unwrap_or(1 << 32));
        let bytes = producer.flow.take(now, producer.request_bytes, false);
        (disk.queue).push_back((index, bytes, now, disk.free_at.plus_ms(disk.delay_ms)));
        // What the budget holds.
        (disk.queue.len() < 2_000).then_some(())
    }
}

impl Producer {
    /// `None` if it has to wait.
    fn turn(&mut self, memory: &Arc<Memory>, now: Mono) -> Option<Option<Room>> {
        if let Some(place) = &self.place {
            let room = place.take()?;
            self.place = None;
            return Some(Some(room));
        }
        let bytes = usize::try_from(self.request_bytes).unwrap();
        if !self.flow.has_room(now) {
            return None;
        }
        if !memory.needs_turn(bytes) {
            return Some(None);
        }
        let asked = memory.ask(Line::Turns, WAITER, bytes);
        asked
            .map_err(|place| self.place = Some(place))
            .ok()
            .map(Some)
    }
}

#[test]
fn j31_any_disk_is_kept_busy_and_no_batch_takes_two_seconds() {
    for disk in [(5, 1), (12, 1), (40, 5), (100, 100), (1_000, 1)] {
        for (count, request_bytes) in [(1, MB), (100, MB), (3, 40_000), (100, 40_000)] {
            let producers = Node::new(&[disk], &vec![(0, request_bytes); count]).run(20);
            let case = format!("{count} x {request_bytes} bytes to {disk:?}");
            let finished: u64 = producers.iter().map(|it| it.finished_bytes).sum();
            assert!(finished >= disk.0 * MB * 18, "{case}: {finished} bytes");
            let longest = producers.iter().map(|it| it.longest).max().unwrap();
            assert!(longest <= Duration::from_secs(2), "{case}: {longest:?}");
        }
    }
}

#[test]
fn j31_connections_take_turns() {
    let producers = Node::new(&[(12, 1)], &[(0, MB); 30]).run(30);
    let finished = Vec::from_iter(producers.iter().map(|it| it.finished_bytes / MB));
    assert!(
        finished.iter().all(|it| (11..=13).contains(it)),
        "{finished:?}"
    );
}

#[test]
fn j31_a_slow_or_silent_follower_delays_only_its_own_producers() {
    for mb_per_s in [0, 1] {
        let producers = [(0, MB), (1, MB), (1, MB), (1, MB)];
        let producers = Node::new(&[(100, 1), (mb_per_s, 1)], &producers).run(30);
        assert!(
            producers[0].finished_bytes >= 100 * MB * 26,
            "{mb_per_s} MB/s"
        );
        assert!(
            producers[1].longest < Duration::from_secs(5),
            "{mb_per_s} MB/s"
        );
    }
}

#[test]
fn j31_refused_batches_make_no_window_larger() {
    let memory = Memory::new(4 << 30, 1);
    let (flow, before) = (Flow::new(Arc::clone(&memory), WAITER), memory.window());
    (0..100).for_each(|_| drop(flow.take(Mono(0), MB, false)));
    assert_eq!(memory.window(), before);
}

/// The disk takes all that waits as one commit, and the producer sends again while the batches of that commit end.
#[test]
fn j31_a_long_commit_is_followed_by_no_longer_one() {
    const BATCH_BYTES: u64 = 40_000;
    let mut flow = Flow::new(Memory::new(4 << 30, 1), WAITER);
    let (mut now, mut commit) = (Mono(0), Vec::new());
    for _ in 0..100 {
        let mut next = Vec::new();
        loop {
            while flow.has_room(now) {
                next.push(flow.take(now, BATCH_BYTES, false));
            }
            match commit.pop() {
                Some(bytes) => InFlight::finish(bytes, now),
                None => break,
            }
        }
        // 2 MB/s.
        let takes = Duration::from_micros(next.len() as u64 * BATCH_BYTES / 2);
        assert!(takes < 2 * CONNECTION_PERIOD, "{takes:?} at {now:?}");
        (now, commit) = (now + takes, next);
    }
}
