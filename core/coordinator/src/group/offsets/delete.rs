//! OffsetDelete.

use std::sync::Arc;

use chronik_model::ErrorCode;

use crate::group::Groups;
use crate::group::record::CoordinatorRecord;
use crate::group::request::DeleteOffsets;
use crate::group::step::Step;

impl Groups {
    /// OffsetDelete. Offsets of topics that members read stay.
    pub(crate) fn delete_offsets(
        &mut self,
        step: &mut Step<'_>,
        request: &DeleteOffsets,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let group = (self.get(&request.group_id)).ok_or(ErrorCode::GroupIdNotFound)?;
        group.check_offset_delete()?;
        let group_id = Arc::clone(group.id());
        let mut codes = Vec::new();
        let mut records = Vec::new();
        for (topic, partitions) in &request.topics {
            if group.is_subscribed_to(topic) {
                codes.resize(
                    codes.len() + partitions.len(),
                    ErrorCode::GroupSubscribedToTopic,
                );
                continue;
            }
            codes.resize(codes.len() + partitions.len(), ErrorCode::None);
            for partition in partitions {
                if self.offsets.get(&group_id, topic, *partition).is_some()
                    || self.pending.has(&group_id, topic, *partition)
                {
                    let record = CoordinatorRecord::OffsetCommit {
                        group_id: Arc::clone(&group_id),
                        topic: topic.as_str().into(),
                        partition: *partition,
                        value: None,
                    };
                    let encoded = record.encode();
                    records.push((record, encoded));
                }
            }
        }
        if !step.has_room_for(records.iter().map(|(_, encoded)| encoded)) {
            return Err(ErrorCode::UnknownServerError);
        }
        for (record, encoded) in records {
            self.emit_encoded(step, record, encoded);
        }
        Ok(codes)
    }
}
