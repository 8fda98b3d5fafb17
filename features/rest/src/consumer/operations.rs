//! The requests to an instance.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_client::calls::PartitionName;
use chronik_client::{EARLIEST, IfMissing, LATEST, LogMark, list_offset_as, list_offsets};
use chronik_http::Response;
use chronik_model::{Offset, PartitionIndex, TopicName};
use chronik_runtime::sync::lock;
use chronik_schema::json::RawJson;
use regex::RegexBuilder;
use serde_json::{Value, json};

use super::offsets::{self, Offsets};
use super::{Instance, Phase, Present, Source, State, keeper, poll};
use crate::Call;
use crate::format::{V2, answer};
use crate::lists::{check_partition, no_topic};
use crate::raw::{Field, Fields};
use crate::refusal::{Done, Refusal, WRONG_STATE};
use crate::route::topic_name;
use crate::stream::time_ms;

/// Of one subscription.
const MAX_TOPICS: usize = 1_000;
/// Of one request.
const MAX_PARTITIONS: usize = 10_000;
/// Of the text of a pattern, and of what it compiles to.
const MAX_PATTERN_BYTES: (usize, usize) = (4 << 10, 256 << 10);
/// How long a deletion waits for the instance to leave its group.
const LEAVE_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Delete,
    Subscribe,
    Subscription,
    Unsubscribe,
    Assign,
    Assignments,
    Read,
    Commit,
    Committed,
    Seek,
    /// To a time as ListOffsets names it.
    SeekTo(i64),
}

impl Operation {
    /// `path` is what follows the name of the instance.
    pub(crate) fn of(method: &str, path: &[&str]) -> Option<Self> {
        Some(match (method, path) {
            ("DELETE", []) => Self::Delete,
            ("POST", ["subscription"]) => Self::Subscribe,
            ("GET", ["subscription"]) => Self::Subscription,
            ("DELETE", ["subscription"]) => Self::Unsubscribe,
            ("POST", ["assignments"]) => Self::Assign,
            ("GET", ["assignments"]) => Self::Assignments,
            ("GET", ["records"]) => Self::Read,
            ("POST", ["offsets"]) => Self::Commit,
            ("GET", ["offsets"]) => Self::Committed,
            ("POST", ["positions"]) => Self::Seek,
            ("POST", ["positions", "beginning"]) => Self::SeekTo(EARLIEST),
            ("POST", ["positions", "end"]) => Self::SeekTo(LATEST),
            _ => return None,
        })
    }

    pub(super) fn run(
        self,
        call: &mut Call<'_>,
        instance: &Instance,
        body: Fields<'_>,
    ) -> Done<Response> {
        let partitions = || body.take(["partitions"]).map(|[it]| it);
        match self {
            Self::Read => return poll::read(call, instance),
            Self::Subscription => return Ok(answer(V2, &subscription(instance)?)),
            Self::Assignments => {
                let own: Value = instance.joined()?.positions.keys().map(named).collect();
                return Ok(answer(V2, &json!({"partitions": own})));
            }
            Self::Committed => return Ok(answer(V2, &committed(call, instance, partitions()?)?)),
            Self::Commit => {
                // Offsets under another name must not commit all that was read.
                let [offsets] = body.exactly(["offsets"])?;
                commit(call, instance, offsets)?;
                return Ok(answer(V2, &json!([])));
            }
            Self::Delete => delete(call, instance),
            Self::Subscribe => subscribe(call, instance, body)?,
            Self::Unsubscribe => switch(call, instance, Source::Nothing, Vec::new())?,
            Self::Assign => assign(call, instance, partitions()?)?,
            Self::Seek => seek(call, instance, body)?,
            Self::SeekTo(mark) => {
                let mut places = places(partitions()?)?;
                if places.is_empty() {
                    places.extend(instance.joined()?.positions.keys().cloned());
                }
                let marks = places.into_iter().map(|it| (it, mark)).collect();
                move_to(call, instance, Vec::new(), marks)?;
            }
        }
        Ok(Response::empty(204))
    }
}

fn delete(call: &mut Call<'_>, instance: &Instance) {
    instance.commit_by_itself(call);
    instance.change(|state| (state.has_ended, state.moves) = (true, state.moves + 1));
    let (mut state, deadline) = (lock(&instance.state), Instant::now() + LEAVE_WAIT);
    while !state.is_gone && Instant::now() < deadline {
        state = instance.wait(state, deadline);
    }
}

