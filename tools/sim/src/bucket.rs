//! The bucket of a run with tiered topics. It lies outside the hosts, and outlives them.

mod checks;
mod disks;
mod rest;
mod staging;

use std::collections::{BTreeSet, VecDeque};

use chronik_model::Mono;
use chronik_model::tier::CatalogToken;
use chronik_tier::catalog::Catalog;
use chronik_tier::format::Sealed;
use chronik_tier::memory_bucket::{Faults, MemoryBucket};
use chronik_tier::{ObjectDone, ObjectOp, ObjectRequest, name};

use self::checks::Checks;
use self::disks::Disks;
pub(crate) use self::staging::StagingBucket;
use crate::actor::BrokerId;
use crate::checker::Violation;
use crate::random::{Purpose, Seed};
use crate::run::TierSetup;
use crate::schedule::Schedule;
use crate::world::{Counters, Event};

/// What is counted in runs with a bucket, so that what never happened shows as zero.
const COUNTERS: [&str; 17] = [
    "bucket-bases",
    "bucket-catalogs",
    "bucket-compactions",
    "bucket-deletions",
    "bucket-evictions",
    "bucket-failures",
    "bucket-fetches",
    "bucket-foreign-catalogs",
    "bucket-orphans-swept",
    "bucket-purges",
    "bucket-requests",
    "bucket-returns",
    "bucket-starts-lowered",
    "bucket-starts-raised",
    "bucket-switch-offs",
    "bucket-takeovers",
    "bucket-uploads",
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
    /// See [`TierSetup::short_disk`].
    pub(crate) short_disk: Option<BrokerId>,
    /// See [`TierSetup::copy`].
    copy: Option<(Mono, u64)>,
    /// The newest catalog when that copy wrote its own.
    last_own: Option<u64>,
    /// The folders that a listing has found empty.
    emptied: BTreeSet<String>,
    /// The objects that arrived while their partition had no root.
    late: BTreeSet<String>,
    checks: Checks,
    disks: Disks,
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
            short_disk: setup.short_disk,
            copy: setup.copy,
            last_own: None,
            emptied: BTreeSet::new(),
            late: BTreeSet::new(),
            checks: Checks::default(),
            disks: Disks::default(),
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
        if let Some(name) = self.let_copy_write(now) {
            counters.add("bucket-foreign-catalogs", 1);
            self.check_change(now, &name, counters)?;
        }
        let objects = self.store.objects();
        let changed = match self.store.next_effect(now) {
            Some(ObjectOp::List { prefix, .. }) => {
                let first = objects.range::<String, _>(prefix..).next();
                if first.is_none_or(|(name, _)| !name.starts_with(prefix)) {
                    self.emptied.insert(prefix.clone());
                }
                None
            }
            Some(ObjectOp::Put { name, .. }) => {
                let name = name.clone();
                self.check_name(now, &name)?;
                if !self.has_root(&name) {
                    self.late.insert(name);
                }
                None
            }
            Some(ObjectOp::Delete { name }) => objects.contains_key(name).then(|| name.clone()),
            Some(ObjectOp::PutNew { name, .. }) => Some(name.clone()),
            Some(ObjectOp::Get { .. }) | None => None,
        };
        let answer = self.store.step(now);
        changed.map_or(Ok(()), |name| self.check_change(now, &name, counters))?;
        Ok(answer)
    }

    /// A copy of the cluster writes the newest catalog again, under a later number and with a token of its own.
    fn let_copy_write(&mut self, now: Mono) -> Option<String> {
        let (_, ahead) = self.copy.filter(|it| it.0 <= now)?;
        let objects = self.store.objects_mut();
        let (_, newest) = objects.range(name::CATALOGS.to_owned()..).next()?;
        let mut catalog = Catalog::open(newest).ok()?;
        (self.copy, self.last_own) = (None, Some(catalog.number));
        catalog.number += ahead;
        catalog.token = CatalogToken(catalog.token.0.map(|byte| !byte));
        let name = name::of_catalog(catalog.number);
        objects.insert(name.clone(), catalog.seal());
        Some(name)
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
        (self.refused, self.copy, self.short_disk) = (None, None, None);
        self.store.set_faults(self.calm);
    }
}
