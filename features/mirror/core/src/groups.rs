//! The groups of a mirror: what its mirror coordinator reads at the source, and hands to the coordinators here.
//!
//! - `follow` holds the source's groups, keeps their offsets up to date, and opens a group that has moved.
//! - `shares` copies the settings and the state of share groups.
//! - [`readers`], [`committed`], [`prepare`] and [`finish`] are steps of a promotion, or of the way back.
//! - [`list`] is for the status.

mod follower;
pub(crate) mod here;
pub(crate) mod shares;
pub(crate) mod source;

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::mirror::Phase;
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::own::handover::{CopiedOffset, GroupAction, GroupCopy, Standing, Warrant};

pub(crate) use self::follower::follow;
pub use self::here::list;
use crate::document::Document;
use crate::runtime::{Cluster, Failure, Handle};

/// A mirror with some of its topics, as this node's metadata has it at one moment.
#[derive(Debug)]
struct Scope {
    name: String,
    document: Document,
    writer: Warrant,
    /// With their ids at the source.
    topics: BTreeMap<TopicName, TopicId>,
    /// Whether a promotion has sealed any topic of the mirror.
    has_sealed: bool,
}

/// The ends of partitions at the source.
type Ends = BTreeMap<(TopicName, PartitionIndex), Offset>;

/// The groups that have members in that cluster, and offsets of these topics or a share in them. They would starve there
/// after a promotion.
///
/// # Errors
/// One line that says what the cluster did not answer.
pub async fn readers(cluster: &Cluster, topics: &[TopicName]) -> Result<Vec<String>, String> {
    let mut listed = source::all_groups(cluster).await?;
    listed.retain(|_, group| group.has_members);
    let topics = topics.iter().map(TopicName::as_str).into_btree();
    let asked = listed.keys().cloned().into_btree();
    let sharers = source::sharers(cluster, &listed, &topics).await;
    let mut readers = sharers.map_err(|failure| failure.to_string())?;
    for (group, offsets) in source::offsets(cluster, &listed, asked, &topics, false).await {
        match offsets {
            Ok(offsets) => readers.extend((!offsets.is_empty()).then_some(group)),
            Err(failure) if failure.code() == Some(ErrorCode::GroupAuthorizationFailed) => {}
            Err(failure) => return Err(failure.to_string()),
        }
    }
    Ok(readers)
}

/// The offsets of these topics, for each chosen group of that cluster that has any and may be described.
///
/// # Errors
/// One line that says what the cluster did not answer, or with `is_last` that a transaction is about to commit an offset.
pub async fn committed(
    cluster: &Cluster,
    topics: &[TopicName],
    is_chosen: impl Fn(&str) -> bool,
    is_last: bool,
) -> Result<BTreeMap<String, Vec<CopiedOffset>>, String> {
    let listed = source::all_groups(cluster).await?;
    let topics = topics.iter().map(TopicName::as_str).into_btree();
    let asked = listed
        .keys()
        .filter(|it| is_chosen(it))
        .cloned()
        .into_btree();
    let mut found = BTreeMap::new();
    for (group, offsets) in source::offsets(cluster, &listed, asked, &topics, is_last).await {
        match offsets {
            Ok(offsets) => found.extend((!offsets.is_empty()).then_some((group, offsets))),
            Err(failure) if failure.code() == Some(ErrorCode::GroupAuthorizationFailed) => {}
            Err(failure) => return Err(failure.to_string()),
        }
    }
    Ok(found)
}

/// Asks for the lists that [`finish`] needs, so that no producer waits for a promotion that can not end.
///
/// # Errors
/// One line that says what a cluster did not answer, or may not tell.
pub async fn prepare(source: &Cluster, here: &Cluster, name: &str) -> Result<(), String> {
    let listed = source::all_groups(source).await?;
    list(here, name).await?;
    let Some(scope) = Scope::of(here.handle(), name, Phase::Following) else {
        return Ok(());
    };
    let sharing = source::share_groups(&listed, &scope);
    shares::check((source, here), &scope, &sharing).await
}

