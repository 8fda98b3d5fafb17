//! The sockets that clients and other nodes connect to.

use std::net::TcpListener as StdListener;

use chronik_ports::listen::{begin, listen};
use chronik_runtime::log;
use chronik_settings::{ClusterConfig, HostPort, Listener, ServerConfig, SocketBuffers};
use rustix::net::sockopt;

use super::Failure;

/// Connections that may wait to be accepted, whatever `socket.listen.backlog.size` says.
const MIN_BACKLOG: i32 = 1024;

/// What the process listens on.
#[derive(Debug)]
pub(super) struct Sockets {
    /// Those of clients and brokers, each with the index of its listener, which can have two.
    pub(super) listeners: Vec<(usize, StdListener)>,
    /// Those of the quorum; a single server has none.
    pub(super) quorum: Vec<StdListener>,
}

/// Binds every listener, and puts the ports that were bound into the configuration. A node of a cluster may have to wait
/// for others before it can serve: until [`open`], its clients are refused, so that they try another node.
pub(super) fn bind(config: &mut ServerConfig) -> Result<Sockets, Failure> {
    let backlog = config.cluster.is_none().then(|| backlog(config));
    let quorum = bind_quorum(config)?;
    let mut bound = Vec::new();
    let mut ports = Vec::new();
    for (index, Listener { name, bind, .. }) in config.listeners.iter().enumerate() {
        let in_use = |error: std::io::Error| {
            let remedy = if index == 0 {
                "with --kafka-port".to_owned()
            } else if Some(index) == config.broker_listener() {
                "with bind.wal".to_owned()
            } else {
                format!("for {name} in listeners")
            };
            Failure::new(
                Failure::PORT_IN_USE,
                format!(
                    "E0107 cannot listen on {bind}: {error}. Stop what listens there, or choose another port {remedy}."
                ),
            )
        };
        let sockets = listen(bind, backlog, shares_port(bind, &config.listeners));
        for (place, socket) in sockets.map_err(in_use)?.into_iter().enumerate() {
            if place == 0 {
                ports.push(socket.local_addr().map_err(in_use)?.port());
            }
            if Some(index) != config.broker_listener() {
                set_buffers(&socket, name, config.limits.socket_buffers);
            }
            bound.push((index, socket));
        }
    }
    config.bound(&ports);
    Ok(Sockets {
        listeners: bound,
        quorum,
    })
}

/// Connections inherit the buffers. If they were set on a connection, its window could keep the size of the handshake.
fn set_buffers(socket: &StdListener, listener: &str, buffers: SocketBuffers) {
    // The kernel takes any size, lowers it to its maximum, and doubles it.
    let check = |key: &str, maximum: &str, asked: usize, doubled: rustix::io::Result<usize>| {
        let got = doubled.map_or(0, |bytes| bytes / 2);
        if got < asked {
            log!(
                WARN,
                "{key}={asked}, but the kernel gives listener {listener} only {got} bytes: raise {maximum}, or set -1 for buffers that grow"
            );
        }
    };
    if let Some(bytes) = buffers.receive_bytes {
        let set = sockopt::set_socket_recv_buffer_size(socket, bytes);
        let got = set.and_then(|()| sockopt::socket_recv_buffer_size(socket));
        check(
            "socket.receive.buffer.bytes",
            "net.core.rmem_max",
            bytes,
            got,
        );
    }
    if let Some(bytes) = buffers.send_bytes {
        let set = sockopt::set_socket_send_buffer_size(socket, bytes);
        let got = set.and_then(|()| sockopt::socket_send_buffer_size(socket));
        check("socket.send.buffer.bytes", "net.core.wmem_max", bytes, got);
    }
}

fn bind_quorum(config: &mut ServerConfig) -> Result<Vec<StdListener>, Failure> {
    let Some(ClusterConfig {
        bind, advertised, ..
    }) = &mut config.cluster
    else {
        return Ok(Vec::new());
    };
    // Refused during recovery: the others must not wait a whole session for a node that was restarted at once.
    let sockets = listen(bind, None, false).and_then(|sockets| {
        if let Some(first) = sockets.first().filter(|_| advertised.port == 0) {
            advertised.port = first.local_addr()?.port();
        }
        Ok(sockets)
    });
    sockets.map_err(|error| {
        let message = format!(
            "E0107 cannot listen on {bind}: {error}. Stop what listens there, or choose another address with bind.raft, or for the controller in listeners."
        );
        Failure::new(Failure::PORT_IN_USE, message)
    })
}

/// Lets connections in, if [`bind`] did not.
pub(super) fn open<'a>(
    config: &ServerConfig,
    sockets: impl IntoIterator<Item = &'a StdListener>,
) -> Result<(), Failure> {
    if config.cluster.is_none() {
        return Ok(());
    }
    let backlog = backlog(config);
    let opened = sockets
        .into_iter()
        .try_for_each(|socket| begin(socket, backlog));
    opened.map_err(|error| {
        let message =
            format!("E0107 cannot listen: {error}. Stop what has taken a port of this node.");
        Failure::new(Failure::PORT_IN_USE, message)
    })
}

fn backlog(config: &ServerConfig) -> i32 {
    let backlog = config.static_broker.get("socket.listen.backlog.size");
    let backlog = backlog.and_then(|value| value.parse().ok());
    backlog.unwrap_or(MIN_BACKLOG).max(MIN_BACKLOG)
}

/// Whether another listener has the same port, for the other family of addresses.
fn shares_port(address: &HostPort, listeners: &[Listener]) -> bool {
    let same = |other: &&Listener| address.port != 0 && other.bind.port == address.port;
    listeners.iter().filter(same).count() > 1
}
