//! When all is over, every log is the same on all of its replicas, byte by byte.

use std::collections::BTreeMap;

use chronik_model::Mono;

use crate::checker::{Rule, Violation};
use crate::history::Place;
use crate::host::{Host, Span};
use crate::world::World;

/// Without faults, followers have what their leaders have within this time.
const CATCH_UP_NS: u64 = 60_000_000_000;

/// Every log.
pub(super) type Spans = BTreeMap<Place, Span>;

/// Waits until all brokers have the same logs. False if that never happens.
pub(super) fn converge(world: &mut World) -> bool {
    if world.hosts().len() == 1 {
        return true;
    }
    let end = Mono(world.now().0 + CATCH_UP_NS);
    world.run_until(end, have_converged) && have_converged(world)
}

fn have_converged(world: &World) -> bool {
    let mut spans = world.hosts().iter().map(Host::spans);
    let first = spans.next().flatten();
    first.is_some() && spans.all(|other| other == first)
}

/// What logs span, on all brokers alike.
pub(super) fn spans(world: &World) -> Spans {
    let first = world.hosts().first();
    first.and_then(Host::spans).unwrap_or_default()
}

/// Compares what is on the disks with each other. `spans` are from before the power failed.
pub(super) fn compare(world: &World, spans: &Spans) -> Result<(), Violation> {
    for (place, span) in spans {
        // Retention goes on.
        let starts = world
            .hosts()
            .iter()
            .filter_map(|host| host.log_start(*place));
        let start = starts.fold(span.log_start, i64::max);
        let stored = world.hosts().iter().map(|host| host.stored(*place, start));
        let stored: Vec<Vec<u8>> = stored.collect();
        let longest = stored.iter().max_by_key(|log| log.len());
        let Some(longest) = longest else { continue };
        // Of one that is flushed now and then the power cut has taken some.
        let is_same = |log: &Vec<u8>| {
            log == longest || (!span.is_durable && longest.starts_with(log.as_slice()))
        };
        if !stored.iter().all(is_same) {
            let sizes: Vec<usize> = stored.iter().map(Vec::len).collect();
            let what = format!(
                "partition {} of {}, {span:?}: the disks have {sizes:?} bytes from offset {start} on",
                place.partition, place.topic,
            );
            return Err(Violation::new(Rule::Replicas, world.now(), what));
        }
    }
    Ok(())
}

/// How brokers differ, in words.
pub(super) fn differences(world: &World) -> String {
    let logs = world.hosts().iter().map(|host| (host.id().0, host.logs()));
    let logs: Vec<_> = logs.collect();
    let mut places: Vec<Place> = logs
        .iter()
        .flat_map(|(_, logs)| logs.keys().copied())
        .collect();
    places.sort_unstable();
    places.dedup();
    let mut lines = Vec::new();
    for place in places {
        let found: Vec<_> = logs.iter().map(|(_, logs)| logs.get(&place)).collect();
        let is_same = |log: &Option<&(Span, bool)>| log.is_some_and(|(_, settled)| *settled);
        if found.iter().any(|it| *it != found[0] || !is_same(it)) {
            lines.push(format!("{}-{}: {found:?}", place.topic, place.partition));
        }
    }
    lines.join("; ")
}
