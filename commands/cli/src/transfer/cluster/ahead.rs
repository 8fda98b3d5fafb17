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

/// The committed batches of the partitions that are copied next. Its threads take turns at one client.
#[derive(Debug)]
pub struct SharedReads(Mutex<Reads>);

#[derive(Debug)]
struct Reads {
    client: Client,
    ahead: ReadAhead,
    /// What is still to be read, by the place of its partition in the work.
    left: BTreeMap<usize, (PartitionName, Range<Offset>)>,
    places: BTreeMap<PartitionName, usize>,
}

impl SharedReads {
    /// `planned` has the offsets that are likely to be read, in the order of the work.
    pub fn new(
        cluster: Cluster,
        planned: Vec<(PartitionName, Range<Offset>)>,
        work: &Work,
    ) -> Self {
        let limits = AheadLimits {
            round_bytes: work.burst_bytes(AheadLimits::COPY.round_bytes),
            held_bytes: work.burst_bytes(AheadLimits::COPY.held_bytes),
            ..AheadLimits::COPY
        };
        let places = planned
            .iter()
            .enumerate()
            .map(|(at, it)| (it.0.clone(), at));
        Self(Mutex::new(Reads {
            client: cluster.client,
            ahead: ReadAhead::new(limits),
            places: places.into_btree(),
            left: planned.into_iter().enumerate().into_btree(),
        }))
    }

    /// [`Cluster::fetch`]. The thread's own `cluster` reads what has not come, and waits for leaders.
    pub fn fetch(
        &self,
        cluster: &mut Cluster,
        named: Named<'_>,
        from: i64,
        may_be_empty: bool,
    ) -> ClientResult<Read> {
        let name = (named.0.clone(), PartitionIndex(named.1));
        let held = lock(&self.0).read(&name, Offset(from));
        if let Some(read) = held {
            return Ok(read);
        }
        let read = cluster.fetch(named, from, may_be_empty)?;
        let reads = &mut *lock(&self.0);
        if reads.ahead.resume(&name) {
            reads.client.forget_topic(&name.0);
        }
        Ok(read)
    }

    /// Gives its client to `cluster`, with the connections.
    pub fn hand_back(self, cluster: &mut Cluster) {
        std::mem::swap(&mut lock(&self.0).client, &mut cluster.client);
    }

    /// Nothing more is read of this partition.
    pub fn finish(&self, (topic, index): Named<'_>) {
        let reads = &mut *lock(&self.0);
        if let Some(place) = reads.places.get(&(topic.clone(), PartitionIndex(index))) {
            reads.left.remove(place);
        }
    }
}

impl Reads {
    fn read(&mut self, name: &PartitionName, from: Offset) -> Option<Read> {
        let place = *self.places.get(name)?;
        let (_, offsets) = self.left.get_mut(&place)?;
        // A copy tells a lost history only if no batch was read before an earlier one.
        if from < std::mem::replace(&mut offsets.start, from) {
            self.ahead.forget(name);
        }
        if self.ahead.lacks(name, from) {
            let others = self.left.iter().filter(|it| *it.0 != place).map(|it| it.1);
            let all = self.left.get(&place).into_iter().chain(others);
            let all = all.take(PARTITIONS_AHEAD).cloned();
            let upcoming = Vec::from_iter(all.map(|it| Upcoming::forwards(it.0, it.1)));
            let topics = upcoming.iter().map(|it| &it.partition.0);
            if learn_leaders(&mut self.client, topics).is_err() {
                self.ahead.fail(name.clone());
            }
            let leader = |client: &Client, it: &PartitionName| {
                client.known_leader(&it.0, it.1).map(Target::Broker)
            };
            let (client, ahead) = (&mut self.client, &mut self.ahead);
            Reader::read_ahead(
                Isolation::ReadCommitted,
                client,
                ahead,
                (&upcoming, from),
                &leader,
            );
        }
        let (bytes, aborted) = self.ahead.get(name, from)?;
        Some(Read::Batches(bytes, aborted))
    }
}
