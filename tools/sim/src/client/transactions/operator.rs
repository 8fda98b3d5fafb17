//! An administrator: makes the topics, fences a producer, aborts by hand, deletes records, and moves partitions.

use chronik_model::ErrorCode;
use chronik_protocol::messages::WriteTxnMarkersRequest;
use chronik_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::auditor::settle;
use super::fetch::list;
use super::producer::{Producer, Protocol};
use super::{FENCED_NAME, leader_of, writer_name};
use crate::client::admin::{REPLICAS, draw_replicas};
use crate::client::catalog::Partition;
use crate::client::dice::Dice;
use crate::client::requests::{self, Config, LATEST};
use crate::client::script::{Call, Client};
use crate::history::{Deed, Part, TxnTopic};

pub(super) async fn run(client: &mut Client, segment_bytes: u64, tiering: &[Config]) {
    create_topics(client, segment_bytes, tiering).await;
    let mut fencer = Producer::new(writer_name(FENCED_NAME), Protocol::One, false, client);
    while client.may_begin() {
        client.pause(300, 3_000).await;
        match client.dice.between(0, 3) {
            _ if !client.may_begin() => {}
            0 => {
                // As `kafka-transactions.sh forceTerminateTransaction` does it.
                fencer.restart();
                let _may_fail = fencer.begin(client).await;
            }
            1 | 2 if client.terms.brokers > REPLICAS => reassign(client).await,
            _ => delete_records(client).await,
        }
    }
    // The last power cut would hide what hangs in memory only.
    settle(client).await;
}

async fn create_topics(client: &mut Client, segment_bytes: u64, tiering: &[Config]) {
    let is_cluster = client.is_cluster();
    let topics = TxnTopic::ALL.map(|topic| {
        let configs = configs(topic, segment_bytes, is_cluster, &mut client.dice);
        let configs = [&configs, tiering].concat();
        requests::new_topic(topic.name(), topic.partitions(), &configs)
    });
    let request = requests::create_topics(topics.into(), 30_000);
    let call = Call::any().tolerating(&[ErrorCode::TopicAlreadyExists]);
    while client.ask(&call, &request).await.is_err() {
        client.sleep(20, 100).await;
    }
}

fn configs(topic: TxnTopic, segment_bytes: u64, is_cluster: bool, dice: &mut Dice) -> Vec<Config> {
    let mut configs = vec![("retention.ms", "-1".to_owned())];
    let mut bytes = 1 << 10;
    match topic {
        TxnTopic::Input | TxnTopic::Output => bytes = dice.pick(&[bytes, segment_bytes]),
        TxnTopic::Compacted => {
            configs.push(("cleanup.policy", "compact".to_owned()));
            configs.push(("min.cleanable.dirty.ratio", "0.01".to_owned()));
            // A replica that is refilled by two leaders in turn may miss a marker that expires so soon (rule J23).
            if !is_cluster {
                configs.push(("delete.retention.ms", dice.pick(&[0, 500]).to_string()));
            }
        }
        TxnTopic::Cut => {
            let kept = dice.pick(&[-1, 0, 2 << 10]);
            configs.push(("retention.bytes", kept.to_string()));
        }
    }
    configs.push(("segment.bytes", bytes.to_string()));
    configs
}

/// Aborts the open transaction of a producer in one partition, as `kafka-transactions.sh abort` does.
pub(super) async fn abort_by_hand(client: &mut Client, part: Part, id: (i64, i16)) -> Option<()> {
    let request = requests::describe_producers(client.partition(part));
    let response = client.ask(&leader_of(part), &request).await.ok()?;
    let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
    let open = parts.flat_map(|part| &part.active_producers).find(|it| {
        (it.producer_id.0, it.producer_epoch) == (id.0, id.1.into())
            && it.current_txn_start_offset >= 0
    })?;
    let topic = WritableTxnMarkerTopic::default()
        .with_name(client.partition(part).name())
        .with_partition_indexes(vec![part.index]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(open.producer_id)
        .with_producer_epoch(id.1)
        .with_coordinator_epoch(open.coordinator_epoch.max(0))
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let call = leader_of(part).version(1).refusals(&[
        ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionCoordinatorFenced,
    ]);
    client.ask(&call, &request).await.ok()?;
    client.did(Deed::AbortsByHand);
    Some(())
}

/// Deletes nearly all records, also those of open transactions.
async fn delete_records(client: &mut Client) {
    let part = TxnTopic::Cut.part(0);
    let Ok(end) = list(client, part, LATEST, false).await else {
        return;
    };
    let before = (end - i64::from(client.dice.small(0, 8))).max(0);
    let request = requests::delete_records(client.partition(part), before, 30_000);
    client.post(&leader_of(part), &request).await;
}

/// Moves a partition with transactions, or a coordinator.
async fn reassign(client: &mut Client) {
    let mut names = TxnTopic::ALL.map(TxnTopic::name).to_vec();
    names.push("__transaction_state");
    let partition = Partition::named(client.dice.pick(&names), 0);
    let request = requests::reassign(partition, Some(draw_replicas(client)));
    client.post(&Call::any(), &request).await;
}
