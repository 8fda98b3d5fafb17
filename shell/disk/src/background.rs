//! What the disk does behind the operations that it was asked for.

use std::io;

use super::reclaimer::Reclaimer;
use super::write_out::WriteOut;

/// Threads that nobody waits for. All workers share them.
#[derive(Debug, Clone)]
pub(super) struct Background {
    pub(super) reclaimer: Reclaimer,
    pub(super) write_out: WriteOut,
}

impl Background {
    /// Starts the threads, which end after the last clone is dropped.
    ///
    /// # Errors
    /// A thread can not be started.
    pub(super) fn start() -> io::Result<Self> {
        Ok(Self {
            reclaimer: Reclaimer::start()?,
            write_out: WriteOut::start()?,
        })
    }
}
