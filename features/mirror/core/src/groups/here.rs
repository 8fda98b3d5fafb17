//! What the tasks of groups ask of this cluster.

use std::collections::BTreeMap;

use chronik_executor::join_all;
use chronik_messages::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use chronik_model::batch::partition_for_group;
use chronik_model::codec::field::Field;
use chronik_model::{ErrorCode, NodeId, Offset, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::handover::{
    GroupCopy, HandoverEntry, HandoverRequest, HandoverResponse, HandoverStep, ProducerCopy,
    Standing, Warrant,
};
use chronik_protocol::own::mirror::{self, MirrorRequest, MirrorResponse};

use super::{AT_ONCE, Ends, Scope};
use crate::progress::{Progress, State};
use crate::runtime::{Cluster, Failure, Handle, Target};

/// By group or transactional id.
pub(super) type Answers = BTreeMap<String, Result<Standing, Failure>>;

/// A note of a group is cut here, in characters.
const NOTE_CHARS: usize = 500;

/// The groups that the mirror holds or has opened.
///
/// # Errors
/// A broker has not answered, or one of its coordinators loads.
pub async fn list(here: &Cluster, mirror: &str) -> Result<Vec<HandoverEntry>, Failure> {
    let (entries, failure) = list_some(here, mirror).await;
    failure.map_or(Ok(entries), Err)
}

/// The same from the brokers that answer, and why another did not.
pub(super) async fn list_some(
    here: &Cluster,
    mirror: &str,
) -> (Vec<HandoverEntry>, Option<Failure>) {
    let brokers = here.nodes().await.unwrap_or_default().into_iter();
    let (mut entries, mut failure) = (Vec::new(), None);
    for answer in join_all(brokers.map(|it| ask(here, it, mirror, HandoverStep::List))).await {
        match answer {
            Ok(listed) => entries.extend(listed),
            Err(error) => failure = Some(error),
        }
    }
    (entries, failure)
}

/// Hands each group to its coordinator, once.
pub(super) async fn store(here: &Cluster, scope: &Scope, mut copies: Vec<GroupCopy>) -> Answers {
    for copy in &mut copies {
        copy.note = copy.note.chars().take(NOTE_CHARS).collect();
    }
    let named = copies.into_iter().map(|it| (it.group_id.clone(), it));
    let step = |groups| HandoverStep::Groups {
        writer: scope.writer,
        topics: scope.topics.keys().map(ToString::to_string).collect(),
        groups,
    };
    let way = (OFFSETS_TOPIC, Target::Group as fn(_) -> _);
    hand_over(here, &scope.name, way, named.collect(), step).await
}

/// Hands each transactional id to its coordinator, once.
pub(crate) async fn import(
    here: &Cluster,
    mirror: &str,
    writer: Warrant,
    copies: Vec<ProducerCopy>,
) -> Answers {
    let named = (copies.into_iter()).map(|it| (it.transactional_id.clone(), it));
    let step = |producers| HandoverStep::Producers { writer, producers };
    let way = (TRANSACTIONS_TOPIC, Target::Transaction as fn(_) -> _);
    hand_over(here, mirror, way, named.collect(), step).await
}

/// Whether a refusal is one of those that end by themselves within moments.
pub(super) fn passes(failure: &Failure) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, InvalidUpdateVersion, NotCoordinator};
    let passing = [
        CoordinatorLoadInProgress,
        InvalidUpdateVersion,
        NotCoordinator,
    ];
    failure.code().is_some_and(|code| passing.contains(&code))
}

