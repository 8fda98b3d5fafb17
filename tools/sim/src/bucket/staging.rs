//! The bucket of staging, together with what the server's threads add: each request ends, also if the store says nothing.

use std::collections::BTreeMap;

use chronik_model::Mono;
use chronik_tier::memory_bucket::MemoryBucket;
use chronik_tier::{ObjectDone, ObjectError, ObjectRequest, Token};

use super::Sender;
use crate::actor::BrokerId;
use crate::random::{Purpose, Seed};
use crate::run::StagingSetup;
use crate::schedule::Schedule;
use crate::world::{Counters, Event};

/// What is counted in runs with staging, so that what never happened shows as zero.
const COUNTERS: [&str; 10] = [
    "staging-failures",
    "staging-holds",
    "staging-outages",
    "staging-reads",
    "staging-stubs-forwarded",
    "staging-stubs-pushed",
    "staging-sweeps",
    "staging-switches",
    "staging-timeouts",
    "staging-writes",
];

/// The objects of staging, and their faults.
#[derive(Debug)]
pub(crate) struct StagingBucket {
    store: MemoryBucket<Sender>,
    /// Its weather is what is yet to come. It has no switches once the faults have ended.
    pub(crate) setup: StagingSetup,
    refused: Option<BrokerId>,
    /// When each request is given up.
    under_way: BTreeMap<(Sender, Token), Mono>,
    /// The earliest time for which there is an event.
    armed: Option<Mono>,
}

impl StagingBucket {
    pub(crate) fn new(seed: Seed, setup: &StagingSetup, counters: &mut Counters) -> Self {
        let mut store = MemoryBucket::new(seed.stream(Purpose::Staging, 2).next_u64());
        store.set_faults(setup.calm);
        COUNTERS.into_iter().for_each(|name| counters.add(name, 0));
        Self {
            store,
            setup: setup.clone(),
            refused: None,
            under_way: BTreeMap::new(),
            armed: None,
        }
    }

    pub(crate) fn submit(&mut self, now: Mono, sender: Sender, request: ObjectRequest) {
        for (_, faults, refused) in self.setup.weather.extract_if(.., |it| it.0 <= now) {
            self.store.set_faults(faults);
            self.refused = refused;
        }
        let given_up = now + request.timeout + self.setup.hang;
        self.under_way.insert((sender, request.token), given_up);
        (self.store).set_refused(sender, self.refused == Some(sender.0));
        self.store.submit(now, sender, request);
    }

    /// Lets one thing happen that is due. Returns the end of a request, if it was one.
    pub(crate) fn step(
        &mut self,
        now: Mono,
        counters: &mut Counters,
    ) -> Option<(Sender, ObjectDone)> {
        self.armed.take_if(|armed| *armed <= now);
        let overdue = self.under_way.extract_if(.., |_, at| *at <= now).next();
        if let Some(((sender, token), _)) = overdue {
            counters.add("staging-timeouts", 1);
            let result = Err(ObjectError::Failed("no answer".to_owned()));
            return Some((sender, ObjectDone { token, result }));
        }
        let (sender, done) = self.store.step(now)?;
        self.under_way.remove(&(sender, done.token))?;
        counters.add("staging-failures", done.result.is_err().into());
        Some((sender, done))
    }

    /// Sees to it that there is an event for the next thing that is due.
    pub(crate) fn arm(&mut self, schedule: &mut Schedule<Event>) {
        let given_up = self.under_way.values().copied();
        let due = given_up.chain(self.store.deadline()).min();
        if let Some(due) = due.filter(|due| self.armed.is_none_or(|armed| armed > *due)) {
            self.armed = Some(due);
            schedule.push(due, Event::StagingBucket);
        }
    }

    /// Ends its faults. Writes that are late still arrive.
    pub(crate) fn heal(&mut self) {
        self.setup.weather.clear();
        self.setup.switches.clear();
        self.refused = None;
        self.store.set_faults(self.setup.calm);
    }

    /// The name of any object.
    pub(crate) fn first(&self) -> Option<&String> {
        self.store.objects().keys().next()
    }
}
