//! The records of `__transaction_state`, in Kafka's formats: see `docs/internals/formats/transaction-state.md`.
//!
//! The value is no list of fields, because the state decides how the partitions and the next producer id are stored.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::codec::kafka::{Reader, Writer};
use chronik_model::codec::wire::WireError;
use chronik_model::{PartitionIndex, ProducerEpoch, ProducerId};

use super::state::{Producer, Transaction, TxnPartition, TxnState};
use crate::outcome::Record;
use crate::record::{self, RecordError, Versions, versioned};

const KEY_VERSION: i16 = 0;
/// The version that is written, and the first with tagged fields.
const VALUE_VERSION: i16 = 1;
const VERSIONS: Versions = Versions {
    newest: VALUE_VERSION,
    first_flexible: VALUE_VERSION,
};

const PREVIOUS_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
const VERSION_TAG: u32 = 2;
/// Kafka 4.3 has tags up to 3, and passes over this one.
const LAST_EPOCH_TAG: u32 = 4;
/// Chronik's own. It has no content.
const IMPORTED_TAG: u32 = 10_000;

/// The record that stores `value`, or removes the id.
pub(super) fn encode(transactional_id: &str, value: Option<&Transaction>) -> Record {
    Record {
        key: versioned(KEY_VERSION, false, |key| key.string(transactional_id)),
        value: value.map(encode_value),
    }
}

/// The transactional id of a record, and what is stored of it from there on.
pub(super) fn decode(record: &Record) -> Result<(Arc<str>, Option<Transaction>), String> {
    let read = || {
        let mut input = record::Reader::new(record)?;
        match input.key_version() {
            KEY_VERSION => Ok((input.key()?, input.value(VERSIONS, read_value)?)),
            unknown => Err(RecordError::UnknownKey(unknown)),
        }
    };
    let (transactional_id, value) = read().map_err(|error| error.to_string())?;
    Ok((transactional_id, value.transpose()?))
}

fn encode_value(value: &Transaction) -> Bytes {
    versioned(VALUE_VERSION, true, |out| {
        out.i64(value.producer.id.0);
        out.i16(value.producer.epoch.0);
        out.i32(value.timeout_ms);
        out.i8(value.state as i8);
        if value.state == TxnState::Empty {
            out.null_array();
        } else {
            write_partitions(out, &value.partitions);
        }
        out.i64(value.updated_ms);
        out.i64(value.started_ms);
        let present = [
            value.previous_id.is_some(),
            value.next_id.is_some(),
            value.version != 0,
            value.last_epoch.is_some(),
            value.is_imported,
        ];
        out.tag_count(present.into_iter().map(u32::from).sum());
        if let Some(id) = value.previous_id {
            out.tag(PREVIOUS_ID_TAG, |out| out.i64(id.0));
        }
        if let Some(id) = value.next_id {
            out.tag(NEXT_ID_TAG, |out| out.i64(id.0));
        }
        if value.version != 0 {
            out.tag(VERSION_TAG, |out| out.i16(value.version.into()));
        }
        if let Some(epoch) = value.last_epoch {
            out.tag(LAST_EPOCH_TAG, |out| out.i16(epoch.0));
        }
        if value.is_imported {
            out.tag(IMPORTED_TAG, |_| {});
        }
    })
}

fn write_partitions(out: &mut Writer<'_>, partitions: &BTreeSet<TxnPartition>) {
    let partitions: Vec<&TxnPartition> = partitions.iter().collect();
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic);
    out.long_length(topics.clone().count());
    for of_topic in topics {
        out.string(of_topic.first().map_or("", |first| &first.topic));
        out.long_length(of_topic.len());
        for partition in of_topic {
            out.i32(partition.index.0);
        }
        out.tag_count(0);
    }
}

/// The inner error is about a value that is well formed, and that no coordinator writes.
fn read_value(reader: &mut Reader<'_>) -> Result<Result<Transaction, String>, WireError> {
    let producer = Producer {
        id: ProducerId(reader.i64()?),
        epoch: ProducerEpoch(reader.i16()?),
    };
    let (timeout_ms, number) = (reader.i32()?, reader.i8()?);
    let found = TxnState::ALL.into_iter().find(|it| *it as i8 == number);
    let Some(state) = found.filter(|_| producer.id.0 >= 0 && producer.epoch.0 >= 0) else {
        let (id, epoch) = (producer.id.0, producer.epoch.0);
        let problem = format!("no transaction has state {number}, producer {id} and epoch {epoch}");
        return Ok(Err(problem));
    };
    let mut value = Transaction {
        state,
        producer,
        last_epoch: None,
        previous_id: None,
        next_id: None,
        timeout_ms,
        partitions: read_partitions(reader)?,
        updated_ms: reader.i64()?,
        started_ms: reader.i64()?,
        version: 0,
        is_imported: false,
    };
    let id = |id: i64| (id >= 0).then_some(ProducerId(id));
    reader.visit_tags(|tag, mut field| {
        match tag {
            PREVIOUS_ID_TAG => value.previous_id = id(field.i64()?),
            NEXT_ID_TAG if state.is_finishing() => value.next_id = id(field.i64()?),
            VERSION_TAG => value.version = i8::try_from(field.i16()?).unwrap_or(0),
            LAST_EPOCH_TAG => {
                value.last_epoch = Some(ProducerEpoch(field.i16()?)).filter(|it| it.0 >= 0);
            }
            IMPORTED_TAG => value.is_imported = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok(Ok(value))
}

fn read_partitions(reader: &mut Reader<'_>) -> Result<BTreeSet<TxnPartition>, WireError> {
    let mut partitions = BTreeSet::new();
    for _ in 0..reader.nullable_array_len(1)?.unwrap_or(0) {
        let topic: Arc<str> = reader.string()?.into();
        for _ in 0..reader.array_len(size_of::<i32>())? {
            partitions.insert(TxnPartition {
                topic: Arc::clone(&topic),
                index: PartitionIndex(reader.i32()?),
            });
        }
        reader.skip_tags()?;
    }
    Ok(partitions)
}
