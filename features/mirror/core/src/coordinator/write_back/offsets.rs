//! The offsets that groups commit here, translated and committed at the source.

use std::collections::BTreeMap;

use chronik_client_core::calls::{self, CommittedOffset};
use chronik_model::{ErrorCode, IntoBTree, TopicName};
use chronik_protocol::own::handover::CopiedOffset;

use crate::coordinator::ends::Key;
use crate::coordinator::{Attempt, Kind, MirrorCoordinator};
use crate::groups;
use crate::runtime::{Failure, Target};

/// By partition and group, the offsets here at the last pass.
pub(in crate::coordinator) type Committed = BTreeMap<Key, BTreeMap<String, i64>>;

/// What a pass has not written back.
#[derive(Debug, Default)]
pub(super) struct Left {
    /// Why the source has refused groups.
    pub(super) refusals: Vec<String>,
    /// The groups that have come further at the source.
    pub(super) ahead: Vec<String>,
}

/// One pass.
///
/// An offset at the source goes back only if the group was seen to go back here: a group may have returned already.
pub(super) async fn copy(
    mirror: &MirrorCoordinator,
    topics: &[TopicName],
    is_last: bool,
) -> Attempt<Left> {
    let chosen = mirror.stored().document.groups.clone();
    let ours = groups::committed(&mirror.here, topics, |it| chosen.has(it), is_last).await?;
    let theirs =
        groups::committed(&mirror.source, topics, |it| ours.contains_key(it), is_last).await?;
    let (known, mut now) = (mirror.committed.borrow().clone(), Committed::new());
    let mut left = Left::default();
    for (group, offsets) in ours {
        let stored = mirror.stored();
        let order = stored.document.state.order();
        // An older reading must not follow the last one.
        if !is_last && order.is_some_and(|it| it.kind == Kind::HandBack) {
            return Ok(left);
        }
        let there = theirs.get(&group).into_iter().flatten();
        let there: BTreeMap<_, _> = there.map(|it| (key(it), it.offset.0)).into_btree();
        let (mut changed, mut is_ahead) = (Vec::new(), false);
        for offset in offsets {
            let (key, here) = (key(&offset), offset.offset.0);
            let routes = stored.document.state.write_back.get(&key.0);
            let route = routes.and_then(|it| it.routes.get(&key.1));
            let written = mirror.written.borrow().get(&key).map(|it| it.there);
            let has_gone_back = known
                .get(&key)
                .and_then(|it| it.get(&group))
                .is_some_and(|it| here < *it);
            if let Some((route, written)) = route.zip(written) {
                let wanted = route.there_of(here).min(written);
                let is_due = there
                    .get(&key)
                    .is_none_or(|it| *it < wanted || has_gone_back);
                is_ahead |= !is_due && there.get(&key) != Some(&wanted);
                changed.extend(is_due.then_some((offset, wanted)));
            }
            now.entry(key).or_default().insert(group.clone(), here);
        }
        left.ahead.extend(is_ahead.then(|| group.clone()));
        match commit(mirror, &group, &changed).await {
            Err(Failure::Refused(ErrorCode::UnknownMemberId, _)) => {
                left.refusals.push(format!(
                    "group {group} has members at the source, so its offsets are not written back"
                ));
            }
            Err(Failure::Refused(ErrorCode::GroupAuthorizationFailed, _)) => {
                left.refusals.push(format!("the offsets of group {group} are not written back: the source's user lacks Read on it"));
            }
            result => result?,
        }
    }
    mirror.committed.replace(now);
    Ok(left)
}

fn key(offset: &CopiedOffset) -> Key {
    (offset.topic.clone(), offset.partition)
}

async fn commit(
    mirror: &MirrorCoordinator,
    group: &str,
    offsets: &[(CopiedOffset, i64)],
) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Ok(());
    }
    let offsets = offsets.iter().map(|(copied, offset)| CommittedOffset {
        topic: copied.topic.clone(),
        partition: copied.partition,
        offset: *offset,
        metadata: copied.metadata.clone(),
    });
    let call = calls::commit_offsets(group, None, &Vec::from_iter(offsets));
    let target = Target::Group(group.to_owned());
    let code = |codes: &Vec<i16>| codes.first().copied().unwrap_or(0);
    let answer = mirror.source.call_with_retries(&target, &call, code);
    answer.await.map(drop)
}
