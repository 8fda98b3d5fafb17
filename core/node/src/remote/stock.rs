//! What the shards have on the disk. They are asked every few seconds: for the status, and so that a short disk evicts the oldest
//! segments of all shards first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use chronik_messages::{ShardId, Stock, TierInput};
use chronik_model::{IntoBTree, Mono, TopicId};
use chronik_status::{MOST_NAMED, RemoteStatus, RemoteTopic};
use chronik_tier::replica::{Space, yield_ms};

use super::context::Context;

/// The shards are asked at the task interval, within these bounds. A short disk has the first.
const SHORTEST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(5);
/// Growth is measured over so many answers.
const KEPT_SAMPLES: usize = 60;

#[derive(Debug, Default)]
pub(super) struct Stocks {
    by_shard: BTreeMap<ShardId, Stock>,
    /// The shards that have not answered the last question.
    awaited: BTreeSet<ShardId>,
    due: Option<Mono>,
    /// The pinned bytes of the node at some times, oldest first.
    samples: VecDeque<(Mono, u64)>,
}

impl Stocks {
    /// Asks the shards if it is time, or at once if `is_urgent`.
    pub(super) fn look(&mut self, space: Space, is_urgent: bool, cx: &mut Context<'_>) {
        let image = &cx.view.image;
        if image.all_heads().next().is_none() {
            cx.shared.forget_deleted(image);
            return *self = Self::default();
        }
        if is_urgent || self.due.is_none_or(|at| at <= cx.now.mono) {
            cx.shared.forget_deleted(image);
            let longest = if space == Space::Enough {
                LONGEST
            } else {
                SHORTEST
            };
            self.due = Some(cx.now.mono + cx.interval().clamp(SHORTEST, longest));
            self.awaited = (0..cx.shared.config.shard_count).map(ShardId).into_btree();
            cx.tell_shards(|| TierInput::TakeStock);
        }
    }

    pub(super) fn taken(
        &mut self,
        shard: ShardId,
        stock: Stock,
        space: Space,
        cx: &mut Context<'_>,
    ) {
        if !self.awaited.remove(&shard) {
            return;
        }
        // A node that only follows makes no request that could fail.
        cx.shared.doubts_bucket |= stock.falls_behind;
        self.by_shard.insert(shard, stock);
        if !self.awaited.is_empty() {
            return;
        }
        let stocks = self.by_shard.values_mut();
        let evictable = stocks
            .flat_map(|it| std::mem::take(&mut it.evictable))
            .collect();
        if space == Space::Short {
            let yield_ms = yield_ms(evictable);
            cx.tell_shards(|| TierInput::Yield(yield_ms));
        }
        let pinned_bytes = self.by_shard.values().map(|it| it.pinned_bytes).sum();
        self.samples.push_back((cx.now.mono, pinned_bytes));
        if self.samples.len() > KEPT_SAMPLES {
            self.samples.pop_front();
        }
    }

    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Adds to `status`, which has its failure already.
    pub(super) fn describe(
        &self,
        status: &mut RemoteStatus,
        topics: &mut BTreeMap<TopicId, RemoteTopic>,
    ) {
        let stocks = || self.by_shard.values();
        for stock in stocks() {
            status.local_bytes += stock.local_bytes;
            status.pinned_bytes += stock.pinned_bytes;
            status.overdue_partitions += stock.overdue_partitions;
            status.lag_ms = status.lag_ms.max(stock.lag_ms);
            for (id, bytes) in &stock.waiting_bytes {
                status.waiting_bytes += bytes;
                topics.entry(*id).or_default().waiting_bytes += bytes;
            }
        }
        status.gaps = named(stocks().flat_map(|it| &it.gaps));
        status.held_back = named(stocks().flat_map(|it| &it.held_back));
        status.stuck_returns = named(stocks().flat_map(|it| &it.stuck_returns));
        status.unserved = named(stocks().flat_map(|it| &it.unserved));
        // While the uploads keep up, the pinned bytes rise and fall with each round.
        if status.failure.is_some() || stocks().any(|it| it.falls_behind) {
            status.growth_bytes_per_second = self.growth().unwrap_or(0);
        }
    }

    /// Bytes per second since the last low.
    fn growth(&self) -> Option<u64> {
        let (from, low) = self.samples.iter().rev().min_by_key(|it| it.1)?;
        let (to, bytes) = self.samples.back()?;
        let rate = (u128::from(bytes - low) * 1_000).checked_div(to.since(*from).as_millis())?;
        rate.try_into().ok()
    }
}

fn named<'a, T: Clone + 'a>(all: impl Iterator<Item = &'a T>) -> Vec<T> {
    all.take(MOST_NAMED).cloned().collect()
}
