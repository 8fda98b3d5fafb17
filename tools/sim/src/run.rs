//! One seed from beginning to end: a workload under faults, the end of all faults, what must come right
//! then, and a last look at everything after one more crash. Some seeds end with an overload.

mod drill;
mod mirror;
mod overload;
mod panics;
mod queues;
mod registry;
mod replicas;
mod script;
mod setup;
mod soak;
mod staging;
mod steady;
mod tiering;
mod upgrade;

use std::collections::BTreeMap;
use std::rc::Rc;

use chronik_model::Mono;

use crate::actor::{Actor, ActorInput, BrokerId};
use crate::checker::{Excuses, Rule, Violation};
use crate::host::Host;
use crate::plan::{Fault, FaultKind};
use crate::world::{Trace, Tracer, Watch, World};

pub use crate::client::overload::backfill::Backfill;
pub use drill::{Case, Drilled, drill};
pub use mirror::{Disaster, MirrorCase, disaster, mirror};
pub use overload::Overload;
pub use queues::QueueSetup;
pub use registry::registry;
pub use script::{Options, Script, Share};
pub use setup::{Hardware, Joining, Pace, Setup, Throughput, TransactionSetup};
pub use soak::{GAUGES, Sample, Soak, Soaked, soak};
pub use staging::StagingSetup;
pub use tiering::{Switch, TierSetup};

/// Brokers without faults serve within this time.
const START_NS: u64 = 30_000_000_000;
/// When the faults are over, all that was begun ends within this time.
const LIVENESS_NS: u64 = 120_000_000_000;
/// The workload is given up on after so many times its duration.
const PATIENCE: u64 = 12;

/// Who plays in a run.
#[derive(Debug)]
pub struct Cast {
    /// Clients, which go on until they are told to wind down.
    pub actors: Vec<Box<dyn Actor>>,
    /// Clients that read everything when all is over.
    pub scanners: Vec<Box<dyn Actor>>,
    /// Clients that read everything again, if a partition has moved past the scanners.
    pub spare_scanners: Vec<Box<dyn Actor>>,
    /// Who judges.
    pub watch: Box<dyn Watch>,
}

/// What came of a run.
#[derive(Debug, Clone)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Hash of everything that happened.
    pub hash: u64,
    /// Events.
    pub steps: u64,
    /// Time that passed in the world.
    pub simulated_ns: u64,
    /// What was exercised.
    pub counters: BTreeMap<&'static str, u64>,
    /// How often each excuse was used.
    pub excuses: Excuses,
    /// For each kill of a leader in a healthy cluster, the time until `acks=all` was answered again, in ms.
    pub gaps_ms: Vec<u64>,
    /// The promise that was broken, if one was.
    pub violation: Option<Violation>,
    /// The last things that happened, oldest first.
    pub last: Vec<(Mono, String)>,
}

/// Plays a script through.
#[must_use]
pub fn play(script: &Script, cast: Cast, tracer: Option<Tracer>) -> Report {
    let setup = Rc::new(script.setup.clone());
    let Cast {
        actors,
        scanners,
        spare_scanners,
        watch,
    } = cast;
    let started = panics::caught(|| {
        let trace = Trace::new(tracer);
        World::new(script.seed, &setup, trace, watch)
    });
    let mut world = match started {
        Ok(world) => world,
        Err(words) => return stillborn(script, words),
    };
    let played = panics::caught(|| {
        perform(&mut world, script, actors, [scanners, spare_scanners]);
    });
    if let Err(words) = played {
        let violation = Violation::new(Rule::Panicked, world.now(), words);
        world.accuse(violation);
    }
    let operations: u64 = world.actors().map(Actor::operations).sum();
    world.counters().add("operations", operations);
    Report {
        seed: script.seed.0,
        hash: world.trace().hash(),
        steps: world.steps(),
        simulated_ns: world.now().0,
        gaps_ms: world.report(),
        counters: world.counters().clone().into_map(),
        excuses: world.excuses().clone(),
        violation: world.violation().cloned(),
        last: world.trace().last().collect(),
    }
}

/// Not even the first start went well.
fn stillborn(script: &Script, words: String) -> Report {
    Report {
        seed: script.seed.0,
        hash: 0,
        steps: 0,
        simulated_ns: 0,
        gaps_ms: Vec::new(),
        counters: BTreeMap::new(),
        excuses: Excuses::default(),
        violation: Some(Violation::new(Rule::Panicked, Mono(0), words)),
        last: Vec::new(),
    }
}

fn perform(
    world: &mut World,
    script: &Script,
    actors: Vec<Box<dyn Actor>>,
    scanners: [Vec<Box<dyn Actor>>; 2],
) {
    let phases = |world: &mut World| {
        within(world, "the first start", all_serve)?;
        work(world, script, actors);
        world.heal();
        world.tell_all(&ActorInput::WindDown);
        within(world, "after the faults", |world| {
            all_serve(world) && all_done(world)
        })?;
        let healing = within(world, "after the faults", replicas::converge);
        if healing.is_err() && replicas::wait_for_bucket(world) {
            within(world, "the bucket", tiering::settle)?;
            world.audit_transactions();
            let [first, _] = scanners;
            return within(world, "the last look", |world| scan(world, first));
        }
        healing?;
        within(world, "the raise", |world| {
            upgrade::finish(world, &script.setup)
        })?;
        within(world, "the bucket", tiering::settle)?;
        within(world, "staging", staging::settle)?;
        world.audit_transactions();
        within(world, "the last look", |world| {
            look(world, &script.setup, scanners)
        })?;
        world.audit_transactions();
        within(world, "the overload", |world| {
            overload::perform(world, script)
        })?;
        compare_replicas(world)
    };
    match phases(world) {
        Ok(()) => world.finish(),
        // Where a promise was broken before, that one is told.
        Err(Stuck(what)) => world.accuse(Violation::new(Rule::Stuck, world.now(), what)),
    }
}

