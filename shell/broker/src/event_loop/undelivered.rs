//! What the system has taken from a socket's writer, and not yet brought to the other end.
//!
//! That can be megabytes. On a slow link, neither a write that succeeds nor one that blocks tells whether bytes move.

use std::os::fd::{AsFd, AsRawFd};

/// Bytes that were written to a TCP socket, and are not acknowledged. 0 if the system does not tell.
pub(crate) fn undelivered_bytes(stream: impl AsFd) -> usize {
    let mut bytes: libc::c_int = 0;
    #[expect(unsafe_code, reason = "no library wraps this ioctl")]
    // SAFETY: the descriptor is open, and the call writes one `int`.
    unsafe {
        libc::ioctl(stream.as_fd().as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes);
    }
    usize::try_from(bytes).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn bytes_that_nobody_reads_stay_undelivered() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert_eq!(undelivered_bytes(&stream), 0);
        stream.set_nonblocking(true).unwrap();
        while stream.write(&[0; 1 << 14]).is_ok() {}
        assert!(undelivered_bytes(&stream) > 0);
    }
}
