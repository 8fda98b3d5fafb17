//! What a consumer asks of a leader, for many partitions at once: records, offsets, and the ends of leader epochs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_model::batch::{BatchError, BatchHeader, batches};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::api::Versions;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use chronik_protocol::messages::{
    self, BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest,
};

use crate::runtime::{Failure, Line, wire_name};

/// A partition by the name that it has on both sides.
pub(crate) type Key = (TopicName, PartitionIndex);

/// By partition, what a leader has said, or its error code.
pub(crate) type Answers<T> = BTreeMap<Key, Result<T, i16>>;

/// What is asked of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Want {
    pub(crate) key: Key,
    /// The topic's id on the side that is asked; zero to ask by name.
    pub(crate) id: TopicId,
    /// The leader epoch that the leader must have, or [`LeaderEpoch::NONE`].
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
    pub(crate) max_bytes: i32,
}

/// One partition in an answer to Fetch.
#[derive(Debug, Clone)]
pub(crate) struct Fetched {
    /// The log start; -1 from old brokers.
    pub(crate) start: Offset,
    /// The high watermark.
    pub(crate) end: Offset,
    /// The last batch may be cut off.
    pub(crate) records: Bytes,
}

/// A fetch session (KIP-227): after the first request only changes travel.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 while the broker has given none.
    id: i32,
    epoch: i32,
    /// What the broker believes is wanted, sorted.
    told: Vec<Want>,
    /// The last partition that had records. A full request begins behind it, so that none starves.
    last_served: Option<Key>,
}

impl Session {
    /// Fetches with `read_uncommitted`. `wants` is sorted. A partition without news may be missing in the answers.
    /// There are none if the broker has not looked at its logs. A quota holds the next request for the number of ms beside them.
    pub(crate) async fn fetch(
        &mut self,
        line: &mut Line,
        wants: Vec<Want>,
        max_bytes: i32,
        wait: Duration,
    ) -> Result<(Option<Answers<Fetched>>, i32), Failure> {
        let version = fetch_version(line, &wants)?;
        let mut request = fetch_request(self.changes(&wants), max_bytes)
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX));
        if version >= FIRST_WITH_SESSIONS {
            request = request
                .with_session_id(self.id)
                .with_session_epoch(self.epoch)
                .with_forgotten_topics_data(self.forgotten(&wants));
        }
        let answer = line.call_in(version, &request).await?;
        let throttle = answer.throttle_time_ms;
        if self.id != 0
            && SESSION_ERRORS
                .iter()
                .any(|it| it.code() == answer.error_code)
        {
            *self = Self::default();
            return Ok((None, throttle));
        }
        Failure::check(answer.error_code, "fetch from the source")?;
        let (id, answers) = (answer.session_id, fetched(answer, &wants));
        let has_records =
            |(_, it): &(_, &Result<Fetched, _>)| it.as_ref().is_ok_and(|it| !it.records.is_empty());
        let served = answers.iter().filter(has_records).map(|(key, _)| key);
        if let Some(last) = served.max_by_key(|key| self.was_served(key)) {
            self.last_served = Some(last.clone());
        }
        self.note(id, wants);
        let is_throttled = answers.is_empty() && throttle > 0;
        Ok(((!is_throttled).then_some(answers), throttle))
    }

    /// Whether a request names this partition behind the others.
    fn was_served(&self, key: &Key) -> bool {
        Some(key) <= self.last_served.as_ref()
    }

    fn changes<'a>(&self, wants: &'a [Want]) -> Vec<&'a Want> {
        let mut changes = without(wants, &self.told, |want, told| want == told);
        let served = changes.partition_point(|it| self.was_served(&it.key));
        changes.rotate_left(served);
        changes
    }

    fn forgotten(&self, wants: &[Want]) -> Vec<ForgottenTopic> {
        let gone = without(&self.told, wants, |told, want| told.id == want.id);
        let forgotten = |told: &Want| {
            ForgottenTopic::default()
                .with_topic(wire_name(&told.key.0))
                .with_topic_id(messages::uuid(told.id))
                .with_partitions(vec![told.key.1.0])
        };
        gone.into_iter().map(forgotten).collect()
    }

    /// Without an id there is no session, and the next request asks for one.
    fn note(&mut self, id: i32, wants: Vec<Want>) {
        (self.id, self.epoch, self.told) = match id {
            0 => (0, 0, Vec::new()),
            _ => (id, self.epoch.checked_add(1).unwrap_or(1), wants),
        };
    }
}

/// Those of `these` for which `others` has nothing alike of the same partition. Both are sorted, so one pass does it.
fn without<'a>(
    these: &'a [Want],
    others: &[Want],
    is_alike: fn(&Want, &Want) -> bool,
) -> Vec<&'a Want> {
    let mut others = others.iter().peekable();
    let is_alone = |want: &&Want| {
        while let Some(other) = others.next_if(|it| it.key <= want.key) {
            if other.key == want.key {
                return !is_alike(want, other);
            }
        }
        true
    };
    these.iter().filter(is_alone).collect()
}

