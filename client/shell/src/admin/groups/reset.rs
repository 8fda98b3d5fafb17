//! Moves a group that nobody is a member of.

use std::str::FromStr;

use chronik_client_core::calls::{self, CommittedOffset, EARLIEST, IfMissing, LATEST};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use serde::Serialize;

use super::{Committed, Group, committed, describe, shared};
use crate::args::{parse_partition, parse_topic};
use crate::client::{Client, no_such_partition};
use crate::coordinator::call_coordinator;
use crate::described;
use crate::error::{ClientError, ClientResult};
use crate::offsets::{KnownOffsets, list_offset};
use crate::system::now_ms;

/// Where a group goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetTo {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// This offset.
    Offset(Offset),
    /// So many records from where it is.
    Shift(i64),
    /// The first record at or after this time, in ms.
    Time(i64),
    /// The first record that was made at most so many ms ago.
    Age(i64),
}

/// A topic, or some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSelection {
    /// The topic.
    pub topic: TopicName,
    /// Its partitions; empty for all.
    pub partitions: Vec<PartitionIndex>,
}

impl FromStr for TopicSelection {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partitions) = match text.split_once(':') {
            None => (text, Vec::new()),
            Some((topic, list)) => {
                let partitions = list.split(',').map(parse_partition);
                (topic, partitions.collect::<Result<_, _>>()?)
            }
        };
        let topic = parse_topic(topic)?;
        Ok(Self { topic, partitions })
    }
}

described! {
    /// One partition and where the group goes.
    #[derive(Debug, Serialize)]
    pub struct Move {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Null if the group has committed nothing. Of a share group, its start offset.
        pub committed: Option<i64>,
        /// Where the group goes on.
        pub new: i64,
        /// reset or dry run.
        pub result: &'static str,
    }
}

/// Moves the group in these topics, or without any in all partitions that it has committed. Unless `execute`, it only says how.
///
/// # Errors
/// Those of [`call_coordinator`] and [`list_offset`]; [`ClientError::Usage`] for a partition that is not there, or has nothing to
/// shift; [`ClientError::Refused`] for a group with members.
pub fn reset(
    client: &mut Client,
    group: &str,
    topics: &[TopicSelection],
    to: ResetTo,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    if shared::ask(client, group)?.is_some() {
        return reset_shared(client, group, topics, to, execute);
    }
    let offsets = committed(client, group)?;
    let moves = plan(client, &offsets, topics, to, execute)?;
    if execute {
        commit(group, &moves, client)?;
    }
    Ok(moves)
}

/// The same for a share group. One that is not there is created.
///
/// # Errors
/// As [`reset`]; [`ClientError::Usage`] for a group of another type.
pub fn reset_shared(
    client: &mut Client,
    group: &str,
    topics: &[TopicSelection],
    to: ResetTo,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    match describe::ask(client, group).map(|it| it.r#type) {
        Ok(Group::SHARE) => {}
        Ok(kind) => {
            let why = format!("--share is for share groups, and {group} is a {kind} group");
            return Err(ClientError::Usage(why));
        }
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
        Err(error) => return Err(error),
    }
    let starts = shared::starts(client, group)?.into_iter();
    let offsets: Vec<_> = starts.map(|(start, _lag)| start).collect();
    let moves = plan(client, &offsets, topics, to, execute)?;
    if execute {
        shared::alter(group, &moves, client)?;
    }
    Ok(moves)
}

fn plan(
    client: &mut Client,
    offsets: &[Committed],
    topics: &[TopicSelection],
    to: ResetTo,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    let selected = select(topics, offsets, client)?;
    // One time for all partitions.
    let now_ms = now_ms();
    let mut moves = Vec::with_capacity(selected.len());
    let mut known = KnownOffsets::default();
    for (topic, partition) in selected {
        let place =
            offsets.binary_search_by(|it| (&it.topic, it.partition).cmp(&(&topic, partition.0)));
        let from = place
            .ok()
            .map(|place| offsets[place].offset)
            .filter(|it| *it >= 0);
        let new = target((to, now_ms), client, &mut known, (&topic, partition), from)?;
        moves.push(Move {
            topic: topic.to_string(),
            partition: partition.0,
            committed: from,
            new: new.0,
            result: if execute { "reset" } else { "dry run" },
        });
    }
    Ok(moves)
}

fn select(
    topics: &[TopicSelection],
    offsets: &[Committed],
    client: &mut Client,
) -> ClientResult<Vec<(TopicName, PartitionIndex)>> {
    if topics.is_empty() {
        let all = offsets
            .iter()
            .map(|known| (known.topic.clone(), PartitionIndex(known.partition)));
        return Ok(all.collect());
    }
    let mut selected = Vec::new();
    for TopicSelection { topic, partitions } in topics {
        let known = client.topic(topic, IfMissing::Fail)?;
        let all: Vec<_> = known.partitions.iter().map(|it| it.index).collect();
        for index in partitions {
            if !all.contains(index) {
                return Err(no_such_partition(&known, *index));
            }
        }
        let wanted = if partitions.is_empty() {
            all
        } else {
            partitions.clone()
        };
        selected.extend(wanted.into_iter().map(|index| (topic.clone(), index)));
    }
    Ok(selected)
}

/// The new offset, kept within what the partition has.
fn target(
    (to, now_ms): (ResetTo, i64),
    client: &mut Client,
    known: &mut KnownOffsets,
    (topic, partition): (&TopicName, PartitionIndex),
    from: Option<i64>,
) -> ClientResult<Offset> {
    let mut offset_at = |time_ms| {
        let found = known.get(client, (topic, partition), time_ms);
        found.map_or_else(|| list_offset(client, topic, partition, time_ms), Ok)
    };
    let (start, end) = (offset_at(EARLIEST)?, offset_at(LATEST)?);
    let within = |offset: i64| Offset(offset.clamp(start.0, end.0));
    let mut since = |time_ms: i64| {
        // Smaller numbers have other meanings.
        let found = offset_at(time_ms.max(0))?;
        Ok(if found.0 < 0 { end } else { found })
    };
    match to {
        ResetTo::Earliest => Ok(start),
        ResetTo::Latest => Ok(end),
        ResetTo::Offset(offset) => Ok(within(offset.0)),
        ResetTo::Time(time_ms) => since(time_ms),
        ResetTo::Age(age_ms) => since(now_ms.saturating_sub(age_ms)),
        ResetTo::Shift(by) => match from {
            Some(from) => Ok(within(from.saturating_add(by))),
            None => Err(ClientError::Usage(format!(
                "{topic} [{}] has no committed offset to shift: use --to-earliest, --to-latest or \
                 --to-offset",
                partition.0
            ))),
        },
    }
}

pub(super) fn commit(group: &str, moves: &[Move], client: &mut Client) -> ClientResult<()> {
    let offsets = moves.iter().map(|it| CommittedOffset {
        topic: it.topic.clone(),
        partition: it.partition,
        offset: it.new,
        metadata: String::new(),
    });
    let call = calls::commit_offsets(group, None, &Vec::from_iter(offsets));
    let failed = call_coordinator(client, group, &call, Vec::clone)?;
    let what = format!("reset the offsets of group {group}");
    match failed.first().copied() {
        None => Ok(()),
        // A group with members answers so: they would overwrite what is set here.
        Some(code) if code == ErrorCode::UnknownMemberId.code() => {
            let next = ". Stop its consumers first; see them with: group describe";
            Err(ClientError::cannot(what, "it has members").advising(next))
        }
        Some(code) => Err(ClientError::refused(what, code, None)),
    }
}