fn subscribe(call: &mut Call<'_>, instance: &Instance, body: Fields<'_>) -> Done<()> {
    let [topics, pattern] = body.take(["topics", "topic_pattern"])?;
    let name = |it: RawJson<'_>| topic_name(&it.string().ok_or_else(|| topics.must_be("names"))?);
    let names = topics.items(MAX_TOPICS)?.into_iter().map(name);
    let names = names.collect::<Done<Vec<_>>>()?;
    let source = match (pattern.text()?, names.is_empty()) {
        (None, _) if topics.value.is_none() => {
            return Err(topics.must_be("given, or topic_pattern"));
        }
        (None, true) => Source::Nothing,
        (None, false) => Source::Topics(names),
        (Some(_), false) => {
            return Err(Refusal::new(
                WRONG_STATE,
                "give topics or topic_pattern, not both",
            ));
        }
        (Some(text), true) => {
            // As in Java, it has to match the whole name.
            let whole = (text.len() <= MAX_PATTERN_BYTES.0).then(|| format!("^(?:{text})$"));
            let built = whole.and_then(|it| {
                let mut builder = RegexBuilder::new(&it);
                builder.size_limit(MAX_PATTERN_BYTES.1).build().ok()
            });
            let wrong = || pattern.must_be("a short regular expression without look-around");
            Source::Pattern(built.ok_or_else(wrong)?)
        }
    };
    // A topic that the caller may not see is an error now, and not an empty read later.
    keeper::partition_counts(call.client, &source)?;
    switch(call, instance, source, Vec::new())
}

fn subscription(instance: &Instance) -> Done<Value> {
    let mut state = lock(&instance.state);
    if matches!(state.source, Source::Pattern(_)) {
        drop(state);
        state = instance.joined()?;
    }
    let names = match &state.source {
        Source::Topics(names) => names,
        Source::Nothing | Source::Assigned | Source::Pattern(_) => &state.topics,
    };
    Ok(json!({"topics": Vec::from_iter(names.iter().map(|it| it.as_str()))}))
}

fn assign(call: &mut Call<'_>, instance: &Instance, partitions: Field<'_>) -> Done<()> {
    let places = places(partitions)?;
    check_places(call, &places)?;
    match (partitions.value, places.is_empty()) {
        (None, _) => Err(partitions.must_be("given")),
        (_, true) => switch(call, instance, Source::Nothing, places),
        (_, false) => switch(call, instance, Source::Assigned, places),
    }
}

/// Gives the instance another source, and the partitions that were assigned.
fn switch(
    call: &mut Call<'_>,
    instance: &Instance,
    source: Source,
    places: Vec<PartitionName>,
) -> Done<()> {
    instance.commit_by_itself(call);
    instance.change(|state: &mut State| {
        let was_subscribed = state.is_subscribed();
        let subscribes = matches!(source, Source::Topics(_) | Source::Pattern(_));
        if (subscribes && matches!(state.source, Source::Assigned))
            || (was_subscribed && matches!(source, Source::Assigned))
        {
            let why = "an instance has a subscription or assignments, not both: delete its subscription first";
            return Err(Refusal::new(WRONG_STATE, why));
        }
        (state.source, state.member, state.failure) = (source, None, None);
        state.subscriptions += 1;
        state.topics.clear();
        if subscribes {
            state.begin_to_join();
        } else {
            state.phase = Phase::Settled;
            state.assign(places);
        }
        Ok(())
    })
}

/// Without offsets it commits the positions. An offset is that of the last record that is done, so the group gets the next.
fn commit(call: &mut Call<'_>, instance: &Instance, list: Field<'_>) -> Done<()> {
    let mut offsets = Offsets::new();
    for item in list.items(MAX_PARTITIONS)? {
        let [offset, metadata] = Fields::of(item)?.pick(["offset", "metadata"])?;
        let done = offset.long()?.ok_or_else(|| offset.must_be("given"))?;
        let metadata = metadata.text()?.unwrap_or_default();
        offsets.insert(place(item)?, (Offset(done.saturating_add(1)), metadata));
    }
    check_places(call, &Vec::from_iter(offsets.keys().cloned()))?;
    let (state, present) = (instance.joined()?, Present::of(call.rest));
    (offsets.keys()).try_for_each(|it| check_is_read(&state, &it.0, &present))?;
    if list.value.is_none() {
        let known = state.positions.iter();
        offsets.extend(known.filter_map(|(at, it)| Some((at.clone(), (it.next?, String::new())))));
    }
    instance.commit(call, state, offsets)
}

/// Whether an offset that the caller names is one of the present topic.
fn check_is_read(state: &State, topic: &TopicName, present: &Present) -> Done<()> {
    present.id(topic.as_str()).ok_or_else(|| no_topic(topic))?;
    if state.is_outdated(topic, present) {
        let why = format!(
            "{topic} was deleted and created anew, so these offsets are those of other records: read again"
        );
        return Err(Refusal::new(WRONG_STATE, why));
    }
    Ok(())
}

