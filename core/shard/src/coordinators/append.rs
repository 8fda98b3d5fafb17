//! Records of coordinators on their way into the log.

use chronik_coordinator::Outcome;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec, ProducerState};
use chronik_model::{LeaderEpoch, Now};
use chronik_storage::LogSlot;
use chronik_storage::store::LogAppend;

use crate::replicas::Replicas;

/// Most bytes that a record takes beside its key and value.
const RECORD_OVERHEAD: usize = 32;

/// Appends what the coordinator of `leader_epoch` emitted: one batch, unless that would be larger
/// than `most` bytes. After an error the log may have some of it.
pub(super) fn append_records<R>(
    replicas: &mut Replicas,
    now: Now,
    slot: LogSlot,
    leader_epoch: LeaderEpoch,
    most: usize,
    outcome: &Outcome<R>,
) -> Result<(), String> {
    if outcome.records.is_empty() {
        return Ok(());
    }
    // A batch of a transaction has no sequence here: the producer did not write it.
    let producer = outcome.producer.map(|(id, epoch)| ProducerState {
        id,
        epoch,
        base_sequence: -1,
    });
    let spec = BatchSpec {
        producer,
        transactional: producer.is_some(),
        ..BatchSpec::default()
    };
    let mut builder = BatchBuilder::new(spec);
    for record in &outcome.records {
        let bytes = record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len);
        if builder.record_count() > 0 && builder.size_bytes() + bytes + RECORD_OVERHEAD > most {
            let full = std::mem::replace(&mut builder, BatchBuilder::new(spec));
            append_batch(replicas, slot, leader_epoch, full)?;
        }
        let (key, value) = (Some(&*record.key), record.value.as_deref());
        let appended = builder.append(now.latest_ms(), key, value, &[]);
        appended.map_err(|error| format!("a record is too large: {error}"))?;
    }
    append_batch(replicas, slot, leader_epoch, builder)
}

fn append_batch(
    replicas: &mut Replicas,
    slot: LogSlot,
    leader_epoch: LeaderEpoch,
    batch: BatchBuilder,
) -> Result<(), String> {
    let batch = batch.finish().map_err(|error| error.to_string())?;
    let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
    let partition = replicas
        .partition_of(slot)
        .ok_or("its partition is not here")?;
    let high_watermark = partition.replica.high_watermark();
    let current = partition.replica.leader_epoch();
    if leader_epoch != current {
        let (LeaderEpoch(old), LeaderEpoch(new)) = (leader_epoch, current);
        return Err(format!("leader epoch {new} has followed on {old}"));
    }
    let append = LogAppend {
        header: &header,
        batch: &batch,
        leader_epoch,
        append_time_ms: None,
    };
    let placement = replicas.store.append(slot, &append);
    let placement = placement.ok_or("its log is not here")?;
    assert!(
        placement.base_offset >= high_watermark,
        "new records would count as replicated"
    );
    if let Some(partition) = replicas.partition_mut(slot) {
        partition.traffic.appended(&header, batch.len());
    }
    Ok(())
}
