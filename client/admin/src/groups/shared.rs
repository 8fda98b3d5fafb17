//! Share groups: their start offsets, and what the leaders know of their unfinished records.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::shape::Shape;
use chronik_client::{
    Client, ClientError, ClientResult, OrRefused, call_coordinator, check, described, now_ms,
};
use chronik_client_core::Target;
use chronik_client_core::calls::{self, IfMissing, wire_group};
use chronik_model::{
    ErrorCode, GivenUpSpans, NodeId, Offset, PartitionIndex, TopicName, TopicPartition,
};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::ShareGroupDescribeRequest;
use chronik_protocol::messages::share_group_describe_response::{DescribedGroup, Member};
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::shares::{
    Details, DetailsResponse, FULL_OF_BACKOFFS, Field, GIVEN_UP_TAG, RangeState, RecordRange,
    SUMMARY_TAG, SharedPartition, SharesRequest, SharesResponse, SummaryTag,
};
use chronik_protocol::share::DescribedPartition;
use serde::Serialize;

use super::{Committed, Group, GroupMember, Move, Position, Redrive};
use crate::configs::{self, ConfigResource};

/// Enough ranges to find the oldest record, and to show all of a partition with the default number of locks.
const MAX_RANGES: u32 = 2_000;
/// A leader answers from memory. One that takes longer is left out.
const PATIENCE: Duration = Duration::from_secs(3);

described! {
    /// What is stored of one partition of a share group. It is known without members.
    #[derive(Debug, Default, Serialize)]
    pub struct Stored {
        /// Records that wait for their time.
        pub waiting: u64,
        /// When the next of them is due, in ms since 1970.
        pub next_due_ms: Option<i64>,
        /// Records that have used up their attempts without a dead letter, since the group's offsets were last set.
        pub given_up: u64,
        /// Records that were deleted before they were finished, since then.
        pub expired: u64,
        /// When one of those two counts rose last, in ms since 1970.
        pub last_loss_ms: Option<i64>,
        /// Which of the given-up records a redrive can bring back, from feature version 4 on. It is not in the JSON.
        #[serde(skip)]
        pub kept: Option<GivenUpSpans>,
        /// The group's delay. It is not in the JSON.
        #[serde(skip)]
        pub delay_ms: Option<i64>,
        /// The start offset, unless that record is waiting. It is not in the JSON.
        #[serde(skip)]
        pub first_unfinished: Option<i64>,
    }
}

described! {
    /// The unfinished records of one partition, as its leader knows them.
    #[derive(Debug, Default, Serialize)]
    pub struct Unfinished {
        /// Of a share group: about how long ago its oldest unfinished record was written, or became due.
        pub oldest_age_ms: Option<i64>,
        /// Records that its members hold.
        pub held: u64,
        /// Records that wait for the end of a back-off.
        pub delayed: u64,
        /// Records that wait for another record of their key.
        pub blocked: u64,
        /// Records that wait to be written as dead letters.
        pub dead_letters: u64,
        /// Why that does not succeed.
        pub dead_letter_error: Option<String>,
        /// No new record is delivered, since too many are in a back-off. It is not in the JSON.
        #[serde(skip)]
        pub is_full: bool,
        /// Those that were delivered before, by offset. They are not in the JSON of the partition.
        #[serde(skip)]
        pub records: Vec<Records>,
        /// Where records wait for their time or their key. That is not in the JSON either.
        #[serde(skip)]
        pub details: Details,
    }
}

described! {
    /// Neighbouring unfinished records in one state.
    #[derive(Debug, Clone, Serialize)]
    pub struct Records {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// The first offset.
        pub first: i64,
        /// The last offset.
        pub last: i64,
        /// What they wait for.
        pub state: &'static str as Shape::Word(&["available", "held", "delayed", "archiving"]),
        /// Deliveries so far.
        pub attempts: i16,
        /// The time until the lock or the back-off ends.
        pub left_ms: Option<i64>,
        /// Who holds them.
        pub member: Option<String>,
        /// Of that member.
        pub client_id: Option<String>,
        /// Of that member.
        pub host: Option<String>,
    }
}

impl Group {
    /// Of a share group, the unfinished records that were delivered before, by partition and offset.
    pub fn records(&self) -> impl Iterator<Item = &Records> {
        let partitions = self
            .partitions
            .iter()
            .filter_map(|it| it.unfinished.as_ref());
        partitions.flat_map(|it| &it.records)
    }
}

