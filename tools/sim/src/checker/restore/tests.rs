//! The rule of a restore with histories that break it, and neighbours that do not.

use chronik_model::{Mono, TopicId};

use super::Restore;
use crate::actor::ActorId;
use crate::checker::Rule;
use crate::history::{Happening, Place, ReadBack, RestoreFact, Value};

const PLACE: Place = Place {
    topic: TopicId([1; 16]),
    partition: 0,
};
/// The backup has these offsets, and starts at the second.
const OFFSETS: [i64; 4] = [5, 6, 9, 10];

#[derive(Debug, Clone, Copy)]
enum Step<'a> {
    Reached(i64),
    /// The answer of a leader that was deposed before all other steps.
    Stale(i64),
    Probed(bool),
    Opens,
    GivesUp,
    /// The last reading: start, end, and the offsets of its records.
    Finds(i64, i64, &'a [i64]),
    Happens(&'a Happening),
}
use Step::{Finds, GivesUp, Happens, Opens, Probed, Reached, Stale};

const WHOLE: Step<'_> = Finds(6, 11, &[6, 9, 10]);

fn records(offsets: &[i64]) -> Vec<(i64, Value)> {
    let value = |offset: i64| Value {
        actor: ActorId(0),
        number: offset.unsigned_abs(),
    };
    offsets.iter().map(|it| (*it, value(*it))).collect()
}

fn judge(steps: &[Step<'_>], is_alone: bool) -> Result<(), Rule> {
    let (mut restore, place) = (Restore::default(), PLACE);
    let begins = RestoreFact::Begins {
        place,
        start: 6,
        records: records(&OFFSETS),
    };
    restore.take(Mono(0), &begins, |_, at| at).unwrap();
    for (at, step) in (1..).map(Mono).zip(steps) {
        let fact = match *step {
            Reached(end) | Stale(end) => RestoreFact::Reached { asked: at, end },
            Probed(is_served) => RestoreFact::Probed { is_served },
            Opens => RestoreFact::Opens,
            GivesUp => RestoreFact::GivesUp,
            Finds(start, end, offsets) => RestoreFact::ReadBack(ReadBack {
                place,
                start,
                end,
                records: records(offsets),
                is_last: true,
            }),
            Happens(happening) => {
                restore.happened(happening, is_alone);
                continue;
            }
        };
        let binding = |_, at| if let Stale(_) = step { Mono(0) } else { at };
        restore.take(at, &fact, binding).map_err(|it| it.rule)?;
    }
    restore.finish().map_err(|it| it.rule)
}

#[track_caller]
fn holds(steps: &[Step<'_>]) {
    assert_eq!(judge(steps, true), Ok(()));
}

#[track_caller]
fn breaks(steps: &[Step<'_>]) {
    assert_eq!(judge(steps, true), Err(Rule::Restore));
}

#[test]
fn acknowledged_records_stay() {
    holds(&[Reached(5), Reached(0), Reached(7), Reached(7), Reached(11)]);
    breaks(&[Reached(7), Reached(5)]);
    holds(&[Reached(7), Stale(5)]);
}

#[test]
fn a_closed_topic_is_not_read() {
    holds(&[Probed(false)]);
    breaks(&[Probed(true)]);
}

#[test]
fn an_open_topic_is_its_backup() {
    holds(&[Opens, WHOLE]);
    breaks(&[Opens]);
    breaks(&[Opens, Finds(6, 11, &[6, 9, 10, 10])]);
    breaks(&[Opens, Finds(6, 11, &[6, 10])]);
    breaks(&[Opens, Finds(6, 11, &[6, 9, 9, 10])]);
    breaks(&[Opens, Finds(6, 11, &[6, 7, 10])]);
    breaks(&[Opens, Finds(6, 10, &[6, 9])]);
    breaks(&[Opens, Finds(9, 11, &[9, 10])]);
}

#[test]
fn only_the_disk_of_a_lone_broker_excuses_anything() {
    let damaged = Happening::Damaged(PLACE, 7..10);
    for (happening, last) in [
        (&Happening::Wiped, Reached(0)),
        (&Happening::Rebuilt, Finds(5, 11, &OFFSETS)),
        (&damaged, Finds(6, 11, &[6, 10])),
    ] {
        let steps = [Reached(11), Opens, Happens(happening), last];
        holds(&steps);
        assert_eq!(judge(&steps, false), Err(Rule::Restore));
        breaks(&[Reached(11), Opens, last]);
    }
    breaks(&[Opens, Happens(&damaged), Finds(6, 11, &[6])]);
    breaks(&[Opens, Happens(&damaged), Finds(6, 11, &[6, 8, 10])]);
}

#[test]
fn only_a_start_that_has_met_damage_ends_a_restore() {
    let damaged = Happens(&Happening::Damaged(PLACE, 7..10));
    let starts = Happens(&Happening::Offline(PLACE, 7));
    holds(&[Opens, damaged, starts, GivesUp]);
    breaks(&[starts, damaged, GivesUp]);
    breaks(&[Happens(&Happening::Wiped), GivesUp]);
    assert_eq!(
        judge(&[damaged, starts, GivesUp], false),
        Err(Rule::Restore)
    );
}
