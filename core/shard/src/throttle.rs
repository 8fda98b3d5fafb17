//! The pace at which a leader gives records to the replicas that a move adds.
//!
//! A rate holds for a whole node, as a sender or as a receiver. Every shard sees all moves in the metadata, and takes the
//! share of the copies that it serves. So shards and nodes need not talk about it.
//!
//! The rate comes on top of what producers write, so a copy catches up under any load. A replica that the high watermark
//! waits for is never held back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_messages::ClusterView;
use chronik_model::{Mono, NodeId, TopicPartition};
use chronik_storage::store::ReadRequest;

use super::replicas::Replicas;

/// How often copies that are held back are looked at.
const PAUSE: Duration = Duration::from_millis(50);
/// A bucket saves up the bytes of this time at most.
const BURST: Duration = Duration::from_millis(500);
/// Bytes that a read may take although its bucket has fewer. Smaller reads would waste the disk.
const LEAST_READ_BYTES: usize = 16 << 10;

/// The throttled copies that one shard serves.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    copies: BTreeMap<(TopicPartition, NodeId), Copying>,
    buckets: BTreeMap<Limits, Bucket>,
    /// A view has brought a partition that moves, or settings of a broker.
    pub(super) is_stale: bool,
    /// The partitions that a Fetch got nothing of, each with the bucket that it waits for.
    held: BTreeSet<(Limits, TopicPartition)>,
    /// When they are looked at next.
    pub(super) due: Option<Mono>,
}

/// The bytes that a read has taken from a bucket in advance, if it is throttled.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant(Option<(Limits, usize)>);

/// The two ends of a copy, each with its rate in bytes per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Limits {
    sender: (NodeId, Option<u64>),
    receiver: (NodeId, Option<u64>),
}

#[derive(Debug, Clone, Copy)]
struct Copying {
    limits: Limits,
    /// What producers had written to the partition at the last Fetch.
    written_bytes: u64,
}

#[derive(Debug, Clone, Copy)]
struct Bucket {
    bytes_per_second: u64,
    /// Below zero after a read that took more than there was.
    bytes: i128,
    filled_at: Mono,
}

impl Bucket {
    /// Adds what the time has earned. Returns whether a read may begin.
    fn fill(&mut self, now: Mono) -> bool {
        let earned = |time: Duration| {
            let bytes = time.as_micros() * u128::from(self.bytes_per_second) / 1_000_000;
            i128::try_from(bytes).expect("a rate has 64 bits, and microseconds have fewer")
        };
        let (new, most) = (earned(now.since(self.filled_at)), earned(BURST).max(1));
        if new > 0 {
            self.bytes = self.bytes.max((self.bytes + new).min(most));
            self.filled_at = now;
        }
        self.bytes > 0
    }
}

impl Throttles {
    /// A read has given `bytes`, which may be more or less than its grant.
    pub(super) fn settle(&mut self, Grant(grant): Grant, bytes: usize) {
        if let Some((limits, granted)) = grant
            && let Some(bucket) = self.buckets.get_mut(&limits)
        {
            bucket.bytes += granted as i128 - bytes as i128;
        }
    }

    /// Shares the rates out anew. Debts stay.
    pub(super) fn review(&mut self, now: Mono, replicas: &Replicas) {
        let view = replicas.view();
        if !std::mem::take(&mut self.is_stale) && self.copies.is_empty() {
            return;
        }
        let (mut copies, mut buckets) = (BTreeMap::new(), BTreeMap::new());
        let is_live = |node| view.image.live_epoch(node).is_some();
        for (partition, limits, share) in shares(&throttled_copies(view), is_live) {
            let Some(slot) = replicas.led_slot(partition) else {
                continue;
            };
            let key = (partition, limits.receiver.0);
            let written_bytes = replicas.led(slot).traffic.bytes_in;
            let known = self.copies.get(&key);
            let written_bytes = known.map_or(written_bytes, |it| it.written_bytes);
            copies.insert(
                key,
                Copying {
                    limits,
                    written_bytes,
                },
            );
            let known = self.buckets.get(&limits);
            let (bytes, filled_at) = known.map_or((0, now), |it| (it.bytes, it.filled_at));
            let bucket = buckets.entry(limits).or_insert(Bucket {
                bytes_per_second: 0,
                bytes,
                filled_at,
            });
            bucket.bytes_per_second += share;
        }
        (self.copies, self.buckets) = (copies, buckets);
    }

    /// Whether this follower's copy of a partition has a rate.
    pub(super) fn has(&self, partition: TopicPartition, node_id: NodeId) -> bool {
        self.copies.contains_key(&(partition, node_id))
    }

