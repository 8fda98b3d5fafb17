//! The files below `search/`. None is synced: a torn one fails its checksums, and is built again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use chronik_model::{IntoBTree, TopicPartition};
use chronik_runtime::log;
use chronik_search::index::{Damaged, PAGE_BYTES, Page, Pages, Shelf, Slice};
use rustix::io::Errno;

/// In the data directory.
const SEARCH_DIRECTORY: &str = "search";
/// The name of a slice until it is whole.
const UNFINISHED: &str = "unfinished";
/// Bytes of one write.
const WRITE_BYTES: usize = 64 << 10;

/// The file of a slice.
#[derive(Debug)]
pub(super) struct SliceFile(File);

/// A slice while it is written. Unless it is finished, its file goes with it.
#[derive(Debug)]
pub(super) struct NewFile {
    path: PathBuf,
    writer: BufWriter<File>,
}

/// The folder for the index of the log in this directory.
pub(super) fn folder_of(data_dir: &Path, log_directory: &str) -> PathBuf {
    let name = Path::new(log_directory).file_name();
    data_dir
        .join(SEARCH_DIRECTORY)
        .join(name.expect("a log's directory has a name"))
}

/// The slices in a folder. All other files of an index there are removed.
pub(super) fn load(folder: &Path, partition: TopicPartition) -> Shelf {
    let paths = entries(folder);
    let slice = |path: &PathBuf| {
        let file = File::open(path).ok()?;
        let bytes = file.metadata().ok()?.len();
        Slice::load(
            partition,
            path.file_name()?.to_str()?,
            bytes,
            SliceFile(file),
        )
        .ok()
    };
    let shelf = Shelf::of(paths.iter().filter_map(slice).collect());
    let kept = shelf.slices().iter().map(|it| folder.join(it.file_name()));
    let kept: BTreeSet<_> = kept.into_btree();
    paths
        .iter()
        .filter(|it| is_ours(it) && !kept.contains(*it))
        .for_each(|it| remove(it));
    shelf
}

/// Removes the indexes of all other logs.
pub(super) fn keep_only(data_dir: &Path, folders: &BTreeSet<&Path>) {
    for folder in entries(&data_dir.join(SEARCH_DIRECTORY)) {
        let files = entries(&folder);
        if !folders.contains(folder.as_path()) && files.iter().all(|it| is_ours(it)) {
            files.iter().for_each(|it| remove(it));
            // What stays is no folder, or only takes a name.
            drop(fs::remove_dir(folder));
        }
    }
}

/// Whether an indexer has written the file. `search/` may be a link to a directory that others use too.
fn is_ours(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "csx") || path.ends_with(UNFINISHED)
}

/// Removes a file. One that stays only takes space.
pub(super) fn remove(path: &Path) {
    let removed = fs::remove_file(path);
    if let Some(error) = removed
        .err()
        .filter(|it| it.kind() != io::ErrorKind::NotFound)
    {
        log!(WARN, %error, path = %path.display(), "a part of the search index can not be removed");
    }
}

/// Whether an error says nothing about the file: the process has too many open.
pub(super) fn is_passing(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|it| it.path()).collect()
}

impl SliceFile {
    pub(super) fn open(folder: &Path, slice: &Slice) -> io::Result<Self> {
        File::open(folder.join(slice.file_name())).map(Self)
    }
}

impl Pages for SliceFile {
    fn read(&mut self, number: u64, page: &mut Page) -> Result<(), Damaged> {
        let read = self.0.read_exact_at(page, number * PAGE_BYTES as u64);
        read.or(Err(Damaged))
    }
}

impl NewFile {
    pub(super) fn create(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let path = folder.join(UNFINISHED);
        let writer = BufWriter::with_capacity(WRITE_BYTES, File::create(&path)?);
        Ok(Self { path, writer })
    }

    pub(super) fn write(&mut self, page: &Page) -> io::Result<()> {
        self.writer.write_all(page)
    }

    /// Gives the file the name of the slice that it holds.
    pub(super) fn finish(mut self, slice: &Slice) -> io::Result<()> {
        self.writer.flush()?;
        fs::rename(&self.path, self.path.with_file_name(slice.file_name()))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        remove(&self.path);
    }
}