/// One Fetch with `read_uncommitted`, without a session. It waits for a quota, but not for records. `wants` is sorted.
pub(crate) async fn fetch(line: &mut Line, wants: &[Want]) -> Result<Answers<Fetched>, Failure> {
    let version = fetch_version(line, wants)?;
    let request = fetch_request(wants.iter().collect(), SINGLE_FETCH_BYTES);
    for _ in 0..THROTTLED_TRIES {
        let answer = line.call_in(version, &request).await?;
        Failure::check(answer.error_code, "fetch")?;
        line.rest(answer.throttle_time_ms).await;
        let answers = fetched(answer, wants);
        if !answers.is_empty() || wants.is_empty() {
            return Ok(answers);
        }
    }
    Err(Failure::Refused(
        ErrorCode::ThrottlingQuotaExceeded,
        "a quota holds back a Fetch".into(),
    ))
}

/// The header of the batch that holds each offset, or else of the next one. `wants` is sorted.
pub(crate) async fn headers(
    line: &mut Line,
    mut wants: Vec<Want>,
) -> Result<Answers<Option<BatchHeader>>, Failure> {
    let (mut found, mut empty_answers) = (Answers::new(), 0);
    while !wants.is_empty() {
        let (answers, known) = (fetch(line, &wants).await?, found.len());
        // Only the first batch of an answer may exceed the limits, so a partition can be empty for want of room.
        let has_room = answers.values().flatten().all(|it| it.records.is_empty());
        // Records may be on their way from the source's bucket.
        let lacks =
            |it: &Want| matches!(answers.get(&it.key), Some(Ok(answer)) if it.offset < answer.end);
        empty_answers = if has_room { empty_answers + 1 } else { 0 };
        if has_room && empty_answers < EMPTY_TRIES && wants.iter().any(lacks) {
            continue;
        }
        for (key, answer) in answers {
            match answer.map(|it| (it.records.is_empty(), BatchHeader::parse(&it.records))) {
                Ok((_, Ok(header))) => found.insert(key, Ok(Some(header))),
                Ok((true, _)) if has_room => found.insert(key, Ok(None)),
                Ok((_, Err(BatchError::TooShort { .. }))) => None,
                Ok((_, Err(BatchError::UnsupportedMagic { .. }))) => {
                    found.insert(key, Err(ErrorCode::UnsupportedForMessageFormat.code()))
                }
                Ok((_, Err(_))) => found.insert(key, Err(ErrorCode::CorruptMessage.code())),
                Err(code) => found.insert(key, Err(code)),
            };
        }
        if found.len() == known {
            let unreadable = Err(ErrorCode::CorruptMessage.code());
            found.insert(wants[0].key.clone(), unreadable);
        }
        wants.retain(|want| !found.contains_key(&want.key));
    }
    Ok(found)
}

