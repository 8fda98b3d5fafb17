//! What a person is asked: whether to go on, and a password.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::path::Path;

use chronik_client::{ClientError, ClientResult};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::args::OutputFormat;
use crate::output::{Output, write_line};

/// Longer than any answer.
const MAX_ANSWER_BYTES: u64 = 256;
const MAX_PASSWORD_BYTES: u64 = 4096;

/// Whether a person has typed this command. A script that runs on a terminal hands that terminal on to its commands, so the
/// terminal alone does not tell. But only an interactive shell gives each command a process group of its own, and stays the
/// leader of the session. Under `ssh -t` or `docker exec -t` the command leads the session itself.
fn is_typed() -> bool {
    // In a PID namespace, a group or session that began outside of it has the id 0. rustix panics on that.
    #[expect(unsafe_code, reason = "system calls without a sound wrapper")]
    // SAFETY: the calls take no memory.
    let (process, group, session) = unsafe { (libc::getpid(), libc::getpgrp(), libc::getsid(0)) };
    !chronik_client::system::is_simulated()
        && io::stdin().is_terminal()
        && io::stdout().is_terminal()
        && group == process
        && session != process
}

/// The way to ask a person before a change.
#[expect(missing_debug_implementations, reason = "it holds a writer")]
pub struct Prompt<'a>(&'a mut dyn Write);

impl<'a> Prompt<'a> {
    /// `None` for a script, which is never asked.
    pub fn new(format: OutputFormat, out: &'a mut dyn Write) -> Option<Self> {
        (format == OutputFormat::Table && is_typed()).then_some(Self(out))
    }

    /// Shows the warning and waits for a yes.
    ///
    /// # Errors
    /// [`ClientError::No`] for any other answer.
    pub(crate) fn ask(self, lines: &[String], warning: &str) -> ClientResult<()> {
        lines.iter().try_for_each(|it| write_line(self.0, it))?;
        write!(self.0, "{warning} Go on? [y/N] ")?;
        self.0.flush()?;
        let mut answer = String::new();
        let mut input = io::stdin().lock().take(MAX_ANSWER_BYTES);
        input.read_line(&mut answer).map_err(ClientError::Input)?;
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(ClientError::No("nothing was changed".to_owned())),
        }
    }
}

/// The options of a change that can not be undone.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Confirmation {
    /// Change nothing: show what would be done.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask first. Scripts are never asked.
    #[arg(long, short)]
    yes: bool,
}

impl Confirmation {
    /// Shows the plan, and carries it out unless this is a dry run or a person declines after the `warning`.
    ///
    /// # Errors
    /// [`ClientError::No`] if the person declines, and those of the terminal and of `act`.
    pub fn run(
        self,
        prompt: Option<Prompt<'_>>,
        mut plan: Output,
        warning: &str,
        act: impl FnOnce() -> ClientResult<()>,
    ) -> ClientResult<Output> {
        if self.dry_run {
            return Ok(plan.ended(true));
        }
        if let Some(prompt) = prompt.filter(|_| !self.yes) {
            prompt.ask(&plan.take_lines(), &format!("\n{warning}"))?;
        }
        act().map(|()| plan.ended(false))
    }
}

/// The first line of the file, or else of standard input. A terminal is asked twice, and shows nothing of it.
///
/// # Errors
/// [`ClientError::Usage`] if it can not be read, or the two differ.
pub(crate) fn password(file: Option<&Path>) -> ClientResult<String> {
    let (source, read) = match file {
        Some(path) => (
            format!("--password-file {}", path.display()),
            File::open(path).and_then(password_in),
        ),
        None if io::stdin().is_terminal() => ("no password was set".to_owned(), typed_password()),
        None => ("standard input".to_owned(), password_in(io::stdin())),
    };
    match read {
        Ok(password) if password.is_empty() => Err(ClientError::Usage(format!(
            "{source}: the first line is empty. Type the password, pipe it in, or name a --password-file"
        ))),
        read => read.map_err(|error| ClientError::Usage(format!("{source}: {error}"))),
    }
}

/// The first line, without its end and without a byte order mark.
///
/// # Errors
/// It can not be read, is no UTF-8, or has 4,096 bytes or more.
pub fn password_in(from: impl Read) -> io::Result<String> {
    let mut line = String::new();
    if BufReader::new(from.take(MAX_PASSWORD_BYTES)).read_line(&mut line)? as u64
        == MAX_PASSWORD_BYTES
    {
        return Err(io::Error::other(
            "the first line is too long for a password",
        ));
    }
    Ok(line
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

fn typed_password() -> io::Result<String> {
    let shown = tcgetattr(io::stdin())?;
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    // After Ctrl-C it is the shell that turns the echo on again.
    tcsetattr(io::stdin(), OptionalActions::Flush, &hidden)?;
    let ask =
        |prompt: &str| write!(io::stderr(), "{prompt}: ").and_then(|()| password_in(io::stdin()));
    let both = ask("Password").and_then(|first| Ok((first, ask("Once more")?)));
    tcsetattr(io::stdin(), OptionalActions::Now, &shown)?;
    match both? {
        (first, second) if first == second => Ok(first),
        _ => Err(io::Error::other("the two that you typed differ")),
    }
}
