use super::Order::{Commit, WakeLoop, WakeThread};
use super::*;

const LIGHT: Outlook = Outlook {
    from: Some(Mono(0)),
    is_light: true,
    is_wanted: false,
};
const FULL: Outlook = Outlook {
    from: None,
    is_light: false,
    is_wanted: true,
};

/// The journal's thread has made a light commit.
fn warm(is_in_cluster: bool) -> Scheduler {
    let mut scheduler = Scheduler::new(is_in_cluster);
    assert_eq!(scheduler.step(turn(0, 1)), Some(WakeThread));
    assert!(scheduler.begin(Mono(0)).is_some());
    assert_eq!(scheduler.step(Input::Done(LIGHT)), None);
    assert!(scheduler.is_idle());
    scheduler
}

fn turn(event_loop: usize, requests: usize) -> Input {
    Input::Wanted(Some(LoopTurn {
        event_loop,
        requests,
        has_unread: false,
    }))
}

fn check<const N: usize>(is_in_cluster: bool, steps: [(Input, Option<Order>); N]) -> Scheduler {
    let mut scheduler = warm(is_in_cluster);
    for (place, (input, expected)) in steps.into_iter().enumerate() {
        assert_eq!(scheduler.step(input), expected, "step {place}");
    }
    scheduler
}

#[test]
fn j25_a_loop_commits_only_a_small_turn() {
    check(false, [(turn(0, 16), Some(Commit))]);
    check(false, [(turn(0, 17), Some(WakeThread)), (turn(1, 1), None)]);
    check(true, [(turn(0, 64), Some(Commit))]);
    check(true, [(turn(0, 65), Some(WakeThread))]);
    check(true, [(Input::Wanted(None), Some(WakeThread))]);
    let unread = LoopTurn {
        has_unread: true,
        ..LoopTurn::default()
    };
    check(true, [(Input::Wanted(Some(unread)), Some(WakeThread))]);
}

#[test]
fn j25_in_a_cluster_a_loop_that_finds_the_journal_busy_is_next_if_the_commit_was_light() {
    for (is_in_cluster, outlook, next) in [
        (true, LIGHT, WakeLoop(1)),
        (true, Outlook::default(), WakeThread),
        (false, LIGHT, WakeThread),
    ] {
        let done = (Input::Done(outlook), Some(next));
        let steps = [(turn(0, 1), Some(Commit)), (turn(1, 1), None), done];
        check(is_in_cluster, steps);
    }
}

#[test]
fn j25_a_loop_leaves_a_full_ring_to_the_thread_which_sleeps_until_it_has_news() {
    let steps = [
        (turn(0, 1), Some(Commit)),
        (Input::Done(FULL), None),
        (turn(0, 1), None),
        (Input::End(End::Offline), Some(WakeThread)),
    ];
    let news = check(true, steps).begin(Mono(0)).unwrap();
    assert_eq!(news.end, Some(End::Offline));
}

chronik_model::killed_by!(
    LentJournalWaitsForTrim,
    j25_a_loop_leaves_a_full_ring_to_the_thread_which_sleeps_until_it_has_news
);

#[test]
fn news_wait_for_the_end_of_a_loops_commit() {
    let steps = [
        (turn(0, 1), Some(Commit)),
        (turn(1, 1), None),
        (Input::Wake, None),
    ];
    let mut scheduler = check(true, steps);
    assert!(scheduler.begin(Mono(0)).is_none());
    assert_eq!(scheduler.step(Input::Done(LIGHT)), Some(WakeThread));
}

#[test]
fn j24_an_overlapping_commit_waits_for_its_time_or_for_a_write() {
    let from = Some(Mono(500));
    let later = Input::Done(Outlook {
        from,
        ..Outlook::default()
    });
    let steps = [
        (turn(0, 1), Some(Commit)),
        (later, None),
        (turn(0, 1), Some(WakeThread)),
        (turn(0, 1), None),
    ];
    let mut scheduler = check(true, steps);
    assert_eq!(scheduler.deadline(), from);
    assert!(scheduler.begin(Mono(499)).is_none());
    let written = Input::Written((7, Ok(())));
    assert_eq!(scheduler.step(written), Some(WakeThread));
    assert_eq!(scheduler.begin(Mono(499)).unwrap().written.len(), 1);
}
