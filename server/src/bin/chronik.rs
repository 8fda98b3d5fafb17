//! `chronik`: becomes the `chronik-server` in its directory. Packages have a link instead, which Cargo cannot install.
//!
//! It uses none of our crates, so that the server is linked only once.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// What a shell ends with when it finds no program.
const NOT_FOUND: u8 = 127;

fn main() -> ExitCode {
    let error = become_server();
    let advice = "Keep chronik and chronik-server in one directory.";
    // The status tells it too.
    let _written = writeln!(
        io::stderr(),
        "error: cannot start chronik-server: {error}. {advice}"
    );
    ExitCode::from(NOT_FOUND)
}

/// Returns only if it fails.
fn become_server() -> io::Error {
    let own = match std::env::current_exe() {
        Ok(own) => own,
        Err(error) => return error,
    };
    let server = own.with_file_name("chronik-server");
    if server == own {
        return io::Error::other("this file is a copy of chronik");
    }
    let mut words = std::env::args_os();
    let called = words.next().unwrap_or_default();
    Command::new(server).arg0(called).args(words).exec()
}
