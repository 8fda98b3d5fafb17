//! Clients that have nothing to do with an overload, and must not wait for it.

use std::cell::RefCell;

use chronik_model::Mono;

use crate::client::group::{Membership, Protocol};
use crate::client::requests::{self, TOPIC};
use crate::client::script::{Call, Client};

/// Other clients' groups have smaller numbers.
const GROUP: u16 = 9_000;
const SESSION_MS: u16 = 30_000;
const HEARTBEAT_MS: u64 = 300;

/// What a bystander waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Errand {
    Rebalance,
    OffsetCommit,
    MetadataChange,
}

/// Each errand that is done, with its beginning and its end.
pub(crate) type Errands = RefCell<Vec<(Errand, Mono, Mono)>>;

/// A member that joins, commits a few times, leaves, and joins again.
pub(crate) async fn member(client: &mut Client, topic: &'static str, errands: &Errands) {
    prepare(client, topic).await;
    let offsets = [(client.catalog().partitions(&[topic])[0], 0)];
    while client.may_begin() {
        let mut membership = Membership::new(GROUP, Protocol::Eager, vec![topic], SESSION_MS);
        for _ in 0..client.dice.between(5, 15) {
            let (began, was_stable) = (client.now(), membership.is_stable());
            while membership.step(client, &[]).await.is_err() || !membership.is_stable() {
                client.sleep(5, 10).await;
            }
            let joined = client.now();
            let request = membership.member.commit(&offsets);
            client
                .exchange(&Call::group(GROUP).version(8), &request)
                .await;
            let rebalance = (!was_stable).then_some((Errand::Rebalance, began, joined));
            errands.borrow_mut().extend(rebalance);
            (errands.borrow_mut()).push((Errand::OffsetCommit, joined, client.now()));
            client.pause(HEARTBEAT_MS, HEARTBEAT_MS).await;
        }
        membership.leave(client).await;
    }
}

/// An administrator who changes a setting of the topic about once a second.
pub(crate) async fn administrator(client: &mut Client, topic: &'static str, errands: &Errands) {
    prepare(client, topic).await;
    while client.may_begin() {
        let began = client.now();
        let configs = vec![("file.delete.delay.ms", client.new_op().0.to_string())];
        let request = requests::set_configs(TOPIC, vec![(topic.into(), configs)]);
        while client.ask(&Call::any().version(1), &request).await.is_err() {
            client.sleep(5, 10).await;
        }
        (errands.borrow_mut()).push((Errand::MetadataChange, began, client.now()));
        client.pause(500, 1_500).await;
    }
}

async fn prepare(client: &mut Client, topic: &'static str) {
    client.timeout_ms = SESSION_MS.into();
    client.catalog().subscribe([topic]);
    while !client.catalog().is_complete() {
        client.refresh().await;
    }
}
