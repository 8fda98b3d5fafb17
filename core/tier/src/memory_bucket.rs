//! A bucket in memory that fails as a real one may, for tests and the simulator. It outlives the hosts that use it.
//!
//! A request takes effect at one moment, and its answer arrives at a later one. The bucket does not know whether the sender
//! still lives or waits.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::rng::Rng;
use chronik_model::{Mono, Now};

use crate::job::{Input, Job, Outbox};
use crate::object::{Listed, ObjectData, ObjectDone, ObjectError, ObjectOp, ObjectRequest, Token};

/// The objects and the requests under way. `C` names a sender, and comes back with its answers.
#[derive(Debug)]
pub struct MemoryBucket<C> {
    objects: BTreeMap<String, Bytes>,
    faults: Faults,
    refused: BTreeSet<C>,
    rng: Rng,
    events: BTreeMap<(Mono, u64), (C, Event)>,
    events_made: u64,
    counts: Counts,
}

/// What goes wrong. Chances are per thousand requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Faults {
    /// Each request takes at least so long.
    pub latency: Duration,
    /// And up to so much longer.
    pub jitter: Duration,
    /// A request is slow: it takes up to `late_by` longer.
    pub slow: u64,
    /// A request is throttled, and has no effect. With 1000 the store is away.
    pub throttled: u64,
    /// A request takes effect, and its answer never comes.
    pub lost: u64,
    /// A write fails, and takes effect up to `late_by` afterwards.
    pub late: u64,
    /// See `slow` and `late`.
    pub late_by: Duration,
    /// A PUT stores, or a GET gives, a body with one wrong bit.
    pub flipped: u64,
    /// A GET gives only a part of its body.
    pub cut: u64,
}

/// What a bucket has been asked, and what it has done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// All requests.
    pub requests: u64,
    /// The GETs among them.
    pub gets: u64,
    /// Bytes that GETs have given.
    pub bytes_read: u64,
    /// Objects that were written.
    pub written: u64,
    /// Objects that were there and were deleted.
    pub deleted: u64,
}

#[derive(Debug)]
enum Event {
    /// With the token if an answer follows.
    Effect(ObjectOp, Option<Token>),
    Answer(ObjectDone),
}

