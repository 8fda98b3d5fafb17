//! Consumer groups, share groups and streams groups.

mod batches;
mod copies;
mod describe;
mod jobs;
mod lag;
mod offsets;
mod progress;
mod reads;
mod redrive;
mod reset;
mod shared;
mod standings;
mod streams;
mod waiting;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::{Client, ClientError, ClientResult, OrRefused, call_coordinator, described};
use chronik_client_core::calls::{self, wire_group};
use chronik_client_core::{Target, is_transient};
use chronik_model::{ErrorCode, IntoBTree, NodeId, TopicName};
use chronik_protocol::messages::DeleteGroupsRequest;
use serde::Serialize;

use super::{Outcomes, outcome};
use crate::brokers::Brokers;
use batches::Batch;
pub use copies::{Copier, CopyOutcome, RecordCopy};
pub use describe::{Group, GroupMember, Position, describe, describe_all};
pub use jobs::{ChangedJobs, JobAction, JobChange, Jobs};
pub use lag::{GroupLag, Lags, lags};
pub use offsets::{Readers, Unread, UnreadByGroup, delete_offsets, offsets, parse_offsets};
pub(crate) use reads::read_as;
pub use redrive::{DeadLetter, DeadLetters, Redrive, Redriven, dead_letters};
pub use reset::{Move, ResetTo, TopicSelection, reset, reset_each, reset_shared};
pub use shared::{Records, Stored, Unfinished, has_started};
pub(crate) use shared::{is_share_group, ordered_backlogs};
pub use streams::Tasks;
pub use waiting::{BlockingKey, WaitingRecord};
pub use words::{age, blocked_letters};

described! {
    /// A group in a list. Older brokers do not tell type and state.
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
    pub struct ListedGroup {
        /// Its id.
        pub group: String,
        /// classic, consumer, share or streams.
        pub r#type: Option<String>,
        /// What its members speak, such as consumer or connect.
        pub protocol: Option<String>,
        /// As Kafka's tools write it.
        pub state: Option<String>,
        /// The broker that has listed it.
        #[serde(skip)]
        pub coordinator: NodeId,
    }
}

impl ListedGroup {
    pub(crate) fn is_share(&self) -> bool {
        self.r#type.as_deref() == Some(Group::SHARE)
    }
}

/// The groups in these states, or without any all, by id.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] by any broker.
pub fn list(client: &mut Client, states: &[String]) -> ClientResult<Vec<ListedGroup>> {
    let call = calls::list_groups(states);
    let told = |cell: String| (!cell.is_empty()).then_some(cell);
    let mut groups = Vec::new();
    for node in client.nodes()? {
        let what = format!("list the groups of broker {}", node.0);
        let listed = client.call(Target::Broker(node), &call)?.or_refused(what)?;
        groups.extend(listed.into_iter().map(|it| ListedGroup {
            group: it.id,
            r#type: told(it.kind),
            protocol: told(it.protocol),
            state: told(it.state),
            coordinator: node,
        }));
    }
    groups.sort_unstable();
    // Through a forwarding listener, as in the console, each broker lists the groups of all.
    groups.dedup_by(|a, b| a.group == b.group);
    Ok(groups)
}

/// Deletes groups without members, and their offsets.
///
/// # Errors
/// Those of [`call_coordinator`].
pub fn delete(client: &mut Client, groups: &[String]) -> ClientResult<Outcomes> {
    let (mut outcomes, mut told) = (Vec::new(), delete_together(client, groups)?);
    for group in groups {
        if let Some(code) = told.remove(group) {
            outcomes.push(outcome("delete group", group, code, None));
            continue;
        }
        let request = DeleteGroupsRequest::default().with_groups_names(vec![wire_group(group)]);
        let answer = call_coordinator(client, group, &request, |answer| {
            answer.results.iter().map(|it| it.error_code).collect()
        })?;
        let results = answer.results.iter();
        outcomes.extend(results.map(|it| outcome("delete group", group, it.error_code, None)));
    }
    Ok(outcomes)
}

/// Returns the codes that are final.
fn delete_together(client: &mut Client, groups: &[String]) -> ClientResult<BTreeMap<String, i16>> {
    let mut codes = BTreeMap::new();
    for Batch(node, ids) in batches::named(client, groups) {
        let names = ids.iter().map(|it| wire_group(it)).collect();
        let request = DeleteGroupsRequest::default().with_groups_names(names);
        let results = client.call(Target::Broker(node), &request)?.results;
        let results = results.iter().filter(|it| !is_transient(it.error_code));
        codes.extend(results.map(|it| (it.group_id.to_string(), it.error_code)));
    }
    Ok(codes)
}

/// [`check_deletion`] for each. Only a group that is not found empty with others is asked about alone.
pub fn check_deletions(client: &mut Client, groups: &[String]) -> Outcomes {
    let (batches, brokers) = (batches::named(client, groups), &mut Brokers::default());
    let found = (batches.iter()).flat_map(|it| batches::find(client, brokers, it));
    let empty = found.filter(|it| it.members.is_empty());
    let empty: BTreeSet<String> = empty.map(|it| it.group).into_btree();
    let check = |it: &String| match empty.contains(it) {
        true => (it.clone(), Ok(())),
        false => (it.clone(), check_deletion(client, it)),
    };
    groups.iter().map(check).collect()
}

/// Whether a group could be deleted now, permissions aside.
///
/// # Errors
/// Those of [`call_coordinator`], and [`ClientError::Refused`] for a group that is not there or has members.
pub fn check_deletion(client: &mut Client, group: &str) -> ClientResult<()> {
    match describe::ask(client, group)?.members.is_empty() {
        true => Ok(()),
        false => outcome("delete group", group, ErrorCode::NonEmptyGroup.code(), None).1,
    }
}

/// `None` from an older broker, which has no groups of the type that was asked for.
fn if_served<T>(answer: ClientResult<T>) -> ClientResult<Option<T>> {
    match answer {
        Err(ClientError::Unsupported { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Whether a code says that there is no group of the type that was asked for, or that the cluster has none at all.
fn is_of_no_group(code: i16) -> bool {
    code == ErrorCode::GroupIdNotFound.code() || code == ErrorCode::UnsupportedVersion.code()
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Committed {
    topic: TopicName,
    partition: i32,
    offset: i64,
}

/// Everything that a group has committed, by topic and partition.
fn stored_offsets(client: &mut Client, group: &str) -> ClientResult<Vec<calls::CommittedOffset>> {
    let request = calls::fetch_offsets(group, None);
    let answer = call_coordinator(client, group, &request, |answer| vec![answer.error_code])?;
    (answer.committed()).or_refused(format_args!("read the offsets of group {group}"))
}

/// The same with checked names, and without metadata.
fn committed(client: &mut Client, group: &str) -> ClientResult<Vec<Committed>> {
    checked(group, stored_offsets(client, group)?)
}

fn checked(group: &str, offsets: Vec<calls::CommittedOffset>) -> ClientResult<Vec<Committed>> {
    let what = &format!("read the offsets of group {group}");
    let found = offsets.into_iter().map(|it| {
        Ok(Committed {
            topic: TopicName::new(&it.topic).map_err(|error| ClientError::cannot(what, error))?,
            partition: it.partition,
            offset: it.offset,
        })
    });
    found.collect()
}
