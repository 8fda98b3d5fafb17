//! The committed offsets of a group, for partitions of any topics.

use std::collections::BTreeMap;

use chronik_client::calls::{self, CommittedOffset, GroupOffsets, PartitionName};
use chronik_client::{Client, OrRefused, call_coordinator, commit_what_was_read};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicName};
use chronik_runtime::sync::lock;

use super::{Instance, Present};
use crate::Call;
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
    /// Commits as `member`, or from outside the group without one. Offsets of a deleted topic are left out.
    pub(super) fn commit(
        &self,
        call: &mut Call<'_>,
        member: Option<(String, i32)>,
        mut offsets: Offsets,
    ) -> Done<()> {
        let (present, state) = (Present::of(call), lock(&self.state));
        offsets.retain(|(name, _), _| !state.is_outdated(name, &present));
        drop(state);
        if offsets.is_empty() {
            return Ok(());
        }
        let all = (offsets.iter()).map(|((topic, index), (offset, metadata))| CommittedOffset {
            topic: topic.to_string(),
            partition: index.0,
            offset: offset.0,
            metadata: metadata.clone(),
        });
        let commit = calls::commit_offsets(&self.group, member, &Vec::from_iter(all));
        if let Some(&code) = commit_what_was_read(call.client, &self.group, &commit)?.first() {
            let refusal = Refusal::of_code(format!("commit to group {}", self.group), code, None);
            let why = ". The group has other members, and the partitions may be theirs: subscribe, and read again";
            return Err(match OUTDATED.iter().any(|it| it.code() == code) {
                true => Refusal::new(WRONG_STATE, refusal.message + why),
                false => refusal,
            });
        }
        self.change(|state| {
            for (place, (offset, _)) in &offsets {
                if let Some(position) = state.positions.get_mut(place) {
                    position.committed = Some(*offset);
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
            let (offsets, member) = (offsets.into_btree(), state.member.clone());
            drop(state);
            drop(self.commit(call, member, offsets));
        }
    }
}
