//! The question before a change that deletes records.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use chronik_client::CliError;
use rustix::process::{getpgrp, getpid, getsid};

/// Longer than any answer.
const MAX_ANSWER_BYTES: u64 = 256;

/// Whether a person has typed this command. A script that runs on a terminal hands that terminal on to its commands, so the
/// terminal alone does not tell. But only an interactive shell gives each command a process group of its own, and stays the
/// leader of the session. Under `ssh -t` or `docker exec -t` the command leads the session itself.
pub(super) fn is_typed() -> bool {
    let is_job = getpgrp() == getpid() && getsid(None).is_ok_and(|session| session != getpid());
    io::stdin().is_terminal() && io::stdout().is_terminal() && is_job
}

/// Shows the lines and waits for a yes.
///
/// # Errors
/// [`CliError::No`] for any other answer.
pub(super) fn ask(lines: &[String], out: &mut dyn Write) -> Result<(), CliError> {
    writeln!(out, "{}", lines.join("\n"))?;
    write!(out, "Deleted records do not come back. Go on? [y/N] ")?;
    out.flush()?;
    let mut answer = String::new();
    let mut input = io::stdin().lock().take(MAX_ANSWER_BYTES);
    input.read_line(&mut answer).map_err(CliError::Input)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::No("nothing was changed".to_owned())),
    }
}