impl Position {
    /// Of a share group, the oldest unfinished records, if they were delivered before.
    #[must_use]
    pub fn oldest(&self) -> Option<&Records> {
        self.unfinished.as_ref()?.records.first()
    }

    /// Of a share group, the first offset that is stored neither as finished nor as waiting.
    #[must_use]
    pub fn first_unfinished(&self) -> Option<i64> {
        self.stored.as_ref()?.first_unfinished
    }
}

/// The group without its partitions; `None` if there is no share group of this name.
pub(super) fn ask(client: &mut Client, name: &str) -> ClientResult<Option<Group>> {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![wire_group(name)]);
    let answer = call_coordinator(client, name, &request, |answer| {
        answer.groups.iter().map(|group| group.error_code).collect()
    });
    let group = super::if_served(answer)?.and_then(|it| it.groups.into_iter().next());
    let Some(group) = group.filter(|it| !super::is_of_no_group(it.error_code)) else {
        return Ok(None);
    };
    let what = format_args!("describe group {name}");
    check(group.error_code, group.error_message.as_deref(), what)?;
    Ok(Some(of_share(name, &group)))
}

fn of_share(name: &str, group: &DescribedGroup) -> Group {
    let member = |member: &Member| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned = topics.flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| (topic.topic_name.to_string(), *index))
        });
        GroupMember {
            member: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: assigned.collect(),
            tasks: None,
        }
    };
    Group {
        group: name.to_owned(),
        r#type: Group::SHARE,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: group.members.iter().map(member).collect(),
        ..Group::default()
    }
}

/// The start offset and the lag of each partition of the group, by topic and partition. Either is -1 where it is not known.
pub(super) fn starts(
    client: &mut Client,
    group: &str,
) -> ClientResult<Vec<(Committed, (i64, Stored))>> {
    let request = calls::describe_share_offsets(group);
    let answer = call_coordinator(client, group, &request, |answer| {
        let topics = answer.groups.iter().flat_map(|it| &it.topics);
        let of_partitions = topics.flat_map(|it| &it.partitions).map(error_of_start);
        answer
            .groups
            .iter()
            .map(|it| it.error_code)
            .chain(of_partitions)
            .collect()
    })?;
    let what = &format!("read the offsets of group {group}");
    let mut found = Vec::new();
    let missing = ErrorCode::GroupIdNotFound.code();
    for group in answer.groups.iter().filter(|it| it.error_code != missing) {
        check(group.error_code, group.error_message.as_deref(), what)?;
        for topic in &group.topics {
            let name = TopicName::new(&topic.topic_name);
            let name = name.map_err(|error| ClientError::cannot(what, error))?;
            for partition in &topic.partitions {
                check(
                    error_of_start(partition),
                    partition.error_message.as_deref(),
                    what,
                )?;
                let start = Committed {
                    topic: name.clone(),
                    partition: partition.partition_index,
                    offset: partition.start_offset,
                };
                found.push((start, (partition.lag, stored(partition))));
            }
        }
    }
    found.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    Ok(found)
}

/// With a start offset, an error is about the lag only.
const fn error_of_start(partition: &DescribedPartition) -> i16 {
    match partition.start_offset {
        0.. => 0,
        _ => partition.error_code,
    }
}

pub(super) fn stored(partition: &DescribedPartition) -> Stored {
    let tag = partition.tags.get(&SUMMARY_TAG);
    let Some((summary, delay_ms)) = tag.and_then(|it| SummaryTag::decode(it).ok()) else {
        return Stored {
            first_unfinished: Some(partition.start_offset).filter(|it| *it >= 0),
            ..Stored::default()
        };
    };
    Stored {
        waiting: summary.waiting,
        next_due_ms: summary.next_due_ms(delay_ms, now_ms()),
        given_up: summary.given_up,
        expired: summary.expired,
        last_loss_ms: summary.last_loss_ms,
        kept: (partition.tags.get(&GIVEN_UP_TAG)).and_then(|it| GivenUpSpans::decode(it).ok()),
        delay_ms,
        first_unfinished: Some(summary.first_unfinished.0),
    }
}

/// Whether a share group has a start offset in any partition of a topic.
///
/// # Errors
/// Those of [`call_coordinator`].
pub fn has_started(client: &mut Client, group: &str, topic: &TopicName) -> ClientResult<bool> {
    let all = starts(client, group)?;
    Ok(all
        .iter()
        .any(|(it, _)| it.topic == *topic && it.offset >= 0))
}

