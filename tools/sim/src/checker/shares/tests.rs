//! Each rule of share groups with a history that breaks it, and a neighbour that does not.

mod jobs;

use chronik_model::{Mono, TopicId};

use super::timeline::Metadata;
use crate::actor::{ActorId, BrokerId};
use crate::checker::{Checker, Rule};
use crate::history::Verdict::{Accept, Reject, Release, Renew};
use crate::history::{
    Acquired, DeadLetter, End, Entry, Event, Fact, Happening, JobSettings, Lent, OpId, Part, Place,
    Reset, ShareAnswer, ShareAsk, ShareFact, ShareGroup, TxnFact, TxnId, TxnTopic, Value, Verdict,
};

const PLACE: Place = Place {
    topic: TopicId([1; 16]),
    partition: 0,
};
const GROUP: ShareGroup = ShareGroup {
    number: 1,
    is_committed: true,
    is_earliest: true,
    delivery_limit: 3,
    lock_ms: 2_000,
    most_locks: 100,
    backoff_ms: 0,
    has_dead_letters: false,
    copies_record: true,
    jobs: JobSettings {
        delay_ms: None,
        is_ordered: false,
    },
};
const SHARD: (BrokerId, u16) = (BrokerId(0), 0);
const DONE: End<()> = End::Done(());
const REFUSED: End<()> = End::Refused(121);

/// A history of one broker. The offsets 0 to 9 are committed at its beginning, and each fact takes 1 ms.
/// Even offsets have one key and odd ones another.
struct Story {
    checker: Checker,
    ms: u64,
    part: Option<Part>,
    /// The producer of the records that are delivered.
    writer: u16,
    /// The timestamps of the first offsets. The others have 0.
    times: &'static [i64],
    /// How far the broker's clock is ahead of `ms`.
    ahead_ms: i64,
    broken: Option<Rule>,
}

impl Story {
    fn of(group: ShareGroup) -> Self {
        let mut story = Self {
            checker: Checker::new(),
            ms: 0,
            part: None,
            writer: 9,
            times: &[],
            ahead_ms: 0,
            broken: None,
        };
        let is_timed = true;
        story
            .set(group.jobs)
            .tell(0, ShareFact::Group { group, is_timed });
        story.log(0, 10);
        story
    }

    fn set(&mut self, jobs: JobSettings) -> &mut Self {
        let metadata = Metadata::with(GROUP.number, jobs);
        self.checker.shares.metadata.insert(SHARD, metadata);
        self
    }

    const fn now(&self) -> Mono {
        Mono(self.ms * 1_000_000)
    }

    const fn wait(&mut self, ms: u64) -> &mut Self {
        self.ms += ms;
        self
    }

    fn log(&mut self, start: i64, end: i64) -> &mut Self {
        let at = self.now();
        self.checker.shares.sees(at, PLACE, (start, end));
        self
    }

    fn take(&mut self, actor: u16, what: Event) -> &mut Self {
        let (at, actor) = (self.wait(1).now(), Some(ActorId(actor)));
        let wall_ms = self.ms.cast_signed() + self.ahead_ms;
        self.checker.shares.leads(at, PLACE, SHARD, wall_ms);
        let broken = self.checker.take(&Entry { at, actor, what }).err();
        self.broken = self.broken.or_else(|| broken.map(|it| it.rule));
        self
    }

    fn tell(&mut self, actor: u16, fact: ShareFact) -> &mut Self {
        self.take(actor, Event::Fact(Fact::Share(fact)))
    }

    fn crash(&mut self) -> &mut Self {
        self.take(0, Event::World(Happening::Died { power: true }))
    }

    fn ask(&mut self, member: u16, acks: &[(i64, Verdict)]) -> &mut Self {
        let is_fetch = acks.is_empty();
        let ask = ShareAsk {
            group: GROUP.number,
            member: 0,
            session: 0,
            broker: BrokerId(0),
            is_forwarded: false,
            acks: Vec::from_iter((!is_fetch).then(|| (PLACE, acks.to_vec()))),
            fetches: Vec::from_iter(is_fetch.then_some(PLACE)),
        };
        self.tell(member, ShareFact::Asks(OpId(self.ms), ask))
    }

    fn answer(&mut self, member: u16, end: End<ShareAnswer>) -> &mut Self {
        let mut open = self.checker.shares.open.keys();
        let (_, op) = *open.find(|it| it.0 == ActorId(member)).unwrap();
        self.tell(member, ShareFact::Answered(op, end))
    }

