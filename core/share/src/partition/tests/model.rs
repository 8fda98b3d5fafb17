//! Random operations against a model that has one entry for each offset, and against what the writes leave stored.

use std::collections::BTreeMap;

use chronik_model::rng::Rng;

use super::*;

const OFFSETS: i64 = 150;
const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// An offset: its state, its attempts, and the size of its last delivery.
type Entry = (State, i16, u32);
const NEW: Entry = (State::Available, 0, 0);
const FINISHED: Entry = (State::Finished, 0, 0);

struct Run {
    rng: Rng,
    story: Story,
    /// The batches: their offsets, and whether they have records for members.
    log: Vec<(Span, bool)>,
    log_start: i64,
    /// From offset 0 to the end of what is in flight.
    model: Vec<Entry>,
    stored_start: Offset,
    stored: BTreeMap<i64, (DeliveryState, i16)>,
}

#[test]
fn ranges_behave_like_one_entry_for_each_offset() {
    for seed in 0..60 {
        let mut run = Run::new(seed);
        for step in 0..200 {
            match run.draw(20) {
                0..6 => run.take(),
                6..14 => run.acknowledge(),
                14 => run.release(),
                15 => run.pass(),
                16 | 17 => run.write(),
                18 => run.bury(),
                _ if step % 2 == 0 => run.reload(),
                _ => run.delete(),
            }
            run.compare(seed, step);
        }
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let story = Story::new(|config| {
            config.max_record_locks = 3 + i32::try_from(rng.below(30)).unwrap();
            config.delivery_count_limit = 2 + i16::try_from(rng.below(5)).unwrap();
            (config.backoff_ms, config.backoff_max_ms) =
                ([0, 10][usize::from(seed.is_multiple_of(3))], 25);
            config.dead_letters = (seed.is_multiple_of(2)).then(dead_letters);
            config.lock_duration_ms = 50;
        });
        let mut run = Self {
            rng,
            story,
            log: Vec::new(),
            log_start: 0,
            model: Vec::new(),
            stored_start: Offset::ZERO,
            stored: BTreeMap::new(),
        };
        let mut base = Offset::ZERO;
        while base.0 < OFFSETS {
            let (end, has_records) = (base + 1 + run.draw(9), run.draw(6) > 0);
            run.log.push((base..end, has_records));
            base = end;
        }
        run
    }

    fn draw(&mut self, bound: u64) -> i64 {
        i64::try_from(self.rng.below(bound)).unwrap()
    }

    fn member(&mut self) -> &'static str {
        MEMBERS[place(self.draw(3))]
    }

    fn count(&self, holds: impl Fn(&State) -> bool) -> i64 {
        i64::try_from(self.model.iter().filter(|it| holds(&it.0)).count()).unwrap()
    }

    fn take(&mut self) {
        let (member, enough, is_limit) = (self.member(), 1 + self.draw(12), self.draw(2) == 0);
        let machine = &mut self.story.machine;
        let mut loan = machine.begin_loan(enough.try_into().unwrap(), is_limit);
        while let Some(offset) = machine.next_wanted(&loan) {
            match self.log.iter().find(|(span, _)| span.contains(&offset)) {
                Some((span, true)) => drop(machine.offer(span.clone(), &mut loan)),
                Some((span, false)) => machine.skip(offset..span.end),
                None => break,
            }
        }
        let lent = machine.lend(self.story.now, &member.into(), loan);
        let each = |it: &Acquired| Vec::from_iter(it.first.0..=it.last.0);
        let taken = self.expect_loan(enough, is_limit);
        assert_eq!(Vec::from_iter(lent.iter().flat_map(each)), taken);
        let (member, until) = (Arc::from(member), self.story.now.plus_ms(50));
        for offset in &taken {
            let (entry, member) = (&mut self.model[place(*offset)], Arc::clone(&member));
            let peers = taken.len().try_into().unwrap();
            *entry = (State::Held { member, until }, entry.1 + 1, peers);
        }
        for it in lent {
            assert_eq!(it.delivery_count, self.model[place(it.last.0)].1);
        }
    }

    fn expect_loan(&mut self, enough: i64, is_limit: bool) -> Vec<i64> {
        let config = self.story.machine.config();
        let (locks, limit) = (
            i64::from(config.max_record_locks),
            config.delivery_count_limit,
        );
        let mut room =
            locks - self.count(|it| !it.is_finished() && !matches!(it, State::Delayed { .. }));
        let free = locks - self.count(State::is_held);
        let mut most = place(if is_limit { enough.min(free) } else { free });
        let (mut taken, mut suspects) = (Vec::new(), None);
        for (span, has_records) in &self.log {
            let (mut is_skipped, is_enough) = (false, taken.len() >= place(enough));
            for offset in span.start.0..span.end.0 {
                let is_new = place(offset) == self.model.len();
                let (state, attempts, peers) =
                    self.model.get(place(offset)).unwrap_or(&NEW).clone();
                if is_enough || taken.len() >= most || (is_new && room <= 0 && !is_skipped) {
                    return taken;
                }
                let is_suspect = (attempts >= 2 && 2 * attempts >= limit) || attempts + 1 >= limit;
                let kind = is_suspect.then_some(attempts);
                if state != State::Available {
                    continue;
                } else if !has_records {
                    self.model
                        .resize(self.model.len().max(place(offset + 1)), NEW);
                    (self.model[place(offset)], is_skipped) = (FINISHED, true);
                    continue;
                } else if taken.is_empty() && is_suspect {
                    let half = if attempts + 1 < limit { peers / 2 } else { 1 };
                    (suspects, most) = (kind, most.min(half.max(1) as usize));
                } else if kind != suspects {
                    return taken;
                }
                self.model.extend(is_new.then_some(NEW));
                room -= i64::from(is_new);
                taken.push(offset);
            }
        }
        taken
    }

    fn acknowledge(&mut self) {
        let (member, now) = (self.member(), self.story.now);
        let mut batches = Vec::new();
        for offset in 0..i64::try_from(self.model.len()).unwrap() {
            let is_own = self.model[place(offset)].0.is_held_by(member);
            if self.draw(if is_own { 2 } else { 400 }) == 0 {
                let kind = [GAP, ACCEPT, RELEASE, RELEASE, RELEASE, REJECT, RENEW];
                batches.push((offset, offset, kind[place(self.draw(7))]));
            }
        }
        let (machine, log_start) = (&mut self.story.machine, Offset(self.log_start));
        let result = machine.acknowledge(now, member, &acks(&batches), log_start);
        batches.retain(|it| it.0 >= self.log_start);
        let is_held = |it: &(i64, i64, i8)| self.model[place(it.0)].0.is_held_by(member);
        assert_eq!(result.is_ok(), batches.iter().all(is_held));
        let config = machine.config();
        for (offset, _, kind) in batches.into_iter().filter(|_| result.is_ok()) {
            let entry = &mut self.model[place(offset)];
            let (member, until) = (member.into(), now.plus_ms(50));
            match kind {
                RELEASE => end_attempt(config, entry, backed_off(machine, now, offset, entry.1)),
                REJECT => give_up(config, entry, DeadCause::Rejected),
                RENEW => entry.0 = State::Held { member, until },
                _ => *entry = FINISHED,
            }
        }
    }

    fn release(&mut self) {
        let member = self.member();
        self.story.machine.release(member);
        for entry in self.model.iter_mut().filter(|it| it.0.is_held_by(member)) {
            end_attempt(self.story.machine.config(), entry, State::Available);
        }
    }

    fn pass(&mut self) {
        let ms = self.draw(40);
        self.story.pass(ms);
        let (machine, now) = (&self.story.machine, self.story.now);
        for (offset, entry) in (0..).zip(&mut self.model) {
            match (
                entry.0.until().is_some_and(|at| at <= now),
                entry.0.is_held(),
            ) {
                (true, true) => end_attempt(
                    machine.config(),
                    entry,
                    backed_off(machine, now, offset, entry.1),
                ),
                (true, false) => entry.0 = State::Available,
                (false, _) => {}
            }
        }
    }

    fn bury(&mut self) {
        let Some(due) = self.story.machine.dead_letters().next() else {
            return;
        };
        let stored = self.stored[&due.span.start.0];
        assert_eq!(stored, (DeliveryState::Archiving, due.delivery_count));
        self.model[place(due.span.start.0)..place(due.span.end.0)].fill(FINISHED);
        self.story.machine.dead_letters_written(due.span);
    }

    fn delete(&mut self) {
        self.log_start += self.draw(6);
        self.story.machine.follow_log_start(Offset(self.log_start));
        let start = place(self.log_start);
        self.model.resize(self.model.len().max(start), NEW);
        self.model[..start].fill(FINISHED);
    }

    /// A write is applied. Its answer may be lost.
    fn write(&mut self) {
        let write = self.story.write();
        self.stored_start = write.start_offset;
        for range in write.ranges {
            let offsets = range.first.0..range.end.0;
            let value = (range.state, range.delivery_count);
            self.stored.extend(offsets.map(|offset| (offset, value)));
        }
        if self.draw(3) > 0 {
            self.story.confirm();
        }
    }

    /// Another leader loads what is stored. It has all that the model has, except for the running attempts.
    fn reload(&mut self) {
        self.write();
        let known = self.stored.range(self.stored_start.0..);
        let ranges = Vec::from_iter(known.map(|(at, it)| stored(*at, at + 1, it.0, it.1)));
        let config = self.story.machine.config().clone();
        let limit = config.delivery_count_limit;
        self.story.machine = load(config, self.stored_start, &ranges);
        for (state, attempts, peers) in &mut self.model {
            *attempts -= i16::from(state.is_held());
            if state.until().is_some() || *state == State::Available {
                (*state, *peers) = (State::Available, u32::from(*attempts > 0));
            } else if *attempts >= limit {
                *state = State::Archiving(DeadCause::Exhausted);
            }
        }
        let known = place(ranges.last().map_or(0, |it| it.end.0));
        while self.model.len() > known && self.model.pop_if(|it| *it == NEW).is_some() {}
    }

    fn compare(&self, seed: u64, step: u32) {
        let machine = &self.story.machine;
        let ranges = Vec::from_iter(machine.ranges.iter());
        let mut found = vec![FINISHED; place(machine.start().0)];
        let mut before = Some(FINISHED);
        for range in ranges {
            let entry = (range.state.clone(), range.attempts, range.peers);
            assert_eq!(place(range.span.start.0), found.len(), "no hole");
            assert_ne!(
                before.replace(entry.clone()).as_ref(),
                Some(&entry),
                "merged"
            );
            found.resize(place(range.span.end.0), entry);
        }
        assert_eq!(found, self.model, "seed {seed}, step {step}");
        let locks = i64::from(machine.config().max_record_locks);
        assert!(self.count(State::is_held) <= locks);
        machine.ranges.check_all();
        let next = self.model.iter().filter_map(|it| it.0.until()).min();
        assert!(next.is_none_or(|at| machine.deadline().is_some_and(|due| due <= at)));
    }
}

fn place(offset: i64) -> usize {
    offset.try_into().unwrap()
}

/// The state after a failed attempt. The machine chooses the jitter.
fn backed_off(machine: &SharePartition, now: Mono, offset: i64, attempts: i16) -> State {
    let config = machine.config();
    let least_ms = config
        .backoff_max_ms
        .min(config.backoff_ms << (attempts - 1));
    let (least, most) = (now.plus_ms(least_ms), now.plus_ms(least_ms + least_ms / 5));
    let chosen = machine
        .ranges
        .from(Offset(offset))
        .next()
        .and_then(|it| it.state.until());
    let until = chosen.unwrap_or(least).clamp(least, most);
    if least_ms == 0 {
        State::Available
    } else {
        State::Delayed { until }
    }
}

fn end_attempt(config: &ShareConfig, entry: &mut Entry, next: State) {
    match entry.1 >= config.delivery_count_limit {
        true => give_up(config, entry, DeadCause::Exhausted),
        false => entry.0 = next,
    }
}

fn give_up(config: &ShareConfig, entry: &mut Entry, cause: DeadCause) {
    *entry = match config.dead_letters {
        Some(_) => (State::Archiving(cause), entry.1, 0),
        None => FINISHED,
    };
}
