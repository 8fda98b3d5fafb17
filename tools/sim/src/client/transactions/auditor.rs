//! When the faults are over, every transaction ends. Then the auditor reads all partitions and offsets.

use chronik_protocol::messages::{ListTransactionsRequest, StrBytes};

use super::GROUPS;
use super::fetch::{Wish, fetch, list, read_offset};
use crate::actor::BrokerId;
use crate::client::requests::{EARLIEST, LATEST};
use crate::client::script::{Call, Client, Failure};
use crate::history::{Bookmark, Part, TxnFact, TxnTopic};

pub(super) async fn run(client: &mut Client) {
    settle(client).await;
    for part in Part::all() {
        while scan(client, part).await.is_err() {
            client.sleep(20, 100).await;
        }
    }
    // The scans have shown which transactions are committed, and the offsets have to agree.
    settle(client).await;
}

/// Waits until no transaction is open, every partition is stable to its end, and no offset is pending.
pub(super) async fn settle(client: &mut Client) {
    let deadline = client.now().plus_ms(SETTLE_MS);
    client.be_patient();
    while let Err(what) = look(client).await {
        if client.now() > deadline {
            return client.tell(TxnFact::Hangs(what));
        }
        client.sleep(100, 300).await;
    }
}

/// Says what is not settled.
async fn look(client: &mut Client) -> Result<(), String> {
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(StrBytes::from_static_str);
    for broker in 0..client.terms.brokers {
        let request = ListTransactionsRequest::default().with_state_filters(states.to_vec());
        let open = client.ask(&Call::broker(BrokerId(broker)), &request).await;
        let open = open.map(|it| it.transaction_states);
        if !open.as_ref().is_ok_and(Vec::is_empty) {
            return Err(format!("broker {broker} lists {open:?}"));
        }
    }
    for part in Part::all() {
        let stable = list(client, part, LATEST, true).await;
        let end = list(client, part, LATEST, false).await;
        if stable.is_err() || stable != end {
            return Err(format!("{part} is stable up to {stable:?} of {end:?}"));
        }
    }
    for group in GROUPS {
        for index in 0..TxnTopic::Input.partitions() {
            let bookmark = Bookmark { group, index };
            let offset = read_offset(client, bookmark, true).await;
            offset.map_err(|failure| format!("{bookmark}: {failure:?}"))?;
        }
    }
    Ok(())
}

async fn scan(client: &mut Client, part: Part) -> Result<(), Failure> {
    let mut wish = Wish {
        replica: None,
        part,
        position: list(client, part, EARLIEST, true).await?,
        max_bytes: 1 << 20,
        wait_ms: 100,
    };
    let mut visible = Vec::new();
    let end = list(client, part, LATEST, false).await?;
    while wish.position < end {
        let read = fetch(client, &wish).await?;
        wish.position = read.next;
        visible.extend(read.visible.iter().map(|(offset, _)| *offset));
    }
    client.tell(TxnFact::Scanned { part, end, visible });
    Ok(())
}

/// Brokers start, clients end, and the longest timeout passes within this time.
const SETTLE_MS: i64 = 45_000;
