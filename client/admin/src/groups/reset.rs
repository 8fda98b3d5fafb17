//! Moves a group that nobody is a member of.

mod jobs;

use std::collections::BTreeSet;
use std::ops::Range;
use std::str::FromStr;

use bytes::Bytes;
use chronik_client::{
    Client, ClientError, ClientResult, Isolation, KnownOffsets, call_coordinator, described,
    duration_ms, no_such_partition, now_ms, parse_offset, parse_partition, parse_time_ms,
    parse_topic,
};
use chronik_client_core::calls::{
    self, CommittedOffset, EARLIEST, IfMissing, LATEST, PartitionName,
};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicId, TopicName};
use serde::Serialize;

use super::progress::Progress;
use super::standings::Place;
use super::{Committed, Stored, committed, describe, shared};

/// A place in each partition: where a group goes, a reader starts, or a log is to begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetTo {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// This offset.
    Offset(Offset),
    /// So many offsets before the end.
    BeforeEnd(i64),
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

impl ResetTo {
    /// The offset in one partition. `offset_at` is [`chronik_client::list_offset`] for it, and `from` is where a group stands. An offset that was
    /// given, or shifted, may lie outside of the log.
    ///
    /// # Errors
    /// Those of `offset_at`.
    pub fn resolve(
        self,
        now_ms: i64,
        from: Option<i64>,
        mut offset_at: impl FnMut(i64) -> ClientResult<Offset>,
    ) -> ClientResult<Offset> {
        let time_ms = match self {
            Self::Earliest => return offset_at(EARLIEST),
            Self::Latest => return offset_at(LATEST),
            Self::Offset(offset) => return Ok(offset),
            Self::Shift(by) => return Ok(Offset(from.unwrap_or(0).saturating_add(by))),
            Self::BeforeEnd(count) => {
                let offset = Offset(offset_at(LATEST)?.0.saturating_sub(count));
                return Ok(offset.max(offset_at(EARLIEST)?));
            }
            Self::Time(time_ms) => time_ms,
            Self::Age(age_ms) => now_ms.saturating_sub(age_ms),
        };
        // The end comes first, or a record that arrives in between would count as older.
        let end = offset_at(LATEST)?;
        // Smaller numbers have other meanings.
        let found = offset_at(time_ms.max(0))?;
        Ok(if found.0 < 0 { end } else { found })
    }

    /// The time that it names, in ms since 1970.
    const fn time_ms(self, now_ms: i64) -> Option<i64> {
        match self {
            Self::Time(time_ms) => Some(time_ms),
            Self::Age(age_ms) => Some(now_ms.saturating_sub(age_ms)),
            Self::Earliest
            | Self::Latest
            | Self::Offset(_)
            | Self::BeforeEnd(_)
            | Self::Shift(_) => None,
        }
    }
}

impl FromStr for ResetTo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text| parse_offset(text).ok();
        let back = text.strip_prefix('-');
        let place = match text {
            "earliest" | "beginning" | "start" => Some(Self::Earliest),
            "latest" | "end" => Some(Self::Latest),
            _ => (back.and_then(number).map(|it| Self::BeforeEnd(it.0)))
                .or_else(|| number(text).map(Self::Offset))
                .or_else(|| duration_ms(back.unwrap_or(text)).map(Self::Age)),
        };
        match (place, parse_time_ms(text)) {
            (Some(place), _) => Ok(place),
            (None, Ok(time_ms)) => Ok(Self::Time(time_ms)),
            (None, Err(why)) if text.starts_with('@') => Err(why),
            (None, Err(_)) => Err("expected a number from 0, earliest, latest, -5 for five before the end, or a time: -30m, -7d, 2026-03-01, 2026-03-01T12:30, @MILLISECONDS".to_owned()),
        }
    }
}

impl TopicSelection {
    /// All partitions of a topic.
    #[must_use]
    pub fn whole(topic: &TopicName) -> Self {
        let (topic, partitions) = (topic.clone(), Vec::new());
        Self { topic, partitions }
    }

    /// Whether it means this partition.
    #[must_use]
    pub fn contains(&self, topic: &str, partition: i32) -> bool {
        self.topic.as_str() == topic
            && (self.partitions.is_empty() || self.partitions.contains(&PartitionIndex(partition)))
    }

