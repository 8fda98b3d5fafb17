//! The read of an instance.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use chronik_client::calls::PartitionName;
use chronik_client::{LogMark, Target, Unanswered, committed_by_id, is_transient, offsets_at_once};
use chronik_http::Response;
use chronik_model::{Offset, TopicId, TopicName};
use chronik_runtime::sync::lock;

use super::{Instance, Phase, Position, Present, Source, not_found, offsets};
use crate::Call;
use crate::read::{Page, Reading, deadline};
use crate::refusal::{Done, KAFKA, OTHER_FORMAT, Refusal, WRONG_STATE};

/// Topics of which an instance keeps the ids, although it no longer has their partitions.
const MAX_FORMER_TOPICS: usize = 1_000;

/// The positions at one moment, in the order in which they are read.
struct Plan {
    positions: Vec<(PartitionName, Position)>,
    topic_ids: BTreeMap<TopicName, TopicId>,
    moves: u64,
}

pub(super) fn read(call: &mut Call<'_>, instance: &Instance) -> Done<Response> {
    let (settings, asked) = (&instance.settings, call.asked);
    if !asked.accepted.is_empty() && !asked.accepted.contains(&settings.format) {
        let own = settings.format.media_type();
        let why = format!("the instance has another format: send Accept: {own}");
        return Err(Refusal::new(OTHER_FORMAT, why));
    }
    let reading = Reading {
        format: settings.format,
        isolation: settings.isolation,
        min_bytes: settings.min_bytes,
        max_bytes: asked.number("max_bytes")?.unwrap_or(u64::MAX),
        deadline: deadline(asked.number("timeout")?, settings.wait),
    };
    instance.commit_by_itself(call);
    drop(instance.joined()?);
    loop {
        if let Some(page) = attempt(call, instance, &reading)? {
            return Ok(page.response(reading.format));
        }
        if reading.is_over(call) {
            return Ok(Page::default().response(reading.format));
        }
    }
}

/// One Fetch, or as long a wait. The positions move only if the caller gets the page.
fn attempt(call: &mut Call<'_>, instance: &Instance, reading: &Reading) -> Done<Option<Page>> {
    let mut plan = plan(call, instance)?;
    find_starts(call, instance, &mut plan)?;
    let known = plan.positions.iter();
    let from = known
        .filter_map(|(place, it)| Some((place.clone(), *plan.topic_ids.get(&place.0)?, it.next?)));
    let from: Vec<_> = from.collect();
    if from.is_empty() {
        let state = lock(&instance.state);
        if state.moves == plan.moves {
            drop(instance.wait(state, Instant::now() + reading.wait()));
        }
        return Ok(None);
    }
    let page = reading.fetch(call, &from)?;
    let mut state = lock(&instance.state);
    if state.moves != plan.moves || call.visit.has_gone() {
        return Ok(None);
    }
    for (place, next) in &page.next {
        if let Some(position) = state.positions.get_mut(place) {
            (position.next, position.is_out_of_range) = (*next, next.is_none());
        }
    }
    state.moves += u64::from(!page.next.is_empty());
    if page.last.is_none() {
        return Ok(None);
    }
    state.read_last.clone_from(&page.last);
    Ok(Some(page))
}

