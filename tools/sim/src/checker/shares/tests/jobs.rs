//! The same for delays, back-offs, order by key and cancellations.

use super::*;

fn with(delay_ms: Option<i64>, is_ordered: bool, times: &'static [i64]) -> Story {
    let jobs = JobSettings {
        delay_ms,
        is_ordered,
    };
    let mut story = Story::of(ShareGroup { jobs, ..GROUP });
    story.times = times;
    story
}

fn ordered() -> Story {
    with(None, true, &[])
}

fn backing_off() -> Story {
    Story::of(ShareGroup {
        backoff_ms: 1_000,
        ..GROUP
    })
}

impl Story {
    const fn leap(&mut self, ms: i64) -> &mut Self {
        self.ahead_ms += ms;
        self
    }

    /// Member 2 waits for a second in vain. Then member 3 gets an offset with a count.
    fn idles(&mut self, lent: (i64, i16)) -> Option<Rule> {
        self.ask(2, &[]).wait(1_000).gets(2, &[]);
        self.fetch(3, &[lent]).broken
    }

    /// Member 2 fetches so often in vain, and pauses for half a second each time.
    fn polls(&mut self, times: u32) -> &mut Self {
        (0..times).fold(self, |story, _| story.fetch(2, &[]).wait(500))
    }

    fn cancel(&mut self, end: End<()>) -> &mut Self {
        self.tell(0, ShareFact::Cancelling(GROUP.number, PLACE, 0..2))
            .tell(0, ShareFact::CancelEnded(GROUP.number, PLACE, end))
    }
}

#[test]
fn no_job_comes_before_a_leader_has_seen_it_due() {
    let job = || with(Some(100), false, &[1_000]);
    let first = |story: &mut Story| story.fetch(1, &[(0, 1)]).broken;
    assert_eq!(first(job().wait(1_050)), Some(Rule::Early));
    assert_eq!(first(job().wait(1_100)), None);
    assert_eq!(first(job().leap(1_100)), None);
    assert_eq!(first(job().set(JobSettings::default())), None);
    assert_eq!(first(job().leap(1_100).polls(1).leap(-1_100)), None);
    let mut later = with(Some(0), false, &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1_000]);
    later.leap(1_100).polls(1).leap(-1_100).log(0, 11);
    later.fetch(1, &[(10, 1)]).breaks(Rule::Early);
}

#[test]
fn a_back_off_keeps_its_end() {
    let again = |story: &mut Story| story.crash().fetch(2, &[(0, 2)]).broken;
    let short = Some(Rule::ShortBackoff);
    assert_eq!(again(backing_off().works(0, 1, Release).wait(900)), short);
    assert_eq!(again(backing_off().works(0, 1, Release).wait(1_000)), None);
    assert_eq!(again(backing_off().works(0, 1, Release).leap(500)), short);
    assert_eq!(again(backing_off().works(0, 1, Release).leap(1_000)), None);
    for (ms, expected) in [(2_500, short), (3_000, None)] {
        let mut expired = backing_off();
        expired
            .fetch(1, &[(0, 1)])
            .wait(ms)
            .fetch(2, &[(0, 2)])
            .keeps();
        assert_eq!(expired.fetch(1, &[]).broken, expected);
    }
}

#[test]
fn one_record_of_a_key_is_held_at_a_time() {
    ordered().fetch(1, &[(0, 1), (1, 1)]).keeps();
    ordered()
        .fetch(1, &[(0, 1), (2, 1)])
        .breaks(Rule::KeyOverlap);
    story().fetch(1, &[(0, 1), (2, 1)]).keeps();
    let next = |story: &mut Story| story.fetch(2, &[(2, 1)]).fetch(1, &[]).broken;
    assert_eq!(next(ordered().fetch(1, &[(0, 1)])), Some(Rule::KeyOverlap));
    assert_eq!(next(ordered().fetch(1, &[(0, 1)]).log(1, 10)), None);
    assert_eq!(next(ordered().works(0, 1, Accept)), None);
}

