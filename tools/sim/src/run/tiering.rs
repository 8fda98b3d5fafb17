//! Runs whose topics are tiered: tiny objects, quick rounds, and a bucket with faults of its own.

use std::time::Duration;

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_tier::memory_bucket::Faults;
use chronik_tier::{Patience, reads, round};

use super::Setup;
use super::setup::pick;
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};
use crate::random::{Purpose, Seed};
use crate::world::World;

/// Without faults everything is uploaded, and all garbage is gone, within this time.
const SETTLE_NS: u64 = 60_000_000_000;
const LOOK_EVERY_NS: u64 = 500_000_000;
const PATIENCE: Patience = Patience {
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
}

/// Gives the brokers a bucket.
pub(super) fn draw(seed: Seed, setup: &mut Setup, has_faults: bool) {
    let mut rng = seed.stream(Purpose::Tiering, 1);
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
    let (mut weather, mut at) = (Vec::new(), Mono(0));
    while has_faults && at.0 < setup.duration_ns {
        at.0 += rng.below(setup.duration_ns / 3);
        let broker = u16::try_from(rng.below(setup.brokers.into())).unwrap_or(0);
        let refused = (rng.below(8) == 0).then_some(BrokerId(broker));
        weather.push((at, faults(&mut rng, calm), refused));
    }
    setup.tiering = Some(TierSetup {
        configs: vec![
            ("remote.storage.enable", "true".to_owned()),
            // No topic keeps its records for a shorter time.
            (
                "local.retention.ms",
                pick(&mut rng, &[1, 1, 500]).to_string(),
            ),
        ],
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
            patience: PATIENCE,
            ..reads::Limits::default()
        },
        calm,
        weather,
    });
}

/// One time in eight the store is away.
fn faults(rng: &mut Rng, calm: Faults) -> Faults {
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
    let end = Mono(world.now().0 + SETTLE_NS);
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
