//! Replies of one connection that have not left yet.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;

use bytes::{Buf, BytesMut};
use chronik_disk::pacing::read_ahead;
use chronik_node::ReplyPiece;
use chronik_ports::tls::Channel;
use chronik_storage::request::FileRange;
use rustix::net::{SendAncillaryBuffer, SendFlags};

/// Pieces up to this size are copied together.
pub(super) const SMALL_PIECE_BYTES: usize = 4096;
/// Memory that is kept for small replies while there are none.
const MAX_IDLE_SMALL_BYTES: usize = 16 << 10;
/// Pieces of one write.
const PIECES_PER_WRITE: usize = 64;

thread_local! {
    /// Pieces that are encrypted together, so that records are full.
    static GATHERED: RefCell<Vec<u8>> = RefCell::new(vec![0; Channel::WRITE_BYTES]);
}

/// The bytes that one connection has yet to send, in order.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pieces: VecDeque<ReplyPiece>,
    /// Small replies, behind all pieces.
    small: BytesMut,
    bytes: usize,
}

impl Output {
    /// Bytes that have not left.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of those that are in memory.
    pub(super) fn bytes_in_memory(&self) -> usize {
        let in_file = |piece: &ReplyPiece| match piece {
            ReplyPiece::Memory(_) => 0,
            ReplyPiece::File(range) => range.length,
        };
        self.bytes - self.pieces.iter().map(in_file).sum::<usize>()
    }

    /// Memory of small replies; `None` if there are none.
    pub(super) fn small_bytes(&self) -> Option<usize> {
        (!self.small.is_empty()).then(|| self.small.capacity())
    }

    /// Lets go of memory for small replies, of which there are none.
    pub(super) fn shrink(&mut self) {
        if self.small.capacity() > MAX_IDLE_SMALL_BYTES {
            self.small = BytesMut::new();
        }
    }

    pub(crate) fn push(&mut self, piece: ReplyPiece) {
        self.bytes += piece.len();
        match &piece {
            ReplyPiece::Memory(bytes) if bytes.len() <= SMALL_PIECE_BYTES => {
                self.small.extend_from_slice(bytes);
            }
            ReplyPiece::Memory(_) | ReplyPiece::File(_) => {
                if !self.small.is_empty() {
                    let small = self.small.split().freeze();
                    self.pieces.push_back(ReplyPiece::Memory(small));
                }
                self.pieces.push_back(piece);
            }
        }
    }

    /// Writes once, and says how many bytes the socket took; none of them when it, or a file that
    /// they were to come from, has ended.
    pub(crate) fn write(&mut self, socket: impl AsFd) -> io::Result<usize> {
        let written = match self.pieces.front() {
            None => rustix::net::send(socket, &self.small, SendFlags::NOSIGNAL)?,
            Some(ReplyPiece::Memory(_)) => self.write_memory(socket)?,
            Some(ReplyPiece::File(range)) => send_range(socket, range)?,
        };
        self.consume(written);
        Ok(written)
    }

    /// Like [`Output::write`], through TLS. Bytes count as written once the socket has all their records.
    pub(crate) fn write_encrypted(
        &mut self,
        socket: impl AsFd,
        channel: &mut Channel,
    ) -> io::Result<usize> {
        let written = match (channel.resume(&socket)?, self.pieces.front()) {
            (Some(written), _) => written,
            (None, None) => channel.send(socket, &self.small, self.bytes > Channel::WRITE_BYTES)?,
            (None, Some(ReplyPiece::Memory(bytes))) if bytes.len() >= Channel::WRITE_BYTES => {
                channel.send(socket, bytes, self.bytes > Channel::WRITE_BYTES)?
            }
            (None, Some(_)) => GATHERED.with_borrow_mut(|gathered| {
                let length = self.gather(gathered)?;
                channel.send(socket, &gathered[..length], self.bytes > length)
            })?,
        };
        self.consume(written);
        Ok(written)
    }

    /// Copies the first bytes, and says how many. A range of a file is in the page cache, as it is for `sendfile`.
    fn gather(&self, into: &mut [u8]) -> io::Result<usize> {
        let copy = |from: &[u8], room: &mut [u8]| {
            let count = from.len().min(room.len());
            room[..count].copy_from_slice(&from[..count]);
            count
        };
        let mut filled = 0;
        for piece in &self.pieces {
            filled += match piece {
                ReplyPiece::Memory(bytes) => copy(bytes, &mut into[filled..]),
                ReplyPiece::File(range) => read_range(range, &mut into[filled..])?,
            };
            if filled == into.len() {
                return Ok(filled);
            }
        }
        Ok(filled + copy(&self.small, &mut into[filled..]))
    }

