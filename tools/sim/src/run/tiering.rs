//! Runs whose topics are tiered: tiny objects, quick rounds, and a bucket with faults of its own.
//!
//! Records mostly leave the disks within half a second, so most reads go to the bucket. An unclean
//! election or a power cut may not take what a committed head has. Switching tiering off may take
//! only what no replica in sync has on its disk. `recover`, `attach` and tombstones are left to the
//! disasters.

use std::time::Duration;

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_tier::memory_bucket::Faults;
use chronik_tier::{RetryPolicy, reads, round};

use super::Setup;
use super::setup::pick;
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};
use crate::history::TxnTopic;
use crate::host::harms_both_checkpoints;
use crate::plan::{Fault, FaultKind, Odds, Plan};
use crate::random::{Purpose, Seed};
use crate::world::World;

/// Without faults everything is uploaded, and all garbage is gone, within this time and that of the sweeps.
const SETTLE_NS: u64 = 60_000_000_000;
/// A sweep takes one object at a time. What it finds above the floor goes with a second sweep.
const SWEEPS_OF_OBJECT_NS: u64 = 50_000_000;
const LOOK_EVERY_NS: u64 = 500_000_000;
/// The clients of a single broker have at most this time for each operation, so that a run with few of them is dense.
const OPERATION_NS: u64 = 25_000_000;
const RETRY_POLICY: RetryPolicy = RetryPolicy {
    timeout: Duration::from_millis(1_500),
    tries: 4,
    pause: Duration::from_millis(20),
};

/// What a run with a bucket draws beside the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierSetup {
    /// What tiered topics are made with.
    pub configs: Vec<(&'static str, String)>,
    /// The sizes of objects, and of a round's work.
    pub rounds: round::Limits,
    /// The bounds of reads, and the patience of all requests.
    pub reads: reads::Limits,
    /// The bucket without faults.
    pub calm: Faults,
    /// What the bucket does from each time on, and the broker that it refuses.
    pub weather: Vec<(Mono, Faults, Option<BrokerId>)>,
    /// When a copy of the cluster writes a catalog, and by how many numbers it is ahead then.
    pub copy: Option<(Mono, u64)>,
    /// The broker whose disk is short until the faults end.
    pub short_disk: Option<BrokerId>,
    /// Whether a topic has two replicas and unclean elections.
    pub has_unclean_topic: bool,
    /// What the operator asks for which topic, and when.
    pub switches: Vec<(Mono, &'static str, Switch)>,
}

/// A change of a topic's tiering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Switch {
    /// `remote.storage.enable=true`.
    On,
    /// `remote.storage.enable=false`, which keeps what the disks have.
    Off,
    /// `remote return`.
    Return,
    /// `remote return --cancel`.
    Cancel,
}

/// Gives the brokers a bucket.
pub(super) fn draw(seed: Seed, setup: &mut Setup, has_faults: bool) {
    let mut rng = seed.stream(Purpose::Tiering, 1);
    if setup.brokers == 1 {
        setup.duration_ns = (setup.duration_ns).min(setup.operations.max(200) * OPERATION_NS);
    }
    setup.set("remote.log.storage.system.enable", true);
    setup.set(
        "remote.log.manager.task.interval.ms",
        pick(&mut rng, &[100, 300, 1_000]),
    );
    setup.set("chronik.remote.upload.ms", pick(&mut rng, &[0, 500, 3_000]));
    setup.set("follower.fetch.last.tiered.offset.enable", rng.below(3) > 0);
    setup.set(
        "log.segment.delete.delay.ms",
        pick(&mut rng, &[0, 0, 1_000]),
    );
    let block_bytes = pick(&mut rng, &[100, 400, 2_000]);
    let object_bytes = u64::from(block_bytes) * pick(&mut rng, &[1, 4, 16]);
    let calm = Faults {
        latency: Duration::from_millis(pick(&mut rng, &[1, 1, 10])),
        jitter: Duration::from_millis(pick(&mut rng, &[1, 10])),
        ..Faults::default()
    };
    let short_disk = (rng.below(4) == 0).then(|| any_broker(&mut rng, setup.brokers));
    let mut configs = vec![("remote.storage.enable", "true".to_owned())];
    // Otherwise only the short disk evicts. No topic keeps its records for less than 500 ms.
    if short_disk.is_none() || rng.below(2) == 0 {
        let ms = pick(&mut rng, &[1, 1, 500]);
        configs.push(("local.retention.ms", ms.to_string()));
    }
    let copy = (Mono(rng.below(setup.duration_ns)), pick(&mut rng, &[1, 4]));
    setup.tiering = Some(TierSetup {
        configs,
        rounds: round::Limits {
            object_bytes,
            block_bytes,
            fanout: pick(&mut rng, &[2, 3, 256]),
            objects: pick(&mut rng, &[16, 64]),
            names: pick(&mut rng, &[50, 1_000]),
        },
        reads: reads::Limits {
            memory_bytes: pick(&mut rng, &[64 << 10, 1 << 20]),
            range_bytes: object_bytes,
            hold: Duration::from_millis(500),
            linger: Duration::from_secs(2),
            retry_policy: RETRY_POLICY,
            ..reads::Limits::default()
        },
        calm,
        weather: weather(&mut rng, setup, calm)
            .filter(|_| has_faults)
            .collect(),
        copy: (has_faults && rng.below(16) == 0).then_some(copy),
        short_disk,
        has_unclean_topic: setup.brokers > 2 && rng.below(3) == 0,
        switches: switches(&mut seed.stream(Purpose::Tiering, 4), setup),
    });
}

