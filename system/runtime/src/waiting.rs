//! How a node that waits for its cluster tells commands on its own machine for whom.
//!
//! Such a node refuses connections, so that clients try another. Meanwhile it has a socket in Linux's abstract namespace,
//! named after each address that it refuses, and writes one line to whoever connects.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::net::{SocketAddr as Name, UnixListener, UnixStream};
use std::time::Duration;

/// The node's side. It ends when it is dropped.
#[derive(Debug)]
pub struct Notice(Vec<UnixListener>);

impl Notice {
    /// For a node that has bound these addresses. One whose name can not be had goes without.
    pub fn post(addresses: impl Iterator<Item = SocketAddr>) -> Self {
        let listen = |address: SocketAddr| {
            let host = Some(address.ip()).filter(|it| !it.is_unspecified());
            let listener = UnixListener::bind_addr(&name(host, address.port())?)?;
            listener.set_nonblocking(true).map(|()| listener)
        };
        Self(addresses.filter_map(|it| listen(it).ok()).collect())
    }

    /// Answers those who have asked since the last call. It never blocks.
    pub fn tell(&self, line: impl Fn() -> String) {
        for listener in &self.0 {
            for mut stream in listener.incoming().map_while(Result::ok).take(MAX_ASKERS) {
                // The command may have given up.
                let told = stream.set_nonblocking(true);
                drop(told.and_then(|()| stream.write_all(line().as_bytes())));
            }
        }
    }
}

/// How the line of a node begins that was removed from its cluster, and stays up.
#[must_use]
pub fn removed(node_id: i32) -> String {
    format!("node {node_id} was removed from its cluster")
}

/// Whether this machine has the address. No packet is sent.
#[must_use]
pub fn is_this_machine(ip: IpAddr) -> bool {
    // The route to an address of its own begins there.
    let source = || {
        let socket = UdpSocket::bind((ip, 0))?;
        let any = if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let unbound = UdpSocket::bind(any)?;
        unbound.connect(socket.local_addr()?)?;
        unbound.local_addr()
    };
    ip.is_loopback() || source().is_ok_and(|source| source.ip() == ip)
}

/// What the node says that has just refused a connection to this address, if it is on this machine and waits.
/// Any local process may have written the line.
#[must_use]
pub fn ask(host: &str, port: u16) -> Option<String> {
    let read = |host| {
        let stream = UnixStream::connect_addr(&name(host, port)?)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut line = vec![0; MAX_LINE_BYTES];
        let length = (&stream).read(&mut line)?;
        line.truncate(length);
        io::Result::Ok(String::from_utf8_lossy(&line).into_owned())
    };
    let found = (host, port).to_socket_addrs();
    let own = found
        .ok()?
        .map(|it| it.ip())
        .filter(|ip| is_this_machine(*ip));
    let mut hosts = own.flat_map(|ip| [Some(ip), None]);
    hosts.find_map(|host| read(host).ok().filter(|line| !line.is_empty()))
}

/// No `host` stands for all addresses of the machine.
#[cfg(target_os = "linux")]
fn name(host: Option<IpAddr>, port: u16) -> io::Result<Name> {
    use std::os::linux::net::SocketAddrExt;
    let host = host.map(|it| it.to_string()).unwrap_or_default();
    Name::from_abstract_name(format!("chronik-waits-{host}:{port}"))
}

#[cfg(not(target_os = "linux"))]
fn name(_host: Option<IpAddr>, _port: u16) -> io::Result<Name> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A waiting node looks several times a second.
const PATIENCE: Duration = Duration::from_secs(2);
const MAX_LINE_BYTES: usize = 16 << 10;
/// Of one call.
const MAX_ASKERS: usize = 16;
