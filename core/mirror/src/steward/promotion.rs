//! A planned move: nothing is lost or doubled.
//!
//! | Step | What must hold before the next |
//! |---|---|
//! | Checking | The topics are nearly copied, have their ISR, and no group reads them at the source. |
//! | Fencing | The source's leaders have the fence, its ends stand still without a transaction, and all of it is here. |
//! | Sealed | Each ISR has exactly the source's log, and groups and transactional ids are here. Else back to Fencing. |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::TopicImage;
use chronik_model::{LeaderEpoch, Offset, mutant};
use chronik_protocol::own::mirror::{Ends, Field, Phase, Seam, TopicChange};

use super::ends::{self, Mark, Place};
use super::fence::{self, Fences};
use super::state::{Kind, Order, Promotion, State, Step};
use super::watch::Watch;
use super::{Done, Steward, listed, reverse, settings, topics};
use crate::document::matches;
use crate::groups;
use crate::progress::{self, Progress};
use crate::runtime::SeenTopic;

pub(super) async fn step(steward: &Steward, order: &Order, asked: &Promotion) -> Done {
    match order.step {
        Step::Checking => match Box::pin(check(steward, order, asked)).await {
            Ok((chosen, fences)) => begin(steward, order, asked, (&chosen, &fences)).await,
            Err(why) if order.topics.is_empty() => steward.refuse(order, &why).await,
            Err(why) => Err(why),
        },
        Step::Fencing => Box::pin(drain(steward, order, asked)).await,
        Step::Sealed | Step::Turning | Step::Undoing => {
            Box::pin(finish(steward, order, asked)).await
        }
    }
}

/// The ends of sealed topics, once the whole ISR of each partition has exactly that log.
pub(super) async fn settled(steward: &Steward, places: &[Place]) -> Done<Vec<Ends>> {
    let ends = ends::all(ends::exact(&steward.here, places).await)?;
    for (place, ends) in places.iter().zip(&ends) {
        if ends.phase != Some(Phase::Sealed) || !(ends.is_settled || mutant!(PromotedWithoutIsr)) {
            return Err(format!(
                "not all replicas in the ISR of {place} have its last records, or they are too few"
            ));
        }
    }
    Ok(ends)
}

/// The changes that open sealed topics at these ends, and what the state keeps of them.
pub(super) fn open(
    state: &mut State,
    topics: &[Arc<TopicImage>],
    ends: &[Ends],
    skip: i32,
    now_ms: i64,
) -> Vec<TopicChange> {
    let mut seams = ends.iter().map(|it| Seam {
        leader_epoch: it.leader_epoch,
        end: it.log_end,
        last_epoch: it.last_epoch,
        skip,
    });
    let open = |topic: &Arc<TopicImage>| {
        state
            .opened
            .insert(topic.name.to_string(), Watch::beginning(now_ms));
        state.tails.remove(topic.name.as_str());
        TopicChange::Open {
            topic: topic.id,
            seams: seams.by_ref().take(topic.partitions.len()).collect(),
        }
    };
    topics.iter().map(open).collect()
}

/// `2 topics with 6 partitions`.
pub(super) fn size(topics: &[Arc<TopicImage>]) -> String {
    let counted =
        |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    let partitions = topics.iter().map(|it| it.partitions.len()).sum();
    format!(
        "{} with {}",
        counted(topics.len(), "topic"),
        counted(partitions, "partition")
    )
}

fn chosen(steward: &Steward, asked: &Promotion) -> Vec<Arc<TopicImage>> {
    let mut topics = steward.topics(&[Phase::Following, Phase::Sealed, Phase::Orphaned]);
    let is_named = |name: &str| asked.patterns.iter().any(|it| matches(it, name));
    topics.retain(|it| asked.patterns.is_empty() || is_named(it.name.as_str()));
    topics
}

