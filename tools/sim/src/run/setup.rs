//! How one run is set up. What a seed does not vary can not be what a bug waits for.

use std::time::Duration;

use chronik_model::rng::Rng;
use chronik_model::{Level, Mono};
use chronik_node::{SnapshotPolicy, Threads};
use chronik_security::authorizer::AUTHORIZER_CLASSES;

use super::{Overload, QueueSetup, StagingSetup, TierSetup};
use crate::actor::{BrokerId, Listener};
use crate::plan::FaultKind;
use crate::random::{Purpose, Seed};

/// The world of one seed. Times are in nanoseconds of true time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setup {
    /// Brokers there are.
    pub brokers: u16,
    /// Which of two clusters this is, counted from 0. It is part of the names of hosts.
    pub site: u8,
    /// The number in the cluster id.
    pub cluster: u8,
    /// The machine of each; `None` to draw one for each start of a broker.
    pub hardware: Option<Hardware>,
    /// Requests of one connection that may wait for their replies.
    pub max_pipelined: usize,
    /// Files of the journal ring.
    pub journal_files: usize,
    /// Bytes of each.
    pub journal_file_bytes: u64,
    /// Bytes of the hot tail of a shard.
    pub tail_bytes: usize,
    /// A partition with this many bytes waiting is written back.
    pub write_back_bytes: u64,
    /// A partition with this many bytes on their way to the journal goes past it.
    pub bulk_bytes: u64,
    /// A larger batch goes past the journal.
    pub journaled_batch_bytes: usize,
    /// A larger batch leaves as it lies in its file.
    pub lent_batch_bytes: usize,
    /// Largest request in bytes.
    pub max_frame_bytes: u32,
    /// Bytes of segments of topics, for those who create them.
    pub segment_bytes: u64,
    /// Settings of the brokers, as `server.properties` has them.
    pub settings: Vec<(String, String)>,
    /// How long things take.
    pub pace: Pace,
    /// Operations that the clients together are to do.
    pub operations: u64,
    /// The time in which they do them, and in which faults happen.
    pub duration_ns: u64,
    /// Whether `unclean.recovery.timeout.ms` is so short that a crashed replica may lead without a second one.
    pub recovers_alone: bool,
    /// Whether the power of all brokers fails before the last reading.
    pub ends_dark: bool,
    /// `None` in a run without transactional clients.
    pub transactions: Option<TransactionSetup>,
    /// Whether it has logins, ACLs, quotas, forwarding and a restore.
    pub has_access: bool,
    /// Whether it has lasting faults.
    pub has_sickness: bool,
    /// The level of `chronik.version` at which the cluster forms.
    pub initial_level: Level,
    /// Set if that is not the newest: when the operator first asks for the raise.
    pub raise_at: Option<Mono>,
    /// Until the raise it counts producer ids from 0, as Kafka does.
    pub has_kafkas_producer_ids: bool,
    /// `None` in a run without a bucket.
    pub tiering: Option<TierSetup>,
    /// `None` in a run without share groups and streams groups.
    pub queues: Option<QueueSetup>,
    /// `None` in a run whose clients send no more than disks and links take.
    pub overload: Option<Overload>,
    /// `None` in a run without racks and staged topics.
    pub staging: Option<StagingSetup>,
    /// When the metadata is written down as a whole; `None` for what the settings say.
    pub snapshots: Option<SnapshotPolicy>,
    /// `None` if all brokers found the cluster together, and none is ever removed.
    pub joining: Option<Joining>,
}

/// What the machine of a broker allows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hardware {
    /// Its frontends and shards.
    pub threads: Threads,
    /// Its memory budget.
    pub memory_bytes: u64,
}

impl Hardware {
    /// The smallest default of `chronik.memory.bytes`, which simulated clients do not fill.
    const ROOMY_BYTES: u64 = 96 << 20;

    /// So many shards and frontends, with memory to spare.
    #[must_use]
    pub const fn roomy(shards: u16, frontends: u16) -> Self {
        Self {
            threads: Threads { frontends, shards },
            memory_bytes: Self::ROOMY_BYTES,
        }
    }

