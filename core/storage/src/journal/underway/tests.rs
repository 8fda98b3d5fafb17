use chronik_model::{LogId, Offset};

use super::*;
use crate::journal::format::FRAME_ALIGNMENT;
use crate::journal::{ChainLink, JournalStart, OpenFrame, Ring, Waiting};
use crate::log::LogSlot;
use crate::log::placement::Placement;

const MS: Duration = Duration::from_millis(1);

struct Bench {
    ring: Ring,
    underway: Underway,
    now: Mono,
}

impl Bench {
    /// After many writes that took this long.
    fn after(write: Duration) -> Self {
        let link = ChainLink::start(&[3; 16], 1, 1);
        let file_bytes = 1_000 * FRAME_ALIGNMENT as u64;
        let mut bench = Self {
            ring: Ring::new([3; 16], 4, file_bytes, JournalStart { file: 0, link }),
            underway: Underway::default(),
            now: Mono(0),
        };
        for _ in 0..60 {
            bench.write(write);
        }
        bench
    }

    fn commit(&mut self) -> Commit {
        let placement = Placement {
            base_offset: Offset(0),
            last_offset: Offset(0),
            segment: Offset(0),
            position: 0,
            generation: 0,
        };
        let (mut open, mut waiting) = (OpenFrame::default(), Waiting::default());
        open.append((LogSlot(0), LogId(1)), placement, b"batch");
        waiting.add(0, open.seal());
        waiting.place(&mut self.ring).unwrap().unwrap()
    }

    fn begin(&mut self) -> u64 {
        let commit = self.commit();
        self.underway.begin(self.now, commit).number()
    }

    /// Returns the frames that are durable now.
    fn end(&mut self, number: u64) -> Vec<u64> {
        self.underway.written(self.now, number);
        let mut durable = Vec::new();
        while let Some(commit) = self.underway.take_durable() {
            durable.extend(commit.complete(&mut self.ring).map(|it| it.1.sequence));
        }
        durable
    }

    fn write(&mut self, took: Duration) {
        let number = self.begin();
        self.now = self.now + took;
        assert_eq!(self.end(number), [number]);
    }

    /// How long after one commit the next may begin, in microseconds, if they overlap.
    fn spacing(&mut self) -> Option<u128> {
        let (number, next) = (self.begin(), self.underway.next_begin());
        let spacing = next.map(|at| at.since(self.now).as_micros());
        self.now = self.now + self.underway.pace.alone;
        self.end(number);
        spacing
    }
}

#[test]
fn only_on_a_slow_disk_do_commits_overlap() {
    let spacing = |write| Bench::after(write).spacing().map(|us| us.div_ceil(50) * 50);
    let spacings = [MS / 10, MS * 3 / 4, MS, MS * 5].map(spacing);
    assert_eq!(spacings, [None, None, Some(500), Some(1_250)]);
}

#[test]
fn late_writes_between_quick_ones_make_no_disk_slow() {
    let mut bench = Bench::after(MS / 5);
    for _ in 0..20 {
        for took in [MS; 30].into_iter().chain([MS / 5, MS * 10, MS / 5]) {
            bench.write(took);
            assert!(!bench.underway.is_slow());
        }
    }
}

#[test]
fn a_commit_is_durable_only_with_all_before_it() {
    let mut bench = Bench::after(MS * 5);
    let [first, second, third, fourth] = [(); MAX_UNDERWAY].map(|()| bench.begin());
    assert_eq!(bench.underway.next_begin(), None);
    bench.now = bench.now + MS * 5;
    assert_eq!(bench.end(second), []);
    assert_eq!(bench.end(fourth), []);
    assert_eq!(bench.end(first), [first, second]);
    assert_eq!(bench.end(third), [third, fourth]);
}

chronik_model::killed_by!(
    LaterCommitVouches,
    a_commit_is_durable_only_with_all_before_it
);

#[test]
fn a_disk_that_works_off_a_queue_gets_one_commit_at_a_time_for_a_while() {
    let mut bench = Bench::after(MS * 5);
    for _ in 0..6 {
        let [first, others @ ..] = [(); MAX_UNDERWAY].map(|()| bench.begin());
        bench.now = bench.now + MS * 5;
        bench.end(first);
        bench.now = bench.now + MS * 15;
        assert_eq!(others.map(|number| bench.end(number).len()), [1; 3]);
    }
    assert_eq!(bench.spacing(), None);
    bench.now = bench.now + QUEUE_PAUSE;
    assert!(bench.spacing().is_some());
}
