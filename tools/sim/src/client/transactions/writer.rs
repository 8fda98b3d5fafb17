//! A producer that ends its transactions in every way there is.

use super::operator::abort_by_hand;
use super::producer::Producer;
use crate::client::group::{Member, group_name};
use crate::client::script::{Client, Failure};
use crate::history::{Bookmark, Deed, Part};

/// `tally` is the offset that its transactions commit.
pub(super) async fn run(client: &mut Client, mut producer: Producer, tally: Bookmark) {
    let first_name = producer.name.clone();
    client.await_topics().await;
    while client.may_begin() {
        if producer.begin(client).await.is_ok() {
            if fill(client, &mut producer, tally).await.is_err() {
                producer.give_up(client).await;
            } else if end(client, &mut producer).await && producer.is_alone {
                // Only a new transactional id begins near the end of its epochs.
                if client.dice.chance(5) {
                    producer.rename(format!("{first_name}-{}", producer.txn.number));
                }
            }
            producer.send_strays(client).await;
        }
        client.think(3_000).await;
    }
}

async fn fill(
    client: &mut Client,
    producer: &mut Producer,
    tally: Bookmark,
) -> Result<(), Failure> {
    for _ in 0..client.dice.pick(&[0, 1, 2, 2, 2, 2, 3, 3, 4]) {
        let part = client.dice.pick(&Part::all());
        if client.dice.chance(5) {
            producer.join(client, part).await?;
        } else {
            producer.write(client, part).await?;
        }
        producer.send_strays(client).await;
        if client.dice.chance(30) {
            client.think(150).await;
        }
    }
    if client.dice.chance(25) {
        let who = Member::outside(group_name(tally.group));
        let offset = producer.txn.number.into();
        producer
            .advance(client, (tally, &who), (None, offset))
            .await?;
    }
    Ok(())
}

/// Returns whether the coordinator has acknowledged an end.
async fn end(client: &mut Client, producer: &mut Producer) -> bool {
    let commit = match client.dice.between(0, 99) {
        0..=59 => true,
        60..=71 => false,
        72..=78 => {
            let part = client.dice.pick(&Part::all());
            producer.write_and_rewind(client, part).await;
            false
        }
        79..=90 => {
            let part = client.dice.pick(&Part::all());
            producer.write_and_forget(client, part).await;
            false
        }
        91..=93 => {
            client.did(Deed::OutlivesTimeout);
            let timeout_ms = u64::from(producer.timeout_ms.unsigned_abs());
            client.pause(timeout_ms * 3 / 4, timeout_ms * 9 / 8).await;
            true
        }
        94..=96 => {
            for part in producer.parts().to_vec() {
                abort_by_hand(client, part, producer.id()).await;
            }
            producer.abandon();
            return false;
        }
        _ => {
            producer.restart();
            return false;
        }
    };
    // A process that ends leaves its transaction to the timeout.
    if !client.may_begin() && client.dice.chance(50) {
        return false;
    }
    producer.end(client, commit).await.is_ok()
}