    /// A fetch is answered with these offsets and counts.
    fn gets(&mut self, member: u16, offsets: &[(i64, i16)]) -> &mut Self {
        let lent = offsets.iter().map(|&(offset, count)| Lent {
            offset,
            count,
            value: Some(value(self.writer, offset)),
            epoch: 0,
            timestamp_ms: (0..)
                .zip(self.times)
                .find(|it| it.0 == offset)
                .map_or(Some(0), |it| Some(*it.1)),
            key: Some(offset.unsigned_abs() % 2),
        });
        let fetched = vec![Acquired {
            place: PLACE,
            part: self.part,
            lent: lent.collect(),
        }];
        let acks = Vec::new();
        self.answer(member, End::Done(ShareAnswer { acks, fetched }))
    }

    fn fetch(&mut self, member: u16, offsets: &[(i64, i16)]) -> &mut Self {
        self.ask(member, &[]).gets(member, offsets)
    }

    fn ack(&mut self, member: u16, ack: (i64, Verdict), end: End<()>) -> &mut Self {
        let (acks, fetched) = (vec![end], Vec::new());
        self.ask(member, &[ack])
            .answer(member, End::Done(ShareAnswer { acks, fetched }))
    }

    /// Member 1 gets an offset with this count, and its verdict is confirmed.
    fn works(&mut self, offset: i64, count: i16, verdict: Verdict) -> &mut Self {
        self.fetch(1, &[(offset, count)])
            .ack(1, (offset, verdict), DONE)
    }

    fn reset(&mut self, start: i64, end: End<()>) -> &mut Self {
        let reset = Reset {
            group: GROUP.number,
            topic: Some(PLACE.topic),
            to: Some((0, start)),
        };
        self.tell(0, ShareFact::Resetting(reset))
            .tell(0, ShareFact::ResetEnded(end))
    }

    fn letter(&mut self, offset: i64, count: i16) -> &mut Self {
        let letter = DeadLetter {
            group: GROUP.number,
            place: PLACE,
            offset,
            count,
            value: Some(value(9, offset)),
        };
        self.tell(0, ShareFact::Dead(letter))
    }

    /// The group has come to the end of a log that has these offsets.
    fn ends(&mut self, offsets: &[i64]) -> &mut Self {
        self.checker.shares.overhear(&Fact::Scanned {
            place: PLACE,
            log_start: 0,
            high_watermark: 10,
            records: offsets.iter().map(|it| (*it, value(9, *it))).collect(),
        });
        let drained = ShareFact::Drained {
            group: GROUP.number,
            place: PLACE,
            part: None,
            end: 10,
        };
        let broken = self.tell(0, drained).checker.finish().err();
        self.broken = self.broken.or_else(|| broken.map(|it| it.rule));
        self
    }

    #[track_caller]
    fn keeps(&self) {
        assert_eq!(self.broken, None);
    }

    #[track_caller]
    fn breaks(&self, rule: Rule) {
        assert_eq!(self.broken, Some(rule));
    }
}

fn story() -> Story {
    Story::of(GROUP)
}

const fn value(writer: u16, offset: i64) -> Value {
    Value {
        actor: ActorId(writer),
        number: offset.unsigned_abs(),
    }
}

#[test]
fn a_confirmed_accept_binds_every_later_leader() {
    let again = |story: &mut Story| story.crash().fetch(2, &[(3, 1)]).broken;
    assert_eq!(again(story().works(3, 1, Accept)), Some(Rule::Redelivered));
    assert_eq!(again(story().works(3, 1, Reject)), Some(Rule::Redelivered));
    assert_eq!(
        again(
            story()
                .fetch(1, &[(3, 1)])
                .ack(1, (3, Accept), End::Unknown)
        ),
        None
    );
    assert_eq!(again(story().works(3, 1, Accept).reset(3, DONE)), None);
    assert_eq!(
        again(story().works(3, 1, Accept).reset(3, End::Unknown)),
        None
    );
    for (start, end) in [(4, DONE), (3, REFUSED)] {
        let broken = again(story().works(3, 1, Accept).reset(start, end));
        assert_eq!(broken, Some(Rule::Redelivered));
    }
    let broken = again(story().reset(3, DONE).works(3, 1, Accept));
    assert_eq!(broken, Some(Rule::Redelivered));
    let mut replaced = story();
    replaced.works(3, 1, Accept).writer = 8;
    assert_eq!(again(&mut replaced), None);
}

