//! When the faults are over, every group comes to the end of its partitions. Then the auditor reads the dead letters.

use std::collections::BTreeMap;

use chronik_model::ErrorCode;
use chronik_model::batch::{RecordView, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use chronik_protocol::share::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, OffsetsGroup, OffsetsTopic,
};

use super::member::Member;
use super::session::{Fetch, Wish};
use super::{DEAD_LETTER_PARTITIONS, DEAD_LETTERS, Located, Map, Queue, name};
use crate::actor::BrokerId;
use crate::client::offsets::{group_name, listed};
use crate::client::script::{Call, Client, Target, first_error};
use crate::client::values::read_value;
use crate::history::{DeadLetter, Place, ShareFact, Verdict};

pub(super) async fn run(client: &mut Client, queues: &[Queue]) {
    loop {
        match client.is_set_up().await {
            Some(true) => break,
            Some(false) => return,
            None => client.sleep(20, 100).await,
        }
    }
    let mut sources = Map::new();
    for queue in queues {
        for (place, located, end) in drain(client, queue).await {
            client.share(ShareFact::Drained {
                group: queue.group.number,
                place,
                part: located.part,
                end,
            });
            sources.insert(place, located);
        }
    }
    if queues.iter().any(|it| it.group.has_dead_letters) {
        while read_dead_letters(client, &sources).await.is_none() {
            client.sleep(20, 100).await;
        }
    }
}

/// Accepts records until the group has finished them all. Returns each partition with its end.
pub(super) async fn drain(client: &mut Client, queue: &Queue) -> Vec<(Place, Located, i64)> {
    let deadline = client.now().plus_ms(DRAIN_MS);
    // A broker without faults answers, however slow its disk is.
    client.timeout = client.timeout.max(PATIENCE_NS);
    let mut member = Member::new(queue, false, client);
    let mut idle_ms = 20;
    loop {
        let mut has_records = false;
        for broker in member.stay(client).await {
            has_records |= accept(client, &mut member, broker).await;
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
    let fetch = Some(Fetch {
        wait_ms: 50,
        max_records: 500,
        max_bytes: 1 << 20,
        is_exact: false,
    });
    let mut wish = Wish::at(broker);
    member
        .exchange(
            client,
            Wish {
                fetch,
                ..Wish::at(broker)
            },
        )
        .await;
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
async fn look(client: &mut Client, queue: &Queue) -> Result<Vec<(Place, Located, i64)>, String> {
    let map = client.map(&queue.topics).await.ok_or("no metadata")?;
    let starts = describe(client, queue.group.number, &map).await;
    let starts = starts.ok_or("its offsets are not described")?;
    let mut ends = Vec::new();
    for (place, located) in map {
        let start = starts.get(&place).copied();
        let end = list(client, place, &located, LATEST).await;
        let is_done = start >= end || list(client, place, &located, EARLIEST).await >= end;
        let Some(end) = end.filter(|_| is_done) else {
            let (name, index) = (&located.name, place.partition);
            return Err(format!(
                "it starts at {start:?} of {end:?} in {name}-{index}"
            ));
        };
        ends.push((place, located, end));
    }
    Ok(ends)
}

/// Reads the start offsets that a group has for these partitions, and tells them.
pub(super) async fn describe(
    client: &mut Client,
    group: u16,
    map: &Map,
) -> Option<BTreeMap<Place, i64>> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (place, located) in map {
        let partitions = topics.entry(located.name.clone()).or_default();
        partitions.push(place.partition);
    }
    let topic = |(topic_name, partitions)| OffsetsTopic {
        topic_name,
        partitions,
    };
    let groups = vec![OffsetsGroup {
        group_id: group_name(group).to_string(),
        topics: Some(topics.into_iter().map(topic).collect()),
    }];
    let call = Call {
        target: Target::Group(group),
        api: client.api(ApiKey::DescribeShareGroupOffsets, 0, 1),
        request: &DescribeShareGroupOffsetsRequest { groups },
        refusals: &[ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion],
    };
    let code = |it: &DescribeShareGroupOffsetsResponse| {
        first_error(it.groups.iter().map(|group| group.error_code))
    };
    let response = client.ask(&call, code).await.ok()?;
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
        }
    }
    Some(starts)
}

