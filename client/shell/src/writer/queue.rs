//! The batches of one partition that are not known to be written.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Instant;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec, Header, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};

use super::size_bound;
use crate::error::{ClientError, ClientResult};

/// These batches were built here.
const NO_LIMITS: DecompressLimits = DecompressLimits {
    max_bytes: usize::MAX,
    max_ratio: usize::MAX,
};

#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) closed: VecDeque<Batch>,
    /// With the numbers of its records.
    open: Option<(BatchBuilder, Vec<u64>)>,
    next_sequence: i32,
    /// When its last batch was written.
    pub(super) confirmed: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) bytes: Bytes,
    pub(super) count: i32,
    /// Its size before compression.
    pub(super) plain_bytes: usize,
    base_sequence: i32,
    numbers: Vec<u64>,
}

/// A record with the number that its caller has given it.
pub(super) struct Entry<'a> {
    pub(super) number: u64,
    pub(super) timestamp_ms: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [Header<'a>],
}

impl Queue {
    pub(super) fn first_number(&self) -> Option<u64> {
        let closed = self.closed.front().map(|it| &it.numbers);
        let numbers = closed.or_else(|| self.open.as_ref().map(|it| &it.1))?;
        numbers.first().copied()
    }

    /// Returns the bytes that the record takes. Only a batch of one record exceeds `batch_bytes`.
    pub(super) fn add(
        &mut self,
        entry: &Entry<'_>,
        mut spec: BatchSpec,
        batch_bytes: usize,
    ) -> ClientResult<usize> {
        let size = size_bound(entry.key, entry.value, entry.headers.iter().copied());
        if (self.open.as_ref()).is_some_and(|it| it.0.size_bytes() + size > batch_bytes) {
            self.close()?;
        }
        if let Some(producer) = &mut spec.producer {
            producer.base_sequence = self.next_sequence;
        }
        let new = || (BatchBuilder::new(spec), Vec::new());
        let (batch, numbers) = self.open.get_or_insert_with(new);
        let before = batch.size_bytes();
        batch
            .append(entry.timestamp_ms, entry.key, entry.value, entry.headers)
            .map_err(not_built)?;
        numbers.push(entry.number);
        Ok(batch.size_bytes() - before)
    }

    pub(super) fn close(&mut self) -> ClientResult<()> {
        let Some((builder, numbers)) = self.open.take() else {
            return Ok(());
        };
        let (count, plain_bytes) = (builder.record_count(), builder.size_bytes());
        self.closed.push_back(Batch {
            bytes: builder.finish().map_err(not_built)?.into(),
            count,
            plain_bytes,
            base_sequence: self.next_sequence,
            numbers,
        });
        // Behind the largest number comes 0.
        self.next_sequence = self.next_sequence.wrapping_add(count) & i32::MAX;
        Ok(())
    }

    /// Puts all records into new batches, after the first batch was refused. Each keeps its sequence number.
    pub(super) fn rebatch(&mut self, spec: BatchSpec, batch_bytes: usize) -> ClientResult<()> {
        assert!(self.open.is_none(), "batches are closed before any is sent");
        let (old, mut scratch) = (std::mem::take(&mut self.closed), Decompressor::new());
        self.next_sequence = (old.front()).map_or(self.next_sequence, |it| it.base_sequence);
        for batch in old {
            let view = batches(&batch.bytes).next().expect("it was built whole");
            let view = view.map_err(not_built)?;
            let all = records(&view, &mut scratch, NO_LIMITS).map_err(not_built)?;
            for (record, &number) in all.zip(&batch.numbers) {
                let record = record.map_err(not_built)?;
                let entry = Entry {
                    number,
                    timestamp_ms: record.timestamp,
                    key: record.key,
                    value: record.value,
                    headers: &Vec::from_iter(record.headers),
                };
                self.add(&entry, spec, batch_bytes)?;
            }
        }
        self.close()
    }
}

fn not_built(error: impl Display) -> ClientError {
    ClientError::cannot("build a batch", error)
}