/// Without partitions it tells of those that the instance has.
fn committed(call: &mut Call<'_>, instance: &Instance, partitions: Field<'_>) -> Done<Value> {
    let mut places = places(partitions)?;
    if partitions.value.is_none() {
        places.extend(instance.joined()?.positions.keys().cloned());
    }
    let found = offsets::committed(call.client, &instance.group, &places)?;
    let told = found.iter().map(|((topic, index), (offset, metadata))| {
        json!({"topic": topic.as_str(), "partition": index.0, "offset": offset.0, "metadata": metadata})
    });
    Ok(json!({"offsets": told.collect::<Value>()}))
}

fn seek(call: &mut Call<'_>, instance: &Instance, body: Fields<'_>) -> Done<()> {
    let [offsets, times] = body.take(["offsets", "timestamps"])?;
    let (mut targets, mut marks) = (Vec::new(), Vec::new());
    for item in offsets.items(MAX_PARTITIONS)? {
        let [offset] = Fields::of(item)?.pick(["offset"])?;
        let offset = offset.long()?.ok_or_else(|| offset.must_be("given"))?;
        targets.push((place(item)?, Offset(offset)));
    }
    for item in times.items(MAX_PARTITIONS)? {
        let [time] = Fields::of(item)?.pick(["timestamp"])?;
        marks.push((
            place(item)?,
            time_ms(time)?.ok_or_else(|| time.must_be("given"))?,
        ));
    }
    if offsets.value.or(times.value).is_none() {
        return Err(offsets.must_be("given, or timestamps"));
    }
    move_to(call, instance, targets, marks)
}

/// Moves all of these partitions, or none. `marks` are times as ListOffsets names them.
fn move_to(
    call: &mut Call<'_>,
    instance: &Instance,
    mut targets: Vec<(PartitionName, Offset)>,
    marks: Vec<(PartitionName, i64)>,
) -> Done<()> {
    check_places(call, &Vec::from_iter(marks.iter().map(|it| it.0.clone())))?;
    let (isolation, given) = (instance.settings.isolation, targets.len());
    for same in marks.chunk_by(|a, b| a.1 == b.1) {
        let places = Vec::from_iter(same.iter().map(|it| it.0.clone()));
        let timestamp = same.first().map_or(LATEST, |it| it.1);
        for (place, mut offset) in list_offsets(
            call.client,
            &places,
            LogMark {
                timestamp,
                isolation,
            },
        )? {
            if offset < Offset::ZERO {
                // No record is that young.
                offset = list_offset_as(call.client, &place.0, place.1, LATEST, isolation)?;
            }
            targets.push((place, offset));
        }
    }
    let mut state = instance.joined()?;
    if let Some(((topic, index), _)) = targets
        .iter()
        .find(|it| !state.positions.contains_key(&it.0))
    {
        let why = format!(
            "the instance does not have {topic} [{}]: see its assignments",
            index.0
        );
        return Err(Refusal::new(WRONG_STATE, why));
    }
    let present = Present::of(call.rest);
    (targets.iter().take(given)).try_for_each(|it| check_is_read(&state, &it.0.0, &present))?;
    for (place, offset) in targets {
        state.follow(&place.0, &present);
        state.positions.entry(place).or_default().next = Some(offset);
    }
    state.moves += 1;
    Ok(())
}

/// In their order, each once.
fn places(list: Field<'_>) -> Done<Vec<PartitionName>> {
    let places = list.items(MAX_PARTITIONS)?.into_iter().map(place);
    let mut places = places.collect::<Done<Vec<_>>>()?;
    places.sort_unstable();
    places.dedup();
    Ok(places)
}

fn place(item: RawJson<'_>) -> Done<PartitionName> {
    let [topic, partition] = Fields::of(item)?.pick(["topic", "partition"])?;
    let name = topic_name(&topic.required_text()?)?;
    let index = partition.int()?.ok_or_else(|| partition.must_be("given"))?;
    Ok((name, PartitionIndex(index)))
}

/// Whether the cluster has them.
fn check_places(call: &mut Call<'_>, places: &[PartitionName]) -> Done<()> {
    let mut highest = BTreeMap::new();
    for (topic, index) in places {
        let known = highest.entry(topic).or_insert(*index);
        *known = (*known).max(*index);
    }
    let mut all = highest.into_iter();
    all.try_for_each(|(name, index)| check_partition(&call.topic(name, IfMissing::Fail)?, index))
}

fn named((topic, index): &PartitionName) -> Value {
    json!({"topic": topic.as_str(), "partition": index.0})
}
