//! The operations of tiered storage on a directory.
//!
//! A directory that is not there may be a share that is not mounted. So it says nothing about its objects, and takes none. Only the
//! first catalog makes it, which is written with `PutNew` after an empty listing.
//!
//! An object is written in a folder that no listing shows, and then moved. Each write removes what a crash has left there.

use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use chronik_tier::{Listed, ObjectData, ObjectError, ObjectOp};
use tempfile::NamedTempFile;

use super::{Directory, create, present, replace, written_beside};
use crate::{MAX_FILE_BYTES, Store};

/// The folder of the objects that are being written.
const UNFINISHED: &str = ".unfinished/";
/// Nobody waits for a write so long. One that still goes on fails when it has lost its file.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// A listing under way.
struct Listing<'a> {
    after: &'a str,
    limit: usize,
    found: Vec<Listed>,
}

impl Directory {
    pub(super) fn try_once(&self, op: &ObjectOp) -> Result<ObjectData, ObjectError> {
        let name = op.name();
        if name.starts_with('/') || name.split('/').any(|it| it == "..") {
            return Err(ObjectError::Failed(format!("{name:?} names no object")));
        }
        self.carry_out(op).unwrap_or_else(|error| {
            let said = format!("{}: {error}", self.root.display());
            let refusals = [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem];
            Err(match refusals.contains(&error.kind()) {
                true => ObjectError::Denied(said),
                false => ObjectError::Failed(said),
            })
        })
    }

    fn carry_out(&self, op: &ObjectOp) -> io::Result<Result<ObjectData, ObjectError>> {
        Ok(match op {
            ObjectOp::Put { name, bytes } => {
                fs::metadata(&self.root)?;
                replace(self.unfinished(bytes)?, &self.path(name)?)?;
                Ok(ObjectData::Done)
            }
            ObjectOp::PutNew { name, bytes } => {
                match create(self.unfinished(bytes)?, &self.path(name)?)? {
                    true => Ok(ObjectData::Done),
                    false => Err(ObjectError::Exists),
                }
            }
            ObjectOp::Get { name, range } => match present(File::open(self.root.join(name)))? {
                Some(file) => Ok(ObjectData::Bytes(part(&file, range)?)),
                None => fs::metadata(&self.root).map(|_| Err(ObjectError::Absent))?,
            },
            ObjectOp::List {
                prefix,
                after,
                limit,
            } => {
                let (limit, found) = (*limit, Vec::new());
                let mut listing = Listing {
                    after,
                    limit,
                    found,
                };
                listing.enter(&self.root, prefix)?;
                Ok(ObjectData::Listing(listing.found))
            }
            ObjectOp::Delete { name } => {
                fs::metadata(&self.root)?;
                self.remove(name)?;
                self.remove_empty_folders(name);
                Ok(ObjectData::Done)
            }
        })
    }

    /// The clocks of nodes may differ, so the new file tells the time. A failure to tidy up is no failure to write.
    fn unfinished(&self, bytes: &[u8]) -> io::Result<NamedTempFile> {
        let folder = self.path(UNFINISHED)?;
        let file = written_beside(&folder.join("object"), bytes, self.mode)?;
        let now = file.as_file().metadata()?.modified()?;
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let changed = entry.metadata().and_then(|it| it.modified());
            if changed.is_ok_and(|at| now.duration_since(at).is_ok_and(|it| it > ABANDONED_AFTER)) {
                fs::remove_file(entry.path()).unwrap_or_default();
            }
        }
        Ok(file)
    }

    /// A write that loses its folder to this fails, as any write may.
    fn remove_empty_folders(&self, name: &str) {
        for folder in Path::new(name).ancestors().skip(1) {
            if folder.as_os_str().is_empty() || fs::remove_dir(self.root.join(folder)).is_err() {
                return;
            }
        }
    }
}

impl Listing<'_> {
    /// With its slash, the name of a folder has the place of all names in it.
    fn enter(&mut self, root: &Path, folder: &str) -> io::Result<()> {
        let mut entries: Vec<(String, DirEntry)> = Vec::new();
        let all = present(fs::read_dir(root.join(folder)))?;
        for entry in all.into_iter().flatten() {
            let entry = entry?;
            let is_folder = present(entry.file_type())?.is_some_and(|it| it.is_dir());
            let slash = if is_folder { "/" } else { "" };
            let name = format!("{folder}{}{slash}", entry.file_name().to_string_lossy());
            let is_ahead =
                name.as_str() > self.after || (is_folder && self.after.starts_with(&name));
            if is_ahead && name != UNFINISHED {
                entries.push((name, entry));
            }
        }
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        for (name, entry) in entries {
            if self.found.len() >= self.limit {
                break;
            }
            if name.ends_with('/') {
                self.enter(root, &name)?;
            } else if let Some(about) = present(entry.metadata())? {
                let bytes = about.len();
                self.found.push(Listed { name, bytes });
            }
        }
        Ok(())
    }
}

fn part(mut file: &File, range: &Range<u64>) -> io::Result<Bytes> {
    let end = range.end.min(file.metadata()?.len());
    let size = end.saturating_sub(range.start).min(MAX_FILE_BYTES);
    // A buffer of zeros would be written twice.
    let mut bytes = Vec::with_capacity(size.try_into().map_err(io::Error::other)?);
    file.seek(SeekFrom::Start(range.start.min(end)))?;
    file.take(size).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}
