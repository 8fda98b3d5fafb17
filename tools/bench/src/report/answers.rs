//! A line per answer.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use crate::failure::Failure;
use crate::run::{Second, Watch};
use crate::units::count;

/// Writes the answers of the measurement to a file, second by second.
#[derive(Debug)]
pub(crate) struct AnswerLog {
    path: PathBuf,
    out: BufWriter<File>,
}

impl AnswerLog {
    /// Makes the file.
    ///
    /// # Errors
    /// [`Failure::File`].
    pub(crate) fn create(path: &Path) -> Result<Self, Failure> {
        let of_file = Failure::of_file(path);
        let mut out = BufWriter::new(File::create(path).map_err(&of_file)?);
        writeln!(out, "sent_s,latency_ms,records").map_err(&of_file)?;
        Ok(Self {
            path: path.to_owned(),
            out,
        })
    }

    fn write(&mut self, second: &Second<'_>) -> io::Result<()> {
        for answer in &second.tally.answers {
            let (sent_s, latency_ms) =
                (count(answer.sent_ns) / 1e9, count(answer.latency_ns) / 1e6);
            writeln!(self.out, "{sent_s:.6},{latency_ms:.3},{}", answer.records)?;
        }
        self.out.flush()
    }
}

impl Watch for AnswerLog {
    fn second(&mut self, second: &Second<'_>) -> Result<(), Failure> {
        let written = self.write(second);
        written.map_err(Failure::of_file(&self.path))
    }
}
