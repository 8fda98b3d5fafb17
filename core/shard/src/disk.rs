//! What a shard makes of the journal's and the disk's answers.

use chronik_messages::{Asker, DirectoryInput, Message, PartitionAnswer, QuorumInput, ShardId};
use chronik_model::{ErrorCode, LeaderEpoch, Now, Offset, TopicPartition};
use chronik_storage::journal::JournalLoad;
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::request::DiskDone;
use chronik_storage::store::Completion;
use rustc_hash::FxHashMap;

use super::disk_waits::{DiskWait, Verdict, ended};
use super::{Shard, ShardOutputs};

/// What waits for a control operation of the journal.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Control {
    Persist {
        sequence: u64,
        commit: u64,
    },
    DeleteRecords {
        /// `None` once it is answered.
        asker: Option<Asker>,
        wait: DiskWait,
        start: Offset,
    },
    FollowLogStart {
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
    },
}

/// The control operations on their way through the journal, by their tokens.
#[derive(Debug, Default)]
pub(crate) struct Controls {
    waiting: FxHashMap<u64, Control>,
    next: u64,
}

impl Controls {
    /// Returns the token that the journal gives back.
    pub(crate) fn add(&mut self, what: Control) -> u64 {
        let token = self.next;
        self.next += 1;
        self.waiting.insert(token, what);
        token
    }

    pub(crate) fn disk_waits(&self) -> impl Iterator<Item = DiskWait> {
        self.waiting.values().filter_map(Control::wait)
    }

    pub(crate) fn end_disk_waits(&mut self, verdict: Verdict<'_>, out: &mut ShardOutputs) {
        let waits = (self.waiting.iter()).filter_map(|(key, it)| Some((*key, it.wait()?)));
        for (token, error) in ended(waits, verdict) {
            if let Some(Control::DeleteRecords { asker, .. }) = self.waiting.get_mut(&token) {
                let asker = asker.take().expect("it waits");
                out.answer(asker, PartitionAnswer::Failed(error));
            }
        }
    }
}

impl Control {
    /// Of the request that waits for it, if one does.
    fn wait(&self) -> Option<DiskWait> {
        match *self {
            Self::DeleteRecords { asker, wait, .. } => asker.map(|_| wait),
            Self::Persist { .. } | Self::FollowLogStart { .. } => None,
        }
    }
}

impl Shard {
    pub(super) fn committed(&mut self, now: Now, frame: &CommittedFrame, out: &mut ShardOutputs) {
        self.pulse.committed();
        self.stopwatch.committed(now.mono, self.pulse.under_way);
        self.replicas.store.committed(frame);
        let mut persisted = None;
        for token in &frame.controls {
            let Some(token) = self.replicas.store.control_committed(*token) else {
                continue;
            };
            match self.controls.waiting.remove(&token) {
                Some(Control::Persist { sequence, commit }) => {
                    self.metadata.commit_is_durable(commit);
                    persisted = persisted.max(Some(sequence));
                }
                Some(Control::DeleteRecords { asker, wait, start }) => {
                    self.log_start_is_durable(now, asker, wait.partition, start, out);
                }
                Some(Control::FollowLogStart {
                    partition,
                    leader_epoch,
                }) => {
                    self.following.start_is_durable(partition, leader_epoch);
                    self.following
                        .note_progress(&self.replicas.store, partition);
                    if let Some(slot) = self.replicas.slot_of(partition) {
                        self.maintenance.remove_emptied(&mut self.replicas, slot);
                    }
                }
                // It was refused when the directory went offline.
                None => assert!(self.offline().is_some(), "a token comes back once"),
            }
        }
        let persisted = persisted.map(|sequence| Message::Quorum(QuorumInput::Persisted(sequence)));
        out.messages.extend(persisted);
    }

    pub(super) fn set_journal_load(&mut self, mut load: JournalLoad) {
        load.bulk_bytes = load.bulk_bytes.min(self.config.limits.bulk_bytes);
        self.replicas.store.set_journal_load(load);
    }

    pub(super) fn disk_done(&mut self, now: Now, done: DiskDone, out: &mut ShardOutputs) {
        let was_online = self.replicas.store.offline().is_none();
        let was_out_of_space = self.replicas.store.is_out_of_space();
        match self.replicas.store.disk_done(done) {
            Some(Completion::Read {
                ticket,
                result,
                aborted,
            }) => {
                let is_of_load = self.coordinate(out).take_read(now, ticket, &result);
                if !is_of_load {
                    let read = result.as_ref();
                    let bytes = read.map_or(0, |it| it.skipped_bytes + it.bytes.len() as u64);
                    self.time_read(now.mono, ticket, bytes);
                    let replicas = &mut self.replicas;
                    self.reads.read_done(replicas, ticket, result, aborted, out);
                }
            }
            Some(Completion::Range {
                ticket,
                range,
                next_offset,
                aborted,
            }) => {
                self.time_read(now.mono, ticket, range.length as u64);
                let (replicas, found) = (&self.replicas, (next_offset, aborted));
                self.reads.range_found(replicas, ticket, range, found, out);
            }
            Some(Completion::Timestamp { ticket, result }) => {
                self.lookups.done(&self.replicas, ticket, result, out);
            }
            Some(Completion::Replaced { ticket, result }) => {
                let (metadata, store) = (&mut self.metadata, &mut self.replicas.store);
                let done = metadata.snapshot_done(store, &mut self.controls, ticket, result, out);
                if let Err(reason) = done {
                    self.fail_directory(reason, out);
                }
            }
            None => {}
        }
        out.warnings
            .extend(self.replicas.store.take_transaction_warnings());
        if self.replicas.store.take_ran_out() {
            out.messages
                .push(Message::Directory(DirectoryInput::OutOfSpace));
            self.lookups.release(&mut self.replicas, out);
        }
        match (was_out_of_space, self.replicas.store.is_out_of_space()) {
            (false, true) => out.warnings.push(
                "no space or inode left for a segment: produce is refused, reads and deletes go on"
                    .to_owned(),
            ),
            (true, false) => out
                .warnings
                .push("space is back: produce is accepted".to_owned()),
            (false, false) | (true, true) => {}
        }
        if let Some(reason) = self.offline().filter(|_| was_online) {
            self.fail_directory(reason.to_owned(), out);
        }
    }

    /// This shard has found the directory to be lost, and tells the other machines.
    fn fail_directory(&mut self, reason: String, out: &mut ShardOutputs) {
        self.go_offline(&reason, out);
        let failed = DirectoryInput::Failed(reason);
        out.messages.push(Message::Directory(failed));
    }

    /// The directory is lost to this process: every reply that waits is refused.
    pub(super) fn go_offline(&mut self, reason: &str, out: &mut ShardOutputs) {
        self.replicas.store.go_offline(reason);
        // Every shard hears of it, and one line is enough.
        if self.config.id == ShardId::METADATA {
            out.warnings.push(format!(
                "data directory offline: {reason}. Nothing is acknowledged until the disk is repaired and the server started again"
            ));
        }
        self.replicas
            .refuse_waiting(ErrorCode::KafkaStorageError, out);
        self.coordinate(out).fail();
        (self.controls).end_disk_waits(&|_| Some(ErrorCode::KafkaStorageError), out);
        self.controls.waiting.clear();
    }
}
