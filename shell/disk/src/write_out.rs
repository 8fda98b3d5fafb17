//! Has the kernel write parts of a file to the disk before a sync has to wait for them.
//!
//! The kernel keeps what was written for half a minute, or until gigabytes are waiting. A sync then takes a second,
//! and the writes behind it as long.
//!
//! No library that we use has a safe sync_file_range(2).

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// Bytes that are written out together where an acknowledgement waits for each write.
const PART_BYTES: u64 = 8 << 20;

/// Begins to write these bytes out, without waiting for them unless the device's queue is full. Nothing is durable
/// by this, and nothing is said of failures: the next sync of the file does both.
pub(super) fn begin(file: &File, position: u64, length: u64) {
    if super::durability::is_given_up() {
        return;
    }
    let (Ok(position), Ok(length)) = (i64::try_from(position), i64::try_from(length)) else {
        return;
    };
    #[expect(unsafe_code, reason = "a system call without a safe wrapper")]
    // SAFETY: the descriptor is open for as long as `file` is borrowed, and the call takes no memory.
    let _advice = unsafe {
        libc::sync_file_range(
            file.as_raw_fd(),
            position,
            length,
            libc::SYNC_FILE_RANGE_WRITE,
        )
    };
}

/// A thread that does it for those who can not wait for the device.
#[derive(Debug, Clone)]
pub(super) struct WriteOut {
    parts: Sender<(Arc<File>, Range<u64>)>,
}

impl WriteOut {
    /// Starts the thread, which ends when the last clone is dropped.
    ///
    /// # Errors
    /// The thread can not be started.
    pub(super) fn start() -> io::Result<Self> {
        let (parts, complete) = channel::<(Arc<File>, Range<u64>)>();
        let thread = thread::Builder::new().name("write-out".to_owned());
        thread.spawn(move || {
            for (file, part) in complete {
                begin(&file, part.start, part.end - part.start);
            }
        })?;
        Ok(Self { parts })
    }

    /// Notes a write at the end of a file; parts that it completes are written out.
    pub(super) fn written(&self, file: &Arc<File>, position: u64, length: u64) {
        let complete = completed_parts(position, length);
        if !complete.is_empty() {
            // Without the thread the kernel does it in its own time.
            drop(self.parts.send((Arc::clone(file), complete)));
        }
    }
}

/// The parts that these bytes bring to their end.
const fn completed_parts(position: u64, length: u64) -> Range<u64> {
    let end = position.saturating_add(length);
    position - position % PART_BYTES..end - end % PART_BYTES
}

#[cfg(test)]
mod tests {
    use super::{PART_BYTES, completed_parts};

    #[test]
    fn every_part_is_complete_once() {
        // Lengths of writes, one behind the other, and how many parts are complete after each.
        let writes = [
            (PART_BYTES - 1, 0),
            (1, 1),
            (0, 1),
            (5, 1),
            (PART_BYTES, 2),
            (3 * PART_BYTES, 5),
        ];
        let (mut position, mut complete) = (0, 0);
        for (length, expected) in writes {
            let parts = completed_parts(position, length);
            position += length;
            if !parts.is_empty() {
                assert_eq!(parts.start, complete, "a part is left out or comes twice");
                complete = parts.end;
            }
            assert_eq!(complete, expected * PART_BYTES);
        }
    }
}
