//! TxnOffsetCommit, and the markers that end its transactions.

use std::sync::Arc;

use chronik_model::batch::ControlKind;
use chronik_model::{ErrorCode, ProducerId};

use crate::group::Groups;
use crate::group::record::CoordinatorRecord;
use crate::group::request::{CommitOffsets, TransactionalCommit};
use crate::group::response::GroupResponse;
use crate::group::share::ShareGroup;
use crate::group::step::Step;

/// First version whose clients know GROUP_ID_NOT_FOUND for a missing group.
const KNOWS_GROUP_ID_NOT_FOUND: i16 = 6;

impl Groups {
    /// See [`crate::GroupCoordinator::end_transaction`].
    pub(crate) fn end_transaction(
        &mut self,
        producer_id: ProducerId,
        kind: ControlKind,
    ) -> Vec<Arc<str>> {
        let mut groups = Vec::new();
        let is_committed = kind == ControlKind::Commit;
        for (key, valid) in self.pending.end(producer_id, is_committed) {
            let (group_id, topic, partition) = key;
            if groups.last() != Some(&group_id) {
                groups.push(Arc::clone(&group_id));
            }
            if let Some(value) = valid {
                let group_id = self.keeper_of_offsets(group_id);
                self.offsets.set(group_id, topic, partition, value);
            }
        }
        groups
    }

    /// TxnOffsetCommit. The host has made sure that the transaction includes this partition.
    pub(crate) fn commit_transactional(
        &mut self,
        step: &mut Step<'_>,
        request: &TransactionalCommit,
    ) -> GroupResponse {
        assert!(
            step.out.records.is_empty(),
            "other records would become a part of the transaction"
        );
        let offsets = &request.offsets;
        let (codes, records) = match self.check_committer(offsets) {
            Ok(()) => self.commit_records(step, offsets),
            Err(error) => (vec![error; offsets.partitions.len()], Vec::new()),
        };
        for (record, encoded) in records {
            step.out.producer = Some((request.producer_id, request.producer_epoch));
            step.out.emit(record.group_id(), encoded);
            let applied = self.apply_pending(request.producer_id, record);
            assert_eq!(applied, Ok(()), "a commit has only offsets");
        }
        GroupResponse::CommitOffsets(codes)
    }

    /// Takes in a record of a transactional batch.
    pub(crate) fn apply_pending(
        &mut self,
        producer_id: ProducerId,
        record: CoordinatorRecord,
    ) -> Result<(), String> {
        let CoordinatorRecord::OffsetCommit {
            group_id,
            topic,
            partition,
            value: Some(value),
        } = record
        else {
            return Err("a transaction has a record that commits no offset".to_owned());
        };
        let key = (self.keeper_of_offsets(group_id), topic, partition);
        self.pending.add(producer_id, key, value);
        Ok(())
    }

    fn check_committer(&self, request: &CommitOffsets) -> Result<(), ErrorCode> {
        let fence = &request.fence;
        let (generation, instance_id) = (
            fence.generation_or_epoch,
            fence.group_instance_id.as_deref(),
        );
        // Before v3 a request names no member, and later ones need not. Only the producer's epoch fences those.
        let is_anonymous = generation < 0 && fence.member_id.is_empty() && instance_id.is_none();
        match self.get(&request.group_id) {
            _ if chronik_model::mutant!(ZombieCommitsOffsets) => Ok(()),
            None if generation < 0 => Ok(()),
            None if request.api_version >= KNOWS_GROUP_ID_NOT_FOUND => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None => Err(ErrorCode::IllegalGeneration),
            Some(_) if self.of::<ShareGroup>(&request.group_id).is_some() => {
                Err(ErrorCode::GroupIdNotFound)
            }
            Some(group) if is_anonymous || (generation < 0 && group.is_empty()) => Ok(()),
            Some(group) => group.check_transactional_commit(fence),
        }
    }
}
