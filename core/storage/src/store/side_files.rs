//! Whole files beside a log's segments, such as snapshots of what the log says.

use crate::log::LogSlot;
use bytes::Bytes;

use super::{LogStore, Pending};
use crate::request::DiskOp;

impl LogStore {
    /// Puts a file beside the segments of a log, behind everything that was asked for before.
    /// [`Completion::Replaced`](super::Completion::Replaced) with `ticket` follows when it is
    /// durable or has failed, which leaves what was there; nothing does once the directory is
    /// offline.
    pub fn replace_file(&mut self, slot: LogSlot, name: &str, bytes: Bytes, ticket: u64) {
        let log = self.held(slot);
        let (log_id, path) = (log.log_id, format!("{}/{name}", log.directory).into());
        let op = DiskOp::ReplaceFile {
            log_id,
            path,
            bytes,
        };
        self.request(op, Pending::Replace { ticket });
    }

    /// Removes a file beside the segments of a log.
    pub fn remove_file(&mut self, slot: LogSlot, name: &str) {
        let log = self.held(slot);
        let (log_id, path) = (log.log_id, format!("{}/{name}", log.directory).into());
        self.request(DiskOp::RemoveFile { log_id, path }, Pending::Chore);
    }

    /// Closes the active segment of a log, as [`PartitionLog::roll`](crate::log::PartitionLog::roll) does.
    pub fn roll(&mut self, slot: LogSlot) {
        let log = self.held_mut(slot);
        log.roll();
        self.write_back(slot, false);
    }

    /// The same if that segment has so many bytes, and nothing else is about to change it.
    pub fn roll_from(&mut self, slot: LogSlot, least_bytes: u64) {
        let log = self.held(slot);
        let is_sound = self.offline.is_none() && log.failed.is_none() && log.is_steady();
        if is_sound && !self.flushing && log.active_bytes() >= least_bytes {
            self.roll(slot);
        }
    }
}
