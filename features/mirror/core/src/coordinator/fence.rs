//! Keeps producers out of a topic of the source, while its consumers and the markers of its transactions go on.
//!
//! Chronik has a state for that. Kafka has none, so a topic gets a limit that only a marker fits. Tiny records pass the limit,
//! and super users pass an ACL, so a topic gets both where it can. A topic without any ACL gets none: under
//! `allow.everyone.if.no.acl.found` its first ACL would shut out all readers.
//!
//! The source has no compare-and-set for fences. So before the coordinator sets or lifts one, it asks
//! the controller whether its document is the newest. A node that has lost its majority would
//! otherwise set the fence again after an abort.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client_core::calls::{Acl, ConfigEdits, Topic};
use chronik_executor::join_all;
use chronik_model::{ErrorCode, IntoBTree, NodeId, TopicId, TopicName};
use chronik_protocol::own::mirror::{MirrorChange, MirrorRequest, TopicChange};
use serde::{Deserialize, Serialize};

use super::Obstacle::Unmet;
use super::ends::{self, LocatedPartition};
use super::rules::{applies_to, create_acls, delete_acls, fence_acl, read_acls};
use super::settings;
use super::state::{State, is_default};
use super::{Attempt, MirrorCoordinator, Stored, listed, topics};
use crate::runtime::{Failure, Target};

/// Of [`sweep`].
pub(super) const PERIOD: Duration = Duration::from_secs(1);
/// How long a lifted fence is looked for. A request is given up sooner.
pub(super) const SWEEP_MS: i64 = 20_000;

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
    /// [`fence_acl`].
    #[serde(rename = "acl", skip_serializing_if = "is_default")]
    pub(super) has_acl: bool,
}

/// By topic.
pub(super) type Fences = BTreeMap<String, Fence>;