/// ListOffsets with `read_uncommitted`, for a time in ms, [`EARLIEST`] or [`LATEST`]. -1 where no record is as late.
pub(crate) async fn offsets(
    line: &mut Line,
    wants: &[Want],
    time: i64,
) -> Result<Answers<Offset>, Failure> {
    let partition = |want: &Want| {
        ListOffsetsPartition::default()
            .with_partition_index(want.key.1.0)
            .with_current_leader_epoch(want.epoch.0)
            .with_timestamp(time)
    };
    let topics = wants.chunk_by(|a, b| a.key.0 == b.key.0).map(|all| {
        ListOffsetsTopic::default()
            .with_name(wire_name(&all[0].key.0))
            .with_partitions(all.iter().map(partition).collect())
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(CONSUMER)
        .with_topics(topics.collect());
    let mut answers = Answers::new();
    for topic in line.call(&request).await?.topics {
        for it in topic.partitions {
            let answer = unless(it.error_code, Offset(it.offset));
            answers.extend(key(&topic.name, it.partition_index).map(|key| (key, answer)));
        }
    }
    Ok(answers)
}

/// OffsetForLeaderEpoch: the highest epoch up to each given one, and where it ends. Both are -1 if the leader can not say.
pub(crate) async fn epoch_ends(
    line: &mut Line,
    wants: &[(Want, LeaderEpoch)],
) -> Result<Answers<(LeaderEpoch, Offset)>, Failure> {
    let mut answers = Answers::new();
    if wants.is_empty() {
        return Ok(answers);
    }
    let partition = |(want, epoch): &(Want, LeaderEpoch)| {
        OffsetForLeaderPartition::default()
            .with_partition(want.key.1.0)
            .with_current_leader_epoch(want.epoch.0)
            .with_leader_epoch(epoch.0)
    };
    let topics = wants.chunk_by(|a, b| a.0.key.0 == b.0.key.0).map(|all| {
        OffsetForLeaderTopic::default()
            .with_topic(wire_name(&all[0].0.key.0))
            .with_partitions(all.iter().map(partition).collect())
    });
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id(CONSUMER)
        .with_topics(topics.collect());
    for topic in line.call(&request).await?.topics {
        for it in topic.partitions {
            let answer = unless(
                it.error_code,
                (LeaderEpoch(it.leader_epoch), Offset(it.end_offset)),
            );
            answers.extend(key(&topic.topic, it.partition).map(|key| (key, answer)));
        }
    }
    Ok(answers)
}

/// The offset behind the last whole batch, if there is one.
pub(crate) fn end_of(records: &[u8]) -> Option<Offset> {
    batches(records)
        .flatten()
        .last()
        .map(|it| it.header().next_offset())
}

/// With topic ids, a topic that was deleted and created again can not be taken for the old one.
fn fetch_version(line: &Line, wants: &[Want]) -> Result<i16, Failure> {
    let has_ids = wants.iter().all(|it| it.id != TopicId::ZERO);
    let max = if has_ids { 16 } else { 12 };
    line.version_of::<FetchRequest>(Versions { min: 4, max })
}

fn fetch_request(wants: Vec<&Want>, max_bytes: i32) -> FetchRequest {
    let partition = |want: &&Want| {
        FetchPartition::default()
            .with_partition(want.key.1.0)
            .with_current_leader_epoch(want.epoch.0)
            .with_fetch_offset(want.offset.0)
            .with_partition_max_bytes(want.max_bytes)
    };
    let topics = wants.chunk_by(|a, b| a.key.0 == b.key.0).map(|all| {
        FetchTopic::default()
            .with_topic(wire_name(&all[0].key.0))
            .with_topic_id(messages::uuid(all[0].id))
            .with_partitions(all.iter().map(partition).collect())
    });
    FetchRequest::default()
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_topics(topics.collect())
}

/// Leaves out what was not asked for.
fn fetched(answer: FetchResponse, wants: &[Want]) -> Answers<Fetched> {
    let names: BTreeMap<_, _> = match answer.responses.iter().any(|it| it.topic.is_empty()) {
        true => wants
            .chunk_by(|a, b| a.id == b.id)
            .map(|it| (it[0].id, &it[0].key.0))
            .collect(),
        false => BTreeMap::new(),
    };
    let mut answers = Answers::new();
    for topic in answer.responses {
        let by_id = names
            .get(&messages::topic_id(topic.topic_id))
            .copied()
            .cloned();
        let Some(name) = by_id.or_else(|| TopicName::new(&topic.topic).ok()) else {
            continue;
        };
        for it in topic.partitions {
            let key = (name.clone(), PartitionIndex(it.partition_index));
            let fetched = Fetched {
                start: Offset(it.log_start_offset),
                end: Offset(it.high_watermark),
                records: it.records.unwrap_or_default(),
            };
            if find(wants, &key).is_some() {
                answers.insert(key, unless(it.error_code, fetched));
            }
        }
    }
    answers
}

fn find<'a>(wants: &'a [Want], key: &Key) -> Option<&'a Want> {
    wants.get(wants.binary_search_by(|it| it.key.cmp(key)).ok()?)
}

fn key(topic: &messages::TopicName, index: i32) -> Option<Key> {
    Some((TopicName::new(topic).ok()?, PartitionIndex(index)))
}

fn unless<T>(code: i16, value: T) -> Result<T, i16> {
    if code == 0 { Ok(value) } else { Err(code) }
}

/// The times of ListOffsets for the log start and the high watermark.
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;
const CONSUMER: BrokerId = BrokerId(-1);
const FIRST_WITH_SESSIONS: i16 = 7;
const SINGLE_FETCH_BYTES: i32 = 2 << 20;
/// A broker answers without partitions while a quota is used up.
const THROTTLED_TRIES: usize = 10;
/// After so many answers without records below the high watermark, compaction has left none there.
const EMPTY_TRIES: usize = 20;
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FetchSessionTopicIdError,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_tells_what_has_changed_and_begins_behind_the_last_served() {
        let want = |(index, offset)| Want {
            key: (TopicName::new("t").unwrap(), PartitionIndex(index)),
            id: TopicId::ZERO,
            epoch: LeaderEpoch::NONE,
            offset: Offset(offset),
            max_bytes: 1,
        };
        let mut session = Session::default();
        session.note(7, [(0, 0), (1, 0), (2, 0), (4, 0), (6, 0)].map(want).into());
        session.last_served = Some(want((2, 0)).key);
        let wants = [(1, 0), (2, 9), (3, 0), (4, 0), (5, 0)].map(want);
        let changed =
            |session: &Session| Vec::from_iter(session.changes(&wants).iter().map(|it| it.key.1.0));
        assert_eq!(changed(&session), [3, 5, 2]);
        let forgotten = session.forgotten(&wants).into_iter();
        assert!(forgotten.flat_map(|it| it.partitions).eq([0, 6]));
        session.note(0, wants.to_vec());
        assert_eq!(changed(&session), [3, 4, 5, 1, 2]);
    }
}
