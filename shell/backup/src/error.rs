//! What goes wrong, each in one line that says what to do next.

use std::io;

use chronik_client::ClientError;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    /// The cluster can not be reached, or has refused.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The directory or the bucket can not be reached, or has refused.
    #[error("cannot {what}: {why}")]
    Storage { what: String, why: String },
    /// A stored file is not what was written.
    #[error("{file} {why}")]
    Damaged { file: String, why: String },
    /// The arguments do not fit the backup or the cluster. Nothing was changed.
    #[error("{0}")]
    Usage(String),
    /// A restore has ended half-way.
    #[error(
        "{cause}. The restore is not finished, and its topics stay closed: run it again with --snapshot {snapshot} to continue, or delete them"
    )]
    Unfinished { cause: Box<Self>, snapshot: u64 },
    /// Anything else that ends a run.
    #[error("{0}")]
    Failed(String),
    /// The command has worked, and has found the backup faulty.
    #[error("{0}")]
    Faulty(String),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl BackupError {
    pub(crate) const fn exit_status(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Faulty(_) => 3,
            Self::Cluster(_)
            | Self::Storage { .. }
            | Self::Damaged { .. }
            | Self::Unfinished { .. }
            | Self::Failed(_)
            | Self::Output(_) => 1,
        }
    }
}