/// Half of the seeds switch. The second topic is not tiered at first.
fn switches(rng: &mut Rng, setup: &Setup) -> Vec<(Mono, &'static str, Switch)> {
    use Switch::{Cancel, Off, On, Return};
    let mut stories: Vec<(&str, &[Switch])> = Vec::new();
    if rng.below(2) == 0 {
        let first: [&[_]; 5] = [
            &[Return],
            &[Off],
            &[Off, On],
            &[Return, On],
            &[Return, Cancel],
        ];
        let second: [&[_]; 3] = [&[On], &[On, Return], &[On, Off]];
        stories.push(("lasting-0", pick(rng, &first)));
        stories.push(("lasting-1", pick(rng, &second)));
        let mut others = vec!["lasting-2", "unclean"];
        others.extend(TxnTopic::ALL.map(TxnTopic::name));
        others.retain(|_| rng.below(2) == 0);
        stories.extend(others.into_iter().map(|it| (it, &[Return][..])));
    }
    let mut all = Vec::new();
    for (name, steps) in stories {
        let mut at = setup.duration_ns / 4;
        for step in steps {
            at += rng.below((setup.duration_ns - at) * 2 / 3);
            all.push((Mono(at), name, *step));
        }
    }
    all
}

fn weather(
    rng: &mut Rng,
    setup: &Setup,
    calm: Faults,
) -> impl Iterator<Item = (Mono, Faults, Option<BrokerId>)> {
    let mut at = Mono(0);
    std::iter::from_fn(move || {
        at.0 += rng.below(setup.duration_ns / 3);
        let refused = (rng.below(8) == 0).then(|| any_broker(rng, setup.brokers));
        (at.0 < setup.duration_ns).then(|| (at, faults(rng, calm), refused))
    })
}

/// Adds the faults that tiering is most afraid of, as far as `kinds` allows them.
pub(super) fn aim(seed: Seed, kinds: &[FaultKind], odds: &Odds, setup: &Setup, plan: &mut Plan) {
    let Some(tiering) = &setup.tiering else {
        return;
    };
    let mut rng = seed.stream(Purpose::Tiering, 3);
    let span_ns = odds.until.0 - odds.from.0;
    if tiering.has_unclean_topic && kinds.contains(&FaultKind::Crash) {
        // One replica misses uploads, and returns as the other one dies. That one returns with records that nobody else has.
        let first = any_broker(&mut rng, odds.brokers);
        let second = BrokerId((first.0 + 1) % odds.brokers);
        let mut at = Mono(odds.from.0 + rng.below(span_ns / 3));
        for broker in [first, second] {
            let lasts_ns = 500_000_000 + rng.below(1_500_000_000);
            plan.faults.push(Fault {
                at,
                broker,
                kind: FaultKind::Crash,
                lasts_ns,
                seed: rng.next_u64(),
            });
            at.0 += lasts_ns;
        }
    }
    // A voter does not start without its checkpoints. Of four brokers one is a learner.
    let starts_without = matches!(odds.brokers, 1 | 4);
    if starts_without && kinds.contains(&FaultKind::Checkpoint) && rng.below(2) == 0 {
        let at = Mono(odds.until.0 - rng.below(span_ns / 2));
        let mut chances = std::iter::repeat_with(|| rng.next_u64());
        plan.faults.push(Fault {
            at,
            broker: BrokerId(odds.brokers - 1),
            kind: FaultKind::Checkpoint,
            lasts_ns: 10_000_000,
            seed: chances.find(|it| harms_both_checkpoints(*it)).unwrap_or(0),
        });
    }
    plan.faults.sort_by_key(|fault| (fault.at, fault.seed));
}

pub(super) fn any_broker(rng: &mut Rng, brokers: u16) -> BrokerId {
    BrokerId(u16::try_from(rng.below(brokers.into())).unwrap_or(0))
}

/// One time in eight the store is away.
pub(super) fn faults(rng: &mut Rng, calm: Faults) -> Faults {
    let is_away = rng.below(8) == 0;
    let late_by = Duration::from_millis(pick(rng, &[200, 4_000]));
    let mut chance = || pick(rng, &[0, 0, 0, 5, 30]);
    Faults {
        slow: chance(),
        throttled: if is_away { 1_000 } else { 3 * chance() },
        lost: chance(),
        late: chance(),
        late_by,
        flipped: chance(),
        cut: chance(),
        ..calm
    }
}

/// After the faults: waits until the bucket has every record and no orphan.
pub(super) fn settle(world: &mut World) -> bool {
    let sweeps_ns = world.bucket_objects() as u64 * SWEEPS_OF_OBJECT_NS;
    let end = Mono(world.now().0 + SETTLE_NS + sweeps_ns);
    while let Some(lack) = world.bucket_lacks() {
        if world.now() >= end {
            world.accuse(Violation::new(Rule::Unsettled, world.now(), lack));
            return false;
        }
        if !world.run_until(Mono(world.now().0 + LOOK_EVERY_NS), |_| false) {
            return false;
        }
    }
    true
}
