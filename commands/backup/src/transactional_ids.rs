//! The transactional ids of a snapshot. A Flink job that resumes commits the transactions of its savepoint again, and fails unless
//! the cluster knows how they ended.
//!
//! The ids are records in data files, in the order of their producer ids. These alone decide where a file ends, so the next
//! snapshot shares each file in which no id has changed.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_cli::CommandError;
use chronik_model::IntoBTree;
use chronik_model::batch::{BatchBuilder, BatchSpec, batches, records};
use chronik_model::codec::field::Field;
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::rng::Rng;
use chronik_protocol::own::handover::ProducerCopy;

use crate::backup::Backup;
use crate::data_file::{DataFile, FILE_BYTES};

/// The average number of ids in a file.
const FILE_IDS: u64 = 2_048;

/// Writes the files for snapshot `number`, unless one of the `reusable` ones has the same bytes.
pub(crate) fn write<'a>(
    backup: &Backup,
    mut ids: Vec<ProducerCopy>,
    number: u64,
    reusable: impl Iterator<Item = &'a DataFile>,
) -> Result<Vec<DataFile>, CommandError> {
    let reusable: BTreeMap<_, _> = reusable.map(|it| (&it.sha256, it)).into_btree();
    ids.sort_unstable_by(|a, b| {
        (a.producer_id, &a.transactional_id).cmp(&(b.producer_id, &b.transactional_id))
    });
    // Through a forwarding listener, each broker lists the ids of all.
    ids.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    let (mut ids, mut files) = (ids.into_iter(), Vec::new());
    while let Some(bytes) = next_file(&mut ids) {
        let mut file = DataFile::of(&bytes, number).expect("it is one whole batch");
        match reusable.get(&file.sha256) {
            Some(stored) => file.snapshot = stored.snapshot,
            None => backup.write(&file.key_of_ids(), &bytes)?,
        }
        files.push(file);
    }
    Ok(files)
}

/// The ids in one file.
pub(crate) fn read(backup: &Backup, file: &DataFile) -> Result<Vec<ProducerCopy>, CommandError> {
    let key = file.key_of_ids();
    let ids = decode(&backup.read(&key, file)?);
    ids.ok_or_else(|| backup.damaged(&key, "is damaged: a record is no transactional id"))
}

fn next_file(ids: impl Iterator<Item = ProducerCopy>) -> Option<Vec<u8>> {
    const FITS: &str = "a batch can be far larger than a file";
    let mut batch = BatchBuilder::new(BatchSpec::default());
    for id in ids {
        batch.append(0, None, Some(&id.encode()), &[]).expect(FITS);
        let hash = Rng::new(id.producer_id.0.cast_unsigned()).next_u64();
        if hash.is_multiple_of(FILE_IDS) || batch.size_bytes() >= FILE_BYTES {
            break;
        }
    }
    (batch.record_count() > 0).then(|| batch.finish().expect(FITS))
}

fn decode(file: &[u8]) -> Option<Vec<ProducerCopy>> {
    let (batch, mut scratch) = (batches(file).next()?.ok()?, Decompressor::default());
    let all = records(&batch, &mut scratch, DecompressLimits::of_topic(FILE_BYTES)).ok()?;
    all.map(|it| ProducerCopy::decode(&Bytes::copy_from_slice(it.ok()?.value?)).ok())
        .collect()
}
