//! Status and advice for a data directory that can not be started from. Only damage is a reason to give data up.

use std::fmt::Display;
use std::path::Path;

use chronik_disk::inodes::Inodes;
use chronik_node::{Obstacle, StartError};
use chronik_storage::disk::DiskError;

use super::Failure;

/// Recovery has failed. `has_peers`: other nodes may have the data.
pub(super) fn of_start(error: &StartError, has_peers: bool) -> Failure {
    let code = match error {
        StartError::CannotJoin => return Failure::new(Failure::CONFIG, error.to_string()),
        StartError::Recovery(_) => "E0120 ",
        StartError::MetadataLog(_) | StartError::Metadata(_) => "",
    };
    let advice = match error.obstacle() {
        Obstacle::Shortage => return shortage(error),
        Obstacle::LaterVersion => return later_version(error),
        Obstacle::Damage if has_peers => {
            ". If the data is damaged and the other nodes run, move this directory away and start with an empty one: the node copies everything"
        }
        Obstacle::Damage | Obstacle::Other => "",
    };
    Failure::new(Failure::DISK, format!("{code}{error}{advice}"))
}

/// A disk operation before or after recovery has failed.
pub(super) fn of_disk(error: &DiskError) -> Failure {
    if Obstacle::of_disk(error) == Obstacle::Shortage {
        return shortage(error);
    }
    super::disk_failure(error)
}

/// A later version has written something that this one must understand.
pub(super) fn later_version(what: &dyn Display) -> Failure {
    let message = format!(
        "E0125 a later version of Chronik wrote this data directory ({what}). Nothing is damaged. Start that version again, or go back with a copy from before the upgrade."
    );
    Failure::new(Failure::LATER_VERSION, message)
}

/// The system has one error for a lack of bytes and of inodes. This says if it is the latter.
pub(super) fn name_inodes(mut failure: Failure, data_dir: &Path) -> Failure {
    let short = Inodes::of(data_dir).filter(|it| it.are_short(0));
    if failure.status == Failure::SHORTAGE && short.is_some() {
        failure.message += " The disk has run out of inodes, as `df -i` shows.";
    }
    failure
}

fn shortage(what: &dyn Display) -> Failure {
    let message = format!(
        "E0124 {what}. Nothing is damaged or lost: keep the data directory as it is. Free space or inodes on its disk, or open files if those have run out, and start again."
    );
    Failure::new(Failure::SHORTAGE, message)
}

#[cfg(test)]
mod tests {
    use chronik_storage::journal::ReplayError;
    use rustix::io::Errno;

    use super::*;
    use chronik_disk::file_io::{disk_error, sync_error};

    #[test]
    fn only_damage_is_a_reason_to_move_a_directory_away() {
        let check = |error: StartError, status, gives_up| {
            let failure = of_start(&error, true);
            let found = (
                failure.status,
                failure.message.contains("move this directory"),
            );
            assert_eq!(found, (status, gives_up), "{failure}");
        };
        let of_os = |errno: Errno| disk_error("f", &errno.into());
        check(ReplayError::Disk(of_os(Errno::NOSPC)).into(), 75, false);
        check(ReplayError::Disk(of_os(Errno::MFILE)).into(), 75, false);
        check(of_os(Errno::DQUOT).into(), 75, false);
        check(of_os(Errno::ACCESS).into(), 74, false);
        check(sync_error("f", &Errno::NOSPC.into()).into(), 74, false);
        check(of_os(Errno::NOENT).into(), 74, true);
        let (path, version) = ("f".to_owned(), 9);
        check(
            ReplayError::UnknownVersion { path, version }.into(),
            65,
            false,
        );
    }
}
