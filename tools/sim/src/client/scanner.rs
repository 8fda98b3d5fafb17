//! Reads every partition of one broker whole, when all is over.

use std::collections::BTreeMap;

use chronik_model::ErrorCode;

use super::catalog::Partition;
use super::consumer::{Consumer, Polled};
use super::requests::EARLIEST;
use super::script::Client;
use crate::history::{Fact, Reader, Value};

/// What was found of one partition.
#[derive(Debug, Default)]
struct Scan {
    log_start: i64,
    records: Vec<(i64, Value)>,
    failures: u32,
}

/// It takes the partitions that its broker leads when it connects, and waits while they have other leaders.
pub(crate) async fn run(client: &mut Client) {
    let _metadata = client.follow_metadata();
    let (consumer, here) = (Consumer::greedy(client), client.here());
    while client.connect(&here).await.is_none() {
        client.sleep(20, 100).await;
    }
    let led = client.catalog().led_by(client.broker);
    consumer.assign(&led, Reader::Assigned { seek: 0 });
    let mut scans: BTreeMap<_, _> = led.iter().map(|it| (*it, Scan::default())).collect();
    while !consumer.assigned().is_empty() {
        if read_on(client, &consumer, &mut scans).await != Some(true) {
            client.refresh_soon();
            client.sleep(50, 100).await;
        }
        consumer.retain(|it| match client.is_cluster() {
            // A deletion that its client has given up may still be carried out. A damaged replica heals, and leads again.
            true => client.catalog().is_current(it),
            // What stays unreadable is never told as scanned, which is for the checkers to judge.
            false => scans[&it].failures < MOST_FAILURES,
        });
    }
}

/// Finds the log starts that it lacks, and fetches once. Returns whether all went well.
async fn read_on(
    client: &mut Client,
    consumer: &Consumer,
    scans: &mut BTreeMap<Partition, Scan>,
) -> Option<bool> {
    let (here, lacking) = (client.here(), consumer.without_position());
    if !lacking.is_empty() {
        for (partition, log_start) in client.list_offsets(&here, &lacking, EARLIEST).await? {
            let scan = scans.get_mut(&partition)?;
            (scan.log_start, scan.records) = (log_start, Vec::new());
            consumer.seek(partition, Some(log_start));
        }
    }
    let mut failed = consumer.without_position();
    let polled = consumer.poll(client, &here).await;
    let is_answered = polled.is_some();
    for (partition, polled) in polled.into_iter().flatten() {
        if !scans
            .get_mut(&partition)?
            .take(client, consumer, partition, polled)
        {
            failed.push(partition);
        }
    }
    for partition in &failed {
        scans.get_mut(partition)?.failures += 1;
    }
    Some(is_answered && failed.is_empty())
}

impl Scan {
    /// Returns whether the scan has got on.
    fn take(
        &mut self,
        client: &Client,
        consumer: &Consumer,
        partition: Partition,
        polled: Polled,
    ) -> bool {
        let cursor = consumer.cursors.borrow()[&partition];
        match polled {
            Ok(records) => self.records.extend(records),
            // It goes on behind an offset that the only disk has damaged. In a cluster another replica takes over.
            Err(ErrorCode::CorruptMessage) if !client.is_cluster() => {
                consumer.seek(partition, cursor.position.map(|it| it + 1));
            }
            Err(ErrorCode::OffsetOutOfRange) => {
                // Retention has moved the start.
                consumer.seek(partition, None);
                return false;
            }
            Err(_) => return false,
        }
        let (position, high_watermark) = (
            consumer.cursors.borrow()[&partition].position,
            cursor.high_watermark,
        );
        if high_watermark >= 0 && position >= Some(high_watermark) {
            consumer.retain(|it| it != partition);
            client.note(Fact::Scanned {
                place: partition.place(),
                log_start: self.log_start,
                high_watermark,
                records: std::mem::take(&mut self.records),
            });
        }
        true
    }
}

/// After so many errors the only broker's partition counts as unreadable.
const MOST_FAILURES: u32 = 40;