/// The topics to promote, and the fences that they lack.
async fn check(
    steward: &Steward,
    order: &Order,
    asked: &Promotion,
) -> Done<(Vec<Arc<TopicImage>>, Fences)> {
    if steward.stored().document.is_paused {
        return Err("the mirror is paused. Resume it first".to_owned());
    }
    steward
        .patiently(MAX_LAG, async || topics::follow(steward).await)
        .await?;
    let chosen = chosen(steward, asked);
    let is_unused = |pattern: &&String| !chosen.iter().any(|it| matches(pattern, it.name.as_str()));
    if let Some(pattern) = asked.patterns.iter().find(is_unused) {
        return Err(format!(
            "the mirror has no topic {pattern} that is not open. See its topics with `mirror status`"
        ));
    }
    if chosen.is_empty() {
        return Err("the mirror has no topic that is not open".to_owned());
    }
    let new = |phases: &[Phase]| {
        let mut topics = steward.topics(phases);
        topics.retain(|it| {
            chosen.iter().any(|one| one.id == it.id) && !order.topics.contains(it.name.as_str())
        });
        topics
    };
    let fences = steward.patiently(MAX_LAG, async || {
        if let Some(topic) = new(&[Phase::Sealed]).first() {
            return Err(format!("the log of {} is still being cut. See `mirror status`", topic.name));
        }
        check_orphans(steward, &new(&[Phase::Orphaned])).await?;
        let following = new(&[Phase::Following]);
        let seen = ends::twins(steward, &following).await?;
        check_readers(steward, asked, &following).await?;
        settings::follow(steward).await?;
        let (fences, open) = fence::plan(steward, &seen).await?;
        if !open.is_empty() && !asked.is_cut_off {
            return Err(format!(
                "the mirror may not fence {} at the source. Give its user AlterConfigs on these topics, or cut the clients off and use --fenced",
                listed(&open)
            ));
        }
        let places: Vec<_> = seen.iter().flat_map(Place::there).collect();
        let ends = ends::all(ends::marks(&steward.source, &places, Mark::End).await)?;
        Ok((fences, places.iter().map(Place::key).zip(ends).collect::<BTreeMap<_, _>>()))
    });
    let (fences, goals) = Box::pin(fences).await?;
    let has_caught_up = async || {
        let places = Place::here(&new(&[Phase::Following]));
        let goals: Vec<_> = places
            .iter()
            .map(|it| goals.get(&it.key()).copied().unwrap_or_default())
            .collect();
        reached(steward, &places, &goals).await
    };
    let lag = steward.patiently(MAX_LAG, has_caught_up).await;
    lag.map_err(|why| format!("{why}. Try again when `mirror status` shows no lag"))?;
    Ok((chosen, fences))
}

/// An orphan whose name lives on at the source would hide the new topic's records.
async fn check_orphans(steward: &Steward, orphans: &[Arc<TopicImage>]) -> Done {
    let seen = ends::seen(steward, orphans).await?;
    seen.iter().find(|it| !topics::is_gone(it)).map_or(Ok(()), |it| {
        let name = &it.name;
        Err(format!("topic {name} is orphaned, and the source has another of its name. Delete it here to have that one copied"))
    })
}

async fn check_readers(steward: &Steward, asked: &Promotion, topics: &[Arc<TopicImage>]) -> Done {
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    if asked.is_cut_off || names.is_empty() {
        return Ok(());
    }
    match groups::readers(&steward.source, &names).await?.as_slice() {
        [] => Ok(()),
        readers => Err(format!(
            "groups still read these topics at the source, and would get no more records: {}. Move their consumers here first",
            listed(readers)
        )),
    }
}

async fn begin(
    steward: &Steward,
    order: &Order,
    asked: &Promotion,
    (chosen, fences): (&[Arc<TopicImage>], &Fences),
) -> Done {
    let mut lines = fence::lines(fences);
    if asked.patterns.is_empty() {
        let left_behind = super::few(topics::follow(steward).await?);
        lines.extend(left_behind.iter().map(|it| format!("Note: {it}.")));
    }
    if asked.is_dry_run {
        lines.insert(
            0,
            format!("Nothing stands against the promotion of {}.", size(chosen)),
        );
        let report = |_: &mut State, report: &mut Vec<String>| {
            report.clone_from(&lines);
            Vec::new()
        };
        return steward.conclude(order, None, report).await;
    }
    let now_ms = steward.handle.now().wall_ms;
    let fence = |state: &mut State, order: &mut Order| {
        for (topic, fence) in fences {
            state
                .fences
                .entry(topic.clone())
                .or_insert_with(|| fence.clone());
        }
        order
            .topics
            .extend(chosen.iter().map(|it| it.name.to_string()));
        order.lines.clone_from(&lines);
        order.fenced_ms.get_or_insert(now_ms);
        order.step = Step::Fencing;
        Ok(Vec::new())
    };
    steward.advance(order, fence).await
}