/// Stores the last offsets of these topics, and the last state of their share groups. It opens no group, and may be repeated.
/// Returns what is not copied of share groups, and why.
///
/// The topics must be sealed and wholly copied. The entry that sealed them must have given the mirror a new version: then
/// no copy of `follow` can come behind this one.
///
/// # Errors
/// What is in the way, such as an open transaction.
pub async fn finish(
    source: &Cluster,
    here: &Cluster,
    name: &str,
    topics: &[TopicName],
) -> Result<Vec<String>, Failure> {
    let handle = here.handle();
    let scope = Scope::of(handle, name, Phase::Sealed);
    let mut scope =
        scope.ok_or_else(|| Failure::Lost(format!("mirror {name} has no sealed topic")))?;
    let topics: BTreeSet<_> = topics.into_btree();
    scope.topics.retain(|topic, _| topics.contains(topic));
    let held = list(here, name).await?;
    let held = held.into_iter().filter(|it| is_held(it.standing));
    let held: BTreeSet<String> = held.map(|it| it.name).into_btree();
    let listed = source::all_groups(source).await?;
    let chosen = listed.keys().filter(|it| scope.document.groups.has(it));
    let consumers = chosen
        .chain(&held)
        .filter(|it| !source::is_share(&listed, it));
    let asked = consumers.cloned().into_btree();
    let as_of_ms = handle.now().wall_ms;
    let mut copies = Vec::new();
    for (group, offsets) in source::offsets(source, &listed, asked, &scope.names(), true).await {
        let is_held = held.contains(&group);
        match offsets {
            Ok(offsets) if offsets.is_empty() && !is_held => {}
            Ok(offsets) => copies.push(copy(group, GroupAction::Store, offsets, as_of_ms)),
            Err(it) if it.code() == Some(ErrorCode::GroupAuthorizationFailed) && !is_held => {
                handle.warn(format!("mirror {name}: {it}; the group stays behind"));
            }
            Err(failure) => return Err(failure),
        }
    }
    let answers = here::store(here, &scope, copies).await;
    let mut answers = answers.into_values();
    answers.try_for_each(|it| it.map(drop))?;
    let sharing = source::share_groups(&listed, &scope);
    shares::finish((source, here), &scope, &sharing).await
}

impl Scope {
    /// With the topics of that phase; `None` if there is none.
    fn of(handle: &Handle, name: &str, phase: Phase) -> Option<Self> {
        let view = handle.view();
        let mirror = view.image.mirror(name)?;
        let document = Document::decode(&mirror.document).ok()?;
        let (mut topics, mut has_sealed) = (BTreeMap::new(), false);
        for topic in view.image.topics_of_mirror(name) {
            if let Some(mirrored) = topic.mirrored.as_ref() {
                has_sealed |= mirrored.phase == Phase::Sealed;
                if mirrored.phase == phase {
                    topics.insert(topic.name.clone(), mirrored.source_id);
                }
            }
        }
        (!topics.is_empty()).then(|| Self {
            name: name.to_owned(),
            writer: Warrant {
                version: mirror.version,
                replaces: document.replaces_groups,
            },
            document,
            topics,
            has_sealed,
        })
    }

    fn names(&self) -> BTreeSet<&str> {
        self.topics.keys().map(TopicName::as_str).into_btree()
    }
}

const fn is_held(standing: Result<Standing, ErrorCode>) -> bool {
    matches!(standing, Ok(Standing::Held | Standing::Wanted))
}

const fn copy(
    group_id: String,
    action: GroupAction,
    offsets: Vec<CopiedOffset>,
    as_of_ms: i64,
) -> GroupCopy {
    GroupCopy {
        group_id,
        action,
        offsets,
        as_of_ms,
        note: String::new(),
    }
}

/// Whether a record can hold this id or metadata.
pub(crate) const fn fits(text: &str) -> bool {
    text.len() <= i16::MAX as usize
}

/// Groups or transactional ids in one request.
pub(crate) const AT_ONCE: usize = 200;
