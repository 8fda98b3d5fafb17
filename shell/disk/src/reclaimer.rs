//! Gives the space of removed files back bit by bit.
//!
//! A file system that tells its device of free space (`discard`) does so for a removed file at once, and the device
//! answers nobody meanwhile: a commit beside the removal of a gigabyte waits for 50 ms and more. A file that is open
//! outlives its name, so it is cut here in steps that a commit hardly notices. Nothing depends on their being taken:
//! what has no name goes with the process, also after a crash.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use chronik_runtime::log;

use super::durability::sync_all;
use super::lease::is_only_handle;
use super::pacing;

/// Bytes given back in one step; smaller files are just removed. Files are cut at multiples of it only: the page in
/// which a cut falls is filled with zeros from there on, and may still be on its way to a consumer. No page of the cache
/// is larger, as none is larger than the write that made it.
pub(super) const STEP_BYTES: u64 = 4 << 20;
/// Files that wait for their turn, each with a descriptor. The space of more goes back at once.
const MAX_WAITING: usize = 8;

/// Where files without a name go.
#[derive(Debug, Clone)]
pub(super) struct Reclaimer {
    files: SyncSender<Arc<File>>,
}

impl Reclaimer {
    /// Starts a thread that ends when the last clone is dropped and every file is gone.
    ///
    /// # Errors
    /// The thread can not be started.
    pub(super) fn start() -> io::Result<Self> {
        let (files, removed) = sync_channel(MAX_WAITING);
        let thread = thread::Builder::new().name("reclaim".to_owned());
        thread.spawn(move || reclaim(&removed))?;
        Ok(Self { files })
    }

    /// Takes a file that has just lost its name.
    pub(super) fn take(&self, file: Arc<File>) {
        // What is small, or finds no room, is closed here, and its space goes back at once.
        if file.metadata().is_ok_and(|facts| facts.len() > STEP_BYTES) {
            drop(self.files.try_send(file));
        }
    }
}

fn reclaim(removed: &Receiver<Arc<File>>) {
    for file in removed {
        // A consumer may still be sent what is in it. Its space goes back when that is done.
        let Some(file) = Arc::into_inner(file) else {
            continue;
        };
        let cut = is_ours_alone(&file).and_then(|alone| {
            if alone {
                cut_down(&file, thread::sleep)
            } else {
                Ok(())
            }
        });
        if let Err(error) = cut {
            log!(DEBUG, %error, "a removed file is given back at once");
        }
    }
}

/// Whether nobody would miss the content: a backup may have the file under another name, or be copying it.
fn is_ours_alone(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.nlink() == 0 && is_only_handle(file))
}

fn cut_down(file: &File, mut pause: impl FnMut(Duration)) -> io::Result<()> {
    let mut length = file.metadata()?.len();
    while length > 0 {
        let began = Instant::now();
        length = (length - 1) / STEP_BYTES * STEP_BYTES;
        file.set_len(length)?;
        // Only what the file system has noted for good is free.
        sync_all(file)?;
        pause(pacing::pause_after(began.elapsed()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(20);

    fn file(length: u64) -> (Arc<File>, File) {
        let file = tempfile::tempfile().unwrap();
        file.set_len(length).unwrap();
        let observer = file.try_clone().unwrap();
        (Arc::new(file), observer)
    }

    fn length(file: &File) -> u64 {
        file.metadata().unwrap().len()
    }

    fn wait_until_empty(file: &File) {
        let began = Instant::now();
        while length(file) > 0 {
            assert!(began.elapsed() < DEADLINE);
            thread::yield_now();
        }
    }

    #[test]
    fn a_file_goes_in_steps() {
        let (removed, observer) = file(5 * STEP_BYTES + 1);
        let mut seen = Vec::new();
        cut_down(&removed, |_| seen.push(length(&observer))).unwrap();
        assert_eq!(seen, [5, 4, 3, 2, 1, 0].map(|it| it * STEP_BYTES));
    }

    #[test]
    fn what_somebody_else_has_is_left_alone() {
        const BYTES: u64 = 2 * STEP_BYTES;
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let create = |name: &str| {
            let file = File::create_new(path(name)).unwrap();
            file.set_len(BYTES).unwrap();
            Arc::new(file)
        };
        let reclaimer = Reclaimer::start().unwrap();
        // A consumer that is being sent what is in it.
        let sent = create("sent");
        reclaimer.take(Arc::clone(&sent));
        // A copy that is under way.
        let copied = create("copied");
        let copier = File::open(path("copied")).unwrap();
        std::fs::remove_file(path("copied")).unwrap();
        reclaimer.take(copied);
        // A backup made of hard links.
        let linked = create("linked");
        std::fs::hard_link(path("linked"), path("backup")).unwrap();
        std::fs::remove_file(path("linked")).unwrap();
        reclaimer.take(linked);

        let (last, observer) = file(BYTES);
        reclaimer.take(last);
        wait_until_empty(&observer);
        let backup = File::open(path("backup")).unwrap();
        assert_eq!([&sent, &copier, &backup].map(length), [BYTES; 3]);
    }
}
