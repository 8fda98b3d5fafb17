//! Tells systemd when the server serves and when it stops: the protocol of `sd_notify`, for units with `Type=notify`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use chronik_runtime::log;

/// The process has its configuration.
pub(super) const STARTING: &str = "STATUS=Recovering, or waiting for a majority of the cluster";
/// Clients are served.
pub(super) const SERVING: &str = "READY=1\nSTATUS=Serving";
/// The node was removed, and stays up.
pub(super) const REMOVED: &str = "READY=1\nSTATUS=Removed from its cluster";
/// A signal has asked for a stop.
pub(super) const STOPPING: &str = "STOPPING=1\nSTATUS=Handing over and writing back";

const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a state to the service manager, if one has started this process.
pub(super) fn notify(state: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && let Err(error) = send(&socket, state)
    {
        log!(WARN, %error, "the service manager does not hear of this server: check NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(state.as_bytes(), &address).map(drop)
}
