//! A consumer that assigns partitions itself: it reads, seeks, asks for ends, and may commit without being a member.

use chronik_executor::JoinSet;
use chronik_model::ErrorCode;
use chronik_protocol::messages::OffsetForLeaderEpochRequest;
use chronik_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::catalog::Partition;
use super::consumer::Consumer;
use super::group::{Member, group_name};
use super::requests::{EARLIEST, FIRST_BY_ID, LATEST};
use super::script::{Call, Client};
use super::topics::Role;
use crate::clock::WALL_START_MS;
use crate::history::Reader;

/// It commits as `group`, if there is one.
pub(crate) async fn run(client: &mut Client, group: Option<u16>) {
    let consumer = &Consumer::draw(client);
    let by_id = consumer.version >= FIRST_BY_ID && group.is_none();
    let mut topics = (client.terms.topics).which(|it| by_id || it.role == Role::Lasting);
    let topics_percent = client.dice.pick(&[100, 60]);
    topics.retain(|_| client.dice.chance(topics_percent));
    let others_percent = client.dice.pick(&[0, 5, 20]);
    let turn = async |client: &mut Client| {
        let (before, partitions) = (consumer.assigned(), client.catalog().partitions(&topics));
        consumer.assign(&partitions, Reader::Assigned { seek: 0 });
        for new in partitions.iter().filter(|it| !before.contains(it)) {
            consumer.seek(*new, Some(0));
        }
        let mut others = JoinSet::default();
        if client.dice.chance(others_percent) && !partitions.is_empty() {
            others.add(do_other(client.fork(), consumer, group));
        }
        let polled = others.beside(consumer.poll(client, &client.here())).await;
        for (partition, polled) in polled.into_iter().flatten() {
            if polled == Err(ErrorCode::OffsetOutOfRange) {
                let timestamp = client.dice.pick(&[EARLIEST, EARLIEST, LATEST]);
                others.add(seek(client.fork(), consumer, partition, timestamp));
            }
        }
        others.finish().await.pop()?
    };
    client.take_turns(turn).await;
}

/// Does something else than to fetch.
async fn do_other(mut client: Client, consumer: &Consumer, group: Option<u16>) -> Option<()> {
    let (mut lasting, here) = (consumer.assigned(), client.here());
    let partition = client.dice.pick(&lasting);
    lasting.retain(|it| client.terms.topics.lasts(it.topic));
    match client.dice.between(0, 9) {
        0 | 1 => consumer.seek(partition, Some(0)),
        2 => {
            let end = consumer.cursors.borrow()[&partition].high_watermark;
            consumer.seek(partition, Some(client.dice.up_to(end)));
        }
        3 => seek(client, consumer, partition, LATEST).await?,
        4 => {
            let timestamp = WALL_START_MS + client.dice.up_to(client.wall_ms() - WALL_START_MS);
            seek(client, consumer, partition, timestamp).await?;
        }
        5 => {
            let part = OffsetForLeaderPartition::default()
                .with_partition(partition.index)
                .with_leader_epoch(client.dice.small(0, 3));
            let topic = OffsetForLeaderTopic::default().with_topic(partition.name());
            let topic = topic.with_partitions(vec![part]);
            let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
            client.exchange(&here, &request).await?;
        }
        6 => drop(client.list_offsets(&here, &lasting, LATEST).await),
        drawn => {
            let (group, call) = (group?, Call::group(group?));
            client.connect(&call).await?;
            let (member, offsets) = (Member::outside(group_name(group)), consumer.positions());
            if drawn == 7 {
                client.delete_offset(group, partition).await;
            } else if !offsets.is_empty() {
                client.commit(call, group, &member, &offsets).await;
            }
        }
    }
    Some(())
}

/// Goes to the offset for a timestamp, or to 0 if it does not learn that.
async fn seek(
    mut client: Client,
    consumer: &Consumer,
    partition: Partition,
    timestamp: i64,
) -> Option<()> {
    let mut found = None;
    // ListOffsets has no topic ids.
    if client.terms.topics.lasts(partition.topic) {
        consumer.seek(partition, None);
        let here = client.here();
        found = client.list_offsets(&here, &[partition], timestamp).await;
    }
    let found = found.and_then(|mut it| it.pop());
    consumer.seek(partition, Some(found.map_or(0, |it| it.1.max(0))));
    found.map(drop)
}
