//! Reads ahead for threads that each copy one partition at a time, so that small partitions share their Fetches.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;

use chronik_client::calls::PartitionName;
use chronik_client::{
    AheadLimits, Client, ClientResult, Isolation, ReadAhead, Reader, Target, Upcoming,
};
use chronik_model::{IntoBTree, Offset, PartitionIndex};
use chronik_runtime::sync::lock;

use super::logs::Named;
use super::{Cluster, Read, learn_leaders};
use crate::transfer::work::Work;

/// The most partitions that one round looks at.
const PARTITIONS_AHEAD: usize = 2_000;
/// Of the batches behind open transactions.
const TAIL_LIMITS: AheadLimits = AheadLimits {
    held_bytes: 48 << 20,
    ..AheadLimits::COPY
};

/// Offsets that are likely to be read, in the order of the work.
type Offsets = Vec<(PartitionName, Range<Offset>)>;

/// The batches of the partitions that are copied next. Its threads take turns at one client.
#[derive(Debug)]
pub struct SharedReads(Mutex<Reads>);

#[derive(Debug)]
struct Reads {
    client: Client,
    committed: Planned,
    /// Behind the stable ends. They are read twice: for their markers, and then for their records.
    tails: Planned,
}

#[derive(Debug)]
struct Planned {
    isolation: Isolation,
    ahead: ReadAhead,
    /// What is still to be read, by the place of its partition in the work.
    left: BTreeMap<usize, Upcoming>,
    places: BTreeMap<PartitionName, usize>,
}

impl SharedReads {
    /// `planned` has the committed offsets that are likely to be read, in the order of the work.
    pub fn new(cluster: Cluster, planned: Offsets, work: &Work) -> Self {
        Self::with_tails(cluster, (planned, Vec::new()), work)
    }

    /// The same with the offsets for [`Self::fetch_uncommitted`].
    pub fn with_tails(cluster: Cluster, (planned, tails): (Offsets, Offsets), work: &Work) -> Self {
        Self(Mutex::new(Reads {
            client: cluster.client,
            committed: Planned::new(Isolation::ReadCommitted, planned, AheadLimits::COPY, work),
            tails: Planned::new(Isolation::ReadUncommitted, tails, TAIL_LIMITS, work),
        }))
    }

    /// Makes the first round, before any thread asks.
    pub fn begin(&self) {
        let reads = &mut *lock(&self.0);
        let both = [&mut reads.committed, &mut reads.tails];
        if let Some(((name, from), planned)) =
            both.into_iter().find_map(|it| Some((it.first()?, it)))
        {
            planned.read(&mut reads.client, &name, from);
        }
    }

    /// [`Cluster::fetch`]. The thread's own `cluster` reads what has not come, and waits for leaders.
    pub fn fetch(
        &self,
        cluster: &mut Cluster,
        named: Named<'_>,
        from: i64,
        may_be_empty: bool,
    ) -> ClientResult<Read> {
        let alone = || cluster.fetch(named, from, may_be_empty);
        self.read(|it| (&mut it.client, &mut it.committed), named, from, alone)
    }

    /// The same for [`Cluster::fetch_uncommitted`]. Its batches may have been read before the committed ones.
    pub fn fetch_uncommitted(
        &self,
        cluster: &mut Cluster,
        named: Named<'_>,
        from: i64,
    ) -> ClientResult<Read> {
        let alone = || cluster.fetch_uncommitted(named, from);
        self.read(|it| (&mut it.client, &mut it.tails), named, from, alone)
    }

    /// Gives its client to `cluster`, with the connections.
    pub fn hand_back(self, cluster: &mut Cluster) {
        std::mem::swap(&mut lock(&self.0).client, &mut cluster.client);
    }

    /// Nothing more is read of this partition.
    pub fn finish(&self, (topic, index): Named<'_>) {
        let (reads, name) = (&mut *lock(&self.0), (topic.clone(), PartitionIndex(index)));
        for planned in [&mut reads.committed, &mut reads.tails] {
            if let Some(place) = planned.places.get(&name) {
                planned.left.remove(place);
            }
        }
    }

    fn read(
        &self,
        pick: fn(&mut Reads) -> (&mut Client, &mut Planned),
        named: Named<'_>,
        from: i64,
        alone: impl FnOnce() -> ClientResult<Read>,
    ) -> ClientResult<Read> {
        let name = (named.0.clone(), PartitionIndex(named.1));
        let mut reads = lock(&self.0);
        let (client, planned) = pick(&mut reads);
        if let Some(read) = planned.read(client, &name, Offset(from)) {
            return Ok(read);
        }
        drop(reads);
        let (read, mut reads) = (alone()?, lock(&self.0));
        let (client, planned) = pick(&mut reads);
        if planned.ahead.resume(&name) {
            client.forget_topic(&name.0);
        }
        Ok(read)
    }
}

impl Planned {
    fn new(isolation: Isolation, planned: Offsets, most: AheadLimits, work: &Work) -> Self {
        let limits = AheadLimits {
            round_bytes: work.burst_bytes(most.round_bytes),
            held_bytes: work.burst_bytes(most.held_bytes),
            ..most
        };
        let places = planned
            .iter()
            .enumerate()
            .map(|(at, it)| (it.0.clone(), at));
        let places = places.into_btree();
        let left = planned.into_iter().map(|(name, offsets)| Upcoming {
            later: match isolation {
                Isolation::ReadCommitted => Range::default(),
                Isolation::ReadUncommitted => offsets.clone(),
            },
            ..Upcoming::forwards(name, offsets)
        });
        Self {
            isolation,
            ahead: ReadAhead::new(limits),
            places,
            left: left.enumerate().into_btree(),
        }
    }

    /// The first offset that is to be read.
    fn first(&self) -> Option<(PartitionName, Offset)> {
        self.left.values().find_map(|it| {
            let offsets = it.ranges.iter().find(|it| !it.is_empty())?;
            Some((it.partition.clone(), offsets.start))
        })
    }

    fn read(&mut self, client: &mut Client, name: &PartitionName, from: Offset) -> Option<Read> {
        let place = *self.places.get(name)?;
        let own = self.left.get_mut(&place)?;
        let before = std::mem::replace(&mut own.ranges.first_mut()?.start, from);
        // A copy tells a lost history only if no committed batch was read before an earlier one.
        if from < before && !own.later.contains(&from) {
            self.ahead.forget(name);
        }
        if self.ahead.lacks(name, from) {
            let others = self.left.iter().filter(|it| *it.0 != place).map(|it| it.1);
            let all = self.left.get(&place).into_iter().chain(others);
            let upcoming = Vec::from_iter(all.take(PARTITIONS_AHEAD).cloned());
            let topics = upcoming.iter().map(|it| &it.partition.0);
            if learn_leaders(client, topics).is_err() {
                self.ahead.fail(name.clone());
            }
            let leader = |client: &Client, it: &PartitionName| {
                client.known_leader(&it.0, it.1).map(Target::Broker)
            };
            let ahead = &mut self.ahead;
            Reader::read_ahead(self.isolation, client, ahead, (&upcoming, from), &leader);
        }
        let (bytes, aborted) = self.ahead.get(name, from)?;
        Some(Read::Batches(bytes, aborted))
    }
}