/// A phase that did not come to its end.
struct Stuck(String);

fn within(
    world: &mut World,
    name: &str,
    phase: impl FnOnce(&mut World) -> bool,
) -> Result<(), Stuck> {
    if phase(world) && world.violation().is_none() {
        return Ok(());
    }
    Err(Stuck(format!("{name}: {}", whereabouts(world))))
}

fn all_serve(world: &mut World) -> bool {
    let serves = |world: &World| world.hosts().iter().all(Host::serves);
    let end = Mono(world.now().0 + START_NS);
    world.run_until(end, serves) && serves(world)
}

fn work(world: &mut World, script: &Script, actors: Vec<Box<dyn Actor>>) {
    world.suffer(script.plan.clone());
    if let Some(at) = script.setup.raise_at {
        world.raise_at(at);
    }
    if let Some(tiering) = &script.setup.tiering {
        world.plan_switches(tiering);
    }
    world.plan_staging();
    for actor in actors {
        world.enter(actor);
    }
    let (target, duration) = (script.setup.operations, script.setup.duration_ns);
    // A cluster takes seconds to form. They count, as plan and clients go by the time of the world.
    let begun = if script.setup.brokers > 1 {
        0
    } else {
        world.now().0
    };
    world.run_until(Mono(begun + duration), |_| false);
    let enough = |world: &World| world.actors().map(Actor::operations).sum::<u64>() >= target;
    world.run_until(Mono(begun + duration * PATIENCE), enough);
}

fn all_done(world: &mut World) -> bool {
    let done = |world: &World| world.actors().all(Actor::is_done);
    let end = Mono(world.now().0 + LIVENESS_NS);
    world.run_until(end, done) && done(world)
}

/// One more crash takes what was only believed to be there.
fn look(world: &mut World, setup: &Setup, [first, spare]: [Vec<Box<dyn Actor>>; 2]) -> bool {
    if setup.ends_dark {
        hit_all(world, FaultKind::Power);
    } else if setup.brokers > 1 {
        finish_abandoned_requests(world);
    }
    if !all_serve(world) || !replicas::converge(world) {
        return false;
    }
    let before = world.leader_epochs();
    if !scan(world, first) {
        return false;
    }
    // Each scanner takes what its broker leads when it connects. A preferred leader that returns meanwhile may take a partition
    // from a broker whose scanner is late to one whose scanner was early.
    if setup.brokers > 1 && world.leader_epochs() != before && world.has_unseen() {
        return replicas::converge(world) && scan(world, spare);
    }
    true
}

fn scan(world: &mut World, scanners: Vec<Box<dyn Actor>>) -> bool {
    for scanner in scanners {
        world.enter(scanner);
    }
    all_done(world)
}

/// Brokers carry out what clients sent before they hung up. A move during the scan would take a partition from its scanner.
fn finish_abandoned_requests(world: &mut World) {
    /// A half-open connection does not end by itself.
    const MOST_NS: u64 = 5_000_000_000;
    if world.has_clients() {
        let end = Mono(world.now().0 + MOST_NS);
        world.run_until(end, |world| !world.has_clients());
    }
}

/// Followers catch up, and a last start writes all that there is to the logs.
fn compare_replicas(world: &mut World) -> Result<(), Stuck> {
    if world.hosts().len() == 1 {
        return Ok(());
    }
    within(world, "replicas become equal", replicas::converge)?;
    let spans = replicas::spans(world);
    within(world, "the last start", |world| {
        hit_all(world, FaultKind::Crash);
        world.heal();
        true
    })?;
    if let Err(violation) = replicas::compare(world, &spans) {
        world.accuse(violation);
    }
    Ok(())
}

/// All brokers die at once.
fn hit_all(world: &mut World, kind: FaultKind) {
    /// They are started again after this time.
    const DARK_NS: u64 = 1_000_000;
    let brokers = u16::try_from(world.hosts().len()).unwrap_or(u16::MAX);
    for broker in (0..brokers).map(BrokerId) {
        world.inflict(Fault {
            at: world.now(),
            broker,
            kind,
            lasts_ns: DARK_NS,
            seed: world.trace().hash(),
        });
    }
}

/// Who is waiting for what.
fn whereabouts(world: &World) -> String {
    let dark = world.hosts().iter().filter(|host| !host.serves()).count();
    let mut lines = vec![format!("{dark} brokers do not serve")];
    let actors = (0..).zip(world.actors());
    let waiting = actors.filter(|(_, actor)| !actor.is_done());
    if world.hosts().len() > 1 {
        lines.push(replicas::differences(world));
    }
    lines.extend(waiting.map(|(id, actor): (u16, _)| format!("actor {id}: {}", actor.state())));
    lines.join("; ")
}

#[cfg(test)]
mod tests;
