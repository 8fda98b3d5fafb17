//! Keeps producers out of a topic of the source, while its consumers and the markers of its transactions go on.
//!
//! Chronik has a state for that. Kafka has none, so a topic gets a limit that only a marker fits. Tiny records pass the limit,
//! and super users pass an ACL, so a topic gets both where it can. A topic without any ACL gets none: under
//! `allow.everyone.if.no.acl.found` its first ACL would shut out all readers.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::{ErrorCode, TopicId, TopicName};
use chronik_protocol::own::mirror::{MirrorChange, MirrorRequest, TopicChange};
use serde::{Deserialize, Serialize};

use super::ends::{self, Place};
use super::rules::{Acl, create_acls, delete_acls, read_acls};
use super::settings::{self, Edits};
use super::state::is_default;
use super::{Done, Steward, listed};
use crate::runtime::{Failure, SeenTopic, Target};

pub(super) const SIZE_KEY: &str = "max.message.bytes";
/// The size of a marker. Under a lower limit Kafka acknowledges a commit, and the transaction hangs.
pub(super) const MARKER_BYTES: &str = "78";

/// What this mirror sets at one topic of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Fence {
    /// Chronik's state.
    #[serde(rename = "state", skip_serializing_if = "is_default")]
    pub(super) has_state: bool,
    /// The limit. This is the topic's own value from before, or empty if it had none.
    #[serde(rename = "size", skip_serializing_if = "is_default")]
    pub(super) old_size: Option<String>,
    /// [`Acl::fence`].
    #[serde(rename = "acl", skip_serializing_if = "is_default")]
    pub(super) has_acl: bool,
}

/// By topic.
pub(super) type Fences = BTreeMap<String, Fence>;

/// Chooses the fences. A fence that somebody else has set is not ours to lift, so it is left out. The second list has the topics
/// that can get none.
pub(super) async fn plan(steward: &Steward, topics: &[SeenTopic]) -> Done<(Fences, Vec<String>)> {
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    if topics.is_empty() {
        return Ok(Default::default());
    }
    if let Some(fences) = plan_states(steward, &names).await? {
        return Ok((fences, Vec::new()));
    }
    let described = ends::all(settings::describe(&steward.source, &Target::Any, &names).await?)?;
    let limits: Vec<_> = names
        .iter()
        .map(|it| (it.clone(), limit(Some(MARKER_BYTES))))
        .collect();
    let trials = match settings::alter(&steward.source, &limits, true).await {
        Err(unsupported @ Failure::Unsupported(_)) => vec![Err(unsupported); names.len()],
        trials => trials?,
    };
    let acls = changeable_acls(steward).await?;
    let (mut fences, mut open) = (Fences::new(), Vec::new());
    for ((name, described), trial) in names
        .iter()
        .map(TopicName::as_str)
        .zip(described)
        .zip(trials)
    {
        let is_denied = acls.contains(&Acl::fence(name));
        let old_size = described.own.get(SIZE_KEY).cloned().unwrap_or_default();
        let may_limit = match trial {
            Err(failure) if failure.code().is_some_and(|it| !FINAL.contains(&it)) => {
                return Err(failure.into());
            }
            trial => trial.is_ok() && !described.is_fenced(),
        };
        let fence = Fence {
            has_state: false,
            old_size: may_limit.then_some(old_size),
            has_acl: !is_denied && acls.iter().any(|it| it.applies_to(name)),
        };
        if !is_default(&fence) {
            fences.insert(name.to_owned(), fence);
        } else if !is_denied && !described.is_fenced() {
            open.push(name.to_owned());
        }
    }
    Ok((fences, open))
}

