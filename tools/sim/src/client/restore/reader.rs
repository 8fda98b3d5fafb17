//! The restored topic as a consumer finds it.

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_model::compression::Decompressor;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::{
    self, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, StrBytes, TopicName,
};

use super::{TOPIC, describe, leader_of, place_of};
use crate::actor::BrokerId;
use crate::client::consumer::{EARLIEST, LATEST};
use crate::client::offsets::listed;
use crate::client::script::{Call, Client, Failure, Target, first_error};
use crate::client::values::read_records;
use crate::history::{Fact, Place, ReadBack, RestoreFact};

/// Reads the topic from its start to its end, if it is open. `None` after any failure.
pub(super) async fn read_back(client: &mut Client, is_last: bool) -> Option<()> {
    let Some(topic) = describe(client).await?.filter(|it| !it.is_restoring) else {
        return Some(());
    };
    let (place, leader) = (place_of(&topic), leader_of(&topic)?);
    let start = list(client, leader, EARLIEST).await?;
    let end = list(client, leader, LATEST).await?;
    let (mut position, mut records) = (start, Vec::new());
    while position < end {
        let answer = fetch(client, leader, place, position).await;
        // In a cluster another replica takes over.
        if answer == Err(Failure::Refused(ErrorCode::CorruptMessage)) && client.brokers == 1 {
            position += 1;
            continue;
        }
        let found = read_records(&answer.ok()?, position, &mut Decompressor::new());
        let found = found.map_err(|what| client.complain(what)).ok()?;
        position = found.next_offset.filter(|next| *next > position)?;
        records.extend(found.records);
    }
    client.note(Fact::Restore(RestoreFact::ReadBack(ReadBack {
        place,
        start,
        end,
        records,
        is_last,
    })));
    Some(())
}

/// Asks the leader of the closed topic for records.
pub(super) async fn probe(client: &mut Client, leader: BrokerId, place: Place, offset: i64) {
    let answer = fetch(client, leader, place, offset).await;
    if answer != Err(Failure::Unknown) {
        let is_served = answer.is_ok();
        client.note(Fact::Restore(RestoreFact::Probed { is_served }));
    }
}

async fn fetch(
    client: &mut Client,
    leader: BrokerId,
    place: Place,
    offset: i64,
) -> Result<Bytes, Failure> {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic_id(messages::uuid(place.topic))
        .with_partitions(vec![partition]);
    let call = Call {
        target: Target::Broker(leader),
        api: client.api(ApiKey::Fetch, FIRST_BY_ID, 17),
        request: &FetchRequest::default().with_topics(vec![topic]),
        refusals: &[ErrorCode::NotLeaderOrFollower, ErrorCode::CorruptMessage],
    };
    let code = |it: &FetchResponse| {
        let parts = it.responses.iter().flat_map(|topic| &topic.partitions);
        first_error(parts.map(|part| part.error_code).chain([it.error_code]))
    };
    let response = client.ask(&call, code).await?;
    let mut parts = response.responses.into_iter().flat_map(|it| it.partitions);
    Ok(parts.find_map(|part| part.records).unwrap_or_default())
}

async fn list(client: &mut Client, leader: BrokerId, timestamp: i64) -> Option<i64> {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(vec![partition]);
    let call = Call {
        target: Target::Broker(leader),
        api: client.api(ApiKey::ListOffsets, 2, 9),
        request: &ListOffsetsRequest::default().with_topics(vec![topic]),
        refusals: &[],
    };
    let code = |it: &ListOffsetsResponse| first_error(listed(it).into_iter().map(|it| it.0));
    let (_, offset) = listed(&client.ask(&call, code).await.ok()?).pop()?;
    Some(offset)
}

const FIRST_BY_ID: i16 = 13;