    fn write_memory(&self, socket: impl AsFd) -> io::Result<usize> {
        let pieces = self.pieces.iter().map_while(slice_of);
        let mut slices: Vec<IoSlice<'_>> = pieces.take(PIECES_PER_WRITE).collect();
        let mut flags = SendFlags::NOSIGNAL;
        match self.pieces.get(slices.len()) {
            // What comes before the bytes of a file leaves together with them.
            Some(ReplyPiece::File(_)) => flags |= SendFlags::MORE,
            Some(ReplyPiece::Memory(_)) => {}
            None if self.small.is_empty() => {}
            None => slices.push(IoSlice::new(&self.small)),
        }
        let mut no_control = SendAncillaryBuffer::default();
        let sent = rustix::net::sendmsg(socket, &slices, &mut no_control, flags)?;
        Ok(sent)
    }

    fn consume(&mut self, mut written: usize) {
        self.bytes -= written;
        while let Some(piece) = self.pieces.front_mut() {
            if written < piece.len() {
                match piece {
                    ReplyPiece::Memory(bytes) => bytes.advance(written),
                    ReplyPiece::File(range) => {
                        range.position += written as u64;
                        range.length -= written;
                    }
                }
                return;
            }
            written -= piece.len();
            self.pieces.pop_front();
        }
        if written == self.small.len() {
            // So the next reply finds the whole buffer.
            self.small.clear();
        } else {
            self.small.advance(written);
        }
    }
}

fn slice_of(piece: &ReplyPiece) -> Option<IoSlice<'_>> {
    match piece {
        ReplyPiece::Memory(bytes) => Some(IoSlice::new(bytes)),
        ReplyPiece::File(_) => None,
    }
}

/// Has the kernel hand a part of a file to the socket.
fn send_range(socket: impl AsFd, range: &FileRange) -> io::Result<usize> {
    let file = range.file.downcast_ref::<File>();
    let file = file.ok_or(io::ErrorKind::InvalidInput)?;
    let mut position = range.position;
    let sent = rustix::fs::sendfile(socket, file, Some(&mut position), range.length)?;
    if sent == range.length {
        // While the client takes it. No lock is held here, and the disk is not waited for.
        read_ahead(file, position);
    }
    Ok(sent)
}

/// Reads as much of a part of a file as there is room for.
fn read_range(range: &FileRange, room: &mut [u8]) -> io::Result<usize> {
    let file = range.file.downcast_ref::<File>();
    let file = file.ok_or(io::ErrorKind::InvalidInput)?;
    let count = range.length.min(room.len());
    file.read_exact_at(&mut room[..count], range.position)?;
    if count == range.length {
        read_ahead(file, range.position + count as u64);
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};
    use std::sync::Arc;
    use std::thread;

    use bytes::Bytes;

    use super::*;
    use chronik_disk::file_io::write_all_at;

    fn memory(bytes: &[u8]) -> ReplyPiece {
        ReplyPiece::Memory(Bytes::copy_from_slice(bytes))
    }

    fn range(content: &[u8], position: u64, length: usize) -> ReplyPiece {
        let file = tempfile::tempfile().unwrap();
        write_all_at(&file, 0, &[content]).unwrap();
        ReplyPiece::File(FileRange {
            file: Arc::new(file),
            position,
            length,
        })
    }

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (near, listener.accept().unwrap().0)
    }

    #[test]
    fn pieces_of_memory_and_of_files_leave_in_order() {
        let large = vec![7; 3 << 20];
        let mut output = Output::default();
        let pieces = [
            memory(b"head"),
            range(b"..in the file..", 2, 11),
            memory(b"between"),
            memory(&large),
            range(&large, 5, large.len() - 5),
            range(&large, 0, 1),
            memory(b"end"),
        ];
        pieces.into_iter().for_each(|piece| output.push(piece));
        let expected = [
            &b"headin the filebetween"[..],
            &large,
            &large[5..],
            &large[..1],
            b"end",
        ]
        .concat();
        assert_eq!(output.bytes(), expected.len());
        assert_eq!(output.bytes_in_memory(), 4 + 7 + large.len() + 3);
        let (near, mut far) = pair();
        near.set_nonblocking(true).unwrap();
        let reader = thread::spawn(move || {
            let mut read = Vec::new();
            far.read_to_end(&mut read).unwrap();
            read
        });
        while output.bytes() > 0 {
            match output.write(&near) {
                Ok(written) => assert!(written > 0),
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        }
        drop(near);
        assert!(reader.join().unwrap() == expected);
        assert_eq!(output.small_bytes(), None);
    }

    #[test]
    fn a_file_that_is_too_short_ends_the_output() {
        let mut output = Output::default();
        output.push(range(b"short", 0, 6));
        let (near, _far) = pair();
        assert_eq!(output.write(&near).unwrap(), 5);
        assert_eq!(output.write(&near).unwrap(), 0);
    }
}
