//! The audit log's words for what shards change: records, groups and offsets.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other requests administer nothing"
)]

use chronik_coordinator::{
    CommitOffsets, GroupRequest, GroupResponse, ShareGroupRequest, ShareGroupResponse,
};
use chronik_messages::{ClusterView, PartitionAnswer, PartitionOp};
use chronik_model::share_change::RecordAction;
use chronik_model::{ErrorCode, TopicPartition};

use super::{Change, partition_name, topic_name};

/// What a request would do to a partition.
pub(super) fn of_op(
    view: &ClusterView,
    partition: TopicPartition,
    op: &PartitionOp,
) -> Option<Change> {
    match op {
        PartitionOp::DeleteRecords { before } => {
            let object = partition_name(view, partition);
            Some(Change::of("records deleted", object).to(format!("before offset {}", before.0)))
        }
        PartitionOp::ChangeShare(change) => {
            let deed = match change.action {
                RecordAction::Look => return None,
                RecordAction::CancelAll | RecordAction::CancelFree => "records cancelled",
                RecordAction::RunNow => "records made due",
            };
            let spans = change.spans.iter();
            let spans = spans.map(|it| format!("{}..{}", it.start.0, it.end.0));
            let object = in_group(&change.group, &partition_name(view, partition));
            let offsets = Vec::from_iter(spans).join(",");
            Some(Change::of(deed, object).to(format!("offsets {offsets}")))
        }
        _ => None,
    }
}

/// What a request would do to a group, in the order of its results.
pub(super) fn of_group(view: &ClusterView, request: &GroupRequest) -> Vec<Change> {
    let set = |group, partition: String| Change::of("offset set", in_group(group, &partition));
    let deleted = |group, of: String| Change::of("offset deleted", in_group(group, &of));
    if let Some(commit) = without_membership(request) {
        let all = commit.partitions.iter().map(|it| {
            let partition = format!("{}-{}", it.topic, it.partition);
            set(&commit.group_id, partition).to(it.offset.0.to_string())
        });
        return all.collect();
    }
    match request {
        GroupRequest::Delete { group_id } => vec![Change::of("group deleted", group_id)],
        GroupRequest::DeleteOffsets(delete) => {
            let named = (delete.topics.iter())
                .flat_map(|(topic, all)| all.iter().map(move |it| format!("{topic}-{it}")));
            named.map(|it| deleted(&delete.group_id, it)).collect()
        }
        GroupRequest::Share {
            group_id,
            request: ShareGroupRequest::AlterOffsets(starts),
        } => Vec::from_iter(starts.iter().map(|(partition, start)| {
            let offset = start.offset.map_or(-1, |it| it.0);
            set(group_id, partition_name(view, *partition)).to(offset.to_string())
        })),
        GroupRequest::Share {
            group_id,
            request: ShareGroupRequest::DeleteOffsets(topics),
        } => Vec::from_iter((topics.iter()).map(|it| deleted(group_id, topic_name(view, *it)))),
        _ => Vec::new(),
    }
}

/// The commit of a tool, or of a consumer that assigns its partitions itself.
pub(super) fn without_membership(request: &GroupRequest) -> Option<&CommitOffsets> {
    match request {
        GroupRequest::CommitOffsets(commit) if commit.fence.generation_or_epoch < 0 => Some(commit),
        _ => None,
    }
}

/// Whether it is an error that a leader may give after it has made the change.
pub(super) const fn is_undecided(answer: &PartitionAnswer) -> bool {
    matches!(
        answer,
        PartitionAnswer::Failed(
            ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::KafkaStorageError
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
        )
    )
}

/// Those of the changes that the answer confirms.
pub(super) fn made(asked: Vec<Change>, answer: &PartitionAnswer) -> Vec<Change> {
    let codes: &[ErrorCode] = match answer {
        PartitionAnswer::LogStart(start) => {
            let value = || format!("log start offset {}", start.0);
            return asked.into_iter().map(|it| it.to(value())).collect();
        }
        PartitionAnswer::ChangedShare(_) => return asked,
        PartitionAnswer::Group(response) => match &**response {
            GroupResponse::Delete(code) => std::slice::from_ref(code),
            GroupResponse::CommitOffsets(codes)
            | GroupResponse::DeleteOffsets(ErrorCode::None, codes)
            | GroupResponse::Share(ShareGroupResponse::Changed(Ok(codes))) => codes,
            _ => &[],
        },
        _ => &[],
    };
    let judged = asked.into_iter().zip(codes);
    Vec::from_iter(judged.filter_map(|(change, code)| code.is_none().then_some(change)))
}

fn in_group(group: &str, partition: &str) -> String {
    format!("{partition} in group {group}")
}