fn plan(call: &Call<'_>, instance: &Instance) -> Done<Plan> {
    let mut state = lock(&instance.state);
    if state.has_ended {
        return Err(not_found(call));
    }
    if matches!(state.source, Source::Nothing) {
        let why = "the instance has no partitions: post to its subscription or its assignments";
        return Err(Refusal::new(WRONG_STATE, why));
    }
    if let Some(failure) = &state.failure {
        return Err(failure.clone());
    }
    if matches!(state.phase, Phase::Awaited(_)) {
        state.begin_to_join();
        instance.changed.notify_all();
    }
    if state.phase == Phase::Settled {
        let names = BTreeSet::from_iter(state.positions.keys().map(|it| it.0.clone()));
        let present = Present::of(call.rest);
        if state.topic_ids.len() > names.len() + MAX_FORMER_TOPICS {
            state.topic_ids.retain(|it, _| names.contains(it));
        }
        for name in &names {
            state.follow(name, &present);
        }
    }
    let own = state
        .positions
        .iter()
        .filter(|_| state.phase == Phase::Settled);
    let mut positions: Vec<_> = own.map(|(place, it)| (place.clone(), *it)).collect();
    let served = positions.partition_point(|it| Some(&it.0) <= state.read_last.as_ref());
    positions.rotate_left(served);
    Ok(Plan {
        positions,
        topic_ids: state.topic_ids.clone(),
        moves: state.moves,
    })
}

/// Gives a position to the partitions that have none. One without a leader goes without for now.
fn find_starts(call: &mut Call<'_>, instance: &Instance, plan: &mut Plan) -> Done<()> {
    let mut open: Vec<_> = (plan.positions.iter_mut())
        .filter(|it| it.1.next.is_none() && plan.topic_ids.contains_key(&it.0.0))
        .collect();
    if open.is_empty() {
        return Ok(());
    }
    open.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    let places = Vec::from_iter(
        open.iter()
            .filter_map(|it| Some((*plan.topic_ids.get(&it.0.0)?, it.0.clone()))),
    );
    let answer = committed_by_id(call.client, &instance.group, &places)?;
    let committed = offsets::found(&instance.group, answer)?;
    for (place, position) in &mut open {
        position.committed = committed.get(place).map(|it| it.0);
        position.next = position.committed.filter(|_| !position.is_out_of_range);
    }
    for same in open.chunk_by_mut(|a, b| a.0.0 == b.0.0) {
        let unknown = same.iter().filter(|it| it.1.next.is_none());
        let places = Vec::from_iter(unknown.map(|it| it.0.clone()));
        for (place, offset) in reset(call, instance, &places)? {
            if let Ok(at) = same.binary_search_by(|it| it.0.cmp(&place))
                && let Some((_, position)) = same.get_mut(at)
            {
                position.next = Some(offset);
            }
        }
    }
    let mut state = lock(&instance.state);
    if state.moves == plan.moves {
        (state.positions).extend(open.into_iter().map(|it| it.clone()));
        state.moves += 1;
        plan.moves += 1;
    }
    Ok(())
}

/// Where `auto.offset.reset` begins these partitions of one topic.
fn reset(
    call: &mut Call<'_>,
    instance: &Instance,
    places: &[PartitionName],
) -> Done<Vec<(PartitionName, Offset)>> {
    let Some((topic, first)) = places.first() else {
        return Ok(Vec::new());
    };
    let Some(timestamp) = instance.settings.reset else {
        let why = format!(
            "{topic} [{}] has no offset to begin at, and auto.offset.reset is none: post to the instance's positions",
            first.0
        );
        return Err(Refusal::new(KAFKA, why));
    };
    let mark = LogMark {
        timestamp,
        isolation: instance.settings.isolation,
    };
    // The request then names the leader epochs of the topic that this node has now.
    call.client.forget_topic(topic);
    if call.client.lacks_topic(topic)? {
        return Ok(Vec::new());
    }
    let routed = Vec::from_iter(places.iter().map(|it| (it.clone(), Target::Any)));
    let mut found = Vec::new();
    for (place, told) in places
        .iter()
        .zip(offsets_at_once(call.client, &routed, &[mark]))
    {
        match told {
            Ok(offsets) => found.extend(offsets.first().map(|it| (place.clone(), *it))),
            Err(Unanswered::Refused(code)) if is_transient(code) => {}
            Err(Unanswered::Refused(code)) => {
                return Err(Refusal::of_code(format!("read {topic}"), code, None));
            }
            Err(Unanswered::Failed(error)) => return Err(error.into()),
        }
    }
    Ok(found)
}
