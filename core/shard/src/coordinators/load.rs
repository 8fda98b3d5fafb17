//! Loading a coordinator: every record of its partition is replayed before it answers.

use bytes::Bytes;
use chronik_coordinator::Record;
use chronik_messages::{Permissions, ViewTopics};
use chronik_model::batch::{BatchView, EndTxnMarker, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{Now, Offset};
use chronik_storage::LogSlot;
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::select::Selected;
use chronik_storage::store::{ReadOutcome, ReadRequest};

use super::{Hosted, Kind, State};
use crate::{Shard, ShardOutputs};

/// Bytes that one read asks for.
const READ_BYTES: usize = 1 << 20;
/// A load whose read has failed begins again after this time, unless the log is damaged.
const RELOAD_MS: i64 = 5_000;

/// A read on its way to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reading {
    ticket: u64,
    /// The offset that was asked for.
    from: Offset,
    /// It looks no further.
    bound: Offset,
}

impl Shard {
    /// Goes on with every load that waits for nothing.
    pub(crate) fn load_coordinators<C: Kind>(&mut self, now: Now, out: &mut ShardOutputs) {
        for slot in C::home(self).slots_where(Hosted::can_load) {
            self.load_on::<C>(now, slot, out);
        }
    }

    /// More of a partition can be read: a load may wait for it.
    pub(crate) fn load_further<C: Kind>(
        &mut self,
        now: Now,
        slot: LogSlot,
        out: &mut ShardOutputs,
    ) {
        let hosted = C::home(self).hosted.get(&slot);
        if hosted.is_some_and(Hosted::can_load) {
            self.load_on::<C>(now, slot, out);
        }
    }

    /// The partition whose load a read from disk belongs to.
    pub(crate) fn loaded_by_read<C: Kind>(&mut self, ticket: u64) -> Option<LogSlot> {
        let mut hosted = C::home(self).hosted.iter();
        let reads = |hosted: &Hosted<C>| hosted.reading.is_some_and(|read| read.ticket == ticket);
        hosted.find_map(|(slot, hosted)| reads(hosted).then_some(*slot))
    }

    /// A read of a load came back from disk.
    pub(crate) fn load_read_done<C: Kind>(
        &mut self,
        now: Now,
        slot: LogSlot,
        result: Result<Selected, DiskError>,
        out: &mut ShardOutputs,
    ) {
        let reading = C::home(self).get_mut(slot).reading.take();
        let Reading { from, bound, .. } = reading.expect("the load waits for this read");
        match result {
            Ok(selected) => {
                // Nothing at all before the bound: whatever was there is compacted away.
                let is_empty = selected.bytes.is_empty();
                let next = if is_empty {
                    bound
                } else {
                    selected.next_offset
                };
                self.replay_bytes::<C>(slot, &selected.bytes, next, out);
                self.load_on::<C>(now, slot, out);
            }
            Err(error) => {
                self.read_failed(self.held_log(slot).partition, from, &error);
                self.fail_load::<C>(slot, &error.to_string(), out);
                let may_pass = matches!(error.kind, DiskErrorKind::Failed | DiskErrorKind::Full);
                if may_pass && self.store.offline().is_none() {
                    C::home(self).get_mut(slot).resume_at = Some(now.mono.plus_ms(RELOAD_MS));
                }
            }
        }
    }

    /// Reads until the disk has to be asked or everything is replayed.
    pub(super) fn load_on<C: Kind>(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        // A coordinator removes state of topics that are gone, and must not take one for gone that the
        // view has yet to reach.
        if self.view.as_ref().is_none_or(|view| !view.is_current) {
            return;
        }
        let log = self.store.log(slot).expect("what is hosted has a log");
        // What is left of a damaged log would have groups begin with offsets of long ago.
        if let Some(reason) = log.failed.clone() {
            return self.fail_load::<C>(slot, &reason, out);
        }
        // What a predecessor appended can be read when it is stable.
        let stable_end = log.stable_end();
        while let State::Loading { next, end } = C::home(self).get_mut(slot).state {
            if next >= end {
                return self.end_load::<C>(now, slot, out);
            }
            let bound = end.min(stable_end);
            if next >= bound {
                return;
            }
            let request = ReadRequest {
                from: next,
                bound,
                max_bytes: READ_BYTES,
                at_least_one: true,
                as_range: false,
            };
            let ticket = self.cold.ticket();
            match self.store.read(slot, &request, ticket) {
                ReadOutcome::OnDisk => {
                    let reading = &mut C::home(self).get_mut(slot).reading;
                    assert!(reading.is_none(), "two reads would replay records twice");
                    *reading = Some(Reading {
                        ticket,
                        from: next,
                        bound,
                    });
                    return;
                }
                ReadOutcome::Batches {
                    pieces,
                    next_offset,
                    ..
                } => {
                    let next = if pieces.is_empty() {
                        bound
                    } else {
                        next_offset
                    };
                    self.replay_bytes::<C>(slot, &pieces.concat().into(), next, out);
                }
            }
        }
    }

