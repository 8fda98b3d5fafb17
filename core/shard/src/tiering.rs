//! The replicas of tiered topics. Their log start is in the head, and their oldest records may be in the bucket only.
//!
//! ```text
//!  log start          local start          head's end          high watermark
//!      |---- bucket -------|------- both -------|------- local -------|
//! ```
//!
//! The shard decides by the heads in its view, and never waits for the store. Rounds and the cache are the remote machine's.

mod attached;
mod bases;
mod eviction;
mod fetch;
mod log_start;
mod lookups;
mod preview;
mod returns;
mod rounds;
mod schemas;
mod stock;
mod takeover;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use chronik_controller::MetadataDelta;
use chronik_messages::{Leadership, Message, TierInput, TierNews};
use chronik_model::tier::{Head, Heads};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicPartition};
use chronik_storage::LogSlot;
use chronik_storage::log::PartitionLog;
use chronik_tier::Failure;
use chronik_tier::replica::{Log, Space};

use self::log_start::StartWish;
pub(crate) use self::lookups::Across;
use self::lookups::BucketLookups;
pub(crate) use self::preview::preview_retention;
use self::returns::Returns;
use self::rounds::Uploads;
use self::schemas::SchemaWaits;
use self::takeover::Taking;
use super::replicas::Replicas;
use super::{Shard, ShardOutputs};

/// The operator hears of failed reads from the bucket at most so often.
const WARNING_INTERVAL_MS: i64 = 10_000;

/// What a shard keeps for tiered storage. Without tiered replicas it is empty, and has no deadline.
#[derive(Debug, Default)]
pub(super) struct Tiering {
    replicas: BTreeMap<TopicPartition, Tiered>,
    /// See [`TierInput::Admitted`].
    is_admitted: bool,
    /// The earliest deadline of all parts.
    pub(super) due: Option<Mono>,
    /// When all replicas are looked at for eviction.
    evict_at: Option<Mono>,
    /// See [`TierInput::Yield`].
    yield_ms: Option<i64>,
    lookups: BucketLookups,
    uploads: Uploads,
    schema_waits: SchemaWaits,
    returns: Returns,
    quiet_until: Mono,
}

/// A replica of a tiered partition.
#[derive(Debug, Default)]
struct Tiered {
    /// A view from after the registration of this process has had it.
    is_current: bool,
    /// The epoch in which the remote machine was told that this node leads.
    led_in: Option<LeaderEpoch>,
    /// Set once this node was elected with a log that does not continue the head, or lacks markers.
    taking: Option<Taking>,
    start: StartWish,
}

impl Tiering {
    /// Whether the shard has a replica of this partition, and its topic is tiered.
    #[inline]
    pub(super) fn has(&self, partition: TopicPartition) -> bool {
        !self.replicas.is_empty() && self.replicas.contains_key(&partition)
    }

    fn arm(&mut self, at: Mono) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn warn(&mut self, now: Mono, failure: &Failure, out: &mut ShardOutputs) {
        if self.quiet_until <= now {
            self.quiet_until = now.plus_ms(WARNING_INTERVAL_MS);
            out.warnings
                .push(format!("a read from the bucket has failed: {failure}"));
        }
    }
}

impl Replicas {
    /// Whether the topic of a partition with a replica here is tiered.
    pub(crate) fn is_tiered(&self, partition: TopicPartition) -> bool {
        let config = self.view().topic_config(partition.topic_id);
        config.tiering.is_some()
    }

    /// The heads of such a partition, if it is tiered and has any.
    fn heads(&self, partition: TopicPartition) -> Option<&Heads> {
        let heads = self.view().image.heads(partition);
        heads.filter(|_| self.is_tiered(partition))
    }

    /// The committed one of them.
    pub(crate) fn head(&self, partition: TopicPartition) -> Option<Head> {
        self.heads(partition).map(|heads| heads.committed)
    }

