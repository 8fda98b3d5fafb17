//! OffsetCommit.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::{ErrorCode, TopicId, mutant};

use super::pending::OffsetKey;
use crate::group::Groups;
use crate::group::offsets::record::OffsetValue;
use crate::group::record::CoordinatorRecord;
use crate::group::request::{CommitOffsets, CommittedPartition};
use crate::group::response::GroupResponse;
use crate::group::step::Step;
use crate::outcome::Record;

/// First version whose clients know GROUP_ID_NOT_FOUND in a commit.
const KNOWS_GROUP_ID_NOT_FOUND: i16 = 9;

impl Groups {
    /// OffsetCommit.
    pub(crate) fn commit_offsets(
        &mut self,
        step: &mut Step<'_>,
        request: &CommitOffsets,
    ) -> GroupResponse {
        let (codes, records) = match self.check_commit(step, request) {
            Ok(()) => self.commit_records(step, request),
            Err(error) => (vec![error; request.partitions.len()], Vec::new()),
        };
        for (record, encoded) in records {
            self.emit_encoded(step, record, encoded);
        }
        GroupResponse::CommitOffsets(codes)
    }

    /// Takes in the record of an offset.
    pub(crate) fn apply_offset(&mut self, key: OffsetKey, value: Option<OffsetValue>) {
        let (group_id, topic, partition) = key;
        let Some(value) = value else {
            self.offsets.remove(&group_id, &topic, partition);
            self.pending.remove(&group_id, &topic, partition);
            return;
        };
        self.pending.overtake(&group_id, &topic, partition);
        let group_id = self.keeper_of_offsets(group_id);
        self.offsets.set(group_id, topic, partition, value);
    }

    fn check_commit(&self, step: &mut Step<'_>, request: &CommitOffsets) -> Result<(), ErrorCode> {
        if mutant!(StaleMemberCommits) {
            return Ok(());
        }
        match self.get(&request.group_id) {
            Some(group) => group.admit_commit(step, request),
            // No member of a group commits: replaying the offsets makes a group that only keeps them.
            None if request.fence.generation_or_epoch < 0 => Ok(()),
            None if request.api_version >= KNOWS_GROUP_ID_NOT_FOUND => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// The code of each partition, and the records of those that are committed with their bytes.
    pub(super) fn commit_records(
        &self,
        step: &Step<'_>,
        request: &CommitOffsets,
    ) -> (Vec<ErrorCode>, Vec<(CoordinatorRecord, Record)>) {
        let mut codes = Vec::with_capacity(request.partitions.len());
        let mut records = Vec::new();
        let mut topics: BTreeMap<&str, Arc<str>> = BTreeMap::new();
        let group_id: Arc<str> = match self.get(&request.group_id) {
            Some(group) => Arc::clone(group.id()),
            None => request.group_id.as_str().into(),
        };
        for partition in &request.partitions {
            let code = self.check_partition(step, request, partition).err();
            codes.push(code.unwrap_or(ErrorCode::None));
            if code.is_none() {
                let topic = (topics.entry(&partition.topic))
                    .or_insert_with(|| partition.topic.as_str().into());
                let record = CoordinatorRecord::OffsetCommit {
                    group_id: Arc::clone(&group_id),
                    topic: Arc::clone(topic),
                    partition: partition.partition,
                    value: Some(committed(step, request, partition)),
                };
                let encoded = record.encode();
                records.push((record, encoded));
            }
        }
        if !step.has_room_for(records.iter().map(|(_, encoded)| encoded)) {
            codes.fill(ErrorCode::UnknownServerError);
            records.clear();
        }
        (codes, records)
    }

    fn check_partition(
        &self,
        step: &Step<'_>,
        request: &CommitOffsets,
        partition: &CommittedPartition,
    ) -> Result<(), ErrorCode> {
        if is_longer(&partition.metadata, step.config.offset_metadata_max_length) {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        match self.get(&request.group_id) {
            Some(group) if !mutant!(StaleMemberCommits) => {
                group.check_commit_partition(&request.fence, partition)
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Whether a text has more characters than `most`, counted as Java counts them: in units of UTF-16.
fn is_longer(text: &str, most: usize) -> bool {
    // No character has more units than bytes.
    text.len() > most && text.encode_utf16().count() > most
}

fn committed(
    step: &Step<'_>,
    request: &CommitOffsets,
    partition: &CommittedPartition,
) -> OffsetValue {
    let commit_ms = step.now.wall_ms;
    let retention_ms = request.retention_ms.filter(|ms| *ms != -1);
    OffsetValue {
        offset: partition.offset,
        leader_epoch: partition.leader_epoch,
        metadata: partition.metadata.as_str().into(),
        commit_ms,
        expire_ms: retention_ms.map(|ms| commit_ms.saturating_add(ms)),
        topic_id: if step.config.offsets_have_topic_ids {
            partition.topic_id
        } else {
            TopicId::ZERO
        },
        is_copied: false,
    }
}
