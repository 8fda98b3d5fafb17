//! The schema registries of all nodes register, read and delete at once, while their cluster suffers every fault.
//!
//! Each runs `Replica`, `Write` and `decide` of `chronik_registry`, and reaches the topic through its own node.

pub(super) mod ledger;
mod registrar;
mod topic;

use std::cell::RefCell;
use std::rc::Rc;

use self::ledger::Ledger;
use self::registrar::Role;
use super::{Cast, Options, Report, Script, Share, play};
use crate::actor::{Actor, BrokerId, Listener};
use crate::checker::Judge;
use crate::client::dice::Dice;
use crate::client::script::Terms;
use crate::random::{Purpose, Seed};
use crate::world::Tracer;

/// Plays a seed through. The report's `last` has the faults, and what each registry has answered.
#[must_use]
pub fn registry(seed: Seed, has_faults: bool, tracer: Option<Tracer>) -> Report {
    let mut options = Options {
        queues: Share::Never,
        operations: 100,
        transactions: Share::Never,
        // For its listener that forwards.
        access: Share::Always,
        upgrade: Share::Never,
        overload: Share::Never,
        staging: Share::Never,
        ..Options::of_brokers(3..=5)
    };
    options.kinds.retain(|_| has_faults);
    let script = Script::draw(seed, &options);
    let ledger = Rc::new(RefCell::new(Ledger::new()));
    let mut dice = (0..).map(|index| Dice::new(seed.stream(Purpose::Actor, index)));
    let mut on_each_node = |role| -> Vec<Box<dyn Actor>> {
        let nodes = (0..script.setup.brokers).map(BrokerId).zip(&mut dice);
        let registrar = |(broker, dice)| {
            let terms = Terms {
                broker,
                listener: Listener::Forwarding,
                ..Terms::new(script.setup.brokers, dice)
            };
            let (ledger, segment_bytes) = (Rc::clone(&ledger), script.setup.segment_bytes);
            terms.play(role, async move |client| {
                registrar::run(client, role, &ledger, segment_bytes).await
            })
        };
        nodes.map(registrar).collect()
    };
    let mut actors = on_each_node(Role::Writer);
    actors.extend(on_each_node(Role::Reader));
    let cast = Cast {
        actors,
        scanners: on_each_node(Role::Auditor),
        spare_scanners: Vec::new(),
        watch: Box::new(Judge::default().of_brokers(script.setup.brokers)),
    };
    let report = play(&script, cast, tracer);
    let ledger = ledger.replace(Ledger::new());
    let faults = script.plan.faults.iter().map(|it| {
        let (broker, ms) = (it.broker.0, it.lasts_ns / 1_000_000);
        (it.at, format!("broker {broker}: {}, {ms} ms", it.kind))
    });
    Report {
        counters: ledger.counters.into_map(),
        violation: ledger.violation.or(report.violation),
        last: faults.chain(ledger.story).collect(),
        ..report
    }
}
