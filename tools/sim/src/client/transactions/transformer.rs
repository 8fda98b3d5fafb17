//! Consume, transform, produce: a member of a group reads the input, and commits its output together with its offset.

use std::collections::BTreeMap;

use chronik_model::{Mono, mutant};

use super::TRANSFORMERS_GROUP;
use super::fetch::{Wish, fetch, read_offset};
use super::producer::Producer;
use crate::client::group::{Member, Membership, Protocol};
use crate::client::script::{Client, Failure};
use crate::history::{Bookmark, TxnTopic};

/// By then most faults of a cluster have happened.
const LATE: Mono = Mono(8_000_000_000);
/// The session of a member of a classic group.
const SESSION_MS: u16 = 1_700;

pub(super) async fn run(client: &mut Client, mut producer: Producer, in_new_group: bool) {
    let protocol = match in_new_group {
        true => Protocol::Consumer,
        false => Protocol::Eager,
    };
    let topics = vec![TxnTopic::Input.name()];
    let mut fresh = Membership::new(TRANSFORMERS_GROUP, protocol, topics, SESSION_MS);
    (fresh.rebalance_ms, fresh.protocol_type) = (1_000, "transform");
    let mut group = fresh.clone();
    let mut positions = BTreeMap::new();
    client.await_topics().await;
    if mutant!(InputRepeated) {
        collect_answers(client).await;
    }
    while client.may_begin() {
        let before = (group.member.clone(), group.assigned.clone());
        let is_member = stay(client, &mut group).await.is_ok();
        if !is_member || before != (group.member.clone(), group.assigned.clone()) {
            positions.clear();
        }
        if is_member && !group.assigned.is_empty() {
            let index = client.dice.pick(&group.assigned).partition;
            let position = positions.remove(&index);
            let next = transform(client, &mut producer, &group.member, (index, position)).await;
            positions.extend(next.ok().map(|next| (index, next)));
            producer.send_strays(client).await;
        }
        if client.dice.chance(2) {
            // The process dies and starts again.
            group = fresh.clone();
            producer.restart();
        }
        client.think(600).await;
    }
}

/// Sends a heartbeat, or joins. It talks to its coordinator only between two transactions, so it takes each assignment at once.
async fn stay(client: &mut Client, group: &mut Membership) -> Result<(), Failure> {
    loop {
        let owned = group.assigned.iter();
        let owned: Vec<_> = owned.filter_map(|it| client.catalog().by_id(*it)).collect();
        group.step(client, &owned).await?;
        if group.is_stable() {
            return Ok(());
        }
    }
}

/// Reads offsets while faults happen. A right answer of a deposed coordinator must not excuse a later repetition.
async fn collect_answers(client: &mut Client) {
    while client.now() < LATE && client.may_begin() {
        for index in 0..TxnTopic::Input.partitions() {
            let group = TRANSFORMERS_GROUP;
            let _refused = read_offset(client, Bookmark { group, index }, true).await;
        }
        client.pause(20, 60).await;
    }
}

/// One round for a partition of the input, from a position if that is known. Returns the next position.
async fn transform(
    client: &mut Client,
    producer: &mut Producer,
    member: &Member,
    (index, position): (i32, Option<i64>),
) -> Result<i64, Failure> {
    let group = TRANSFORMERS_GROUP;
    let (bookmark, part) = (Bookmark { group, index }, TxnTopic::Input.part(index));
    let from = match position {
        Some(position) => position,
        None => read_offset(client, bookmark, true).await?.unwrap_or(0),
    };
    let wish = Wish {
        replica: None,
        part,
        position: from,
        max_bytes: client.dice.pick(&[1, 1, 400]),
        wait_ms: 50,
    };
    let to = fetch(client, &wish).await?.next;
    if to == from {
        return Ok(from);
    }
    if client.dice.chance(2) {
        // Its partitions go to others, and it does not notice.
        let session_ms = SESSION_MS.into();
        client.pause(session_ms, 2 * session_ms).await;
    }
    producer.begin(client).await?;
    let filled = async {
        producer.write(client, TxnTopic::Output.part(0)).await?;
        let owner = (bookmark, member);
        producer.advance(client, owner, (Some(from), to)).await
    };
    if let Err(failure) = filled.await {
        producer.give_up(client).await;
        return Err(failure);
    }
    if client.dice.chance(15) {
        client.think(300).await;
    }
    let commit = client.dice.chance(85);
    producer.end(client, commit).await?;
    let moves_on = commit && !mutant!(InputRepeated);
    Ok(if moves_on { to } else { from })
}
