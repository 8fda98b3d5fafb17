//! The committed offsets of groups. Those of a share group are its start offsets.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chronik_client::{
    Client, ClientError, ClientResult, call_coordinator, check, parse_offset, parse_partition,
    parse_topic, plain,
};
use chronik_client_core::calls::{self, CommittedOffset};
use chronik_model::IntoBTree;
use chronik_model::words::count;
use chronik_status::config::DeletedRange;
use serde::Serialize;

use super::{Committed, Group, TopicSelection, batches, committed, describe, list, shared};
use crate::brokers::Brokers;

/// Most groups that the text of an [`Unread`] names. The JSON has all.
const NAMED_GROUPS: usize = 10;

/// Who would miss records that are about to be deleted.
#[derive(Debug, Default, Serialize)]
pub struct Unread {
    /// The one that would miss most comes first.
    pub groups: Vec<UnreadByGroup>,
    /// Why there may be more.
    pub incomplete: Option<String>,
}

/// What one group would miss.
#[derive(Debug, Serialize)]
pub struct UnreadByGroup {
    /// Its id.
    pub group: String,
    /// Counted in offsets, as lag is.
    pub records: u64,
}

impl Unread {
    /// For people. They follow a line that says how many records are deleted.
    pub fn lines(&self) -> Vec<String> {
        let (named, more) = self.groups.split_at(self.groups.len().min(NAMED_GROUPS));
        let line = |it: &UnreadByGroup| {
            let (group, records) = (plain(&it.group), it.records);
            format!("group {group} has not read {records} of these records")
        };
        let mut lines = Vec::from_iter(named.iter().map(line));
        if !more.is_empty() {
            lines.push(format!("and {}", count(more.len(), "more group")));
        }
        if let Some(why) = &self.incomplete {
            lines.push(format!("not all unread records are counted: {why}"));
        }
        lines
    }
}

/// What the groups that the client may describe have committed in some topics. A group reads a topic if it has committed in one
/// of its partitions.
#[derive(Debug, Default)]
pub struct Readers {
    /// By topic and group.
    offsets: BTreeMap<String, BTreeMap<String, Vec<CommittedOffset>>>,
    /// Why there may be more.
    incomplete: Option<String>,
}

impl Readers {
    /// Of the topics that lose records in these ranges.
    pub fn of<'a>(client: &mut Client, ranges: impl IntoIterator<Item = &'a DeletedRange>) -> Self {
        let ranges = ranges.into_iter().filter(|it| it.start < it.new_start);
        let mut readers = Self {
            offsets: (ranges.map(|it| (it.topic.clone(), BTreeMap::new()))).into_btree(),
            incomplete: None,
        };
        if !readers.offsets.is_empty() {
            readers.incomplete = readers.ask(client).err().map(|it| it.to_string());
        }
        readers
    }

    /// Who has not read these ranges, which are among those that it was made for.
    #[must_use]
    pub fn unread(&self, ranges: &[DeletedRange]) -> Unread {
        let mut by_topic: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for range in ranges.iter().filter(|it| it.start < it.new_start) {
            by_topic.entry(&range.topic).or_default().push(range);
        }
        let mut by_group: BTreeMap<&String, u64> = BTreeMap::new();
        for (topic, ranges) in &by_topic {
            for (group, offsets) in self.offsets.get(*topic).into_iter().flatten() {
                let records = by_group.entry(group).or_default();
                *records = records.saturating_add(missed(ranges, offsets));
            }
        }
        let behind = by_group.into_iter().filter(|it| it.1 > 0);
        let mut groups = Vec::from_iter(behind.map(|(group, records)| UnreadByGroup {
            group: group.clone(),
            records,
        }));
        groups.sort_by_key(|it| Reverse(it.records));
        let incomplete = self.incomplete.clone().filter(|_| !by_topic.is_empty());
        Unread { groups, incomplete }
    }

    fn ask(&mut self, client: &mut Client) -> ClientResult<()> {
        let mut all = list(client, &[])?;
        let brokers = &mut Brokers::default();
        for batch in batches::of(&mut all) {
            let mut told = match batch[0].is_share() {
                true => BTreeMap::new(),
                false => batches::offsets(client, brokers, &batches::Batch::of(batch)),
            };
            for listed in batch {
                let offsets = match told.remove(&listed.group) {
                    Some(offsets) => offsets,
                    None => offsets_of(client, &listed.group, listed.is_share())?,
                };
                self.add(&listed.group, offsets);
            }
        }
        Ok(())
    }

    fn add(&mut self, group: &str, offsets: Vec<CommittedOffset>) {
        for offset in offsets {
            if let Some(groups) = self.offsets.get_mut(&offset.topic) {
                groups.entry(group.to_owned()).or_default().push(offset);
            }
        }
    }
}

