//! Open files of one data directory: least recently used closed first, never one whose content is
//! not synced, and a sync that failed is never forgotten.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_storage::disk::DiskError;
use chronik_storage::store::METADATA_DIRECTORY;
use rustix::io::Errno;

use super::durability::sync_data;
use super::file_io::{self, disk_error, parent, sync_directory, sync_error, with_ancestors};
use super::{reservation, together};

/// Oldest files looked at for one that can be closed without a sync.
const EVICTION_CANDIDATES: usize = 32;

/// What a file is opened for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Reading; the file must be there.
    Read,
    /// Changing; the file must be there.
    Change,
    /// Writing; file and directories are made where absent.
    Create,
}

/// Handles of recently used files, by path relative to the data directory.
///
/// The table only opens and closes; reads, writes and syncs happen on the shared handle, so that no
/// lock around the table is held while the disk is busy (but for the sync of a file that has to make
/// room).
#[derive(Debug)]
pub(crate) struct FileTable {
    root: Arc<Path>,
    capacity: usize,
    open: BTreeMap<Arc<str>, OpenFile>,
    /// The same files, longest unused first.
    by_use: BTreeMap<u64, Arc<str>>,
    last_use: u64,
    /// Files whose sync failed: the kernel reports that once and takes the pages for clean, so only
    /// this keeps a later sync from succeeding over lost bytes.
    lost: BTreeMap<Arc<str>, DiskError>,
    /// Directories whose sync has begun since the last name was made in them, each with the number of its plan until that is
    /// done. One that an earlier process made is not in here either: that process may have died before its sync.
    synced_directories: BTreeMap<Arc<str>, Option<u64>>,
    last_plan: u64,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<File>,
    /// Changed since the last sync began.
    dirty: bool,
    /// Changed since its reserved space was last given back.
    has_grown: bool,
    /// The filesystem allowed no more when it was opened.
    is_read_only: bool,
    used: u64,
}

/// A sync that was begun: [`SyncPlan::run`] does it, [`FileTable::finish_sync`] notes the outcome.
#[derive(Debug)]
pub(crate) struct SyncPlan {
    number: u64,
    root: Arc<Path>,
    path: String,
    file: Arc<File>,
    directories: Vec<String>,
}

impl SyncPlan {
    /// Makes the file's content durable, then its name, then its directories' names.
    ///
    /// # Errors
    /// One of the syncs failed, or the file has lost its name.
    pub(crate) fn run(&self) -> Result<(), DiskError> {
        sync_data(&self.file).map_err(|error| sync_error(&self.path, &error))?;
        file_io::check_name(&self.file, &self.root.join(&self.path))
            .map_err(|error| disk_error(&self.path, &error))?;
        for directory in &self.directories {
            sync_directory(&self.root.join(directory))
                .map_err(|error| sync_error(directory, &error))?;
        }
        Ok(())
    }
}

impl FileTable {
    /// An empty table that keeps up to `capacity` files open.
    pub(crate) const fn new(root: Arc<Path>, capacity: usize) -> Self {
        Self {
            root,
            capacity,
            open: BTreeMap::new(),
            by_use: BTreeMap::new(),
            last_use: 0,
            lost: BTreeMap::new(),
            synced_directories: BTreeMap::new(),
            last_plan: 0,
        }
    }

    /// Absolute path of a file.
    pub(crate) fn full_path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// Whether opening `path` closes no other file.
    pub(crate) fn has_room_for(&self, path: &str) -> bool {
        self.open.len() < self.capacity || self.open.contains_key(path)
    }

    /// A handle of `path`. It is not closed while the caller holds it.
    ///
    /// # Errors
    /// The file is absent, or can not be opened or made.
    pub(crate) fn open(&mut self, path: &str, access: Access) -> Result<Arc<File>, DiskError> {
        let dirty = access != Access::Read;
        if dirty && self.open.get(path).is_some_and(|open| open.is_read_only) {
            self.close(path);
        }
        if let Some(file) = self.touch(path, dirty) {
            return Ok(file);
        }
        let full_path = self.full_path(path);
        let mut options = File::options();
        options.read(true).write(true);
        let existing = self.with_room(|| options.open(&full_path));
        let is_refused = |error: &io::Error| error.kind() == ErrorKind::ReadOnlyFilesystem;
        let is_read_only = !dirty && existing.as_ref().is_err_and(is_refused);
        let file = match existing {
            // A filesystem turns read-only after an error, and its records can still be saved.
            Err(_) if is_read_only => self
                .with_room(|| File::open(&full_path))
                .map_err(|error| disk_error(path, &error))?,
            Err(error) if error.kind() == ErrorKind::NotFound && access == Access::Create => {
                self.create(path)?
            }
            opened => opened.map_err(|error| disk_error(path, &error))?,
        };
        file_io::read_ahead_by_hand(&file);
        let file = Arc::new(file);
        self.make_room();
        self.last_use += 1;
        let key: Arc<str> = path.into();
        self.by_use.insert(self.last_use, Arc::clone(&key));
        self.open.insert(
            key,
            OpenFile {
                file: Arc::clone(&file),
                dirty,
                has_grown: dirty,
                is_read_only,
                used: self.last_use,
            },
        );
        Ok(file)
    }

