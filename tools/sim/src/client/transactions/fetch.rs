//! Reading records and offsets, as consumers with `read_committed` do it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use chronik_model::ErrorCode;
use chronik_model::batch::{ControlKind, EndTxnMarker, batches};
use chronik_model::compression::Decompressor;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_protocol::messages::{
    self, FetchRequest, FetchResponse, GroupId, ListOffsetsRequest, ListOffsetsResponse,
    OffsetFetchRequest, OffsetFetchResponse, StrBytes,
};

use crate::actor::ActorId;
use crate::client::offsets::{group_name, listed};
use crate::client::script::{Call, Client, Failure, Target, first_error, topic_name};
use crate::client::values::read_records;
use crate::history::{Bookmark, CommittedRead, Deed, Part, Place, TxnFact, TxnId, TxnTopic};

/// What one Fetch asks for.
#[derive(Debug, Clone)]
pub(super) struct Wish {
    /// The leader, or a broker that may be a follower.
    pub(super) target: Target,
    pub(super) part: Part,
    pub(super) position: i64,
    pub(super) max_bytes: i32,
    pub(super) wait_ms: i32,
}

/// Fetches once, and tells what came.
pub(super) async fn fetch(client: &mut Client, wish: &Wish) -> Result<CommittedRead, Failure> {
    let (key, version) = match wish.target {
        Target::Broker(_) => client.api(ApiKey::Fetch, FIRST_WITH_RACKS, 17),
        Target::Leader(_) | Target::Transactions(_) | Target::Group(_) => {
            client.api(ApiKey::Fetch, 4, 17)
        }
    };
    let leader = client.locate(&Target::Leader(wish.part)).await;
    let leader = Target::Broker(leader.ok_or(Failure::Unknown)?);
    let call = Call {
        target: wish.target.clone(),
        api: (key, version),
        request: &request(client, wish, version),
        refusals: &[ErrorCode::OffsetOutOfRange, ErrorCode::CorruptMessage],
    };
    let code = |it: &FetchResponse| {
        let parts = it.responses.iter().flat_map(|topic| &topic.partitions);
        first_error(parts.map(|part| part.error_code).chain([it.error_code]))
    };
    let response = client.ask(&call, code).await?;
    let data = response
        .responses
        .iter()
        .find_map(|it| it.partitions.first());
    let data = data.ok_or(Failure::Unknown)?;
    let place = Place {
        topic: client.topic_id(wish.part.topic),
        partition: wish.part.index,
    };
    let read = sort_out(wish, place, data).map_err(|what| {
        client.complain(format!("{what}, in {}", wish.part));
        Failure::Unknown
    })?;
    let mut aborted = data.aborted_transactions.iter().flatten();
    if !read.skipped.is_empty() && aborted.any(|it| it.first_offset < wish.position) {
        client.did(Deed::ReadsInsideAborted);
    }
    let is_elsewhere = matches!(wish.target, Target::Broker(_)) && wish.target != leader;
    if is_elsewhere && read.next > read.position {
        client.did(Deed::ReadsFollower);
    }
    client.tell(TxnFact::Read(read.clone()));
    Ok(read)
}

fn request(client: &Client, wish: &Wish, version: i16) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(wish.part.index)
        .with_fetch_offset(wish.position)
        .with_partition_max_bytes(wish.max_bytes);
    let mut topic = FetchTopic::default().with_partitions(vec![partition]);
    if version >= FIRST_BY_ID {
        topic.topic_id = messages::uuid(client.topic_id(wish.part.topic));
    } else {
        topic.topic = topic_name(wish.part.topic);
    }
    let mut request = FetchRequest::default()
        .with_max_wait_ms(wish.wait_ms)
        .with_min_bytes(1)
        .with_isolation_level(READ_COMMITTED)
        .with_topics(vec![topic]);
    if matches!(wish.target, Target::Broker(_)) {
        request.rack_id = StrBytes::from_static_str("anywhere");
    }
    request
}