/// Chooses the fences. A fence that somebody else has set is not ours to lift, so it is left out. The second list has the topics
/// that can get none.
pub(super) async fn plan(
    mirror: &MirrorCoordinator,
    topics: &[Topic],
) -> Attempt<(Fences, Vec<String>)> {
    let names: Vec<_> = topics.iter().map(|it| it.name.clone()).collect();
    if topics.is_empty() {
        return Ok(Default::default());
    }
    // What still shows of these is ours.
    let lifted = mirror.stored().document.state.lifted.clone();
    if let Some(fences) = plan_states(mirror, &names, &lifted).await? {
        return Ok((fences, Vec::new()));
    }
    let described = ends::all(settings::describe(&mirror.source, &Target::Any, &names).await?)?;
    let limits: Vec<_> = names
        .iter()
        .map(|it| (it.clone(), limit(Some(MARKER_BYTES))))
        .collect();
    let trials = match settings::alter(&mirror.source, &limits, true).await {
        Err(unsupported @ Failure::Unsupported(_)) => vec![Err(unsupported); names.len()],
        trials => trials?,
    };
    assert_eq!((described.len(), trials.len()), (names.len(), names.len()));
    let acls = changeable_acls(mirror).await?;
    let (mut fences, mut open) = (Fences::new(), Vec::new());
    for ((name, described), trial) in names
        .iter()
        .map(TopicName::as_str)
        .zip(described)
        .zip(trials)
    {
        let before = lifted.get(name).cloned().unwrap_or_default();
        let is_denied = acls.contains(&fence_acl(name)) && !before.has_acl;
        let old_size = match described.is_fenced() {
            true => before.old_size,
            false => Some(described.own.get(SIZE_KEY).cloned().unwrap_or_default()),
        };
        let may_limit = match trial {
            Err(failure) if failure.code().is_some_and(|it| !DENIALS.contains(&it)) => {
                return Err(failure.into());
            }
            trial => trial.is_ok(),
        };
        let fence = Fence {
            has_state: false,
            old_size: old_size.filter(|_| may_limit),
            has_acl: !is_denied && acls.iter().any(|it| applies_to(it, name)),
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
pub(super) async fn hold(mirror: &MirrorCoordinator, stored: &Stored, topics: &[Topic]) -> Attempt {
    let fenced = paired(topics, &stored.document.state.fences);
    let check = async || {
        let sights = sights(mirror, &fenced).await?;
        sights.iter().find(|it| !it.1).map_or(Ok(()), |(topic, _)| {
            Err(Unmet(format!(
                "a leader of {topic} at the source has not seen the fence"
            )))
        })
    };
    if check().await.is_ok() {
        return Ok(());
    }
    mirror.confirm(stored).await?;
    let having =
        |part: fn(&Fence) -> bool| fenced.iter().filter(move |it| part(it.1)).map(|it| it.0);
    let states = having(|it| it.has_state).map(|it| TopicChange::Fence(it.id));
    change_states(mirror, states.collect()).await?;
    let acls: Vec<_> = having(|it| it.has_acl)
        .map(|it| fence_acl(it.name.as_str()))
        .collect();
    create_acls(&mirror.source, &acls).await?;
    let limits =
        having(|it| it.old_size.is_some()).map(|it| (it.name.clone(), limit(Some(MARKER_BYTES))));
    let results = settings::alter(&mirror.source, &limits.collect::<Vec<_>>(), false).await?;
    results.into_iter().try_for_each(|it| it)?;
    mirror.with_retries(SPREAD, check).await
}

/// Lifts these fences of `stored`, whether they were set or not. A limit that somebody else has chosen meanwhile stays.
pub(super) async fn lift(mirror: &MirrorCoordinator, stored: &Stored, fences: &Fences) -> Attempt {
    if fences.is_empty() {
        return Ok(());
    }
    let seen = living(mirror, fences).await?;
    let fenced = paired(&seen, fences);
    let limited =
        (fenced.iter()).filter_map(|it| Some((it.0.name.clone(), it.1.old_size.as_deref()?)));
    let (names, sizes): (Vec<_>, Vec<_>) = limited.unzip();
    let described = ends::all(settings::describe(&mirror.source, &Target::Any, &names).await?)?;
    assert_eq!(described.len(), names.len(), "no limit may stay behind");
    let mut limits = Vec::new();
    for ((name, old), described) in names.into_iter().zip(sizes).zip(described) {
        let now = described.own.get(SIZE_KEY).map_or("", String::as_str);
        if [MARKER_BYTES, old].contains(&now) {
            limits.push((name, limit(Some(old).filter(|it| !it.is_empty()))));
        }
    }
    mirror.confirm(stored).await?;
    let states = fenced.iter().filter(|it| it.1.has_state);
    change_states(
        mirror,
        states.map(|it| TopicChange::Unfence(it.0.id)).collect(),
    )
    .await?;
    let results = settings::alter(&mirror.source, &limits, false).await?;
    let acls = fences.iter().filter(|it| it.1.has_acl);
    let acls: Vec<_> = acls.map(|it| fence_acl(it.0)).collect();
    delete_acls(&mirror.source, &acls).await?;
    results.into_iter().try_for_each(|it| it)?;
    // Producers may come back as soon as this returns. A leader that does not answer is left to the sweep.
    let is_gone = async || match sights(mirror, &fenced).await?.iter().any(|it| it.1) {
        true => Err(Unmet(String::new())),
        false => Ok(()),
    };
    drop(mirror.with_retries(SPREAD, is_gone).await);
    Ok(())
}

/// One pass: lifts the fences that are to be gone and still show. A request that sets one may be overtaken by the one that
/// lifts it.
pub(super) async fn sweep(mirror: &MirrorCoordinator) -> Attempt<Vec<String>> {
    let (stored, now_ms) = (mirror.stored(), mirror.handle.now().wall_ms);
    let (mut fences, until_ms) = {
        let state = &stored.document.state;
        (state.lifted.clone(), state.lifted_until_ms)
    };
    if fences.is_empty() {
        return Ok(Vec::new());
    }
    let again = async {
        let seen = living(mirror, &fences).await?;
        let sights = sights(mirror, &paired(&seen, &fences)).await?.into_iter();
        let shown: BTreeSet<_> = sights.filter(|it| it.1).map(|it| it.0).into_btree();
        fences.retain(|topic, _| shown.contains(topic.as_str()));
        lift(mirror, &stored, &fences).await
    };
    let result = Box::pin(again).await;
    result.map_err(|why| format!("the source may still have a fence: {why}"))?;
    let forget = |state: &mut State| {
        if fences.is_empty() && state.lifted_until_ms == until_ms && until_ms <= now_ms {
            state.lifted.clear();
        }
        Ok(Vec::new())
    };
    mirror.change(forget).await.map(|()| Vec::new())
}

/// One line for each kind of fence. It has all that a person needs to lift it.
pub(super) fn lines(fences: &Fences) -> Vec<String> {
    let mut kinds: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (topic, fence) in fences {
        let size = fence.old_size.as_deref().map(|old| {
            let old = if old.is_empty() { "the default" } else { old };
            format!("{SIZE_KEY}={MARKER_BYTES} in place of {old}")
        });
        let state = fence.has_state.then(|| "a state of the topic".to_owned());
        let acl = fence.has_acl.then(|| "an ACL that denies Write".to_owned());
        let parts: Vec<_> = [state, size, acl].into_iter().flatten().collect();
        kinds.entry(parts.join(", and ")).or_default().push(topic);
    }
    let lines = kinds
        .iter()
        .map(|(kind, topics)| format!("The source's fence for {}: {kind}.", listed(topics)));
    lines.collect()
}

/// The topics of these fences that the source has neither deleted nor created anew.
async fn living(mirror: &MirrorCoordinator, fences: &Fences) -> Attempt<Vec<Topic>> {
    let names = fences.keys().filter_map(|it| TopicName::new(it).ok());
    let mut seen = mirror
        .source
        .topics(Some(&names.collect::<Vec<_>>()))
        .await?;
    let view = mirror.handle.view();
    seen.retain(|there| {
        let here = view.image.topic_by_name(there.name.as_str());
        !topics::is_gone(there)
            && (there.error_code != 0 || here.is_none_or(|it| topics::is_same(it, there)))
    });
    for Topic {
        name, error_code, ..
    } in &seen
    {
        Failure::check(
            *error_code,
            format_args!("describe topic {name} at the source"),
        )?;
    }
    Ok(seen)
}

fn paired<'a>(topics: &'a [Topic], fences: &'a Fences) -> Vec<(&'a Topic, &'a Fence)> {
    let with_fence = |it: &'a Topic| Some((it, fences.get(it.name.as_str())?));
    topics.iter().filter_map(with_fence).collect()
}

/// `None` unless the source is Chronik, and lets us fence.
async fn plan_states(
    mirror: &MirrorCoordinator,
    names: &[TopicName],
    lifted: &Fences,
) -> Attempt<Option<Fences>> {
    if !can_be_changed(mirror).await? {
        return Ok(None);
    }
    let request = MirrorRequest::Describe(Vec::new());
    let topics = mirror
        .source
        .mirror(&Target::Controller, &request)
        .await?
        .topics;
    let fenced: BTreeSet<_> = topics
        .iter()
        .filter(|it| it.is_fenced && !lifted.contains_key(&it.name))
        .map(|it| it.name.as_str())
        .into_btree();
    let state = Fence {
        has_state: true,
        ..Fence::default()
    };
    let open = names.iter().filter(|it| !fenced.contains(it.as_str()));
    Ok(Some(
        open.map(|it| (it.to_string(), state.clone())).into_btree(),
    ))
}

/// Whether the source is Chronik at a level with mirrors, and the mirror's user has Alter on that cluster. No topic has the id
/// that this asks about.
pub(super) async fn can_be_changed(mirror: &MirrorCoordinator) -> Attempt<bool> {
    match change_states(mirror, vec![TopicChange::Unfence(TopicId::ZERO)]).await {
        Ok(()) | Err(Failure::Refused(ErrorCode::UnknownTopicId, _)) => Ok(true),
        Err(Failure::Unsupported(_)) => Ok(false),
        Err(Failure::Refused(code, _)) if DENIALS.contains(&code) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// The source's ACLs, or none if we may not add one. To delete an ACL that nobody has takes the same right.
async fn changeable_acls(mirror: &MirrorCoordinator) -> Attempt<BTreeSet<Acl>> {
    let trial = async {
        let acls = read_acls(&mirror.source, &Target::Any)
            .await?
            .unwrap_or_default();
        if !acls.is_empty() {
            delete_acls(&mirror.source, &[fence_acl("no topic has this name")]).await?;
        }
        Ok(acls)
    };
    match trial.await {
        Err(Failure::Refused(code, _)) if DENIALS.contains(&code) => Ok(BTreeSet::new()),
        result => Ok(result?),
    }
}

async fn change_states(
    mirror: &MirrorCoordinator,
    topics: Vec<TopicChange>,
) -> Result<(), Failure> {
    if !topics.is_empty() {
        let request = MirrorRequest::Change(MirrorChange {
            mirror: mirror.name.to_string(),
            topics,
            ..MirrorChange::default()
        });
        mirror.source.mirror(&Target::Any, &request).await?;
    }
    Ok(())
}

/// For each part of each fence and each leader of its topic, whether that has it.
async fn sights(
    mirror: &MirrorCoordinator,
    fenced: &[(&Topic, &Fence)],
) -> Attempt<Vec<(TopicName, bool)>> {
    let with_state = fenced.iter().filter(|it| it.1.has_state);
    let partitions = with_state.flat_map(|it| LocatedPartition::there(it.0));
    let partitions: Vec<_> = partitions.filter(|it| it.leader.is_some()).collect();
    let states = ends::all(ends::exact(&mirror.source, &partitions).await)?;
    let states = partitions.into_iter().zip(states);
    let mut led: BTreeMap<_, BTreeMap<&TopicName, &Fence>> = BTreeMap::new();
    for (topic, fence) in fenced.iter().filter(|it| !it.1.has_state) {
        for leader in topic.partitions.iter().filter_map(|it| it.leader) {
            led.entry(leader).or_default().insert(&topic.name, fence);
        }
    }
    let others = led
        .iter()
        .map(|(leader, fences)| sights_at(mirror, *leader, fences));
    let others = ends::all(join_all(others).await)?.into_iter().flatten();
    Ok(states
        .map(|(partition, ends)| (partition.topic, ends.is_fenced))
        .chain(others)
        .collect())
}

async fn sights_at(
    mirror: &MirrorCoordinator,
    leader: NodeId,
    fences: &BTreeMap<&TopicName, &Fence>,
) -> Attempt<Vec<(TopicName, bool)>> {
    let having = |part: fn(&Fence) -> bool| -> Vec<TopicName> {
        let topics = fences.iter().filter(|it| part(it.1));
        topics.map(|it| (*it.0).clone()).collect()
    };
    let (limited, denied) = (having(|it| it.old_size.is_some()), having(|it| it.has_acl));
    let leader = Target::Broker(leader);
    let described = ends::all(settings::describe(&mirror.source, &leader, &limited).await?)?;
    let limits = described
        .iter()
        .map(|it| it.own.get(SIZE_KEY).is_some_and(|it| it == MARKER_BYTES));
    let acls = match denied.is_empty() {
        true => None,
        false => read_acls(&mirror.source, &leader).await?,
    };
    let acls = acls.unwrap_or_default();
    let denials = denied.into_iter().map(|topic| {
        let is_set = acls.contains(&fence_acl(topic.as_str()));
        (topic, is_set)
    });
    Ok(limited.into_iter().zip(limits).chain(denials).collect())
}

fn limit(bytes: Option<&str>) -> ConfigEdits {
    vec![(SIZE_KEY.to_owned(), bytes.map(str::to_owned))]
}

/// A change reaches the source's leaders within this time, as a rule.
const SPREAD: Duration = Duration::from_secs(1);
/// The source will not change its mind about these.
const DENIALS: [ErrorCode; 6] = [
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::PolicyViolation,
    ErrorCode::InvalidConfig,
    ErrorCode::InvalidRequest,
    ErrorCode::UnsupportedVersion,
];
