//! A consumer with `read_committed` that follows the ends of partitions, seeks anywhere, and reads from followers.

use std::collections::BTreeMap;

use chronik_model::ErrorCode;

use super::GROUPS;
use super::fetch::{Wish, fetch, list, read_offset};
use crate::client::requests::EARLIEST;
use crate::client::script::{Client, Failure};
use crate::history::{Bookmark, Part};

pub(super) async fn run(client: &mut Client) {
    let mut positions: BTreeMap<Part, i64> = BTreeMap::new();
    client.await_topics().await;
    while client.may_begin() {
        if client.dice.chance(15) {
            let bookmark = Bookmark {
                group: client.dice.pick(&GROUPS),
                index: client.dice.small(0, 1),
            };
            let is_stable = client.dice.chance(70);
            let _judged_by_the_checker = read_offset(client, bookmark, is_stable).await;
        } else {
            let part = client.dice.pick(&Part::all());
            read(client, part, positions.entry(part).or_default()).await;
        }
        client.think(1_000).await;
    }
}

/// Reads on from `furthest`, or from somewhere before it.
async fn read(client: &mut Client, part: Part, furthest: &mut i64) {
    let seeks = client.dice.chance(35);
    let wish = Wish {
        replica: (client.is_cluster() && client.dice.chance(50)).then(|| client.any_broker()),
        part,
        position: if seeks {
            client.dice.up_to(*furthest)
        } else {
            *furthest
        },
        max_bytes: client.dice.pick(&[1, 500, 1 << 20, 1 << 20]),
        wait_ms: client.dice.pick(&[0, 0, 20, 150]),
    };
    match fetch(client, &wish).await {
        Ok(read) => *furthest = read.next.max(*furthest),
        Err(Failure::Refused(ErrorCode::OffsetOutOfRange)) if !seeks => {
            let start = list(client, part, EARLIEST, true).await;
            *furthest = start.unwrap_or(0).max(*furthest);
        }
        Err(_) => {}
    }
}