    /// The small budgets are to the batches of simulated clients what a real budget is to real ones, or less.
    pub(crate) fn draw(rng: &mut Rng, is_in_cluster: bool) -> Self {
        let mut threads = Threads::of(pick(rng, &[1, 2, 3, 8, 32]), is_in_cluster);
        // No machine may depend on how few shards a server starts.
        threads.shards += pick(rng, &[0, 0, 1, 2]);
        Self {
            threads,
            memory_bytes: pick(rng, &[32 << 10, 128 << 10, 1 << 20, Self::ROOMY_BYTES]),
        }
    }
}

/// How a broker finds a cluster whose members come and go. Two such brokers share a rack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Joining {
    /// Its configuration lists so many brokers, from the first on.
    pub listed: u16,
    /// `formation.timeout.ms`; `None` waits for the whole list.
    pub timeout: Option<Duration>,
}

/// What a run with transactional clients draws beside the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionSetup {
    /// The epoch that a new transactional id gets.
    pub first_epoch: i16,
}

/// How long things take, in ns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pace {
    /// A message between two machines of a broker, at most.
    pub message_ns: u64,
    /// The class of messages that is slow in this run, if one is.
    pub slow_class: Option<u8>,
    /// One way through the network, at least.
    pub network_ns: u64,
    /// What the network may add.
    pub jitter_ns: u64,
    /// Of a hundred writes to the network, those that arrive in pieces.
    pub cut_percent: u64,
    /// A write of the journal, at most.
    pub journal_ns: u64,
    /// An operation on a segment, at most.
    pub disk_ns: u64,
    /// What a checkpoint takes beyond that. The journal is not trimmed meanwhile.
    pub checkpoint_ns: u64,
    /// `None` if the time of a write does not depend on its size.
    pub throughput: Option<Throughput>,
    /// Rate of the broker's monotonic clock against true time.
    pub skew_ppm: i64,
}

/// What disks and links do in a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Throughput {
    /// One simulated byte counts as so many here, so that a run need not move gigabytes. A power of two.
    pub scale: u64,
    /// Of each disk.
    pub disk_bytes_per_s: u64,
    /// The broker whose disk does twice that.
    pub faster: Option<BrokerId>,
    /// What it takes of a disk's time to create or sync a file.
    pub file_ns: u64,
    /// Of each connection, in each direction; `None` for no limit.
    pub link_bytes_per_s: Option<u64>,
}

impl Throughput {
    /// The time that a connection needs for one simulated byte.
    pub(crate) fn link_byte_ns(self) -> u64 {
        (self.link_bytes_per_s).map_or(0, |it| self.scale * 1_000_000_000 / it)
    }
}

impl Setup {
    /// Draws a setup for about so many client operations.
    #[must_use]
    pub fn draw(seed: Seed, operations: u64) -> Self {
        let mut rng = seed.stream(Purpose::Setup, 0);
        let file_kib = pick(&mut rng, &[64, 64, 128, 256, 1024]);
        Self {
            brokers: 1,
            site: 0,
            cluster: 0,
            hardware: None,
            max_pipelined: pick(&mut rng, &[1, 2, 5, 16, 256]),
            journal_files: pick(&mut rng, &[3, 4, 4, 6, 8]),
            journal_file_bytes: file_kib << 10,
            tail_bytes: pick(&mut rng, &[2 << 10, 16 << 10, 64 << 10, 1 << 20]),
            write_back_bytes: pick(&mut rng, &[1, 1 << 10, 8 << 10, 64 << 10]),
            max_frame_bytes: 4 << 20,
            segment_bytes: pick(&mut rng, &[1 << 10, 4 << 10, 16 << 10, 1 << 20]),
            settings: settings(&mut rng),
            pace: Pace::draw(&mut rng),
            operations,
            recovers_alone: false,
            ends_dark: true,
            transactions: None,
            has_access: false,
            has_sickness: false,
            initial_level: Level::NEWEST,
            raise_at: None,
            has_kafkas_producer_ids: false,
            tiering: None,
            queues: None,
            overload: None,
            staging: None,
            snapshots: None,
            joining: None,
            duration_ns: pick(&mut rng, &[30, 40, 50]) * 1_000_000_000,
            bulk_bytes: pick(&mut rng, &[1, 2 << 10, 16 << 10, 1 << 20]),
            journaled_batch_bytes: pick(&mut rng, &[200, 2 << 10, 32 << 10]),
            lent_batch_bytes: pick(&mut rng, &[200, 2 << 10, 1 << 20]),
        }
    }
}