#[test]
fn nothing_before_a_reset_is_delivered_once_the_leader_knows_it() {
    story().reset(5, DONE).fetch(1, &[(2, 1)]).keeps();
    let mut known = story();
    known.reset(5, DONE).works(5, 1, Accept);
    known.fetch(1, &[(2, 1)]).breaks(Rule::Redelivered);
}

#[test]
fn one_leader_lends_a_record_to_one_member_at_a_time() {
    let held = || {
        let mut story = story();
        story.fetch(1, &[(0, 1)]);
        story
    };
    held().fetch(2, &[(0, 1)]).breaks(Rule::LentTwice);
    held().crash().fetch(2, &[(0, 1)]).keeps();
    // The first session may have ended, until it answers again.
    held().fetch(2, &[(0, 2)]).keeps();
    held()
        .fetch(2, &[(0, 2)])
        .fetch(1, &[])
        .breaks(Rule::LentTwice);
    held().wait(2_000).fetch(2, &[(0, 2)]).fetch(1, &[]).keeps();
    let mut renewed = held();
    renewed.wait(1_000).ack(1, (0, Renew), DONE).wait(1_500);
    renewed
        .fetch(2, &[(0, 2)])
        .fetch(1, &[])
        .breaks(Rule::LentTwice);
    let mut released = held();
    released.ack(1, (0, Release), End::Unknown);
    released.fetch(2, &[(0, 2)]).fetch(1, &[]).keeps();
}

#[test]
fn only_the_holder_acknowledges_and_is_never_refused() {
    let held = || {
        let mut story = story();
        story.fetch(1, &[(0, 1)]);
        story
    };
    held().ack(2, (0, Accept), DONE).breaks(Rule::WrongHolder);
    held().ack(2, (0, Accept), REFUSED).keeps();
    held().log(1, 10).ack(2, (0, Accept), DONE).keeps();
    let mut in_doubt = held();
    in_doubt.ask(2, &[]).answer(2, End::Unknown);
    in_doubt.ack(2, (0, Accept), DONE).keeps();
    let mut late = held();
    late.wait(2_000).fetch(2, &[(0, 2)]);
    late.ack(1, (0, Release), DONE).breaks(Rule::WrongHolder);
    let mut twice = held();
    twice.ack(1, (0, Release), DONE);
    twice.ack(1, (0, Accept), DONE).breaks(Rule::WrongHolder);
    held()
        .ack(1, (0, Accept), REFUSED)
        .breaks(Rule::WrongHolder);
    held().wait(2_000).ack(1, (0, Accept), REFUSED).keeps();
    held().crash().ack(1, (0, Accept), REFUSED).keeps();
}

#[test]
fn a_confirmed_count_never_falls_and_none_passes_the_limit() {
    let again = |story: &mut Story, count| story.crash().fetch(2, &[(0, count)]).broken;
    assert_eq!(
        again(story().works(0, 2, Release), 2),
        Some(Rule::WrongCount)
    );
    assert_eq!(again(story().works(0, 2, Release), 3), None);
    assert_eq!(again(story().fetch(1, &[(0, 2)]), 1), None);
    assert_eq!(again(&mut story(), 4), Some(Rule::WrongCount));
    let mut steady = story();
    steady.fetch(1, &[(0, 2)]).wait(2_000);
    steady.fetch(2, &[(0, 1)]).breaks(Rule::WrongCount);
    let mut slow = story();
    slow.ask(2, &[])
        .fetch(1, &[(0, 2)])
        .gets(2, &[(0, 1)])
        .keeps();
}

#[test]
fn only_committed_records_are_delivered() {
    story()
        .fetch(1, &[(10, 1)])
        .breaks(Rule::BeyondHighWatermark);
    for (is_committed, commits, expected) in [
        (true, false, Some(Rule::DirtyRead)),
        (true, true, None),
        (false, false, None),
    ] {
        let mut story = Story::of(ShareGroup {
            is_committed,
            ..GROUP
        });
        story.part = Some(TxnTopic::Input.part(0));
        if commits {
            let fact = TxnFact::Commits(TxnId::of(value(9, 0)));
            story.take(9, Event::Fact(Fact::Transactional(fact)));
        }
        assert_eq!(story.fetch(1, &[(0, 1)]).broken, expected);
    }
}

