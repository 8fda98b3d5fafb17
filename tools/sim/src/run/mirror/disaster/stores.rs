//! The buckets, which outlive clusters. The brokers of both sites and the operator's commands use them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_tier::memory_bucket::{Faults, MemoryBucket};
use chronik_tier::{ObjectDone, ObjectRequest, RetryPolicy, inspect};

use crate::bucket::Sender;
use crate::client::dice::MS;
use crate::run::mirror::desk::{Desk, Site};
use crate::run::mirror::ledger::Part;
use crate::run::tiering;

/// No run needs more.
const MOST_BUCKETS: usize = 8;

/// The address of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Url(usize);

/// All buckets of a run.
#[derive(Debug)]
pub(super) struct Stores {
    /// By site, the `chronik.remote.url` of its nodes.
    pub(super) urls: [Url; 2],
    /// The answer to the last request of a command.
    pub(super) answer: Option<ObjectDone>,
    /// Whether the buckets have faults.
    pub(super) is_faulty: bool,
    buckets: Vec<MemoryBucket<Asker>>,
    /// By site, how many clusters it has lost.
    generations: [u32; 2],
    /// Requests that commands have sent.
    asked: u64,
    /// The present faults, and their end.
    faults: (Faults, Mono),
    /// When a bucket has something to do.
    deadline: Option<Mono>,
    rng: Rng,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Asker {
    /// With the generation of its cluster.
    Broker(Site, u32, Sender),
    /// With the number of the request.
    Command(u64),
}

impl Url {
    /// In the order of `chronik.remote.attach.urls`.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..MOST_BUCKETS).map(Self)
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/simulated/bucket-{}", self.0)
    }
}

impl Stores {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            urls: [Url(0); 2],
            answer: None,
            is_faulty: false,
            buckets: Vec::new(),
            generations: [0; 2],
            asked: 0,
            faults: (Faults::default(), Mono(0)),
            deadline: None,
            rng,
        }
    }

    /// Makes an empty bucket.
    pub(super) fn create(&mut self) -> Url {
        self.buckets.push(MemoryBucket::new(self.rng.next_u64()));
        Url(self.buckets.len() - 1)
    }

    /// A bucket loses the objects whose names begin with `prefix`.
    pub(super) fn lose(&mut self, url: Url, prefix: &str) {
        (self.buckets[url.0].objects_mut()).retain(|name, _| !name.starts_with(prefix));
    }

    /// A bucket loses one object in five.
    pub(super) fn lose_some(&mut self, url: Url) {
        (self.buckets[url.0].objects_mut()).retain(|_, _| self.rng.below(5) > 0);
    }

    /// The cluster of a site is gone. Its requests still take effect, and nobody gets their answers.
    pub(super) const fn forget(&mut self, site: Site) {
        self.generations[site as usize] += 1;
    }

    /// Where these partitions end in the newest catalog, as far as it has their heads.
    pub(super) fn ends(&self, url: Url, parts: &[Part]) -> BTreeMap<Part, i64> {
        let newest = self.buckets[url.0].inspect(inspect::newest_catalog(RetryPolicy::default()));
        let topics = newest.map_or_else(|_| Vec::new(), |it| it.0.contents.topics.0);
        let end = |part: &Part| {
            let topic = topics.iter().find(|it| it.name == part.0)?;
            let head = topic.partitions.get(usize::try_from(part.1).ok()?)?.1?;
            head.root.map(|_| (*part, head.end().0))
        };
        parts.iter().filter_map(end).collect()
    }

    /// Takes a request of a command.
    pub(super) fn ask(&mut self, now: Mono, url: Url, request: ObjectRequest) {
        (self.asked, self.answer) = (self.asked + 1, None);
        self.submit(now, url, Asker::Command(self.asked), request);
    }

    /// Takes the new requests of all brokers. Returns when [`Self::step`] has something to do.
    pub(super) fn collect(&mut self, desk: &mut Desk) -> Option<Mono> {
        for site in Site::BOTH {
            let requests = &mut desk.worlds[site as usize].stage.store_requests;
            for it in requests.drain(..) {
                let url = it.attached.map_or(self.urls[site as usize], Url);
                let asker = Asker::Broker(site, self.generations[site as usize], it.sender);
                self.submit(desk.now, url, asker, it.request);
            }
        }
        self.deadline
    }

    /// Lets one thing happen in each bucket where something is due.
    pub(super) fn step(&mut self, desk: &mut Desk) {
        let now = desk.now;
        for (asker, done) in self.buckets.iter_mut().filter_map(|it| it.step(now)) {
            match asker {
                Asker::Command(number) if number == self.asked => self.answer = Some(done),
                Asker::Broker(site, generation, (broker, life))
                    if generation == self.generations[site as usize] =>
                {
                    let world = desk.world(site);
                    world.hosts[usize::from(broker.0)].hear_bucket(&mut world.stage, life, done);
                }
                Asker::Command(_) | Asker::Broker(..) => {}
            }
        }
        self.note_deadline();
    }

    fn submit(&mut self, now: Mono, url: Url, asker: Asker, request: ObjectRequest) {
        let calm = Faults {
            latency: Duration::from_millis(1),
            jitter: Duration::from_millis(4),
            ..Faults::default()
        };
        if !self.is_faulty {
            self.faults = (calm, now);
        } else if self.faults.1 <= now {
            let end = Mono(now.0 + self.rng.below(1_000 * MS));
            self.faults = (tiering::faults(&mut self.rng, calm), end);
        }
        self.buckets[url.0].set_faults(self.faults.0);
        self.buckets[url.0].submit(now, asker, request);
        self.note_deadline();
    }

    fn note_deadline(&mut self) {
        self.deadline = self.buckets.iter().filter_map(MemoryBucket::deadline).min();
    }
}
