//! The committed offsets of a group, for partitions of any topics.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use chronik_client::calls::{self, CommittedOffset, GroupOffsets, PartitionName};
use chronik_client::{Client, OrRefused, call_coordinator};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicId, TopicName};
use chronik_runtime::sync::lock;

use super::{Instance, Present, State};
use crate::Call;
use crate::lists::no_topic;
use crate::refusal::{Done, Refusal, WRONG_STATE};

/// The group has gone on without the member, or is about to.
const OUTDATED: [ErrorCode; 3] = [
    ErrorCode::RebalanceInProgress,
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
];

/// For each partition the offset of the next record, and metadata.
pub(super) type Offsets = BTreeMap<PartitionName, (Offset, String)>;

/// Those of these partitions that the group has.
pub(super) fn committed(
    client: &mut Client,
    group: &str,
    places: &[PartitionName],
) -> Done<Offsets> {
    let call = calls::fetch_offsets(group, Some(places));
    let answer = call_coordinator(client, group, &call, GroupOffsets::codes)?;
    found(group, answer)
}

/// Those that a coordinator has told.
pub(super) fn found(group: &str, answer: GroupOffsets) -> Done<Offsets> {
    let what = format!("read the offsets of group {group}");
    let found = answer.committed().or_refused(what)?;
    let offsets = found.into_iter().filter_map(|it| {
        let topic = TopicName::new(&it.topic).ok()?;
        let place = (topic, PartitionIndex(it.partition));
        Some((place, (Offset(it.offset), it.metadata)))
    });
    Ok(offsets.into_btree())
}

impl Instance {
    /// Commits as a member, if it is one, to the topics that it has read by `state`. Offsets of a deleted topic are left out.
    pub(super) fn commit(
        &self,
        call: &mut Call<'_>,
        state: MutexGuard<'_, State>,
        offsets: Offsets,
    ) -> Done<()> {
        let (present, mut all) = (Present::of(call.rest), Vec::new());
        for ((topic, index), (offset, metadata)) in offsets {
            if !state.is_outdated(&topic, &present) {
                let id = present.id(topic.as_str()).ok_or_else(|| no_topic(&topic))?;
                let offset = CommittedOffset {
                    topic: topic.to_string(),
                    partition: index.0,
                    offset: offset.0,
                    metadata,
                };
                all.push((id, offset));
            }
        }
        let commit = calls::commit_offsets_by_id(&self.group, state.member.clone(), &all);
        drop(state);
        if all.is_empty() {
            return Ok(());
        }
        // The commit is repeated while either the coordinator or this node has yet to hear of a change of topics.
        let rest = call.rest;
        let codes = |failed: &Vec<(TopicId, i16)>| {
            let present = Present::of(rest);
            Vec::from_iter(failed.iter().filter(|it| present.has(it.0)).map(|it| it.1))
        };
        let failed = call_coordinator(call.client, &self.group, &commit, codes)?;
        if let Some(&code) = codes(&failed).first() {
            let refusal = Refusal::of_code(format!("commit to group {}", self.group), code, None);
            let why = ". The group has other members, and the partitions may be theirs: subscribe, and read again";
            return Err(match OUTDATED.iter().any(|it| it.code() == code) {
                true => Refusal::new(WRONG_STATE, refusal.message + why),
                false => refusal,
            });
        }
        self.change(|state| {
            for (id, it) in &all {
                if let Ok(topic) = TopicName::new(&it.topic)
                    && state.topic_ids.get(&topic) == Some(id)
                    && let Some(position) = state
                        .positions
                        .get_mut(&(topic, PartitionIndex(it.partition)))
                {
                    position.committed = Some(Offset(it.offset));
                }
            }
        });
        Ok(())
    }

    /// With `auto.commit.enable`: a caller who asks for more, or gives partitions up, is done with what it was given before.
    ///
    /// A commit that fails means only that records may come again, so the request goes on.
    pub(super) fn commit_by_itself(&self, call: &mut Call<'_>) {
        if self.settings.commits_itself {
            let state = lock(&self.state);
            let ahead = state.uncommitted();
            let offsets = ahead.map(|(place, next)| (place.clone(), (next, String::new())));
            let offsets = offsets.into_btree();
            drop(self.commit(call, state, offsets));
        }
    }
}
