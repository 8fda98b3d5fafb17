//! The restored topic as a consumer finds it.

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_model::compression::Decompressor;

use super::{TOPIC, describe, leader_of, place_of};
use crate::actor::BrokerId;
use crate::client::catalog::Partition;
use crate::client::requests::{self, EARLIEST, FIRST_BY_ID, LATEST};
use crate::client::script::{Call, Client, Failure};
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
        if answer == Err(Failure::Refused(ErrorCode::CorruptMessage)) && !client.is_cluster() {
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
    let partition = Partition {
        id: place.topic,
        ..Partition::named(TOPIC, 0)
    };
    let call = Call::broker(leader).versions(FIRST_BY_ID, 17);
    let call = call.refusals(&[ErrorCode::NotLeaderOrFollower, ErrorCode::CorruptMessage]);
    let request = requests::fetch(partition, offset, 1 << 20);
    let data = requests::fetched(client.ask(&call, &request).await?);
    Ok(data.and_then(|it| it.records).unwrap_or_default())
}

async fn list(client: &mut Client, leader: BrokerId, timestamp: i64) -> Option<i64> {
    let (call, first) = (Call::broker(leader), Partition::named(TOPIC, 0));
    client.list_offset(call, first, timestamp, false).await.ok()
}
