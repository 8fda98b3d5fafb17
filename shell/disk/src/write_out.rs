//! Has the disk write the segments of logs with `flush.messages` above 1, whose writers can not wait for it.
//!
//! The kernel keeps what was written for half a minute, or until gigabytes are waiting. A sync then takes a second,
//! and the writes behind it as long.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use super::pacing;

/// The thread is woken for so many bytes of a file.
const PART_BYTES: u64 = 8 << 20;

/// A thread that waits for the pacer in the place of the writers.
#[derive(Debug, Clone)]
pub(super) struct WriteOut {
    parts: Sender<(Arc<File>, PathBuf, Range<u64>)>,
}

impl WriteOut {
    /// Starts the thread, which ends when the last clone is dropped.
    ///
    /// # Errors
    /// The thread can not be started.
    pub(super) fn start() -> io::Result<Self> {
        let (parts, complete) = channel::<(Arc<File>, PathBuf, Range<u64>)>();
        let thread = thread::Builder::new().name("write-out".to_owned());
        thread.spawn(move || {
            for (file, path, part) in complete {
                pacing::write_out(super::schedule::Work::Writes, &file, &path, part);
            }
        })?;
        Ok(Self { parts })
    }

    /// Notes a write at the end of a file; parts that it completes are written out.
    pub(super) fn written(
        &self,
        file: &Arc<File>,
        path: impl FnOnce() -> PathBuf,
        position: u64,
        length: u64,
    ) {
        let complete = pacing::completed(position, length, PART_BYTES);
        if !complete.is_empty() {
            // Without the thread the kernel does it in its own time.
            drop(self.parts.send((Arc::clone(file), path(), complete)));
        }
    }
}
