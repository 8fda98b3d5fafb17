//! Another engine's Parquet file is first read in a process of its own.
//!
//! Such a file has no checksum, and the library panics at some damage. That would end the node.

use std::process::{Command, ExitCode, Stdio};

use chronik_objects::Spooled;
use chronik_table::{TableError, TableResult};

use crate::parquet::FileReader;

/// This program, even after an upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";

/// Has the footer of a file read, and the columns with these ids, by [`try_parquet`].
pub(crate) fn check(location: &str, file: &Spooled, columns: &[i32]) -> TableResult<()> {
    let failed =
        |why| TableError::Storage(format!("cannot start a process to read {location}: {why}"));
    let status = Command::new(PROGRAM)
        .args(["try-parquet", "--"])
        .args(columns.iter().map(i32::to_string))
        .stdin(file.to_stdin().map_err(failed)?)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .map_err(failed)?;
    match status.success() {
        true => Ok(()),
        false => Err(TableError::unusable(
            location,
            "it is damaged, and crashes its reader",
        )),
    }
}

/// The command `try-parquet`, which has the file as its input. Errors are left to the writer, which meets them too.
pub fn try_parquet(columns: &[i32]) -> ExitCode {
    let Ok(bytes) = Spooled::of_stdin().and_then(Spooled::into_bytes) else {
        return ExitCode::FAILURE;
    };
    if let Ok(reader) = FileReader::new(bytes) {
        for group in 0..reader.groups() {
            for id in columns {
                drop(reader.numbers(group, *id));
                drop(reader.each_bytes(group, *id, &mut |_| {}));
            }
        }
    }
    ExitCode::SUCCESS
}
