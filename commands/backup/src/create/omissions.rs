//! What a snapshot would lack. Each omission ends the run, unless a flag allows it.

use std::fmt::Display;

use chronik_cli::CommandError;
use chronik_client::ClientError;
use chronik_model::ErrorCode;

use crate::args::CreateArgs;

const DENIALS: [ErrorCode; 4] = [
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

/// The omissions that the flags of a run have allowed.
#[derive(Debug)]
pub(super) struct Omissions<'a> {
    args: &'a CreateArgs,
    /// One for each, as the snapshot stores them.
    pub(super) lines: Vec<String>,
}

impl<'a> Omissions<'a> {
    pub(super) const fn new(args: &'a CreateArgs) -> Self {
        Self {
            args,
            lines: Vec::new(),
        }
    }

    /// The cluster can not give something.
    pub(super) fn missing(&mut self, line: String) -> Result<(), CommandError> {
        if !self.args.allow_missing {
            return Err(without_snapshot(&line));
        }
        self.lines.push(line);
        Ok(())
    }

    /// The user lacks a permission.
    pub(super) fn denied(&mut self, line: String) -> Result<(), CommandError> {
        if !self.args.allow_denied && !self.args.allow_missing {
            return Err(CommandError::Failed(format!(
                "{line}. No snapshot was written: run it as the administrator, or pass --allow-denied for one of the rest"
            )));
        }
        self.lines.push(line);
        Ok(())
    }

    /// Either of the two, as `error` says.
    pub(super) fn failed(&mut self, what: &str, error: &ClientError) -> Result<(), CommandError> {
        let line = format!("{what}: {error}");
        match is_denial(error) {
            true => self.denied(line),
            false => self.missing(line),
        }
    }
}

pub(super) fn is_denial(error: &ClientError) -> bool {
    error.code().is_some_and(|it| DENIALS.contains(&it))
}

/// The error of a run that can not read all of the cluster.
pub(super) fn without_snapshot(why: &dyn Display) -> CommandError {
    CommandError::Failed(format!(
        "{why}. No snapshot was written; --allow-missing writes one of the rest"
    ))
}
