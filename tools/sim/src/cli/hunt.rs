//! `mutant`: the deliberate bugs of this build, and which seed finds one.

use std::ops::{Range, RangeInclusive};

use chronik_model::mutant::{self, Mutant};
use chronik_sim::launch::Launch;
use chronik_sim::random::Seed;
use chronik_sim::run::{Disaster, MirrorCase, Options, Report, Share, disaster, mirror, registry};
use clap::Args;

use super::{Outcome, parse_range};

#[derive(Debug, Args)]
pub(super) struct HuntArgs {
    /// Its name, or `none`
    #[arg(required_unless_present = "list", requires = "seeds")]
    name: Option<String>,
    /// Seeds to try, in order
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<Range<u64>>,
    /// Lists all, with what is broken
    #[arg(long, conflicts_with = "name")]
    list: bool,
}

/// Plays a seed.
type World = Box<dyn Fn(u64) -> Report>;

/// The mutants from this one on need a cluster.
const FIRST_OF_CLUSTERS: Mutant = Mutant::PositionBeforeSync;
/// Wherever these stand in the list, they need transactional clients, and some of them a cluster.
const OF_TRANSACTIONS: &[Mutant] = &[
    Mutant::AbortedBatchRepeated,
    Mutant::OldEpochDeduplicated,
    Mutant::OpenTransactionsNotInCheckpoint,
    Mutant::TruncationKeepsProducers,
    Mutant::StableBeforeMarkerCommitted,
    Mutant::StableEarlyIfCompacted,
    Mutant::StableEarlyAfterDeletion,
    Mutant::ZombieCommitsOffsets,
    Mutant::InputRepeated,
    Mutant::AbortedOfAnotherView,
    Mutant::MarkerCompactedEarly,
    Mutant::LateEndTxnAccepted,
    Mutant::PreparedNotResumed,
    Mutant::PreparedCommitAborted,
    Mutant::MarkersBeforeCommit,
    Mutant::EpochOverflows,
    Mutant::MarkerAnsweredBeforeOffsets,
    Mutant::ProduceNotVerified,
    Mutant::VerificationOutlivesMarker,
    Mutant::LateMarkerAccepted,
];

/// Wherever these stand in the list, they need an overload.
const OF_OVERLOADS: &[Mutant] = &[
    Mutant::QueueHasNoTime,
    Mutant::SegmentsPileUp,
    Mutant::NothingPassesWindow,
    Mutant::LoadTakenForSlowness,
];

/// The mutants from this one on need logins, ACLs, quotas, forwarding or a restore, and some of them a cluster.
const FIRST_OF_ACCESS: Mutant = Mutant::ServedAfterFailedLogin;

/// Among those, these need staged topics.
const OF_STAGING: RangeInclusive<Mutant> = Mutant::HeldRequestOvertaken..=Mutant::LeftObjectsStay;

/// Among those, these need two clusters.
const OF_MIRRORS: Range<Mutant> = Mutant::RefusalOrphans..Mutant::RestoreAnsweredEarly;

/// These need a bucket.
const OF_TIERS: Range<Mutant> = Mutant::UploadsUnstable..FIRST_OF_REGISTRY;

/// The mutants from this one on need the schema registry.
const FIRST_OF_REGISTRY: Mutant = Mutant::SchemaAppendedAnywhere;

/// The mutants from this one on need share groups or streams groups instead.
const FIRST_OF_QUEUES: Mutant = Mutant::StandbyBesideActive;

/// Mutants of mirrors with the case that finds them. For the others the cases take turns.
const CASES: &[(Mutant, MirrorCase)] = &[
    (Mutant::RefusalOrphans, MirrorCase::Refused),
    (Mutant::NewTopicFollowed, MirrorCase::Recreated),
    (Mutant::FenceIsCopied, MirrorCase::Abort),
    (Mutant::PromotedUnfenced, MirrorCase::Promote),
    (Mutant::PromotedInTransaction, MirrorCase::Promote),
    (Mutant::PromotedBehind, MirrorCase::Promote),
    (Mutant::LateRecordsIgnored, MirrorCase::Late),
    (Mutant::ReverseCutsByEpochs, MirrorCase::Failback),
    (Mutant::GapNotedLate, MirrorCase::WriteBack),
    (Mutant::MirrorTrustsAnyCluster, MirrorCase::Refused),
    (Mutant::MirrorCutsWithoutQuarantine, MirrorCase::Unclean),
    (Mutant::MirrorSkipsPastStart, MirrorCase::Outrun),
    (Mutant::OffsetsAheadOfRecords, MirrorCase::Failover),
    (Mutant::BusyGroupOpened, MirrorCase::Promote),
];

/// Wherever these stand in the list, they need a disaster.
const DISASTERS: &[(Mutant, Disaster)] = &[
    (Mutant::LossTakenForDeletion, Disaster::Bucket),
    (Mutant::LostCatalogStopsForEver, Disaster::Catalogs),
    (Mutant::RecoverTakesForeignBucket, Disaster::Shared),
    (Mutant::RecordsPublishedBeforeSchemas, Disaster::Disks),
    (Mutant::SchemaIdsWithoutGap, Disaster::Disks),
    (Mutant::RecoveryWritesNoMarkers, Disaster::Disks),
];

