//! Which record of a queue holds up the retention or the compaction of its topic.

use chronik_client::{Client, Isolation, LogMark, now_ms, offsets_at_once, quoted};
use chronik_model::{Offset, PartitionIndex, TopicName};
use chronik_status::Finding;

use super::{CHECK, limit, text};
use crate::configs::ConfigEntry;
use crate::groups::{Position, age, read_as};

/// Partitions of a topic that are looked at.
const MAX_PARTITIONS: usize = 32;
/// A job that holds up retention is a warning if it is further ahead than this.
const FAR_MS: i64 = 90 * 86_400_000;

/// For a topic of a group with a delay or a back-off. `entries` are its settings.
pub(super) fn examine(
    client: &mut Client,
    group: &str,
    (topic, partitions): (&TopicName, &[Position]),
    entries: &[ConfigEntry],
) -> Vec<Finding> {
    let policy = text(entries, "cleanup.policy");
    let own_limit = |key| limit(entries, key).filter(|_| policy.contains("delete"));
    let waits = match (policy.contains("compact"), own_limit("retention.bytes")) {
        (true, _) => Some("compaction"),
        (false, bytes) => bytes.map(|_| "retention.bytes"),
    };
    let held = waits.and_then(|what| partitions.iter().find_map(|it| of_start(group, it, what)));
    let ahead = own_limit("retention.ms").and_then(|retention_ms| {
        let some = partitions.iter().take(MAX_PARTITIONS);
        // One without an end has no leader.
        let some = Vec::from_iter(some.filter(|it| it.end.is_some()));
        let names = some
            .iter()
            .map(|it| (topic.clone(), PartitionIndex(it.partition)));
        let routed = client.route(names.collect()).ok()?;
        let firsts = offsets_at_once(client, &routed, &[LogMark::uncommitted(now_ms())]);
        some.into_iter().zip(firsts).find_map(|(it, first)| {
            let first = first.ok()?.pop().filter(|it| it.0 >= 0)?;
            of_future(client, (topic, it), first, retention_ms)
        })
    });
    held.into_iter().chain(ahead).collect()
}

/// The first record that the group still needs.
fn of_start(group: &str, position: &Position, what: &str) -> Option<Finding> {
    let kept = position.stored.as_ref()?.kept.as_ref();
    let given_up = kept.and_then(|it| it.spans.first()).map(|it| it.0.0);
    let first = position.committed.into_iter().chain(given_up).min();
    let first = first.filter(|it| Some(*it) < position.end)?;
    let (topic, index, group) = (&position.topic, position.partition, quoted(group));
    let message = format!(
        "{what} of {topic} [{index}] waits at offset {first} for share group {group}. It goes on when the group has finished \
         that record, or with: chronik group cancel {group} --topic {topic} --partition {index} --offsets {first}"
    );
    Some(Finding::ok(CHECK, message))
}

/// The first record with a timestamp in the future, if retention would have deleted one behind it.
fn of_future(
    client: &mut Client,
    (topic, position): (&TopicName, &Position),
    first: Offset,
    retention_ms: i64,
) -> Option<Finding> {
    let (index, now_ms) = (PartitionIndex(position.partition), now_ms());
    let mut read = |offset: Offset| {
        let read = read_as(client, (topic, index), offset, Isolation::ReadUncommitted);
        read.ok().flatten()
    };
    let (mut records, behind) = read(first)?;
    let more = Some(behind).filter(|it| Some(it.0) < position.end);
    records.extend(more.and_then(read).into_iter().flat_map(|it| it.0));
    let mut from_first = records
        .iter()
        .map(|it| it.view())
        .filter(|it| it.offset >= first);
    let ahead_ms = from_first.next()?.timestamp.saturating_sub(now_ms);
    from_first.find(|it| (0..now_ms.saturating_sub(retention_ms)).contains(&it.timestamp))?;
    let message = format!(
        "{topic} [{}] offset {} has a timestamp {} ahead, so retention keeps it and all records behind it",
        index.0,
        first.0,
        age(ahead_ms)
    );
    let is_finished = position.committed.is_some_and(|it| first.0 < it);
    Some(Finding::ok(CHECK, message).warn_if(
        is_finished || ahead_ms > FAR_MS,
        "Once no group needs it or the records before it, remove them with: chronik topic delete-records. Give jobs that far ahead a topic of their own.",
    ))
}