/// Whether the group exists. One of another type is refused.
pub(crate) fn is_share_group(client: &mut Client, group: &str) -> ClientResult<bool> {
    match super::describe::ask(client, group).map(|it| it.r#type) {
        Ok(Group::SHARE) => Ok(true),
        Ok(kind) => Err(ClientError::Usage(format!(
            "that is for share groups, and {group} is a {kind} group"
        ))),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(false),
        Err(error) => Err(error),
    }
}

/// `partitions` are those that the group has. With them, no permission to read its settings is needed.
pub(super) fn has_delay(client: &mut Client, group: &str, partitions: &[(i64, Stored)]) -> bool {
    partitions.iter().any(|it| it.1.delay_ms.is_some())
        || setting(client, group, "chronik.share.delay.ms")
            .is_ok_and(|it| it.is_some_and(|it| it != "-1"))
}

/// For people, and for each topic: the share groups with order by key that may still run its records, and those that may be such.
pub(crate) fn ordered_backlogs(
    client: &mut Client,
    topics: &[TopicName],
) -> ClientResult<Vec<Vec<String>>> {
    let mut found = vec![Vec::new(); topics.len()];
    for listed in super::list(client, &[])?.iter().filter(|it| it.is_share()) {
        let group = &listed.group;
        // The topics that it reads, each with whether it has records left there. `None` for what is not told.
        let backlogs = starts(client, group).ok().map(|all| {
            let mut backlogs: BTreeMap<TopicName, bool> = BTreeMap::new();
            for (start, (lag, stored)) in all {
                *backlogs.entry(start.topic).or_default() |= lag != 0 || stored.waiting > 0;
            }
            backlogs
        });
        let mut order = None;
        let mut is_ordered = |topic: &TopicName| {
            let Some(&has_backlog) = backlogs.as_ref()?.get(topic) else {
                return Some(false);
            };
            let ask = || setting(client, group, "chronik.share.order").ok();
            let is_by_key = order.get_or_insert_with(ask).as_ref()?.as_deref() == Some("key");
            Some(is_by_key && (has_backlog || may_redrive(client, group, topic).ok()?))
        };
        for (topic, found) in topics.iter().zip(&mut found) {
            found.extend(match is_ordered(topic) {
                Some(true) => Some(format!("group {group}, which has order by key")),
                Some(false) => None,
                None => Some(format!("group {group}, which may have order by key")),
            });
        }
    }
    Ok(found)
}

/// Whether a redrive would bring back records of a topic. They would return to the partitions that they have now.
fn may_redrive(client: &mut Client, group: &str, topic: &TopicName) -> ClientResult<bool> {
    let plan = Redrive {
        group: group.to_owned(),
        from: None,
        to: Some(topic.clone()),
        topic: Some(topic.clone()),
        dead_letter: None,
        from_beginning: false,
        key: None,
        since_ms: None,
        with_finished: true,
        execute: false,
    };
    match plan.run(client) {
        // The group keeps no such records.
        Err(ClientError::Usage(_)) => Ok(false),
        rows => Ok((rows?.iter()).any(|it| it.originals + it.copies + it.later > 0)),
    }
}

/// `None` if the brokers have no such key.
pub(super) fn setting(client: &mut Client, group: &str, key: &str) -> ClientResult<Option<String>> {
    let all = configs::entries(client, &ConfigResource::Group(group.to_owned()), &[])?;
    Ok(all
        .into_iter()
        .find(|it| it.key == key)
        .and_then(|it| it.value))
}

/// Adds what the leaders know. A partition goes without if its leader does not answer, or is not of Chronik.
pub(super) fn add_unfinished(client: &mut Client, group: &mut Group) {
    let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
    for position in &mut group.partitions {
        if let Some((leader, partition)) = place_of(client, position) {
            by_leader
                .entry(leader)
                .or_default()
                .push((partition, position));
        }
    }
    for (node, positions) in by_leader {
        let partitions = (positions.iter())
            .map(|(partition, it)| (*partition, Offset(it.first_unfinished().unwrap_or(-1))));
        let request = SharesRequest {
            node,
            group: group.group.clone(),
            partitions: partitions.collect(),
            max_ranges: MAX_RANGES,
        };
        let told = ask_leader(client, &request).unwrap_or_default();
        for ((_, position), told) in positions.into_iter().zip(told) {
            if let (Ok((told, _)), Some(stored)) = (&told, &mut position.stored) {
                // The leader may not have stored the last ones yet.
                stored.expired = stored.expired.max(told.expired);
            }
            position.unfinished = told.ok().map(|it| unfinished(it, position, &group.members));
        }
    }
}

