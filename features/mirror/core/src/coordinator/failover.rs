//! Opens all topics without a word to the source, and reports what that may have cost.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client_core::calls::{self, ProducerState};
use chronik_model::IntoBTree;
use chronik_protocol::own::mirror::{Ends, Field, Phase, TopicChange};

use super::Obstacle::Refused;
use super::ends::{self, LocatedPartition};
use super::state::{Order, State, Step};
use super::{Attempt, MAX_LINES, MirrorCoordinator, listed, promotion};
use crate::progress::Progress;
use crate::runtime::Target;

pub(super) async fn step(mirror: &MirrorCoordinator, order: &Order, skip: i32) -> Attempt {
    let waiting = || mirror.topics(&[Phase::Following, Phase::Orphaned]);
    let topics = mirror.topics(&[Phase::Sealed]);
    if waiting().is_empty() && topics.is_empty() {
        return Err(Refused("no topic is left to fail over".to_owned()));
    }
    if order.step == Step::Checking || !waiting().is_empty() {
        let seal = |_: &mut State, order: &mut Order| {
            order.step = Step::Sealed;
            Ok(waiting()
                .iter()
                .map(|it| TopicChange::Seal(it.id))
                .collect())
        };
        return mirror.advance(order, seal).await;
    }
    let partitions = LocatedPartition::here(&topics);
    let ends = promotion::settled(mirror, &partitions).await?;
    let now_ms = mirror.handle.now().wall_ms;
    let mut report = vec![format!(
        "Opened {} without the source.",
        promotion::size(&topics)
    )];
    report.push("The source is not fenced. If it runs or returns, keep its producers away: for 24 hours the mirror quarantines their records.".to_owned());
    // A report is cut short, so what matters most comes first.
    let (torn, aborted) = transactions(mirror, &partitions, &ends).await?;
    let (sums, lags) = lags(&partitions, &ends, now_ms);
    report.extend([torn, sums, aborted, lags].concat());
    (report.iter().skip(MAX_LINES - 1)).for_each(|it| mirror.info(&format!("failover: {it}")));
    let open = |state: &mut State, lines: &mut Vec<String>| {
        lines.clone_from(&report);
        state.is_finished = true;
        promotion::open(state, &topics, &ends, skip, now_ms)
    };
    mirror.conclude(order, None, open).await
}

/// The sums, and each partition that is known to lack records.
fn lags(partitions: &[LocatedPartition], ends: &[Ends], now_ms: i64) -> (Vec<String>, Vec<String>) {
    assert_eq!(partitions.len(), ends.len());
    let (mut lines, mut unknown, mut sum, mut oldest_ms) = (Vec::new(), Vec::new(), 0i64, None);
    for (partition, ends) in partitions.iter().zip(ends) {
        let progress = Progress::decode(&ends.progress).unwrap_or_default();
        let Some(source_end) = progress.source_end else {
            unknown.push(partition.to_string());
            continue;
        };
        oldest_ms = progress.caught_up_ms.into_iter().chain(oldest_ms).min();
        let (end, lag) = (
            ends.log_end.0,
            source_end.0.saturating_sub(ends.log_end.0).max(0),
        );
        sum = sum.saturating_add(lag);
        lines.extend(
            (lag > 0).then(|| {
                format!("{partition} ends at offset {end}, and was {lag} offsets behind.")
            }),
        );
    }
    let seconds = oldest_ms.map(|it| now_ms.saturating_sub(it).max(0) / 1000 + 1);
    let since =
        seconds.map(|it| format!("What the source took in the last {it} s may be missing, also a part of any transaction that it committed then."));
    let unknown =
        (!unknown.is_empty()).then(|| format!("The lag of {} is not known.", listed(&unknown)));
    let sum = format!("The last known lag is {sum} offsets.");
    (
        [sum].into_iter().chain(since).chain(unknown).collect(),
        lines,
    )
}

/// One line for each transaction that the leaders will abort: those that may be torn, and the others.
async fn transactions(
    mirror: &MirrorCoordinator,
    partitions: &[LocatedPartition],
    ends: &[Ends],
) -> Attempt<(Vec<String>, Vec<String>)> {
    let open = ends.iter().flat_map(|it| &it.open_transactions);
    let open: BTreeSet<_> = open.map(|it| it.0.0).into_btree();
    if open.is_empty() {
        return Ok(Default::default());
    }
    let mut by_producer: BTreeMap<i64, Vec<(&LocatedPartition, ProducerState)>> = BTreeMap::new();
    for (partition, states) in partitions
        .iter()
        .zip(producers(mirror, partitions, &open).await?)
    {
        for state in states {
            by_producer
                .entry(state.producer_id.0)
                .or_default()
                .push((partition, state));
        }
    }
    let (mut torn, mut whole) = (Vec::new(), Vec::new());
    for (producer, states) in &by_producer {
        let (open, ended): (Vec<_>, Vec<_>) =
            (states.iter()).partition(|it| it.1.current_txn_start_offset >= 0);
        let age = |it: &ProducerState| (it.producer_epoch, it.last_timestamp);
        let Some(begun) = open.iter().map(|it| age(&it.1)).min() else {
            continue;
        };
        let from = |it: &&(&LocatedPartition, ProducerState)| {
            format!("{} from offset {}", it.0, it.1.current_txn_start_offset)
        };
        let aborted = listed(&open.iter().map(from).collect::<Vec<_>>());
        // A marker has a later time than the records that it ends, or under protocol 2 a higher epoch.
        let later = ended.iter().filter(|it| age(&it.1) > begun);
        match later.map(|it| it.0.to_string()).collect::<Vec<_>>().as_slice() {
            [] => whole.push(format!("The open transaction of producer {producer} is aborted in {aborted}.")),
            later => torn.push(format!(
                "The transaction of producer {producer} may be torn: it is aborted in {aborted}, and has a marker in {}.",
                listed(later)
            )),
        }
    }
    Ok((torn, whole))
}

/// What each partition knows of these producers, and of any other with an open transaction.
async fn producers(
    mirror: &MirrorCoordinator,
    partitions: &[LocatedPartition],
    ids: &BTreeSet<i64>,
) -> Attempt<Vec<Vec<ProducerState>>> {
    let ask = async |leader: Target, partitions: &[&LocatedPartition]| {
        let mut found = Vec::new();
        for some in partitions.chunks(PARTITIONS_AT_ONCE) {
            let call = calls::describe_producers(&Vec::from_iter(some.iter().map(|it| it.name())));
            let mut answers = mirror.here.call(&leader, &call).await?;
            for states in answers.values_mut().flatten() {
                states.retain(|it| {
                    ids.contains(&it.producer_id.0) || it.current_txn_start_offset >= 0
                });
                states.shrink_to_fit();
            }
            found.extend(ends::explained(answers, "read the producers of"));
        }
        Ok(found)
    };
    ends::all(ends::of_leaders(partitions, ask).await)
}

/// A partition that Flink writes has 100,000 producers or more, which take 4 MB of an answer.
const PARTITIONS_AT_ONCE: usize = 8;