#[test]
fn only_the_newest_record_of_a_key_repeats() {
    let again = |story: &mut Story, offset| {
        story.fetch(1, &[(0, 1)]).ack(1, (0, Accept), End::Unknown);
        story
            .fetch(2, &[(2, 1)])
            .crash()
            .fetch(3, &[(offset, 1)])
            .broken
    };
    assert_eq!(again(&mut ordered(), 0), Some(Rule::KeyOrder));
    assert_eq!(again(&mut ordered(), 2), None);
    assert_eq!(again(ordered().set(JobSettings::default()), 0), None);
    ordered()
        .works(2, 1, Accept)
        .reset(0, DONE)
        .fetch(1, &[(0, 1)])
        .keeps();
}

#[test]
fn a_job_joins_its_key_when_it_is_due() {
    for (times, expected) in [(&[50, 0, 20], None), (&[20, 0, 20], Some(Rule::KeyOrder))] {
        let mut story = with(Some(0), true, times);
        story.wait(100).works(2, 1, Accept).fetch(1, &[(0, 1)]);
        assert_eq!(story.broken, expected);
    }
}

#[test]
fn a_confirmed_cancellation_binds_every_later_leader() {
    let gets = |story: &mut Story, offset| story.crash().fetch(1, &[(offset, 1)]).broken;
    assert_eq!(gets(story().cancel(DONE), 1), Some(Rule::Redelivered));
    assert_eq!(gets(story().cancel(DONE), 2), None);
    assert_eq!(gets(story().cancel(End::Unknown), 1), None);
    assert_eq!(gets(story().cancel(DONE).reset(0, DONE), 1), None);
    story().cancel(End::Unknown).ends(&[0, 1]).keeps();
    story().cancel(REFUSED).ends(&[0]).breaks(Rule::Unfinished);
}

#[test]
fn nobody_waits_for_a_job_that_is_due_and_whose_key_is_free() {
    let idle = Some(Rule::IdleFetch);
    assert_eq!(with(Some(0), false, &[3_200]).polls(6).idles((0, 1)), idle);
    assert_eq!(with(Some(0), false, &[3_900]).polls(6).idles((0, 1)), None);
    assert_eq!(ordered().works(0, 1, Accept).polls(6).idles((2, 1)), idle);
    assert_eq!(ordered().fetch(1, &[(0, 1)]).polls(6).idles((2, 1)), None);
    assert_eq!(ordered().log(0, 16_001).polls(6).idles((0, 1)), None);
    assert_eq!(
        backing_off().works(0, 1, Release).wait(500).idles((0, 2)),
        None
    );
    assert_eq!(
        backing_off().works(0, 1, Release).wait(700).idles((0, 2)),
        idle
    );
    let mut one_lock = Story::of(ShareGroup {
        most_locks: 1,
        backoff_ms: 5_000,
        ..GROUP
    });
    assert_eq!(one_lock.works(0, 1, Release).idles((1, 1)), idle);
}

#[test]
fn short_fetches_get_a_job_that_is_due_after_the_faults() {
    for (times, expected) in [(&[3_000], Some(Rule::IdleFetch)), (&[5_000], None)] {
        let mut story = with(Some(0), false, times);
        story.take(0, Event::World(Happening::Healed)).polls(12);
        assert_eq!(story.fetch(1, &[(0, 1)]).broken, expected);
    }
}

#[test]
fn the_lock_of_a_key_binds_the_next_leader() {
    let held = |ms, leap_ms, offset| {
        let mut story = ordered();
        story.fetch(1, &[(0, 1)]).crash().wait(ms).leap(leap_ms);
        story.fetch(2, &[(offset, 1)]).fetch(1, &[]).broken
    };
    assert_eq!(held(100, 0, 0), Some(Rule::KeyOverlap));
    assert_eq!(held(100, 0, 2), Some(Rule::KeyOverlap));
    assert_eq!(held(100, 0, 1), None);
    assert_eq!(held(2_000, 0, 0), None);
    assert_eq!(held(100, 2_000, 0), None);
}
