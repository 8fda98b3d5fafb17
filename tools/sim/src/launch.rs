//! Runs with everything in its place: the clients of the workload, and the checkers as judge.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::checker::Judge;
use crate::client::dice::Dice;
use crate::client::script::Terms;
use crate::random::{Purpose, Seed};
use crate::run::{Cast, Options, Report, Script, Share, play};
use crate::scenario::{Faults, Scenario};
use crate::shrink::Candidate;
use crate::story::Chronicle;
use crate::workload::Workload;
use crate::world::Tracer;

/// A run that can be made as often as one likes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// Its seed, setup and plan.
    pub script: Script,
    /// Clients that do nothing, by number.
    pub idle: BTreeSet<u16>,
}

impl Launch {
    /// What a seed draws.
    #[must_use]
    pub fn draw(seed: u64, options: &Options) -> Self {
        Self {
            script: Script::draw(Seed(seed), options),
            idle: BTreeSet::new(),
        }
    }

    /// What a scenario says.
    #[must_use]
    pub fn of_scenario(scenario: &Scenario) -> Self {
        let share = |has| if has { Share::Always } else { Share::Never };
        let mut options = Options {
            operations: scenario.operations,
            transactions: share(scenario.has_transactions),
            access: share(scenario.has_access),
            sickness: share(scenario.has_sickness),
            upgrade: share(scenario.has_upgrade),
            tiering: share(scenario.has_tiering),
            queues: share(scenario.has_queues),
            overload: share(scenario.has_overload),
            staging: share(scenario.has_staging),
            ..Options::of_brokers(scenario.brokers..=scenario.brokers)
        };
        if let Faults::Drawn(kinds) = &scenario.faults {
            options.kinds.clone_from(kinds);
        }
        let mut script = Script::draw(Seed(scenario.seed), &options);
        if let Faults::Listed(plan) = &scenario.faults {
            script.plan.clone_from(plan);
        }
        if let Some(duration) = scenario.duration_ns {
            script.setup.duration_ns = duration;
        }
        Self {
            script,
            idle: scenario.idle.clone(),
        }
    }

    /// The same run as something to make smaller.
    #[must_use]
    pub fn to_candidate(&self) -> Candidate {
        let actors = self.workload().actors;
        Candidate {
            plan: self.script.plan.clone(),
            operations: self.script.setup.operations,
            duration_ns: self.script.setup.duration_ns,
            actors: u16::try_from(actors.len()).unwrap_or(u16::MAX),
            idle: self.idle.clone(),
        }
    }

    /// The same seed as `candidate` has it.
    #[must_use]
    pub fn with(&self, candidate: &Candidate) -> Self {
        let mut launch = self.clone();
        launch.script.plan.clone_from(&candidate.plan);
        launch.script.setup.operations = candidate.operations;
        launch.script.setup.duration_ns = candidate.duration_ns;
        launch.idle.clone_from(&candidate.idle);
        launch
    }

    /// The scenario that says the same.
    #[must_use]
    pub fn to_scenario(&self, guards: String) -> Scenario {
        let setup = &self.script.setup;
        Scenario {
            guards,
            tests: Vec::new(),
            seed: self.script.seed.0,
            operations: setup.operations,
            brokers: setup.brokers,
            has_transactions: setup.transactions.is_some(),
            has_access: setup.has_access,
            has_sickness: setup.has_sickness,
            has_upgrade: setup.raise_at.is_some(),
            has_tiering: setup.tiering.is_some(),
            has_queues: setup.queues.is_some(),
            has_overload: setup.overload.is_some(),
            has_staging: setup.staging.is_some(),
            duration_ns: Some(setup.duration_ns),
            idle: self.idle.clone(),
            faults: Faults::Listed(self.script.plan.clone()),
        }
    }

    /// Makes the run.
    #[must_use]
    pub fn run(&self) -> Report {
        self.play(Judge::default(), None)
    }

    /// Makes the run and keeps what its story is told from.
    #[must_use]
    pub fn tell(&self, tracer: Option<Tracer>) -> (Report, Chronicle) {
        let chronicle = Rc::new(RefCell::new(Chronicle::default()));
        let report = self.play(Judge::telling(Rc::clone(&chronicle)), tracer);
        (report, chronicle.take())
    }

    fn workload(&self) -> Workload {
        Workload::draw(self.script.seed, &self.script.setup)
    }

    fn play(&self, judge: Judge, tracer: Option<Tracer>) -> Report {
        let Workload {
            mut actors,
            scanners,
            spare_scanners,
        } = self.workload();
        for (number, actor) in (0_u16..).zip(&mut actors) {
            if self.idle.contains(&number) {
                let dice = Dice::new(self.script.seed.stream(Purpose::Actor, number));
                *actor = Terms::new(1, dice).play("idle", async |_| {});
            }
        }
        let judge = judge.of_brokers(self.script.setup.brokers);
        let cast = Cast {
            actors,
            scanners,
            spare_scanners,
            watch: Box::new(judge),
        };
        play(&self.script, cast, tracer)
    }
}