/// The offsets of a group in these topics, or without any in all.
///
/// # Errors
/// Those of [`call_coordinator`], and [`ClientError::Refused`] for a group that is not there. [`ClientError::Usage`] for a
/// selection without an offset, and for single partitions of a share group, which can only forget whole topics.
pub fn offsets(
    client: &mut Client,
    group: &str,
    topics: &[TopicSelection],
) -> ClientResult<Vec<CommittedOffset>> {
    let is_share = describe::ask(client, group)?.r#type == Group::SHARE;
    let mut all = offsets_of(client, group, is_share)?;
    for wanted in topics {
        let why = if is_share && !wanted.partitions.is_empty() {
            "is a share group: leave out the partitions of"
        } else if !all
            .iter()
            .any(|it| wanted.contains(&it.topic, it.partition))
        {
            "has no such offsets in"
        } else {
            continue;
        };
        return Err(ClientError::Usage(format!(
            "group {group} {why} {}",
            wanted.topic
        )));
    }
    all.retain(|at| {
        topics.is_empty() || topics.iter().any(|it| it.contains(&at.topic, at.partition))
    });
    Ok(all)
}

/// Deletes what [`offsets`] has found, topic by topic.
///
/// # Errors
/// Those of [`call_coordinator`], and [`ClientError::Refused`] for the first topic that members still read.
pub fn delete_offsets(
    client: &mut Client,
    group: &str,
    offsets: &[CommittedOffset],
) -> ClientResult<()> {
    let is_share = describe::ask(client, group)?.r#type == Group::SHARE;
    for same in offsets.chunk_by(|a, b| a.topic == b.topic) {
        let topic = &same[0].topic;
        let codes = if is_share {
            let call = calls::delete_share_offsets(group, topic);
            call_coordinator(client, group, &call, Vec::clone)?
        } else {
            let call = calls::delete_offsets(group, same);
            call_coordinator(client, group, &call, Vec::clone)?
        };
        let what = format!("delete the offsets of group {group} in {topic}");
        codes.iter().try_for_each(|it| check(*it, None, &what))?;
    }
    Ok(())
}

/// Reads lines of topic, partition and offset, as Kafka's tool and rpk export them. Commas, semicolons or blanks separate
/// them, and there may be a header.
///
/// # Errors
/// The first line that is wrong or repeats a partition, or that there is none.
pub fn parse_offsets(text: &str) -> Result<Vec<CommittedOffset>, String> {
    let is_separator = |it: char| it.is_whitespace() || ",;\"".contains(it);
    let mut offsets = BTreeMap::new();
    for (line, number) in text.replace("\r\n", "\n").split(['\r', '\n']).zip(1..) {
        let cells = Vec::from_iter(line.split(is_separator).filter(|it| !it.is_empty()));
        let is_header = cells
            .join(",")
            .eq_ignore_ascii_case("topic,partition,offset");
        if is_header || cells.first().is_none_or(|it| it.starts_with('#')) {
            continue;
        }
        let wrong = |why: String| format!("line {number}: {why}");
        let [topic, partition, offset] = cells[..] else {
            return Err(wrong("expected TOPIC,PARTITION,OFFSET".to_owned()));
        };
        let at = CommittedOffset {
            topic: parse_topic(topic).map_err(wrong)?.to_string(),
            partition: parse_partition(partition).map_err(wrong)?.0,
            offset: parse_offset(offset).map_err(wrong)?.0,
            metadata: String::new(),
        };
        if offsets
            .insert((at.topic.clone(), at.partition), at)
            .is_some()
        {
            return Err(wrong(format!("{topic} [{partition}] is named twice")));
        }
    }
    match offsets.is_empty() {
        true => Err("it has no line with TOPIC,PARTITION,OFFSET".to_owned()),
        false => Ok(offsets.into_values().collect()),
    }
}

/// Offsets in the ranges of one topic that a group has not reached. Where it has committed nothing, it has read nothing.
fn missed(ranges: &[&DeletedRange], offsets: &[CommittedOffset]) -> u64 {
    let offsets: BTreeMap<_, _> = offsets
        .iter()
        .map(|it| (it.partition, it.offset))
        .into_btree();
    let counts = ranges.iter().map(|it| {
        let reached = offsets
            .get(&it.partition)
            .map_or(it.start, |at| it.start.max(*at));
        u64::try_from(it.new_start.saturating_sub(reached)).unwrap_or(0)
    });
    counts.fold(0, u64::saturating_add)
}

/// The offset is negative where a share group has not begun.
fn stored(client: &mut Client, group: &str, is_share: bool) -> ClientResult<Vec<Committed>> {
    if !is_share {
        return committed(client, group);
    }
    let starts = shared::starts(client, group)?.into_iter();
    Ok(starts.map(|(start, _lag)| start).collect())
}

fn offsets_of(
    client: &mut Client,
    group: &str,
    is_share: bool,
) -> ClientResult<Vec<CommittedOffset>> {
    let all = stored(client, group, is_share)?;
    let all = all.into_iter().map(|it| CommittedOffset {
        topic: it.topic.to_string(),
        partition: it.partition,
        offset: it.offset,
        metadata: String::new(),
    });
    Ok(all.filter(|it| it.offset >= 0).collect())
}
