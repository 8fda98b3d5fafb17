//! OffsetFetch.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::{ErrorCode, IntoBTree, Offset, TopicId};

use super::GroupOffsets;
use crate::group::Groups;
use crate::group::offsets::record::OffsetValue;
use crate::group::request::FetchOffsets;
use crate::group::response::{FetchedOffset, FetchedTopic, GroupResponse};
use crate::topics::Topics;

impl Groups {
    /// OffsetFetch. A group that does not exist has no offsets, and that is no error.
    pub(crate) fn fetch_offsets(
        &self,
        topics: &dyn Topics,
        request: &FetchOffsets,
    ) -> GroupResponse {
        let fenced = self.get(&request.group_id).zip(request.fence.as_ref());
        match fenced.map_or(Ok(()), |(group, fence)| group.check_fetch(fence)) {
            Ok(()) => GroupResponse::FetchOffsets(ErrorCode::None, self.fetched(topics, request)),
            Err(error) => GroupResponse::FetchOffsets(error, Vec::new()),
        }
    }

    fn fetched(&self, topics: &dyn Topics, request: &FetchOffsets) -> Vec<FetchedTopic> {
        let none = GroupOffsets::new();
        let offsets = self.offsets.of_group(&request.group_id).unwrap_or(&none);
        let Some(wanted) = &request.topics else {
            let topic = |(topic, kept): (&Arc<str>, &BTreeMap<i32, OffsetValue>)| {
                let kept = of_this_life(topics, topic, kept);
                self.fetched_topic(topics, request, topic, kept.keys().copied(), &kept)
            };
            let fetched = offsets.iter().map(topic);
            return fetched
                .filter(|topic| !topic.partitions.is_empty())
                .collect();
        };
        let topic = |(topic, wanted): &(String, Vec<i32>)| {
            let kept = offsets.get(topic.as_str());
            let kept = kept.map(|kept| of_this_life(topics, topic, kept));
            self.fetched_topic(
                topics,
                request,
                topic,
                wanted.iter().copied(),
                &kept.unwrap_or_default(),
            )
        };
        wanted.iter().map(topic).collect()
    }

    fn fetched_topic(
        &self,
        topics: &dyn Topics,
        request: &FetchOffsets,
        topic: &str,
        wanted: impl Iterator<Item = i32>,
        kept: &BTreeMap<i32, &OffsetValue>,
    ) -> FetchedTopic {
        let offset = |partition| {
            let unstable =
                request.require_stable && self.pending.has(&request.group_id, topic, partition);
            if unstable {
                return no_offset(partition, ErrorCode::UnstableOffsetCommit);
            }
            let Some(value) = kept.get(&partition) else {
                return no_offset(partition, ErrorCode::None);
            };
            // Every tool takes the distance to the end of the log for the lag. The committed epoch has ended before the gap.
            let offset = topics.behind_gaps(topic, partition, value.offset);
            FetchedOffset {
                partition,
                offset,
                leader_epoch: if offset == value.offset {
                    value.leader_epoch
                } else {
                    -1
                },
                metadata: value.metadata.to_string(),
                error: ErrorCode::None,
            }
        };
        FetchedTopic {
            topic: topic.to_owned(),
            topic_id: id_of(topics, topic),
            partitions: wanted.map(offset).collect(),
        }
    }
}

/// Offsets of a topic, without those of an earlier one that had its name: they say nothing of this one. A deletion
/// takes them along, but for what was committed beside it.
fn of_this_life<'a>(
    topics: &dyn Topics,
    topic: &str,
    kept: &'a BTreeMap<i32, OffsetValue>,
) -> BTreeMap<i32, &'a OffsetValue> {
    let id = id_of(topics, topic);
    let is_of_another = |value: &OffsetValue| {
        value.topic_id != TopicId::ZERO && id != TopicId::ZERO && id != value.topic_id
    };
    let kept = kept.iter().filter(|(_, value)| !is_of_another(value));
    kept.map(|(partition, value)| (*partition, value))
        .into_btree()
}

fn id_of(topics: &dyn Topics, topic: &str) -> TopicId {
    topics
        .by_name(topic)
        .map_or(TopicId::ZERO, |topic| topic.id)
}

const fn no_offset(partition: i32, error: ErrorCode) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: Offset(-1),
        leader_epoch: -1,
        metadata: String::new(),
        error,
    }
}