/// Sets the fences unless they are there, and succeeds if each leader of these topics has its own.
pub(super) async fn hold(steward: &Steward, fences: &Fences, topics: &[SeenTopic]) -> Done {
    let fenced: Vec<_> = topics
        .iter()
        .filter_map(|it| Some((it, fences.get(it.name.as_str())?)))
        .collect();
    if check(steward, &fenced).await.is_ok() {
        return Ok(());
    }
    let having =
        |part: fn(&Fence) -> bool| fenced.iter().filter(move |it| part(it.1)).map(|it| it.0);
    change_states(
        steward,
        having(|it| it.has_state)
            .map(|it| TopicChange::Fence(it.id))
            .collect(),
    )
    .await?;
    let acls: Vec<_> = having(|it| it.has_acl)
        .map(|it| Acl::fence(it.name.as_str()))
        .collect();
    create_acls(&steward.source, &acls).await?;
    let limits =
        having(|it| it.old_size.is_some()).map(|it| (it.name.clone(), limit(Some(MARKER_BYTES))));
    let results = settings::alter(&steward.source, &limits.collect::<Vec<_>>(), false).await?;
    results.into_iter().try_for_each(|it| it)?;
    check(steward, &fenced).await
}

/// Lifts these fences, whether they were set or not.
pub(super) async fn lift(steward: &Steward, fences: &Fences) -> Done {
    let names: Vec<_> = fences
        .keys()
        .filter_map(|it| TopicName::new(it).ok())
        .collect();
    if names.is_empty() {
        return Ok(());
    }
    let (view, mut states, mut limits) = (steward.handle.view(), Vec::new(), Vec::new());
    for there in steward.source.topics(Some(&names)).await? {
        let name = there.name.as_str();
        let is_other = view
            .image
            .topic_by_name(name)
            .is_some_and(|it| !super::topics::is_same(it, &there));
        let Some(fence) = fences
            .get(name)
            .filter(|_| !super::topics::is_gone(&there) && !is_other)
        else {
            continue;
        };
        Failure::check(
            there.error_code,
            format_args!("describe topic {name} at the source"),
        )?;
        states.extend(fence.has_state.then_some(TopicChange::Unfence(there.id)));
        let old = fence.old_size.as_deref();
        limits.extend(old.map(|old| {
            (
                there.name.clone(),
                limit(Some(old).filter(|it| !it.is_empty())),
            )
        }));
    }
    change_states(steward, states).await?;
    let results = settings::alter(&steward.source, &limits, false).await?;
    results.into_iter().try_for_each(|it| it)?;
    let acls = fences
        .iter()
        .filter(|(_, it)| it.has_acl)
        .map(|(topic, _)| Acl::fence(topic));
    Ok(delete_acls(&steward.source, &acls.collect::<Vec<_>>()).await?)
}

/// One line for each kind of fence.
pub(super) fn lines(fences: &Fences) -> Vec<String> {
    let mut kinds: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (topic, fence) in fences {
        let kind = match (fence.has_state, fence.old_size.is_some(), fence.has_acl) {
            (true, ..) => "a state of the topic",
            (false, true, true) => "max.message.bytes=78, and an ACL that denies Write",
            (false, true, false) => "max.message.bytes=78",
            (false, false, _) => "an ACL that denies Write",
        };
        kinds.entry(kind).or_default().push(topic);
    }
    let lines = kinds
        .iter()
        .map(|(kind, topics)| format!("The source's fence for {}: {kind}.", listed(topics)));
    lines.collect()
}

/// `None` unless the source is Chronik, and lets us fence.
async fn plan_states(steward: &Steward, names: &[TopicName]) -> Done<Option<Fences>> {
    if !can_be_changed(steward).await? {
        return Ok(None);
    }
    let request = MirrorRequest::Describe(Vec::new());
    let topics = steward
        .source
        .mirror(&Target::Controller, &request)
        .await?
        .topics;
    let fenced: BTreeSet<_> = topics
        .iter()
        .filter(|it| it.is_fenced)
        .map(|it| it.name.as_str())
        .collect();
    let state = Fence {
        has_state: true,
        ..Fence::default()
    };
    let open = names.iter().filter(|it| !fenced.contains(it.as_str()));
    Ok(Some(
        open.map(|it| (it.to_string(), state.clone())).collect(),
    ))
}