#[test]
fn every_record_is_accepted_rejected_exhausted_or_expired() {
    let lose = |story: &mut Story| story.ask(2, &[]).answer(2, End::Unknown).ends(&[0]).broken;
    story()
        .works(0, 1, Accept)
        .works(1, 1, Reject)
        .ends(&[0, 1])
        .keeps();
    story()
        .works(1, 1, Accept)
        .ends(&[0, 1])
        .breaks(Rule::Unfinished);
    story().works(1, 1, Accept).log(1, 10).ends(&[0, 1]).keeps();
    story().works(0, 3, Release).ends(&[0]).keeps();
    story()
        .works(0, 2, Release)
        .ends(&[0])
        .breaks(Rule::Unfinished);
    assert_eq!(lose(story().works(0, 2, Release)), None);
    assert_eq!(lose(story().works(0, 1, Release)), Some(Rule::Unfinished));
    let mut refused = story();
    refused
        .fetch(1, &[(0, 1)])
        .wait(2_000)
        .ack(1, (0, Accept), REFUSED);
    refused.ends(&[0]).breaks(Rule::Unfinished);
    let mut other = story();
    other.writer = 8;
    other
        .works(0, 1, Accept)
        .ends(&[0])
        .breaks(Rule::Inconsistent);
}

#[test]
fn a_record_that_is_given_up_stays_known_whatever_answers_were_lost() {
    for (kept, broken) in [(0..1, None), (1..2, Some(Rule::Unfinished))] {
        let mut story = story();
        story.checker.shares.outcome.keeps_given_up = Some(true);
        story
            .works(0, 2, Release)
            .ask(2, &[])
            .answer(2, End::Unknown);
        story.tell(0, ShareFact::GivenUp(GROUP.number, PLACE, vec![kept]));
        assert_eq!(story.ends(&[0]).broken, broken);
    }
}

#[test]
fn a_reset_and_the_first_delivery_say_where_a_group_begins() {
    let after = |start, end| {
        story()
            .works(0, 1, Accept)
            .reset(start, end)
            .ends(&[0])
            .broken
    };
    assert_eq!(after(0, DONE), Some(Rule::Unfinished));
    assert_eq!((after(0, End::Unknown), after(1, DONE)), (None, None));
    let latest = || {
        Story::of(ShareGroup {
            is_earliest: false,
            ..GROUP
        })
    };
    latest().works(5, 1, Accept).ends(&[4, 5]).keeps();
    latest()
        .fetch(1, &[(5, 1)])
        .crash()
        .ends(&[4, 5])
        .breaks(Rule::Unfinished);
}

#[test]
fn rejected_and_exhausted_records_are_the_dead_letters() {
    let with = || {
        Story::of(ShareGroup {
            has_dead_letters: true,
            ..GROUP
        })
    };
    with().works(0, 1, Reject).letter(0, 1).ends(&[0]).keeps();
    with()
        .works(0, 1, Reject)
        .ends(&[0])
        .breaks(Rule::Unfinished);
    with().works(0, 3, Release).letter(0, 3).ends(&[0]).keeps();
    with()
        .works(0, 3, Release)
        .ends(&[0])
        .breaks(Rule::Unfinished);
    with()
        .works(0, 1, Accept)
        .letter(0, 1)
        .ends(&[0])
        .breaks(Rule::Unfinished);
    story()
        .works(0, 1, Reject)
        .letter(0, 1)
        .ends(&[0])
        .breaks(Rule::Unfinished);
}

#[test]
fn no_fetch_waits_while_a_record_is_available() {
    // Member 2 waits for a second from now on. Then member 3 gets the offset.
    let idle =
        |story: &mut Story, offset| story.wait(1_000).gets(2, &[]).fetch(3, &[offset]).broken;
    let released = || {
        let mut story = story();
        story
            .fetch(1, &[(0, 1)])
            .ask(2, &[])
            .ack(1, (0, Release), DONE);
        story
    };
    assert_eq!(idle(&mut released(), (0, 2)), Some(Rule::IdleFetch));
    assert_eq!(idle(&mut released(), (0, 3)), None);
    assert_eq!(idle(released().crash(), (0, 2)), None);
    released()
        .wait(1_000)
        .gets(2, &[(0, 2)])
        .breaks(Rule::IdleFetch);
    released().wait(100).gets(2, &[(0, 2)]).keeps();
    assert_eq!(
        idle(story().ask(2, &[]).log(0, 11), (10, 1)),
        Some(Rule::IdleFetch)
    );
    for (makes_room, expected) in [(true, Some(Rule::IdleFetch)), (false, None)] {
        let mut full = Story::of(ShareGroup {
            most_locks: 1,
            ..GROUP
        });
        full.fetch(1, &[(0, 1)]).ask(2, &[]);
        if makes_room {
            full.ack(1, (0, Accept), DONE);
        }
        assert_eq!(idle(&mut full, (1, 1)), expected);
    }
}
