//! When all is over, every partition has its preferred leader and a full ISR, and its replicas are equal.

use std::collections::BTreeMap;

use chronik_model::batch::{batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{Mono, NodeId, TopicPartition};

use crate::actor::BrokerId;
use crate::checker::{Excuse, Replay, Rule, Violation};
use crate::history::Place;
use crate::host::{Host, Span};
use crate::world::World;

/// Without faults, a cluster heals within this time.
const CATCH_UP_NS: u64 = 60_000_000_000;

/// Every log, with its directory on each broker.
pub(super) type Spans = BTreeMap<Place, (Span, BTreeMap<BrokerId, String>)>;

/// Waits until the cluster has healed. False if it never does.
pub(super) fn converge(world: &mut World) -> bool {
    if world.hosts().len() == 1 {
        return true;
    }
    let end = Mono(world.now().0 + CATCH_UP_NS);
    world.run_until(end, has_healed) && has_healed(world)
}

/// Whether every partition has its preferred leader, and replicas that have caught up.
pub(super) fn has_healed(world: &World) -> bool {
    world.is_whole() && first_difference(world, |_, _| false).is_none()
}

/// Whether nothing keeps the cluster from healing but that a copy of it owns the bucket. A leader sends a follower no base
/// beyond the published head.
pub(super) fn wait_for_bucket(world: &World) -> bool {
    let Some(view) = world.hosts().iter().find_map(Host::view) else {
        return false;
    };
    let has_no_base = |partition, leader: Option<Span>| {
        let published = view.image.heads(partition).and_then(|it| it.published);
        let end = published.map_or(0, |it| it.all.end.0);
        leader.is_some_and(|log| log.local_start > end.max(log.log_start))
    };
    let waits = view.image.catalogs().is_stopped
        && first_difference(world, |_, _| false).is_some()
        && first_difference(world, has_no_base).is_none();
    world.excuses().grant(Excuse::StoppedTiering, waits)
}

/// The logs of a cluster that has healed.
pub(super) fn spans(world: &World) -> Spans {
    let mut spans = Spans::new();
    for host in world.hosts() {
        for (place, (span, _)) in host.logs() {
            let (common, brokers) = spans.entry(place).or_insert((span, BTreeMap::new()));
            common.local_start = common.local_start.max(span.local_start);
            brokers.extend(host.directory(place).map(|it| (host.id(), it)));
        }
    }
    spans
}

/// Compares the disks: byte by byte, and compacted logs by the newest record of each key.
pub(super) fn compare(world: &World, spans: &Spans) -> Result<(), Violation> {
    for (place, (span, brokers)) in spans {
        let hosts = world.hosts().iter();
        let stored: Vec<_> = hosts
            .filter_map(|host| Some(host.stored(brokers.get(&host.id())?, span.local_start)))
            .collect();
        let are_equal = |pair: &[Vec<u8>]| {
            pair[0] == pair[1] || (span.is_compacted && newest(&pair[0]) == newest(&pair[1]))
        };
        if !stored.windows(2).all(are_equal) {
            let what = format!(
                "{place}, {span:?}: {brokers:?} have the batches {:?}",
                stored.iter().map(|log| outline(log)).collect::<Vec<_>>()
            );
            return Err(Violation::new(Rule::Replicas, world.now(), what));
        }
    }
    Ok(())
}

/// What keeps the cluster from being healed, in words.
pub(super) fn differences(world: &World) -> String {
    let views = world.hosts().iter().map(Host::view);
    let offsets: Vec<_> = views
        .map(|view| view.map(|it| it.image.offset().0))
        .collect();
    let difference = first_difference(world, |_, _| false).unwrap_or_default();
    format!("metadata at {offsets:?}; {difference}")
}

/// `may_lag` picks partitions, by their leaders' logs, whose replicas need not be in sync.
fn first_difference(
    world: &World,
    may_lag: impl Fn(TopicPartition, Option<Span>) -> bool,
) -> Option<String> {
    let view = world.hosts().iter().find_map(Host::view)?;
    let logs: Vec<_> = world.hosts().iter().map(Host::logs).collect();
    view.partitions().find_map(|(topic, partition)| {
        let (place, state) = (Place::from(partition), view.image.partition(partition)?);
        let log = |node: &NodeId| {
            logs.get(usize::from(BrokerId::of_node(node.0)?.0))?
                .get(&place)
        };
        if may_lag(
            partition,
            state.leader.as_ref().and_then(log).map(|it| it.0),
        ) {
            return None;
        }
        let found: Vec<_> = state.replicas.iter().map(log).collect();
        let is_healed = state.leader == state.replicas.first().copied()
            && state.isr.len() == state.replicas.len()
            && found
                .iter()
                .all(|log| log.zip(found[0]).is_some_and(has_caught_up));
        (!is_healed).then(|| format!("{}-{}: {state:?}, {found:?}", topic.name, place.partition))
    })
}

/// A follower may start later than its leader: a former leader may have deleted records without an acknowledgement.
const fn has_caught_up(((own, is_settled), (leader, _)): (&(Span, bool), &(Span, bool))) -> bool {
    *is_settled && own.log_end == leader.log_end && own.log_start >= leader.log_start
}

/// First offset, leader epoch and number of records of each batch.
fn outline(log: &[u8]) -> Vec<(i64, i32, i32)> {
    let headers = batches(log).map_while(Result::ok).map(|it| *it.header());
    headers
        .map(|it| (it.base_offset().0, it.leader_epoch().0, it.record_count()))
        .collect()
}

/// Offset and value of the newest committed record of each key. A replica may have dropped a tombstone, so none counts.
fn newest(log: &[u8]) -> BTreeMap<Vec<u8>, (i64, Vec<u8>)> {
    let (mut newest, mut scratch) = (BTreeMap::new(), Decompressor::new());
    let replay = Replay::of(batches(log).map_while(Result::ok));
    let stored = batches(log).map_while(Result::ok);
    for batch in stored.filter(|batch| replay.counts(batch)) {
        let read = records(&batch, &mut scratch, DecompressLimits::default());
        for record in read.into_iter().flatten().map_while(Result::ok) {
            let key = record.key.unwrap_or_default().to_vec();
            match record.value {
                Some(value) => newest.insert(key, (record.offset.0, value.to_vec())),
                None => newest.remove(&key),
            };
        }
    }
    newest
}