impl Setup {
    /// Makes a cluster of it, in which every partition has up to three replicas.
    pub(super) fn join(&mut self, seed: Seed, brokers: u16) {
        let mut rng = seed.stream(Purpose::Setup, 1);
        self.brokers = brokers;
        self.duration_ns = pick(&mut rng, &[6, 7, 10]) * 1_000_000_000;
        // Brokers send each other many small messages, and every piece is an event.
        self.pace.cut_percent /= 6;
        self.journal_file_bytes = self.journal_file_bytes.min(128 << 10);
        self.ends_dark = rng.below(3) == 0;
        self.recovers_alone = rng.below(3) == 0;
        let replicas = u32::from(brokers.min(MOST_REPLICAS));
        let recovery_ms = if self.recovers_alone { 500 } else { 300_000 };
        let settings = [
            ("default.replication.factor", replicas),
            ("offsets.topic.replication.factor", replicas),
            ("min.insync.replicas", 2),
            (
                "replica.lag.time.max.ms",
                pick(&mut rng, &[1_000, 1_000, 2_000, 30_000]),
            ),
            ("unclean.recovery.timeout.ms", recovery_ms),
            (
                "leader.imbalance.check.interval.seconds",
                pick(&mut rng, &[1, 1, 1, 3]),
            ),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_string()));
        self.settings.extend(settings);
    }

    /// Adds transactional clients.
    pub(super) fn transact(&mut self, seed: Seed) {
        let mut rng = seed.stream(Purpose::Setup, 4);
        let first_epoch = pick(&mut rng, &[0, 32_750, 32_760, 32_763, 32_765, 32_766]);
        self.transactions = Some(TransactionSetup { first_epoch });
        if self.brokers > 1 {
            // Topics are made one after the other. A follower's Fetch for each would wait behind the long poll before it.
            self.max_pipelined = self.max_pipelined.max(2);
        }
        let replicas = u32::from(self.brokers.min(MOST_REPLICAS));
        let settings = [
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", replicas.min(2)),
            (
                "transaction.state.log.num.partitions",
                pick(&mut rng, &[1, 2, 3]),
            ),
            (
                "transaction.state.log.segment.bytes",
                pick(&mut rng, &[2_048, 2_048, 104_857_600]),
            ),
            (
                "transactional.id.expiration.ms",
                pick(&mut rng, &[1_000, WEEK_MS, WEEK_MS, WEEK_MS]),
            ),
            (
                "transaction.remove.expired.transaction.cleanup.interval.ms",
                1_000,
            ),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_string()));
        self.settings.extend(settings);
    }

    /// Adds an authorizer, and listeners that forward or ask for a login.
    pub(super) fn guard(&mut self) {
        self.has_access = true;
        if self.brokers > 1 {
            // As with transactions: the restored topic is made beside the others.
            self.max_pipelined = self.max_pipelined.max(2);
        }
        let forwarding = Listener::ALL.into_iter().filter(|it| it.forwards());
        let forwarding: Vec<_> = forwarding.map(Listener::name).collect();
        let settings = [
            ("authorizer.class.name", AUTHORIZER_CLASSES[0]),
            ("super.users", "User:ANONYMOUS"),
            ("chronik.forwarding.listeners", &forwarding.join(",")),
            ("quota.window.num", "2"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.settings.extend(settings);
    }

    /// Makes room for lasting faults. Some clusters of three get two replicas; larger ones move partitions to three.
    pub(super) fn sicken(&mut self, seed: Seed) {
        self.has_sickness = true;
        self.duration_ns += 4_000_000_000;
        if self.brokers == 3 && seed.stream(Purpose::Sickness, 1).below(5) == 0 {
            for (name, value) in &mut self.settings {
                if name.ends_with("replication.factor") {
                    "2".clone_into(value);
                }
            }
        }
    }

    /// Makes the journal small and quick, and its trims slow, so that it gets full under commits of event loops.
    pub(super) fn delay_trims(&mut self) {
        (self.journal_files, self.journal_file_bytes) = (3, 64 << 10);
        (self.pace.journal_ns, self.pace.checkpoint_ns) = (100_000, 500_000_000);
    }

    /// What tiered topics are made with; nothing without a bucket.
    pub(crate) fn tier_configs(&self) -> &[(&'static str, String)] {
        self.tiering.as_ref().map_or(&[], |it| &it.configs)
    }

    /// Adds a setting of all brokers.
    pub(super) fn set(&mut self, name: &str, value: impl std::fmt::Display) {
        self.settings.push((name.to_owned(), value.to_string()));
    }

    /// The cluster forms at the oldest level, and stays there until the operator asks for the raise.
    pub(super) fn begin_at_oldest(&mut self) {
        let level = Level::OLDEST;
        self.set("chronik.version.initial", level);
        (self.initial_level, self.raise_at) = (level, Some(Mono::MAX));
    }

    /// Whether the promises hold under this fault. A replica that leads without a second one trusts its own disk.
    pub(super) const fn survives(&self, kind: FaultKind) -> bool {
        if self.brokers == 1 {
            // A transaction is not atomic if the only disk loses a part of it. A damaged batch stops uploads and share
            // groups, and the catalog of a cluster that is gone stops uploads. An overload needs a group coordinator.
            let loses_records = matches!(kind, FaultKind::Wipe | FaultKind::Rot);
            let needs_all = self.transactions.is_some()
                || self.tiering.is_some()
                || self.queues.is_some()
                || self.overload.is_some();
            return !(kind.needs_cluster() || (loses_records && needs_all));
        }
        !(self.recovers_alone && matches!(kind, FaultKind::Rollback | FaultKind::Rot))
    }
}

impl Pace {
    fn draw(rng: &mut Rng) -> Self {
        let slow = rng.below(16);
        Self {
            message_ns: pick(rng, &[2_000, 20_000, 200_000]),
            slow_class: u8::try_from(slow).ok().filter(|class| *class < 8),
            network_ns: pick(rng, &[20_000, 100_000, 1_000_000]),
            jitter_ns: pick(rng, &[10_000, 300_000, 5_000_000]),
            cut_percent: pick(rng, &[0, 3, 30]),
            journal_ns: pick(rng, &[100_000, 1_000_000, 10_000_000]),
            disk_ns: pick(rng, &[100_000, 1_000_000, 20_000_000]),
            checkpoint_ns: 0,
            throughput: None,
            skew_ppm: pick(rng, &[-400, 0, 0, 30, 400]),
        }
    }
}

fn settings(rng: &mut Rng) -> Vec<(String, String)> {
    let drawn = [
        (
            "group.initial.rebalance.delay.ms",
            pick(rng, &[0, 0, 50, 300]),
        ),
        ("offsets.topic.num.partitions", pick(rng, &[1, 2, 5])),
        ("log.retention.check.interval.ms", pick(rng, &[500, 5_000])),
        ("log.cleaner.backoff.ms", pick(rng, &[100, 2_000])),
        (
            "metadata.log.max.record.bytes.between.snapshots",
            pick(rng, &[400, 4_000, 20_971_520]),
        ),
        (
            "offsets.topic.segment.bytes",
            pick(rng, &[2_048, 65_536, 104_857_600]),
        ),
        (
            "max.incremental.fetch.session.cache.slots",
            pick(rng, &[1, 4, 1_000]),
        ),
        ("group.min.session.timeout.ms", 500),
        ("group.consumer.min.session.timeout.ms", 1_000),
        ("group.consumer.session.timeout.ms", 3_000),
        ("group.consumer.min.heartbeat.interval.ms", 100),
        ("group.consumer.heartbeat.interval.ms", 300),
    ];
    drawn
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_string()))
        .collect()
}

const MOST_REPLICAS: u16 = 3;
const WEEK_MS: u32 = 604_800_000;

/// One of several values, the same one being likelier where it is named twice.
pub(super) fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    let drawn = usize::try_from(rng.below(values.len() as u64)).unwrap_or(0);
    values[drawn]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_drawn_setting_exists_and_is_valid() {
        use chronik_model::config::{broker_key, validate};
        for seed in 0..50 {
            let mut cluster = Setup::draw(Seed(seed), 1);
            cluster.join(Seed(seed), 3);
            cluster.transact(Seed(seed));
            cluster.guard();
            crate::run::queues::draw(Seed(seed), &mut cluster);
            crate::run::staging::draw(Seed(seed), &mut cluster, true);
            let settings = Setup::draw(Seed(seed), 1).settings;
            for (name, value) in settings.into_iter().chain(cluster.settings) {
                let key = broker_key(&name).unwrap_or_else(|| panic!("{name}"));
                assert_eq!(validate(key, &value), Ok(()), "{name}={value}");
            }
        }
    }
}
