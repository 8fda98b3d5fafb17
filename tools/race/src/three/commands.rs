//! Short commands of the system, and taking back what they did.

use std::path::Path;
use std::process::Command;

use crate::process::words;

/// Runs words with blanks between them, and returns what they print.
pub(super) fn run(line: &str) -> Result<String, String> {
    run_on(line, &[])
}

/// The same with paths as the last arguments, which may have blanks.
pub(super) fn run_on(line: &str, paths: &[&Path]) -> Result<String, String> {
    run_words(&[words(line.split(' ')), words(paths)].concat())
}

/// Dropped, it runs a command.
#[derive(Debug)]
pub(super) struct Undo(Vec<String>);

impl Undo {
    pub(super) fn new(line: String) -> Self {
        Self(words(line.split(' ')))
    }

    pub(super) fn on(line: &str, path: &Path) -> Self {
        Self([words(line.split(' ')), words([path])].concat())
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        if let Err(problem) = run_words(&self.0) {
            eprintln!("{problem}");
        }
    }
}

fn run_words(command: &[String]) -> Result<String, String> {
    let problem = |why: &dyn std::fmt::Display| format!("{}: {why}", command.join(" "));
    let output = Command::new(&command[0]).args(&command[1..]).output();
    let output = output.map_err(|error| problem(&error))?;
    if !output.status.success() {
        return Err(problem(&String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
