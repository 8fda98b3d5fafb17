//! What a seed draws: the disasters, the clusters, and their ordinary faults.

use std::fmt;

use chronik_model::Mono;
use chronik_model::tier::Source;
use clap::ValueEnum;

use super::stores::Url;
use crate::client::dice::MS;
use crate::plan::{FaultKind, Odds, Plan};
use crate::random::{Purpose, Seed};
use crate::run::mirror::case::{KINDS, MirrorCase, Terms};
use crate::run::mirror::desk::Site;
use crate::run::setup::pick;
use crate::run::{Setup, tiering};

/// What happens to the cluster that has the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Disaster {
    /// It loses all disks, and comes back from its bucket.
    Disks,
    /// It is gone, and its standby takes over.
    Site,
    /// Its bucket loses all objects.
    Bucket,
    /// Its bucket loses the catalogs.
    Catalogs,
    /// All topics are returned, and it gets another bucket.
    Move,
    /// The other cluster gets its bucket by mistake.
    Shared,
    /// Its bucket loses a few objects.
    Objects,
}

impl Disaster {
    /// The disasters take turns. The first three come twice as often.
    #[must_use]
    pub fn of_seed(seed: u64) -> Self {
        let all = Self::value_variants();
        all[usize::try_from(seed % 10).unwrap_or(0) % all.len()]
    }

    /// Of a hundred clusters, those that have a standby before this disaster.
    pub(super) const fn standby_percent(self) -> u64 {
        match self {
            Self::Site => 100,
            Self::Disks | Self::Bucket | Self::Objects => 60,
            Self::Catalogs | Self::Move | Self::Shared => 25,
        }
    }
}

impl fmt::Display for Disaster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// A run costs by its number of brokers, so most clusters are small.
pub(super) fn terms(seed: Seed, has_faults: bool) -> Terms {
    let brokers = match seed.stream(Purpose::Mirror, 0).below(100) {
        0..85 => [1, 1],
        85..93 => [3, 1],
        93..96 => [1, 3],
        96 => [3, 3],
        97..99 => [5, 1],
        _ => [4, 5],
    };
    Terms {
        brokers,
        is_kafka: false,
        shares_ids: false,
        rate_bytes: None,
        // To a producer each disaster is like a failover: it may be refused, and then takes a new id.
        ..Terms::draw(seed, MirrorCase::Failover, has_faults)
    }
}

/// The setup of a cluster with this number in its id.
pub(super) fn setup(terms: &Terms, site: Site, cluster: u8) -> Setup {
    let (mut setup, seed) = (terms.setup(site), terms.seed_of(site));
    let (mut rng, replicas) = (seed.stream(Purpose::Mirror, 1), setup.brokers.min(3));
    setup.cluster = cluster;
    setup.hardware = Some(crate::run::Hardware::roomy(
        pick(&mut rng, &[1, 1, 1, 2]),
        1,
    ));
    (setup.journal_files, setup.journal_file_bytes) = (3, 64 << 10);
    tiering::draw(seed, &mut setup, false);
    // With the default of an hour only full objects are uploaded, and those end inside transactions.
    let uploads = [(400, 3_600_000), (800, 3_600_000), (800, 0), (4_000, 500)];
    let (object_bytes, upload_ms) = pick(&mut rng, &uploads);
    if let Some(tiering) = &mut setup.tiering {
        (tiering.rounds.block_bytes, tiering.rounds.object_bytes) = (400, object_bytes);
        tiering.reads.range_bytes = object_bytes;
    }
    for name in [
        "offsets.topic",
        "transaction.state.log",
        "share.coordinator.state.topic",
    ] {
        setup.set(&format!("{name}.replication.factor"), replicas);
        setup.set(&format!("{name}.num.partitions"), 1);
    }
    for (name, value) in [
        ("default.replication.factor", u32::from(replicas)),
        (
            "share.coordinator.state.topic.min.isr",
            replicas.min(2).into(),
        ),
        ("replica.lag.time.max.ms", 2_000),
        ("log.cleaner.backoff.ms", 1_000),
        ("log.retention.check.interval.ms", 300),
        (
            "remote.log.manager.task.interval.ms",
            pick(&mut rng, &[200, 400]),
        ),
        ("chronik.remote.upload.ms", upload_ms),
        ("group.share.min.heartbeat.interval.ms", 100),
        ("group.share.heartbeat.interval.ms", 100),
        ("group.share.min.session.timeout.ms", 1_000),
        ("group.share.session.timeout.ms", 2_000),
        ("group.share.assignment.interval.ms", 0),
        ("group.share.min.record.lock.duration.ms", 1_000),
        ("group.share.record.lock.duration.ms", 1_000),
        ("group.share.delivery.count.limit", 10),
    ] {
        setup.set(name, value);
    }
    let urls = Vec::from_iter(Url::all().map(|it| it.to_string()));
    setup.set(Source::URLS_KEY, urls.join(","));
    setup
}

/// Up to two ordinary faults of a cluster, in the seconds that follow `from`.
pub(super) fn plan(seed: Seed, brokers: u16, from: Mono) -> Plan {
    let mut rng = seed.stream(Purpose::Faults, 0);
    let may = |kind: &FaultKind| brokers > 1 || !(kind.needs_cluster() || kind.spoils_disk());
    let odds = Odds {
        kinds: KINDS.into_iter().filter(may).collect(),
        count: rng.below(3),
        from,
        until: Mono(from.0 + pick(&mut rng, &[300, 1_500, 1_500]) * MS),
        brokers,
    };
    let mut plan = Plan::draw(&mut rng, &odds);
    for fault in &mut plan.faults {
        fault.lasts_ns = fault.lasts_ns.min(pick(&mut rng, &[400, 400, 2_500]) * MS);
        // The first ones are always deaths.
        if rng.below(2) == 0 {
            fault.kind = pick(&mut rng, &odds.kinds);
        }
    }
    plan
}
