//! The metadata log, on the shard that hosts it, and the snapshots beside it.
//!
//! ```text
//! snapshot: close the segment - write the file - durable, told to the controller - trim
//! ```

use std::cmp::Ordering;

use bytes::Bytes;
use chronik_messages::{
    DirectoryInput, Message, MetadataTrim, MetadataWrite, QuorumInput, ShardId, SnapshotId,
    SnapshotInstall, SnapshotWritten, encode_entry, log_config, vote_of,
};
use chronik_model::batch::BatchHeader;
use chronik_model::config::TopicConfig;
use chronik_model::{LogId, Offset};
use chronik_storage::LogSlot;
use chronik_storage::disk::DiskError;
use chronik_storage::journal::Operation;
use chronik_storage::log::{LogConfig, PartitionLog};
use chronik_storage::store::{Append, METADATA_DIRECTORY, METADATA_PARTITION};

use super::{Control, Shard, ShardOutputs};

impl Shard {
    /// Writes what consensus wants written, in its order.
    pub(super) fn persist(&mut self, write: MetadataWrite) {
        assert_eq!(
            self.config.id,
            ShardId::METADATA,
            "one shard hosts the metadata log"
        );
        if !self.installing.is_empty() {
            self.installing.push_back(write);
        } else if let Some(install) = &write.install {
            let slot = self.metadata_log();
            let (id, bytes) = (install.id, install.bytes.clone());
            self.store
                .replace_file(slot, &id.file_name(), bytes, id.index);
            self.installing.push_back(write);
        } else {
            self.append_metadata(&write);
        }
    }

    /// Another voter's snapshot is durable: the log goes on behind it.
    fn installed(&mut self, install: &SnapshotInstall) {
        let slot = self.metadata_log();
        self.store.reset(slot, install.id.end(), None);
        for id in &install.remove {
            self.store.remove_file(slot, &id.file_name());
        }
        let first = self.installing.pop_front();
        self.append_metadata(&first.expect("it brought the snapshot"));
        for write in std::mem::take(&mut self.installing) {
            self.persist(write);
        }
    }

    fn metadata_log(&mut self) -> LogSlot {
        let store = &mut self.store;
        *self.metadata.get_or_insert_with(|| {
            store.adopt(PartitionLog::new(
                LogId::METADATA,
                METADATA_PARTITION,
                METADATA_DIRECTORY.into(),
                config(),
            ))
        })
    }

    /// Appends entries to the metadata log. The hard state goes last into the same or a later frame,
    /// so that its being durable says that the entries are. A new term also goes first: no entry is durable without its term.
    fn append_metadata(&mut self, write: &MetadataWrite) {
        let slot = self.metadata_log();
        if let Some(state) = write.hard_state.as_ref().map(vote_of) {
            assert!(state.term >= self.vote.term, "terms only rise");
            let is_new_term = state.term > self.vote.term;
            (self.vote.term, self.vote.vote) = (state.term, state.vote);
            if is_new_term && !write.entries.is_empty() {
                self.journal_vote(None);
            }
            self.commit = state.commit;
        }
        if let Some(first) = write.entries.first() {
            self.make_room(
                slot,
                Offset(i64::try_from(first.index - 1).unwrap_or(i64::MAX)),
            );
        }
        for entry in &write.entries {
            // What is left out here would be missing from the log for good, and the controller would go on.
            let bytes = encode_entry(entry);
            let bytes =
                bytes.unwrap_or_else(|| panic!("metadata entry {} is no batch", entry.index));
            let header = BatchHeader::parse(&bytes).expect("what was just encoded has a header");
            let leader_epoch = header.leader_epoch();
            let append = Append {
                header: &header,
                batch: &bytes,
                leader_epoch,
                append_time_ms: None,
            };
            let placement = self.store.append(slot, &append);
            assert!(placement.is_some(), "the metadata log is open");
        }
        let token = self.control(Control::Persist {
            sequence: write.sequence,
            commit: self.commit,
        });
        self.journal_vote(Some(token));
    }

    fn journal_vote(&mut self, token: Option<u64>) {
        let (term, vote, commit) = (self.vote.term, self.vote.vote, self.commit);
        self.store
            .journal_directory_control(&Operation::Vote { term, vote, commit }, token);
    }

    /// Entries of a new leader take the place of those that no majority had. Where entries are missing before them, a
    /// snapshot has what they said, and a crash came before the log was told.
    fn make_room(&mut self, slot: LogSlot, next: Offset) {
        let log = self.store.log(slot).expect("the metadata log is open");
        match next.cmp(&log.log_end) {
            Ordering::Less => self.store.truncate(slot, next, None),
            Ordering::Equal => {}
            Ordering::Greater => self.store.reset(slot, next, None),
        }
    }

    /// Writes a snapshot behind the entries that it holds. Those go as whole segments, so the one that
    /// has the last of them takes no more.
    pub(super) fn write_snapshot(&mut self, id: SnapshotId, bytes: Bytes) {
        let slot = self.metadata_log();
        self.store.roll(slot);
        self.snapshot = Some(id);
        self.store
            .replace_file(slot, &id.file_name(), bytes, id.index);
    }

    pub(super) fn snapshot_done(
        &mut self,
        ticket: u64,
        result: Result<(), DiskError>,
        out: &mut ShardOutputs,
    ) {
        let installing = self.installing.front();
        let installing = installing.and_then(|write| write.install.clone());
        if let Some(install) = installing.filter(|install| install.id.index == ticket) {
            match result {
                Ok(()) => self.installed(&install),
                // Without it this voter would have a gap in what it knows.
                Err(error) => {
                    let reason = format!("the controller's snapshot is not written: {error}");
                    self.go_offline(&reason, out);
                    let failed = DirectoryInput::Failed(reason);
                    out.messages.push(Message::Directory(failed));
                }
            }
            return;
        }
        // A later snapshot has taken this one's place.
        let Some(id) = self.snapshot.take_if(|id| id.index == ticket) else {
            return;
        };
        let durable = result.is_ok();
        if let Err(error) = result {
            out.warnings.push(format!(
                "metadata snapshot not written: {error}. The metadata log keeps everything until the next one"
            ));
        }
        let written = SnapshotWritten { id, durable };
        out.messages
            .push(Message::Quorum(QuorumInput::Snapshot(written)));
    }

    /// A snapshot is durable: what lies before the ones that are kept may go.
    pub(super) fn trim_metadata(&mut self, trim: &MetadataTrim) {
        let slot = self.metadata_log();
        for id in &trim.remove {
            self.store.remove_file(slot, &id.file_name());
        }
        let log = self.store.log(slot);
        if log.is_some_and(|log| log.log_start < trim.start) {
            self.store.delete_records(slot, trim.start, None);
        }
    }
}

/// The metadata log is journaled and keeps everything but what snapshots hold.
pub(super) fn config() -> LogConfig {
    log_config(&TopicConfig {
        retention_ms: None,
        ..TopicConfig::default()
    })
}

#[cfg(test)]
mod tests;