    /// A handle of `path` if it is open.
    pub(crate) fn opened(&mut self, path: &str) -> Option<Arc<File>> {
        self.touch(path, false)
    }

    /// Whether handles may be kept for long, by replies that wait for their readers. Where so many are that others found
    /// no room, no more are given away.
    pub(crate) fn may_lend(&self) -> bool {
        self.open.len() <= self.capacity
    }

    /// The files that were changed since the last call.
    pub(crate) fn take_grown(&mut self) -> Vec<Arc<File>> {
        let grown = self.open.values_mut();
        let grown =
            grown.filter_map(|open| std::mem::take(&mut open.has_grown).then_some(&open.file));
        grown.cloned().collect()
    }

    fn touch(&mut self, path: &str, dirty: bool) -> Option<Arc<File>> {
        let open = self.open.get_mut(path)?;
        open.dirty |= dirty;
        open.has_grown |= dirty;
        let key = self.by_use.remove(&open.used)?;
        self.last_use += 1;
        open.used = self.last_use;
        self.by_use.insert(self.last_use, key);
        Some(Arc::clone(&open.file))
    }

    /// Makes an empty file, which is not put into the table. An older one is cut to nothing.
    ///
    /// # Errors
    /// The file or one of its directories can not be made.
    pub(crate) fn create(&mut self, path: &str) -> Result<File, DiskError> {
        let full_path = self.full_path(path);
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(true);
        if parent(path) == METADATA_DIRECTORY {
            options.mode(super::secrets::FILE_MODE);
        }
        self.synced_directories.remove(parent(path));
        let created = match self.with_room(|| options.open(&full_path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.names_changed(path);
                let directory = self.full_path(parent(path));
                fs::create_dir_all(directory).and_then(|()| options.open(&full_path))
            }
            created => created,
        };
        created.map_err(|error| disk_error(path, &error))
    }

    /// Begins to make `path` and its name durable.
    ///
    /// # Errors
    /// The file is absent, or an earlier sync of it failed.
    pub(crate) fn plan_sync(&mut self, path: &str) -> Result<SyncPlan, DiskError> {
        if let Some(error) = self.lost.get(path) {
            return Err(error.clone());
        }
        // Also where nothing is known to be dirty: a process that died may have left unsynced pages.
        let file = self.open(path, Access::Read)?;
        if let Some(open) = self.open.get_mut(path) {
            // Besides the table and this sync somebody may have it, to write what the sync may miss.
            open.dirty &= Arc::strong_count(&open.file) > 2;
        }
        Ok(self.plan_sync_of(path, file))
    }

    /// Like [`Self::plan_sync`] for a file that is not in the table.
    pub(crate) fn plan_sync_of(&mut self, path: &str, file: Arc<File>) -> SyncPlan {
        self.last_plan += 1;
        let (number, mut directories) = (self.last_plan, Vec::new());
        for directory in with_ancestors(parent(path)) {
            // A sync that another thread has only begun proves nothing yet.
            let plan = self.synced_directories.entry(directory.into());
            if plan.or_insert(Some(number)).is_some() {
                directories.push(directory.to_owned());
            }
        }
        SyncPlan {
            number,
            root: Arc::clone(&self.root),
            path: path.to_owned(),
            file,
            directories,
        }
    }

    /// Notes how a sync went; a failure is repeated by every later sync until the file is removed.
    ///
    /// # Errors
    /// The error in `result`.
    pub(crate) fn finish_sync(
        &mut self,
        plan: &SyncPlan,
        result: Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        for directory in &plan.directories {
            // A name that was made meanwhile has removed the entry, and asks for another sync.
            match self.synced_directories.get_mut(directory.as_str()) {
                Some(own) if *own == Some(plan.number) && result.is_ok() => *own = None,
                Some(own) if *own == Some(plan.number) => {
                    self.synced_directories.remove(directory.as_str());
                }
                Some(_) | None => {}
            }
        }
        if let Err(error) = &result {
            self.lost.insert(plan.path.as_str().into(), error.clone());
        }
        result
    }