    fn end_load<C: Kind>(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        let view = self.view.clone().expect("coordinators come with a view");
        let hosted = C::home(self).get_mut(slot);
        assert!(
            view.is_current,
            "an old view would have offsets of new topics removed"
        );
        assert!(
            hosted.reading.is_none(),
            "a load ends with a read under way"
        );
        hosted.state = State::Ready;
        hosted
            .machine
            .loaded(now, &ViewTopics(&view, &Permissions::default()));
        self.run_timers::<C>(now, slot, out);
    }

    fn replay_bytes<C: Kind>(
        &mut self,
        slot: LogSlot,
        bytes: &Bytes,
        next: Offset,
        out: &mut ShardOutputs,
    ) {
        let mut scratch = Decompressor::default();
        let mut problem = None;
        let hosted = C::home(self).get_mut(slot);
        let State::Loading { end, .. } = hosted.state else {
            // The directory went offline during the read.
            assert_eq!(
                hosted.state,
                State::Failed,
                "records for a loaded coordinator"
            );
            return;
        };
        for batch in batches(bytes) {
            let replayed = batch
                .map_err(|error| error.to_string())
                .and_then(|batch| replay_batch(hosted, &batch, &mut scratch, out));
            problem = problem.or_else(|| replayed.err());
        }
        hosted.state = State::Loading { next, end };
        if let Some(problem) = problem {
            self.fail_load::<C>(slot, &problem, out);
        }
    }

    fn fail_load<C: Kind>(&mut self, slot: LogSlot, problem: &str, out: &mut ShardOutputs) {
        C::home(self).get_mut(slot).state = State::Failed;
        let partition = self.led(slot);
        let (topic, index) = (C::TOPIC, partition.partition.partition.0);
        out.warnings.push(format!(
            "{topic}-{index} can not be read, so nobody gets answers from it: {problem}"
        ));
    }
}

impl<C> Hosted<C> {
    fn can_load(&self) -> bool {
        let is_loading = matches!(self.state, State::Loading { .. });
        is_loading && self.reading.is_none() && self.resume_at.is_none()
    }
}

/// Replays one batch. Records that say nothing to this version are skipped with a line each; a batch
/// whose records can not be taken apart is an error.
fn replay_batch<C: Kind>(
    hosted: &mut Hosted<C>,
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
    out: &mut ShardOutputs,
) -> Result<(), String> {
    let header = batch.header();
    let found = records(batch, scratch, DecompressLimits::default());
    for record in found.map_err(|error| error.to_string())? {
        let record = record.map_err(|error| error.to_string())?;
        if header.is_control() {
            if let Some(marker) = EndTxnMarker::parse(&record) {
                hosted
                    .machine
                    .replay_marker(header.producer_id(), marker.kind);
            }
            continue;
        }
        // A record without a key is about nothing.
        let Some(key) = record.key else { continue };
        let written_ms = record.timestamp;
        let record = Record {
            key: Bytes::copy_from_slice(key),
            value: record.value.map(Bytes::copy_from_slice),
        };
        let replayed = if header.is_transactional() {
            hosted.machine.replay_pending(header.producer_id(), &record)
        } else {
            hosted.machine.replay(&record, written_ms)
        };
        if let Err(error) = replayed {
            out.warnings
                .push(format!("{}: a record was skipped: {error}", C::TOPIC));
        }
    }
    Ok(())
}
