//! Runs with racks and staged topics: tiny objects, a bucket with faults of its own, and an operator who switches.

use std::time::Duration;

use chronik_model::Mono;
use chronik_model::config::StagingSettings;
use chronik_model::rng::Rng;
use chronik_tier::memory_bucket::Faults;

use super::Setup;
use super::setup::pick;
use super::tiering::any_broker;
use crate::actor::{ActorId, BrokerId};
use crate::checker::{Rule, Violation};
use crate::client::topics::LASTING;
use crate::history::TxnTopic;
use crate::random::{Purpose, Seed};
use crate::world::World;

/// Without faults and producers, all memory and all objects are gone within this time.
const SETTLE_NS: u64 = 60_000_000_000;
const LOOK_EVERY_NS: u64 = 200_000_000;
/// The first has no rack. In a run with two racks, no node is in the last one.
const CLIENT_IDS: [&str; 4] = ["sim", "sim,az=0", "sim,az=1", "sim,az=2"];
/// The first stream of chance that is a client's.
const FIRST_OF_CLIENTS: u16 = 16;

/// What a run with staging draws beside the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagingSetup {
    /// Brokers take these in turn.
    pub racks: u16,
    /// What the sizes of objects and reads are divided by.
    pub divisor: u64,
    /// `chronik.staging.timeout.ms`.
    pub timeout: Duration,
    /// The topics that are staged from their beginning.
    pub topics: Vec<&'static str>,
    /// When the operator switches a topic, and whether on.
    pub switches: Vec<(Mono, &'static str, bool)>,
    /// The bucket without faults.
    pub calm: Faults,
    /// What the bucket does from each time on, and the broker that it refuses.
    pub weather: Vec<(Mono, Faults, Option<BrokerId>)>,
    /// For how long a request without an answer hangs beyond its timeout, as one to a shared directory may.
    pub hang: Duration,
}

impl StagingSetup {
    pub(crate) fn client_id(&self, seed: Seed, actor: ActorId) -> &'static str {
        let mut rng = seed.stream(Purpose::Staging, FIRST_OF_CLIENTS + actor.0);
        let known = &CLIENT_IDS[1..=usize::from(self.racks)];
        match rng.below(4) {
            0 => pick(&mut rng, &CLIENT_IDS),
            _ => pick(&mut rng, known),
        }
    }
}

/// Gives the brokers racks and a bucket.
pub(super) fn draw(seed: Seed, setup: &mut Setup, has_faults: bool) {
    let mut rng = seed.stream(Purpose::Staging, 1);
    let timeout_ms = pick(&mut rng, &[60, 200, 400, 800]);
    setup.set(StagingSettings::URL_KEY, "s3://staging/sim");
    setup.set("chronik.staging.timeout.ms", timeout_ms);
    setup.set(
        "chronik.staging.linger.ms",
        pick(&mut rng, &[1, 10, 50, 100]),
    );
    let calm = Faults {
        latency: Duration::from_millis(pick(&mut rng, &[1, 10, 20])),
        jitter: Duration::from_millis(pick(&mut rng, &[1, 10, 40])),
        ..Faults::default()
    };
    let mut topics = Vec::from_iter(LASTING.into_iter().chain(["fleeting-0", "fleeting-1"]));
    let switches = switches(&mut rng, setup, &topics);
    topics.retain(|_| rng.below(5) > 0);
    setup.staging = Some(StagingSetup {
        racks: pick(&mut rng, &[2, 3, 3]),
        divisor: pick(&mut rng, &[256, 1_024, 4_096, 4_096]),
        timeout: Duration::from_millis(timeout_ms),
        topics,
        switches,
        calm,
        hang: Duration::from_millis(pick(&mut rng, &[0, 0, 3_000])),
        weather: weather(&mut rng, setup, calm)
            .filter(|_| has_faults)
            .collect(),
    });
}

/// Topics that their clients make are switched on as soon as they exist. One topic in three is switched while it is used.
fn switches(
    rng: &mut Rng,
    setup: &Setup,
    of_workload: &[&'static str],
) -> Vec<(Mono, &'static str, bool)> {
    let mut others = Vec::from(TxnTopic::ALL.map(TxnTopic::name));
    others.push("backfill-under-faults");
    others.retain(|_| rng.below(5) > 0);
    let mut all = Vec::from_iter(others.iter().map(|name| (Mono(0), *name, true)));
    for name in of_workload.iter().chain(&others) {
        let (mut at, mut is_on) = (setup.duration_ns / 4, rng.below(2) == 0);
        for _ in 0..pick(rng, &[0, 0, 0, 0, 2, 5]) {
            at += rng.below((setup.duration_ns - at) / 2);
            is_on = !is_on;
            all.push((Mono(at), *name, is_on));
        }
    }
    all
}

/// A run has few objects, so a bad spell hits many of them. One time in ten the store is away, and as often it hangs.
fn weather(
    rng: &mut Rng,
    setup: &Setup,
    calm: Faults,
) -> impl Iterator<Item = (Mono, Faults, Option<BrokerId>)> {
    let mut at = Mono(0);
    std::iter::from_fn(move || {
        at.0 += rng.below(setup.duration_ns / 3);
        let refused = (rng.below(8) == 0).then(|| any_broker(rng, setup.brokers));
        let (spell, late_ms) = (rng.below(10), pick(rng, &[200, 1_000, 4_000]));
        let mut chance = || pick(rng, &[0, 0, 0, 50, 200]) * u64::from(spell > 4);
        let faults = Faults {
            slow: chance(),
            throttled: if spell == 0 { 1_000 } else { chance() },
            lost: if spell == 1 { 1_000 } else { chance() },
            late: chance(),
            late_by: Duration::from_millis(late_ms),
            flipped: chance(),
            cut: chance(),
            ..calm
        };
        (at.0 < setup.duration_ns).then_some((at, faults, refused))
    })
}

/// After the faults and the clients: waits until staging has left nothing behind.
pub(super) fn settle(world: &mut World) -> bool {
    let end = Mono(world.now().0 + SETTLE_NS);
    while let Some(left) = world.left_by_staging() {
        if world.now() >= end {
            world.accuse(Violation::new(Rule::Staging, world.now(), left));
            return false;
        }
        if !world.run_until(Mono(world.now().0 + LOOK_EVERY_NS), |_| false) {
            return false;
        }
    }
    true
}