/// ListOffsets for [`EARLIEST`] or [`LATEST`].
pub(super) async fn list(
    client: &mut Client,
    place: Place,
    located: &Located,
    timestamp: i64,
) -> Option<i64> {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(place.partition)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(name(&located.name))
        .with_partitions(vec![partition]);
    let call = Call {
        target: Target::Broker(located.leader?),
        api: (ApiKey::ListOffsets, 7),
        request: &ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]),
        refusals: &[],
    };
    let code = |it: &ListOffsetsResponse| first_error(listed(it).into_iter().map(|it| it.0));
    let found = listed(&client.ask(&call, code).await.ok()?);
    found.first().map(|it| it.1)
}

async fn read_dead_letters(client: &mut Client, sources: &Map) -> Option<()> {
    let map = client.map(&[DEAD_LETTERS.to_owned()]).await;
    for (place, located) in map.filter(|it| !it.is_empty())? {
        let end = list(client, place, &located, LATEST).await?;
        let mut position = 0;
        while position < end {
            let partition = FetchPartition::default()
                .with_partition(place.partition)
                .with_fetch_offset(position)
                .with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default()
                .with_topic(name(DEAD_LETTERS))
                .with_partitions(vec![partition]);
            let call = Call {
                target: Target::Broker(located.leader?),
                api: (ApiKey::Fetch, 12),
                request: &FetchRequest::default().with_topics(vec![topic]),
                refusals: &[ErrorCode::CorruptMessage],
            };
            let code = |it: &FetchResponse| {
                let parts = it.responses.iter().flat_map(|topic| &topic.partitions);
                first_error(parts.map(|part| part.error_code))
            };
            let response = client.ask(&call, code).await.ok()?;
            let told = response.responses.first()?.partitions.first()?;
            let bytes = told.records.as_deref().filter(|it| !it.is_empty())?;
            let Some(next) = tell_letters(client, bytes, place.partition, sources) else {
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
fn tell_letters(client: &Client, bytes: &[u8], index: i32, sources: &Map) -> Option<i64> {
    let (mut scratch, mut next) = (Decompressor::new(), None);
    for batch in batches(bytes) {
        let batch = batch.ok()?;
        next = Some(batch.header().next_offset().0);
        for record in records(&batch, &mut scratch, DecompressLimits::default()).ok()? {
            let letter = letter(&record.ok()?, sources);
            let letter =
                letter.filter(|it| it.place.partition % DEAD_LETTER_PARTITIONS == index)?;
            client.share(ShareFact::Dead(letter));
        }
    }
    next
}

fn letter(record: &RecordView<'_>, sources: &Map) -> Option<DeadLetter> {
    let header = |name: &str| {
        let mut headers = record.headers;
        let found =
            headers.find(|it| it.key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()));
        str::from_utf8(found?.value?).ok()
    };
    let (topic, index) = (header("topic")?, header("partition")?.parse::<i32>().ok()?);
    let mut sources = sources.iter();
    let (place, _) = sources.find(|(place, it)| it.name == topic && place.partition == index)?;
    let value = match record.value {
        Some(bytes) => Some(read_value(bytes)?),
        None => None,
    };
    Some(DeadLetter {
        group: header("group")?.strip_prefix("group-")?.parse().ok()?,
        place: *place,
        offset: header("offset")?.parse().ok()?,
        count: header("delivery.count")?.parse().ok()?,
        value,
    })
}

const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
/// Transactions end, members that have vanished are dropped, and all records are accepted within this time.
const DRAIN_MS: i64 = 50_000;
const PATIENCE_NS: u64 = 2_000_000_000;