fn ask_leader(client: &mut Client, request: &SharesRequest) -> DetailsResponse {
    let (leader, patience) = (Target::Broker(request.node), PATIENCE.min(client.timeout()));
    let detailed = OwnRequest::<{ ApiKey::ShareDetails.code() }>(request.encode());
    let told = match client.call_within(leader.clone(), &detailed, patience) {
        Ok(answer) => DetailsResponse::decode(&answer.0).ok(),
        Err(ClientError::Unsupported { .. }) => {
            let plain = OwnRequest::<{ ApiKey::Shares.code() }>(detailed.0);
            let answer = client.call_within(leader, &plain, patience).ok();
            let told = answer.and_then(|it| SharesResponse::decode(&it.0).ok()?.ok());
            let widened = |it: Result<_, _>| it.map(|it| (it, Details::default()));
            told.map(|all| Ok(all.into_iter().map(widened).collect()))
        }
        Err(_) => None,
    };
    told.unwrap_or(Err(ErrorCode::BrokerNotAvailable))
}

fn place_of(client: &mut Client, position: &Position) -> Option<(NodeId, TopicPartition)> {
    // A topic without an end is gone.
    position.end?;
    let topic = client
        .topic(&TopicName::new(&position.topic).ok()?, IfMissing::Fail)
        .ok()?;
    let partition = PartitionIndex(position.partition);
    let leader = topic
        .partitions
        .iter()
        .find(|it| it.index == partition)?
        .leader?;
    let topic_id = topic.id;
    Some((
        leader,
        TopicPartition {
            topic_id,
            partition,
        },
    ))
}

fn unfinished(
    (told, details): (SharedPartition, Details),
    position: &Position,
    members: &[GroupMember],
) -> Unfinished {
    let records = |range: RecordRange| {
        let (state, left_ms, member) = match range.state {
            RangeState::Available => ("available", None, None),
            RangeState::Held { member, left_ms } => ("held", Some(left_ms), Some(member)),
            RangeState::Delayed { left_ms } => ("delayed", Some(left_ms), None),
            RangeState::Archiving => ("archiving", None, None),
        };
        let holder = members
            .iter()
            .find(|it| Some(&it.member) == member.as_ref());
        Records {
            topic: position.topic.clone(),
            partition: position.partition,
            first: range.first.0,
            last: range.last.0,
            state,
            attempts: range.attempts,
            left_ms,
            client_id: holder.map(|it| it.client_id.clone()),
            host: holder.map(|it| it.host.clone()),
            member,
        }
    };
    let age = |at: i64| now_ms().saturating_sub(at);
    let overdue_ms = (position.stored.as_ref()).and_then(|it| it.next_due_ms.map(age));
    let oldest_age_ms = told.start_timestamp_ms.map(|at| age(at).max(0));
    Unfinished {
        oldest_age_ms: oldest_age_ms.max(overdue_ms.filter(|it| *it >= 0)),
        held: told.held,
        delayed: told.delayed,
        blocked: details.blocked,
        dead_letters: told.dead_letters,
        is_full: told.trouble.as_deref() == Some(FULL_OF_BACKOFFS),
        dead_letter_error: told.trouble.filter(|it| it != FULL_OF_BACKOFFS),
        records: told.ranges.into_iter().map(records).collect(),
        details,
    }
}

/// Sets start offsets. The group forgets which later records were finished, and how often they were delivered.
pub(super) fn alter(group: &str, moves: &[Move], client: &mut Client) -> ClientResult<()> {
    let starts = moves.iter().map(|it| calls::ShareStart {
        topic: &it.topic,
        partition: it.partition,
        offset: it.new,
        ranges: it.progress.is_some().then(|| calls::ShareRanges {
            plain: None,
            whole: it.progress.clone(),
        }),
    });
    let call = calls::alter_share_offsets(group, &Vec::from_iter(starts));
    let errors = call_coordinator(client, group, &call, |errors| {
        errors.iter().map(|it| it.code).collect()
    })?;
    let what = format!("reset the offsets of group {group}");
    errors.into_iter().try_for_each(Err).or_refused(what)
}