    /// Closes `path` without a sync because it is about to be removed or replaced. Brings its handle back if it was
    /// open.
    pub(crate) fn forget(&mut self, path: &str) -> Option<Arc<File>> {
        self.lost.remove(path);
        self.synced_directories.remove(parent(path));
        self.close(path).map(|open| open.file)
    }

    /// Closes all files below `directory` without a sync because it is about to be removed.
    pub(crate) fn forget_directory(&mut self, directory: &str) {
        let prefix = format!("{directory}/");
        for path in keys_with_prefix(&self.open, &prefix) {
            self.close(&path);
        }
        for path in keys_with_prefix(&self.lost, &prefix) {
            self.lost.remove(&path);
        }
        for path in keys_with_prefix(&self.synced_directories, &prefix) {
            self.synced_directories.remove(&path);
        }
        self.synced_directories.remove(directory);
        self.synced_directories.remove(parent(directory));
    }

    /// Syncs and closes `path` because it is about to get another name.
    ///
    /// # Errors
    /// A sync of it failed, now or earlier.
    pub(crate) fn release(&mut self, path: &str) -> Result<(), DiskError> {
        self.evict(&path.into());
        self.lost
            .get(path)
            .map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Notes that names on the way to `path` changed.
    pub(crate) fn names_changed(&mut self, path: &str) {
        for directory in with_ancestors(parent(path)) {
            self.synced_directories.remove(directory);
        }
    }

    /// Syncs and closes everything.
    ///
    /// # Errors
    /// The first sync that failed, now or earlier.
    pub(crate) fn close_all(&mut self) -> Result<(), DiskError> {
        self.by_use.clear();
        let open = std::mem::take(&mut self.open).into_iter();
        let dirty: Vec<_> = open.filter(|(_, open)| open.dirty).collect();
        let failures = together::for_each(&dirty, |(path, open)| {
            sync_data(&open.file).map_err(|error| sync_error(path, &error))
        });
        for error in failures {
            self.lost.entry(error.path.as_str().into()).or_insert(error);
        }
        self.lost
            .values()
            .next()
            .map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Opens a file; where the process may have no more open, another one is closed for it.
    fn with_room(&mut self, open: impl Fn() -> io::Result<File>) -> io::Result<File> {
        loop {
            let opened = open();
            let errno = opened.as_ref().err().and_then(Errno::from_io_error);
            let is_out_of_files = matches!(errno, Some(Errno::MFILE | Errno::NFILE));
            let victim = is_out_of_files.then(|| self.victim()).flatten();
            let Some(victim) = victim else { return opened };
            self.evict(&victim);
        }
    }

    fn make_room(&mut self) {
        while self.open.len() >= self.capacity {
            // Where all are in use, the table grows past its capacity for a moment.
            let Some(victim) = self.victim() else { return };
            self.evict(&victim);
        }
    }

    fn victim(&self) -> Option<Arc<str>> {
        let mut idle = self
            .by_use
            .values()
            .filter_map(|path| self.open.get(path).map(|open| (path, open)))
            .filter(|(_, open)| Arc::strong_count(&open.file) == 1)
            .take(EVICTION_CANDIDATES);
        let (oldest, open) = idle.next()?;
        let clean = if open.dirty {
            idle.find(|(_, open)| !open.dirty)
        } else {
            None
        };
        Some(Arc::clone(clean.map_or(oldest, |(path, _)| path)))
    }

    /// Closes a file, after a sync where it is dirty: errors of pages written later would reach
    /// nobody.
    fn evict(&mut self, path: &Arc<str>) {
        let Some(open) = self.close(path) else { return };
        if open.has_grown && Arc::strong_count(&open.file) == 1 {
            reservation::release(&open.file);
        }
        if open.dirty
            && let Err(error) = sync_data(&open.file)
        {
            self.lost
                .entry(Arc::clone(path))
                .or_insert_with(|| sync_error(path, &error));
        }
    }

    fn close(&mut self, path: &str) -> Option<OpenFile> {
        let open = self.open.remove(path)?;
        self.by_use.remove(&open.used);
        Some(open)
    }
}

fn keys_with_prefix<V>(map: &BTreeMap<Arc<str>, V>, prefix: &str) -> Vec<Arc<str>> {
    map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
        .map(|(key, _)| Arc::clone(key))
        .take_while(|key| key.starts_with(prefix))
        .collect()
}

#[cfg(test)]
#[path = "file_table_tests.rs"]
mod tests;
