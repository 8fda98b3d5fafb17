//! The world on its own, with clients that know next to nothing.

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_protocol::messages::TopicName;

use super::*;
use crate::actor::ActorId;
use crate::client::dice::Dice;
use crate::client::requests::{create_topics, new_topic};
use crate::client::script::Terms;
use crate::history::Entry;
use crate::random::Seed;
use crate::world::{ShardStep, Unwatched};

/// Creates one topic after the other until it has so many answers, or the run winds down.
fn creator(count: u64) -> Box<dyn Actor> {
    Terms::new(1, Dice::new(Rng::new(0))).play("creator", async move |client| {
        let (call, mut answered) = (client.here().waiting(4_000), 0);
        while client.may_begin() && answered < count {
            if client.reconnect().await.is_none() {
                continue;
            }
            let name = TopicName(format!("t{}", client.new_op().0).into());
            let topic = new_topic("", 2, &[]).with_name(name);
            let request = create_topics(vec![topic.with_replication_factor(1)], 10_000);
            answered += u64::from(client.exchange(&call, &request).await.is_some());
            client.pause(40, 40).await;
        }
    })
}

/// Misses a partition until a broker has answered this actor.
#[derive(Debug)]
struct Misses(Option<ActorId>);

impl Watch for Misses {
    fn after_shard_step(&mut self, _step: &ShardStep<'_>) -> Result<(), Violation> {
        Ok(())
    }

    fn answers(&mut self, _at: Mono, _broker: BrokerId, actor: ActorId) {
        self.0.take_if(|awaited| *awaited == actor);
    }

    fn fact(&mut self, _entry: &Entry) -> Result<(), Violation> {
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Violation> {
        let unseen = || Violation::new(Rule::Unseen, Mono(0), "no scan".to_owned());
        self.0.map_or(Ok(()), |_| Err(unseen()))
    }
}

/// What a failed run did last.
fn story(report: &Report) -> String {
    let lines = report.last.iter();
    let lines = lines.map(|(at, line)| format!("{:>12} us  {line}\n", at.0 / 1_000));
    lines.collect()
}

fn script(seed: u64, options: &Options) -> Script {
    let options = Options {
        queues: Share::Never,
        overload: Share::Never,
        staging: Share::Never,
        ..options.clone()
    };
    let mut script = Script::draw(Seed(seed), &options);
    script.setup.duration_ns = 3_000_000_000;
    for fault in &mut script.plan.faults {
        fault.at = Mono(fault.at.0 % script.setup.duration_ns);
    }
    script
}

fn cast() -> Cast {
    Cast {
        actors: (0..2).map(|_| creator(u64::MAX)).collect(),
        scanners: Vec::new(),
        spare_scanners: Vec::new(),
        watch: Box::new(Unwatched),
    }
}

fn run(seed: u64, options: &Options) -> Report {
    play(&script(seed, options), cast(), None)
}

#[test]
fn a_quiet_world_answers() {
    let options = Options {
        kinds: Vec::new(),
        operations: 20,
        ..Options::default()
    };
    for seed in 0..5 {
        let report = run(seed, &options);
        assert_eq!(report.violation, None, "seed {seed}\n{}", story(&report));
        assert!(report.counters["operations"] > 20, "seed {seed}");
        assert_eq!(report.counters["crashes-power"], 1, "seed {seed}");
    }
}

#[test]
#[ignore = "slow: the long tier runs it"]
fn a_world_of_faults_comes_right_in_the_end() {
    let mut seen = BTreeMap::new();
    for seed in 0..40 {
        let report = run(seed, &Options::default());
        assert_eq!(report.violation, None, "seed {seed}\n{}", story(&report));
        for (name, count) in report.counters {
            *seen.entry(name).or_insert(0) += count;
        }
    }
    let must = [
        "checkpoints",
        "crashes-journal-write-underway",
        "crashes-power",
        "crashes-process",
        "crashes-recovery",
        "offline",
        "recoveries",
        "resets",
        "stops-clean",
    ];
    for name in must {
        assert!(seen[name] > 0, "{name}: {seen:#?}");
    }
}

/// A stop finds a segment that can not be synced: what the journal has may not be given up.
#[test]
fn an_offline_directory_is_not_stopped_cleanly() {
    let fault = |at_ms: u64, kind| Fault {
        at: Mono(at_ms * 1_000_000),
        broker: BrokerId(0),
        kind,
        lasts_ns: 1_000_000,
        seed: at_ms,
    };
    let mut offline = 0;
    for seed in 0..20 {
        let quiet = Options {
            kinds: Vec::new(),
            operations: 20,
            ..Options::default()
        };
        let mut script = script(seed, &quiet);
        script.plan.faults = vec![
            fault(1_000, FaultKind::Fsync),
            fault(1_001, FaultKind::Restart),
        ];
        let report = play(&script, cast(), None);
        assert_eq!(report.violation, None, "seed {seed}\n{}", story(&report));
        offline += report.counters["offline"];
    }
    assert!(offline > 0);
}

/// Here the first scanner itself gives partitions a leader, by creating them.
#[test]
fn spare_scanners_read_only_if_a_partition_got_a_leader_during_the_scan() {
    let quiet = Options {
        kinds: Vec::new(),
        operations: 0,
        ..Options::of_brokers(3..=3)
    };
    for (count, expected) in [(0, Some(Rule::Unseen)), (1, None)] {
        let cast = Cast {
            actors: Vec::new(),
            scanners: (0..count).map(|_| creator(1)).collect(),
            spare_scanners: vec![creator(1)],
            watch: Box::new(Misses(Some(ActorId(count)))),
        };
        let violation = play(&script(0, &quiet), cast, None).violation;
        let broken = violation.as_ref().map(|it| it.rule);
        assert_eq!(broken, expected, "{violation:?}");
    }
}

#[test]
#[ignore = "slow: the long tier runs it"]
fn a_seed_decides_every_byte() {
    for seed in 0..5 {
        let [first, second] = [(), ()].map(|()| run(seed, &Options::default()));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.steps, second.steps, "seed {seed}");
        assert_eq!(first.counters, second.counters, "seed {seed}");
    }
}
