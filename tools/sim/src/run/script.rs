//! What decides a run: its seed, its setup and its plan.

use std::ops::RangeInclusive;

use crate::plan::{FaultKind, Odds, Plan};
use crate::random::{Purpose, Seed};
use crate::sickness;
use chronik_model::Mono;
use chronik_model::rng::Rng;

use super::Setup;

/// How scripts are drawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Kinds of faults that may happen. A seed takes only some of them.
    pub kinds: Vec<FaultKind>,
    /// Operations that the clients together are to do.
    pub operations: u64,
    /// Most faults of a run.
    pub most_faults: u64,
    /// Brokers there are. The seed draws a number of this range.
    pub brokers: RangeInclusive<u16>,
    /// Which seeds have transactional clients.
    pub transactions: Share,
    /// Which seeds have logins, ACLs, quotas, forwarding and a restore.
    pub access: Share,
    /// Which seeds of clusters have lasting faults, if `kinds` has any.
    pub sickness: Share,
    /// Which seeds begin below the newest level of `chronik.version`, and are raised.
    pub upgrade: Share,
    /// Which seeds have a bucket and tiered topics. They begin at the newest level.
    pub tiering: Share,
    /// Which seeds have share groups and streams groups.
    pub queues: Share,
    /// Which seeds have disks and links with a throughput, and clients that send more.
    pub overload: Share,
    /// Which seeds of clusters have racks and staged topics. They begin at the newest level.
    pub staging: Share,
}

/// Which seeds have something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Share {
    /// No seed.
    Never,
    /// One seed in three; with queues, an overload or staging, one in eight. The others run as with `never`.
    Sometimes,
    /// Every seed.
    Always,
}

impl Share {
    fn has(self, rng: Rng) -> bool {
        self.has_one_in(3, rng)
    }

    fn has_one_in(self, seeds: u64, mut rng: Rng) -> bool {
        match self {
            Self::Never => false,
            Self::Sometimes => rng.below(seeds) == 0,
            Self::Always => true,
        }
    }
}

impl Options {
    /// The defaults for so many brokers. Runs of clusters are short, and their faults dense.
    #[must_use]
    pub fn of_brokers(brokers: RangeInclusive<u16>) -> Self {
        if *brokers.end() == 1 {
            return Self::default();
        }
        Self {
            operations: 250,
            most_faults: 10,
            brokers,
            ..Self::default()
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            kinds: FaultKind::ALL.iter().map(|(kind, _)| *kind).collect(),
            operations: 2_000,
            most_faults: 24,
            brokers: 1..=1,
            transactions: Share::Sometimes,
            access: Share::Sometimes,
            sickness: Share::Sometimes,
            upgrade: Share::Sometimes,
            tiering: Share::Never,
            queues: Share::Sometimes,
            overload: Share::Sometimes,
            staging: Share::Sometimes,
        }
    }
}

/// The seed, the setup and the plan of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// Decides all that is left to chance.
    pub seed: Seed,
    /// The world.
    pub setup: Setup,
    /// What goes wrong in it.
    pub plan: Plan,
}

impl Script {
    /// The script of a seed.
    #[must_use]
    pub fn draw(seed: Seed, options: &Options) -> Self {
        let mut setup = draw_setup(seed, options);
        let brokers = setup.brokers;
        let kinds = options.kinds.iter().copied();
        let (lasting, kinds): (Vec<_>, Vec<_>) = kinds.partition(|kind| kind.is_lasting());
        let mut rng = seed.stream(Purpose::Faults, 0);
        let kinds = kinds.into_iter();
        let kinds = kinds.filter(|kind| setup.survives(*kind));
        let mut kinds: Vec<_> = kinds
            .filter(|kind| is_in(&mut rng, *kind, brokers))
            .collect();
        // Cuts make logs diverge, so they are drawn three times as often as other faults.
        if kinds.contains(&FaultKind::Cut) {
            kinds.extend([FaultKind::Cut; 2]);
        }
        // Rollbacks are drawn twice as often: many wait in vain for a cluster that is whole.
        if kinds.contains(&FaultKind::Rollback) {
            kinds.push(FaultKind::Rollback);
        }
        let odds = Odds {
            count: if kinds.is_empty() {
                0
            } else {
                4 + rng.below(options.most_faults.saturating_sub(3))
            },
            kinds,
            from: Mono(if brokers > 1 { FORMATION_NS } else { 0 }),
            until: Mono(setup.duration_ns),
            brokers: setup.brokers,
        };
        let mut plan = Plan::draw(&mut rng, &odds);
        super::tiering::aim(seed, &options.kinds, &odds, &setup, &mut plan);
        if setup.has_sickness {
            let mut rng = seed.stream(Purpose::Sickness, 2);
            let (kinds, count) = (lasting, 1 + rng.below(2));
            let odds = Odds {
                kinds,
                count,
                ..odds
            };
            plan.faults.extend(sickness::draw(&mut rng, &odds));
            plan.faults.sort_by_key(|fault| (fault.at, fault.seed));
        }
        let has_bucket = setup.tiering.is_some() || setup.staging.is_some();
        let may_upgrade = !has_bucket || options.upgrade == Share::Always;
        if may_upgrade && options.upgrade.has(seed.stream(Purpose::Upgrade, 0)) {
            super::upgrade::draw(seed, &odds, &mut setup, &mut plan);
        }
        if chronik_model::mutant!(InputRepeated) {
            // Its transformers begin late.
            setup.duration_ns += 6_000_000_000;
        }
        Self { seed, setup, plan }
    }
}

