//! The input of `produce`, read ahead by a thread. So it is known whether a line is there, or would have to be waited for.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::Instant;

use bytes::{Buf, Bytes};

use crate::text;

const CHUNK_BYTES: usize = 16 << 10;
/// So many chunks are read while a write is under way.
const CHUNKS_AHEAD: usize = 512;

/// Bytes as they arrive.
#[derive(Debug)]
pub(super) struct Input {
    arriving: Receiver<io::Result<Bytes>>,
    /// No chunk is empty.
    arrived: VecDeque<io::Result<Bytes>>,
}

impl Input {
    /// Begins to read. What `is_text` is turned into UTF-8. Other lines are bytes, and are written as they come.
    pub(super) fn of(source: impl Read + Send + 'static, is_text: bool) -> io::Result<Self> {
        let (sender, arriving) = mpsc::sync_channel(CHUNKS_AHEAD);
        let read = move || {
            let passed = match is_text {
                true => text::unmarked(source).and_then(|it| pass_on(it, &sender)),
                false => pass_on(source, &sender),
            };
            // Nobody may be listening any more.
            drop(passed.map_err(|error| sender.send(Err(error))));
        };
        thread::Builder::new()
            .name("input".to_owned())
            .spawn(read)?;
        let arrived = VecDeque::new();
        Ok(Self { arriving, arrived })
    }

    /// Whether a whole line is there by this time, or the end of the input. A very long line counts as not there.
    pub(super) fn has_line(&mut self, deadline: Instant) -> bool {
        let ends_line = |it: &io::Result<Bytes>| it.as_ref().map_or(true, |it| it.contains(&b'\n'));
        let mut has_line = self.arrived.iter().any(ends_line);
        while !has_line && self.arrived.len() < CHUNKS_AHEAD {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.arriving.recv_timeout(left) {
                Ok(chunk) => {
                    has_line = ends_line(&chunk);
                    self.arrived.push_back(chunk);
                }
                Err(error) => return error == RecvTimeoutError::Disconnected,
            }
        }
        has_line
    }
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.arrived.is_empty() {
            self.arrived.extend(self.arriving.recv().ok());
        }
        self.arrived.pop_front_if(|it| it.is_err()).transpose()?;
        let first = self.arrived.front().and_then(|it| it.as_deref().ok());
        Ok(first.unwrap_or_default())
    }

    fn consume(&mut self, count: usize) {
        if let Some(Ok(chunk)) = self.arrived.front_mut() {
            chunk.advance(count);
            if chunk.is_empty() {
                self.arrived.pop_front();
            }
        }
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

/// Until the source ends, or nobody takes its bytes.
fn pass_on(mut source: impl Read, sender: &SyncSender<io::Result<Bytes>>) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let chunk = match source.read(&mut buffer) {
            Ok(count) => Bytes::copy_from_slice(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        if chunk.is_empty() || sender.send(Ok(chunk)).is_err() {
            return Ok(());
        }
    }
}
