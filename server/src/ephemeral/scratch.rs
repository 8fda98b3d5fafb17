//! A temporary directory that is deleted however its owner ends.
//!
//! The owner and its nodes hold the lock of a file in the directory. A second process, the sweeper, waits for that lock and
//! deletes the directory. The kernel gives the lock up also after `kill -9`. If the sweeper is killed too, that of the next
//! ephemeral server finds the lock free.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::geteuid;

/// How the name of each directory begins.
const PREFIX: &str = "chronik-ephemeral-";
/// The file with the lock. A directory without it is never swept.
const MARK: &str = ".ephemeral";

/// The owner's side. Dropping it deletes the directory.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
    mark: File,
    sweeper: Child,
}

impl Scratch {
    /// Makes a directory in `TMPDIR`. Processes that are started from now on keep it alive too.
    ///
    /// # Errors
    /// The directory or the sweeper can not be made, in words for the user.
    pub(crate) fn create() -> io::Result<Self> {
        let named = std::env::var_os("TMPDIR").filter(|it| !it.is_empty());
        let parent = named.map_or_else(|| PathBuf::from("/tmp"), PathBuf::from);
        Self::create_in(&parent).map_err(|error| {
            io::Error::other(format!(
                "E0104 cannot create a temporary data directory in {}: {error}. Choose another place with TMPDIR.",
                parent.display()
            ))
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Letters, digits and dashes that no other directory has.
    pub(crate) fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        // No sweeper may see the mark before it is locked.
        let unlocked = directory.path().join(".new");
        let mark = File::create(&unlocked)?;
        mark.lock()?;
        fs::rename(unlocked, directory.path().join(MARK))?;
        let sweeper = Command::new(std::env::current_exe()?)
            .arg("sweep")
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // It has to outlive a kill of the owner's whole group.
            .process_group(0)
            .spawn()?;
        fcntl_setfd(&mark, FdFlags::empty())?;
        Ok(Self {
            path: directory.keep(),
            mark,
            sweeper,
        })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The sweeper is waited for: the first process of a container may reap no orphans.
        drop(self.mark.unlock().and_then(|()| self.sweeper.wait()));
        drop(fs::remove_dir_all(&self.path));
    }
}

/// The sweeper: deletes what killed servers have left beside `own`, and `own` when its lock is free.
pub(crate) fn sweep(own: &Path) -> ExitCode {
    let Some(mark) = mark_of(own) else {
        return ExitCode::FAILURE;
    };
    let beside = own.parent().and_then(|it| fs::read_dir(it).ok());
    for path in beside.into_iter().flatten().flatten().map(|it| it.path()) {
        if let Some(_locked) = mark_of(&path).filter(|it| it.try_lock().is_ok()) {
            drop(fs::remove_dir_all(path));
        }
    }
    match mark.lock().and_then(|()| fs::remove_dir_all(own)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// `None` unless this is the directory of an ephemeral server of this user.
fn mark_of(path: &Path) -> Option<File> {
    path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
    let about = fs::symlink_metadata(path).ok()?;
    let is_own = about.is_dir() && about.uid() == geteuid().as_raw();
    // On NFS only a file that is open for writing can be locked.
    is_own.then(|| File::options().write(true).open(path.join(MARK)).ok())?
}