/// Whether the source is Chronik at a level with mirrors, and the mirror's user has Alter on that cluster. No topic has the id
/// that this asks about.
pub(super) async fn can_be_changed(steward: &Steward) -> Done<bool> {
    match change_states(steward, vec![TopicChange::Unfence(TopicId::ZERO)]).await {
        Ok(()) | Err(Failure::Refused(ErrorCode::UnknownTopicId, _)) => Ok(true),
        Err(Failure::Unsupported(_)) => Ok(false),
        Err(Failure::Refused(code, _)) if FINAL.contains(&code) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// The source's ACLs, or none if we may not add one. To delete an ACL that nobody has takes the same right.
async fn changeable_acls(steward: &Steward) -> Done<BTreeSet<Acl>> {
    let trial = async {
        let acls = read_acls(&steward.source, &Target::Any)
            .await?
            .unwrap_or_default();
        if !acls.is_empty() {
            delete_acls(&steward.source, &[Acl::fence("no topic has this name")]).await?;
        }
        Ok(acls)
    };
    match trial.await {
        Err(Failure::Refused(code, _)) if FINAL.contains(&code) => Ok(BTreeSet::new()),
        result => Ok(result?),
    }
}

async fn change_states(steward: &Steward, topics: Vec<TopicChange>) -> Result<(), Failure> {
    if !topics.is_empty() {
        let request = MirrorRequest::Change(MirrorChange {
            mirror: steward.name.to_string(),
            topics,
            ..MirrorChange::default()
        });
        steward.source.mirror(&Target::Any, &request).await?;
    }
    Ok(())
}

async fn check(steward: &Steward, fenced: &[(&SeenTopic, &Fence)]) -> Done {
    let missing =
        |topic: &TopicName| format!("a leader of {topic} at the source has not seen the fence");
    let with_state = fenced.iter().filter(|it| it.1.has_state);
    let places: Vec<_> = with_state.flat_map(|it| Place::there(it.0)).collect();
    for (place, ends) in places
        .iter()
        .zip(ends::exact(&steward.source, &places).await)
    {
        ends?
            .is_fenced
            .then_some(())
            .ok_or_else(|| missing(&place.topic))?;
    }
    let mut led: BTreeMap<_, BTreeMap<&TopicName, &Fence>> = BTreeMap::new();
    for (topic, fence) in fenced.iter().filter(|it| !it.1.has_state) {
        for partition in topic.partitions.values() {
            let leader = partition.leader.ok_or_else(|| missing(&topic.name))?;
            led.entry(leader).or_default().insert(&topic.name, fence);
        }
    }
    for (leader, fences) in led {
        let leader = Target::Broker(leader);
        let limited = fences.iter().filter(|it| it.1.old_size.is_some());
        let limited: Vec<_> = limited.map(|it| (*it.0).clone()).collect();
        for (topic, described) in limited
            .iter()
            .zip(settings::describe(&steward.source, &leader, &limited).await?)
        {
            let is_set = described?
                .own
                .get(SIZE_KEY)
                .is_some_and(|it| it == MARKER_BYTES);
            is_set.then_some(()).ok_or_else(|| missing(topic))?;
        }
        if fences.values().any(|it| it.has_acl) {
            let acls = read_acls(&steward.source, &leader)
                .await?
                .unwrap_or_default();
            let lacking = fences
                .iter()
                .find(|(topic, it)| it.has_acl && !acls.contains(&Acl::fence(topic.as_str())));
            lacking.map_or(Ok(()), |it| Err(missing(it.0)))?;
        }
    }
    Ok(())
}

fn limit(bytes: Option<&str>) -> Edits {
    vec![(SIZE_KEY.to_owned(), bytes.map(str::to_owned))]
}

/// The source will not change its mind about these.
const FINAL: [ErrorCode; 6] = [
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::PolicyViolation,
    ErrorCode::InvalidConfig,
    ErrorCode::InvalidRequest,
    ErrorCode::UnsupportedVersion,
];