/// By this time most clusters have a controller and topics.
const FORMATION_NS: u64 = 1_600_000_000;

/// The setup of a seed, with the features that it has.
fn draw_setup(seed: Seed, options: &Options) -> Setup {
    let mut setup = Setup::draw(seed, options.operations);
    let brokers = draw_brokers(seed, &options.brokers);
    // Their members are always busy, so few seeds have queues, and those of one broker are shorter.
    let has_queues = (options.queues).has_one_in(8, seed.stream(Purpose::Queues, 0));
    if brokers > 1 {
        setup.join(seed, brokers);
    } else if has_queues {
        setup.duration_ns /= 3;
    }
    if options.transactions.has(seed.stream(Purpose::Setup, 3)) {
        setup.transact(seed);
    }
    if options.access.has(seed.stream(Purpose::Access, 0)) {
        setup.guard();
    }
    let may_sicken = brokers > 1 && options.kinds.iter().any(|kind| kind.is_lasting());
    if may_sicken && options.sickness.has(seed.stream(Purpose::Sickness, 0)) {
        setup.sicken(seed);
    }
    if options.tiering.has(seed.stream(Purpose::Tiering, 0)) {
        super::tiering::draw(seed, &mut setup, !options.kinds.is_empty());
    }
    if has_queues {
        super::queues::draw(seed, &mut setup);
    }
    if (options.overload).has_one_in(8, seed.stream(Purpose::Overload, 0)) {
        super::overload::draw(seed, &mut setup);
    } else if brokers == 1 && seed.stream(Purpose::Setup, 6).below(12) == 0 {
        // A cluster would demote a node whose journal stands still, and the checker would know of no fault.
        setup.delay_trims();
    }
    if brokers > 1 && (options.staging).has_one_in(8, seed.stream(Purpose::Staging, 0)) {
        super::staging::draw(seed, &mut setup, !options.kinds.is_empty());
    }
    setup
}

/// The smaller of two draws: small clusters are cheaper, and every fault there hits every partition.
fn draw_brokers(seed: Seed, range: &RangeInclusive<u16>) -> u16 {
    let mut rng = seed.stream(Purpose::Setup, 2);
    let choices = range.len() as u64;
    let drawn = rng.below(choices).min(rng.below(choices));
    range.start() + u16::try_from(drawn).unwrap_or(0)
}

/// Whether a seed that may take a kind of fault does. Kinds that hide others, as they are excuses for
/// almost everything, are rare.
fn is_in(rng: &mut Rng, kind: FaultKind, brokers: u16) -> bool {
    let percent = match kind {
        FaultKind::Crash | FaultKind::Power => 100,
        FaultKind::Cut => 80,
        FaultKind::Wipe if brokers > 1 => 40,
        FaultKind::Wipe => 3,
        // Few seeds of a cluster seal a segment early, and few damaged ones are read while their broker leads.
        FaultKind::Rot if brokers > 1 => 60,
        FaultKind::Rot => 15,
        FaultKind::Checkpoint | FaultKind::Misdirect | FaultKind::Hang | FaultKind::WrongClock => {
            25
        }
        FaultKind::Torn
        | FaultKind::Fsync
        | FaultKind::Journal
        | FaultKind::Io
        | FaultKind::Full
        | FaultKind::Slow
        | FaultKind::Reset
        | FaultKind::Clog
        | FaultKind::HalfOpen
        | FaultKind::Pause
        | FaultKind::Clock
        | FaultKind::Stall
        | FaultKind::Blackout
        | FaultKind::Rollback
        | FaultKind::Restart => 50,
        // They are drawn apart.
        FaultKind::SlowDisk
        | FaultKind::SlowLink
        | FaultKind::Stutter
        | FaultKind::FullDisk
        | FaultKind::Silence
        | FaultKind::ClosedPort
        | FaultKind::FlappingDisk => 0,
    };
    rng.below(100) < percent
}
