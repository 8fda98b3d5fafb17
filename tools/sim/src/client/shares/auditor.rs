//! When the faults are over, every group comes to the end of its partitions. Then the auditor reads the dead letters.

use std::collections::BTreeMap;

use chronik_model::batch::{RecordView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{ErrorCode, GivenUpSpans};
use chronik_protocol::own::shares::{Field, GIVEN_UP_TAG};
use chronik_protocol::share::{DescribeShareGroupOffsetsRequest, OffsetsGroup, OffsetsTopic};

use super::admin::set_jobs;
use super::member::Member;
use super::session::{Fetch, Wish};
use super::{DEAD_LETTER_PARTITIONS, DEAD_LETTERS, Queue, transactional};
use crate::actor::BrokerId;
use crate::client::catalog::{Catalog, Partition};
use crate::client::group::group_name;
use crate::client::offsets::Offsets;
use crate::client::requests::{self, EARLIEST, LATEST};
use crate::client::script::{Call, Client};
use crate::client::values::read_value;
use crate::history::{DeadLetter, JobSettings, Place, ShareFact, Verdict};

pub(crate) async fn run(client: &mut Client, queues: &[Queue]) {
    client.subscribe_to(queues);
    loop {
        match client.is_set_up().await {
            Some(true) => break,
            Some(false) => return,
            None => client.sleep(20, 100).await,
        }
    }
    for queue in queues {
        for (partition, end) in drain(client, queue).await {
            client.share(ShareFact::Drained {
                group: queue.group.number,
                place: partition.place(),
                part: transactional(partition),
                end,
            });
        }
    }
    if queues.iter().any(|it| it.group.has_dead_letters) {
        while read_dead_letters(client).await.is_none() {
            client.sleep(20, 100).await;
        }
    }
}

/// Accepts records until the group has finished them all. Returns each partition with its end.
///
/// A job may be hours ahead of its leader's clock, so the group loses its delay after a while. It loses its order only if a key
/// has too many records to take them one at a time.
pub(super) async fn drain(client: &mut Client, queue: &Queue) -> Offsets {
    let (began, mut jobs) = (client.now(), queue.group.jobs);
    let deadline = began.plus_ms(DRAIN_MS);
    client.be_patient();
    let mut member = Member::new(queue, client);
    let mut idle_ms = 20;
    loop {
        let mut has_records = false;
        for broker in member.stay(client).await {
            has_records |= accept(client, &mut member, broker).await;
        }
        let is_late = |ms| began.plus_ms(ms) < client.now();
        let wanted = JobSettings {
            delay_ms: jobs.delay_ms.filter(|_| !is_late(DELAYED_MS)),
            is_ordered: jobs.is_ordered && !(has_records && is_late(ORDERED_MS)),
        };
        // An earlier change without an answer may be made later.
        if wanted != jobs || (wanted != queue.group.jobs && !has_records) {
            jobs = wanted;
            set_jobs(client, queue.group.number, jobs).await;
        }
        if has_records && client.now() < deadline {
            continue;
        }
        match look(client, queue).await {
            Ok(ends) => {
                member.close(client).await;
                member.leave(client).await;
                return ends;
            }
            Err(what) if client.now() > deadline => {
                let group = queue.group.number;
                client.share(ShareFact::Hangs(format!("group {group}: {what}")));
                return Vec::new();
            }
            Err(_) => client.sleep(idle_ms, 2 * idle_ms).await,
        }
        idle_ms = (2 * idle_ms).min(300);
    }
}

/// Fetches once. Returns whether there was anything to accept.
async fn accept(client: &mut Client, member: &mut Member<'_>, broker: BrokerId) -> bool {
    // Only a long fetch shows whether a record that becomes due wakes it.
    let is_long = member.queue.group.has_delay() && !client.is_cluster();
    let fetch = Some(Fetch {
        wait_ms: if is_long { 1_000 } else { 50 },
        max_records: 500,
        max_bytes: 1 << 20,
        // Otherwise each last attempt would wait for the turn of its node.
        is_exact: client.is_cluster(),
    });
    let mut wish = Wish::at(broker);
    let fetch = Wish {
        fetch,
        ..Wish::at(broker)
    };
    member.exchange(client, fetch).await;
    for ((place, offset), lent) in member.held.remove(&broker).unwrap_or_default() {
        let verdict = lent.value.map_or(Verdict::Gap, |_| Verdict::Accept);
        wish.acks.entry(place).or_default().push((offset, verdict));
    }
    let has_records = !wish.acks.is_empty();
    if has_records {
        member.exchange(client, wish).await;
    }
    has_records
}

/// Says what is not finished.
async fn look(client: &mut Client, queue: &Queue) -> Result<Offsets, String> {
    let partitions = client.partitions(&queue.topics).await;
    let partitions = partitions.ok_or("no metadata")?;
    let starts = describe(client, queue.group.number, &partitions).await;
    let starts = starts.ok_or("its offsets are not described")?;
    let mut ends = Vec::new();
    for partition in partitions {
        let start = starts.get(&partition.place()).copied();
        let end = client.offset_at(partition, LATEST).await;
        let is_done = start >= end || client.offset_at(partition, EARLIEST).await >= end;
        let Some(end) = end.filter(|_| is_done) else {
            return Err(format!(
                "it starts at {start:?} of {end:?} in {partition:?}"
            ));
        };
        ends.push((partition, end));
    }
    Ok(ends)
}

/// Reads the start offsets that a group has for these partitions, and tells them.
pub(super) async fn describe(
    client: &mut Client,
    group: u16,
    partitions: &[Partition],
) -> Option<BTreeMap<Place, i64>> {
    let topics = requests::indexes_by_topic(partitions, |it, partitions| OffsetsTopic {
        topic_name: it.topic.to_owned(),
        partitions,
    });
    let groups = vec![OffsetsGroup {
        group_id: group_name(group).to_string(),
        topics: Some(topics),
    }];
    let call = Call::group(group).versions(0, 1);
    let call = call.refusals(&[ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion]);
    let request = DescribeShareGroupOffsetsRequest { groups };
    let response = client.ask(&call, &request).await.ok()?;
    let mut starts = BTreeMap::new();
    for told in response.groups.iter().flat_map(|group| &group.topics) {
        let known = told.partitions.iter();
        for it in known.filter(|it| it.error_code == 0 && it.start_offset >= 0) {
            let place = Place {
                topic: told.topic_id,
                partition: it.partition_index,
            };
            starts.insert(place, it.start_offset);
            client.share(ShareFact::Starts {
                group,
                place,
                asked: client.asked,
                start: it.start_offset,
            });
            let kept = it.tags.get(&GIVEN_UP_TAG).map(GivenUpSpans::decode);
            if let Some(Ok(kept)) = kept {
                let spans = kept.spans.iter().map(|(first, end)| first.0..end.0);
                client.share(ShareFact::GivenUp(group, place, spans.collect()));
            }
        }
    }
    Some(starts)
}

async fn read_dead_letters(client: &mut Client) -> Option<()> {
    for partition in client.partitions(&[DEAD_LETTERS]).await? {
        let place = partition.place();
        let call = Call::leader(DEAD_LETTERS, partition.index).version(12);
        let call = call.refusals(&[ErrorCode::CorruptMessage]);
        let end = client.offset_at(partition, LATEST).await?;
        let mut position = 0;
        while position < end {
            let request = requests::fetch(partition, position, 1 << 20);
            let told = requests::fetched(client.ask(&call, &request).await.ok()?)?;
            let bytes = told.records.as_deref().filter(|it| !it.is_empty())?;
            let Some(next) = tell_letters(client, bytes, place.partition) else {
                client.complain(format!(
                    "a dead letter from {position} of {place} on is wrong"
                ));
                return Some(());
            };
            position = next;
        }
    }
    Some(())
}

/// Returns the offset behind the last batch, or `None` if a record is no dead letter of this partition.
fn tell_letters(client: &Client, bytes: &[u8], index: i32) -> Option<i64> {
    let (mut scratch, mut next) = (Decompressor::new(), None);
    for batch in batches(bytes) {
        let batch = batch.ok()?;
        next = Some(batch.header().next_offset().0);
        for record in records(&batch, &mut scratch, DecompressLimits::default()).ok()? {
            let letter = letter(&record.ok()?, &client.catalog());
            let letter =
                letter.filter(|it| it.place.partition % DEAD_LETTER_PARTITIONS == index)?;
            client.share(ShareFact::Dead(letter));
        }
    }
    next
}

fn letter(record: &RecordView<'_>, catalog: &Catalog) -> Option<DeadLetter> {
    let header = |name: &str| {
        let mut headers = record.headers;
        let found =
            headers.find(|it| it.key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()));
        str::from_utf8(found?.value?).ok()
    };
    let (topic, index) = (header("topic")?, header("partition")?.parse::<i32>().ok()?);
    let value = match record.value {
        Some(bytes) => Some(read_value(bytes)?),
        None => None,
    };
    Some(DeadLetter {
        group: header("group")?.strip_prefix("group-")?.parse().ok()?,
        place: catalog.by_name(topic, index)?.place(),
        offset: header("offset")?.parse().ok()?,
        count: header("delivery.count")?.parse().ok()?,
        value,
    })
}

/// Transactions end, members that have vanished are dropped, and all records are accepted within this time.
const DRAIN_MS: i64 = 50_000;
/// For so much of that time a group keeps its delay, and its order.
const DELAYED_MS: i64 = 8_000;
const ORDERED_MS: i64 = 12_000;
