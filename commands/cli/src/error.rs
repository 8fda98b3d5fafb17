//! What goes wrong, each in one line that says what to do next.

use std::io;
use std::process::ExitCode;

use chronik_client::ClientError;

use crate::args::OutputFormat;
use crate::output::{Output, tell};

/// What `mirror`, `remote` and `backup` return.
pub type CommandResult = Result<Output<CommandError>, CommandError>;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The cluster can not be reached, or has refused.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The directory or the bucket can not be reached, or has refused.
    #[error("cannot {what}: {why}")]
    Storage {
        /// Follows the word "cannot".
        what: String,
        /// The reason.
        why: String,
    },
    /// A stored file is not what was written.
    #[error("{file} {why}")]
    Damaged {
        /// Its key in the store.
        file: String,
        /// The rest of the sentence.
        why: String,
    },
    /// The arguments do not fit the backup or the cluster. Nothing was changed.
    #[error("{0}")]
    Usage(String),
    /// A restore has ended half-way.
    #[error(
        "{cause}. The restore is not finished, and its topics stay closed: run it again with --snapshot {snapshot} to continue, or delete them"
    )]
    Unfinished {
        /// What has ended it.
        cause: Box<Self>,
        /// The number of the snapshot.
        snapshot: u64,
    },
    /// Anything else that ends a run.
    #[error("{0}")]
    Failed(String),
    /// The command has worked, and has found a fault.
    #[error("{0}")]
    Faulty(String),
    /// Standard output has failed.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl CommandError {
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

/// Prints a result, or one line about a failure to standard error. Returns the status with which the process ends.
pub fn finish(result: CommandResult, format: OutputFormat) -> ExitCode {
    match result.and_then(|it| it.print(format)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tell(&error);
            ExitCode::from(error.exit_status())
        }
    }
}
