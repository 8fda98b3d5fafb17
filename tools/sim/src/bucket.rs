//! The bucket of a run with tiered topics. It lies outside the hosts, and outlives them.

mod checks;

use std::collections::VecDeque;

use chronik_model::Mono;
use chronik_tier::memory_bucket::{Faults, MemoryBucket};
use chronik_tier::{ObjectDone, ObjectRequest};

use self::checks::Checks;
use crate::actor::BrokerId;
use crate::checker::Violation;
use crate::random::{Purpose, Seed};
use crate::run::TierSetup;
use crate::schedule::Schedule;
use crate::world::{Counters, Event};

/// What is counted in runs with a bucket, so that what never happened shows as zero.
const COUNTERS: [&str; 8] = [
    "bucket-bases",
    "bucket-catalogs",
    "bucket-compactions",
    "bucket-deletions",
    "bucket-evictions",
    "bucket-failures",
    "bucket-fetches",
    "bucket-requests",
];

/// A broker in one of its lives.
pub(crate) type Sender = (BrokerId, u32);

/// The objects, their faults, and who judges them.
#[derive(Debug)]
pub(crate) struct Bucket {
    store: MemoryBucket<Sender>,
    calm: Faults,
    /// What is yet to come.
    weather: VecDeque<(Mono, Faults, Option<BrokerId>)>,
    refused: Option<BrokerId>,
    /// The earliest time for which there is an event.
    armed: Option<Mono>,
    checks: Checks,
}

impl Bucket {
    pub(crate) fn new(seed: Seed, setup: &TierSetup, counters: &mut Counters) -> Self {
        let mut store = MemoryBucket::new(seed.stream(Purpose::Tiering, 2).next_u64());
        store.set_faults(setup.calm);
        COUNTERS.into_iter().for_each(|name| counters.add(name, 0));
        Self {
            store,
            calm: setup.calm,
            weather: setup.weather.iter().copied().collect(),
            refused: None,
            armed: None,
            checks: Checks::default(),
        }
    }

    pub(crate) fn submit(&mut self, now: Mono, sender: Sender, request: ObjectRequest) {
        while let Some((_, faults, refused)) = self.weather.pop_front_if(|it| it.0 <= now) {
            self.store.set_faults(faults);
            self.refused = refused;
        }
        self.store
            .set_refused(sender, self.refused == Some(sender.0));
        self.store.submit(now, sender, request);
    }

    /// Lets one thing happen that is due, and judges the objects then. Returns the answer, if it was one.
    pub(crate) fn step(
        &mut self,
        now: Mono,
        counters: &mut Counters,
    ) -> Result<Option<(Sender, ObjectDone)>, Violation> {
        self.armed.take_if(|armed| *armed <= now);
        let answer = self.store.step(now);
        self.check_objects(now, counters)?;
        Ok(answer)
    }

    /// Sees to it that there is an event for the next thing that is due.
    pub(crate) fn arm(&mut self, schedule: &mut Schedule<Event>) {
        let due = self.store.deadline();
        if let Some(due) = due.filter(|due| self.armed.is_none_or(|armed| armed > *due)) {
            self.armed = Some(due);
            schedule.push(due, Event::Bucket);
        }
    }

    /// Ends its faults. Writes that are late still arrive.
    pub(crate) fn heal(&mut self) {
        self.weather.clear();
        self.refused = None;
        self.store.set_faults(self.calm);
    }
}
