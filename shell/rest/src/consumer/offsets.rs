//! The committed offsets of a group, for partitions of any topics.

use std::collections::BTreeMap;

use chronik_client::{Client, call_coordinator, check, wire_group, wire_name};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, StrBytes,
};
use chronik_runtime::sync::lock;

use super::Instance;
use crate::read::Place;
use crate::refusal::{Done, Refusal, WRONG_STATE};

/// The group has gone on without the member, or is about to.
const OUTDATED: [ErrorCode; 3] = [
    ErrorCode::RebalanceInProgress,
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
];

/// For each partition the offset of the next record, and metadata.
pub(super) type Offsets = BTreeMap<Place, (Offset, String)>;

/// Those of these partitions that the group has.
pub(super) fn committed(client: &mut Client, group: &str, places: &[Place]) -> Done<Offsets> {
    let topics = places.chunk_by(|a, b| a.0 == b.0).filter_map(|same| {
        let topic = OffsetFetchRequestTopic::default().with_name(wire_name(&same.first()?.0));
        Some(topic.with_partition_indexes(same.iter().map(|it| it.1.0).collect()))
    });
    let request = OffsetFetchRequest::default()
        .with_group_id(wire_group(group))
        .with_topics(Some(topics.collect()));
    let codes = |answer: &OffsetFetchResponse| {
        let partitions = answer.topics.iter().flat_map(|it| &it.partitions);
        Vec::from_iter((partitions.map(|it| it.error_code)).chain([answer.error_code]))
    };
    let answer = call_coordinator(client, group, &request, codes)?;
    let what = format!("read the offsets of group {group}");
    (codes(&answer).into_iter()).try_for_each(|code| check(code, None, &what))?;
    let mut found = Offsets::new();
    for topic in &answer.topics {
        let Ok(name) = TopicName::new(&topic.name) else {
            continue;
        };
        for it in topic
            .partitions
            .iter()
            .filter(|it| it.committed_offset >= 0)
        {
            let metadata = it.metadata.as_deref().unwrap_or_default().to_owned();
            let place = (name.clone(), PartitionIndex(it.partition_index));
            found.insert(place, (Offset(it.committed_offset), metadata));
        }
    }
    Ok(found)
}

impl Instance {
    /// Commits as `member`, or from outside the group without one.
    pub(super) fn commit(
        &self,
        client: &mut Client,
        member: Option<(String, i32)>,
        offsets: &Offsets,
    ) -> Done<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let all = Vec::from_iter(offsets);
        let topics = all.chunk_by(|a, b| a.0.0 == b.0.0).filter_map(|same| {
            let partitions = same.iter().map(|((_, index), (offset, metadata))| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(index.0)
                    .with_committed_offset(offset.0)
                    .with_committed_leader_epoch(-1)
                    .with_committed_metadata(Some(StrBytes::from_string(metadata.clone())))
            });
            let topic =
                OffsetCommitRequestTopic::default().with_name(wire_name(&same.first()?.0.0));
            Some(topic.with_partitions(partitions.collect()))
        });
        let (id, generation) = member.unwrap_or((String::new(), -1));
        let request = OffsetCommitRequest::default()
            .with_group_id(wire_group(&self.group))
            .with_member_id(StrBytes::from_string(id))
            .with_generation_id_or_member_epoch(generation)
            .with_retention_time_ms(-1)
            .with_topics(topics.collect());
        let codes = |answer: &OffsetCommitResponse| {
            let partitions = answer.topics.iter().flat_map(|it| &it.partitions);
            Vec::from_iter(partitions.map(|it| it.error_code))
        };
        let answer = call_coordinator(client, &self.group, &request, codes)?;
        if let Some(code) = codes(&answer).into_iter().find(|it| *it != 0) {
            let refusal = Refusal::of_code(format!("commit to group {}", self.group), code, None);
            let why = ". The group has other members, and the partitions may be theirs: subscribe, and read again";
            return Err(match OUTDATED.iter().any(|it| it.code() == code) {
                true => Refusal::new(WRONG_STATE, refusal.message + why),
                false => refusal,
            });
        }
        self.change(|state| {
            for (place, (offset, _)) in offsets {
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
    pub(super) fn commit_by_itself(&self, client: &mut Client) {
        if self.settings.commits_itself {
            let state = lock(&self.state);
            let ahead = state.uncommitted();
            let offsets = ahead.map(|(place, next)| (place.clone(), (next, String::new())));
            let (offsets, member) = (offsets.collect(), state.member.clone());
            drop(state);
            drop(self.commit(client, member, &offsets));
        }
    }
}
