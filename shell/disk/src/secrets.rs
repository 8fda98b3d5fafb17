//! The metadata has the keys of users and tokens, so only the owner may read its files. The journal has copies of its records.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use chronik_storage::journal::ring::RING_DIRECTORY;
use chronik_storage::store::METADATA_DIRECTORY;

/// The mode that these files are made with.
pub(super) const FILE_MODE: u32 = 0o600;
/// The rights of the group and of everybody.
const OF_OTHERS: u32 = 0o077;

/// Takes the rights of others from files that an earlier version made, or that were copied here.
///
/// # Errors
/// A file belongs to somebody else, or the filesystem has no modes.
pub fn close_to_others(data_dir: &Path) -> io::Result<()> {
    for directory in [METADATA_DIRECTORY, RING_DIRECTORY] {
        let entries = match fs::read_dir(data_dir.join(directory)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            let mode = fs::metadata(&path)?.permissions().mode();
            if mode & OF_OTHERS != 0 {
                fs::set_permissions(&path, Permissions::from_mode(mode & !OF_OTHERS))?;
            }
        }
    }
    Ok(())
}