/// Skips aborted records by the rule of Kafka's clients: from a transaction's first offset to its abort marker.
fn sort_out(wish: &Wish, place: Place, data: &PartitionData) -> Result<CommittedRead, String> {
    let listed = data.aborted_transactions.iter().flatten();
    let mut listed: VecDeque<_> = listed
        .map(|it| (it.first_offset, it.producer_id.0))
        .collect();
    if !listed.iter().is_sorted_by_key(|(first, _)| first) {
        return Err(format!(
            "the aborted transactions {listed:?} are not sorted"
        ));
    }
    let mut read = CommittedRead {
        part: wish.part,
        place,
        position: wish.position,
        next: wish.position,
        visible: Vec::new(),
        skipped: Vec::new(),
        markers: Vec::new(),
        log_start: data.log_start_offset,
        stable: data.last_stable_offset,
        high_watermark: data.high_watermark,
    };
    let mut aborted = BTreeSet::new();
    let (mut scratch, mut open) = (Decompressor::new(), BTreeMap::new());
    for batch in batches(data.records.as_deref().unwrap_or_default()) {
        let batch = batch.map_err(|error| format!("a fetched batch: {error}"))?;
        let header = batch.header();
        let producer = header.producer_id().0;
        while listed
            .front()
            .is_some_and(|it| it.0 <= header.last_offset().0)
        {
            aborted.extend(listed.pop_front().map(|(_, producer)| producer));
        }
        read.next = read.next.max(header.next_offset().0);
        if header.is_control() {
            let ended = open.remove(&producer);
            read.markers
                .extend(ended.map(|txn| (header.base_offset().0, txn)));
            if EndTxnMarker::of_batch(&batch).is_some_and(|it| it.kind == ControlKind::Abort) {
                aborted.remove(&producer);
            }
            continue;
        }
        let records = read_records(batch.bytes(), wish.position, &mut scratch)?.records;
        if let Some(txn) = records.first().map(|(_, value)| TxnId::of(*value))
            && let Some(before) = open.insert(producer, txn).filter(|it| *it != txn)
        {
            return Err(format!("{txn} follows {before} without a marker"));
        }
        if header.is_transactional() && aborted.contains(&producer) {
            read.skipped.extend(records);
        } else {
            read.visible.extend(records);
        }
    }
    Ok(read)
}

/// ListOffsets for [`EARLIEST`] or [`LATEST`], with `read_committed` or without.
pub(super) async fn list(
    client: &mut Client,
    part: Part,
    timestamp: i64,
    is_committed: bool,
) -> Result<i64, Failure> {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(part.index)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(part.topic))
        .with_partitions(vec![partition]);
    let call = Call {
        target: Target::Leader(part),
        api: client.api(ApiKey::ListOffsets, 2, 9),
        request: &ListOffsetsRequest::default()
            .with_isolation_level(is_committed.into())
            .with_topics(vec![topic]),
        refusals: &[],
    };
    let code = |it: &ListOffsetsResponse| first_error(listed(it).into_iter().map(|it| it.0));
    let found = listed(&client.ask(&call, code).await?);
    found.first().map(|it| it.1).ok_or(Failure::Unknown)
}

/// Reads a group's offset, and tells it. `None` if the group has none.
pub(super) async fn read_offset(
    client: &mut Client,
    bookmark: Bookmark,
    is_stable: bool,
) -> Result<Option<i64>, Failure> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(TxnTopic::Input))
        .with_partition_indexes(vec![bookmark.index]);
    let call = Call {
        target: Target::Group(bookmark.group),
        api: (ApiKey::OffsetFetch, FIRST_WITH_STABLE),
        request: &OffsetFetchRequest::default()
            .with_group_id(GroupId(group_name(bookmark.group)))
            .with_topics(Some(vec![topic]))
            .with_require_stable(is_stable),
        refusals: &[ErrorCode::UnstableOffsetCommit][..usize::from(is_stable)],
    };
    let code = |it: &OffsetFetchResponse| {
        let parts = it.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(parts.map(|part| part.error_code).chain([it.error_code]))
    };
    let answer = client.ask(&call, code).await;
    if matches!(answer, Err(Failure::Refused(_))) {
        client.did(Deed::MeetsPendingOffset);
    }
    let response = answer?;
    let part = response.topics.iter().find_map(|it| it.partitions.first());
    let part = part.ok_or(Failure::Unknown)?;
    let offset = Some(part.committed_offset).filter(|offset| *offset >= 0);
    let txn = part.metadata.as_deref().and_then(named_in);
    if offset.is_some() && txn.is_none() {
        client.complain(format!("{bookmark} has the metadata {:?}", part.metadata));
    }
    client.tell(TxnFact::OffsetRead {
        bookmark,
        asked: client.asked,
        is_stable,
        found: offset.zip(txn),
    });
    Ok(offset)
}

fn named_in(metadata: &str) -> Option<TxnId> {
    let (actor, number) = metadata.split_once('.')?;
    Some(TxnId {
        actor: ActorId(actor.parse().ok()?),
        number: number.parse().ok()?,
    })
}

pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
const READ_COMMITTED: i8 = 1;
const FIRST_WITH_RACKS: i16 = 11;
const FIRST_BY_ID: i16 = 13;
/// First version of OffsetFetch with `require_stable`.
const FIRST_WITH_STABLE: i16 = 7;
