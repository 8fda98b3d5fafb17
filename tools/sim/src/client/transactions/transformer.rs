//! Consume, transform, produce: a member of a group reads the input, and commits its output together with its offset.

use std::collections::BTreeMap;

use chronik_model::{Mono, mutant};

use super::TRANSFORMERS_GROUP;
use super::fetch::{Wish, fetch, read_offset};
use super::member::{Member, SESSION_MS};
use super::producer::Producer;
use crate::client::script::{Client, Failure, Target};
use crate::history::{Bookmark, TxnTopic};

/// By then most faults of a cluster have happened.
const LATE: Mono = Mono(8_000_000_000);

pub(super) async fn run(client: &mut Client, mut producer: Producer, in_new_group: bool) {
    let mut member = Member::new(in_new_group);
    let mut positions = BTreeMap::new();
    client.await_topics().await;
    if mutant!(InputRepeated) {
        collect_answers(client).await;
    }
    while client.may_begin() {
        let before = (member.who.clone(), member.owned.clone());
        let is_member = member.stay(client).await.is_ok();
        if !is_member || before != (member.who.clone(), member.owned.clone()) {
            positions.clear();
        }
        if is_member && !member.owned.is_empty() {
            let index = client.dice.pick(&member.owned);
            let position = positions.remove(&index);
            let next = transform(client, &mut producer, &member, (index, position)).await;
            positions.extend(next.ok().map(|next| (index, next)));
            producer.send_strays(client).await;
        }
        if client.dice.chance(2) {
            // The process dies and starts again.
            member = Member::new(in_new_group);
            producer.restart();
        }
        client.think(600).await;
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
        target: Target::Leader(part),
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
        client.pause(SESSION_MS, 2 * SESSION_MS).await;
    }
    producer.begin(client).await?;
    let filled = async {
        producer.write(client, TxnTopic::Output.part(0)).await?;
        let owner = (bookmark, &member.who);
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
