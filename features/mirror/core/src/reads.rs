//! Fetches that hold out against a source's quotas and empty answers. They read with `read_uncommitted`, and their positions are sorted.

use chronik_client_core::calls::{
    ByPartition, FetchAnswer, FetchOptions, FetchPosition, FetchedRecords,
};
use chronik_client_core::{FetchSession, calls};
use chronik_model::batch::{BatchError, BatchHeader, batches};
use chronik_model::{ErrorCode, Offset};

use crate::runtime::{Connection, Failure};

/// The next Fetch of a session. There are no answers if the broker has not looked at its logs. A quota holds the next request for
/// the number of ms beside them.
pub(crate) async fn fetch_in(
    session: &mut FetchSession,
    connection: &mut Connection,
    options: FetchOptions,
    wants: Vec<FetchPosition>,
) -> Result<(Option<ByPartition<FetchedRecords>>, i32), Failure> {
    let call = session.fetch(&connection.versions, options, &wants);
    let answer = only_wanted(connection.call(&call).await?, &wants);
    let throttle_ms = answer.throttle_ms;
    if !session.advance(&answer, wants) {
        return Ok((None, throttle_ms));
    }
    Failure::check(answer.error_code, "fetch from the source")?;
    let is_throttled = answer.partitions.is_empty() && throttle_ms > 0;
    Ok(((!is_throttled).then_some(answer.partitions), throttle_ms))
}

/// One Fetch without a session. It waits for a quota, but not for records.
pub(crate) async fn fetch(
    connection: &mut Connection,
    wants: &[FetchPosition],
) -> Result<ByPartition<FetchedRecords>, Failure> {
    let call = calls::fetch(FetchOptions::up_to(SINGLE_FETCH_BYTES), wants);
    for _ in 0..THROTTLED_TRIES {
        let answer = only_wanted(connection.call(&call).await?, wants);
        Failure::check(answer.error_code, "fetch")?;
        connection.rest(answer.throttle_ms).await;
        let answers = answer.partitions;
        if !answers.is_empty() || wants.is_empty() {
            return Ok(answers);
        }
    }
    Err(Failure::Refused(
        ErrorCode::ThrottlingQuotaExceeded,
        "a quota holds back a Fetch".into(),
    ))
}

/// The header of the batch that holds each offset, or else of the next one.
pub(crate) async fn headers(
    connection: &mut Connection,
    mut wants: Vec<FetchPosition>,
) -> Result<ByPartition<Option<BatchHeader>>, Failure> {
    let (mut found, mut empty_answers) = (ByPartition::new(), 0);
    while !wants.is_empty() {
        let (answers, known) = (fetch(connection, &wants).await?, found.len());
        // Only the first batch of an answer may exceed the limits, so a partition can be empty for want of room.
        let has_room = answers.values().flatten().all(|it| it.records.is_empty());
        // Records may be on their way from the source's bucket.
        let lacks = |it: &FetchPosition| matches!(answers.get(&it.key), Some(Ok(answer)) if it.offset < answer.end);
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
        assert!(found.len() > known, "each round settles a partition");
        wants.retain(|want| !found.contains_key(&want.key));
    }
    Ok(found)
}

/// The offset behind the last whole batch, if there is one.
pub(crate) fn end_of(records: &[u8]) -> Option<Offset> {
    batches(records)
        .flatten()
        .last()
        .map(|it| it.header().next_offset())
}

/// Leaves out what was not asked for.
fn only_wanted(mut answer: FetchAnswer, wants: &[FetchPosition]) -> FetchAnswer {
    debug_assert!(wants.is_sorted_by(|a, b| a.key < b.key));
    (answer.partitions).retain(|key, _| wants.binary_search_by(|it| it.key.cmp(key)).is_ok());
    answer
}

const SINGLE_FETCH_BYTES: i32 = 2 << 20;
/// A broker answers without partitions while a quota is used up.
const THROTTLED_TRIES: usize = 10;
/// After so many answers without records below the high watermark, compaction has left none there.
pub(crate) const EMPTY_TRIES: usize = 20;