    /// Whether a partition that this node leads takes no records, so that the rest of the disk is left to others.
    #[inline]
    pub(crate) fn spares_disk(&self, partition: TopicPartition) -> bool {
        self.space == Space::Full && self.is_tiered(partition)
    }

    /// Whether there is a remote machine that answers.
    fn has_bucket(&self) -> bool {
        self.view().broker.remote.has_bucket
    }

    /// The slot of a partition that this node leads in that epoch.
    fn slot_in(&self, leadership: Leadership) -> Option<LogSlot> {
        let slot = self.led_slot(leadership.partition);
        slot.filter(|slot| self.led(*slot).replica.leader_epoch() == leadership.epoch)
    }

    /// The end up to which a replica may drop records. A leader's start never passes its high watermark.
    fn settled_end(&self, slot: LogSlot) -> Offset {
        match self.partition_of(slot) {
            Some(led) => led.replica.high_watermark(),
            None => self.held_log(slot).stable_end(),
        }
    }
}

impl Shard {
    /// Acts on what the view says of the tiering of a replica, before that gets its role.
    pub(super) fn follow_tiering(
        &mut self,
        now: Now,
        partition: TopicPartition,
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        self.find_stale(partition, slot);
        if self.replicas.is_tiered(partition) {
            let tiered = self.tiering.replicas.entry(partition).or_default();
            tiered.is_current |= self.replicas.view().is_current;
            self.apply_log_start(slot, out);
            self.schedule_eviction(now.mono);
            self.pursue_return(now.mono, partition, out);
        } else {
            self.end_tiering(partition, out);
            self.give_up_bucket(slot, out);
        }
    }

    /// A replica is deleted, or its topic is tiered no more.
    pub(super) fn end_tiering(&mut self, partition: TopicPartition, out: &mut ShardOutputs) {
        self.end_rounds(partition, ErrorCode::NotLeaderOrFollower, out);
        self.end_return(partition, out);
        self.tiering.replicas.remove(&partition);
    }

    /// Tells the remote machine that this node leads a partition, if it is tiered and the epoch is new.
    pub(super) fn begin_rounds(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        let led = self.replicas.led(slot);
        let (partition, epoch) = (led.partition, led.replica.leader_epoch());
        let Some(tiered) = self.tiering.replicas.get_mut(&partition) else {
            return;
        };
        let before = tiered.led_in.replace(epoch);
        if before != Some(epoch) {
            let ended = before.map(|epoch| TierNews::Resigned(Leadership { partition, epoch }));
            let news = ended
                .into_iter()
                .chain([TierNews::Leads(Leadership { partition, epoch })]);
            out.messages.extend(news.map(Message::Tier));
        }
        self.pursue_log_start(now.mono, partition, out);
    }

    /// This node leads a partition no more.
    pub(super) fn end_rounds(
        &mut self,
        partition: TopicPartition,
        error: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        if let Some(tiered) = self.tiering.replicas.get_mut(&partition)
            && let Some(epoch) = tiered.led_in.take()
        {
            std::mem::take(&mut tiered.start).refuse(error, out);
            let news = TierNews::Resigned(Leadership { partition, epoch });
            out.messages.push(Message::Tier(news));
        }
    }

    /// Acts on the heads that a view has changed, once all replicas have their roles.
    pub(super) fn follow_heads(&mut self, now: Now, delta: &MetadataDelta, out: &mut ShardOutputs) {
        if self.tiering.replicas.is_empty() {
            return;
        }
        let changed = delta.heads_changed.iter().copied();
        let changed = match delta.reset {
            true => self.tiering.replicas.keys().copied().collect(),
            false => Vec::from_iter(changed.filter(|it| self.tiering.has(*it))),
        };
        for partition in changed {
            self.evict(now, partition, out);
            self.pursue_return(now.mono, partition, out);
            self.pursue_log_start(now.mono, partition, out);
            self.hurry_schemas(partition, out);
        }
        self.pursue_schemas(now.mono, out);
    }

