//! What the journal has, once more, in a file that grows.

use std::fs::File;
use std::io::{self, Write as _};
use std::mem;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use rustix::fs::{Advice, fadvise};

/// Bytes that are written together.
const PIECE_BYTES: usize = 256 << 10;
/// Pieces that may wait for the disk before the journal does.
const MAX_WAITING: usize = 64;

/// Gathers pieces for the thread that writes them.
#[derive(Debug)]
pub(crate) struct KeptLog {
    piece: Vec<u8>,
    pieces: SyncSender<Vec<u8>>,
}

impl KeptLog {
    /// Makes the file and starts its thread, which ends with this.
    pub(crate) fn start(directory: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let mut file = File::create(directory.join("log"))?;
        let (pieces, written) = sync_channel::<Vec<u8>>(MAX_WAITING);
        let thread = thread::Builder::new().name("log".to_owned());
        thread.spawn(move || {
            let mut position = 0;
            for piece in written {
                if let Err(error) = write(&mut file, position, &piece) {
                    drop(writeln!(io::stderr(), "the log failed: {error}"));
                    std::process::exit(1);
                }
                position += piece.len() as u64;
            }
        })?;
        Ok(Self {
            piece: Vec::new(),
            pieces,
        })
    }

    /// Adds what was journaled. Only pieces that are full are written.
    pub(crate) fn append(&mut self, batches: &[u8]) {
        self.piece.extend_from_slice(batches);
        if self.piece.len() >= PIECE_BYTES {
            // The thread ends the process when it fails.
            drop(self.pieces.send(mem::take(&mut self.piece)));
        }
    }
}

/// Writes a piece and has it leave for the disk at once, as pages that are said to be needed no more are written out.
fn write(file: &mut File, position: u64, piece: &[u8]) -> io::Result<()> {
    file.write_all(piece)?;
    let length = NonZeroU64::new(piece.len() as u64);
    fadvise(&*file, position, length, Advice::DontNeed)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{KeptLog, PIECE_BYTES};

    #[test]
    fn the_file_has_every_batch_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let mut kept = KeptLog::start(directory.path()).unwrap();
        let batches: Vec<_> = (1..=8).map(|it| vec![it; PIECE_BYTES / 2]).collect();
        for batch in &batches {
            kept.append(batch);
        }
        let expected = batches.concat();
        let started = Instant::now();
        while std::fs::read(directory.path().join("log")).unwrap() != expected {
            assert!(started.elapsed() < Duration::from_secs(20));
            std::thread::yield_now();
        }
    }
}
