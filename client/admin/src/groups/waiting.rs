//! Which records of a share group become due next, and which keys hold up most. Leaders know only offsets, so it reads the topic.

use std::ops::Range;

use chronik_client::{
    Client, ClientError, ClientResult, Isolation, described, now_ms, parse_topic,
};
use chronik_model::batch::OwnedRecord;
use chronik_model::{Offset, PartitionIndex};
use chronik_protocol::own::shares::{Details, WaitingBlock};
use serde::Serialize;

use super::reads::Reads;
use super::{Group, Position};

const MOST_DUE: usize = 100;
const MOST_KEYS: usize = 10;
/// A longer key is cut.
const KEY_BYTES: usize = 200;

described! {
    /// A record that waits for its time.
    #[derive(Debug, Serialize)]
    pub struct WaitingRecord {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// The offset.
        pub offset: i64,
        /// When it is due, in ms since 1970.
        pub due_ms: i64,
        /// The beginning of its key, as UTF-8.
        pub key: Option<String>,
    }
}

described! {
    /// A key whose first unfinished record holds up others.
    #[derive(Debug, Serialize)]
    pub struct BlockingKey {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// Of that record.
        pub offset: i64,
        /// The records behind it.
        pub blocked: u64,
        /// Its beginning, as UTF-8. Null if the record is gone.
        pub key: Option<String>,
    }
}

impl Group {
    /// The 100 waiting records that are due first, in that order.
    ///
    /// # Errors
    /// Those of a fetch, and [`ClientError::Refused`] if reading takes longer than the client's timeout.
    pub fn next_due(&self, client: &mut Client) -> ClientResult<Vec<WaitingRecord>> {
        let mut blocks = Vec::new();
        for (position, details) in self.details() {
            blocks.extend(details.next_blocks.iter().map(|it| (it, position, details)));
        }
        let due_ms = |position: &Position, timestamp_ms: i64| {
            let delay_ms = position.stored.as_ref().and_then(|it| it.delay_ms);
            timestamp_ms.saturating_add(delay_ms.unwrap_or(0))
        };
        blocks.sort_unstable_by_key(|(it, _, _)| (it.earliest_ms, it.start));
        let (mut found, began_ms) = (Vec::<WaitingRecord>::new(), now_ms());
        let first = blocks.iter().take(MOST_DUE);
        let mut reads = reads_of(first.map(|it| ((it.1, it.2), it.0.start..it.0.end)));
        for (block, position, details) in blocks {
            let last = found.get(MOST_DUE - 1);
            if last.is_some_and(|it| it.due_ms <= due_ms(position, block.earliest_ms)) {
                break;
            }
            let mut next = block.start;
            while next < block.end {
                if u128::from(now_ms().abs_diff(began_ms)) > client.timeout().as_millis() {
                    let what = format!("read all of {} that is due next", position.topic);
                    return Err(ClientError::cannot(what, "the timeout is over"));
                }
                let Some((records, behind)) = read(client, &mut reads, position, next)? else {
                    break;
                };
                for record in records.iter().map(OwnedRecord::view) {
                    let place = (record.timestamp.max(-1), record.offset);
                    if record.offset < next || !is_waiting(block, details, place) {
                        continue;
                    }
                    let new = WaitingRecord {
                        topic: position.topic.clone(),
                        partition: position.partition,
                        offset: record.offset.0,
                        due_ms: due_ms(position, record.timestamp),
                        key: record.key.map(key_text),
                    };
                    found.insert(found.partition_point(|it| it.due_ms <= new.due_ms), new);
                    found.truncate(MOST_DUE);
                }
                next = behind.max(next.next());
            }
        }
        Ok(found)
    }

    /// The ten keys with the most records behind their first.
    ///
    /// # Errors
    /// Those of a fetch.
    pub fn blocking_keys(&self, client: &mut Client) -> ClientResult<Vec<BlockingKey>> {
        let mut keys = Vec::new();
        for place in self.details() {
            for (offset, blocked) in &place.1.blocking_keys {
                let at = keys.partition_point(|(_, _, most)| most >= blocked);
                keys.insert(at, (place, *offset, *blocked));
                keys.truncate(MOST_KEYS);
            }
        }
        let mut found = Vec::new();
        let mut reads = reads_of(keys.iter().map(|it| (it.0, it.1..it.1.next())));
        for (place, offset, blocked) in keys {
            let (records, _) = read(client, &mut reads, place.0, offset)?.unwrap_or_default();
            let record = (records.iter().map(OwnedRecord::view)).find(|it| it.offset == offset);
            found.push(BlockingKey {
                topic: place.0.topic.clone(),
                partition: place.0.partition,
                offset: offset.0,
                blocked,
                key: record.and_then(|it| it.key).map(key_text),
            });
        }
        Ok(found)
    }

    /// Waiting records that [`Self::next_due`] can not see. A new leader looks for them from the first fetch of a member on.
    #[must_use]
    pub fn unlisted_waiting(&self) -> u64 {
        let unlisted = self.details().filter(|(_, it)| it.next_blocks.is_empty());
        let counts = unlisted.filter_map(|(it, _)| Some(it.stored.as_ref()?.waiting));
        counts.fold(0, u64::saturating_add)
    }

    fn details(&self) -> impl Iterator<Item = (&Position, &Details)> {
        (self.partitions.iter()).filter_map(|it| Some((it, &it.unfinished.as_ref()?.details)))
    }
}

/// `place` is the timestamp and the offset of a record.
fn is_waiting(block: &WaitingBlock, details: &Details, place: (i64, Offset)) -> bool {
    let is_cancelled = |(start, end): &(Offset, Offset)| (*start..*end).contains(&place.1);
    place.1 < block.end && place.0 > block.cursor_ms && !details.cancelled.iter().any(is_cancelled)
}

/// For these offsets of partitions of one group.
fn reads_of<'a>(
    planned: impl Iterator<Item = ((&'a Position, &'a Details), Range<Offset>)>,
) -> Reads {
    let mut planned = planned.peekable();
    let isolation = match planned.peek().is_some_and(|it| it.0.1.is_read_committed) {
        true => Isolation::ReadCommitted,
        false => Isolation::ReadUncommitted,
    };
    let named = planned.filter_map(|((it, _), offsets)| Some((it.name()?, offsets)));
    Reads::new(isolation, named)
}

fn read(
    client: &mut Client,
    reads: &mut Reads,
    position: &Position,
    offset: Offset,
) -> ClientResult<Option<(Vec<OwnedRecord>, Offset)>> {
    let topic = parse_topic(&position.topic).map_err(ClientError::Usage)?;
    let partition = (&topic, PartitionIndex(position.partition));
    reads.read(client, partition, offset)
}

pub(super) fn key_text(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(..KEY_BYTES).unwrap_or(key)).into_owned()
}
