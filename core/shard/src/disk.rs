//! What a shard makes of the journal's and the disk's answers.

use chronik_messages::{DirectoryInput, Message, PartitionAnswer, QuorumInput};
use chronik_model::{ErrorCode, Now};
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::request::DiskDone;
use chronik_storage::store::Completion;

use super::{Control, Shard, ShardOutputs};

impl Shard {
    pub(super) fn committed(&mut self, now: Now, frame: &CommittedFrame, out: &mut ShardOutputs) {
        self.pulse.committed();
        self.stopwatch.committed(now.mono, self.pulse.under_way);
        self.store.committed(frame);
        let mut persisted = None;
        for token in &frame.controls {
            let Some(token) = self.store.control_committed(*token) else {
                continue;
            };
            match self.controls.remove(&token) {
                Some(Control::Persist { sequence, commit }) => {
                    self.vote.commit = commit;
                    persisted = persisted.max(Some(sequence));
                }
                Some(Control::DeleteRecords {
                    asker,
                    partition,
                    start,
                }) => self.log_start_is_durable(now, asker, partition, start, out),
                Some(Control::FollowLogStart {
                    partition,
                    leader_epoch,
                }) => {
                    self.following.start_is_durable(partition, leader_epoch);
                    self.following.note_progress(&self.store, partition);
                    if let Some(slot) = self.logs.get(&partition).map(|open| open.slot) {
                        self.remove_emptied(slot);
                    }
                }
                // It was refused when the directory went offline.
                None => assert!(self.store.offline().is_some(), "a token comes back once"),
            }
        }
        let persisted = persisted.map(|sequence| Message::Quorum(QuorumInput::Persisted(sequence)));
        out.messages.extend(persisted);
    }

    pub(super) fn disk_done(&mut self, now: Now, done: DiskDone, out: &mut ShardOutputs) {
        let was_online = self.store.offline().is_none();
        let was_out_of_space = self.store.is_out_of_space();
        match self.store.disk_done(done) {
            Some(Completion::Read {
                ticket,
                result,
                aborted,
            }) => {
                if let Some(result) = self.load_read(now, ticket, result, out) {
                    self.cold_read_done(ticket, result, aborted, out);
                }
            }
            Some(Completion::Range {
                ticket,
                range,
                next_offset,
                aborted,
            }) => self.range_found(ticket, range, (next_offset, aborted), out),
            Some(Completion::Timestamp { ticket, result }) => self.lookup_done(ticket, result, out),
            Some(Completion::Replaced { ticket, result }) => {
                self.snapshot_done(ticket, result, out);
            }
            None => {}
        }
        out.warnings.extend(self.store.take_transaction_warnings());
        if self.store.take_ran_out() {
            out.messages
                .push(Message::Directory(DirectoryInput::OutOfSpace));
            self.release_lookups(out);
        }
        match (was_out_of_space, self.store.is_out_of_space()) {
            (false, true) => out.warnings.push(
                "no space left for a segment: produce is refused, reads and deletes go on"
                    .to_owned(),
            ),
            (true, false) => out
                .warnings
                .push("space is back: produce is accepted".to_owned()),
            (false, false) | (true, true) => {}
        }
        if let Some(reason) = self
            .store
            .offline()
            .filter(|_| was_online)
            .map(str::to_owned)
        {
            self.go_offline(&reason, out);
            out.messages
                .push(Message::Directory(DirectoryInput::Failed(reason)));
        }
    }

    /// The directory is lost to this process: every reply that waits is refused.
    pub(super) fn go_offline(&mut self, reason: &str, out: &mut ShardOutputs) {
        self.store.go_offline(reason);
        out.warnings.push(format!(
            "data directory offline: {reason}. Nothing is acknowledged until the disk is repaired and the server started again"
        ));
        for partition in self.partitions.iter_mut().flatten() {
            partition.refuse_waiting(ErrorCode::KafkaStorageError, out);
        }
        self.fail_all_coordinators(out);
        let mut controls: Vec<_> = self.controls.drain().collect();
        controls.sort_unstable_by_key(|(token, _)| *token);
        for (_, control) in controls {
            if let Control::DeleteRecords { asker, .. } = control {
                let error = ErrorCode::KafkaStorageError;
                out.answer(asker, PartitionAnswer::Failed(error));
            }
        }
    }
}
