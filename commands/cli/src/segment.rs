//! Reads a file of record batches, one batch at a time.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use chronik_model::batch::{BatchError, BatchHeader, BatchView, HEADER_BYTES};

/// A segment of Chronik or Kafka, or a snapshot of Kafka's metadata.
pub(crate) struct SegmentReader {
    input: BufReader<File>,
    /// Of `batch` in the file, in bytes.
    position: u64,
    batch: Vec<u8>,
}

/// Why the rest of a file can not be read. Positions are in bytes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SegmentError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the file ends inside the batch at position {0}. If a broker is writing it, try again")]
    CutOff(u64),
    #[error("no record batch begins at position {0}: {1}")]
    NoBatch(u64, BatchError),
}

impl SegmentReader {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            input: BufReader::new(File::open(path)?),
            position: 0,
            batch: Vec::new(),
        })
    }

    /// The next batch and its position in bytes. Its checksum is not verified.
    pub(crate) fn next_batch(&mut self) -> Result<Option<(u64, BatchView<'_>)>, SegmentError> {
        self.position += self.batch.len() as u64;
        self.batch.clear();
        let position = self.position;
        let no_batch = |why| SegmentError::NoBatch(position, why);
        let has_header = self.fill(HEADER_BYTES)?;
        if self.batch.iter().all(|it| *it == 0) && (!has_header || self.has_only_zeros_left()?) {
            return Ok(None);
        }
        if !has_header
            || !self.fill(
                BatchHeader::parse(&self.batch)
                    .map_err(no_batch)?
                    .size_bytes(),
            )?
        {
            return Err(SegmentError::CutOff(position));
        }
        Ok(Some((
            position,
            BatchView::parse(&self.batch).map_err(no_batch)?,
        )))
    }

    /// Whether the file has so many bytes of this batch. The buffer grows only with what is read, since a size may be damaged.
    fn fill(&mut self, size_bytes: usize) -> io::Result<bool> {
        let missing = size_bytes - self.batch.len();
        Ok(self
            .input
            .by_ref()
            .take(missing as u64)
            .read_to_end(&mut self.batch)?
            == missing)
    }

    /// A preallocated segment ends in zeros.
    fn has_only_zeros_left(&mut self) -> io::Result<bool> {
        loop {
            let piece = self.input.fill_buf()?;
            let size = piece.len();
            if size == 0 || piece.iter().any(|it| *it != 0) {
                return Ok(size == 0);
            }
            self.input.consume(size);
        }
    }
}