async fn drain(steward: &Steward, order: &Order, asked: &Promotion) -> Done {
    let fences = steward.stored().document.steward.fences.clone();
    let following = steward.topics_of(order, &[Phase::Following]);
    let seen = ends::twins(steward, &following).await?;
    let still = async || {
        if !mutant!(PromotedUnfenced) {
            fence::hold(steward, &fences, &seen).await?;
        }
        stable_ends(steward, &fences, &seen).await
    };
    let goals = still().await?;
    if !is_exact(&fences, &seen) && !mutant!(PromotedUnfenced) {
        steward.handle.sleep(STILLNESS).await;
        let places = seen.iter().flat_map(Place::there);
        if let Some((place, _)) = places
            .zip(goals.iter().zip(still().await?))
            .find(|(_, (old, new))| *old != new)
        {
            return Err(format!("somebody still writes to {place} at the source"));
        }
    }
    let places = Place::here(&following);
    steward
        .patiently(STILLNESS, async || reached(steward, &places, &goals).await)
        .await?;
    let seal = |_: &mut State, order: &mut Order| {
        let chosen = chosen(steward, asked);
        // A topic that came meanwhile has no fence yet.
        if chosen
            .iter()
            .any(|it| !order.topics.contains(it.name.as_str()))
        {
            order.step = Step::Checking;
            return Ok(Vec::new());
        }
        order.step = Step::Sealed;
        let raises = following
            .iter()
            .zip(&seen)
            .flat_map(|(here, there)| topics::raises(here, there));
        Ok(raises
            .chain(chosen.iter().map(|it| TopicChange::Seal(it.id)))
            .collect())
    };
    steward.advance(order, seal).await
}

async fn finish(steward: &Steward, order: &Order, asked: &Promotion) -> Done {
    let topics = steward.topics_of(order, &[Phase::Sealed]);
    let ends = settled(steward, &Place::here(&topics)).await?;
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    if names.is_empty() {
        return Err("its topics were deleted here".to_owned());
    }
    Box::pin(groups::finish(&steward.handle, &steward.name, &names)).await?;
    if let Err(why) = Box::pin(compare(steward, asked, &topics, &ends)).await {
        let unseal = |_: &mut State, order: &mut Order| {
            (order.step, order.waits_for) = (Step::Fencing, why.clone());
            Ok(topics.iter().map(|it| TopicChange::Unseal(it.id)).collect())
        };
        steward.handle.sleep(STILLNESS / 5).await;
        return steward.advance(order, unseal).await;
    }
    let now_ms = steward.handle.now().wall_ms;
    let pause_ms = now_ms.saturating_sub(order.fenced_ms.unwrap_or(now_ms));
    let opened = |state: &mut State, lines: &mut Vec<String>| {
        lines.insert(
            0,
            format!("Promoted {}, {pause_ms} ms after the fence.", size(&topics)),
        );
        state.is_finished |= asked.patterns.is_empty();
        open(state, &topics, &ends, 0, now_ms)
    };
    let Some(way) = &asked.reverse else {
        return steward.conclude(order, None, opened).await;
    };
    let turn = |state: &mut State, order: &mut Order| {
        (order.kind, order.step) = (Kind::Reverse(way.clone()), Step::Checking);
        order.deadline_ms = order
            .deadline_ms
            .max(now_ms.saturating_add(reverse::LEAST_MS));
        Ok(opened(state, &mut order.lines))
    };
    steward.advance(order, turn).await
}

