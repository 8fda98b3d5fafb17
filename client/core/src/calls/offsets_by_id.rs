//! Committed offsets of topics that are named by their ids, so that a later topic of the same name is not meant.

use std::collections::BTreeMap;

use chronik_model::{IntoBTree, TopicId};
use chronik_protocol::offsets::{
    ById, CommitPartition, CommitRequest, CommitResponse, EncodedCommit, EncodedFetch, FetchGroup,
    FetchRequest, FetchResponse,
};

use super::{CommittedOffset, GroupOffsets, PartitionName};
use crate::{TypedCall, is_unknown_topic};

/// As [`super::fetch_offsets`]. Topics that the coordinator does not have are left out.
pub fn fetch_offsets_by_id(
    group: &str,
    partitions: &[(TopicId, PartitionName)],
) -> TypedCall<EncodedFetch, GroupOffsets> {
    let asked = FetchGroup {
        group_id: group,
        member_id: None,
        member_epoch: -1,
        topics: Some(by_id(partitions.iter().map(|(id, it)| (*id, it.1.0)))),
    };
    let request = FetchRequest {
        groups: vec![asked],
        require_stable: false,
    };
    let names: BTreeMap<_, _> =
        (partitions.iter().map(|(id, it)| (*id, it.0.clone()))).into_btree();
    TypedCall::new(request.encode(), move |response: FetchResponse| {
        let error_code = response.groups.first().map_or(0, |it| it.error.code());
        let topics = response.groups.into_iter().flat_map(|it| it.topics);
        let named = topics.filter_map(|(id, all)| Some((names.get(&id)?, all)));
        let partitions = named.flat_map(|(name, all)| {
            all.into_iter().map(move |it| {
                let offset = CommittedOffset {
                    topic: name.to_string(),
                    partition: it.index,
                    offset: it.offset,
                    metadata: it.metadata,
                };
                (it.error.code(), offset)
            })
        });
        GroupOffsets {
            error_code,
            partitions: partitions.filter(|it| !is_unknown_topic(it.0)).collect(),
        }
    })
}

/// As [`super::commit_offsets`]. Each error code comes with its topic. A coordinator that does not have that, no longer or not
/// yet, answers `UNKNOWN_TOPIC_ID`.
pub fn commit_offsets_by_id(
    group: &str,
    member: Option<(String, i32)>,
    offsets: &[(TopicId, CommittedOffset)],
) -> TypedCall<EncodedCommit, Vec<(TopicId, i16)>> {
    let partitions = offsets.iter().map(|(id, it)| {
        let partition = CommitPartition {
            index: it.partition,
            offset: it.offset,
            leader_epoch: -1,
            metadata: Some(&it.metadata),
        };
        (*id, partition)
    });
    let (member_id, generation_or_epoch) = member.unwrap_or((String::new(), -1));
    let request = CommitRequest {
        group_id: group,
        generation_or_epoch,
        member_id: &member_id,
        group_instance_id: None,
        topics: by_id(partitions),
    };
    TypedCall::new(request.encode(), |response: CommitResponse| {
        let topics = response.topics.iter();
        let codes = topics.flat_map(|(id, all)| all.iter().map(|it| (*id, it.1.code())));
        Vec::from_iter(codes.filter(|it| it.1 != 0))
    })
}

fn by_id<P>(partitions: impl Iterator<Item = (TopicId, P)>) -> Vec<ById<P>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (id, partition) in partitions {
        topics.entry(id).or_default().push(partition);
    }
    Vec::from_iter(topics)
}
