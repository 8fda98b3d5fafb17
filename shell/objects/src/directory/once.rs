//! The operations of tiered storage on a directory.
//!
//! A directory that is not there may be a share that is not mounted. So it says nothing about its objects, and takes none. Only the
//! first catalog makes it, which is written with `PutNew` after an empty listing.

use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use chronik_tier::{Listed, ObjectData, ObjectError, ObjectOp};

use super::{Directory, present};
use crate::{MAX_FILE_BYTES, Store};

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
            let said = format!("{}: {error}", self.0.display());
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
                fs::metadata(&self.0)?;
                self.put(name, bytes)?;
                Ok(ObjectData::Done)
            }
            ObjectOp::PutNew { name, bytes } => match self.put_new(name, bytes)? {
                true => Ok(ObjectData::Done),
                false => Err(ObjectError::Exists),
            },
            ObjectOp::Get { name, range } => match present(File::open(self.0.join(name)))? {
                Some(file) => Ok(ObjectData::Bytes(part(&file, range)?)),
                None => fs::metadata(&self.0).map(|_| Err(ObjectError::Absent))?,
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
                listing.enter(&self.0, prefix)?;
                Ok(ObjectData::Listing(listing.found))
            }
            ObjectOp::Delete { name } => {
                fs::metadata(&self.0)?;
                self.remove(name)?;
                self.remove_empty_folders(name);
                Ok(ObjectData::Done)
            }
        })
    }

    /// A write that loses its folder to this fails, as any write may.
    fn remove_empty_folders(&self, name: &str) {
        for folder in Path::new(name).ancestors().skip(1) {
            if folder.as_os_str().is_empty() || fs::remove_dir(self.0.join(folder)).is_err() {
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
            if name.as_str() > self.after || (is_folder && self.after.starts_with(&name)) {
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

fn part(file: &File, range: &Range<u64>) -> io::Result<Bytes> {
    let end = range.end.min(file.metadata()?.len());
    let size = end.saturating_sub(range.start).min(MAX_FILE_BYTES);
    let mut bytes = vec![0; size.try_into().map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}
