//! The kinds of failures of a start.

use chronik_controller::{DecodeError, OpenError, SnapshotError};
use chronik_storage::disk::{DiskError, DiskErrorKind};
use chronik_storage::journal::ReplayError;
use chronik_storage::journal::operation::OperationError;

use crate::start::StartError;

/// What stands in the way of a start, as far as that decides what the operator does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// There is no space, or no file can be opened. The data is intact.
    Shortage,
    /// A later version wrote the data. It is intact.
    LaterVersion,
    /// Files are damaged or missing.
    Damage,
    /// Nothing is known to be wrong with the data.
    Other,
}

impl Obstacle {
    /// What a failed disk operation stands for.
    #[must_use]
    pub const fn of_disk(error: &DiskError) -> Self {
        match error.kind {
            DiskErrorKind::Full => Self::Shortage,
            DiskErrorKind::NotFound | DiskErrorKind::Corrupt => Self::Damage,
            DiskErrorKind::Failed => Self::Other,
        }
    }

    /// What bytes stand for that have a good checksum, and are not understood.
    pub(crate) const fn of_decoding(error: &DecodeError) -> Self {
        match error {
            DecodeError::UnknownFormat(_)
            | DecodeError::UnknownRequestFormat(_)
            | DecodeError::UnknownKind(_)
            | DecodeError::UnknownLevel(_)
            | DecodeError::UnknownVersion { .. } => Self::LaterVersion,
            DecodeError::Truncated
            | DecodeError::TrailingBytes(_)
            | DecodeError::NotUtf8
            | DecodeError::Invalid(_) => Self::Damage,
        }
    }
}

impl StartError {
    /// What kind of failure this is.
    #[must_use]
    pub const fn obstacle(&self) -> Obstacle {
        match self {
            Self::Recovery(ReplayError::Disk(error)) | Self::MetadataLog(error) => {
                Obstacle::of_disk(error)
            }
            Self::Recovery(
                ReplayError::UnknownVersion { .. }
                | ReplayError::Unreadable {
                    error: OperationError::UnknownKind(_),
                    ..
                },
            ) => Obstacle::LaterVersion,
            Self::Metadata(
                OpenError::Entry { error, .. } | OpenError::Snapshot(SnapshotError::Decode(error)),
            ) => Obstacle::of_decoding(error),
            Self::Metadata(OpenError::NotAlone) | Self::CannotJoin => Obstacle::Other,
            Self::Recovery(_) | Self::Metadata(_) => Obstacle::Damage,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_of_a_later_version_is_no_damage() {
        let check =
            |error: OpenError, expected| assert_eq!(StartError::from(error).obstacle(), expected);
        let entry = |error| OpenError::Entry { index: 1, error };
        check(entry(DecodeError::UnknownKind(99)), Obstacle::LaterVersion);
        check(entry(DecodeError::Truncated), Obstacle::Damage);
        check(
            SnapshotError::Decode(DecodeError::UnknownKind(99)).into(),
            Obstacle::LaterVersion,
        );
        check(SnapshotError::Checksum.into(), Obstacle::Damage);
    }
}