/// The last line says what became of it; `xtask mutants` reads that.
pub(super) fn run(args: &HuntArgs) -> Outcome {
    if args.list {
        for (_, name, broken) in Mutant::ALL {
            println!("{name}\t{broken}");
        }
        return Ok(true);
    }
    let name = args.name.as_deref().unwrap_or("none");
    let chosen = match name {
        "none" => None,
        name => Some(name.parse::<Mutant>()?),
    };
    let worlds = worlds(chosen);
    let seeds = args.seeds.clone().unwrap_or(0..1);
    let count = seeds.end - seeds.start;
    let mut reached = 0;
    for (seed, play) in seeds.flat_map(|seed| worlds.iter().map(move |it| (seed, it))) {
        mutant::set(chosen);
        let report = play(seed);
        reached += mutant::reached();
        if let Some(violation) = report.violation {
            println!("{violation}");
            println!("killed\t{seed}\t{}\t{}", violation.rule, mutant::reached());
            return Ok(true);
        }
    }
    println!("survived\t{count}\t{reached}");
    Ok(true)
}

/// The runs that may find a mutant; without one, all.
fn worlds(chosen: Option<Mutant>) -> Vec<World> {
    if let Some(&(_, case)) = DISASTERS.iter().find(|it| Some(it.0) == chosen) {
        return vec![Box::new(move |seed| disaster(Seed(seed), case, true, None))];
    }
    let launch =
        |options: Options| Box::new(move |seed| Launch::draw(seed, &options).run()) as World;
    if chosen.is_some_and(|it| OF_OVERLOADS.contains(&it)) {
        return [1..=1, 3..=3].map(overloaded).map(launch).into();
    }
    if chosen.is_some_and(|it| OF_STAGING.contains(&it)) {
        return vec![launch(Options {
            staging: Share::Always,
            ..Options::of_brokers(3..=5)
        })];
    }
    let has_mirrors = chosen.is_none_or(|it| OF_MIRRORS.contains(&it));
    let has_registry = chosen.is_none_or(|it| (FIRST_OF_REGISTRY..FIRST_OF_QUEUES).contains(&it));
    let mut worlds: Vec<World> = Vec::new();
    if has_registry {
        worlds.push(Box::new(|seed| registry(Seed(seed), true, None)));
    }
    if has_mirrors {
        let case = CASES.iter().find(|it| Some(it.0) == chosen).map(|it| it.1);
        worlds.push(Box::new(move |seed| {
            mirror(
                Seed(seed),
                case.unwrap_or_else(|| MirrorCase::of_seed(seed)),
                true,
                None,
            )
        }));
    }
    let has_bucket = chosen.is_none_or(|it| OF_TIERS.contains(&it));
    if has_bucket {
        worlds.extend([1..=1, 3..=3].map(tiered).map(launch));
    }
    if chosen.is_none() || !(has_mirrors || has_registry || has_bucket) {
        worlds.extend(options(chosen).into_iter().map(launch));
    }
    if chosen.is_none() {
        worlds.push(Box::new(|seed| {
            disaster(Seed(seed), Disaster::of_seed(seed), true, None)
        }));
    }
    worlds
}

/// Runs with little but an overload.
fn overloaded(brokers: RangeInclusive<u16>) -> Options {
    Options {
        overload: Share::Always,
        staging: Share::Never,
        kinds: Vec::new(),
        operations: 50,
        transactions: Share::Never,
        access: Share::Never,
        upgrade: Share::Never,
        queues: Share::Never,
        ..Options::of_brokers(brokers)
    }
}

/// Short runs with a bucket.
fn tiered(brokers: RangeInclusive<u16>) -> Options {
    Options {
        tiering: Share::Always,
        access: Share::Never,
        queues: Share::Never,
        overload: Share::Never,
        staging: Share::Never,
        operations: 250,
        ..Options::of_brokers(brokers)
    }
}

/// Runs with share groups and streams groups from their beginning on.
fn with_queues(brokers: RangeInclusive<u16>) -> Options {
    Options {
        queues: Share::Always,
        overload: Share::Never,
        staging: Share::Never,
        access: Share::Never,
        upgrade: Share::Never,
        ..Options::of_brokers(brokers)
    }
}

/// The runs of one cluster that may find a mutant.
fn options(chosen: Option<Mutant>) -> Vec<Options> {
    if chosen.is_some_and(|it| it >= FIRST_OF_QUEUES) {
        return [1..=1, 3..=3].map(with_queues).into();
    }
    let transactions = match chosen {
        None => Share::Sometimes,
        Some(mutant) if OF_TRANSACTIONS.contains(&mutant) => Share::Always,
        Some(_) => Share::Never,
    };
    let access = match chosen {
        None => Share::Sometimes,
        Some(mutant) if mutant >= FIRST_OF_ACCESS => Share::Always,
        Some(_) => Share::Never,
    };
    let upgrade = match chosen {
        None => Share::Sometimes,
        Some(Mutant::LevelUsedBeforeMark | Mutant::SnapshotForgetsLevel) => Share::Always,
        Some(_) => Share::Never,
    };
    let [single, cluster] = [1..=1, 3..=5].map(|brokers| Options {
        transactions,
        access,
        sickness: chosen.map_or(Share::Sometimes, |_| Share::Never),
        queues: chosen.map_or(Share::Sometimes, |_| Share::Never),
        overload: chosen.map_or(Share::Sometimes, |_| Share::Never),
        staging: chosen.map_or(Share::Sometimes, |_| Share::Never),
        upgrade,
        ..Options::of_brokers(brokers)
    });
    match chosen {
        _ if transactions != Share::Never || access != Share::Never => vec![single, cluster],
        Some(mutant) if mutant < FIRST_OF_CLUSTERS => vec![single],
        Some(_) | None => vec![cluster],
    }
}
