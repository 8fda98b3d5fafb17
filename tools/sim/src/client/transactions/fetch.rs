//! Reading records and offsets, as consumers with `read_committed` do it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use chronik_model::ErrorCode;
use chronik_model::batch::{ControlKind, EndTxnMarker, batches};
use chronik_model::compression::Decompressor;
use chronik_protocol::messages::fetch_response::PartitionData;

use super::leader_of;
use crate::actor::{ActorId, BrokerId};
use crate::client::group::{Member, group_name};
use crate::client::requests;
use crate::client::script::{Call, Client, Failure};
use crate::client::values::read_records;
use crate::history::{Bookmark, CommittedRead, Deed, Part, Place, TxnFact, TxnId, TxnTopic};

/// What one Fetch asks for.
#[derive(Debug, Clone)]
pub(super) struct Wish {
    /// A broker that may be a follower; `None` for the leader.
    pub(super) replica: Option<BrokerId>,
    pub(super) part: Part,
    pub(super) position: i64,
    pub(super) max_bytes: i32,
    pub(super) wait_ms: i32,
}

/// Fetches once, and tells what came.
pub(super) async fn fetch(client: &mut Client, wish: &Wish) -> Result<CommittedRead, Failure> {
    let mut call = leader_of(wish.part).versions(4, 17);
    let leader = client.locate(&call).await.ok_or(Failure::Unknown)?;
    let partition = client.partition(wish.part);
    let mut request = requests::fetch(partition, wish.position, wish.max_bytes)
        .with_max_wait_ms(wish.wait_ms)
        .with_min_bytes(1)
        .with_isolation_level(READ_COMMITTED);
    if let Some(replica) = wish.replica {
        call = Call::broker(replica).versions(FIRST_WITH_RACKS, 17);
        request.rack_id = "anywhere".into();
    }
    let call = call.refusals(&[ErrorCode::OffsetOutOfRange, ErrorCode::CorruptMessage]);
    let data = requests::fetched(client.ask(&call, &request).await?).ok_or(Failure::Unknown)?;
    let read = sort_out(wish, partition.place(), &data).map_err(|what| {
        client.complain(format!("{what}, in {}", wish.part));
        Failure::Unknown
    })?;
    let mut aborted = data.aborted_transactions.iter().flatten();
    if !read.skipped.is_empty() && aborted.any(|it| it.first_offset < wish.position) {
        client.did(Deed::ReadsInsideAborted);
    }
    if wish.replica.is_some_and(|it| it != leader) && read.next > read.position {
        client.did(Deed::ReadsFollower);
    }
    client.tell(TxnFact::Read(read.clone()));
    Ok(read)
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

/// ListOffsets at the leader, with `read_committed` or without.
pub(super) async fn list(
    client: &mut Client,
    part: Part,
    timestamp: i64,
    is_committed: bool,
) -> Result<i64, Failure> {
    let (call, of) = (leader_of(part), client.partition(part));
    client.list_offset(call, of, timestamp, is_committed).await
}

/// Reads a group's offset, and tells it. `None` if the group has none.
pub(super) async fn read_offset(
    client: &mut Client,
    bookmark: Bookmark,
    is_stable: bool,
) -> Result<Option<i64>, Failure> {
    let input = client.partition(TxnTopic::Input.part(bookmark.index));
    let request = Member::outside(group_name(bookmark.group)).fetch_offsets(&[input]);
    let request = request.with_require_stable(is_stable);
    let call = Call::group(bookmark.group).version(FIRST_WITH_STABLE);
    let call = call.refusals(&[ErrorCode::UnstableOffsetCommit][..usize::from(is_stable)]);
    let answer = client.ask(&call, &request).await;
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

const READ_COMMITTED: i8 = 1;
const FIRST_WITH_RACKS: i16 = 11;
/// First version of OffsetFetch with `require_stable`.
const FIRST_WITH_STABLE: i16 = 7;
