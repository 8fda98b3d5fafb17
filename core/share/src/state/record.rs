//! The records of `__share_group_state`: Kafka's `ShareSnapshot` and `ShareUpdate`.
//!
//! An update has all changes since its snapshot. So compaction, which keeps the newest record of each key, loses nothing.

use bytes::{Bytes, BytesMut};
use chronik_coordinator::Record;
use chronik_model::codec::wire::{Reader, WireError, Writer};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::ranges::{read_ranges, write_ranges};
use super::stored::{ShareKey, StateEpoch, StoredRange, StoredState};
use super::{Lineage, Supplement};

/// The version of both values.
const SHARE_STATE_VERSION: i16 = 0;
/// Kafka's tagged field with the number of finished offsets.
const FINISHED_TAG: u32 = 0;
/// Our tagged field with the leader epoch of the last write, and the last sequence number.
const ORDER_TAG: u32 = 10_000;
/// Our tagged field with a supplement that is not empty.
const SUPPLEMENT_TAG: u32 = 10_001;
/// Our tagged field with a lineage that is not empty.
const LINEAGE_TAG: u32 = 10_003;

/// The type of a record, with which its key begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordType {
    Snapshot = 0,
    Update = 1,
}

/// The value of a record. An update has no state epoch, and its ranges are the changes since the snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Value {
    /// Counts snapshots. An update has that of its snapshot.
    pub(super) snapshot_epoch: i32,
    /// The highest sequence number of the newest leader; 0 until one has read.
    pub(super) sequence: i64,
    pub(super) state: StoredState,
}

fn key_bytes(kind: RecordType, key: &ShareKey) -> Bytes {
    let mut bytes = BytesMut::with_capacity(key.group.len() + 24);
    let mut out = Writer::new(&mut bytes, false);
    out.i16(kind as i16);
    out.string(&key.group);
    out.uuid(key.partition.topic_id.0);
    out.i32(key.partition.partition.0);
    bytes.freeze()
}

/// The record that removes the one of this type.
pub(super) fn tombstone(kind: RecordType, key: &ShareKey) -> Record {
    Record {
        key: key_bytes(kind, key),
        value: None,
    }
}

/// A record with the numbers of `value`, and with `ranges`.
pub(super) fn encode(
    kind: RecordType,
    key: &ShareKey,
    (value, ranges): (&Value, &[StoredRange]),
    wall_ms: i64,
) -> Record {
    let (state, is_snapshot) = (&value.state, kind == RecordType::Snapshot);
    let mut bytes = BytesMut::with_capacity(80 + size_of_val(ranges));
    let mut out = Writer::new(&mut bytes, true);
    out.i16(SHARE_STATE_VERSION);
    out.i32(value.snapshot_epoch);
    if is_snapshot {
        out.i32(state.state_epoch.0);
    }
    out.i32(state.leader_epoch.0);
    out.i64(state.start_offset.map_or(-1, |start| start.0));
    if is_snapshot {
        // When the snapshot was made, and when it was written.
        out.i64(wall_ms);
        out.i64(wall_ms);
    }
    write_ranges(&mut out, ranges);
    let has_supplement = !state.supplement.is_empty();
    let has_lineage = !state.lineage.is_empty();
    out.tag_count(2 + u32::from(has_supplement) + u32::from(has_lineage));
    out.tag(FINISHED_TAG, |out| {
        out.i32(i32::try_from(state.finished).unwrap_or(i32::MAX))
    });
    out.tag(ORDER_TAG, |out| {
        out.i32(state.written_epoch.0);
        out.i64(value.sequence);
    });
    if has_supplement {
        let supplement = &state.supplement;
        out.tag(SUPPLEMENT_TAG, |out| {
            match is_snapshot || !supplement.has_many_cancelled() {
                true => supplement.write(out),
                false => supplement.write_with(&[], out),
            }
        });
    }
    if has_lineage {
        out.tag(LINEAGE_TAG, |out| state.lineage.write(out));
    }
    Record {
        key: key_bytes(kind, key),
        value: Some(bytes.freeze()),
    }
}

/// Reads a record. The error says why it can not be read.
pub(super) fn decode(record: &Record) -> Result<(RecordType, ShareKey, Option<Value>), String> {
    let (number, key) =
        read_key(&record.key).map_err(|error| format!("the key can not be read: {error}"))?;
    let kind = [RecordType::Snapshot, RecordType::Update]
        .into_iter()
        .find(|kind| *kind as i16 == number);
    let kind = kind.ok_or_else(|| format!("key version {number} is not known"))?;
    let Some(bytes) = &record.value else {
        return Ok((kind, key, None));
    };
    match read_value(kind, &mut Reader::new(bytes, true)) {
        Ok(Some(value)) => Ok((kind, key, Some(value))),
        Ok(None) => Err(format!(
            "the state of {key} has an unknown version or range"
        )),
        Err(error) => Err(format!("the state of {key} can not be read: {error}")),
    }
}

fn read_key(bytes: &Bytes) -> Result<(i16, ShareKey), WireError> {
    let mut it = Reader::new(bytes, false);
    let (number, group) = (it.i16()?, it.string()?.into());
    let partition = TopicPartition {
        topic_id: TopicId(it.uuid()?),
        partition: PartitionIndex(it.i32()?),
    };
    Ok((number, ShareKey { group, partition }))
}

fn read_value(kind: RecordType, it: &mut Reader<'_>) -> Result<Option<Value>, WireError> {
    if it.i16()? != SHARE_STATE_VERSION {
        return Ok(None);
    }
    let snapshot_epoch = it.i32()?;
    let mut state = StoredState::absent();
    if kind == RecordType::Snapshot {
        state.state_epoch = StateEpoch(it.i32()?);
    }
    state.leader_epoch = LeaderEpoch(it.i32()?);
    state.start_offset = offset_or_none(it.i64()?);
    if kind == RecordType::Snapshot {
        it.take(2 * size_of::<i64>())?;
    }
    let ranges = read_ranges(it)?;
    let (mut sequence, mut supplement) = (0, Some(Supplement::default()));
    it.visit_tags(|tag, mut it| {
        if tag == ORDER_TAG {
            (state.written_epoch, sequence) = (LeaderEpoch(it.i32()?), it.i64()?);
        } else if tag == SUPPLEMENT_TAG {
            supplement = Supplement::read(&mut it)?;
        } else if tag == LINEAGE_TAG {
            state.lineage = Lineage::read(&mut it)?;
        }
        Ok(())
    })?;
    Ok(ranges.zip(supplement).map(|(ranges, supplement)| Value {
        snapshot_epoch,
        sequence,
        state: StoredState {
            ranges,
            supplement,
            ..state
        },
    }))
}

/// Kafka writes -1 for a start offset that is not known.
pub(super) fn offset_or_none(number: i64) -> Option<Offset> {
    (number >= 0).then_some(Offset(number))
}