    /// The partitions of all these, each once and in their order.
    ///
    /// # Errors
    /// Those of [`Client::topic`], and [`ClientError::Usage`] for a partition that is not there.
    pub fn resolve(client: &mut Client, all: &[Self]) -> ClientResult<Vec<PartitionName>> {
        client.learn_topics(all.iter().map(|it| &it.topic))?;
        let mut selected = Vec::new();
        for Self { topic, partitions } in all {
            let known = client.topic(topic, IfMissing::Fail)?;
            if let Some(index) = partitions.iter().find(|it| known.partition(**it).is_none()) {
                return Err(no_such_partition(&known, *index));
            }
            let indexes = match partitions.is_empty() {
                true => known.partitions.iter().map(|it| it.index).collect(),
                false => partitions.clone(),
            };
            selected.extend(indexes.into_iter().map(|index| (topic.clone(), index)));
        }
        let mut seen = BTreeSet::new();
        selected.retain(|it| seen.insert(it.clone()));
        Ok(selected)
    }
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
    #[derive(Debug, Default, Serialize)]
    pub struct Move {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Null if the group has committed nothing. Of a share group, its start offset.
        pub committed: Option<i64>,
        /// Where the group goes on.
        pub new: i64,
        /// Stored records that it gets from there on.
        pub to_read: i64,
        /// Those of them that it has read, finished or cancelled before. Null if it has committed nothing.
        pub again: Option<i64>,
        /// Unread, unfinished and waiting records that it will not get. Below feature version 4, both are upper limits for a share group.
        pub skipped: Option<i64>,
        /// reset or dry run.
        pub result: &'static str,
        /// The state of a share group's records from there on. It is not in the JSON.
        #[serde(skip)]
        pub progress: Option<Bytes>,
    }
}

/// Moves the group in these topics, or without any in all partitions that it has committed. Unless `execute`, it only says how.
///
/// # Errors
/// Those of [`call_coordinator`] and [`chronik_client::list_offset`]; [`ClientError::Usage`] for a partition that is not there, or has nothing to
/// shift, and if there is nothing to move; [`ClientError::Refused`] for a group with members.
pub fn reset(
    client: &mut Client,
    group: &str,
    topics: &[TopicSelection],
    to: ResetTo,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    let select = |client: &mut _, offsets: &_| select(client, offsets, topics, to);
    reset_selected(client, group, false, &select, execute)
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
    let select = |client: &mut _, offsets: &_| select(client, offsets, topics, to);
    reset_selected(client, group, true, &select, execute)
}

/// Moves the group to another offset in each partition. With `as_share` it is like [`reset_shared`].
///
/// # Errors
/// As [`reset_shared`].
pub fn reset_each(
    client: &mut Client,
    group: &str,
    offsets: &[CommittedOffset],
    as_share: bool,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    let select = |client: &mut Client, _: &_| {
        let mut targets = Vec::new();
        for it in offsets {
            let one = TopicSelection {
                topic: parse_topic(&it.topic).map_err(ClientError::Usage)?,
                partitions: vec![PartitionIndex(it.partition)],
            };
            targets.extend(select(
                client,
                &[],
                &[one],
                ResetTo::Offset(Offset(it.offset)),
            )?);
        }
        Ok(targets)
    };
    reset_selected(client, group, as_share, &select, execute)
}

type Targets = Vec<(PartitionName, ResetTo)>;

/// `select` is given the offsets that the group has.
fn reset_selected(
    client: &mut Client,
    group: &str,
    as_share: bool,
    select: &dyn Fn(&mut Client, &[Committed]) -> ClientResult<Targets>,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    if as_share {
        shared::is_share_group(client, group)?;
    }
    let is_share = as_share || shared::ask(client, group)?.is_some();
    let (offsets, shares): (Vec<_>, Vec<_>) = match is_share {
        true => shared::starts(client, group)?.into_iter().unzip(),
        false => (committed(client, group)?, Vec::new()),
    };
    let targets = select(client, &offsets)?;
    if targets.is_empty() {
        // Brokers answer with no offsets also for a group that is not there.
        describe::ask(client, group)?;
        return Err(ClientError::Usage(format!(
            "group {group} has committed no offsets. Name its topics with --topic"
        )));
    }
    let has_delay = is_share && shared::has_delay(client, group, &shares);
    let share_group = is_share.then_some((group, has_delay));
    let moves = plan(
        client,
        (&offsets[..], &shares[..]),
        share_group,
        targets,
        execute,
    )?;
    match (execute, is_share) {
        (true, true) => shared::alter(group, &moves, client)?,
        (true, false) => commit(group, &moves, client)?,
        (false, _) => {}
    }
    Ok(moves)
}

