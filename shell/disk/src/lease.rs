//! Whether anybody else has a file open.
//!
//! No library that we use has a safe call for leases of fcntl(2).

use std::fs::File;
use std::os::fd::AsRawFd;

/// Whether this handle is the only one of its file, in all processes. Where the file system can not say, it is not.
pub(super) fn is_only_handle(file: &File) -> bool {
    // The kernel grants a lease for writing on this condition only.
    let granted = lease(file, libc::F_WRLCK);
    granted && lease(file, libc::F_UNLCK)
}

fn lease(file: &File, kind: libc::c_int) -> bool {
    #[expect(unsafe_code, reason = "a system call without a safe wrapper")]
    // SAFETY: the descriptor is open for as long as `file` is borrowed, and the call takes no memory.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, kind) };
    result == 0
}
