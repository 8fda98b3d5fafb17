//! Sockets that listen.

use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};

use chronik_settings::HostPort;

/// A port that the system picks for one family of addresses can be taken in the other; it picks again so often.
const PICKS: usize = 16;

/// Listens on the first address that this machine has, or on both of `localhost`. One that is taken is taken: who asks
/// for the port by the other family of addresses would come to somebody else. Without a `backlog` the port is only taken,
/// and who connects is refused until [`begin`].
pub fn listen(
    bind: &HostPort,
    backlog: Option<i32>,
    shares_port: bool,
) -> io::Result<Vec<StdListener>> {
    let addresses = bind.bind_addresses()?;
    let open = |address| open(address, backlog, shares_port);
    match addresses.as_slice() {
        [first, second] if bind.is_localhost() => {
            let picks = if bind.port == 0 { PICKS } else { 1 };
            let mut taken = io::Error::from(io::ErrorKind::AddrInUse);
            for _ in 0..picks {
                match listen_on_both(*first, *second, open) {
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => taken = error,
                    done => return done,
                }
            }
            Err(taken)
        }
        _ => Ok(vec![listen_on_first(&addresses, open)?]),
    }
}

/// Lets those in who come to a port that was only taken.
pub fn begin(socket: &StdListener, backlog: i32) -> io::Result<()> {
    Ok(rustix::net::listen(socket, backlog)?)
}

fn listen_on_first(
    addresses: &[SocketAddr],
    open: impl Fn(SocketAddr) -> io::Result<StdListener>,
) -> io::Result<StdListener> {
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match open(*address) {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Listens on one port of two addresses, or on the first alone where the machine does not have the second.
fn listen_on_both(
    first: SocketAddr,
    mut second: SocketAddr,
    open: impl Fn(SocketAddr) -> io::Result<StdListener>,
) -> io::Result<Vec<StdListener>> {
    let listener = open(first)?;
    second.set_port(listener.local_addr()?.port());
    match open(second) {
        Ok(other) => Ok(vec![listener, other]),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
        Err(_missing) => Ok(vec![listener]),
    }
}

fn open(address: SocketAddr, backlog: Option<i32>, shares_port: bool) -> io::Result<StdListener> {
    let domain = socket2::Domain::for_address(address);
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        // One socket for both families, as the wildcard of IPv6 is meant here, unless a listener of its own is there for
        // IPv4.
        socket.set_only_v6(shares_port)?;
    }
    socket.bind(&address.into())?;
    if let Some(backlog) = backlog {
        socket.listen(backlog)?;
    }
    socket.set_nonblocking(true)?;
    Ok(StdListener::from(socket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_one_port_of_both_families() {
        let listeners = listen(&HostPort::new("localhost", 0), Some(1), false).unwrap();
        let addresses = listeners.iter().map(|one| one.local_addr().unwrap());
        let addresses: Vec<SocketAddr> = addresses.collect();
        assert!(addresses.iter().all(|address| address.ip().is_loopback()));
        assert!(
            addresses
                .iter()
                .all(|address| address.port() == addresses[0].port())
        );
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        assert_eq!(addresses.len(), if has_ipv6 { 2 } else { 1 });

        let taken = listen(
            &HostPort::new("localhost", addresses[0].port()),
            Some(1),
            false,
        );
        assert_eq!(taken.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn a_machine_without_ipv6_listens_on_ipv4() {
        let without_ipv6 = |address: SocketAddr| match address {
            SocketAddr::V4(_) => StdListener::bind(address),
            SocketAddr::V6(_) => Err(io::ErrorKind::AddrNotAvailable.into()),
        };
        let [first, second] = ["127.0.0.1:0", "[::1]:0"].map(|text| text.parse().unwrap());
        assert_eq!(
            listen_on_both(first, second, without_ipv6).unwrap().len(),
            1
        );
    }
}