fn select(
    client: &mut Client,
    offsets: &[Committed],
    topics: &[TopicSelection],
    to: ResetTo,
) -> ClientResult<Targets> {
    let name = |it: &Committed| (it.topic.clone(), PartitionIndex(it.partition));
    // To join a topic needs only Describe. A start offset would say that the group may read it.
    let begun = offsets.iter().filter(|it| it.offset >= 0);
    let begun: BTreeSet<&TopicName> = begun.map(|it| &it.topic).into_btree();
    let read = offsets.iter().filter(|it| begun.contains(&it.topic));
    let names = match topics.is_empty() {
        true => read.map(name).collect(),
        false => TopicSelection::resolve(client, topics)?,
    };
    Ok(names.into_iter().map(|it| (it, to)).collect())
}

/// The new offsets are kept within what each partition has. A share group has an entry in `shares` for each of its `offsets`.
/// `share_group` has its id, and whether it has a delay.
fn plan(
    client: &mut Client,
    (offsets, shares): (&[Committed], &[(i64, Stored)]),
    share_group: Option<(&str, bool)>,
    targets: Targets,
    execute: bool,
) -> ClientResult<Vec<Move>> {
    // One time for all partitions.
    let now_ms = now_ms();
    let mut moves = Vec::with_capacity(targets.len());
    let names = Vec::from_iter(targets.iter().map(|it| it.0.clone()));
    let mut known = KnownOffsets::new(names, Isolation::ReadUncommitted);
    for ((topic, partition), to) in targets {
        let place =
            offsets.binary_search_by(|it| (&it.topic, it.partition).cmp(&(&topic, partition.0)));
        let from = place
            .ok()
            .map(|place| offsets[place].offset)
            .filter(|it| *it >= 0);
        if from.is_none() && matches!(to, ResetTo::Shift(_)) {
            return Err(ClientError::Usage(format!(
                "{topic} [{}] has no committed offset to shift. Use --to-earliest, --to-latest or --to-offset",
                partition.0
            )));
        }
        let mut offset_at = |time_ms| known.get(client, (&topic, partition), time_ms);
        let (start, end) = (offset_at(EARLIEST)?, offset_at(LATEST)?);
        let new = to.resolve(now_ms, from, offset_at)?.min(end).max(start).0;
        let log = start.0..end.0;
        let share = place.ok().and_then(|place| shares.get(place));
        let unfinished = share.and_then(|(lag, stored)| {
            let lag = Progress::of_share(*lag, stored)
                .behind(Some(&log), &[])
                .lag?;
            Some(lag.saturating_add_unsigned(stored.waiting))
        });
        let (again, skipped) = from.map(|it| counts(it, unfinished, &log, new)).unzip();
        let mut step = Move {
            topic: topic.to_string(),
            partition: partition.0,
            committed: from,
            new,
            to_read: log.end.saturating_sub(new).max(0),
            again,
            skipped,
            result: if execute { "reset" } else { "dry run" },
            progress: None,
        };
        if let Some((group, has_delay)) = share_group {
            let (topic, index, verb) = (&topic, partition, "count");
            let since_ms = to.time_ms(now_ms).filter(|_| has_delay);
            jobs::refine(
                client,
                Place {
                    group,
                    topic,
                    topic_id: TopicId::ZERO,
                    index,
                    verb,
                },
                (&log, since_ms),
                &mut step,
            )?;
        }
        moves.push(step);
    }
    Ok(moves)
}

/// [`Move::again`] and [`Move::skipped`]. A share group has only some `unfinished` records behind its start offset, and forgets which.
fn counts(from: i64, unfinished: Option<i64>, log: &Range<i64>, new: i64) -> (i64, i64) {
    let from = from.min(log.end).max(log.start);
    let ahead = log.end.saturating_sub(from).max(0);
    let unfinished = unfinished.map_or(ahead, |it| it.clamp(0, ahead));
    let skipped = new.saturating_sub(from).clamp(0, unfinished);
    let again = log
        .end
        .saturating_sub(new)
        .saturating_sub(unfinished - skipped);
    (again.max(0), skipped)
}

fn commit(group: &str, moves: &[Move], client: &mut Client) -> ClientResult<()> {
    let offsets = moves.iter().map(|it| CommittedOffset {
        topic: it.topic.clone(),
        partition: it.partition,
        offset: it.new,
        metadata: String::new(),
    });
    commit_offsets(group, &Vec::from_iter(offsets), client)
}

pub(super) fn commit_offsets(
    group: &str,
    offsets: &[CommittedOffset],
    client: &mut Client,
) -> ClientResult<()> {
    let call = calls::commit_offsets(group, None, offsets);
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
