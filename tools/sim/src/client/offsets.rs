//! Commits, committed offsets and the offsets of logs, each with its facts.

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use super::api::{Request, is_among};
use super::catalog::Partition;
use super::group::{Member, Protocol, group_name};
use super::requests::{self, LATEST};
use super::script::{Call, Client, Failure};
use crate::history::{End, Fact, OpId, Place};

/// An offset for each of some partitions.
pub(super) type Offsets = Vec<(Partition, i64)>;

impl Client {
    /// Commits offsets of lasting topics. The connection of `call` should be open, or the commit counts as one in doubt.
    pub(super) async fn commit(
        &mut self,
        call: Call,
        group: u16,
        member: &Member,
        offsets: &Offsets,
    ) -> End<()> {
        let oldest = match member.instance {
            _ if has_member_epoch(group, member) => 9,
            Some(_) => 7,
            None => 0,
        };
        let call = call.version(self.version(ApiKey::OffsetCommit).max(oldest));
        let op = self.begin_commit(group, member, offsets);
        let reply = self.exchange(&call, &member.commit(offsets)).await;
        let end = reply.map_or(Ok(End::Unknown), |it| {
            commit_end(&OffsetCommitRequest::codes(&it))
        });
        let end = end.map_err(|it| self.complain(it)).unwrap_or(End::Unknown);
        self.note(Fact::CommitEnded { op, end });
        end
    }

    /// Takes back what a group without members has committed for a partition.
    pub(super) async fn delete_offset(&mut self, group: u16, partition: Partition) {
        let member = Member::outside(group_name(group));
        let op = self.begin_commit(group, &member, &vec![(partition, -1)]);
        let request = member.delete_offset(partition);
        let end = match self.exchange(&Call::group(group), &request).await {
            Some(reply) if OffsetDeleteRequest::codes(&reply) == [0, 0] => End::Done(()),
            _ => End::Unknown,
        };
        self.note(Fact::CommitEnded { op, end });
    }

    /// What a group has committed, with -1 for nothing. `None` after any error.
    pub(super) async fn committed(
        &mut self,
        call: &Call,
        group: u16,
        member: &Member,
        partitions: &[Partition],
    ) -> Option<Offsets> {
        let request = match self.version(ApiKey::OffsetFetch) {
            ..8 => member.fetch_offsets(partitions),
            8.. => member.fetch_group_offsets(partitions, has_member_epoch(group, member)),
        };
        let reply = self.exchange(call, &request).await;
        let reply = reply.filter(|it| OffsetFetchRequest::error(it) == 0)?;
        let mut found = Vec::new();
        for topic in &reply.topics {
            let parts = topic.partitions.iter();
            found.extend(parts.map(|it| (&topic.name, it.partition_index, it.committed_offset)));
        }
        for topic in reply.groups.iter().flat_map(|it| &it.topics) {
            let parts = topic.partitions.iter();
            found.extend(parts.map(|it| (&topic.name, it.partition_index, it.committed_offset)));
        }
        let offsets = found.into_iter().filter_map(|(name, index, offset)| {
            let is_it = |it: &&Partition| it.name() == *name && it.index == index;
            Some((*partitions.iter().find(is_it)?, offset))
        });
        let offsets = offsets.collect();
        self.note(Fact::CommitsRead {
            group,
            asked: self.asked,
            offsets: by_place(&offsets),
        });
        Some(offsets)
    }

    /// The offsets for a timestamp, of those partitions that have no error. It notes the ends of logs.
    pub(super) async fn list_offsets(
        &mut self,
        call: &Call,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Option<Offsets> {
        let request = requests::list_offsets(partitions, timestamp);
        let listed = requests::listed(&self.exchange(call, &request).await?);
        let found = partitions.iter().zip(listed);
        let found = found.filter_map(|(it, (code, offset))| (code == 0).then_some((*it, offset)));
        let (found, asked) = (found.collect(), self.asked);
        if timestamp == LATEST {
            for (place, end) in by_place(&found) {
                self.note(Fact::EndRead { place, asked, end });
            }
        }
        Some(found)
    }

    /// The offset for a timestamp in one partition, with `read_committed` or without. It notes nothing.
    pub(super) async fn list_offset(
        &mut self,
        call: Call,
        partition: Partition,
        timestamp: i64,
        is_committed: bool,
    ) -> Result<i64, Failure> {
        let request = requests::list_offsets(&[partition], timestamp);
        let request = request.with_isolation_level(is_committed.into());
        let found = requests::listed(&self.ask(&call.versions(2, 9), &request).await?);
        found.first().map(|it| it.1).ok_or(Failure::Unknown)
    }

    fn begin_commit(&self, group: u16, member: &Member, offsets: &Offsets) -> OpId {
        let op = self.new_op();
        self.note(Fact::Committing {
            op,
            group,
            member: member.id.to_string(),
            epoch: member.epoch,
            offsets: by_place(offsets),
        });
        op
    }
}

/// Requests about offsets can name a member of the consumer protocol from version 9 on.
fn has_member_epoch(group: u16, member: &Member) -> bool {
    Protocol::of(group) == Protocol::Consumer && !member.id.is_empty()
}

fn by_place(offsets: &Offsets) -> Vec<(Place, i64)> {
    offsets.iter().map(|(it, at)| (it.place(), *at)).collect()
}

/// How a commit has ended whose partitions have these codes. `Err` for a code that no broker may give here.
fn commit_end(codes: &[i16]) -> Result<End<()>, String> {
    let Some(&code) = codes.iter().find(|it| **it != 0) else {
        return Ok(End::Done(()));
    };
    let is_refused = is_among(code, &COMMIT_REFUSED);
    if is_refused && codes.iter().all(|it| *it == code) {
        Ok(End::Refused(code))
    } else if is_refused || is_among(code, &COMMIT_UNKNOWN) {
        Ok(End::Unknown)
    } else {
        Err(format!("OffsetCommit answers with error {code}"))
    }
}

/// Decided before anything is written.
const COMMIT_REFUSED: [ErrorCode; 10] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
    ErrorCode::FencedInstanceId,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::GroupIdNotFound,
    ErrorCode::UnsupportedVersion,
    ErrorCode::OffsetMetadataTooLarge,
];

/// The coordinator may have written the offsets before it went away.
const COMMIT_UNKNOWN: [ErrorCode; 4] = [
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownServerError,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_ends_as_all_of_its_parts_did() {
        let cases: [(&[i16], _); 6] = [
            (&[0, 0], Some(End::Done(()))),
            (&[22, 22], Some(End::Refused(22))),
            (&[0, 3], Some(End::Unknown)),
            (&[3, 0], Some(End::Unknown)),
            (&[15], Some(End::Unknown)),
            (&[87], None),
        ];
        for (codes, expected) in cases {
            assert_eq!(commit_end(codes).ok(), expected, "{codes:?}");
        }
    }
}