/// Whether the sealed logs are still those of the fenced source. Only orphans have nothing to compare with.
async fn compare(
    steward: &Steward,
    asked: &Promotion,
    topics: &[Arc<TopicImage>],
    ends: &[Ends],
) -> Done {
    let is_hasty = mutant!(PromotedBehind);
    if is_hasty || mutant!(PromotedUnfenced) {
        return Ok(());
    }
    let ours: BTreeMap<_, _> = Place::here(topics)
        .iter()
        .map(Place::key)
        .zip(ends)
        .collect();
    let fences = steward.stored().document.steward.fences.clone();
    let seen = ends::seen(steward, topics).await?;
    let living = topics
        .iter()
        .zip(&seen)
        .filter(|(_, there)| !topics::is_gone(there));
    let living: Vec<_> = living.map(|it| Arc::clone(it.0)).collect();
    let seen = ends::twins(steward, &living).await?;
    fence::hold(steward, &fences, &seen).await?;
    let places: Vec<_> = seen.iter().flat_map(Place::there).collect();
    let theirs = stable_ends(steward, &fences, &seen).await?;
    let last_epoch = |it: &Place| {
        ours.get(&it.key())
            .map_or(LeaderEpoch::NONE, |it| it.last_epoch)
    };
    let epochs = ends::all(ends::of_epochs(&steward.source, &places, last_epoch).await)?;
    for ((place, end), (epoch, epoch_end)) in places.iter().zip(theirs).zip(epochs) {
        let ours = ours.get(&place.key()).filter(|it| it.log_end == end);
        let ours = ours.ok_or_else(|| format!("the end of {place} has moved at the source"))?;
        // The opening would abort it, and hide records that the source shows.
        let unended = ours.open_transactions.first();
        if let Some((_, first)) = unended.filter(|_| !mutant!(PromotedInTransaction)) {
            return Err(format!(
                "{place} lacks the marker of the transaction from offset {}, which has ended at the source. Delete the topic here to have it copied again",
                first.0
            ));
        }
        // A log that holds no record any more may have forgotten its epochs.
        let is_known = ours.log_start < end && epoch != LeaderEpoch::NONE;
        if is_known && epoch_end < end {
            return Err(format!(
                "the last records of {place} are not those of the source"
            ));
        }
    }
    if asked.patterns.is_empty() {
        topics::follow(steward).await?;
        let new = steward.topics(&[Phase::Following]);
        new.first().map_or(Ok(()), |it| {
            Err(format!("topic {} is new at the source", it.name))
        })?;
    }
    Ok(())
}

/// Whether the leaders' word is enough: no record passes Chronik's fence.
fn is_exact(fences: &Fences, seen: &[SeenTopic]) -> bool {
    seen.iter()
        .all(|it| fences.get(it.name.as_str()).is_some_and(|it| it.has_state))
}

/// The log ends of the source, if all records below them are committed and in no open transaction.
async fn stable_ends(steward: &Steward, fences: &Fences, seen: &[SeenTopic]) -> Done<Vec<Offset>> {
    let places: Vec<_> = seen.iter().flat_map(Place::there).collect();
    let marks: Vec<_> = if is_exact(fences, seen) {
        let ends = ends::all(ends::exact(&steward.source, &places).await)?;
        ends.iter().map(|it| (it.last_stable, it.log_end)).collect()
    } else {
        let stable = ends::all(ends::marks(&steward.source, &places, Mark::Stable).await)?;
        let ends = ends::all(ends::marks(&steward.source, &places, Mark::End).await)?;
        stable.into_iter().zip(ends).collect()
    };
    let open = places
        .iter()
        .zip(&marks)
        .find(|(_, (stable, end))| stable != end);
    match open.filter(|_| !mutant!(PromotedInTransaction)) {
        Some((place, (stable, _))) => Err(format!(
            "{place} has a transaction open at the source from offset {}, or records that its replicas lack",
            stable.0
        )),
        None => Ok(marks.into_iter().map(|it| it.1).collect()),
    }
}

/// Whether each partition here has passed its comparison with the source, has its ISR, and has the records up to its goal.
async fn reached(steward: &Steward, places: &[Place], goals: &[Offset]) -> Done {
    let ends = ends::all(ends::exact(&steward.here, places).await)?;
    for ((place, ends), goal) in places.iter().zip(ends).zip(goals) {
        let progress = Progress::decode(&ends.progress).unwrap_or_default();
        if !ends.has_min_isr {
            return Err(format!("the ISR of {place} is below min.insync.replicas"));
        }
        if progress.state != progress::State::Copying {
            let colon = if progress.reason.is_empty() { "" } else { ": " };
            return Err(format!(
                "{place} is not being copied{colon}{}",
                progress.reason
            ));
        }
        if ends.log_end < *goal && !mutant!(PromotedBehind) {
            return Err(format!(
                "{place} is {} offsets behind the source",
                goal.0.saturating_sub(ends.log_end.0)
            ));
        }
    }
    Ok(())
}

/// A mirror that needs longer to reach the source's ends would keep producers waiting for as long.
const MAX_LAG: Duration = Duration::from_secs(5);
/// A request that Kafka took before it saw the fence is appended within this time.
const STILLNESS: Duration = Duration::from_millis(500);
