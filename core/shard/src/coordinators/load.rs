//! Loading a coordinator: every record of its partition is replayed before it answers.

use std::sync::Arc;

use bytes::Bytes;
use chronik_coordinator::Record;
use chronik_messages::{Permissions, ViewTopics};
use chronik_model::batch::{BatchView, EndTxnMarker, batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::{Now, Offset};
use chronik_storage::LogSlot;
use chronik_storage::disk::DiskErrorKind;
use chronik_storage::store::{ReadOutcome, ReadRequest};

use super::{Context, Host, Hosted, Kind, State};
use crate::reads::ReadResult;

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

impl<C: Kind> Host<C> {
    /// Goes on with every load that waits for nothing.
    pub(super) fn load(&mut self, now: Now, cx: &mut Context<'_>) {
        for slot in self.slots_where(Hosted::can_load) {
            self.load_on(now, slot, cx);
        }
    }

    #[inline]
    pub(super) fn can_load(&self, slot: LogSlot) -> bool {
        self.hosted.get(&slot).is_some_and(Hosted::can_load)
    }

    /// More of a partition can be read: a load may wait for it.
    pub(super) fn load_further(&mut self, now: Now, slot: LogSlot, cx: &mut Context<'_>) {
        if self.can_load(slot) {
            self.load_on(now, slot, cx);
        }
    }

    /// A read came back from disk. Returns whether a load has waited for it.
    pub(super) fn take_read(
        &mut self,
        now: Now,
        ticket: u64,
        result: &ReadResult,
        cx: &mut Context<'_>,
    ) -> bool {
        let waiting = self.hosted.iter_mut().find_map(|(slot, hosted)| {
            Some((*slot, hosted.reading.take_if(|it| it.ticket == ticket)?))
        });
        let Some((slot, Reading { from, bound, .. })) = waiting else {
            return false;
        };
        match result {
            Ok(selected) => {
                // Nothing at all before the bound: whatever was there is compacted away.
                let is_empty = selected.bytes.is_empty();
                let next = if is_empty {
                    bound
                } else {
                    selected.next_offset
                };
                self.replay_bytes(slot, &selected.bytes, next, cx);
                self.load_on(now, slot, cx);
            }
            Err(error) => {
                let partition = cx.replicas.held_log(slot).partition;
                cx.replicas.read_failed(partition, from, error);
                self.fail_load(slot, &error.to_string(), cx);
                let may_pass = matches!(error.kind, DiskErrorKind::Failed | DiskErrorKind::Full);
                if may_pass && cx.replicas.store.offline().is_none() {
                    self.get_mut(slot).resume_at = Some(now.mono.plus_ms(RELOAD_MS));
                }
            }
        }
        true
    }

    /// Reads until the disk has to be asked or everything is replayed.
    pub(super) fn load_on(&mut self, now: Now, slot: LogSlot, cx: &mut Context<'_>) {
        // A coordinator removes state of topics that are gone, and must not take one for gone that the
        // view has yet to reach.
        if !cx.replicas.view().is_current {
            return;
        }
        let log = cx.replicas.held_log(slot);
        // What is left of a damaged log would have groups begin with offsets of long ago.
        if let Some(reason) = log.failed.clone() {
            return self.fail_load(slot, &reason, cx);
        }
        // What a predecessor appended can be read when it is stable.
        let stable_end = log.stable_end();
        while let State::Loading { next, end } = self.get_mut(slot).state {
            if next >= end {
                return self.end_load(now, slot, cx);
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
                is_urgent: true,
            };
            let ticket = cx.replicas.read_ticket();
            match cx.replicas.store.read(slot, &request, ticket) {
                ReadOutcome::OnDisk => {
                    let reading = &mut self.get_mut(slot).reading;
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
                    self.replay_bytes(slot, &pieces.concat().into(), next, cx);
                }
            }
        }
    }

    fn end_load(&mut self, now: Now, slot: LogSlot, cx: &mut Context<'_>) {
        if self.stops_at_unreadable(slot, cx) {
            return;
        }
        let view = Arc::clone(cx.replicas.view());
        let hosted = self.get_mut(slot);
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
        self.run_timers(now, slot, cx);
    }

    fn replay_bytes(&mut self, slot: LogSlot, bytes: &Bytes, next: Offset, cx: &mut Context<'_>) {
        let mut scratch = Decompressor::default();
        let mut problem = None;
        let hosted = self.get_mut(slot);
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
                .and_then(|batch| replay_batch(hosted, &batch, &mut scratch));
            problem = problem.or_else(|| replayed.err());
        }
        hosted.state = State::Loading { next, end };
        if let Some(problem) = problem {
            self.fail_load(slot, &problem, cx);
        }
    }

    pub(super) fn fail_load(&mut self, slot: LogSlot, problem: &str, cx: &mut Context<'_>) {
        self.get_mut(slot).state = State::Failed;
        let partition = cx.replicas.led(slot);
        let (topic, index) = (C::TOPIC, partition.partition.partition.0);
        cx.out.warnings.push(format!(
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

/// Replays one batch. One whose records can not be taken apart is an error.
fn replay_batch<C: Kind>(
    hosted: &mut Hosted<C>,
    batch: &BatchView<'_>,
    scratch: &mut Decompressor,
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
        let (offset, written_ms) = (record.offset, record.timestamp);
        let record = Record {
            key: Bytes::copy_from_slice(key),
            value: record.value.map(Bytes::copy_from_slice),
        };
        let replayed = if header.is_transactional() {
            hosted.machine.replay_pending(header.producer_id(), &record)
        } else {
            hosted.machine.replay(&record, written_ms)
        };
        match replayed {
            // The transaction may be aborted.
            Ok(()) if header.is_transactional() => {}
            // What it deletes could not be read either.
            Err(_) if record.value.is_none() => hosted.unreadable.supersede(&record.key),
            Ok(()) => hosted.unreadable.supersede(&record.key),
            Err(reason) => (hosted.unreadable).note(record.key, (offset, written_ms), &reason),
        }
    }
    Ok(())
}