/// Whether `reached` of each partition is at its end or beyond. The error names one that is not.
pub(super) async fn has_passed(
    handle: &Handle,
    here: &Cluster,
    ends: &Ends,
    reached: fn(&mirror::Ends) -> Offset,
) -> Result<(), String> {
    let view = handle.view();
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for ((name, index), end) in ends {
        let found = view.image.topic_by_name(name.as_str());
        let found = found.and_then(|topic| Some((topic.id, topic.partition(*index)?.leader)));
        if found.is_none() && *end == Offset::ZERO {
            continue;
        }
        let Some((topic_id, Some(leader))) = found else {
            return Err(format!("{name} [{}] has no leader here", index.0));
        };
        let partition = TopicPartition {
            topic_id,
            partition: *index,
        };
        (by_leader.entry(leader).or_default()).push((name, partition, *end));
    }
    let ask = async |(leader, partitions): (NodeId, Vec<(_, TopicPartition, Offset)>)| {
        let request = MirrorRequest::Ends(partitions.iter().map(|it| it.1).collect());
        let request = OwnRequest::<{ ApiKey::Mirror.code() }>(request.encode());
        let answer = here.call(&Target::Broker(leader), &request).await;
        let answer = MirrorResponse::decode(&answer.map_err(|it| it.to_string())?.0);
        let mut answers = answer.map_err(|it| it.to_string())?.ends.into_iter();
        partitions
            .into_iter()
            .try_for_each(|(name, partition, end)| {
                let index = partition.partition.0;
                match answers.next().and_then(Result::ok) {
                    Some(it) if may_differ(&it, end) => Err(format!(
                        "{name} [{index}] may have other records here than at the source"
                    )),
                    Some(it) if reached(&it) >= end => Ok(()),
                    Some(it) => Err(format!(
                        "{name} [{index}] is at offset {} here, and has to reach {end}",
                        reached(&it)
                    )),
                    None => Err(format!("{name} [{index}] has no leader here")),
                }
            })
    };
    let answers = join_all(by_leader.into_iter().map(ask)).await;
    answers.into_iter().collect()
}

/// Whether the source's offsets up to `end` may name other records than this log has, as after a loss there.
fn may_differ(ends: &mirror::Ends, end: Offset) -> bool {
    match Progress::decode(&ends.progress).unwrap_or_default().state {
        State::Copying => false,
        State::Diverged => true,
        State::Starting | State::Paused | State::Waiting | State::Stopped => end < ends.log_end,
    }
}

/// `topic` holds the coordinators, and `target` finds one.
async fn hand_over<T: Clone>(
    here: &Cluster,
    mirror: &str,
    (topic, target): (&str, fn(String) -> Target),
    copies: Vec<(String, T)>,
    step: impl Fn(Vec<T>) -> HandoverStep,
) -> Answers {
    let handle = here.handle();
    if let Some((name, _)) = copies.first()
        && handle.view().image.topic_by_name(topic).is_none()
    {
        // The question creates the topic.
        drop(here.locate(&target(name.clone())).await);
    }
    let (view, mut answers) = (handle.view(), Answers::new());
    let topic = view.image.topic_by_name(topic);
    let mut by_node = BTreeMap::<NodeId, Vec<(String, T)>>::new();
    for (name, copy) in copies {
        let owner =
            topic.and_then(|it| it.partition(partition_for_group(&name, it.partitions.len())));
        let missing = format!("{name:?} has no coordinator here yet");
        let missing = Failure::Refused(ErrorCode::NotCoordinator, missing);
        answers.insert(name.clone(), Err(missing));
        if let Some(node) = owner.and_then(|it| it.leader) {
            by_node.entry(node).or_default().push((name, copy));
        }
    }
    let chunks = by_node.iter();
    let chunks = chunks.flat_map(|(node, all)| all.chunks(AT_ONCE).map(|it| (*node, it)));
    let calls = chunks.map(async |(node, chunk)| {
        let copies = chunk.iter().map(|(_, copy)| copy.clone()).collect();
        (chunk, ask(here, node, mirror, step(copies)).await)
    });
    for (chunk, answer) in join_all(calls).await {
        match answer {
            Ok(entries) => answers.extend(entries.into_iter().map(|it| {
                let what = |code| refused(code, &format!("hand {:?} to its coordinator", it.name));
                (it.name.clone(), it.standing.map_err(what))
            })),
            Err(it) => answers.extend(
                chunk
                    .iter()
                    .map(|(name, _)| (name.clone(), Err(it.clone()))),
            ),
        }
    }
    answers
}

pub(crate) async fn ask(
    here: &Cluster,
    node: NodeId,
    mirror: &str,
    step: HandoverStep,
) -> Result<Vec<HandoverEntry>, Failure> {
    let mirror = mirror.to_owned();
    let request = HandoverRequest { mirror, step }.encode();
    let request = OwnRequest::<{ ApiKey::Handover.code() }>(request);
    let answer = here.call(&Target::Broker(node), &request).await?;
    let answer =
        HandoverResponse::decode(&answer.0).map_err(|it| Failure::Malformed(it.to_string()))?;
    match answer.error {
        Some(code) => Err(refused(code, &format!("ask node {} for groups", node.0))),
        None => Ok(answer.entries),
    }
}

fn refused(code: ErrorCode, what: &str) -> Failure {
    Failure::Refused(code, format!("could not {what}: {}", code.name()))
}