impl<C: Copy + Ord> MemoryBucket<C> {
    /// An empty bucket without faults.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            objects: BTreeMap::new(),
            faults: Faults::default(),
            refused: BTreeSet::new(),
            rng: Rng::new(seed),
            events: BTreeMap::new(),
            events_made: 0,
            counts: Counts::default(),
        }
    }

    /// The faults from now on.
    pub const fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// Denies all requests of one sender, or no longer.
    pub fn set_refused(&mut self, sender: C, is_refused: bool) {
        if is_refused {
            self.refused.insert(sender);
        } else {
            self.refused.remove(&sender);
        }
    }

    /// The objects by name.
    #[must_use]
    pub const fn objects(&self) -> &BTreeMap<String, Bytes> {
        &self.objects
    }

    /// The same, to damage or plant some.
    pub const fn objects_mut(&mut self) -> &mut BTreeMap<String, Bytes> {
        &mut self.objects
    }

    /// What it has done so far.
    #[must_use]
    pub const fn counts(&self) -> Counts {
        self.counts
    }

    /// Takes a request.
    pub fn submit(&mut self, now: Mono, sender: C, request: ObjectRequest) {
        let (ObjectRequest { token, op, .. }, faults) = (request, self.faults);
        self.counts.requests += 1;
        self.counts.gets += u64::from(matches!(op, ObjectOp::Get { .. }));
        let mut at = now + self.delay();
        if self.happens(faults.slow) {
            at = at + self.up_to(faults.late_by);
        }
        let writes = !matches!(op, ObjectOp::Get { .. } | ObjectOp::List { .. });
        let error = if self.refused.contains(&sender) {
            ObjectError::Denied("403 Forbidden".to_owned())
        } else if self.happens(faults.throttled) {
            ObjectError::Failed("503 Slow Down".to_owned())
        } else if writes && self.happens(faults.late) {
            let later = at + self.up_to(faults.late_by);
            self.plan(later, sender, Event::Effect(op, None));
            ObjectError::Failed("the connection broke".to_owned())
        } else {
            let token = (!self.happens(faults.lost)).then_some(token);
            return self.plan(at, sender, Event::Effect(op, token));
        };
        let result = Err(error);
        self.plan(at, sender, Event::Answer(ObjectDone { token, result }));
    }

    /// When [`Self::step`] has something to do.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        self.events.first_key_value().map(|((at, _), _)| *at)
    }

    /// The request that takes effect in the next [`Self::step`], if one does.
    #[must_use]
    pub fn next_effect(&self, now: Mono) -> Option<&ObjectOp> {
        match self.events.first_key_value()? {
            ((at, _), (_, Event::Effect(op, _))) => (*at <= now).then_some(op),
            (_, (_, Event::Answer(_))) => None,
        }
    }

    /// Lets one thing happen that is due: a request takes effect, or an answer arrives. A checker may look after each.
    pub fn step(&mut self, now: Mono) -> Option<(C, ObjectDone)> {
        let due = self.events.first_entry().filter(|it| it.key().0 <= now)?;
        let (sender, op, token) = match due.remove() {
            (sender, Event::Answer(done)) => return Some((sender, done)),
            (sender, Event::Effect(op, token)) => (sender, op, token),
        };
        let result = self.carry_out(op);
        let (at, token) = (now + self.delay(), token?);
        self.plan(at, sender, Event::Answer(ObjectDone { token, result }));
        None
    }

    /// Runs a job that only reads, at once and without faults. Nothing is counted.
    pub fn inspect<T>(&self, mut job: Job<T>) -> T {
        let (mut out, mut input, mut now) = (Outbox::default(), Input::Time, Now::default());
        loop {
            if let Some(result) = job.step(now, input, &mut out) {
                return result;
            }
            input = if let Some(ObjectRequest { token, op, .. }) = out.objects.pop() {
                let result = self.look(&op);
                Input::Object(ObjectDone { token, result })
            } else {
                now.mono = job.deadline().expect("a job that has not ended waits");
                Input::Time
            };
        }
    }

    fn carry_out(&mut self, op: ObjectOp) -> Result<ObjectData, ObjectError> {
        match op {
            ObjectOp::PutNew { name, .. } if self.objects.contains_key(&name) => {
                return Err(ObjectError::Exists);
            }
            ObjectOp::Put { name, bytes } | ObjectOp::PutNew { name, bytes } => {
                // The sender's buffer counts in its memory budget for as long as any part of it is kept.
                let bytes = self.perhaps_flipped(Bytes::copy_from_slice(&bytes));
                self.objects.insert(name, bytes);
                self.counts.written += 1;
            }
            ObjectOp::Delete { name } => {
                self.counts.deleted += u64::from(self.objects.remove(&name).is_some());
            }
            ObjectOp::Get { .. } | ObjectOp::List { .. } => {
                let mut data = self.look(&op)?;
                if let ObjectData::Bytes(bytes) = &mut data {
                    self.counts.bytes_read += bytes.len() as u64;
                    *bytes = self.perhaps_flipped(bytes.clone());
                    if self.happens(self.faults.cut) {
                        bytes.truncate(self.index_in(bytes));
                    }
                }
                return Ok(data);
            }
        }
        Ok(ObjectData::Done)
    }

    fn look(&self, op: &ObjectOp) -> Result<ObjectData, ObjectError> {
        match op {
            ObjectOp::Get { name, range } => {
                let bytes = self.objects.get(name).ok_or(ObjectError::Absent)?;
                let within = |at| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
                Ok(ObjectData::Bytes(
                    bytes.slice(within(range.start)..within(range.end)),
                ))
            }
            ObjectOp::List {
                prefix,
                after,
                limit,
            } => {
                let from = Bound::Excluded(after.max(prefix).as_str());
                let later = self.objects.range::<str, _>((from, Bound::Unbounded));
                let inside = later.take_while(|(name, _)| name.starts_with(prefix));
                let listed = inside.take(*limit).map(|(name, bytes)| Listed {
                    name: name.clone(),
                    bytes: bytes.len() as u64,
                });
                Ok(ObjectData::Listing(listed.collect()))
            }
            ObjectOp::Put { .. } | ObjectOp::PutNew { .. } | ObjectOp::Delete { .. } => {
                panic!("an inspection writes to {}", op.name())
            }
        }
    }

    fn perhaps_flipped(&mut self, bytes: Bytes) -> Bytes {
        if !self.happens(self.faults.flipped) {
            return bytes;
        }
        let mut flipped = bytes.to_vec();
        if let Some(byte) = flipped.get_mut(self.index_in(&bytes)) {
            *byte ^= 1 << self.rng.below(8);
        }
        flipped.into()
    }

    fn plan(&mut self, at: Mono, sender: C, event: Event) {
        self.events_made += 1;
        self.events.insert((at, self.events_made), (sender, event));
    }

    /// Of one way.
    fn delay(&mut self) -> Duration {
        (self.faults.latency + self.up_to(self.faults.jitter)) / 2
    }

    fn up_to(&mut self, most: Duration) -> Duration {
        Duration::from_nanos(
            self.rng
                .below(u64::try_from(most.as_nanos()).unwrap_or(u64::MAX)),
        )
    }

    fn index_in(&mut self, bytes: &[u8]) -> usize {
        usize::try_from(self.rng.below(bytes.len() as u64)).unwrap_or(0)
    }

    fn happens(&mut self, per_thousand: u64) -> bool {
        self.rng.below(1000) < per_thousand
    }
}