    /// Makes the read of a throttled copy smaller, or empty. `copy` is the partition and the follower that reads it.
    #[inline]
    pub(super) fn limit(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        copy: Option<(TopicPartition, NodeId)>,
        read: &mut ReadRequest,
    ) -> Grant {
        let Some(key) = copy.filter(|key| self.copies.contains_key(key)) else {
            return Grant(None);
        };
        let slot = replicas.led_slot(key.0);
        let led = replicas.led(slot.expect("only a leader serves copies"));
        if led.replica.awaits(key.1) || read.from >= read.bound || read.max_bytes == 0 {
            return Grant(None);
        }
        let written_bytes = led.traffic.bytes_in;
        let (copies, buckets) = (&mut self.copies, &mut self.buckets);
        let copy = copies.get_mut(&key).expect("the copy was just found");
        let bucket = buckets.get_mut(&copy.limits).expect("a copy has a bucket");
        bucket.bytes += i128::from(written_bytes.saturating_sub(copy.written_bytes));
        copy.written_bytes = written_bytes;
        if !bucket.fill(now) {
            self.held.insert((copy.limits, key.0));
            self.due.get_or_insert(now + PAUSE);
            read.bound = read.from;
            return Grant(None);
        }
        let saved = usize::try_from(bucket.bytes)
            .unwrap_or(usize::MAX)
            .max(LEAST_READ_BYTES);
        // A batch may be larger than all that the bucket ever holds.
        read.at_least_one |= saved < read.max_bytes;
        read.max_bytes = read.max_bytes.min(saved);
        bucket.bytes -= read.max_bytes as i128;
        Grant(Some((copy.limits, read.max_bytes)))
    }

    /// Returns the partitions whose copies may go on.
    pub(super) fn release(&mut self, now: Mono) -> Vec<TopicPartition> {
        assert!(
            self.held.is_empty() || self.due.is_some(),
            "a copy that is held back is looked at again"
        );
        if self.due.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        let may_go_on = |(limits, _): &(Limits, TopicPartition)| {
            self.buckets.get_mut(limits).is_none_or(|it| it.fill(now))
        };
        let released = self.held.extract_if(.., may_go_on);
        let released = released.map(|(_, partition)| partition).collect();
        self.due = (!self.held.is_empty()).then(|| now + PAUSE);
        released
    }
}

/// The copies of the whole cluster that have a leader. Kafka's settings come before the rate of the move.
fn throttled_copies(view: &ClusterView) -> Vec<(TopicPartition, Limits)> {
    let image = &view.image;
    let mut copies = Vec::new();
    for (partition, state) in image.partitions() {
        let Some((moving, leader)) = state.moving.as_ref().zip(state.leader) else {
            continue;
        };
        let end = |node: NodeId, listed: &BTreeSet<String>, key: &str| {
            let pair = format!("{}:{}", partition.partition.0, node.0);
            let set = |scope| image.broker_configs(scope)?.get(key)?.trim().parse().ok();
            let rate = set(Some(node)).or_else(|| set(None));
            let rate = rate.filter(|_| listed.contains("*") || listed.contains(&pair));
            (node, rate.or(moving.throttle))
        };
        let config = view.topic_config(partition.topic_id);
        let sender = end(
            leader,
            &config.throttled_leaders,
            "leader.replication.throttled.rate",
        );
        for node in
            (state.adding()).filter(|it| state.replicas.contains(it) && !state.isr.contains(it))
        {
            let receiver = end(
                node,
                &config.throttled_followers,
                "follower.replication.throttled.rate",
            );
            copies.push((partition, Limits { sender, receiver }));
        }
    }
    copies
}

/// The bytes per second of each copy that has a limit: an equal part of its sender's rate, or of its receiver's if that is less.
///
/// A receiver that is not live takes nothing from the shares of others. It gets the least rate, because a node that has
/// just started fetches before it is unfenced.
fn shares<T: Copy>(
    copies: &[(T, Limits)],
    is_live: impl Fn(NodeId) -> bool,
) -> Vec<(T, Limits, u64)> {
    let (mut sent, mut received) = (BTreeMap::new(), BTreeMap::new());
    for (_, limits) in copies.iter().filter(|it| is_live(it.1.receiver.0)) {
        *sent.entry(limits.sender).or_insert(0) += 1;
        *received.entry(limits.receiver).or_insert(0) += 1;
    }
    let share = |&(copy, limits): &(T, Limits)| {
        if !is_live(limits.receiver.0) {
            let rate = limits.sender.1.or(limits.receiver.1);
            return rate.map(|_| (copy, limits, 1));
        }
        let ends = [(limits.sender, &sent), (limits.receiver, &received)];
        let parts = ends
            .into_iter()
            .filter_map(|(end, counts)| end.1?.checked_div(*counts.get(&end)?));
        Some((copy, limits, parts.min()?.max(1)))
    };
    copies.iter().filter_map(share).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_node_sends_or_receives_more_than_its_rate_and_a_fenced_one_waits() {
        let copy = |from, to, rate| {
            (
                (),
                Limits {
                    sender: (NodeId(from), rate),
                    receiver: (NodeId(to), rate),
                },
            )
        };
        let rate = Some(600);
        let copies = [
            copy(1, 4, rate),
            copy(2, 4, rate),
            copy(3, 4, rate),
            copy(1, 5, rate),
            copy(1, 4, None),
        ];
        let rates = |fenced| {
            let shares = shares(&copies, |node| node != NodeId(fenced));
            shares.iter().map(|it| it.2).collect::<Vec<_>>()
        };
        assert_eq!(rates(9), [200, 200, 200, 300]);
        assert_eq!(rates(4), [1, 1, 1, 600]);
    }

    #[test]
    fn a_bucket_pays_its_debt_first_and_saves_half_a_second() {
        let mut bucket = Bucket {
            bytes_per_second: 100,
            bytes: -200,
            filled_at: Mono(0),
        };
        assert_eq!(
            (0..).find(|ms| bucket.fill(Mono(0).plus_ms(*ms))),
            Some(2_010)
        );
        bucket.fill(Mono(0).plus_ms(60_000));
        assert_eq!(bucket.bytes, 50);
    }
}
