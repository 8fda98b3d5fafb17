//! One tick is 100 ms.

use chronik_controller::Waits;

use super::*;

const OTHER: NodeId = NodeId(2);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const fn in_ms(waits: Waits) -> (u32, u32) {
    (waits.least_us / 1_000, waits.most_us / 1_000)
}

/// So many ticks with this wait for the disk.
fn writes(observer: &mut Observer, ticks: u32, wait_ms: u64) -> (u32, u32) {
    writes_bytes(observer, ticks, wait_ms, [1_000, 0])
}

/// The same, with the bytes that become durable in each tick, and those that are being written.
fn writes_bytes(observer: &mut Observer, ticks: u32, wait_ms: u64, bytes: [u64; 2]) -> (u32, u32) {
    for _ in 0..ticks {
        observer.disk_took(DiskLap {
            wait: ms(wait_ms),
            durable_bytes: bytes[0],
            queued_bytes: bytes[1],
            ..DiskLap::default()
        });
        assert!(observer.tick(Duration::ZERO, false));
    }
    in_ms(observer.readings().disk.unwrap())
}

/// One tick. Returns whether shards are asked.
fn hears(observer: &mut Observer, echo: Echo) -> bool {
    observer.tick(Duration::ZERO, true);
    observer.hear([(OTHER, echo)].into_iter()) == [OTHER]
}

/// The other node stands still for this long, then answers twice.
fn pauses(observer: &mut Observer, pause_ms: u64) -> (u32, u32) {
    for waited in (100..pause_ms).step_by(100) {
        hears(observer, Echo::Awaited(ms(waited)));
    }
    hears(observer, Echo::Answered(ms(pause_ms)));
    hears(observer, Echo::Answered(ms(1)));
    in_ms(observer.readings().of(OTHER).unwrap().answers)
}

#[test]
fn the_least_wait_rises_late_and_falls_early_and_the_most_the_other_way() {
    let observer = &mut Observer::default();
    assert_eq!(writes(observer, 20, 1), (1, 1));
    assert_eq!(writes(observer, 1, 100), (1, 100));
    assert_eq!(writes(observer, 10, 100), (1, 100));
    assert_eq!(writes(observer, 1, 100), (100, 100));
    assert_eq!(writes(observer, 3, 1), (1, 100));
    assert_eq!(writes(observer, 6, 1), (1, 1));
}

#[test]
fn a_wait_that_comes_back_counts_when_the_others_have_had_time_to_report_theirs() {
    let observer = &mut Observer::default();
    writes(observer, 20, 100);
    writes(observer, 5, 1);
    assert_eq!(writes(observer, 4, 100), (1, 100));
    assert_eq!(writes(observer, 1, 100), (100, 100));
}

#[test]
fn a_disk_takes_as_long_as_it_needs_for_one_batch_however_long_its_queue_is() {
    let least = |wait_ms, bytes| writes_bytes(&mut Observer::default(), 12, wait_ms, bytes).0;
    // 30 MiB/s, in many writes or in one.
    assert_eq!(least(3_000, [3 << 20, 0]), 33);
    assert_eq!(least(3_000, [0, 90 << 20]), 33);
    // 2 MiB/s, and nothing.
    assert_eq!(least(3_000, [(2 << 20) / 10, 1 << 20]), 500);
    assert_eq!(least(3_000, [0, 1_000]), 3_000);
}

#[test]
fn a_disk_also_achieves_the_files_of_segments_and_what_it_reads() {
    let mut observer = Observer::default();
    for _ in 0..LASTING_LAPS {
        observer.disk_took(DiskLap {
            durable_bytes: 4_000,
            read_bytes: 1 << 20,
            segment_files: 8,
            ..DiskLap::default()
        });
        observer.tick(Duration::ZERO, false);
    }
    assert_eq!(observer.readings().bytes_per_s >> 20, 30);
}

#[test]
fn a_node_whose_answers_come_later_and_later_is_not_silent() {
    let observer = &mut Observer::default();
    for took in [100, 300, 700, 1_500] {
        for waited in (100..took).step_by(100) {
            hears(observer, Echo::Awaited(ms(waited)));
            assert!(!observer.readings().of(OTHER).unwrap().is_silent);
        }
        hears(observer, Echo::Answered(ms(took)));
    }
}

#[test]
fn a_broker_that_writes_no_more_measures_and_reports_nothing() {
    let observer = &mut Observer::default();
    writes(observer, 20, 100);
    let pings = (0..100)
        .filter(|_| observer.tick(Duration::ZERO, false))
        .count();
    assert_eq!((pings, observer.readings()), (19, Readings::default()));
}

#[test]
fn one_pause_of_any_length_has_not_lasted_and_three_have() {
    let observer = &mut Observer::default();
    assert_eq!(pauses(observer, 2_500), (0, 2_500));
    let observer = &mut Observer::default();
    let least = [(); 3].map(|()| pauses(observer, 400).0);
    assert_eq!(least, [0, 1, 400]);
}

#[test]
fn a_node_is_silent_after_three_ticks_and_given_up_if_records_wait() {
    let observer = &mut Observer::default();
    let asked = [100, 200].map(|waited| hears(observer, Echo::Awaited(ms(waited))));
    assert_eq!(asked, [false, true]);
    assert!(!observer.held_back_by(OTHER) && !observer.gives_up_on(OTHER));
    assert!(!hears(observer, Echo::Awaited(ms(300))));
    assert!(observer.gives_up_on(OTHER) && observer.has_news());

    for _ in 0..30 {
        hears(observer, Echo::Answered(ms(1)));
    }
    for waited in [100, 200, 300] {
        hears(observer, Echo::Awaited(ms(waited)));
    }
    assert!(!observer.gives_up_on(OTHER));
    observer.hear_complaint(OTHER);
    assert!(observer.gives_up_on(OTHER));
}

chronik_model::killed_by!(
    ComplaintIgnored,
    a_node_is_silent_after_three_ticks_and_given_up_if_records_wait
);

#[test]
fn a_broker_that_stands_still_itself_finds_nobody_quick_or_silent() {
    let observer = &mut Observer::default();
    observer.tick(ms(400), true);
    assert_eq!(pauses(observer, 100), (0, 400));
    assert_eq!(writes(observer, 1, 1), (0, 400));
    let is_silent = [100, 200, 300, 400, 2_000].map(|waited| {
        hears(observer, Echo::Awaited(ms(waited)));
        observer.readings().of(OTHER).unwrap().is_silent
    });
    assert_eq!(is_silent, [false, false, false, false, true]);
}

#[test]
fn a_node_is_silent_only_beside_one_that_answers_much_sooner() {
    let observer = &mut Observer::default();
    let mut silent = |waited, third| {
        observer.tick(Duration::ZERO, true);
        observer.hear([(OTHER, Echo::Awaited(ms(waited))), (NodeId(3), third)].into_iter());
        let peers = observer.readings().peers;
        peers.iter().filter(|it| it.is_silent).count()
    };
    for waited in [100, 200, 300, 400] {
        assert_eq!(silent(waited, Echo::Awaited(ms(waited))), 0);
    }
    assert_eq!(silent(500, Echo::Answered(ms(450))), 0);
    let later = [600, 700, 800, 900, 2_250].map(|waited| silent(waited, Echo::Answered(ms(1))));
    assert_eq!(later, [0, 0, 0, 0, 1]);
}

chronik_model::killed_by!(
    SilentByItself,
    a_node_is_silent_only_beside_one_that_answers_much_sooner
);