    /// Whether this node may rely on its bucket. The remote machine may not know yet that a foreign catalog has stopped it.
    fn is_admitted(&self) -> bool {
        self.tiering.is_admitted && !self.replicas.view().image.catalogs().is_stopped
    }

    /// Takes an input of the remote machine.
    #[inline(never)]
    pub(super) fn step_tiering(&mut self, now: Now, input: TierInput, out: &mut ShardOutputs) {
        match input {
            TierInput::Admitted(is_admitted) => {
                self.tiering.is_admitted = is_admitted;
                self.evict_all(now, out);
            }
            TierInput::Space(space) => {
                (self.replicas.space, self.tiering.yield_ms) = (space, None);
                self.evict_all(now, out);
            }
            TierInput::Yield(yield_ms) => {
                self.tiering.yield_ms = Some(yield_ms);
                self.evict_all(now, out);
            }
            TierInput::TakeStock => self.take_stock(now, out),
            TierInput::Survey(leadership) => {
                let facts = self.facts(now, leadership, out).map(Box::new);
                let news = TierNews::Facts(leadership, facts);
                out.messages.push(Message::Tier(news));
            }
            TierInput::Ask(leadership, token, ask) => {
                self.answer_round(now.mono, leadership, token, &ask, out);
            }
            TierInput::Base(leadership, base) => self.base_found(now, leadership, base, out),
            TierInput::Read(number, mut outcomes) if returns::is_download(number) => {
                self.downloaded(now.mono, number, outcomes.pop().flatten(), out);
            }
            TierInput::Read(number, outcomes) if lookups::is_lookup(number) => {
                self.bucket_looked(now.mono, number, outcomes, out);
            }
            TierInput::Read(number, outcomes) => {
                let replicas = &self.replicas;
                if let Some(failure) = self.reads.bucket_read(replicas, number, outcomes, out) {
                    self.tiering.warn(now.mono, &failure, out);
                }
            }
            TierInput::Groups(leadership, after) => {
                let page = self.groups_page(leadership, after.as_deref());
                let news = TierNews::Groups(leadership, page);
                out.messages.push(Message::Tier(news));
            }
            TierInput::Woken(seats) => {
                for seat in seats {
                    if returns::is_download(seat.client) {
                        self.wake_download(now.mono, seat.client, out);
                    } else if lookups::is_lookup(seat.client) {
                        self.look_in_bucket(seat.client, out);
                    } else {
                        self.reads.wake_reader(seat, out);
                    }
                }
            }
        }
    }

    /// Does what is due. Each part arms the deadline anew.
    pub(super) fn tick_tiering(&mut self, now: Now, out: &mut ShardOutputs) {
        if self.tiering.due.take_if(|due| *due <= now.mono).is_none() {
            return;
        }
        if self.tiering.evict_at.is_some_and(|at| at <= now.mono) {
            self.evict_all(now, out);
        }
        self.schedule_eviction(now.mono);
        self.expire_bucket_lookups(now.mono, out);
        self.tick_returns(now.mono, out);
        self.pursue_schemas(now.mono, out);
        let waits = |it: &Tiered| it.taking.is_some() || it.start.is_open();
        let waiting = self.tiering.replicas.iter().filter(|(_, it)| waits(it));
        for partition in Vec::from_iter(waiting.map(|(partition, _)| *partition)) {
            self.ask_for_base(now.mono, partition, out);
            self.pursue_log_start(now.mono, partition, out);
        }
    }
}

fn no_bucket() -> Failure {
    Failure::Host(
        "this node has no bucket: set chronik.remote.url as on the other nodes".to_owned(),
    )
}

/// A log as the rules of `tier` see it, if it ended at `end`.
fn outline(log: &PartitionLog, end: Offset) -> Log<impl Fn(Offset) -> Option<LeaderEpoch>> {
    Log {
        local_start: log.local_start,
        end,
        epoch_of: |offset| log.epochs.of_offset(offset),
    }
}
